//! What partitions and waiting fetches allocate is charged to the memory budget, and a pool that
//! stops work names itself.

use highwater_env::Pool;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, FetchRequest, FetchResponse,
};

use crate::allocations::live_bytes;
use crate::broker::TestBroker;
use crate::calls::Session;
use crate::connections::ping;
use crate::peer::{Peer, api, encoded, request};
use crate::pipelining::topic_name;
use crate::records::batch;
use crate::support::isolation::is_isolated;

const FETCH: i16 = 1;
const CREATE_TOPICS: i16 = 19;
const POLICY_VIOLATION: i16 = 44;
const TOPIC: &str = "events";

async fn start(budget: &str) -> Session {
    let settings = [("highwater.memory.bytes", budget), ("highwater.durability", "os")];
    Session::with(TestBroker::start_with_flags(&settings).await).await
}

fn fetch(partitions: i32, offset: i64) -> FetchRequest {
    let partition = |index| {
        FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(100)
    };
    let topic = FetchTopic::default()
        .with_topic(topic_name(TOPIC))
        .with_partitions((0..partitions).map(partition).collect());
    FetchRequest::default()
        .with_max_wait_ms(600_000)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic])
}

/// Measures the memory that is allocated and not charged.
fn uncharged_bytes(session: &Session) -> isize {
    live_bytes().cast_signed() - session.broker.broker().budget.used_bytes().cast_signed()
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_that_are_written_and_read_are_charged_in_full() {
    const PARTITIONS: i32 = 1_000;
    if !is_isolated() {
        return;
    }
    let mut session = start("1GiB").await;
    let before = uncharged_bytes(&session);
    session.create(TOPIC, PARTITIONS, &[("index.interval.bytes", "1")]).await;
    for partition in (0..PARTITIONS).flat_map(|partition| [partition; 3]) {
        assert_eq!(session.produce(TOPIC, partition, batch(&[b"v"])).await.error_code, 0);
    }
    session.call::<FetchResponse>(FETCH, 11, &fetch(PARTITIONS, 0)).await;
    let excess = (uncharged_bytes(&session) - before) / PARTITIONS as isize;
    assert!((-4_096..=0).contains(&excess), "{excess} bytes for each partition");
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn index_entries_stay_within_their_limit_and_are_still_found() {
    const PARTITIONS: i32 = 20;
    const BATCHES: i64 = 600;
    if !is_isolated() {
        return;
    }
    let mut session = start("1MiB").await;
    session.create(TOPIC, PARTITIONS, &[("index.interval.bytes", "1")]).await;
    let mut before = 0;
    for round in 0..BATCHES {
        for partition in 0..PARTITIONS {
            assert_eq!(session.produce(TOPIC, partition, batch(&[b"v"])).await.error_code, 0);
        }
        if round == 2 {
            before = uncharged_bytes(&session);
        }
    }
    // All entries would take 320 KiB or more.
    let excess = uncharged_bytes(&session) - before;
    assert!(excess <= 160 << 10, "{excess} bytes");
    for offset in [1, BATCHES / 2, BATCHES - 1] {
        let response: FetchResponse = session.call(FETCH, 11, &fetch(PARTITIONS, offset)).await;
        for partition in &response.responses[0].partitions {
            assert_eq!(partition.records.as_ref().unwrap()[..8], offset.to_be_bytes());
        }
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_fetches_hold_what_they_use() {
    const PARTITIONS: i32 = 500;
    const CONSUMERS: usize = 40;
    if !is_isolated() {
        return;
    }
    // The estimates for decoding these requests add up to more than their pool.
    let mut session = start("16MiB").await;
    session.create(TOPIC, PARTITIONS, &[]).await;
    let waiting = request(api(FETCH), 11, 1, &encoded(&fetch(PARTITIONS, 0), 11));
    let mut consumers = Vec::new();
    let mut before = 0;
    for count in 1..=CONSUMERS {
        let mut consumer = Peer::connect(session.broker.address).await;
        consumer.send_frame(&waiting).await;
        consumers.push(consumer);
        while session.broker.broker().metrics.fetches_waiting.get() < count as i64 {
            assert!(ping(&mut session.peer).await);
            assert_eq!(session.broker.broker().budget.pool(Pool::DecodedRequests).waiters(), 0);
        }
        if count == 1 {
            before = uncharged_bytes(&session);
        }
    }
    let excess = (uncharged_bytes(&session) - before) / CONSUMERS as isize;
    assert!(excess <= 16 << 10, "{excess} bytes for each consumer");
    drop(consumers);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_that_refuses_work_is_a_warning_until_it_has_been_quiet() {
    let settings = [("highwater.memory.bytes", "8MiB")];
    let (broker, clock) = TestBroker::start_on_manual_clock(&settings).await;
    let mut session = Session::with(broker).await;
    let topic = CreatableTopic::default()
        .with_name(topic_name(TOPIC))
        .with_num_partitions(5_000)
        .with_replication_factor(1);
    let create = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let response: CreateTopicsResponse = session.call(CREATE_TOPICS, 7, &create).await;
    assert_eq!(response.topics[0].error_code, POLICY_VIOLATION);

    let health = &session.broker.broker().health;
    while health.warnings().is_empty() {
        clock.advance_ms(1);
        tokio::task::yield_now().await;
    }
    let summary = health.notes_summary().unwrap();
    assert!(summary.starts_with("memory pool metadata: "), "{summary}");
    assert!(summary.ends_with("raise highwater.memory.bytes"), "{summary}");
    assert_eq!(health.why_not_ready(), None);
    while !health.warnings().is_empty() {
        clock.advance_ms(1_000);
        tokio::task::yield_now().await;
    }
    session.broker.stop().await;
}
