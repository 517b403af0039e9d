//! Converts between the state in memory and the state that the share coordinator stores.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_coordinator::share_state::{Annotation, DeliveryState, StateBatch};
use highwater_env::SeededRandom;
use highwater_types::{Offset, Timestamp};

use super::acknowledge::Accepted;
use super::ranges::{Ranges, State, Status};
use super::{Acquisitions, BACKOFF_GRACE, DELAY_GRACE, Delayed, DeliveryCounts, Failure, Policy};
use crate::dead_letters::{DeadLetterCause, Undeliverable};

/// Finished ranges are merged once they outnumber the other ranges by this many. That takes more
/// offsets than Kafka's default bounds allow a window.
const SPARE_FINISHED_RANGES_MAX: usize = 4_096;

/// A reason is stored if those of all unwritten dead letters then have at most this size. A
/// snapshot of the share-partition must fit into one record.
const STORED_REASON_BYTES_MAX: usize = 256 << 10;

/// The changes since the previous update.
#[derive(Debug)]
pub(crate) struct Update {
    pub(crate) start_offset: Offset,
    /// The finished records above the start offset.
    pub(crate) delivery_complete_count: i32,
    /// None is below the start offset. They are sorted and disjoint, except that some are repeated
    /// at the end with an annotation.
    pub(crate) batches: Vec<StateBatch>,
    /// The dead letters to write once this update is durable.
    pub(crate) undeliverable: Vec<Undeliverable>,
}

impl Acquisitions {
    /// Restores the stored state. Offsets that no batch covers are new. `seed` must be random.
    pub(crate) fn restore(
        start_offset: Offset,
        batches: &[StateBatch],
        policy: &Policy,
        seed: u64,
    ) -> Self {
        let mut this = Self {
            ranges: Ranges::new(start_offset),
            log_start_offset: Offset::ZERO,
            changed: Vec::new(),
            undeliverable: Vec::new(),
            reason_bytes: 0,
            delayed: Vec::new(),
            has_delays: false,
            retained: None,
            accepted: Accepted::default(),
            load_id: (seed >> 33) as i32,
            counts: DeliveryCounts::default(),
            jitter: SeededRandom::new(seed),
        };
        for batch in batches {
            this.ranges.set(batch.offsets(), restored_status(batch));
            if batch.state == DeliveryState::Archiving {
                let undeliverable = restored_undeliverable(batch, policy);
                this.reason_bytes += undeliverable.reason_bytes();
                this.undeliverable.push(undeliverable);
            }
        }
        this
    }

    /// Starts the back-offs of restored records again from `since`, because their deadlines are not
    /// stored. Otherwise a series of restarts would use up their delivery attempts.
    pub(crate) fn resume_backoffs(&mut self, policy: &Policy, since: Duration) {
        let all = self.ranges.start()..self.ranges.end();
        for (offsets, status) in self.select(all, |state| *state == State::Available) {
            if !status.is_new()
                && let Some(delay) = policy.delay(status.delivery_count, &self.jitter)
            {
                let until = since.saturating_add(delay);
                self.retain(offsets.end, until.saturating_add(BACKOFF_GRACE));
                self.ranges.set(offsets, status.with(State::Waiting { until }));
            }
        }
    }

    /// Replaces the back-off of the restored records that workers have delayed by the rest of their
    /// delay. `wall` and `now` are the same instant.
    pub(crate) fn resume_delays(&mut self, batches: &[StateBatch], wall: Timestamp, now: Duration) {
        for batch in batches.iter().filter(|batch| batch.state == DeliveryState::Available) {
            let annotation = batch.annotation.as_deref();
            let Some(not_before) = annotation.and_then(|annotation| annotation.not_before) else {
                continue;
            };
            let rest_ms = u64::try_from(not_before.get().saturating_sub(wall.get())).unwrap_or(0);
            // The clock may have been set back.
            let until = now + Duration::from_millis(rest_ms).min(Failure::DELAY_MAX);
            self.ranges.set(batch.offsets(), restored_status(batch).with(State::Waiting { until }));
            let overdue_ms =
                u64::try_from(wall.get().saturating_sub(not_before.get())).unwrap_or(0);
            let grace = DELAY_GRACE.saturating_sub(Duration::from_millis(overdue_ms));
            self.retain(batch.offsets().end, until + grace);
            self.has_delays = true;
        }
    }

    /// Returns true if there is something to write.
    pub(crate) fn has_update(&self) -> bool {
        !self.changed.is_empty() || !self.undeliverable.is_empty()
    }

    /// `wall` is the time of the changes.
    pub(crate) fn take_update(&mut self, wall: Timestamp) -> Update {
        self.merge_finished();
        self.changed.sort_unstable_by_key(|offsets| offsets.start);
        let mut batches = Vec::new();
        let mut next = self.ranges.start();
        for changed in std::mem::take(&mut self.changed) {
            for (offsets, status) in self.ranges.within(changed.start.max(next)..changed.end) {
                push_merged(&mut batches, stored_batch(&offsets, status));
            }
            next = next.max(changed.end);
        }
        for undeliverable in self.undeliverable.iter_mut().filter(|range| !range.is_restored) {
            undeliverable.given_up_at = Some(wall);
        }
        let delayed = std::mem::take(&mut self.delayed);
        let delays = delayed.into_iter().map(|delayed| delayed.into_batch(wall));
        for mut batch in delays.chain(self.undeliverable_batches()) {
            batch.first = batch.first.max(self.ranges.start());
            if batch.first <= batch.last {
                push_merged(&mut batches, batch);
            }
        }
        Update {
            start_offset: self.ranges.start(),
            delivery_complete_count: self.ranges.totals().finished.try_into().unwrap_or(i32::MAX),
            batches,
            undeliverable: std::mem::take(&mut self.undeliverable),
        }
    }

    /// Returns the annotated batches of the new dead letters.
    fn undeliverable_batches(&self) -> impl Iterator<Item = StateBatch> {
        let new_bytes: usize = self.undeliverable.iter().map(Undeliverable::reason_bytes).sum();
        let mut bytes = self.reason_bytes - new_bytes;
        self.undeliverable.iter().map(move |range| {
            bytes += range.reason_bytes();
            let reason = if bytes <= STORED_REASON_BYTES_MAX { range.reason.clone() } else { None };
            let annotation = Annotation { not_before: range.given_up_at, reason };
            let batch = StateBatch::new(
                range.offsets.clone(),
                DeliveryState::Archiving,
                range.delivery_count,
            );
            StateBatch { annotation: Some(Arc::new(annotation)), ..batch }
        })
    }

    /// Bounds the state behind a record in back-off, where any number of records may finish in
    /// different ways. Each run of them becomes one archived range with the run's highest delivery
    /// count, which also replaces all stored batches of the run.
    fn merge_finished(&mut self) {
        let finished = usize::try_from(self.ranges.totals().finished_ranges).unwrap_or(0);
        if finished <= self.ranges.count() - finished + SPARE_FINISHED_RANGES_MAX {
            return;
        }
        let all = self.select(self.ranges.start()..self.ranges.end(), |_| true);
        for run in all.chunk_by(|(_, a), (_, b)| a.is_finished() && b.is_finished()) {
            if let [(first, _), .., (last, _)] = run {
                let count = run.iter().map(|(_, status)| status.delivery_count).fold(0, i16::max);
                self.change(first.start..last.end, Status::new(State::Archived, count));
            }
        }
    }
}

impl Delayed {
    fn into_batch(self, wall: Timestamp) -> StateBatch {
        let delay_ms = i64::try_from(self.delay.as_millis()).unwrap_or(i64::MAX);
        let not_before = Timestamp::new(wall.get().saturating_add(delay_ms));
        let annotation = Annotation { not_before: Some(not_before), reason: None };
        let batch = StateBatch::new(self.offsets, DeliveryState::Available, self.delivery_count);
        StateBatch { annotation: Some(Arc::new(annotation)), ..batch }
    }
}

/// The cause is not stored. As in Kafka, it is inferred from the delivery count.
fn restored_undeliverable(batch: &StateBatch, policy: &Policy) -> Undeliverable {
    let delivery_count = batch.delivery_count.max(0);
    let cause = match delivery_count >= policy.delivery_count_limit {
        true => DeadLetterCause::DeliveryLimit,
        false => DeadLetterCause::Rejected,
    };
    let annotation = batch.annotation.as_deref();
    Undeliverable {
        offsets: batch.offsets(),
        delivery_count,
        cause,
        reason: annotation.and_then(|annotation| annotation.reason.clone()),
        given_up_at: annotation.and_then(|annotation| annotation.not_before),
        is_restored: true,
    }
}

fn restored_status(batch: &StateBatch) -> Status {
    let origin = batch.offsets();
    let delivery_count = batch.delivery_count.max(0);
    match batch.state {
        DeliveryState::Available if delivery_count == 0 => Status::new(State::Available, 0),
        DeliveryState::Available => Status { state: State::Available, delivery_count, origin },
        DeliveryState::Acknowledged => Status::new(State::Acknowledged, delivery_count),
        DeliveryState::Archiving => Status::new(State::Archiving, delivery_count),
        DeliveryState::Archived => Status::new(State::Archived, delivery_count),
    }
}

fn stored_batch(offsets: &Range<Offset>, status: &Status) -> StateBatch {
    let (state, delivery_count) = match status.state {
        State::Available | State::Waiting { .. } => {
            (DeliveryState::Available, status.delivery_count)
        }
        // It was released and acquired again since the previous update.
        State::Acquired { .. } => (DeliveryState::Available, status.delivery_count - 1),
        State::Acknowledged => (DeliveryState::Acknowledged, status.delivery_count),
        State::Archiving => (DeliveryState::Archiving, status.delivery_count),
        State::Archived => (DeliveryState::Archived, status.delivery_count),
    };
    StateBatch::new(offsets.clone(), state, delivery_count)
}

fn push_merged(batches: &mut Vec<StateBatch>, batch: StateBatch) {
    match batches.last_mut() {
        Some(last) if last.is_continued_by(&batch) => last.last = batch.last,
        _ => batches.push(batch),
    }
}
