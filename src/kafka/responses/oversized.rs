//! Responses that can never fit in memory: one limit, one error code, one log line.

use kafka_protocol::protocol::Encodable;

use crate::broker::session::Session;
use crate::kafka::{Disconnect, ErrorCode, Outcome, codec};

/// What a client gets instead. Clients do not retry it, and a retry would not help.
pub(crate) const CODE: ErrorCode = ErrorCode::PolicyViolation;

/// For the versions that have a message beside the code.
pub(crate) const MESSAGE: &str = "The response would be too large for the broker's memory \
    (highwater.memory.bytes); ask for less in one request.";

/// True if a response of `bytes` to `api` must not be built. The refusal is logged.
pub(crate) fn refuses(session: &Session, api: &str, bytes: usize) -> bool {
    exceeds(session, api, bytes, session.response_memory().response_bytes_max())
}

/// As [`refuses`], for an API with a lower limit of its own.
pub(crate) fn exceeds(session: &Session, api: &str, bytes: usize, limit: usize) -> bool {
    if bytes > limit
        && session.response_memory().refusal_warning.is_due(session.clock().monotonic().as_secs())
    {
        tracing::warn!(
                   api,
        caller = %session.caller(), bytes, limit, "response is too large for the memory budget and is refused with POLICY_VIOLATION; \
                    ask for less in one request or raise highwater.memory.bytes"
               );
    }
    bytes > limit
}

/// The refusal of a whole request, which `message` makes from the number of [`CODE`]. A version
/// that has no place for the code closes the connection: an empty response would be a wrong one.
pub(crate) fn reply<M: Encodable>(
    has_code: bool,
    version: i16,
    message: impl FnOnce(i16) -> M,
) -> Outcome {
    if has_code {
        codec::reply(&message(CODE.number()), version)
    } else {
        Outcome::Close(Disconnect(MESSAGE.to_owned()))
    }
}

/// Closes the connection of a request that timed out while waiting for response memory.
pub(crate) fn out_of_memory(bytes: usize) -> Disconnect {
    Disconnect(format!(
        "timed out waiting for {bytes} bytes of memory for a response; raise \
         highwater.memory.bytes if this repeats"
    ))
}
