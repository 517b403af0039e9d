//! JoinGroup (11), versions 0-9. KIP-62, KIP-345, KIP-394, KIP-482, KIP-559, KIP-800, KIP-814.

use highwater_coordinator::groups::requests;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;

use super::shared::groups;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;
use crate::{ErrorCode, codec};

/// The first version with a rebalance timeout. Earlier versions use the session timeout.
const REBALANCE_TIMEOUT_FROM: i16 = 1;
/// The first version in which the protocol name may be null.
const NULL_PROTOCOL_FROM: i16 = 7;

/// The response is usually delayed until the other members have joined.
pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: JoinGroupRequest = request.decode()?;
    let version = request.version;
    if version < REBALANCE_TIMEOUT_FROM {
        body.rebalance_timeout_ms = body.session_timeout_ms;
    }
    let group = body.group_id.clone();
    let member_id = body.member_id.clone();
    let command = requests::Join(groups::call(&request, body));
    let joined = match groups::try_send(&request.session, &group, command) {
        Ok(joined) => joined,
        Err(code) => {
            let mut response = failed(code);
            if code != ErrorCode::GroupAuthorizationFailed {
                response.member_id = member_id;
            }
            return Ok(codec::respond(&for_version(response, version), version));
        }
    };
    let response = async move { for_version(joined.await.unwrap_or_else(failed), version) };
    Ok(coordinators::later_measured(&request.session, version, response, members_len))
}

/// The approximate size of the member list that the leader receives. The members' metadata is
/// shared with the group state until it is encoded.
fn members_len(response: &JoinGroupResponse) -> usize {
    let members = response.members.iter();
    members.map(|member| size_of_val(member) + member.member_id.len() + member.metadata.len()).sum()
}

fn failed(code: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse::default().with_error_code(code.number())
}

/// A missing protocol name is empty up to version 6 and null from version 7 (Kafka's
/// `JoinGroupResponse`).
fn for_version(mut response: JoinGroupResponse, version: i16) -> JoinGroupResponse {
    let name = response.protocol_name.take().filter(|name| !name.is_empty());
    response.protocol_name = match name {
        None if version < NULL_PROTOCOL_FROM => Some(StrBytes::default()),
        name => name,
    };
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_protocol_name_is_empty_before_version_7_and_null_afterwards() {
        for protocol_name in [None, Some(StrBytes::default())] {
            let response = failed(ErrorCode::None).with_protocol_name(protocol_name);
            assert_eq!(for_version(response.clone(), 6).protocol_name.as_deref(), Some(""));
            assert_eq!(for_version(response, 7).protocol_name, None);
        }
        let range = Some(StrBytes::from_static_str("range"));
        let response = failed(ErrorCode::None).with_protocol_name(range.clone());
        assert_eq!(for_version(response.clone(), 0).protocol_name, range);
        assert_eq!(for_version(response, 9).protocol_name, range);
    }
}
