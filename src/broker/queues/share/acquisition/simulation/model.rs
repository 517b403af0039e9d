//! What the simulation compares the state machine with: the same rules for one offset at a time,
//! and a store that merges updates as the share coordinator does.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_coordinator::share_state::{DeliveryState, StateBatch};
use highwater_types::Offset;

use crate::share::acquisition::ranges::{State, Status};
use crate::share::acquisition::{AcknowledgeType, Policy};

/// The state and delivery count of every offset of the log.
#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) records: Vec<Status>,
    pub(super) log_start: usize,
}

impl Model {
    /// Returns the first unfinished offset.
    pub(super) fn start(&self) -> usize {
        self.records.iter().position(|status| !status.is_finished()).unwrap_or(self.records.len())
    }

    pub(super) fn count(&self, wanted: impl Fn(&Status) -> bool) -> i64 {
        self.records.iter().filter(|status| wanted(status)).count() as i64
    }

    /// Returns true if the window lets the record at `offset` be acquired.
    pub(super) fn has_room(&self, offset: usize, policy: &Policy) -> bool {
        let locks_max = policy.record_locks_max;
        let is_active = |status: &Status| {
            !status.is_new()
                && !status.is_finished()
                && !matches!(status.state, State::Waiting { .. })
        };
        match (policy.backoff, self.records[offset].is_new()) {
            (None, true) => (offset as i64) < self.start().max(self.log_start) as i64 + locks_max,
            (None, false) => true,
            (Some(_), true) => self.count(is_active) < locks_max,
            (Some(_), false) => {
                self.count(|status| matches!(status.state, State::Acquired { .. })) < locks_max
            }
        }
    }

    pub(super) fn expire(&mut self, policy: &Policy, now: Duration) {
        for offset in 0..self.records.len() {
            if let State::Acquired { until, .. } = self.records[offset].state
                && until <= now
            {
                self.release(offset, policy, until);
            }
            if matches!(self.records[offset].state, State::Waiting { until } if until <= now) {
                self.records[offset].state = State::Available;
            }
        }
    }

    pub(super) fn archive_unlocked(&mut self, offset: usize) {
        if matches!(self.records[offset].state, State::Available | State::Waiting { .. }) {
            self.records[offset].state = State::Archived;
        }
    }

    pub(super) fn acknowledge(
        &mut self,
        offset: usize,
        kind: AcknowledgeType,
        policy: &Policy,
        now: Duration,
    ) {
        let state = &mut self.records[offset].state;
        match (kind, &mut *state) {
            (AcknowledgeType::Accept, _) => *state = State::Acknowledged,
            (AcknowledgeType::Gap, _) => *state = State::Archived,
            (AcknowledgeType::Reject, _) => *state = given_up(policy),
            (AcknowledgeType::Release, _) => self.release(offset, policy, now),
            (AcknowledgeType::Renew, State::Acquired { until, .. }) => {
                *until = now + policy.lock_duration;
            }
            (AcknowledgeType::Renew, other) => panic!("renewing {other:?}"),
            (AcknowledgeType::Revoke, _) => {
                *state = if offset < self.log_start { State::Archived } else { State::Available };
                self.records[offset].delivery_count -= 1;
            }
        }
    }

    /// The simulation's back-off doubles, and has no jitter.
    pub(super) fn release(&mut self, offset: usize, policy: &Policy, now: Duration) {
        let count = self.records[offset].delivery_count;
        self.records[offset].state = match policy.backoff {
            _ if offset < self.log_start => State::Archived,
            _ if count >= policy.delivery_count_limit => given_up(policy),
            Some(backoff) => {
                let delay_ms = (backoff.initial_ms << (count - 1)).min(backoff.max_ms);
                State::Waiting { until: now + Duration::from_millis(delay_ms as u64) }
            }
            None => State::Available,
        };
    }
}

fn given_up(policy: &Policy) -> State {
    if policy.has_dead_letters { State::Archiving } else { State::Archived }
}

/// The durable state.
#[derive(Debug, Default)]
pub(super) struct Store {
    pub(super) start: Offset,
    records: BTreeMap<Offset, (i16, DeliveryState)>,
}

impl Store {
    /// The higher delivery count wins, and then the higher state.
    pub(super) fn merge(&mut self, start: Offset, batches: &[StateBatch]) {
        assert!(start >= self.start, "the start offset has decreased");
        for batch in batches {
            assert!(start <= batch.first && batch.first <= batch.last, "{batch:?}");
            for offset in (batch.first.get()..=batch.last.get()).map(Offset::new) {
                let written = (batch.delivery_count, batch.state);
                let stored = self.records.entry(offset).or_insert(written);
                assert!(written >= *stored, "{written:?} would lose to {stored:?} at {offset}");
                *stored = written;
            }
        }
        self.start = start;
        self.records = self.records.split_off(&start);
    }

    pub(super) fn batches(&self) -> Vec<StateBatch> {
        let records = Vec::from_iter(&self.records);
        let runs = records.chunk_by(|a, b| a.0.plus(1) == *b.0 && a.1 == b.1);
        runs.map(|run| {
            let (&first, &(delivery_count, state)) = run[0];
            StateBatch::new(first..run[run.len() - 1].0.plus(1), state, delivery_count)
        })
        .collect()
    }

    pub(super) fn status(&self, offset: Offset) -> Status {
        match self.records.get(&offset) {
            _ if offset < self.start => Status::new(State::Archived, 0),
            None => Status::new(State::Available, 0),
            Some(&(count, DeliveryState::Available)) => Status::new(State::Available, count),
            Some(&(count, DeliveryState::Acknowledged)) => Status::new(State::Acknowledged, count),
            Some(&(count, DeliveryState::Archiving)) => Status::new(State::Archiving, count),
            Some(&(count, DeliveryState::Archived)) => Status::new(State::Archived, count),
        }
    }
}
