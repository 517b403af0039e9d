//! Dynamic config changes take effect, and DescribeConfigs responses are bounded. `admin.rs`
//! compares the responses with Kafka's.

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    FetchRequest, FetchResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    ListConfigResourcesRequest, ListConfigResourcesResponse,
};

use crate::calls::{CREATE_TOPICS, FETCH, Session};
use crate::connections::ping;
use crate::group_offsets::commit_one;
use crate::member::text;
use crate::peer::{Peer, api, request};
use crate::pipelining::topic_name;
use crate::records::batch;

const API_VERSIONS: i16 = 18;
const DESCRIBE_CONFIGS: i16 = 32;
const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const LIST_CONFIG_RESOURCES: i16 = 74;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const GROUP: i8 = 32;

const NONE: i16 = 0;
const MESSAGE_TOO_LARGE: i16 = 10;
const UNSUPPORTED_VERSION: i16 = 35;
const INVALID_CONFIG: i16 = 40;
const INVALID_REQUEST: i16 = 42;
const POLICY_VIOLATION: i16 = 44;

async fn set(session: &mut Session, kind: i8, name: &str, key: &str, value: Option<&str>) {
    let (code, message) = try_set(session, kind, name, key, value).await;
    assert_eq!(code, NONE, "{message}");
}

/// Sets or deletes a config and returns the error code and message.
pub(crate) async fn try_set(
    session: &mut Session,
    kind: i8,
    name: &str,
    key: &str,
    value: Option<&str>,
) -> (i16, String) {
    let set = 0;
    let delete = 1;
    let config = AlterableConfig::default()
        .with_name(text(key))
        .with_config_operation(if value.is_some() { set } else { delete })
        .with_value(value.map(text));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response: IncrementalAlterConfigsResponse =
        session.call(INCREMENTAL_ALTER_CONFIGS, 1, &request).await;
    let response = &response.responses[0];
    (response.error_code, response.error_message.as_deref().unwrap_or_default().to_owned())
}

/// As in Kafka, whose coordinators use the ordinary append path.
#[tokio::test(flavor = "multi_thread")]
async fn coordinator_records_use_the_timestamp_type_of_their_topic() {
    // The partition of group `g`, whose hash code is the code of its only letter.
    const PARTITION: i32 = b'g' as i32 % 50;
    const LOG_APPEND_TIME: u8 = 0x08;
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    commit_one(&mut session, "g", "t").await;
    let key = "message.timestamp.type";
    let value = "LogAppendTime";
    set(&mut session, TOPIC, "__consumer_offsets", key, Some(value)).await;
    commit_one(&mut session, "g", "t").await;
    let partition =
        FetchPartition::default().with_partition(PARTITION).with_partition_max_bytes(1000);
    let topic = FetchTopic::default()
        .with_topic(topic_name("__consumer_offsets"))
        .with_partitions(vec![partition]);
    let request = FetchRequest::default().with_session_epoch(-1).with_topics(vec![topic]);
    let response: FetchResponse = session.call(FETCH, 12, &request).await;
    let records = response.responses[0].partitions[0].records.as_ref().expect("two commits");
    let second = 12 + i32::from_be_bytes(*records[8..].first_chunk().expect("a length")) as usize;
    let attributes = |at: usize| records[at + 22];
    assert_eq!((attributes(0), attributes(second)), (0, LOG_APPEND_TIME));
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn config_changes_take_effect_before_the_response() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let large = batch(&[&[b'x'; 2000]]);
    let produced =
        async |session: &mut Session| session.produce("t", 0, large.clone()).await.error_code;
    assert_eq!(produced(&mut session).await, NONE);
    set(&mut session, TOPIC, "t", "max.message.bytes", Some("1000")).await;
    assert_eq!(produced(&mut session).await, MESSAGE_TOO_LARGE);
    set(&mut session, TOPIC, "t", "max.message.bytes", None).await;
    assert_eq!(produced(&mut session).await, NONE);
    set(&mut session, BROKER, "", "message.max.bytes", Some("1000")).await;
    assert_eq!(produced(&mut session).await, MESSAGE_TOO_LARGE, "the cluster-wide default applies");
    set(&mut session, BROKER, "1", "message.max.bytes", Some("5000")).await;
    assert_eq!(produced(&mut session).await, NONE, "the per-broker value takes precedence");
    session.broker.stop().await;
}

/// As seen on Kafka 4.4.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_default_is_described_with_its_spaces() {
    let mut session = Session::start().await;
    set(&mut session, BROKER, "", "log.retention.ms", Some(" 1 ")).await;
    let resource = DescribeConfigsResource::default().with_resource_type(BROKER);
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true);
    let described: DescribeConfigsResponse = session.call(DESCRIBE_CONFIGS, 4, &request).await;
    let config = &described.results[0].configs[0];
    assert_eq!(config.value.as_deref(), Some(" 1 "));
    assert_eq!(config.synonyms[0].value.as_deref(), Some(" 1 "));
    session.broker.stop().await;
}

/// As seen on Kafka 4.4.
#[tokio::test(flavor = "multi_thread")]
async fn a_created_topic_is_described_with_the_text_that_was_given() {
    const GIVEN: &str = "60480000\x19";
    let mut session = Session::start().await;
    let config = CreatableTopicConfig::default()
        .with_name(text("retention.ms"))
        .with_value(Some(text(GIVEN)));
    let topic = CreatableTopic::default().with_name(topic_name("t")).with_configs(vec![config]);
    let topic = topic.with_num_partitions(1).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let mut response: CreateTopicsResponse = session.call(CREATE_TOPICS, 7, &request).await;
    let configs = response.topics.remove(0).configs.unwrap();
    let described = configs.iter().find(|config| config.name.as_str() == "retention.ms");
    assert_eq!(described.unwrap().value.as_deref(), Some(GIVEN));
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_has_configs_before_it_exists() {
    let mut session = Session::start().await;
    let key = "consumer.session.timeout.ms";
    let described = async |session: &mut Session| {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(GROUP)
            .with_resource_name(text("g"))
            .with_configuration_keys(Some(vec![text(key)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let response: DescribeConfigsResponse = session.call(DESCRIBE_CONFIGS, 4, &request).await;
        let config = &response.results[0].configs[0];
        (config.value.as_deref().unwrap_or_default().to_owned(), config.config_source)
    };
    let group_source = 8;
    let default = 5;
    assert_eq!(described(&mut session).await, ("45000".to_owned(), default));
    set(&mut session, GROUP, "g", key, Some("50000")).await;
    assert_eq!(described(&mut session).await, ("50000".to_owned(), group_source));
    let (code, message) = try_set(&mut session, GROUP, "g", key, Some("60001")).await;
    assert_eq!(
        (code, &*message),
        (
            INVALID_CONFIG,
            "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive."
        )
    );
    let (code, message) = try_set(&mut session, GROUP, "", key, Some("50000")).await;
    assert_eq!((code, &*message), (INVALID_REQUEST, "Default group resources are not allowed."));
    assert_eq!(listed(&mut session, &[GROUP]).await, [("g".to_owned(), GROUP)]);
    set(&mut session, GROUP, "g", key, None).await;
    assert_eq!(described(&mut session).await, ("45000".to_owned(), default));
    assert_eq!(listed(&mut session, &[GROUP]).await, []);
    session.broker.stop().await;
}

/// Returns the name and type of each config resource.
async fn listed(session: &mut Session, types: &[i8]) -> Vec<(String, i8)> {
    let request = ListConfigResourcesRequest::default().with_resource_types(types.to_vec());
    let response: ListConfigResourcesResponse =
        session.call(LIST_CONFIG_RESOURCES, 1, &request).await;
    assert_eq!(response.error_code, NONE);
    let resource = |r: ConfigResource| (r.resource_name.to_string(), r.resource_type);
    response.config_resources.into_iter().map(resource).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn config_resources_are_listed_by_type() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    set(&mut session, GROUP, "g", "consumer.session.timeout.ms", Some("50000")).await;
    let all = [("g", GROUP), ("1", BROKER_LOGGER), ("1", BROKER), ("t", TOPIC)];
    let all = all.map(|(name, kind)| (name.to_owned(), kind));
    assert_eq!(listed(&mut session, &[]).await, all);
    assert_eq!(listed(&mut session, &[TOPIC, BROKER]).await, all[2..]);
    let subscriptions = ListConfigResourcesRequest::default();
    let response: ListConfigResourcesResponse =
        session.call(LIST_CONFIG_RESOURCES, 0, &subscriptions).await;
    assert_eq!((response.error_code, response.config_resources.len()), (NONE, 0));
    let unknown = ListConfigResourcesRequest::default().with_resource_types(vec![3]);
    let response: ListConfigResourcesResponse =
        session.call(LIST_CONFIG_RESOURCES, 1, &unknown).await;
    assert_eq!(response.error_code, UNSUPPORTED_VERSION);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_limits_can_be_changed_dynamically() {
    let mut session = Session::start().await;
    let address = session.broker.address;
    for key in ["max.connections", "max.connections.per.ip"] {
        let (code, _) = try_set(&mut session, BROKER, "", key, Some("0")).await;
        assert_eq!(code, INVALID_REQUEST, "{key}=0 would lock every client out");
    }
    set(&mut session, BROKER, "", "max.connections.per.ip", Some("1")).await;
    Peer::connect(address).await.closed().await;
    set(&mut session, BROKER, "", "max.connections.per.ip.overrides", Some("127.0.0.1:2")).await;
    let mut second = Peer::connect(address).await;
    assert!(ping(&mut second).await, "the override allows a second connection");
    set(&mut session, BROKER, "", "max.connections.per.ip.overrides", None).await;
    set(&mut session, BROKER, "", "max.connections.per.ip", None).await;
    set(&mut session, BROKER, "1", "max.connections", Some("2")).await;
    let mut third = Peer::connect(address).await;
    third.send_frame(&request(api(API_VERSIONS), 0, 1, &[])).await;
    assert!(ping(&mut second).await, "existing connections stay open");
    set(&mut session, BROKER, "1", "max.connections", Some("3")).await;
    assert!(third.frame().await.is_some(), "the waiting connection is accepted");
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_to_static_configs_are_rejected() {
    let mut session = Session::start().await;
    for (key, value) in [
        ("listeners", "PLAINTEXT://127.0.0.1:1"),
        ("listener.security.protocol.map", "A:PLAINTEXT"),
        ("ssl.client.auth", "required"),
    ] {
        let (code, message) = try_set(&mut session, BROKER, "1", key, Some(value)).await;
        let expected = format!(
            "These configs cannot be updated dynamically; set them in the static configuration and restart: [{key}]"
        );
        assert_eq!((code, message), (INVALID_REQUEST, expected));
    }
    let overrides = "max.connections.per.ip.overrides";
    let (code, message) = try_set(&mut session, BROKER, "", overrides, Some("nonsense")).await;
    assert_eq!(code, INVALID_REQUEST);
    assert!(message.contains("not an address:count or host:count pair"), "{message}");
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_describe_configs_response_size_is_bounded() {
    let mut session = Session::start().await;
    // Identical names are deduplicated, so use leading zeros: each name still means broker 1.
    let resource = |zeros| {
        DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(text(&format!("{}1", "0".repeat(zeros))))
            .with_configuration_keys(None)
    };
    let request = DescribeConfigsRequest::default()
        .with_resources((0..1000).map(resource).collect())
        .with_include_documentation(true)
        .with_include_synonyms(true);
    let response: DescribeConfigsResponse = session.call(DESCRIBE_CONFIGS, 4, &request).await;
    let described = response.results.iter().take_while(|result| result.error_code == NONE).count();
    assert_eq!(response.results.len(), 1000);
    assert!(described > 100, "{described} resources fit");
    let rest = &response.results[described..];
    assert!(!rest.is_empty(), "all resources fit");
    assert!(rest.iter().all(|r| r.error_code == POLICY_VIOLATION && r.configs.is_empty()));
    session.broker.stop().await;
}
