//! The life of share sessions, and the memory that they and their share-partitions hold.

use highwater_env::{Random, SeededRandom};

use super::*;

const SHARE_SESSION_LIMIT_REACHED: i16 = 133;
const SESSIONS: &str = "highwater_share_sessions{consumergroup=\"g\"}";
const POOL: &str = "highwater_memory_pool_used_bytes{pool=\"share_delivery\"}";

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_connection_releases_its_records_unless_the_session_was_replaced() {
    let mut queue = Queue::start(&[]).await;
    queue.produce(&[2]).await;
    let mut old = queue.worker("a").await;
    let mut new = queue.worker("a").await;
    assert_eq!(old.fetch(10).await, [(0..=1, 1)]);
    assert_eq!(new.fetch(10).await, []);
    let connections = "kafka_server_socket_server_metrics_connection_count";
    drop(old);
    queue.wait_for_metric(connections, Some(2.0)).await;
    assert_eq!(new.acknowledge(&[(0..=0, ACCEPT)]).await, 0);

    let poll = queue.idle(queue.worker("b").await).await;
    drop(new);
    assert_eq!(poll.await.unwrap().1, [(1..=1, 2)]);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_a_session_ends_its_long_poll() {
    let queue = Queue::start(&[]).await;
    let poll = queue.idle(queue.worker("a").await).await;
    let mut closer = queue.worker("a").await;
    let request = closer.member.fetch(10, &[]).with_share_session_epoch(-1);
    assert_eq!(closer.call(&request).await.error_code, 0);
    assert_eq!(poll.await.unwrap().1, []);
    assert_eq!(closer.call(&request).await.error_code, SHARE_SESSION_NOT_FOUND);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_are_limited_by_number() {
    let settings = [("group.share.max.share.sessions", "1"), ("group.share.max.size", "1")];
    let queue = Queue::start_with(&settings, &[], &[]).await;
    let mut first = queue.worker("a").await;
    let mut second = queue.worker("b").await;
    first.fetch(10).await;
    let request = second.member.fetch(10, &[]);
    assert_eq!(second.call(&request).await.error_code, SHARE_SESSION_LIMIT_REACHED);
    first.member.epoch = 0;
    first.fetch(10).await;
    let patient = request.clone().with_max_wait_ms(3_600_000);
    let disconnect = async {
        queue.clock.wait_for_timer(Duration::from_secs(3_600)).await;
        drop(first);
    };
    let (refused, ()) = tokio::join!(second.call(&patient), disconnect);
    assert_eq!(refused.error_code, SHARE_SESSION_LIMIT_REACHED, "a free slot ends the wait");
    assert_eq!(second.call(&request).await.error_code, 0);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_are_limited_by_memory() {
    let queue = Queue::start_with(&[("highwater.memory.bytes", "3MiB")], &[], &[]).await;
    let mut worker = queue.worker("a").await;
    let mut code = 0;
    while code == 0 {
        let mut request = worker.member.fetch(0, &[]);
        let partition = request.topics[0].partitions[0].clone();
        let indexes = (0..1_000).map(|index| worker.member.epoch * 1_000 + index);
        request.topics[0].partitions =
            indexes.map(|index| partition.clone().with_partition_index(index)).collect();
        code = worker.call(&request).await.error_code;
    }
    assert_eq!(code, SHARE_SESSION_LIMIT_REACHED);
    assert_eq!(queue.metric(POOL).await, Some(0.0));
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unused_share_partition_is_unloaded_and_keeps_its_state() {
    let mut queue = Queue::start(&[]).await;
    assert_eq!(queue.metric(POOL).await, Some(0.0));
    queue.produce(&[3]).await;
    let mut worker = queue.worker("a").await;
    worker.fetch(10).await;
    assert_eq!(worker.acknowledge(&[(1..=1, ACCEPT)]).await, 0);
    assert!(queue.metric(POOL).await > Some(0.0));
    drop(worker);
    let started = Instant::now();
    while queue.metric(SESSIONS).await.is_some() {
        assert!(started.elapsed() < HANG_GUARD, "the group stays loaded");
        queue.clock.advance_ms(10_000);
    }
    assert_eq!(queue.metric(POOL).await, Some(0.0));

    let mut worker = queue.worker("b").await;
    assert_eq!(worker.fetch(0).await, []);
    assert_eq!(worker.acknowledge(&[(0..=0, ACCEPT)]).await, UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(worker.fetch(10).await, [(0..=0, 2), (2..=2, 2)]);
    queue.stop().await;
}

/// The requests reach a loaded share-partition with locks, unlike those of the general fuzzers.
#[tokio::test(flavor = "multi_thread")]
async fn mutated_requests_leave_the_share_partition_usable() {
    let mut queue = Queue::start(&[]).await;
    queue.produce(&[5; 40]).await;
    let random = SeededRandom::new(22);
    let below = |bound: usize| random.next_u64() as usize % bound;
    for _ in 0..400 {
        let mut worker = queue.worker("a").await;
        let first = worker.fetch(5).await.first().map_or(0, |(offsets, _)| *offsets.start());
        let verdicts = [(first..=first + 1, RELEASE), (first + 2..=first + 4, ACCEPT)];
        let mut body = encoded(&worker.member.fetch(5, &verdicts), 1);
        for _ in 0..=below(3) {
            // The first twelve bytes select the session and the wait.
            let at = 12 + below(body.len() - 12);
            body[at] = [0, 1, 2, 4, 0x7f, 0x80, 0xff, below(256) as u8][below(8)];
        }
        if let Some(mut response) = worker.peer.round_trip(api(SHARE_FETCH), 1, &body).await {
            ShareFetchResponse::decode(&mut response, 1).expect("a valid response");
        }
    }
    let closed = operator::metrics(&queue.admin.broker).await;
    assert_eq!(
        operator::value(&closed, "highwater_connections_closed_total{cause=\"panic\"}"),
        Some(0.0)
    );
    queue.reset(0, 199).await;
    assert_eq!(queue.worker("b").await.fetch(5).await, [(199..=199, 1)]);
    queue.stop().await;
}
