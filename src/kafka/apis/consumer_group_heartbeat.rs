//! ConsumerGroupHeartbeat (68), versions 0-1. KIP-848, KIP-1082.

use highwater_coordinator::groups::requests;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::shared::groups;
use crate::ErrorCode;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: ConsumerGroupHeartbeatRequest = request.decode()?;
    let group = body.group_id.clone();
    let epoch = body.member_epoch;
    let command = requests::ConsumerHeartbeat(groups::call(&request, body));
    let pending = groups::send(&request.session, &group, command);
    let RequestContext { session, version, .. } = request;
    Ok(coordinators::later(version, async move {
        let mut response = pending.await.unwrap_or_else(failed);
        response.error_code = groups::heartbeat_error(&session, epoch, response.error_code);
        response
    }))
}

fn failed(code: ErrorCode) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse::default().with_error_code(code.number())
}
