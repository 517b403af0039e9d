//! Rejects requests whose records would be too large, before any of their data is copied.

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::ConsumerGroupHeartbeatResponse;
use kafka_protocol::protocol::StrBytes;

use super::classic::responses;
use super::{GroupCommand, GroupReply, GroupTurn};

/// The error response for an oversized command, or `None` if its size is acceptable.
pub(super) fn error_response(turn: &GroupTurn<'_>, command: &GroupCommand) -> Option<GroupReply> {
    let exceeded = |bytes| turn.exceeded_limit(bytes, |limits| limits.record_bytes_max);
    let error = ErrorCode::MessageTooLarge;
    match command {
        GroupCommand::Join(call) => {
            let protocols = call.request.protocols.iter();
            exceeded(
                protocols.map(|protocol| protocol.name.len() + protocol.metadata.len()).sum(),
            )?;
            Some(responses::join_error(&call.request.member_id, error))
        }
        GroupCommand::ConsumerHeartbeat(call) => {
            let topics = call.request.subscribed_topic_names.iter().flatten();
            let limit = exceeded(topics.map(|topic| topic.len()).sum())?;
            let message = format!("the subscription exceeds the limit of {limit} bytes");
            let response = ConsumerGroupHeartbeatResponse::default()
                .with_error_code(error.number())
                .with_error_message(Some(StrBytes::from_string(message)));
            Some(GroupReply::ConsumerHeartbeat(response))
        }
        _ => None,
    }
}
