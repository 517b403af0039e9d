//! The limit on the size of a response about one group.

use highwater_observe::warn;
use highwater_types::error_code::ErrorCode;

use crate::machine::{Machine, Turn};

/// Fails with `POLICY_VIOLATION`, which clients do not retry, if a response of `bytes` about
/// `group` exceeds the limit.
pub(crate) fn check_response_size<M: Machine>(
    turn: &Turn<'_, M>,
    group: &str,
    bytes: usize,
) -> Result<(), ErrorCode> {
    let Some(limit) = turn.exceeded_limit(bytes, |limits| limits.response_bytes_max) else {
        return Ok(());
    };
    warn!(
        ?group,
        bytes,
        limit,
        "group response exceeds the memory budget; rejecting the request with POLICY_VIOLATION; raise highwater.memory.bytes"
    );
    Err(ErrorCode::PolicyViolation)
}
