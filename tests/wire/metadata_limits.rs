//! A change over a size limit of the metadata gets POLICY_VIOLATION, which clients do not retry,
//! and `validate_only` predicts it. `sasl` has the tests for SCRAM users and delegation tokens.

use highwater_metadata::ConfigResource;
use highwater_types::TopicName;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, CreateAclsRequest, CreateAclsResponse,
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::broker::TestBroker;
use crate::calls::Session;
use crate::member::text;
use crate::pipelining::topic_name;

const POLICY_VIOLATION: i16 = 44;
const GROUP: i8 = 32;

/// An error code and its message.
type Verdict = (i16, Option<StrBytes>);

/// The budget has room for about 160 partitions.
async fn start() -> Session {
    let settings = [
        ("highwater.memory.bytes", "2MiB"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ];
    Session::with(TestBroker::start_with_flags(&settings).await).await
}

#[track_caller]
fn assert_over_limit(verdict: &Verdict, what: &str) {
    let message = verdict.1.as_deref().unwrap_or_default();
    assert_eq!(verdict.0, POLICY_VIOLATION, "{message}");
    assert!(message.starts_with(what) && message.contains("highwater.memory.bytes"), "{message}");
}

/// Validates and then applies numbered changes, until one fails.
async fn fill(what: &str, mut change: impl AsyncFnMut(usize, bool) -> Verdict) {
    for number in 0..100 {
        let validated = change(number, true).await;
        assert_eq!(change(number, false).await, validated, "change {number}");
        if validated.0 != 0 {
            assert!(number > 0, "{validated:?}");
            return assert_over_limit(&validated, what);
        }
    }
    panic!("{what} have no limit");
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_over_the_limit_violate_the_policy() {
    let mut session = start().await;
    let create = async |number: usize, validate_only: bool| {
        let topic = CreatableTopic::default()
            .with_name(topic_name(&format!("t{number}")))
            .with_num_partitions(60)
            .with_replication_factor(1);
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_validate_only(validate_only);
        let result = session.call::<CreateTopicsResponse>(19, 7, &request).await.topics.remove(0);
        (result.error_code, result.error_message)
    };
    fill("topics and partitions", create).await;
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_added_partitions_of_one_request_count_together() {
    let mut session = start().await;
    let mut topics = Vec::new();
    for name in ["first", "second"] {
        // Adding partitions to a schedule topic also sets a config.
        let mode =
            if name == "second" { &[("highwater.delivery.mode", "schedule")][..] } else { &[] };
        session.create(name, 1, mode).await;
        let topic = CreatePartitionsTopic::default().with_name(topic_name(name));
        topics.push(topic.with_count(90).with_assignments(None));
    }
    let second = ConfigResource::Topic(TopicName::new("second").unwrap());
    let configs = session.broker.broker().metadata.image().overrides(&second);
    for validate_only in [true, false] {
        let request = CreatePartitionsRequest::default()
            .with_topics(topics.clone())
            .with_validate_only(validate_only);
        let results = session.call::<CreatePartitionsResponse>(37, 3, &request).await.results;
        assert_eq!(results[0].error_code, 0);
        let verdict = (results[1].error_code, results[1].error_message.clone());
        assert_over_limit(&verdict, "topics and partitions");
    }
    assert_eq!(session.broker.broker().metadata.image().overrides(&second), configs);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configs_over_the_limit_violate_the_policy() {
    let mut session = start().await;
    let set = async |number: usize, validate_only: bool| {
        let config = AlterableConfig::default()
            .with_name(text("consumer.session.timeout.ms"))
            .with_value(Some(text("50000")));
        let resource = AlterConfigsResource::default()
            .with_resource_type(GROUP)
            .with_resource_name(text(&format!("{number:010000}")))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource])
            .with_validate_only(validate_only);
        let mut response: IncrementalAlterConfigsResponse = session.call(44, 1, &request).await;
        let result = response.responses.remove(0);
        (result.error_code, result.error_message)
    };
    fill("group configs", set).await;
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quotas_over_the_limit_violate_the_policy() {
    let mut session = start().await;
    let set = async |number: usize, validate_only: bool| {
        let user = EntityData::default()
            .with_entity_type(text("user"))
            .with_entity_name(Some(text(&format!("{number:010000}"))));
        let quota = OpData::default().with_key(text("producer_byte_rate")).with_value(1.0);
        let entry = EntryData::default().with_entity(vec![user]).with_ops(vec![quota]);
        let request = AlterClientQuotasRequest::default()
            .with_entries(vec![entry])
            .with_validate_only(validate_only);
        let mut response: AlterClientQuotasResponse = session.call(49, 1, &request).await;
        let result = response.entries.remove(0);
        (result.error_code, result.error_message)
    };
    fill("client quotas", set).await;
    session.broker.stop().await;
}

/// CreateAcls has no `validate_only`, and repeating it changes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn acls_over_the_limit_violate_the_policy() {
    let mut session = start().await;
    let create = async |number: usize, _: bool| {
        let allow_reading_topic = |index: usize| {
            AclCreation::default()
                .with_resource_type(2)
                .with_resource_name(text(&format!("t{number}-{index}")))
                .with_resource_pattern_type(3)
                .with_principal(text("User:alice"))
                .with_host(text("*"))
                .with_operation(3)
                .with_permission_type(3)
        };
        let acls = (0..100).map(allow_reading_topic).collect();
        let request = CreateAclsRequest::default().with_creations(acls);
        let result = session.call::<CreateAclsResponse>(30, 3, &request).await.results.remove(0);
        (result.error_code, result.error_message)
    };
    fill("ACLs", create).await;
    session.broker.stop().await;
}
