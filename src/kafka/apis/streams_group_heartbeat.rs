//! StreamsGroupHeartbeat (88), versions 0-1. KIP-1071.
//!
//! Deviations: the heartbeat interval is shorter while the group rebalances; a member that reports
//! other tasks than an assignment that it has not confirmed gets that again; and internal topics
//! are created before the response, which therefore already reports a failure.

use highwater_coordinator::streams::messages::{HeartbeatRequest, HeartbeatResponse};
use highwater_types::wire::Wire;

use super::shared::groups;
use crate::codec::declared;
use crate::handler::Outcome;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: HeartbeatRequest = declared::decode(&request.body, request.version)?;
    let epoch = body.member_epoch;
    let pending = request.session.streams_heartbeat(groups::call(&request, body));
    let RequestContext { session, version, .. } = request;
    Ok(Outcome::Later(Box::pin(async move {
        let mut response = async { pending?.await }.await.unwrap_or_else(|error| {
            let (code, message) = groups::streams_failure(&error);
            HeartbeatResponse::failed(code, message)
        });
        response.error_code = groups::heartbeat_error(&session, epoch, response.error_code);
        // With the partitions of all endpoints, the response grows with the group.
        let bytes = response.heap_bytes();
        coordinators::encode_measured(&session, bytes, move || declared::encode(&response, version))
            .await
    })))
}
