//! Examples whose expected values come from Kafka's `ShareConsumerTest` and `SharePartitionTest`,
//! and the bounds of back-off.

use std::sync::Arc;

use highwater_config::share::RedeliveryBackoff;
use highwater_log::BatchSpan;
use highwater_types::Timestamp;

use super::AcknowledgeType::{Accept, Gap, Reject, Release};
use super::*;
use crate::dead_letters::DeadLetterCause;

pub(super) fn policy() -> Policy {
    Policy {
        lock_duration: Duration::from_secs(30),
        delivery_count_limit: 5,
        record_locks_max: 2_000,
        unfinished_ranges_max: 8_192,
        renew_enabled: true,
        backoff: None,
        has_dead_letters: false,
    }
}

pub(super) fn offsets(range: Range<i64>) -> Range<Offset> {
    Offset::new(range.start)..Offset::new(range.end)
}

fn with_backoff(jitter: f64) -> Policy {
    let backoff = RedeliveryBackoff { initial_ms: 1_000, multiplier: 3.0, max_ms: 20_000, jitter };
    Policy { backoff: Some(backoff), ..policy() }
}

/// One member on a log of equal batches.
struct Queue {
    records: Acquisitions,
    policy: Policy,
    batch_len: i64,
    log_end: i64,
    mode: AcquireMode,
    batch_size: i64,
    now: Duration,
}

impl Queue {
    fn new(policy: Policy, batch_len: i64, log_end: i64) -> Self {
        let records = Acquisitions::restore(Offset::ZERO, &[], &policy, 1);
        Self {
            records,
            policy,
            batch_len,
            log_end,
            mode: AcquireMode::BatchOptimized,
            batch_size: 500,
            now: Duration::ZERO,
        }
    }

    /// Returns the acquired offsets with their delivery counts.
    fn fetch(&mut self, records_max: i64) -> Vec<(Range<i64>, i16)> {
        self.records.expire(&self.policy, self.now);
        let Some(from) = self.records.next_offset(Offset::ZERO, &self.policy) else {
            return Vec::new();
        };
        let firsts = from.get() - from.get() % self.batch_len..self.log_end;
        let batch = |first| offsets(first..first + self.batch_len);
        let batches = firsts.step_by(self.batch_len as usize).take(records_max as usize);
        let span = |first| BatchSpan { offsets: batch(first), bytes: 1, is_skipped: false };
        let claim = Claim {
            member: &Arc::from("m"),
            mode: self.mode,
            records_max,
            batch_size: self.batch_size,
            has_records: false,
        };
        let batches = Vec::from_iter(batches.map(span));
        let acquired = self.records.acquire(claim, &batches, &self.policy, self.now).ranges;
        let plain = |range: AcquiredRange| {
            (range.offsets.start.get()..range.offsets.end.get(), range.delivery_count)
        };
        acquired.into_iter().map(plain).collect()
    }

    fn acknowledge(&mut self, range: Range<i64>, kind: AcknowledgeType) {
        let acknowledgements = [Acknowledgement::new(offsets(range), kind)];
        self.records.acknowledge("m", &acknowledgements, &self.policy, self.now).unwrap();
    }

    /// Releases whatever is delivered until nothing is, and returns the size of each delivery.
    fn release_all(&mut self) -> Vec<i64> {
        let mut sizes = Vec::new();
        while let ranges @ [_, ..] = &self.fetch(512)[..] {
            ranges.iter().for_each(|(range, _)| self.acknowledge(range.clone(), Release));
            sizes.push(ranges.iter().map(|(range, _)| range.end - range.start).sum());
        }
        sizes
    }
}

#[test]
fn the_record_limit_is_rounded_up_to_a_batch_unless_it_is_strict() {
    let mut queue = Queue::new(policy(), 5, 40);
    queue.batch_size = 8;
    assert_eq!(queue.fetch(22), [(0..10, 1), (10..20, 1), (20..25, 1)]);
    queue.mode = AcquireMode::RecordLimit;
    assert_eq!(queue.fetch(12), [(25..37, 1)]);
    assert_eq!(queue.fetch(12), [(37..40, 1)]);
}

#[test]
fn the_stored_reasons_of_unwritten_dead_letters_are_bounded() {
    let mut queue = Queue::new(Policy { has_dead_letters: true, ..policy() }, 1_000, 1_000);
    queue.fetch(1_000);
    let failure = Arc::new(Failure { reason: Some("x".repeat(1_024).into()), delay: None });
    let mut stored = 0;
    for offset in 0..1_000 {
        let rejection = Acknowledgement {
            failure: Some(Arc::clone(&failure)),
            ..Acknowledgement::new(offsets(offset..offset + 1), Reject)
        };
        queue.records.acknowledge("m", &[rejection], &queue.policy, queue.now).unwrap();
        let update = queue.records.take_update(Timestamp::new(0));
        assert_eq!(update.undeliverable[0].reason, failure.reason);
        let annotations = update.batches.iter().filter_map(|batch| batch.annotation.as_deref());
        stored += annotations.filter(|annotation| annotation.reason.is_some()).count();
    }
    assert_eq!(stored, 256);
}

#[test]
fn a_revoked_delivery_does_not_count() {
    let mut queue = Queue::new(policy(), 5, 10);
    assert_eq!(queue.fetch(10), [(0..10, 1)]);
    queue.acknowledge(0..2, Release);
    queue.acknowledge(2..5, Accept);
    assert_eq!(queue.fetch(10), [(0..2, 2)]);
    queue.records.revoke(|member| member != "m");
    assert_eq!(queue.fetch(10), []);
    queue.records.revoke(|member| member == "m");
    assert_eq!(queue.fetch(10), [(0..2, 2), (5..10, 1)]);
}

#[test]
fn records_that_keep_failing_are_delivered_in_shrinking_groups() {
    let expected = [vec![100, 100, 100, 50], vec![1; 50], vec![50], vec![1; 50]].concat();
    assert_eq!(Queue::new(policy(), 100, 100).release_all(), expected);

    let sizes = Queue::new(Policy { delivery_count_limit: 10, ..policy() }, 512, 512).release_all();
    let first = [vec![512, 512, 512, 512, 512, 256, 128, 64, 32], vec![1; 32], vec![32]].concat();
    assert_eq!(sizes[..first.len()], first);
    assert_eq!(sizes.iter().sum::<i64>(), 512 * 10);

    let sizes = Queue::new(Policy { delivery_count_limit: 2, ..policy() }, 100, 100).release_all();
    assert_eq!(sizes, [100, 100]);
}

#[test]
fn without_backoff_one_unfinished_record_holds_the_window() {
    let mut queue = Queue::new(policy(), 100, 5_000);
    assert_eq!(queue.fetch(5_000).last(), Some(&(1_500..2_000, 1)));
    queue.acknowledge(1..2_000, Accept);
    assert_eq!(queue.fetch(500), []);
    assert_eq!(queue.records.take_update(Timestamp::new(0)).delivery_complete_count, 1_999);
    queue.acknowledge(0..1, Accept);
    assert_eq!(queue.fetch(500), [(2_000..2_500, 1)]);
}

#[test]
fn a_released_record_waits_longer_each_time_and_then_gets_a_dead_letter() {
    let policy = Policy { has_dead_letters: true, ..with_backoff(0.0) };
    let mut queue = Queue::new(policy, 1, 1);
    assert_eq!(queue.fetch(1), [(0..1, 1)]);
    for (delay_ms, count) in [(1_000, 2), (3_000, 3), (9_000, 4), (20_000, 5)] {
        queue.acknowledge(0..1, Release);
        queue.now += Duration::from_millis(delay_ms - 1);
        assert_eq!(queue.fetch(1), []);
        queue.now += Duration::from_millis(1);
        assert_eq!(queue.fetch(1), [(0..1, count)]);
    }
    queue.acknowledge(0..1, Release);
    let offsets = offsets(0..1);
    let cause = DeadLetterCause::DeliveryLimit;
    let update = queue.records.take_update(Timestamp::new(0));
    assert_eq!(
        update.undeliverable,
        [Undeliverable {
            offsets,
            delivery_count: 5,
            cause,
            reason: None,
            given_up_at: Some(Timestamp::new(0)),
            is_restored: false
        }]
    );
    assert_eq!(update.start_offset, Offset::ZERO, "it is finished only with its dead letter");
}

#[test]
fn jitter_spreads_delays_to_both_sides_but_not_past_the_maximum() {
    let policy = with_backoff(0.2);
    let random = SeededRandom::new(1);
    let spread = |count| {
        let delays = (0..1_000).map(|_| policy.delay(count, &random).unwrap().as_millis());
        delays.fold((u128::MAX, 0), |(min, max), delay| (min.min(delay), max.max(delay)))
    };
    assert!(matches!(spread(2), (2_400..2_450, 3_550..=3_600)));
    assert!(matches!(spread(25), (16_000..16_200, 20_000)));
}

#[test]
fn the_state_behind_a_waiting_record_stays_bounded() {
    let mut queue = Queue::new(with_backoff(0.0), 100, 20_000);
    queue.fetch(100);
    queue.acknowledge(0..1, Release);
    queue.acknowledge(1..100, Accept);
    for first in (100..20_000).step_by(100) {
        assert_eq!(queue.fetch(100), [(first..first + 100, 1)]);
        for offset in first..first + 100 {
            queue.acknowledge(
                offset..offset + 1,
                [Accept, Reject, Accept, Gap][offset as usize % 4],
            );
        }
        assert_eq!(
            queue.records.take_update(Timestamp::new(0)).delivery_complete_count as i64,
            first + 99
        );
        assert!(queue.records.ranges.count() < 4_100);
    }
    queue.now += Duration::from_secs(1);
    assert_eq!(queue.fetch(100), [(0..1, 2)]);
    queue.acknowledge(0..1, Accept);
    assert_eq!(queue.records.take_update(Timestamp::new(0)).start_offset, Offset::new(20_000));
}

#[test]
fn too_many_waiting_ranges_stop_new_records() {
    let mut queue = Queue::new(Policy { unfinished_ranges_max: 3, ..with_backoff(0.0) }, 1, 10);
    for offset in 0..3 {
        assert_eq!(queue.fetch(1), [(offset..offset + 1, 1)]);
        queue.acknowledge(offset..offset + 1, Release);
    }
    assert_eq!(queue.fetch(1), []);
    queue.now += Duration::from_secs(1);
    assert_eq!(queue.fetch(1), [(0..1, 2)]);
}
