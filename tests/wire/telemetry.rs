//! Client telemetry (KIP-714). The error codes and their order are those of Apache Kafka 4.4 with a
//! plug-in that decodes the payload.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_config::Codec;
use highwater_env::ManualClock;
use highwater_records::compress::Compression;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::*;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, Producer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use uuid::Uuid;

use crate::broker::TestBroker;
use crate::calls::Session;
use crate::support::group_requests::text;

const CLIENT_METRICS: i8 = 16;
const INVALID_CONFIG: i16 = 40;
const INVALID_REQUEST: i16 = 42;
const UNSUPPORTED_COMPRESSION_TYPE: i16 = 76;
const INVALID_RECORD: i16 = 87;
const THROTTLED: i16 = 89;
const UNKNOWN_SUBSCRIPTION_ID: i16 = 117;
const TELEMETRY_TOO_LARGE: i16 = 118;

const PAYLOAD: &[u8] = include_bytes!("../golden/telemetry/librdkafka-2.16.otlp");
const PAYLOAD_BYTES_MAX: usize = 10_000;
const HTTP: (&str, &str) = ("highwater.http.listen", "127.0.0.1:0");
const EVERYTHING: &[(&str, &str)] = &[("metrics", "*"), ("interval.ms", "100")];
const ID: Uuid = Uuid::from_u128(7);

async fn start() -> (Session, Arc<ManualClock>) {
    let limit = PAYLOAD_BYTES_MAX.to_string();
    let (broker, clock) =
        TestBroker::start_on_manual_clock(&[HTTP, ("telemetry.max.bytes", &limit)]).await;
    (Session::with(broker).await, clock)
}

/// Applies one operation to each config, and returns the error code.
async fn alter(session: &mut Session, name: &str, operation: i8, configs: &[(&str, &str)]) -> i16 {
    let config = |(key, value): &(&str, &str)| {
        let config = AlterableConfig::default().with_name(text(key));
        config.with_config_operation(operation).with_value(Some(text(value)))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(CLIENT_METRICS)
        .with_resource_name(text(name))
        .with_configs(configs.iter().map(config).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    session.call::<IncrementalAlterConfigsResponse>(44, 1, &request).await.responses[0].error_code
}

async fn set(session: &mut Session, name: &str, configs: &[(&str, &str)]) {
    assert_eq!(alter(session, name, 0, configs).await, 0, "{configs:?}");
}

async fn list(session: &mut Session) -> Vec<String> {
    let request = ListConfigResourcesRequest::default();
    let response: ListConfigResourcesResponse = session.call(74, 0, &request).await;
    response.config_resources.iter().map(|resource| resource.resource_name.to_string()).collect()
}

async fn advertised(session: &mut Session) -> Vec<i16> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("wire"))
        .with_client_software_version(text("1.2"));
    let response: ApiVersionsResponse = session.call(18, 3, &request).await;
    response.api_keys.iter().map(|api| api.api_key).filter(|key| matches!(key, 71 | 72)).collect()
}

async fn subscribe(session: &mut Session, id: Uuid) -> GetTelemetrySubscriptionsResponse {
    let request = GetTelemetrySubscriptionsRequest::default().with_client_instance_id(id);
    session.call(71, 0, &request).await
}

/// Subscribes [`ID`], and returns a valid push for it.
async fn valid_push(session: &mut Session) -> PushTelemetryRequest {
    let response = subscribe(session, ID).await;
    assert_eq!(response.error_code, 0);
    let request = PushTelemetryRequest::default().with_client_instance_id(ID);
    request.with_subscription_id(response.subscription_id).with_metrics(PAYLOAD.into())
}

async fn push(session: &mut Session, request: &PushTelemetryRequest) -> i16 {
    session.call::<PushTelemetryResponse>(72, 0, request).await.error_code
}

/// The lines of `/metrics` that begin with `prefix`.
async fn scrape(session: &Session, prefix: &str) -> Vec<String> {
    let mut http = TcpStream::connect(session.broker.http_address().unwrap()).await.unwrap();
    http.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
    let mut page = String::new();
    http.read_to_string(&mut page).await.unwrap();
    page.lines().filter(|line| line.starts_with(prefix)).map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn subscriptions_are_stored_described_and_listed_and_cause_the_apis_to_be_advertised() {
    let (mut session, _) = start().await;
    assert_eq!(advertised(&mut session).await, [0; 0]);
    set(&mut session, "s", &[("metrics", "a, a,b")]).await;
    assert_eq!(list(&mut session).await, ["s"]);
    assert_eq!(advertised(&mut session).await, [71, 72]);

    let resource = DescribeConfigsResource::default().with_resource_type(CLIENT_METRICS);
    let request = DescribeConfigsRequest::default().with_include_synonyms(true);
    let request = request.with_resources(vec![resource.with_resource_name(text("s"))]);
    let response: DescribeConfigsResponse = session.call(32, 4, &request).await;
    let described = response.results[0].configs.iter().map(|config| {
        let synonyms: Vec<i8> = config.synonyms.iter().map(|synonym| synonym.source).collect();
        (config.name.as_str(), config.value.as_deref().unwrap(), config.config_source, synonyms)
    });
    let expected = [
        ("interval.ms", "300000", 5, vec![]),
        ("match", "", 5, vec![]),
        ("metrics", "a,b", 7, vec![7]),
    ];
    assert_eq!(described.collect::<Vec<_>>(), expected);

    assert_eq!(alter(&mut session, "s", 1, &[("metrics", ""), ("unknown", "")]).await, 0);
    assert!(list(&mut session).await.is_empty());
    assert_eq!(advertised(&mut session).await, [0; 0]);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_subscription_gets_kafkas_code_and_changes_nothing() {
    let (mut session, _) = start().await;
    for (key, value, code) in [
        ("unknown", "1", INVALID_REQUEST),
        ("interval.ms", "99", INVALID_REQUEST),
        ("interval.ms", "3600001", INVALID_REQUEST),
        ("interval.ms", "abc", INVALID_CONFIG),
        ("match", "a", INVALID_CONFIG),
        ("match", "a=b", INVALID_CONFIG),
        ("match", "client_id=", INVALID_CONFIG),
        ("match", "client_id=(", INVALID_CONFIG),
        ("match", "client_id=a=b", INVALID_CONFIG),
        ("metrics", "a,,b", INVALID_CONFIG),
    ] {
        assert_eq!(alter(&mut session, "s", 0, &[(key, value)]).await, code, "{key}={value}");
    }
    assert_eq!(alter(&mut session, "", 0, EVERYTHING).await, INVALID_REQUEST);
    assert_eq!(alter(&mut session, "s", 2, &[("metrics", "appended")]).await, INVALID_CONFIG);
    assert!(list(&mut session).await.is_empty());
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_gets_the_union_of_the_subscriptions_that_match_it() {
    let (mut session, _) = start().await;
    let idle = subscribe(&mut session, Uuid::nil()).await;
    assert!(!idle.client_instance_id.is_nil() && idle.requested_metrics.is_empty());
    assert_eq!((idle.push_interval_ms, idle.telemetry_max_bytes), (300_000, 10_000));
    assert_eq!((idle.accepted_compression_types, idle.delta_temporality), (vec![4, 3, 1, 2], true));

    advertised(&mut session).await;
    let all_attributes = format!(
        "client_instance_id=A+Bw,client_id=t.*,client_software_name=wire,\
         client_software_version=1.2,client_source_address=127.0.0.1,client_source_port={}",
        session.peer.local_port()
    );
    set(&mut session, "a", &[("metrics", "x,y"), ("match", &all_attributes)]).await;
    set(&mut session, "b", &[("metrics", "y,z"), ("interval.ms", "500")]).await;
    let only_a_prefix = ("match", "client_id=t,client_software_name=wire");
    set(&mut session, "c", &[EVERYTHING, &[only_a_prefix]].concat()).await;
    let union = subscribe(&mut session, ID).await;
    assert_eq!(
        (union.requested_metrics, union.push_interval_ms),
        (["x", "y", "z"].map(text).into(), 500)
    );

    set(&mut session, "c", &[("match", "")]).await;
    let all = subscribe(&mut session, ID).await;
    assert_eq!((all.requested_metrics, all.push_interval_ms), (vec![text("*")], 100));
    assert_ne!(all.subscription_id, union.subscription_id);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn push_errors_have_kafkas_order_and_store_nothing() {
    let (mut session, clock) = start().await;
    set(&mut session, "all", EVERYTHING).await;
    let valid = valid_push(&mut session).await;
    // Each step corrects the fault that was reported, and leaves the others.
    let mut request = PushTelemetryRequest::default()
        .with_compression_type(5)
        .with_metrics(vec![0xff; PAYLOAD_BYTES_MAX + 1].into());
    for reserved in [0, 1] {
        request.client_instance_id = Uuid::from_u128(reserved);
        assert_eq!(push(&mut session, &request).await, INVALID_REQUEST);
    }
    request.client_instance_id = ID;
    assert_eq!(push(&mut session, &request).await, UNKNOWN_SUBSCRIPTION_ID);
    assert_eq!(push(&mut session, &request).await, THROTTLED);
    request.subscription_id = valid.subscription_id;
    clock.advance_ms(100);
    assert_eq!(push(&mut session, &request).await, UNSUPPORTED_COMPRESSION_TYPE);
    request.compression_type = 0;
    clock.advance_ms(100);
    assert_eq!(push(&mut session, &request).await, TELEMETRY_TOO_LARGE);

    let expands = Compression::default_of(Codec::Gzip).compress(&PAYLOAD.repeat(100)).unwrap();
    let truncated = [PAYLOAD, &PAYLOAD[..100]].concat();
    for (codec, payload) in [(0, truncated), (1, PAYLOAD.to_vec()), (1, expands)] {
        clock.advance_ms(100);
        let request = valid.clone().with_compression_type(codec).with_metrics(payload.into());
        assert_eq!(push(&mut session, &request).await, INVALID_RECORD);
    }
    assert_eq!(scrape(&session, "kafka_client_").await, [""; 0]);
    let rejected = "highwater_telemetry_rejected_pushes_total";
    assert_eq!(scrape(&session, rejected).await, [format!("{rejected} 9")]);

    assert_eq!(push(&mut session, &valid.clone().with_terminating(true)).await, 0);
    assert_eq!(push(&mut session, &valid).await, INVALID_REQUEST);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_are_limited_to_one_per_interval_unless_the_client_must_resubscribe() {
    let (mut session, clock) = start().await;
    set(&mut session, "all", EVERYTHING).await;
    let valid = valid_push(&mut session).await;
    assert_eq!(subscribe(&mut session, ID).await.error_code, THROTTLED);
    assert_eq!(push(&mut session, &valid).await, 0);
    clock.advance_ms(99);
    assert_eq!(push(&mut session, &valid).await, THROTTLED);
    clock.advance_ms(1);
    assert_eq!(push(&mut session, &valid).await, 0);

    set(&mut session, "all", &[("interval.ms", "200")]).await;
    assert_eq!(push(&mut session, &valid).await, UNKNOWN_SUBSCRIPTION_ID);
    let valid = valid_push(&mut session).await;
    clock.advance_ms(200);
    assert_eq!(
        push(&mut session, &valid.with_compression_type(-1)).await,
        UNSUPPORTED_COMPRESSION_TYPE
    );
    assert_eq!(subscribe(&mut session, ID).await.error_code, 0);
    assert_eq!(subscribe(&mut session, ID).await.error_code, THROTTLED);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn subscribed_metrics_are_exposed_with_every_codec_until_the_instance_expires() {
    let (mut session, clock) = start().await;
    let subscribed = ("metrics", "org.apache.kafka.producer.node.request.latency.max");
    set(&mut session, "one", &[subscribed, ("interval.ms", "100")]).await;
    let valid = valid_push(&mut session).await;
    let expected = "kafka_client_producer_node_request_latency_max{\
        client_instance_id=\"AAAAAAAAAAAAAAAAAAAABw\",client_id=\"test\",\
        principal=\"User:ANONYMOUS\",node_id=\"0\"} 15";
    for (id, codec) in (0..).zip([Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd])
    {
        clock.advance_ms(100);
        let payload = Compression::default_of(codec).compress(PAYLOAD).unwrap();
        let request = valid.clone().with_compression_type(id).with_metrics(payload.into());
        assert_eq!(push(&mut session, &request).await, 0, "{codec:?}");
        assert_eq!(scrape(&session, "kafka_client_").await, [expected]);
    }
    clock.advance_ms(59_999);
    assert_eq!(scrape(&session, "kafka_client_").await, [expected]);
    clock.advance_ms(1);
    assert_eq!(scrape(&session, "kafka_client_").await, [""; 0]);
    // A broker that does not know the instance accepts its subscription id.
    assert_eq!(push(&mut session, &valid).await, 0);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_client_expires_after_a_minute_whatever_its_interval() {
    let (mut session, clock) = start().await;
    set(&mut session, "all", &[("metrics", "*"), ("interval.ms", "300000")]).await;
    let last = valid_push(&mut session).await.with_terminating(true);
    assert_eq!(push(&mut session, &last).await, 0);
    clock.advance_ms(59_999);
    assert!(!scrape(&session, "kafka_client_").await.is_empty());
    clock.advance_ms(1);
    assert_eq!(scrape(&session, "kafka_client_").await, [""; 0]);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn librdkafka_pushes_its_metrics_and_its_client_id_stays_text() {
    let mut session = Session::with(TestBroker::start_with_flags(&[HTTP]).await).await;
    set(&mut session, "all", EVERYTHING).await;
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", session.broker.address.to_string())
        .set("client.id", "a\"} 1\nb\\")
        .create()
        .unwrap();
    let name = "kafka_client_producer_connection_creation_total{";
    let started = Instant::now();
    let lines = loop {
        // A request makes the client connect, and paces this loop.
        let _ = producer.client().fetch_metadata(None, Duration::from_secs(5));
        let lines = scrape(&session, name).await;
        if !lines.is_empty() {
            break lines;
        }
        assert!(started.elapsed() < Duration::from_secs(60), "nothing was pushed");
    };
    assert!(lines[0].contains(r#",client_id="a\"} 1\nb\\",principal="#), "{lines:?}");
    let info = scrape(&session, "highwater_telemetry_client_info").await;
    assert!(info[0].contains(r#"software_name="librdkafka""#), "{info:?}");
    drop(producer);
    session.broker.stop().await;
}
