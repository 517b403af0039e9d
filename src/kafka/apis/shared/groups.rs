//! Sends the requests of the group APIs to the group coordinator, and has the error codes of the
//! share group and streams group APIs.

use std::net::IpAddr;
use std::sync::Arc;

use highwater_broker::session::{
    GroupRequestError, Session, ShareGroupRequestError, ShareOffsetError, StreamsRequestError,
};
use highwater_coordinator::Request;
use highwater_coordinator::groups::{Call, Client, GroupCommand};
use kafka_protocol::protocol::StrBytes;

use crate::request::RequestContext;
use crate::responses::coordinators::{self, PendingResult};
use crate::{ErrorCode, codec};

/// Sends `command` to the coordinator of `group`. The command is queued before this returns, so
/// the requests of a connection take effect in order.
pub fn send<R: Request<GroupCommand>>(
    session: &Session,
    group: &str,
    command: R,
) -> PendingResult<R::Response> {
    try_send(session, group, command).unwrap_or_else(|code| Box::pin(std::future::ready(Err(code))))
}

/// Like [`send`], but fails immediately if the request is rejected before it is queued.
pub fn try_send<R: Request<GroupCommand>>(
    session: &Session,
    group: &str,
    command: R,
) -> Result<PendingResult<R::Response>, ErrorCode> {
    let reply = session.group_request(group, command).map_err(|error| match error {
        GroupRequestError::EmptyGroupId => ErrorCode::InvalidGroupId,
        GroupRequestError::ConsumerProtocolDisabled => ErrorCode::UnsupportedVersion,
        GroupRequestError::Denied(denied) => denied.into(),
    })?;
    Ok(Box::pin(async move { reply.await.map_err(|error| coordinators::code(&error)) }))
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
    Call::new(request.version, client, body)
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

pub(crate) fn share_code(error: &ShareGroupRequestError) -> ErrorCode {
    match error {
        ShareGroupRequestError::Disabled => ErrorCode::UnsupportedVersion,
        ShareGroupRequestError::EmptyGroupId => ErrorCode::InvalidGroupId,
        ShareGroupRequestError::Denied(denied) => (*denied).into(),
        ShareGroupRequestError::Group(error) => error.code(),
        ShareGroupRequestError::Coordinator(error) => coordinators::code(error),
    }
}

/// The error code and message for a request that fails as a whole.
pub(crate) fn share_failure(error: &ShareGroupRequestError) -> (i16, Option<StrBytes>) {
    let code = share_code(error);
    let message = match error {
        ShareGroupRequestError::EmptyGroupId | ShareGroupRequestError::Denied(_) => {
            StrBytes::from_static_str(code.text())
        }
        ShareGroupRequestError::Disabled
        | ShareGroupRequestError::Group(_)
        | ShareGroupRequestError::Coordinator(_) => codec::error_message(error),
    };
    (code.number(), Some(message))
}

/// The error code and message for one topic or partition.
pub(crate) fn share_outcome<T>(result: &Result<T, ShareOffsetError>) -> (i16, Option<StrBytes>) {
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let (code, message) = match *result {
        Ok(_) => return (0, None),
        Err(ShareOffsetError::Denied(denied)) => (denied.into(), ErrorCode::from(denied).text()),
        Err(ShareOffsetError::UnknownPartition) => (unknown, unknown.text()),
        Err(ShareOffsetError::NoOffsets) => (unknown, "There is no offset information to delete."),
    };
    (code.number(), Some(StrBytes::from_static_str(message)))
}

/// The error code, and a message unless the code says it all.
pub(crate) fn streams_failure(error: &StreamsRequestError) -> (ErrorCode, Option<String>) {
    let message = Some(error.to_string());
    match error {
        // Kafka's own tests require a null message.
        StreamsRequestError::Disabled => (ErrorCode::UnsupportedVersion, None),
        StreamsRequestError::EmptyGroupId => (ErrorCode::InvalidGroupId, None),
        StreamsRequestError::HiddenTopics => (ErrorCode::TopicAuthorizationFailed, message),
        StreamsRequestError::Denied(denied) => ((*denied).into(), None),
        StreamsRequestError::InvalidTopology(_) => (ErrorCode::StreamsInvalidTopology, message),
        StreamsRequestError::Coordinator(error) => (coordinators::code(error), None),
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
