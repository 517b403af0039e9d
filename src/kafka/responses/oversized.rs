//! Rejecting responses that can never fit in the memory budget.

use highwater_broker::session::Session;
use highwater_observe::warn;
use kafka_protocol::protocol::Encodable;

use crate::{Disconnect, ErrorCode, Outcome, codec};

/// The error code that replaces the response. Clients do not retry it, and a retry would not help.
pub(crate) const CODE: ErrorCode = ErrorCode::PolicyViolation;

/// The error message, for versions that have one.
pub(crate) const MESSAGE: &str = "The response would be too large for the broker's memory \
    (highwater.memory.bytes); request less data at a time.";

/// Returns true, and logs a rate-limited warning, if a response of `bytes` is too large to build.
pub(crate) fn too_large(session: &Session, api: &str, bytes: usize) -> bool {
    exceeds(session, api, bytes, session.response_memory().response_bytes_max())
}

/// Like [`too_large`], for an API with a lower limit of its own.
pub(crate) fn exceeds(session: &Session, api: &str, bytes: usize, limit: usize) -> bool {
    if bytes > limit
        && session.response_memory().refusal_warning.is_due(session.clock().monotonic().as_secs())
    {
        warn!(
                   api,
        caller = %session.caller(),
            bytes,
            limit,
            "rejecting a request with POLICY_VIOLATION: its response exceeds the memory budget; \
                    request less data at a time or raise highwater.memory.bytes"
               );
    }
    bytes > limit
}

/// Fails a whole request with the response that `message` builds from [`CODE`]. If the version has
/// no field for the code, the connection is closed, because an empty response would be wrong.
pub(crate) fn reject<M: Encodable>(
    has_code: bool,
    version: i16,
    message: impl FnOnce(i16) -> M,
) -> Outcome {
    if has_code {
        codec::respond(&message(CODE.number()), version)
    } else {
        Outcome::Close(Disconnect(MESSAGE.to_owned()))
    }
}
