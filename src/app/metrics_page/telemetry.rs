//! Pushes a client metric, so that the metrics of clients have samples.

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
    IncrementalAlterConfigsRequest, PushTelemetryRequest,
};
use kafka_protocol::protocol::Decodable;
use tokio::net::TcpStream;

use super::call;

const CLIENT_METRICS_RESOURCE: i8 = 16;
/// The correlation id and the tagged fields.
const RESPONSE_HEADER_BYTES: usize = 5;

pub(super) async fn push_a_metric(stream: &mut TcpStream) {
    let prefix = "org.apache.kafka.producer.connection.creation.total";
    let config = AlterableConfig::default().with_name("metrics".into());
    let resource = AlterConfigsResource::default()
        .with_resource_type(CLIENT_METRICS_RESOURCE)
        .with_resource_name("example".into())
        .with_configs(vec![config.with_value(Some(prefix.into()))]);
    call(stream, 1, IncrementalAlterConfigsRequest::default().with_resources(vec![resource])).await;

    let response = call(stream, 0, GetTelemetrySubscriptionsRequest::default()).await;
    let mut body = &response[RESPONSE_HEADER_BYTES..];
    let assigned = GetTelemetrySubscriptionsResponse::decode(&mut body, 0).unwrap();
    let payload = include_bytes!("../../../tests/golden/telemetry/librdkafka-2.16.otlp");
    let push = PushTelemetryRequest::default()
        .with_client_instance_id(assigned.client_instance_id)
        .with_subscription_id(assigned.subscription_id);
    call(stream, 0, push.with_metrics(payload[..].into())).await;
}
