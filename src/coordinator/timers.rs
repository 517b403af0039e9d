//! The timers of a shard, on the monotonic clock.
//!
//! Heartbeats postpone a deadline far more often than one expires. Postponing therefore updates
//! only the map; the heap entry is rescheduled when its old deadline is reached.

use std::cmp::{Ordering, Reverse};
use std::collections::{BinaryHeap, HashMap};
use std::hash::Hash;
use std::time::Duration;

/// The heap is purged of stale entries when it exceeds twice the number of timers by this much.
const STALE_MAX: usize = 64;

#[derive(Debug)]
pub struct Timers<K> {
    deadlines: HashMap<K, Deadline>,
    heap: BinaryHeap<Reverse<Scheduled<K>>>,
    next_sequence: u64,
}

#[derive(Clone, Copy, Debug)]
struct Deadline {
    due: Duration,
    /// The sequence number and deadline of the heap entry that represents this timer.
    sequence: u64,
    scheduled: Duration,
}

#[derive(Debug)]
struct Scheduled<K> {
    due: Duration,
    sequence: u64,
    timer: K,
}

impl<K: Clone + Eq + Hash> Timers<K> {
    pub fn new() -> Self {
        Self { deadlines: HashMap::new(), heap: BinaryHeap::new(), next_sequence: 0 }
    }

    pub fn set(&mut self, timer: K, due: Duration) {
        match self.deadlines.get_mut(&timer) {
            Some(known) if known.scheduled <= due => known.due = due,
            _ => self.schedule(timer, due),
        }
    }

    pub fn cancel(&mut self, timer: &K) {
        self.deadlines.remove(timer);
    }

    /// True if the timer is set and has not been taken by [`Self::take_due`].
    pub fn is_set(&self, timer: &K) -> bool {
        self.deadlines.contains_key(timer)
    }

    /// When to call [`Self::take_due`] next: never after the earliest deadline, but possibly before
    /// it.
    pub fn next_due(&self) -> Option<Duration> {
        self.heap.peek().map(|scheduled| scheduled.0.due)
    }

    /// Removes and returns one timer that has expired at `now`.
    pub fn take_due(&mut self, now: Duration) -> Option<K> {
        while self.heap.peek().is_some_and(|scheduled| scheduled.0.due <= now) {
            let Scheduled { sequence, timer, .. } = self.heap.pop()?.0;
            match self.deadlines.get(&timer).copied() {
                Some(deadline) if deadline.sequence != sequence => {}
                Some(deadline) if deadline.due <= now => {
                    self.deadlines.remove(&timer);
                    return Some(timer);
                }
                Some(deadline) => self.schedule(timer, deadline.due),
                None => {}
            }
        }
        None
    }

    fn schedule(&mut self, timer: K, due: Duration) {
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        self.deadlines.insert(timer.clone(), Deadline { due, sequence, scheduled: due });
        self.heap.push(Reverse(Scheduled { due, sequence, timer }));
        if self.heap.len() > 2 * self.deadlines.len() + STALE_MAX {
            let deadlines = &self.deadlines;
            self.heap.retain(|Reverse(entry)| {
                deadlines
                    .get(&entry.timer)
                    .is_some_and(|deadline| deadline.sequence == entry.sequence)
            });
        }
    }
}

impl<K: Clone + Eq + Hash> Default for Timers<K> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K> PartialEq for Scheduled<K> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<K> Eq for Scheduled<K> {}

impl<K> PartialOrd for Scheduled<K> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<K> Ord for Scheduled<K> {
    /// Orders by deadline, then by the order of scheduling.
    fn cmp(&self, other: &Self) -> Ordering {
        (self.due, self.sequence).cmp(&(other.due, other.sequence))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn timer_expires_once_at_its_latest_deadline() {
        let mut timers = Timers::new();
        timers.set("a", ms(10));
        timers.set("b", ms(5));
        timers.set("a", ms(20));
        assert_eq!(timers.take_due(ms(10)), Some("b"));
        assert_eq!(timers.take_due(ms(19)), None);
        timers.set("a", ms(15));
        assert_eq!(timers.take_due(ms(19)), Some("a"));
        assert_eq!(timers.take_due(ms(100)), None);
        assert_eq!(timers.next_due(), None);
    }

    #[test]
    fn cancelled_timer_does_not_expire() {
        let mut timers = Timers::new();
        timers.set("a", ms(10));
        timers.cancel(&"a");
        assert_eq!(timers.take_due(ms(10)), None);
    }

    #[test]
    fn repeated_set_and_cancel_uses_bounded_memory() {
        let mut timers = Timers::new();
        for n in 0..100_000 {
            timers.set("a", ms(1_000_000 - n));
            timers.set("b", ms(1_000_000));
            timers.cancel(&"b");
        }
        assert!(timers.heap.len() <= 2 * STALE_MAX, "{}", timers.heap.len());
    }
}
