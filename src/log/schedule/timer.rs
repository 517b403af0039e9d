//! Timers, which are the entries of the index by due time, and the timer wheel: those of the next
//! second, in one slot for each millisecond.
//!
//! The wheel is only a cache of that index. It holds every timer below `unloaded` that has not been
//! taken, so it can be dropped and loaded again at any time.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use highwater_storage::checksum;
use highwater_types::Offset;

use super::run::Entry;

/// Orders the pending records: by due time, then by offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimerKey(pub(super) u128);

/// When a record is due, and what is needed to skip it or to read it quickly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer {
    pub key: TimerKey,
    /// The [`target_hash`] of its `x-deliver-topic`, or of the empty name.
    pub target: u32,
    /// The size of the record; an upper bound if `position` is 0.
    pub bytes: u32,
    /// Where the record starts in its batch, or 0 if the batch is compressed.
    pub(super) position: u32,
    /// The CRC-32C of the record, which can then be verified without the rest of its batch.
    pub(super) crc: u32,
}

impl TimerKey {
    pub(super) const MIN: Self = Self(0);
    pub const MAX: Self = Self(u128::MAX);

    pub(super) fn new(due_ms: i64, offset: Offset) -> Self {
        let [due, offset] =
            [due_ms, offset.get()].map(|value| u128::from(value.max(0).unsigned_abs()));
        Self(due << 64 | offset)
    }

    pub(crate) fn due_ms(self) -> i64 {
        i64::try_from(self.0 >> 64).unwrap_or(i64::MAX)
    }

    pub fn offset(self) -> Offset {
        Offset::new(self.0 as i64)
    }
}

impl Timer {
    /// A timer that serves only to read the record at `offset`.
    pub(super) fn locating(offset: Offset) -> Self {
        Self { key: TimerKey::new(0, offset), target: 0, bytes: 0, position: 0, crc: 0 }
    }

    pub(super) fn to_entry(self) -> Entry {
        let fields = [self.target, self.bytes, self.position, self.crc];
        (self.key.0, fields.into_iter().fold(0, |value, field| value << 32 | u128::from(field)))
    }

    pub(super) fn from_entry((key, value): Entry) -> Self {
        let [target, bytes, position, crc] = [96, 64, 32, 0].map(|shift| (value >> shift) as u32);
        Self { key: TimerKey(key), target, bytes, position, crc }
    }
}

/// Identifies a target topic in a [`Timer`]. Topics that collide only share their outages.
pub fn target_hash(topic: &str) -> u32 {
    checksum::crc32c(topic.as_bytes())
}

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
