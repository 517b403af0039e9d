//! A shard that tests drive directly, with a manual clock, an in-memory log and sequential ids.
//!
//! `test_groups` specializes it for groups, and `transactions::test_coordinator` for transactions.

use std::cell::Cell;
use std::collections::HashMap;
use std::time::Duration;

use highwater_metadata::Image;
use highwater_types::{Timestamp, Uuid};

use super::machine::{
    Effects, Entry, LogProducer, Machine, Now, Timers, Token, Turn, TurnParts, Write,
};

pub(super) trait Log<M: Machine> {
    /// Appends a write. Panics if a real partition would reject it.
    fn append(&mut self, write: &Write<M::Record>);

    fn read(&self, each: impl FnMut(&Entry<M::Record>));

    fn producers(&self) -> Vec<LogProducer>;
}

/// A shard under test, with a log of type `L` and effects converted to `E`.
pub(super) struct TestShard<M: Machine, L, E> {
    pub(super) machine: M,
    pub(super) hard: M::Hard,
    pub(super) image: Image,
    pub(super) now: Now,
    pub(super) log: L,
    /// Emitted effects that the test has not taken yet.
    pub(super) effects_emitted: Vec<E>,
    pub(super) timers: Timers<M::Timer>,
    pub(super) has_memory: bool,
    responses: HashMap<Token, M::Reply>,
    next_token: u64,
    next_id: Cell<u128>,
}

impl<M: Machine, L: Log<M> + Default, E: From<M::Effect>> TestShard<M, L, E> {
    pub(super) fn with_machine(machine: M, image: Image) -> Self {
        let wall = Timestamp::new(1_700_000_000_000);
        let mut shard = Self {
            machine,
            hard: M::Hard::default(),
            image,
            now: Now { wall, expiry: wall, monotonic: Duration::ZERO },
            log: L::default(),
            effects_emitted: Vec::new(),
            timers: Timers::new(),
            has_memory: true,
            responses: HashMap::new(),
            next_token: 0,
            next_id: Cell::new(1),
        };
        shard.loaded();
        shard
    }

    /// Sends a command, whose response may be immediate or deferred.
    pub(super) fn send(&mut self, command: M::Command) -> Token {
        self.next_token += 1;
        let token = Token(self.next_token);
        self.turn(|machine, turn| machine.decide(turn, command, token));
        token
    }

    /// Sends a command that must respond immediately.
    pub(super) fn call(&mut self, command: M::Command) -> M::Reply {
        let token = self.send(command);
        self.take(token).expect("an immediate response")
    }

    pub(super) fn take(&mut self, token: Token) -> Option<M::Reply> {
        self.responses.remove(&token)
    }

    /// Advances the clock, firing each timer at its deadline.
    pub(super) fn advance_ms(&mut self, step_ms: u64) {
        let end = self.now.monotonic + Duration::from_millis(step_ms);
        while let Some(due) = self.timers.next_due().filter(|due| *due <= end) {
            self.move_clock(due.max(self.now.monotonic));
            while let Some(timer) = self.timers.take_due(self.now.monotonic) {
                self.turn(|machine, turn| machine.expired(turn, timer));
            }
        }
        self.move_clock(end);
    }

    /// Simulates a crash: replays the log into a new `machine`. Pending responses and effects are
    /// lost. The caller must then call [`Self::loaded`].
    pub(super) fn replay_log(&mut self, machine: M) {
        self.machine = machine;
        self.hard = M::Hard::default();
        self.timers = Timers::new();
        self.responses.clear();
        self.effects_emitted.clear();
        self.log.read(|entry| M::apply(&mut self.hard, entry));
        self.machine.restore_producers(&self.log.producers());
    }

    pub(super) fn loaded(&mut self) {
        self.turn(|machine, turn| machine.loaded(turn));
    }

    pub(super) fn turn<T>(&mut self, step: impl FnOnce(&mut M, &mut Turn<'_, M>) -> T) -> T {
        let mut effects = Effects::default();
        let next_id = &self.next_id;
        let ids = || next_uuid(next_id);
        let has_memory = self.has_memory;
        let admit_growth = move |_| has_memory;
        let turn = Turn::new(TurnParts {
            now: self.now,
            image: &self.image,
            ids: &ids,
            hard: &mut self.hard,
            effects: &mut effects,
            timers: &mut self.timers,
        });
        let mut turn = turn.with_limits(&|| super::machine::SizeLimits::DEFAULT, &admit_growth);
        let outcome = step(&mut self.machine, &mut turn);
        effects.writes.iter().for_each(|write| self.log.append(write));
        self.effects_emitted.extend(effects.emitted.into_iter().map(E::from));
        for (token, reply) in effects.replies {
            let known = self.responses.insert(token, reply);
            assert!(known.is_none(), "responded twice: {token:?}");
        }
        outcome
    }

    /// Sets the next "random" id; later ones count up from it.
    pub(super) fn set_next_id(&mut self, id: u128) {
        self.next_id.set(id);
    }

    pub(super) fn new_uuid(&self) -> Uuid {
        next_uuid(&self.next_id)
    }

    fn move_clock(&mut self, to: Duration) {
        let passed = to.saturating_sub(self.now.monotonic);
        let passed_ms = i64::try_from(passed.as_millis()).expect("tests are short");
        self.now.wall = Timestamp::new(self.now.wall.get() + passed_ms);
        self.now.expiry = Timestamp::new(self.now.expiry.get() + passed_ms);
        self.now.monotonic = to;
    }
}

fn next_uuid(next: &Cell<u128>) -> Uuid {
    let id = next.get();
    next.set(id + 1);
    Uuid::from_bytes(id.to_be_bytes())
}
