//! IncrementalAlterConfigs (44), versions 0-1. KIP-339, KIP-482.

use highwater_broker::configs::{ConfigOperation, KeyChange};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use super::shared::changes::{self, ChangeResult, RequestedChange};
use crate::codec;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: IncrementalAlterConfigsRequest = request.decode()?;
    let mode = changes::mode(body.validate_only);
    let requested: Vec<RequestedChange> = body.resources.iter().map(requested_change).collect();
    Ok(blocking::change(request, move |session| {
        let results = changes::apply(session, requested, mode);
        let responses = results.into_iter().map(response).collect();
        IncrementalAlterConfigsResponse::default().with_responses(responses)
    }))
}

fn requested_change(resource: &AlterConfigsResource) -> RequestedChange {
    let change = |config: &AlterableConfig| (config.name.to_string(), operation(config));
    RequestedChange {
        resource_type: resource.resource_type,
        name: resource.resource_name.to_string(),
        change: KeyChange::Incremental(resource.configs.iter().map(change).collect()),
    }
}

fn operation(config: &AlterableConfig) -> ConfigOperation {
    let value = config.value.as_ref().map(|value| value.to_string());
    match config.config_operation {
        0 => ConfigOperation::Set(value),
        1 => ConfigOperation::Delete,
        2 => ConfigOperation::Append(value),
        3 => ConfigOperation::Subtract(value),
        other => ConfigOperation::Unknown(other),
    }
}

fn response(result: ChangeResult) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse::default()
        .with_error_code(result.code.number())
        .with_error_message(codec::optional_text(result.message.as_deref()))
        .with_resource_type(result.resource_type)
        .with_resource_name(codec::text(&result.name))
}
