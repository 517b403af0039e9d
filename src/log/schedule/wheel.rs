//! The timer wheel: the pending records of the next second, in one slot for each millisecond.
//!
//! It is only a cache of the index by due time. It holds every timer below `unloaded` that has not
//! been taken, so it can be dropped and loaded again at any time.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use super::timer::{Timer, TimerKey};

const SLOTS: i64 = 1024;

/// The most timers that are loaded at once. With twice as many, the wheel is dropped.
const LOADED_MAX: usize = 8192;

#[derive(Debug)]
pub(super) struct Wheel {
    /// The time of the first slot, which also holds everything that is overdue.
    base_ms: i64,
    /// Empty slots at the end are omitted.
    slots: VecDeque<BinaryHeap<Reverse<Timer>>>,
    len: usize,
    /// The lowest key that may be in the index but not here.
    unloaded: TimerKey,
}

impl Wheel {
    pub(super) fn new() -> Self {
        Self { base_ms: 0, slots: VecDeque::new(), len: 0, unloaded: TimerKey::MIN }
    }

    /// Registers a timer that was added to the index.
    pub(super) fn insert(&mut self, timer: Timer) {
        if timer.key >= self.unloaded {
            return;
        }
        if self.len >= 2 * LOADED_MAX {
            self.rewind(timer.key);
        } else if !self.try_push(timer) {
            self.unloaded = timer.key;
        }
    }

    /// Returns the key from which to [`Self::load`], if the wheel is empty and timers are near.
    pub(super) fn needs_load(&mut self, now_ms: i64) -> Option<TimerKey> {
        if now_ms < self.base_ms {
            self.rewind(TimerKey::MAX);
        }
        if self.len > 0 {
            return None;
        }
        self.slots = VecDeque::new();
        self.base_ms = now_ms;
        (self.unloaded.due_ms().saturating_sub(now_ms) < SLOTS).then_some(self.unloaded)
    }

    /// Takes as many of the ascending `timers` as fit.
    pub(super) fn load<E>(
        &mut self,
        timers: impl Iterator<Item = Result<Timer, E>>,
    ) -> Result<(), E> {
        for timer in timers {
            let timer = timer?;
            if self.len >= LOADED_MAX || !self.try_push(timer) {
                self.unloaded = timer.key;
                return Ok(());
            }
        }
        self.unloaded = TimerKey::MAX;
        Ok(())
    }

    /// Takes the first timer if it is due.
    pub(super) fn pop_due(&mut self, now_ms: i64) -> Option<Timer> {
        loop {
            if let Some(Reverse(timer)) = self.slots.front_mut()?.pop() {
                self.len -= 1;
                return Some(timer);
            }
            if self.base_ms >= now_ms {
                return None;
            }
            self.slots.pop_front();
            self.base_ms += 1;
        }
    }

    /// A lower bound for the keys that have not been taken; [`TimerKey::MAX`] if there are none.
    pub(super) fn next_key(&self) -> TimerKey {
        let first = self.slots.iter().find_map(BinaryHeap::peek);
        first.map_or(self.unloaded, |Reverse(timer)| timer.key)
    }

    /// Empties the wheel, so that the timers from `key` on are loaded again.
    pub(super) fn rewind(&mut self, key: TimerKey) {
        *self = Self { unloaded: self.next_key().min(key), base_ms: self.base_ms, ..Self::new() };
    }

    pub(super) fn memory_bytes(&self) -> usize {
        // A heap has up to twice the capacity that it needs.
        2 * self.len * size_of::<Timer>() + self.slots.capacity() * size_of::<BinaryHeap<Timer>>()
    }

    /// Returns false if the timer is beyond the last slot.
    fn try_push(&mut self, timer: Timer) -> bool {
        let slot = timer.key.due_ms().saturating_sub(self.base_ms).max(0);
        if slot >= SLOTS {
            return false;
        }
        let slot = slot as usize;
        if self.slots.len() <= slot {
            self.slots.resize_with(slot + 1, BinaryHeap::new);
        }
        self.slots[slot].push(Reverse(timer));
        self.len += 1;
        true
    }
}
