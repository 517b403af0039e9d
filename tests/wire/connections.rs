//! The connection lifecycle: limits, memory, disconnects and shutdown.

use std::time::Duration;

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

use crate::broker::TestBroker;
use crate::member::Member;
use crate::peer::{Peer, api, encoded, request};
use crate::pipelining::{create_topic, topic_name};

const API_VERSIONS: i16 = 18;
const FETCH: i16 = 1;

pub(crate) async fn ping(peer: &mut Peer) -> bool {
    peer.round_trip(api(API_VERSIONS), 0, &[]).await.is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_per_ip_are_limited() {
    let broker = TestBroker::start_with(|settings| settings.max_connections_per_ip = 2).await;
    let mut first = Peer::connect(broker.address).await;
    let mut second = Peer::connect(broker.address).await;
    assert!(ping(&mut first).await && ping(&mut second).await);
    Peer::connect(broker.address).await.closed().await;
    drop(first);
    // The broker notices the disconnect asynchronously.
    while !ping(&mut Peer::connect(broker.address).await).await {}
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_beyond_max_connections_wait() {
    let broker = TestBroker::start_with(|settings| settings.max_connections = 1).await;
    let mut first = Peer::connect(broker.address).await;
    assert!(ping(&mut first).await);
    let mut second = Peer::connect(broker.address).await;
    second.send_frame(&request(api(API_VERSIONS), 0, 1, &[])).await;
    while broker.broker().health.warnings().is_empty() {
        assert!(ping(&mut first).await);
    }
    assert!(broker.broker().health.notes_summary().unwrap().contains("max.connections"));
    drop(first);
    assert!(second.frame().await.is_some());
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_above_the_creation_rate_are_delayed() {
    let broker = TestBroker::start_with(|settings| settings.max_connection_creation_rate = 5).await;
    // A burst of ten seconds' worth is allowed. On a slow machine the quota refills meanwhile.
    let held_back = &broker.broker().metrics.connections_held_back;
    let mut served = 0;
    while held_back.get() == 0 {
        assert!(ping(&mut Peer::connect(broker.address).await).await);
        served += 1;
    }
    assert!(served > 50, "only {served}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frame_larger_than_the_byte_budget_closes_the_connection() {
    let broker = TestBroker::start_with(|settings| settings.memory_bytes = 1024 * 1024).await;
    let mut peer = Peer::connect(broker.address).await;
    peer.send(&(8_i32 * 1024 * 1024).to_be_bytes()).await;
    peer.send(&vec![0; 8 * 1024 * 1024]).await;
    peer.closed().await;
    assert!(ping(&mut Peer::connect(broker.address).await).await);
    broker.stop().await;
}

fn long_fetch(topic: &str) -> Vec<u8> {
    let partition = FetchPartition::default().with_partition_max_bytes(1024);
    let topic =
        FetchTopic::default().with_topic(topic_name(topic)).with_partitions(vec![partition]);
    let fetch = FetchRequest::default()
        .with_max_wait_ms(600_000)
        .with_min_bytes(1)
        .with_max_bytes(1024)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    encoded(&fetch, 11)
}

#[tokio::test(flavor = "multi_thread")]
async fn disconnects_release_connections_and_delayed_fetches() {
    const PEERS: usize = 200;
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    create_topic(&mut peer, "waiting").await;
    let metrics = &broker.broker().metrics;
    let mut peers = Vec::new();
    for _ in 0..PEERS {
        let mut peer = Peer::connect(broker.address).await;
        peer.send_frame(&request(api(FETCH), 11, 1, &long_fetch("waiting"))).await;
        peers.push(peer);
    }
    while metrics.fetches_waiting.get() < PEERS as i64 {
        tokio::task::yield_now().await;
    }
    for reset in peers.drain(..PEERS / 2) {
        reset.stream.set_zero_linger().expect("a socket");
    }
    drop(peers);
    while metrics.connections.get() > 1 || metrics.fetches_waiting.get() > 0 {
        assert!(ping(&mut peer).await, "others are served");
    }
    broker.stop().await;
}

/// The broker's clock stands still, so a shutdown that waited for any timeout would hang.
async fn stop_without_a_timer_firing(broker: TestBroker) {
    let stopped = tokio::time::timeout(Duration::from_secs(60), broker.stop()).await;
    stopped.expect("the shutdown waits for no timeout");
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_does_not_wait_for_delayed_fetches() {
    let (broker, _clock) = TestBroker::start_on_manual_clock(&[]).await;
    let mut peer = Peer::connect(broker.address).await;
    create_topic(&mut peer, "waiting").await;
    peer.send_frame(&request(api(FETCH), 11, 1, &long_fetch("waiting"))).await;
    let mut other = Peer::connect(broker.address).await;
    assert!(ping(&mut other).await);
    stop_without_a_timer_firing(broker).await;
    peer.closed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_does_not_wait_for_pending_joins() {
    let (broker, _clock) =
        TestBroker::start_on_manual_clock(&[("group.initial.rebalance.delay.ms", "0")]).await;
    let mut first = Member::new(broker.address, "g", 9).await;
    first.join().await;
    first.await_join().await;
    first.sync(&[]).await;
    // The second member waits for the first, which has a minute to rejoin.
    let mut second = Member::new(broker.address, "g", 9).await;
    second.join().await;
    first.heartbeat_until_rebalance().await;
    stop_without_a_timer_firing(broker).await;
    while second.peer.frame().await.is_some() {}
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_stay_in_order_after_a_delayed_fetch() {
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    create_topic(&mut peer, "order").await;
    let short = {
        let mut fetch = long_fetch("order");
        // max_wait_ms follows the replica id.
        fetch[4..8].copy_from_slice(&300_i32.to_be_bytes());
        fetch
    };
    peer.send_frame(&request(api(FETCH), 11, 1, &short)).await;
    peer.send_frame(&request(api(API_VERSIONS), 0, 2, &[])).await;
    let ids: Vec<_> = [peer.frame().await, peer.frame().await]
        .into_iter()
        .map(|response| response.expect("a response")[3])
        .collect();
    assert_eq!(ids, [1, 2]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_half_closed_connection_gets_its_pending_responses() {
    use tokio::io::AsyncWriteExt;

    use crate::calls::{PRODUCE, produce_request};
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    create_topic(&mut peer, "t").await;
    let produce = encoded(&produce_request("t", 0, Some(crate::records::batch(&[b"a"]))), 7);
    for id in 0..3 {
        peer.send_frame(&request(api(PRODUCE), 7, id, &produce)).await;
    }
    peer.stream.shutdown().await.expect("a socket");
    for id in 0..3_i32 {
        assert_eq!(peer.frame().await.expect("a response")[..4], id.to_be_bytes());
    }
    peer.closed().await;
    broker.stop().await;
}
