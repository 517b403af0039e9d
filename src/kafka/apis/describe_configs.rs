//! DescribeConfigs (32), versions 1-4. KIP-133, KIP-226, KIP-482, KIP-569.
//!
//! A resource that is listed twice with the same keys is returned once.

use highwater_broker::configs::{
    DescribeConfigError, ResourceName, ResourceToDescribe, ResourceType,
};
use highwater_broker::session::Session;
use highwater_config::{DescribedConfig, Kind, Source, Synonym};
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::protocol::StrBytes;

use super::shared::duplicates;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::{blocking, oversized};
use crate::{Disconnect, ErrorCode, Response, codec};

/// The most topics described on an async thread. Each takes about 50 µs.
const TOPICS_INLINE_MAX: usize = 2;

/// Once the response exceeds this size (less with a small memory budget), the remaining resources
/// get POLICY_VIOLATION. Otherwise a request of eight bytes per resource could use unbounded
/// memory. Ten thousand topics without documentation fit.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// The size of a topic in the response, with documentation and synonyms. A broker is ten times as
/// large.
const TOPIC_BYTES: usize = 16 * 1024;
const BROKER_BYTES: usize = 10 * TOPIC_BYTES;

/// `ConfigSource.DYNAMIC_BROKER_LOGGER_CONFIG`.
const LOGGER_SOURCE: i8 = 6;

/// `ConfigSource.DYNAMIC_CLIENT_METRICS_CONFIG`.
const CLIENT_METRICS_SOURCE: i8 = 7;

/// `ConfigType.UNKNOWN`.
const UNKNOWN_TYPE: i8 = 0;

/// The first version with compact lengths and tagged fields.
const FLEXIBLE_FROM: i16 = 4;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: DescribeConfigsRequest = request.decode()?;
    duplicates::remove(&mut body.resources, |requested| {
        (
            requested.resource_type,
            requested.resource_name.clone(),
            requested.configuration_keys.clone(),
        )
    });
    if body.resources.len() <= TOPICS_INLINE_MAX && !body.resources.iter().any(is_broker) {
        return Ok(respond(&request.session, &body, request.version).into());
    }
    let version = request.version;
    let bytes: usize = body.resources.iter().map(estimated_bytes).sum();
    let bytes = bytes.min(response_bytes_max(&request.session) + BROKER_BYTES);
    Ok(blocking::later(request.session, bytes, move |session| respond(session, &body, version)))
}

fn response_bytes_max(session: &Session) -> usize {
    RESPONSE_BYTES_MAX.min(session.response_memory().limit_bytes())
}

fn is_broker(resource: &DescribeConfigsResource) -> bool {
    ResourceType::from_code(resource.resource_type) == Some(ResourceType::Broker)
}

fn estimated_bytes(resource: &DescribeConfigsResource) -> usize {
    if is_broker(resource) { BROKER_BYTES } else { TOPIC_BYTES }
}

fn respond(
    session: &Session,
    body: &DescribeConfigsRequest,
    version: i16,
) -> Result<Response, Disconnect> {
    let requested: Option<Vec<ResourceToDescribe>> = body.resources.iter().map(requested).collect();
    let metadata = session.metadata();
    let limit = response_bytes_max(session);
    codec::encode_list(version, FLEXIBLE_FROM, body.resources.len(), |number, bytes_so_far| {
        let resource = &body.resources[number];
        match &requested {
            Some(_) if oversized::exceeds(session, "DescribeConfigs", bytes_so_far, limit) => {
                let message = "The response would be too large; request fewer resources at a time.";
                failed(resource, oversized::CODE, message)
            }
            Some(requested) => match session.describe_configs(&metadata, &requested[number]) {
                Ok(Ok(configs)) => {
                    let configs = configs.iter().map(|described| config(described, body, version));
                    described(resource, configs.collect())
                }
                // Kafka sends an empty error message in this case.
                Ok(Err(error @ DescribeConfigError::UnknownTopic)) => {
                    failed(resource, code(&error), "")
                }
                Ok(Err(error)) => failed(resource, code(&error), &error.to_string()),
                Err(denied) => failed(resource, denied.into(), ErrorCode::from(denied).text()),
            },
            // As in Kafka, one unknown resource type fails the whole request.
            None => failed(resource, ErrorCode::InvalidRequest, ErrorCode::InvalidRequest.text()),
        }
    })
}

fn requested(resource: &DescribeConfigsResource) -> Option<ResourceToDescribe> {
    let kind = ResourceType::from_code(resource.resource_type)?;
    let keys = resource.configuration_keys.as_ref();
    Some(ResourceToDescribe {
        resource: ResourceName { kind, name: resource.resource_name.to_string() },
        keys: keys.map(|keys| keys.iter().map(StrBytes::to_string).collect()),
    })
}

fn result(resource: &DescribeConfigsResource) -> DescribeConfigsResult {
    DescribeConfigsResult::default()
        .with_error_message(Some(StrBytes::default()))
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone())
}

fn failed(
    resource: &DescribeConfigsResource,
    code: ErrorCode,
    message: &str,
) -> DescribeConfigsResult {
    result(resource).with_error_code(code.number()).with_error_message(Some(codec::text(message)))
}

fn described(
    resource: &DescribeConfigsResource,
    mut configs: Vec<DescribeConfigsResourceResult>,
) -> DescribeConfigsResult {
    if resource.resource_type == ResourceType::BrokerLogger.code() {
        configs.iter_mut().for_each(|config| config.config_source = LOGGER_SOURCE);
    }
    if resource.resource_type == ResourceType::ClientMetrics.code() {
        let default = Source::Default.wire_code();
        for config in configs.iter_mut().filter(|config| config.config_source != default) {
            config.config_source = CLIENT_METRICS_SOURCE;
            config.synonyms.iter_mut().for_each(|synonym| synonym.source = CLIENT_METRICS_SOURCE);
        }
    }
    result(resource).with_configs(configs)
}

/// Has the details that the client requested and that its version supports.
fn config(
    config: &DescribedConfig,
    body: &DescribeConfigsRequest,
    version: i16,
) -> DescribeConfigsResourceResult {
    let documentation = if body.include_documentation { config.doc } else { None };
    let mut described = DescribeConfigsResourceResult::default()
        .with_name(codec::text(&config.name))
        .with_value(codec::optional_text(config.value.as_deref()))
        .with_read_only(config.read_only)
        .with_config_source(config.source.wire_code())
        .with_is_sensitive(config.sensitive)
        .with_documentation(documentation.map(StrBytes::from_static_str));
    if body.include_synonyms {
        described.synonyms = config.synonyms.iter().map(synonym).collect();
    }
    if version >= 3 {
        described.config_type = config.kind.map_or(UNKNOWN_TYPE, Kind::wire_code);
    }
    described
}

fn synonym(synonym: &Synonym) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym::default()
        .with_name(codec::text(&synonym.name))
        .with_value(codec::optional_text(synonym.value.as_deref()))
        .with_source(synonym.source.wire_code())
}

fn code(error: &DescribeConfigError) -> ErrorCode {
    match error {
        DescribeConfigError::InvalidTopicName(_) => ErrorCode::InvalidTopicException,
        DescribeConfigError::UnknownTopic => ErrorCode::UnknownTopicOrPartition,
        DescribeConfigError::BrokerNotANumber(_)
        | DescribeConfigError::AnotherBroker { .. }
        | DescribeConfigError::LoggersOfNoBroker
        | DescribeConfigError::LoggersOfAnotherBroker { .. }
        | DescribeConfigError::GroupWithoutName
        | DescribeConfigError::SubscriptionWithoutName => ErrorCode::InvalidRequest,
    }
}
