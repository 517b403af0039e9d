//! The event queue, clock and random source of a seeded simulation.
//!
//! All randomness comes from one sequence, and simultaneous events run in insertion order, so a
//! seed reproduces a run.

use std::collections::BTreeMap;

use highwater_env::{Random, SeededRandom};

/// The seeds to run: the one in `HIGHWATER_SEED`, else the first `HIGHWATER_SEEDS`, else the first
/// `count` in the long form of the tests and a fifth of them in the short form.
pub(super) fn seeds(count: u64) -> Vec<u64> {
    let is_long = std::env::var_os("LONG_TESTS").is_some_and(|value| value != "0");
    let count = if is_long { count } else { count.div_ceil(5) };
    let number = |name: &str| std::env::var(name).ok().map(|n| n.parse::<u64>().expect("a number"));
    match number("HIGHWATER_SEED") {
        Some(seed) => vec![seed],
        None => (0..number("HIGHWATER_SEEDS").unwrap_or(count)).collect(),
    }
}

/// The pending events of a simulation, and its clock.
pub(super) struct Schedule<E> {
    pub(super) now_ms: u64,
    /// False once fault injection has stopped.
    pub(super) faulty: bool,
    pub(super) random: SeededRandom,
    /// By time, and then by the order of insertion.
    queue: BTreeMap<(u64, u64), E>,
    next_number: u64,
}

impl<E> Schedule<E> {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            now_ms: 0,
            faulty: true,
            random: SeededRandom::new(seed),
            queue: BTreeMap::new(),
            next_number: 0,
        }
    }

    /// Schedules an event after `least_ms` plus a random delay below `spread_ms`.
    pub(super) fn add_in(&mut self, least_ms: u64, spread_ms: u64, event: E) {
        let at_ms = self.now_ms + least_ms + self.below(spread_ms);
        self.add_at(at_ms, event);
    }

    pub(super) fn add_at(&mut self, at_ms: u64, event: E) {
        self.next_number += 1;
        self.queue.insert((at_ms, self.next_number), event);
    }

    /// Takes the next event due by `end_ms` and advances the clock to it. Returns the elapsed time
    /// with the event.
    pub(super) fn next_by(&mut self, end_ms: u64) -> Option<(u64, E)> {
        let next = self.queue.first_entry().filter(|next| next.key().0 <= end_ms)?;
        let ((at_ms, _), event) = next.remove_entry();
        Some((self.pass_until(at_ms), event))
    }

    /// Advances the clock and returns the elapsed time.
    pub(super) fn pass_until(&mut self, at_ms: u64) -> u64 {
        let before_ms = std::mem::replace(&mut self.now_ms, at_ms);
        at_ms - before_ms
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&E) -> bool) {
        self.queue.retain(|_, event| is_kept(event));
    }

    /// True with probability `1 / odds` while faults are injected.
    pub(super) fn one_in(&self, odds: u64) -> bool {
        self.faulty && self.below(odds) == 0
    }

    /// A random number below `bound`, or 0 if `bound` is 0.
    pub(super) fn below(&self, bound: u64) -> u64 {
        self.random.next_u64() % bound.max(1)
    }
}
