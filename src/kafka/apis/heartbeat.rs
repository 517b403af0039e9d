//! Heartbeat (12), versions 0-4. KIP-345, KIP-482.

use highwater_coordinator::groups::requests;
use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use super::shared::groups;
use crate::ErrorCode;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: HeartbeatRequest = request.decode()?;
    let group = body.group_id.clone();
    let command = requests::Heartbeat(groups::call(&request, body));
    let pending = groups::send(&request.session, &group, command);
    Ok(coordinators::later(request.version, async move { pending.await.unwrap_or_else(failed) }))
}

fn failed(code: ErrorCode) -> HeartbeatResponse {
    HeartbeatResponse::default().with_error_code(code.number())
}
