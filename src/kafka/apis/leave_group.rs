//! LeaveGroup (13), versions 0-5. KIP-345, KIP-482, KIP-800.

use highwater_coordinator::groups::requests;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use super::shared::groups;
use crate::ErrorCode;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

/// The first version in which several members can leave at once, each with its own result.
const MEMBERS_FROM: i16 = 3;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: LeaveGroupRequest = request.decode()?;
    let version = request.version;
    if version < MEMBERS_FROM {
        body.members = vec![MemberIdentity::default().with_member_id(body.member_id.clone())];
    }
    let group = body.group_id.clone();
    let command = requests::Leave(groups::call(&request, body));
    let left = groups::send(&request.session, &group, command);
    Ok(coordinators::later(version, async move {
        for_version(left.await.unwrap_or_else(failed), version)
    }))
}

fn failed(code: ErrorCode) -> LeaveGroupResponse {
    LeaveGroupResponse::default().with_error_code(code.number())
}

/// Before version 3, the single member's error becomes the top-level error.
fn for_version(response: LeaveGroupResponse, version: i16) -> LeaveGroupResponse {
    if version >= MEMBERS_FROM {
        return response;
    }
    let member_error = response.members.first().map_or(0, |member| member.error_code);
    let error = if response.error_code == 0 { member_error } else { response.error_code };
    LeaveGroupResponse::default().with_error_code(error)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::leave_group_response::MemberResponse;

    use super::*;

    #[test]
    fn the_member_error_is_the_top_level_error_before_version_3() {
        let unknown = ErrorCode::UnknownMemberId.number();
        let member = MemberResponse::default().with_error_code(unknown);
        let response = failed(ErrorCode::None).with_members(vec![member]);
        let single = for_version(response.clone(), 2);
        assert_eq!((single.error_code, single.members.len()), (unknown, 0));
        assert_eq!(for_version(response.clone(), 3), response);
        let whole = response.with_error_code(ErrorCode::NotCoordinator.number());
        assert_eq!(for_version(whole, 0).error_code, ErrorCode::NotCoordinator.number());
    }
}
