//! Schedule topics write to their targets only for those who may.

use highwater_records::builder::BatchTemplate;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, ProduceResponse,
};

use super::{ALTER_CONFIGS, CLUSTER, Cluster, NAME, TENANT_HOST, TOPIC, WRITE, acl};
use crate::calls::{PRODUCE, call};
use crate::peer::Peer;
use crate::support::group_requests::text;
use crate::support::requests::produce_batch;
use crate::support::scheduling::{Message, encode};

const MODE: &str = "highwater.delivery.mode";
const TARGET: &str = "highwater.delivery.target.topic";
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;

async fn configure(peer: &mut Peer, key: &str, value: &str) -> i16 {
    let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(NAME))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    call::<IncrementalAlterConfigsResponse>(peer, 44, 1, &request).await.responses[0].error_code
}

async fn produce(peer: &mut Peer, record: Message) -> i16 {
    let request = produce_batch(NAME, 0, encode(&[record], BatchTemplate::default()));
    call::<ProduceResponse>(peer, PRODUCE, 9, &request).await.responses[0].partition_responses[0]
        .error_code
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_needs_write_on_the_target() {
    let mut cluster = Cluster::start().await;
    for topic in ["default", "named"] {
        cluster.topic(topic).await;
    }
    for (key, value) in [(MODE, "schedule"), (TARGET, "default")] {
        assert_eq!(configure(&mut cluster.admin, key, value).await, 0);
    }
    cluster.grant(&[(WRITE, TOPIC)]).await;
    assert_eq!(cluster.create(vec![acl(TENANT_HOST, (WRITE, TOPIC), "named")]).await, [0]);
    let record = || Message::after(60_000, "v");
    for (record, code) in [
        (record(), TOPIC_AUTHORIZATION_FAILED),
        (record().with("x-deliver-topic", "missing"), TOPIC_AUTHORIZATION_FAILED),
        (record().with("x-deliver-topic", "named"), 0),
        (Message::cancel("id"), 0),
    ] {
        assert_eq!(produce(&mut cluster.tenant, record.clone()).await, code, "{record:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn redirecting_the_records_of_an_existing_topic_needs_a_right_on_the_cluster() {
    let mut cluster = Cluster::start().await;
    cluster.grant(&[(ALTER_CONFIGS, TOPIC)]).await;
    assert_eq!(configure(&mut cluster.tenant, "highwater.delivery.max.delay.ms", "1").await, 0);
    let changes = [(MODE, "schedule"), (TARGET, "other")];
    for (key, value) in changes {
        assert_eq!(configure(&mut cluster.tenant, key, value).await, CLUSTER_AUTHORIZATION_FAILED);
    }
    cluster.grant(&[(ALTER_CONFIGS, TOPIC), (ALTER_CONFIGS, CLUSTER)]).await;
    for (key, value) in changes {
        assert_eq!(configure(&mut cluster.tenant, key, value).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_or_cancelling_a_record_needs_write_on_its_target() {
    let mut cluster = Cluster::start().await;
    for topic in ["theirs", "own"] {
        cluster.topic(topic).await;
    }
    assert_eq!(configure(&mut cluster.admin, MODE, "schedule").await, 0);
    cluster.grant(&[(WRITE, TOPIC)]).await;
    assert_eq!(cluster.create(vec![acl(TENANT_HOST, (WRITE, TOPIC), "own")]).await, [0]);
    let record = |target, id| {
        Message::after(600_000, "v").with("x-deliver-topic", target).with("x-schedule-id", id)
    };
    let cancel_at = |offset| Message::default().with("x-schedule-offset", offset);
    assert_eq!(produce(&mut cluster.admin, record("theirs", "a")).await, 0);
    for (record, code) in [
        (record("own", "a"), TOPIC_AUTHORIZATION_FAILED),
        (Message::cancel("a"), TOPIC_AUTHORIZATION_FAILED),
        (cancel_at(1), TOPIC_AUTHORIZATION_FAILED),
        (cancel_at(2), TOPIC_AUTHORIZATION_FAILED),
        (record("own", "b"), 0),
        (record("own", "b"), 0),
        (cancel_at(3), 0),
    ] {
        assert_eq!(produce(&mut cluster.tenant, record.clone()).await, code, "{record:?}");
    }
    assert_eq!(produce(&mut cluster.admin, Message::cancel("a")).await, 0);
    assert_eq!(produce(&mut cluster.tenant, record("own", "a")).await, 0);
}
