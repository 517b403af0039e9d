//! Generates `docs/reference/metrics.md` from a scrape of a running broker, and checks that it is
//! current.

#![expect(clippy::disallowed_methods, reason = "the page and the sources are repository files")]

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;

use bytes::{BufMut, BytesMut};
use highwater_config::{Sources, load};
use highwater_env::Env;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::TopicId;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterShareGroupOffsetsRequest, CreateTopicsRequest,
    FindCoordinatorRequest, GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
    GroupId, IncrementalAlterConfigsRequest, OffsetCommitRequest, ProduceRequest,
    PushTelemetryRequest, RequestHeader, ShareFetchRequest, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, Request, StrBytes};
use regex::Regex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{StartArgs, start};

const HEAD: &str = "\
# Metrics reference

This page is generated from a scrape of a running broker by `src/app/metrics_page.rs`.

Set `highwater.http.listen`, for example to `127.0.0.1:9644`, and scrape `/metrics`. The response is in the Prometheus text
format.

- A histogram has `_bucket`, `_sum` and `_count` series, with buckets from 50 microseconds to 10 seconds.
- Series by Kafka API and version appear after the first such request.
- The `highwater_gateway_` metrics appear if the [gateway](../operations/monitoring.md#gateway-requests) is enabled.
- Partition offsets and sizes appear once the partition's log has been opened. A scrape opens no logs.
- The `highwater_tls_` metrics appear if a listener uses TLS, and those of SASL logins if one uses SASL.
- The `highwater_quota_tenant_` metrics appear once a client has been charged to a [quota](../security/quotas.md#metrics).
- The `highwater_share_` metrics appear while a [share group](../guides/queues.md#metrics) is in use.
- The `highwater_mirror_` metrics appear if the broker has a [mirror](../operations/mirroring.md) or read-only topics.
- `highwater_backup_newest_timestamp_seconds` appears if `highwater.backup.dir` is set.
- The `kafka_client_` metrics are [pushed by clients](../operations/client-metrics.md); this page lists one as an example.
- `highwater.metrics.group.series.max` limits the series by `consumergroup`.
- Group and transaction metrics are omitted if the coordinators do not respond within five seconds, for example while they
  load. `highwater_consumergroups_complete` and `highwater_transactions_complete` are then 0.
";

/// The name prefix, title and introduction of each section.
const SECTIONS: [(&str, &str, &str); 3] = [
    (
        "kafka_",
        "Kafka-compatible metrics",
        "These have the names used by the JMX exporter and kafka_exporter, so existing dashboards work.",
    ),
    ("highwater_", "Highwater metrics", "These are specific to Highwater."),
    ("process_", "Process metrics", "These are the standard Prometheus process metrics."),
];

/// A family with one of these labels has no fixed set of label values, unless it is the gateway's.
const UNBOUNDED_LABELS: [&str; 8] =
    ["address", "api", "client_id", "consumergroup", "listener", "path", "topic", "version"];

const SCRAPES_MAX: usize = 1_000;

#[derive(Debug, Default)]
struct Family {
    kind: String,
    help: String,
    /// Each label with its values, in order of appearance.
    labels: Vec<(String, Vec<String>)>,
    has_samples: bool,
}

#[tokio::test]
async fn metrics_page_is_complete_and_up_to_date() {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    // Only a log directory that is short of space has this sample.
    let header = "# TYPE highwater_log_dir_largest_topic_bytes gauge\n";
    let sample = "highwater_log_dir_largest_topic_bytes{path=\"/data\",topic=\"t\"} 0\n";
    let families = parse(&scrape_active_broker().await.replace(header, &[header, sample].concat()));
    for (name, family) in &families {
        assert!(family.has_samples, "{name} has no sample, so its labels are unknown");
        assert!(SECTIONS.iter().any(|(prefix, ..)| name.starts_with(prefix)), "{name}");
    }
    let sources = ["src/monitoring", "src/gateway"].map(|folder| root.join(folder));
    for name in sources.iter().flat_map(|folder| names_in_sources(folder)) {
        assert!(families.contains_key(&name), "{name} is missing from the scrape");
    }
    let path = root.join("docs/reference/metrics.md");
    let page = render(&families);
    if std::env::var_os("HIGHWATER_WRITE_DOCS").is_some() {
        std::fs::write(&path, &page).expect("docs/reference/metrics.md can be written");
    }
    assert!(
        std::fs::read_to_string(path).expect("docs/reference/metrics.md") == page,
        "docs/reference/metrics.md is stale; regenerate it by running this test with HIGHWATER_WRITE_DOCS=1"
    );
}

/// Scrapes a broker that has a topic, a record and a lagging group, so every family has a sample.
async fn scrape_active_broker() -> String {
    let directory = tempfile::tempdir().unwrap();
    let silent_source = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mirror = tempfile::NamedTempFile::new().unwrap();
    let address = silent_source.local_addr().unwrap();
    std::fs::write(&mirror, format!("bootstrap.servers={address}\ntopics.include=none")).unwrap();
    let flags = [
        ("highwater.mirror.config", mirror.path().to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
        (
            "ssl.keystore.location",
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/tls/openssl-plain.p12"),
        ),
        ("highwater.http.listen", "127.0.0.1:0"),
        ("highwater.gateway.listen", "127.0.0.1:0"),
        ("highwater.gateway.security.listener", "PLAINTEXT"),
        ("highwater.backup.dir", directory.path().to_str().unwrap()),
        ("log.dirs", directory.path().to_str().unwrap()),
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ];
    let flags = flags.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let settings = load(Sources { flags, ..Sources::default() }).unwrap().settings;
    let running = start(StartArgs { env: Env::system(), settings }).await.unwrap();
    let mut stream = TcpStream::connect(running.addresses()[0]).await.unwrap();
    produce_and_commit(&mut stream).await;
    let topic_id = running.broker().metadata.image().topic("orders").unwrap().id;
    reject_a_record(&mut stream, topic_id).await;
    push_a_metric(&mut stream).await;
    let mut page = String::new();
    // The dead letter is counted just after the rejection has been confirmed.
    for _ in 0..SCRAPES_MAX {
        page = scrape(running.http_address().unwrap()).await;
        if page.contains("highwater_share_dead_letters_total{") {
            break;
        }
    }
    running.stop().await.unwrap();
    page
}

async fn scrape(address: SocketAddr) -> String {
    let mut http = TcpStream::connect(address).await.unwrap();
    http.write_all(b"GET /metrics HTTP/1.1\r\nhost: t\r\nconnection: close\r\n\r\n").await.unwrap();
    let mut response = String::new();
    http.read_to_string(&mut response).await.unwrap();
    response.split_once("\r\n\r\n").expect("an HTTP response").1.to_owned()
}

async fn produce_and_commit(stream: &mut TcpStream) {
    let name = || TopicName(StrBytes::from_static_str("orders"));
    let group = StrBytes::from_static_str("billing");

    let users = EntityData::default().with_entity_type("user".into()).with_entity_name(None);
    let rate = OpData::default().with_key("producer_byte_rate".into()).with_value(1e9);
    let quota = EntryData::default().with_entity(vec![users]).with_ops(vec![rate]);
    call(stream, 1, AlterClientQuotasRequest::default().with_entries(vec![quota])).await;

    let topic = CreatableTopic::default().with_name(name());
    let topic = topic.with_num_partitions(1).with_replication_factor(1);
    call(stream, 4, CreateTopicsRequest::default().with_topics(vec![topic])).await;

    let mut batch = BatchBuilder::new(BatchTemplate::default());
    batch.append(Env::system().clock.wall(), None, Some(b"value"));
    let records = PartitionProduceData::default().with_records(Some(batch.build().unwrap().into()));
    let topic = TopicProduceData::default().with_name(name()).with_partition_data(vec![records]);
    let produce = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000);
    call(stream, 7, produce.with_topic_data(vec![topic])).await;

    call(stream, 2, FindCoordinatorRequest::default().with_key(group.clone())).await;
    let offsets = vec![OffsetCommitRequestPartition::default()];
    let topic = OffsetCommitRequestTopic::default().with_name(name()).with_partitions(offsets);
    let commit = OffsetCommitRequest::default().with_group_id(GroupId(group));
    call(stream, 7, commit.with_topics(vec![topic])).await;
}

/// Sends a request and returns its response frame. A failure shows up as a family without samples.
async fn call<R: Request>(stream: &mut TcpStream, version: i16, request: R) -> Vec<u8> {
    let header = RequestHeader::default().with_request_api_key(R::KEY);
    let mut body = BytesMut::new();
    header.with_request_api_version(version).encode(&mut body, R::header_version(version)).unwrap();
    request.encode(&mut body, version).unwrap();
    let mut frame = BytesMut::new();
    frame.put_u32(body.len().try_into().unwrap());
    frame.put(body);
    stream.write_all(&frame).await.unwrap();
    let mut response = vec![0; stream.read_u32().await.unwrap() as usize];
    stream.read_exact(&mut response).await.unwrap();
    response
}

fn parse(scrape: &str) -> BTreeMap<String, Family> {
    let label = Regex::new(r#"(\w+)="([^"]*)""#).unwrap();
    let mut families = BTreeMap::new();
    for block in scrape.split("# HELP ").skip(1) {
        let mut lines = block.lines();
        let (name, help) = lines.next().and_then(|line| line.split_once(' ')).expect("HELP");
        let (_, kind) = lines.next().and_then(|line| line.rsplit_once(' ')).expect("TYPE");
        let mut family = Family { kind: kind.into(), help: help.into(), ..Family::default() };
        for sample in lines {
            family.has_samples = true;
            for (_, [key, value]) in label.captures_iter(sample).map(|found| found.extract()) {
                family.add_label(key, value);
            }
        }
        assert!(families.insert(name.to_owned(), family).is_none(), "{name} is exposed twice");
    }
    families
}

impl Family {
    fn add_label(&mut self, key: &str, value: &str) {
        if key == "le" {
            return;
        }
        match self.labels.iter_mut().find(|(known, _)| known == key) {
            Some((_, values)) if values.iter().any(|known| known == value) => {}
            Some((_, values)) => values.push(value.to_owned()),
            None => self.labels.push((key.to_owned(), vec![value.to_owned()])),
        }
    }

    fn describe_labels(&self, name: &str) -> String {
        let is_unbounded = !name.starts_with("highwater_gateway_")
            && self.labels.iter().any(|(key, _)| UNBOUNDED_LABELS.contains(&&**key));
        let describe = |(key, values): &(String, Vec<String>)| match is_unbounded {
            true => format!("`{key}`"),
            false => format!("`{key}`: {}", values.join(", ")),
        };
        self.labels.iter().map(describe).collect::<Vec<_>>().join(", ")
    }
}

/// Finds the metric names that are string literals under `directory`. This catches a family that
/// is exposed only in a state which the scraped broker is not in.
fn names_in_sources(directory: &Path) -> Vec<String> {
    let literal = Regex::new(r#""((?:highwater|kafka|process)_[a-z_]+)""#).unwrap();
    let mut names = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            names.extend(names_in_sources(&path));
        } else if path.extension() == Some("rs".as_ref()) && !path.ends_with("tests.rs") {
            let source = std::fs::read_to_string(path).unwrap();
            let product = source.split("mod tests {").next().unwrap_or_default();
            names.extend(literal.captures_iter(product).map(|found| found[1].to_owned()));
        }
    }
    names
}

fn render(families: &BTreeMap<String, Family>) -> String {
    let mut page = HEAD.to_owned();
    for (prefix, title, introduction) in SECTIONS {
        write!(page, "\n## {title}\n\n{introduction}\n\n").unwrap();
        page.push_str("| name | type | labels | description |\n|---|---|---|---|\n");
        for (name, family) in families.iter().filter(|(name, _)| name.starts_with(prefix)) {
            let Family { kind, help, .. } = family;
            writeln!(page, "| `{name}` | {kind} | {} | {help} |", family.describe_labels(name))
                .unwrap();
        }
    }
    page
}

const GROUP_RESOURCE: i8 = 32;
const REJECT: i8 = 3;

/// Gives the share metrics their samples: a group rejects the first record of `orders`.
async fn reject_a_record(stream: &mut TcpStream, topic_id: TopicId) {
    let config = AlterableConfig::default().with_name("errors.deadletterqueue.topic.name".into());
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name("workers".into())
        .with_configs(vec![config.with_value(Some("dlq.orders".into()))]);
    call(stream, 1, IncrementalAlterConfigsRequest::default().with_resources(vec![resource])).await;

    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(TopicName("orders".into()))
        .with_partitions(vec![AlterShareGroupOffsetsRequestPartition::default()]);
    let reset = AlterShareGroupOffsetsRequest::default().with_group_id(GroupId("workers".into()));
    call(stream, 0, reset.with_topics(vec![topic])).await;

    let reject = AcknowledgementBatch::default().with_acknowledge_types(vec![REJECT]);
    for (epoch, acknowledgements) in [(0, Vec::new()), (1, vec![reject])] {
        let partition = FetchPartition::default().with_acknowledgement_batches(acknowledgements);
        let topic =
            FetchTopic::default().with_topic_id(uuid::Uuid::from_bytes(topic_id.to_bytes()));
        let fetch = ShareFetchRequest::default()
            .with_group_id(Some(GroupId("workers".into())))
            .with_member_id(Some("a".into()))
            .with_share_session_epoch(epoch)
            .with_max_records(1)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        call(stream, 1, fetch).await;
    }
}

const CLIENT_METRICS_RESOURCE: i8 = 16;
/// The correlation id and the tagged fields.
const RESPONSE_HEADER_BYTES: usize = 5;

/// Gives the metrics of clients their samples.
async fn push_a_metric(stream: &mut TcpStream) {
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
    let payload = include_bytes!("../../tests/golden/telemetry/librdkafka-2.16.otlp");
    let push = PushTelemetryRequest::default()
        .with_client_instance_id(assigned.client_instance_id)
        .with_subscription_id(assigned.subscription_id);
    call(stream, 0, push.with_metrics(payload[..].into())).await;
}
