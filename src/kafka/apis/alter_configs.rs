//! AlterConfigs (33), versions 0-2: replaces all overrides of a resource. KIP-133, KIP-482.
//! Deprecated since KIP-339.

use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use super::shared::config_changes::{self, Asked, Told};
use crate::broker::configs::KeyChange;
use crate::kafka::codec;
use crate::kafka::request::{HandlerResult, RequestContext};
use crate::kafka::responses::blocking;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: AlterConfigsRequest = request.decode()?;
    let RequestContext { version, session, body: frame, .. } = request;
    let bytes = blocking::bytes_like(frame.len());
    let mode = config_changes::mode(body.validate_only);
    let asked: Vec<Asked> = body.resources.iter().map(asked).collect();
    Ok(blocking::serial_reply(session, version, bytes, move |session| {
        let told = config_changes::make(session, asked, mode);
        let responses = told.into_iter().map(response).collect();
        AlterConfigsResponse::default().with_responses(responses)
    }))
}

fn asked(resource: &AlterConfigsResource) -> Asked {
    let configs = resource.configs.iter();
    let values = configs.map(|c| (c.name.to_string(), c.value.as_ref().map(|v| v.to_string())));
    Asked {
        resource_type: resource.resource_type,
        name: resource.resource_name.to_string(),
        change: KeyChange::Replace(values.collect()),
    }
}

fn response(told: Told) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse::default()
        .with_error_code(told.code.number())
        .with_error_message(codec::optional_text(told.message.as_deref()))
        .with_resource_type(told.resource_type)
        .with_resource_name(codec::text(&told.name))
}
