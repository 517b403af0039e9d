//! Runs seeded sequences of fetches, acknowledgements, timeouts, log changes and crashes, and
//! compares the state of every offset with the model after each step. Writes become durable late,
//! and a crash loses those that have not.

mod model;

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_config::share::RedeliveryBackoff;
use highwater_env::Random;
use highwater_log::BatchSpan;
use highwater_types::Timestamp;

use self::model::{Model, Store};
use super::durable::Update;
use super::ranges::{State, Status};
use super::tests::{offsets, policy};
use super::*;

const MEMBERS: [&str; 3] = ["a", "b", "c"];

#[test]
fn every_offset_follows_the_model_and_no_confirmed_record_is_delivered_again() {
    let seeds = if std::env::var_os("LONG_TESTS").is_some() { 2_000 } else { 100 };
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut world = World::new(seed);
        for _ in 0..250 {
            world.step();
            world.settle();
        }
        world.drain();
    }
}

struct World {
    random: SeededRandom,
    now: Duration,
    policy: Policy,
    log: Vec<BatchSpan>,
    machine: Acquisitions,
    model: Model,
    store: Store,
    /// The updates that are not durable yet, each with the offsets that were finished by then.
    writes: VecDeque<(Update, Vec<usize>)>,
    /// The dead letters that are being written.
    dead_letters: Vec<Range<Offset>>,
    /// The offsets that were finished when a durable update was made.
    confirmed: BTreeSet<usize>,
    delivered: BTreeSet<usize>,
}

fn indexes(offsets: &Range<Offset>) -> Range<usize> {
    offsets.start.get() as usize..offsets.end.get() as usize
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            random: SeededRandom::new(seed),
            now: Duration::ZERO,
            policy: policy(),
            log: Vec::new(),
            machine: Acquisitions::restore(Offset::ZERO, &[], &policy(), seed),
            model: Model::default(),
            store: Store::default(),
            writes: VecDeque::new(),
            dead_letters: Vec::new(),
            confirmed: BTreeSet::new(),
            delivered: BTreeSet::new(),
        };
        world.reconfigure();
        world
    }

    fn below(&self, bound: usize) -> usize {
        (self.random.next_u64() % bound as u64) as usize
    }

    fn step(&mut self) {
        let member = MEMBERS[self.below(MEMBERS.len())];
        match self.below(100) {
            0..12 => self.append(),
            12..42 => self.fetch(member),
            42..70 => self.acknowledge_some(member),
            70..80 => (0..self.below(6)).for_each(|_| self.persist()),
            80..88 => self.now += Duration::from_millis(self.below(20_000) as u64),
            88..92 => self.finish_dead_letter(),
            92..94 => self.leave(member),
            94..96 => self.crash(),
            96..98 if !self.log.is_empty() => drop(self.log.remove(self.below(self.log.len()))),
            98 => self.delete_records(),
            _ => self.reconfigure(),
        }
    }

    /// Does what a share-partition does around each change, and compares with the model.
    fn settle(&mut self) {
        self.machine.expire(&self.policy, self.now);
        self.model.expire(&self.policy, self.now);
        let start = self.model.start();
        let end = self.model.records.len();
        assert_eq!(self.machine.ranges.start().get(), start as i64);
        for (offsets, actual) in self.machine.ranges.within(offsets(0..end as i64)) {
            for offset in indexes(&offsets) {
                let Status { state, delivery_count, .. } = &self.model.records[offset];
                assert_eq!((&actual.state, actual.delivery_count), (state, *delivery_count));
            }
        }
        let acquired = self.model.count(|status| matches!(status.state, State::Acquired { .. }));
        let waiting = self.model.count(|status| matches!(status.state, State::Waiting { .. }));
        assert_eq!(self.machine.acquired_records(), acquired);
        assert_eq!(self.machine.record_states().waiting, waiting);
        if self.machine.has_update() {
            let update = self.machine.take_update(Timestamp::new(0));
            let finished = (0..end).filter(|offset| self.model.records[*offset].is_finished());
            let finished = Vec::from_iter(finished);
            assert_eq!(update.delivery_complete_count as usize, finished.len() - start);
            self.writes.push_back((update, finished));
        }
    }

    fn reconfigure(&mut self) {
        let backoff =
            RedeliveryBackoff { initial_ms: 4_000, multiplier: 2.0, max_ms: 20_000, jitter: 0.0 };
        self.policy = Policy {
            delivery_count_limit: 2 + self.below(5) as i16,
            record_locks_max: 4 + self.below(40) as i64,
            renew_enabled: self.below(8) > 0,
            backoff: (self.below(2) == 0).then_some(backoff),
            has_dead_letters: self.below(2) == 0,
            ..policy()
        };
    }

    fn append(&mut self) {
        let first = self.model.records.len();
        let count = 1 + self.below(9);
        self.model.records.resize(first + count, Status::new(State::Available, 0));
        let offsets = offsets(first as i64..(first + count) as i64);
        self.log.push(BatchSpan { offsets, bytes: 1, is_skipped: self.below(8) == 0 });
    }

    fn delete_records(&mut self) {
        let log_start = (self.model.start() + self.below(12)).min(self.model.records.len());
        self.model.log_start = self.model.log_start.max(log_start);
        self.apply_log_start();
    }

    fn apply_log_start(&mut self) {
        self.machine.advance_log_start(Offset::new(self.model.log_start as i64));
        (0..self.model.log_start).for_each(|offset| self.model.archive_unlocked(offset));
    }

    fn fetch(&mut self, member: &str) {
        let end = self.model.records.len();
        let from = self.machine.next_offset(Offset::ZERO, &self.policy);
        let from = from.filter(|from| from.get() < end as i64);
        assert_eq!(
            from.map(|offset| offset.get() as usize),
            (0..end).find(|offset| self.is_eligible(*offset))
        );
        let Some(from) = from else { return };
        let batches = self.log.iter().filter(|batch| batch.offsets.end > from);
        let batches = Vec::from_iter(batches.take(1 + self.below(4)).cloned());
        let read = from..batches.last().map_or(Offset::new(end as i64), |batch| batch.offsets.end);
        self.machine.skip_missing(read.clone(), &batches);
        let live = batches
            .iter()
            .filter(|batch| !batch.is_skipped)
            .flat_map(|batch| indexes(&batch.offsets));
        let live = BTreeSet::from_iter(live);
        for offset in indexes(&read).filter(|offset| !live.contains(offset)) {
            self.model.archive_unlocked(offset);
        }
        self.acquire(&member.into(), &batches, &live);
    }

    fn is_eligible(&self, offset: usize) -> bool {
        self.model.records[offset].state == State::Available
            && self.model.has_room(offset, &self.policy)
    }

    fn acquire(&mut self, member: &Arc<str>, batches: &[BatchSpan], live: &BTreeSet<usize>) {
        let mode = [AcquireMode::BatchOptimized, AcquireMode::RecordLimit][self.below(2)];
        let records_max = 1 + self.below(20) as i64;
        let claim = Claim {
            member,
            mode,
            records_max,
            batch_size: self.below(12) as i64,
            has_records: false,
        };
        let lowest = live.iter().copied().find(|offset| self.is_eligible(*offset));
        let ranges = self.machine.acquire(claim, batches, &self.policy, self.now).ranges;
        assert_eq!(ranges.first().map(|range| indexes(&range.offsets).start), lowest);
        assert!(ranges.is_sorted_by(|a, b| a.offsets.end <= b.offsets.start));
        let count: i64 = ranges.iter().map(|range| len(&range.offsets)).sum();
        assert!(mode == AcquireMode::BatchOptimized || count <= records_max);
        for AcquiredRange { offsets, delivery_count, .. } in ranges {
            let limit = self.policy.delivery_count_limit;
            assert!(count == 1 || delivery_count < limit || limit == 2, "the last attempt");
            for offset in indexes(&offsets) {
                assert!(live.contains(&offset) && !self.confirmed.contains(&offset), "{offset}");
                assert!(mode == AcquireMode::BatchOptimized || self.is_eligible(offset));
                let record = &mut self.model.records[offset];
                let before = (record.state.clone(), record.delivery_count);
                assert_eq!(before, (State::Available, delivery_count - 1));
                let until = self.now + self.policy.lock_duration;
                let state = State::Acquired { member: Arc::clone(member), until };
                *record = Status::new(state, delivery_count);
                self.delivered.insert(offset);
            }
        }
    }

    /// Acknowledges mostly what the member holds, and sometimes anything.
    fn acknowledge_some(&mut self, member: &str) {
        let stray = (self.below(5) == 0).then(|| self.below(self.model.records.len() + 2));
        let mut acknowledgements: Vec<Acknowledgement> = Vec::new();
        for offset in 0..self.model.records.len() + 2 {
            let is_held =
                self.model.records.get(offset).is_some_and(|status| status.is_held_by(member));
            if stray != Some(offset) && (!is_held || self.below(8) == 0) {
                continue;
            }
            let offsets = offsets(offset as i64..offset as i64 + 1);
            let drawn = [0, 1, 1, 1, 2, 2, 2, 2, 3, 4, 5][self.below(11)];
            let kind = AcknowledgeType::ALL.get(drawn).copied().unwrap_or(AcknowledgeType::Revoke);
            match acknowledgements.last_mut() {
                Some(last) if last.offsets.end == offsets.start && self.below(4) > 0 => {
                    last.offsets.end = offsets.end;
                }
                _ => acknowledgements.push(Acknowledgement::new(offsets, kind)),
            }
        }
        self.acknowledge(member, &acknowledgements);
    }

    fn acknowledge(&mut self, member: &str, acknowledgements: &[Acknowledgement]) {
        let each = acknowledgements.iter().flat_map(|acknowledgement| {
            indexes(&acknowledgement.offsets).map(|at| (at, acknowledgement.kind))
        });
        let start = self.model.start();
        let each = Vec::from_iter(each.filter(|(offset, _)| *offset >= start));
        let is_valid = each.iter().all(|(offset, kind)| {
            self.model.records.get(*offset).is_some_and(|status| status.is_held_by(member))
                && (*kind != AcknowledgeType::Renew || self.policy.renew_enabled)
        });
        let result = self.machine.acknowledge(member, acknowledgements, &self.policy, self.now);
        assert_eq!(result.is_ok(), is_valid, "{result:?} for {acknowledgements:?}");
        if is_valid {
            for (offset, kind) in each {
                self.model.acknowledge(offset, kind, &self.policy, self.now);
            }
        }
    }

    fn leave(&mut self, member: &str) {
        self.machine.release_member(member, &self.policy, self.now);
        for offset in 0..self.model.records.len() {
            if self.model.records[offset].is_held_by(member) {
                self.model.release(offset, &self.policy, self.now);
            }
        }
    }

    /// Makes the oldest write durable.
    fn persist(&mut self) {
        let Some((update, finished)) = self.writes.pop_front() else { return };
        self.store.merge(update.start_offset, &update.batches);
        self.confirmed.extend(finished);
        self.dead_letters
            .extend(update.undeliverable.into_iter().map(|undeliverable| undeliverable.offsets));
    }

    fn finish_dead_letter(&mut self) {
        if self.dead_letters.is_empty() {
            return;
        }
        let offsets = self.dead_letters.swap_remove(self.below(self.dead_letters.len()));
        for offset in indexes(&offsets) {
            assert_eq!(self.store.status(Offset::new(offset as i64)).state, State::Archiving);
            assert_eq!(self.model.records[offset].state, State::Archiving);
            self.model.records[offset].state = State::Archived;
        }
        self.machine.finish_archiving(offsets);
    }

    fn crash(&mut self) {
        (0..self.below(self.writes.len() + 1)).for_each(|_| self.persist());
        self.writes.clear();
        self.dead_letters.clear();
        self.machine =
            Acquisitions::restore(self.store.start, &self.store.batches(), &self.policy, 0);
        for (offset, record) in self.model.records.iter_mut().enumerate() {
            *record = self.store.status(Offset::new(offset as i64));
        }
        self.apply_log_start();
    }

    /// Without further faults, every record finishes, and none that exists was skipped.
    fn drain(&mut self) {
        for _ in 0..10_000 {
            if self.model.start() == self.model.records.len() {
                break;
            }
            self.fetch("a");
            let held = self.machine.select(
                offsets(0..i64::MAX),
                |state| matches!(state, State::Acquired { member, .. } if &**member == "a"),
            );
            let accept = |(offsets, _)| Acknowledgement::new(offsets, AcknowledgeType::Accept);
            self.acknowledge("a", &Vec::from_iter(held.into_iter().map(accept)));
            self.now += Duration::from_secs(10);
            self.settle();
            (0..self.writes.len()).for_each(|_| self.persist());
            self.finish_dead_letter();
            self.settle();
        }
        assert!(self.machine.is_idle() && self.machine.memory_bytes() == 0, "{:?}", self.machine);
        let live = self
            .log
            .iter()
            .filter(|batch| !batch.is_skipped)
            .flat_map(|batch| indexes(&batch.offsets));
        for offset in live.filter(|offset| *offset >= self.model.log_start) {
            assert!(self.delivered.contains(&offset), "{offset} was never delivered");
        }
    }
}
