//! Converts between the state in memory and the state that the share coordinator stores.

use std::ops::Range;
use std::time::Duration;

use highwater_coordinator::share_state::{DeliveryState, StateBatch};
use highwater_env::SeededRandom;
use highwater_types::Offset;

use super::accepted::Accepted;
use super::ranges::{Ranges, State, Status};
use super::{Acquisitions, DeliveryCounts, Policy};
use crate::dead_letters::{DeadLetterCause, Undeliverable};

/// Finished ranges are merged once they outnumber the other ranges by this many. That takes more
/// offsets than Kafka's default bounds allow a window.
const SPARE_FINISHED_RANGES_MAX: usize = 4_096;

/// The changes since the previous update.
#[derive(Debug)]
pub(in crate::share) struct Update {
    pub(in crate::share) start_offset: Offset,
    /// The finished records above the start offset.
    pub(in crate::share) delivery_complete_count: i32,
    /// Sorted and disjoint, and none below the start offset.
    pub(in crate::share) batches: Vec<StateBatch>,
    /// The dead letters to write once this update is durable.
    pub(in crate::share) undeliverable: Vec<Undeliverable>,
}

impl Acquisitions {
    /// Restores the stored state. Offsets that no batch covers are new. `seed` is for the jitter.
    pub(in crate::share) fn restore(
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
            accepted: Accepted::default(),
            counts: DeliveryCounts::default(),
            jitter: SeededRandom::new(seed),
        };
        for batch in batches {
            let offsets = batch.first..batch.last.plus(1);
            this.ranges.set(offsets.clone(), restored_status(batch, offsets));
        }
        let all = this.ranges.start()..this.ranges.end();
        for (offsets, status) in this.select(all, |state| *state == State::Archiving) {
            // The cause and the reason are not stored.
            let delivery_count = status.delivery_count;
            let cause = match delivery_count >= policy.delivery_count_limit {
                true => DeadLetterCause::DeliveryLimit,
                false => DeadLetterCause::Rejected,
            };
            this.undeliverable.push(Undeliverable { offsets, delivery_count, cause, reason: None });
        }
        this
    }

    /// Starts the back-offs of restored records again from `since`, because their deadlines are not
    /// stored. Otherwise a series of restarts would use up their delivery attempts.
    pub(in crate::share) fn resume_backoffs(&mut self, policy: &Policy, since: Duration) {
        let all = self.ranges.start()..self.ranges.end();
        for (offsets, status) in self.select(all, |state| *state == State::Available) {
            if !status.is_new()
                && let Some(delay) = policy.delay(status.delivery_count, &self.jitter)
            {
                let until = since.saturating_add(delay);
                self.ranges.set(offsets, status.with(State::Waiting { until }));
            }
        }
    }

    /// Returns true if there is something to write.
    pub(in crate::share) fn has_update(&self) -> bool {
        !self.changed.is_empty() || !self.undeliverable.is_empty()
    }

    pub(in crate::share) fn take_update(&mut self) -> Update {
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
        Update {
            start_offset: self.ranges.start(),
            delivery_complete_count: self.ranges.totals().finished.try_into().unwrap_or(i32::MAX),
            batches,
            undeliverable: std::mem::take(&mut self.undeliverable),
        }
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

fn restored_status(batch: &StateBatch, origin: Range<Offset>) -> Status {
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
    StateBatch { first: offsets.start, last: offsets.end.plus(-1), state, delivery_count }
}

fn push_merged(batches: &mut Vec<StateBatch>, batch: StateBatch) {
    match batches.last_mut() {
        Some(last)
            if last.last.plus(1) == batch.first
                && (last.state, last.delivery_count) == (batch.state, batch.delivery_count) =>
        {
            last.last = batch.last;
        }
        _ => batches.push(batch),
    }
}
