//! StreamsGroupTopologyDescriptionUpdate (93), version 0.
//!
//! Kafka stores descriptions only through a Java plugin and ships none. Like Kafka without one, the
//! broker never asks a member for a description and rejects one that is sent anyway.

use highwater_coordinator::streams::messages::DescriptionUpdateResponse;
use highwater_security::acl::Operation;

use super::shared::groups;
use crate::ErrorCode;
use crate::codec::declared;
use crate::handler::Outcome;
use crate::request::{HandlerResult, RequestContext};

const NO_PLUGIN: &str = "The broker has no streams group topology description plugin configured.";

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    // The group id is the first field.
    let group: String = declared::decode(&request.body, request.version)?;
    let (code, error_message) =
        match request.session.authorize_streams_group(Operation::Read, &group) {
            Ok(()) => (ErrorCode::UnsupportedVersion, Some(NO_PLUGIN.to_owned())),
            Err(error) => groups::streams_failure(&error),
        };
    let response =
        DescriptionUpdateResponse { throttle_time_ms: 0, error_code: code.number(), error_message };
    Ok(Outcome::Ready(declared::encode(&response, request.version)))
}
