//! ShareGroupHeartbeat (76), version 1. KIP-932.
//!
//! Deviation: the heartbeat interval is shorter while a member waits for its assignment.

use highwater_coordinator::share::requests;
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::shared::groups;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: ShareGroupHeartbeatRequest = request.decode()?;
    let command = requests::Heartbeat(groups::call(&request, body));
    let pending = request.session.share_group_request(command);
    Ok(coordinators::later(request.version, async move {
        match async { pending?.await }.await {
            Ok(response) => response,
            Err(error) => ShareGroupHeartbeatResponse::default()
                .with_error_code(groups::share_code(&error).number()),
        }
    }))
}
