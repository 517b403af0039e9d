//! Many concurrent large responses under a small memory budget.

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    GroupId, MetadataRequest, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest,
};

use crate::broker::TestBroker;
use crate::calls::call;
use crate::connections::ping;
use crate::member::text;
use crate::peer::{Peer, api, encoded, request};
use crate::pipelining::{create_topic_of, topic_name};
use crate::support::broker::exempt_metadata;

const METADATA: i16 = 3;
const METADATA_VERSION: i16 = 12;
const BUDGET_BYTES: usize = 8 << 20;
/// Large responses may use a quarter of the budget.
const RESPONSE_POOL_BYTES: usize = BUDGET_BYTES / 4;
/// Allows for responses that turn out slightly larger than estimated.
const RESPONSE_POOL_BYTES_MAX: usize = RESPONSE_POOL_BYTES + RESPONSE_POOL_BYTES / 8;
const PEERS: usize = 60;

const TOPICS: i32 = 10;
const PARTITIONS: i32 = 1_000;
const OFFSET_COMMIT: i16 = 8;
const OFFSET_FETCH: i16 = 9;
const OFFSET_FETCH_VERSION: i16 = 7;

fn metadata_for_all_topics() -> Vec<u8> {
    encoded(&MetadataRequest::default().with_topics(None), METADATA_VERSION)
}

async fn broker_with_many_partitions() -> TestBroker {
    let broker = TestBroker::start_with(|settings| settings.memory_bytes = BUDGET_BYTES).await;
    exempt_metadata(broker.broker());
    let mut peer = Peer::connect(broker.address).await;
    for number in 0..TOPICS {
        create_topic_of(&mut peer, &format!("topic-{number}"), PARTITIONS).await;
    }
    broker
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_large_responses_share_the_pool_and_all_complete() {
    let broker = broker_with_many_partitions().await;
    let mut clients = Vec::new();
    for _ in 0..PEERS {
        let address = broker.address;
        clients.push(tokio::spawn(async move {
            let mut peer = Peer::connect(address).await;
            let response =
                peer.round_trip(api(METADATA), METADATA_VERSION, &metadata_for_all_topics()).await;
            response.expect("a response").len()
        }));
    }
    let memory = &broker.broker().response_memory;
    for client in clients {
        let len = client.await.expect("the task succeeds");
        assert!(len > 10_000 * 20, "{len} bytes");
        assert!(memory.used_bytes() <= RESPONSE_POOL_BYTES_MAX, "{}", memory.used_bytes());
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_metadata_responses_do_not_block_small_responses() {
    let broker = broker_with_many_partitions().await;
    assert_others_are_served(broker, METADATA, METADATA_VERSION, metadata_for_all_topics()).await;
}

/// The offsets or members of a group can be as large as the state of its shard.
#[tokio::test(flavor = "multi_thread")]
async fn unread_offset_fetch_responses_do_not_block_small_responses() {
    let broker = broker_with_many_partitions().await;
    let mut peer = Peer::connect(broker.address).await;
    for number in 0..TOPICS {
        commit_everywhere(&mut peer, &format!("topic-{number}")).await;
    }
    let all = OffsetFetchRequest::default().with_group_id(group()).with_topics(None);
    let all = encoded(&all, OFFSET_FETCH_VERSION);
    assert_others_are_served(broker, OFFSET_FETCH, OFFSET_FETCH_VERSION, all).await;
}

fn group() -> GroupId {
    text("group").into()
}

async fn commit_everywhere(peer: &mut Peer, topic: &str) {
    let partition = |index| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_metadata(Some(text(&"m".repeat(100))))
    };
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions((0..PARTITIONS).map(partition).collect());
    let commit = OffsetCommitRequest::default()
        .with_group_id(group())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let response: OffsetCommitResponse = call(peer, OFFSET_COMMIT, 8, &commit).await;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    assert!(partitions.all(|partition| partition.error_code == 0));
}

/// Many clients send this request and never read; other clients must still be served.
async fn assert_others_are_served(broker: TestBroker, key: i16, version: i16, body: Vec<u8>) {
    let mut stalled = Vec::new();
    for _ in 0..PEERS {
        let mut peer = Peer::connect(broker.address).await;
        for id in 0..8 {
            peer.send_frame(&request(api(key), version, id, &body)).await;
        }
        stalled.push(peer);
    }
    let memory = &broker.broker().response_memory;
    while memory.used_bytes() < RESPONSE_POOL_BYTES / 2 {
        assert!(ping(&mut Peer::connect(broker.address).await).await);
    }
    for _ in 0..20 {
        assert!(ping(&mut Peer::connect(broker.address).await).await);
    }
    assert!(memory.used_bytes() <= RESPONSE_POOL_BYTES_MAX, "{}", memory.used_bytes());
    assert!(broker.broker().budget.used_bytes() <= BUDGET_BYTES);
    drop(stalled);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tail_caches_are_evicted_for_a_request_that_needs_their_memory() {
    use kafka_protocol::messages::FetchResponse;

    use crate::calls::{FETCH, Session};
    use crate::fetch::{fetch_partition, request};
    use crate::records::batch;
    let mut session = Session::start_with(|settings| settings.memory_bytes = BUDGET_BYTES).await;
    session.create("t", 8, &[]).await;
    for partition in 0..8 {
        session.produce("t", partition, batch(&[&vec![7; 100_000]])).await;
    }
    let broker = std::sync::Arc::clone(session.broker.broker());
    assert!(broker.partitions.tail_bytes() >= 800_000);
    // The frame needs twice its length while it arrives, which is all but 500 kB of the budget.
    let mut padded = metadata_for_all_topics();
    padded.resize((BUDGET_BYTES - 500_000) / 2, 0);
    let mut peer = Peer::connect(session.broker.address).await;
    assert!(peer.round_trip(api(METADATA), METADATA_VERSION, &padded).await.is_some());
    assert!(broker.partitions.tail_bytes() < 500_000);
    let read: FetchResponse =
        session.call(FETCH, 12, &request("t", vec![fetch_partition(0, 0)])).await;
    assert!(read.responses[0].partitions[0].records.as_ref().unwrap().len() > 100_000);
    session.broker.stop().await;
}
