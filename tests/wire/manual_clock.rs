//! A manual clock alone drives every timeout of a whole broker.
//!
//! The tests only advance the clock and send requests. Every timeout is longer than the hang guard,
//! so a timer that ran on real time would fail the test.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_env::{Clock, ManualClock};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, DescribeGroupsRequest, DescribeGroupsResponse, EndTxnResponse,
    FetchResponse, ProduceResponse,
};

use crate::broker::TestBroker;
use crate::calls::{FETCH, PRODUCE, Session, call};
use crate::connections::ping;
use crate::fetch;
use crate::member::{Member, text};
use crate::peer::Peer;
use crate::records::batch;
use crate::transactional::{ADD_OFFSETS_TO_TXN, ADD_PARTITIONS_TO_TXN, END_TXN, Producer};

const DESCRIBE_GROUPS: i16 = 15;
const UNKNOWN_MEMBER_ID: i16 = 25;
const PRODUCER_FENCED: i16 = 90;
const READ_COMMITTED: i8 = 1;

const HANG_GUARD: Duration = Duration::from_secs(25);

async fn start(settings: &[(&str, &str)]) -> (Session, Arc<ManualClock>) {
    let (broker, clock) = TestBroker::start_on_manual_clock(settings).await;
    (Session::with(broker).await, clock)
}

/// Advances the clock until `has_expired` returns true, and asserts that this did not happen before
/// `timeout_ms` had passed.
async fn assert_expires_after(
    clock: &ManualClock,
    timeout_ms: i64,
    mut has_expired: impl AsyncFnMut() -> bool,
) {
    let started = Instant::now();
    let mut elapsed_ms = 0;
    while !has_expired().await {
        assert!(started.elapsed() < HANG_GUARD, "not expired after {elapsed_ms} ms");
        // Small steps continue past the timeout, because periodic checks see it only later.
        let step_ms = timeout_ms / if elapsed_ms < timeout_ms * 9 / 10 { 20 } else { 1_000 };
        clock.advance_ms(step_ms);
        elapsed_ms += step_ms;
    }
    assert!(elapsed_ms >= timeout_ms, "expired after {elapsed_ms} of {timeout_ms} ms");
}

/// Returns the log start offset and the last stable offset of partition 0 of topic `t`.
async fn offsets(session: &mut Session) -> (i64, i64) {
    // The tests write one record, so offset 1 is always in range.
    let request = fetch::request("t", vec![fetch::fetch_partition(0, 1)]);
    let response: FetchResponse =
        session.call(FETCH, 12, &request.with_isolation_level(READ_COMMITTED)).await;
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    (partition.log_start_offset, partition.last_stable_offset)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_fetch_completes_after_its_max_wait() {
    const MAX_WAIT_MS: i32 = 123_456;
    let (mut session, clock) = start(&[]).await;
    session.create("t", 1, &[]).await;
    let mut consumer = Peer::connect(session.broker.address).await;
    let request =
        fetch::request("t", vec![fetch::fetch_partition(0, 0)]).with_max_wait_ms(MAX_WAIT_MS);
    let fetch = tokio::spawn(async move { call(&mut consumer, FETCH, 12, &request).await });
    let timer = clock.wait_for_timer(Duration::from_millis(MAX_WAIT_MS as u64));
    tokio::time::timeout(HANG_GUARD, timer).await.expect("the fetch starts its timer");

    clock.advance_ms(i64::from(MAX_WAIT_MS) - 1);
    assert!(ping(&mut session.peer).await);
    assert!(!fetch.is_finished(), "the fetch completed early");

    clock.advance_ms(1);
    let response: FetchResponse = fetch.await.unwrap();
    let partition = &response.responses[0].partitions[0];
    assert_eq!((partition.error_code, partition.records.as_deref()), (0, Some(&[][..])));
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_heartbeats_is_removed_after_its_session_timeout() {
    let (mut session, clock) = start(&[("group.initial.rebalance.delay.ms", "0")]).await;
    let mut member = Member::new(session.broker.address, "g", 9).await;
    member.join().await;
    member.await_join().await;
    assert_eq!(member.sync(&[]).await.error_code, 0);

    let describe = DescribeGroupsRequest::default().with_groups(vec![text("g").into()]);
    // `Member` joins with a session timeout of 30 s.
    assert_expires_after(&clock, 30_000, async || {
        let response: DescribeGroupsResponse = session.call(DESCRIBE_GROUPS, 5, &describe).await;
        response.groups[0].members.is_empty()
    })
    .await;
    assert_eq!(member.heartbeat().await, UNKNOWN_MEMBER_ID);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_is_aborted_after_its_timeout() {
    const TIMEOUT_MS: i32 = 120_000;
    let (mut session, clock) = start(&[]).await;
    session.create("t", 1, &[]).await;
    let producer = Producer::init(&mut session, "id", TIMEOUT_MS).await;
    let _: AddPartitionsToTxnResponse =
        session.call(ADD_PARTITIONS_TO_TXN, 3, &producer.add("t", 0)).await;
    let produce = producer.produce(("t", 0), 0, &[clock.wall()]);
    let produced: ProduceResponse = session.call(PRODUCE, 9, &produce).await;
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);

    assert_expires_after(&clock, TIMEOUT_MS.into(), async || offsets(&mut session).await.1 > 0)
        .await;
    let commit: EndTxnResponse = session.call(END_TXN, 3, &producer.end(true)).await;
    assert_eq!(commit.error_code, PRODUCER_FENCED);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_deleted_after_their_retention_time() {
    let (mut session, clock) = start(&[]).await;
    let configs = [("retention.ms", "3600000"), ("message.timestamp.type", "LogAppendTime")];
    session.create("t", 1, &configs).await;
    assert_eq!(session.produce("t", 0, batch(&[b"expires"])).await.error_code, 0);

    assert_expires_after(&clock, 3_600_000, async || offsets(&mut session).await.0 == 1).await;
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_are_closed_and_busy_ones_are_not() {
    let (mut busy, clock) = start(&[("connections.max.idle.ms", "60000")]).await;
    let mut idle = Peer::connect(busy.broker.address).await;
    assert!(ping(&mut idle).await);

    assert_expires_after(&clock, 60_000, async || {
        assert!(ping(&mut busy.peer).await, "the busy connection was closed");
        matches!(idle.stream.try_read(&mut [0]), Ok(0))
    })
    .await;
    assert!(ping(&mut busy.peer).await);
    busy.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_goes_silent_after_announcing_offsets_is_closed_early() {
    let (mut session, clock) = start(&[("connections.max.idle.ms", "999999999")]).await;
    let producer = Producer::init(&mut session, "id", 900_000).await;
    let announce = AddOffsetsToTxnRequest::default()
        .with_transactional_id(producer.transactional_id.clone())
        .with_producer_id(producer.id.into())
        .with_producer_epoch(producer.epoch)
        .with_group_id(text("g").into());
    let mut stuck = Peer::connect(session.broker.address).await;
    for peer in [&mut session.peer, &mut stuck] {
        let added: AddOffsetsToTxnResponse = call(peer, ADD_OFFSETS_TO_TXN, 3, &announce).await;
        assert_eq!(added.error_code, 0);
    }
    assert!(ping(&mut session.peer).await);
    let in_background = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(producer.transactional_id.clone())
        .with_v3_and_below_producer_id(producer.id.into())
        .with_v3_and_below_producer_epoch(producer.epoch);
    let _: AddPartitionsToTxnResponse =
        call(&mut stuck, ADD_PARTITIONS_TO_TXN, 3, &in_background).await;

    let mut other = Peer::connect(session.broker.address).await;
    assert_expires_after(&clock, 15_000, async || {
        assert!(ping(&mut other).await);
        matches!(stuck.stream.try_read(&mut [0]), Ok(0))
    })
    .await;
    let commit: EndTxnResponse = session.call(END_TXN, 3, &producer.end(true)).await;
    assert_eq!(commit.error_code, 0, "the other connection and the transaction go on");
    session.broker.stop().await;
}
