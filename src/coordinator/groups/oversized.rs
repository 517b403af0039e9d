//! Refuses records and replies that would be too large, before anything of them is copied.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ConsumerGroupHeartbeatResponse;
use kafka_protocol::protocol::StrBytes;

use super::{GroupCommand, GroupReply, GroupTurn};
use crate::coordinator::classic::responses;

/// The response to a command that is too large.
pub(in crate::coordinator) fn refusal(
    turn: &GroupTurn<'_>,
    command: &GroupCommand,
) -> Option<GroupReply> {
    let exceeded = |bytes| turn.exceeded_limit(bytes, |limits| limits.record_bytes_max);
    let error = ResponseError::MessageTooLarge;
    match command {
        GroupCommand::Join(call) => {
            let protocols = call.request.protocols.iter();
            exceeded(
                protocols.map(|protocol| protocol.name.len() + protocol.metadata.len()).sum(),
            )?;
            Some(responses::join_refused(&call.request.member_id, error))
        }
        GroupCommand::ConsumerHeartbeat(call) => {
            let topics = call.request.subscribed_topic_names.iter().flatten();
            let limit = exceeded(topics.map(|topic| topic.len()).sum())?;
            let message = format!("the subscription takes more than {limit} bytes");
            let response = ConsumerGroupHeartbeatResponse::default()
                .with_error_code(error.code())
                .with_error_message(Some(StrBytes::from_string(message)));
            Some(GroupReply::ConsumerHeartbeat(response))
        }
        _ => None,
    }
}
