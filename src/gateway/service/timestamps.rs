//! Checks the timestamps of requests.

use highwater_types::Timestamp;

use crate::error::ApiError;

/// Refuses Unix seconds, which as milliseconds are in January 1970.
pub fn check_unit(time: Timestamp, now: Timestamp) -> Result<(), ApiError> {
    if time.is_implausible_at(now) {
        let text =
            format!("the timestamp {time} is before 1974; give Unix milliseconds, not seconds");
        return Err(ApiError::new(422, text));
    }
    Ok(())
}
