//! SyncGroup (14), versions 0-5. KIP-345, KIP-482, KIP-559.

use highwater_coordinator::groups::requests;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use super::shared::groups;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;
use crate::{ErrorCode, codec};

/// The first version that requires the protocol type and name.
const PROTOCOL_FROM: i16 = 5;

/// The response is usually delayed until the leader has sent the assignment.
pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: SyncGroupRequest = request.decode()?;
    let version = request.version;
    let has_protocol = body.protocol_type.is_some() && body.protocol_name.is_some();
    if version >= PROTOCOL_FROM && !has_protocol {
        return Ok(codec::respond(&failed(ErrorCode::InconsistentGroupProtocol), version));
    }
    let group = body.group_id.clone();
    let command = requests::Sync(groups::call(&request, body));
    let synced = groups::send(&request.session, &group, command);
    Ok(coordinators::later(version, async move { synced.await.unwrap_or_else(failed) }))
}

fn failed(code: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse::default().with_error_code(code.number())
}
