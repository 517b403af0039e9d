//! Locks, redelivery, back-off and dead letters.

use super::*;
use crate::calls::FETCH;
use crate::fetch;

const BACKOFF: [(&str, &str); 3] = [
    ("highwater.share.redelivery.backoff.ms", "1000"),
    ("highwater.share.redelivery.backoff.multiplier", "3"),
    ("highwater.share.redelivery.backoff.jitter", "0"),
];

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_lock_wakes_another_member_and_voids_the_late_acknowledgement() {
    let mut queue = Queue::start(&[]).await;
    queue.produce(&[3]).await;
    let mut slow = queue.worker("slow").await;
    assert_eq!(slow.fetch(10).await, [(0..=2, 1)]);
    let poll = queue.idle(queue.worker("other").await).await;
    queue.clock.advance_ms(LOCK_MS - 1);
    assert_eq!(slow.renew(1..=1).await, 0);
    assert_eq!(queue.group_metric("records_in_flight").await, Some(3.0));
    assert!(!poll.is_finished());

    queue.clock.advance_ms(1);
    let (mut other, acquired) = poll.await.unwrap();
    assert_eq!(acquired, [(0..=0, 2), (2..=2, 2)]);
    assert_eq!(slow.acknowledge(&[(0..=2, ACCEPT)]).await, INVALID_RECORD_STATE);
    assert_eq!(slow.acknowledge(&[(1..=1, ACCEPT)]).await, 0, "its lock was renewed");
    assert_eq!(other.acknowledge(&[(0..=0, GAP), (2..=2, ACCEPT)]).await, 0);
    assert_eq!(queue.group_metric("lock_expirations_total").await, Some(2.0));
    assert_eq!(queue.group_metric("redeliveries_total").await, Some(2.0));
    let accepted = "highwater_share_acknowledgements_total{consumergroup=\"g\",type=\"accept\"}";
    assert_eq!(queue.metric(accepted).await, Some(2.0));
    queue.clock.advance_ms(2 * LOCK_MS);
    assert_eq!(other.fetch(10).await, []);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_can_forbid_renewals() {
    let mut queue = Queue::start(&[("share.renew.acknowledge.enable", "false")]).await;
    queue.produce(&[1]).await;
    let mut worker = queue.worker("a").await;
    worker.fetch(10).await;
    assert_eq!(worker.renew(0..=0).await, INVALID_RECORD_STATE);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_window_opens_with_its_first_record() {
    let mut queue = Queue::start(&[("share.partition.max.record.locks", "100")]).await;
    queue.produce(&[100, 100]).await;
    let mut first = queue.worker("first").await;
    assert_eq!(first.fetch(500).await, [(0..=99, 1)]);
    assert_eq!(first.acknowledge(&[(1..=99, ACCEPT)]).await, 0);
    let poll = queue.idle(queue.worker("second").await).await;
    assert_eq!(first.acknowledge(&[(0..=0, ACCEPT)]).await, 0);
    assert_eq!(poll.await.unwrap().1, [(100..=199, 1)]);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_record_backs_off_and_then_reaches_the_dead_letter_topic() {
    let more =
        [("share.delivery.count.limit", "4"), ("errors.deadletterqueue.topic.name", "dlq.g")];
    let mut queue = Queue::start(&[&BACKOFF[..], &more].concat()).await;
    queue.admin.create("dlq.g", 1, &[("errors.deadletterqueue.group.enable", "true")]).await;
    queue.produce(&[1]).await;
    let mut worker = queue.worker("a").await;
    assert_eq!(worker.fetch(10).await, [(0..=0, 1)]);
    for (delay_ms, count) in [(1_000, 2), (3_000, 3), (9_000, 4)] {
        assert_eq!(worker.acknowledge(&[(0..=0, RELEASE)]).await, 0);
        queue.clock.advance_ms(delay_ms - 1);
        let poll = queue.idle(worker).await;
        assert_eq!(queue.group_metric("records_waiting").await, Some(1.0));
        queue.clock.advance_ms(1);
        let acquired;
        (worker, acquired) = poll.await.unwrap();
        assert_eq!(acquired, [(0..=0, count)]);
    }
    assert_eq!(worker.acknowledge(&[(0..=0, RELEASE)]).await, 0);
    let request = fetch::request("dlq.g", vec![fetch::fetch_partition(0, 0)]);
    let request = request.with_min_bytes(1).with_max_wait_ms(3_600_000);
    let response: FetchResponse = queue.admin.call(FETCH, 12, &request).await;
    let letter = response.responses[0].partitions[0].records.as_ref().unwrap().escape_ascii();
    assert!(letter.to_string().contains("__dlq.errors.delivery.count\\x024"), "{letter}");
    queue.clock.advance_ms(2 * LOCK_MS);
    assert_eq!(worker.fetch(10).await, []);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_record_does_not_hold_back_later_ones() {
    let window = [("share.partition.max.record.locks", "100")];
    let mut queue = Queue::start(&[&BACKOFF[..], &window].concat()).await;
    queue.produce(&[100; 5]).await;
    let mut worker = queue.worker("a").await;
    assert_eq!(worker.fetch(500).await, [(0..=99, 1)]);
    assert_eq!(worker.acknowledge(&[(0..=0, RELEASE), (1..=99, ACCEPT)]).await, 0);
    for first in [100, 200, 300, 400] {
        assert_eq!(worker.fetch(500).await, [(first..=first + 99, 1)]);
        assert_eq!(worker.acknowledge(&[(first..=first + 99, ACCEPT)]).await, 0);
    }
    queue.clock.advance_ms(1_000);
    assert_eq!(worker.fetch(500).await, [(0..=0, 2)]);
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_record_holds_the_window_until_its_dead_letter_is_written() {
    let configs = [
        ("share.partition.max.record.locks", "100"),
        ("errors.deadletterqueue.topic.name", "dlq.g"),
    ];
    let mut queue = Queue::start(&configs).await;
    queue.produce(&[100, 1]).await;
    let mut worker = queue.worker("a").await;
    assert_eq!(worker.fetch(500).await, [(0..=99, 1)]);
    assert_eq!(worker.acknowledge(&[(0..=0, REJECT), (1..=99, ACCEPT)]).await, 0);
    let poll = queue.idle(worker).await;
    queue.admin.create("dlq.g", 1, &[("errors.deadletterqueue.group.enable", "true")]).await;
    assert_eq!(poll.await.unwrap().1, [(100..=100, 1)]);
    assert_eq!(queue.group_metric("dead_letters_total").await, Some(1.0));
    queue.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn resetting_the_offsets_ends_all_locks() {
    let mut queue = Queue::start(&[]).await;
    queue.produce(&[2, 2]).await;
    let mut worker = queue.worker("a").await;
    assert_eq!(worker.fetch(10).await, [(0..=3, 1)]);
    queue.reset(0, 1).await;
    assert_ne!(worker.acknowledge(&[(0..=3, ACCEPT)]).await, 0);
    assert_eq!(worker.fetch(10).await, [(1..=3, 1)]);
    queue.stop().await;
}
