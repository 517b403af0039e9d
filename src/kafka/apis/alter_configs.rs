//! AlterConfigs (33), versions 0-2: replaces all overrides of a resource. KIP-133, KIP-482.
//! Deprecated since KIP-339.

use highwater_broker::configs::KeyChange;
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use super::shared::changes::{self, ChangeResult, RequestedChange};
use crate::codec;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: AlterConfigsRequest = request.decode()?;
    let mode = changes::mode(body.validate_only);
    let requested: Vec<RequestedChange> = body.resources.iter().map(requested_change).collect();
    Ok(blocking::change(request, move |session| {
        let results = changes::apply(session, requested, mode);
        let responses = results.into_iter().map(response).collect();
        AlterConfigsResponse::default().with_responses(responses)
    }))
}

fn requested_change(resource: &AlterConfigsResource) -> RequestedChange {
    let configs = resource.configs.iter();
    let values = configs.map(|c| (c.name.to_string(), c.value.as_ref().map(|v| v.to_string())));
    RequestedChange {
        resource_type: resource.resource_type,
        name: resource.resource_name.to_string(),
        change: KeyChange::Replace(values.collect()),
    }
}

fn response(result: ChangeResult) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse::default()
        .with_error_code(result.code.number())
        .with_error_message(codec::optional_text(result.message.as_deref()))
        .with_resource_type(result.resource_type)
        .with_resource_name(codec::text(&result.name))
}
