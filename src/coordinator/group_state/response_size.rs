//! The limit on the size of a response about one group.

use kafka_protocol::ResponseError;

use super::GroupTurn;

/// POLICY_VIOLATION, which clients do not retry, if a reply of `bytes` about `group` is too large.
pub(crate) fn check_reply(
    turn: &GroupTurn<'_>,
    group: &str,
    bytes: usize,
) -> Result<(), ResponseError> {
    let Some(limit) = turn.exceeded_limit(bytes, |limits| limits.reply_bytes_max) else {
        return Ok(());
    };
    tracing::warn!(
        ?group,
        bytes,
        limit,
        "the response about a group is too large for the memory budget and is refused with POLICY_VIOLATION; raise highwater.memory.bytes"
    );
    Err(ResponseError::PolicyViolation)
}
