//! The metrics that clients push, as the console reads them.

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, IncrementalAlterConfigsRequest, PushTelemetryRequest,
};
use serde_json::json;

use super::{kafka, start};

const PAYLOAD: &[u8] = include_bytes!("../../golden/telemetry/librdkafka-2.16.otlp");
const METRIC: &str = "org.apache.kafka.producer.node.request.latency.max";

#[test]
fn subscriptions_clients_and_their_series_are_listed() {
    let (broker, api) = start(&[]);
    let mut kafka = kafka(&broker);
    let config = AlterableConfig::default().with_name("metrics".into());
    let resource = AlterConfigsResource::default().with_resource_type(16);
    let resource = resource.with_configs(vec![config.with_value(Some(METRIC.into()))]);
    let resources = vec![resource.with_resource_name("latency".into())];
    kafka.call(1, &IncrementalAlterConfigsRequest::default().with_resources(resources)).unwrap();
    let assigned = kafka.call(0, &GetTelemetrySubscriptionsRequest::default()).unwrap();
    let push = PushTelemetryRequest::default()
        .with_client_instance_id(assigned.client_instance_id)
        .with_subscription_id(assigned.subscription_id)
        .with_terminating(true);
    assert_eq!(kafka.call(0, &push.with_metrics(PAYLOAD.into())).unwrap().error_code, 0);

    let overview = api.get("/api/v1/client-metrics").ok();
    assert_eq!(overview["subscriptions"], json!({ "latency": { "metrics": METRIC } }));
    let client = &overview["clients"][0];
    assert_eq!((&client["series_count"], &client["terminated"]), (&json!(1), &json!(true)));
    let path = format!("/api/v1/client-metrics/{}", client["instance_id"].as_str().unwrap());
    let series = json!([{
        "metric": METRIC,
        "name": "kafka_client_producer_node_request_latency_max",
        "labels": { "node_id": "0" },
        "kind": "gauge",
        "value": 15.0,
    }]);
    assert_eq!(api.get(&path).ok()["series"], series);
    assert_eq!(api.get("/api/v1/client-metrics/unknown").error(), (404, 404));
}
