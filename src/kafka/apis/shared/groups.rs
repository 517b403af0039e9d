//! Sending the requests of the group APIs to the group coordinator.

use std::net::IpAddr;
use std::sync::Arc;

use highwater_broker::session::{GroupRequestError, Session};
use highwater_coordinator::groups::{Call, Client, GroupCommand, GroupReply};
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatResponse, HeartbeatResponse, JoinGroupResponse, LeaveGroupResponse,
    OffsetCommitResponse, OffsetDeleteResponse, SyncGroupResponse, TxnOffsetCommitResponse,
};

use crate::ErrorCode;
use crate::request::RequestContext;
use crate::responses::coordinators::{PendingResult, code};

/// The coordinator's response to one kind of command.
pub trait GroupResponse: Send + Sized + 'static {
    /// Extracts the response; `None` if `reply` belongs to another kind of command.
    fn from_reply(reply: GroupReply) -> Option<Self>;
}

macro_rules! group_responses {
    ($($variant:ident($response:ty),)*) => {
        $(impl GroupResponse for $response {
            fn from_reply(reply: GroupReply) -> Option<Self> {
                match reply {
                    GroupReply::$variant(response) => Some(response),
                    _ => None,
                }
            }
        })*
    };
}

group_responses! {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    Leave(LeaveGroupResponse),
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    CommitOffsets(OffsetCommitResponse),
    CommitInTransaction(TxnOffsetCommitResponse),
    FetchOffsets(OffsetFetchResponseGroup),
    DeleteOffsets(OffsetDeleteResponse),
    DeleteGroup(DeletableGroupResult),
    DescribeClassic(DescribedGroup),
    DescribeConsumer(DescribedConsumerGroup),
    List(Vec<ListedGroup>),
}

/// Sends `command` to the coordinator of `group`. The command is queued before this returns, so
/// the requests of a connection take effect in order.
pub fn send<A: GroupResponse>(
    session: &Session,
    group: &str,
    command: GroupCommand,
) -> PendingResult<A> {
    try_send(session, group, command).unwrap_or_else(|code| Box::pin(std::future::ready(Err(code))))
}

/// Like [`send`], but fails immediately if the request is rejected before it is queued.
pub fn try_send<A: GroupResponse>(
    session: &Session,
    group: &str,
    command: GroupCommand,
) -> Result<PendingResult<A>, ErrorCode> {
    let reply = session.group_request(group, command).map_err(|error| match error {
        GroupRequestError::EmptyGroupId => ErrorCode::InvalidGroupId,
        GroupRequestError::ConsumerProtocolDisabled => ErrorCode::UnsupportedVersion,
        GroupRequestError::Denied(denied) => denied.into(),
    })?;
    Ok(Box::pin(async move { reply.await.map(expect_response).map_err(|error| code(&error)) }))
}

fn expect_response<A: GroupResponse>(reply: GroupReply) -> A {
    A::from_reply(reply).expect("the group coordinator's reply matches the command")
}

/// Returns the error code for the heartbeat of a member with this epoch. When a test skips time,
/// a group can expire between two heartbeats. Its members are then told to join again, because
/// GROUP_ID_NOT_FOUND is fatal to them.
pub fn heartbeat_error(session: &Session, member_epoch: i32, error_code: i16) -> i16 {
    let has_lost_group = member_epoch > 0 && error_code == ErrorCode::GroupIdNotFound.number();
    if has_lost_group && session.clock().is_ahead_of_clients() {
        return ErrorCode::UnknownMemberId.number();
    }
    error_code
}

/// Adds the version and the client's identity to `body`, as the coordinator expects it.
pub fn call<R>(request: &RequestContext, body: R) -> Call<R> {
    let client = Client {
        id: Arc::clone(&request.client_id),
        host: host(request.session.caller().address.ip()),
    };
    Call { version: request.version, client, request: body }
}

/// Formats an address like Java's `InetAddress` without a host name: IPv6 is not abbreviated.
fn host(address: IpAddr) -> Arc<str> {
    match address.to_canonical() {
        IpAddr::V4(address) => format!("/{address}").into(),
        IpAddr::V6(address) => {
            let groups = address.segments().map(|group| format!("{group:x}"));
            format!("/{}", groups.join(":")).into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_formatted_as_in_java() {
        for (address, formatted) in [
            ("127.0.0.1", "/127.0.0.1"),
            ("::ffff:10.0.0.7", "/10.0.0.7"),
            ("::1", "/0:0:0:0:0:0:0:1"),
            ("2001:db8::a:0:1", "/2001:db8:0:0:0:a:0:1"),
        ] {
            assert_eq!(&*host(address.parse().expect("an address")), formatted);
        }
    }
}
