//! Fetch sessions read only the partitions that changed: every kind of change reaches the client,
//! idle partitions cost nothing, and sessions stay within their memory.

use std::sync::Arc;

use highwater_config::BrokerSettings;
use highwater_env::{Env, ManualClock};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{
    AddPartitionsToTxnResponse, DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, EndTxnResponse, FetchRequest, FetchResponse, ProduceResponse,
};
use rustix::time::{ClockId, clock_gettime};

use crate::allocations::{allocated_bytes, live_bytes};
use crate::broker::TestBroker;
use crate::calls::{DELETE_RECORDS, FETCH, PRODUCE, Session, call};
use crate::fetch::{fetch_partition, request};
use crate::peer::Peer;
use crate::pipelining::topic_name;
use crate::records::batch;
use crate::support::isolation::is_isolated;
use crate::transactional::{ADD_PARTITIONS_TO_TXN, END_TXN, Producer};

const DELETE_TOPICS: i16 = 20;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const KAFKA_STORAGE_ERROR: i16 = 56;
const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
/// The largest partition count that these tests create.
const IDLE_MANY: i32 = 9_999;
const FOREVER_MS: i32 = 600_000;

/// The client side of a fetch session over the first partitions of topic `t`.
struct Reader {
    peer: Peer,
    /// The next request, without changes.
    next: FetchRequest,
}

impl Reader {
    async fn open(session: &Session, partitions: i32, isolation: i8) -> Self {
        let mut peer = Peer::connect(session.broker.address).await;
        let all = request("t", (0..partitions).map(|index| fetch_partition(index, 0)).collect());
        let full = all.with_session_epoch(0).with_isolation_level(isolation);
        let opened: FetchResponse = call(&mut peer, FETCH, 12, &full).await;
        Self { peer, next: full.with_topics(Vec::new()).with_session_id(opened.session_id) }
    }

    /// Sends an incremental fetch that updates the fetch offsets to `positions`.
    async fn call(&mut self, positions: &[(i32, i64)]) -> FetchResponse {
        self.next.session_epoch += 1;
        let moved =
            positions.iter().map(|&(index, offset)| fetch_partition(index, offset)).collect();
        let topic = FetchTopic::default().with_topic(topic_name("t")).with_partitions(moved);
        call(&mut self.peer, FETCH, 12, &self.next.clone().with_topics(vec![topic])).await
    }

    async fn fetch(&mut self, positions: &[(i32, i64)]) -> Vec<PartitionData> {
        let response = self.call(positions).await;
        assert_eq!((response.error_code, response.session_id), (0, self.next.session_id));
        response.responses.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    /// Sends a fetch and runs `change` once the fetch is waiting in the broker.
    async fn fetch_during(
        &mut self,
        session: &mut Session,
        change: impl AsyncFnOnce(&mut Session),
    ) -> Vec<PartitionData> {
        self.next.max_wait_ms = FOREVER_MS;
        let change = async {
            while session.broker.broker().metrics.fetches_waiting.get() == 0 {
                tokio::task::yield_now().await;
            }
            change(session).await;
        };
        let (sent, ()) = tokio::join!(self.fetch(&[]), change);
        self.next.max_wait_ms = 0;
        sent
    }
}

fn with_records(sent: &[PartitionData]) -> Vec<i32> {
    let has_records = |sent: &&PartitionData| sent.records.as_ref().is_some_and(|r| !r.is_empty());
    sent.iter().filter(has_records).map(|sent| sent.partition_index).collect()
}

async fn with_topic(partitions: i32) -> Session {
    let mut session = Session::start().await;
    session.create("t", partitions, &[]).await;
    session
}

async fn delete_topic(session: &mut Session) {
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("t")]);
    let deleted: DeleteTopicsResponse = session.call(DELETE_TOPICS, 5, &delete).await;
    assert_eq!(deleted.responses[0].error_code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_fetch_is_woken_by_the_first_record_of_an_idle_partition_and_by_deletion() {
    let mut session = with_topic(3).await;
    let mut reader = Reader::open(&session, 3, 0).await;
    let produce = async |session: &mut Session| drop(session.produce("t", 2, batch(&[b"a"])).await);
    assert_eq!(with_records(&reader.fetch_during(&mut session, produce).await), [2]);
    assert!(reader.fetch(&[(2, 1)]).await.is_empty());
    let sent = reader.fetch_during(&mut session, delete_topic).await;
    assert_eq!(sent[0].error_code, UNKNOWN_TOPIC_OR_PARTITION);
    let codes: Vec<_> = reader.fetch(&[]).await.iter().map(|sent| sent.error_code).collect();
    assert_eq!(codes, [UNKNOWN_TOPIC_OR_PARTITION; 3]);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_partition_reports_its_log_start_and_that_its_directory_is_offline() {
    let mut session = with_topic(2).await;
    session.produce("t", 1, batch(&[b"a"])).await;
    let mut reader = Reader::open(&session, 2, 0).await;
    assert!(reader.fetch(&[(1, 1)]).await.is_empty());
    let partition = DeleteRecordsPartition::default().with_partition_index(1).with_offset(1);
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
    let delete = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let _: DeleteRecordsResponse = session.call(DELETE_RECORDS, 2, &delete).await;
    let sent = reader.fetch(&[]).await;
    assert_eq!((sent.len(), sent[0].log_start_offset), (1, 1));
    session.broker.broker().partitions.directories()[0].fail("injected failure");
    let sent = reader.fetch(&[]).await;
    let written =
        sent.iter().find(|sent| sent.partition_index == 1).expect("partition 1 is in the response");
    assert_eq!(written.error_code, KAFKA_STORAGE_ERROR);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_wakes_a_session_that_is_idle_at_the_last_stable_offset() {
    let mut session = with_topic(2).await;
    let producer = Producer::init(&mut session, "id", 60_000).await;
    let _: AddPartitionsToTxnResponse =
        session.call(ADD_PARTITIONS_TO_TXN, 3, &producer.add("t", 1)).await;
    let produce = producer.produce(("t", 1), 0, &[highwater_types::Timestamp::new(1)]);
    let _: ProduceResponse = session.call(PRODUCE, 11, &produce).await;
    let mut reader = Reader::open(&session, 2, 1).await;
    assert!(reader.fetch(&[]).await.is_empty());
    // A partition that is idle under `read_committed` has records under `read_uncommitted`.
    reader.next.isolation_level = 0;
    assert_eq!(with_records(&reader.fetch(&[]).await), [1]);
    reader.next.isolation_level = 1;
    assert!(reader.fetch(&[]).await.is_empty());
    let commit = async |session: &mut Session| {
        let _: EndTxnResponse = session.call(END_TXN, 3, &producer.end(true)).await;
    };
    assert_eq!(with_records(&reader.fetch_during(&mut session, commit).await), [1]);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_limited_by_max_bytes_are_served_round_robin() {
    let mut session = with_topic(5).await;
    let mut reader = Reader::open(&session, 5, 0).await;
    for index in [3, 1, 4] {
        session.produce("t", index, batch(&[b"a"])).await;
    }
    reader.next.max_bytes = 1;
    let mut served = Vec::new();
    for _ in 0..6 {
        served.extend(with_records(&reader.fetch(&[]).await));
    }
    assert_eq!(served, [1, 3, 4, 1, 3, 4]);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn session_state_of_a_deleted_topic_does_not_apply_to_a_recreated_one() {
    let mut session = with_topic(1).await;
    session.produce("t", 0, batch(&[b"old"])).await;
    let mut silent = Reader::open(&session, 1, 0).await;
    let mut restating = Reader::open(&session, 1, 0).await;
    assert!(silent.fetch(&[(0, 1)]).await.is_empty());
    assert!(restating.fetch(&[(0, 1)]).await.is_empty());
    delete_topic(&mut session).await;
    session.create("t", 1, &[]).await;
    session.produce("t", 0, batch(&[b"new"])).await;
    assert_eq!(silent.call(&[]).await.error_code, FETCH_SESSION_ID_NOT_FOUND);
    // The high watermark has the same value as before but belongs to a new topic, so it is sent.
    assert_eq!(restating.fetch(&[(0, 1)]).await[0].high_watermark, 1);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_get_no_session_once_the_session_pool_is_full() {
    const BUDGET_BYTES: usize = 16 << 20;
    if !is_isolated() {
        return;
    }
    // On a real clock, the first sessions could become idle, and be evicted.
    let env =
        Env { clock: Arc::new(ManualClock::new(Env::system().clock.wall())), ..Env::system() };
    let limit = |settings: &mut BrokerSettings| settings.memory_bytes = BUDGET_BYTES;
    let broker = TestBroker::start_in(env, BrokerSettings::default(), limit).await;
    let mut session = Session::with(broker).await;
    session.create("t", 1_000, &[]).await;
    let first = Reader::open(&session, 2_000, 0).await;
    assert_ne!(first.next.session_id, 0);
    let before = live_bytes();
    let mut ids = Vec::new();
    for _ in 0..20 {
        ids.push(Reader::open(&session, 2_000, 0).await.next.session_id);
    }
    assert_eq!(ids.last(), Some(&0));
    let held = live_bytes().saturating_sub(before);
    assert!(held <= BUDGET_BYTES / 4, "{held} bytes");
    session.broker.stop().await;
}

/// Returns the increase of `meter` while `rounds` records are fetched one by one in a session with
/// `idle` partitions.
async fn cost_with_idle_partitions(idle: i32, rounds: i64, meter: fn() -> usize) -> usize {
    let mut session = with_topic(idle).await;
    session.produce("t", 0, batch(&[b"first"])).await;
    let mut reader = Reader::open(&session, idle, 0).await;
    let before = meter();
    for offset in 1..=rounds {
        assert!(reader.fetch(&[(0, offset)]).await.is_empty());
        let produce = async |session: &mut Session| {
            assert_eq!(session.produce("t", 0, batch(&[b"a"])).await.error_code, 0);
        };
        assert_eq!(with_records(&reader.fetch_during(&mut session, produce).await), [0]);
    }
    let cost = meter() - before;
    session.broker.stop().await;
    cost
}

/// Both reading a partition and registering a waiter allocate, so allocated bytes measure both.
#[tokio::test(flavor = "multi_thread")]
async fn incremental_fetch_cost_does_not_grow_with_idle_partitions() {
    if !is_isolated() {
        return;
    }
    let few = cost_with_idle_partitions(1_000, 20, allocated_bytes).await;
    let many = cost_with_idle_partitions(IDLE_MANY, 20, allocated_bytes).await;
    assert!(many < few + few / 2, "{few} bytes with 1,000 idle, {many} with {IDLE_MANY}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement"]
async fn cpu_time_with_idle_partitions() {
    const ROUNDS: i64 = 2_000;
    let cpu_micros = || {
        let time = clock_gettime(ClockId::ProcessCPUTime);
        (time.tv_sec * 1_000_000 + time.tv_nsec / 1_000) as usize
    };
    for idle in [1_000, IDLE_MANY] {
        let micros = cost_with_idle_partitions(idle, ROUNDS, cpu_micros).await / ROUNDS as usize;
        println!("{idle} idle partitions: {micros} us for a produce and two fetches, with client");
    }
}
