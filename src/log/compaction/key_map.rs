//! The key map: the newest offset of each key in the dirty part of a log. Kafka and the config
//! descriptions call it the offset map (`SkimpyOffsetMap`).
//!
//! Open addressing over 24-byte slots. A key is represented by a seeded 128-bit hash, so two keys
//! collide in one of 10²⁰ logs with a billion keys each. The map grows on demand up to
//! `log.cleaner.dedupe.buffer.size`. Its memory counts against the budget, so it may be full
//! earlier.
//!
//! A map of millions of keys is far larger than the CPU caches, and cache misses dominate the time
//! of a cleaning. Callers therefore work in groups: hash the keys, prefetch their slots together,
//! then look them up.

use std::hint::black_box;
use std::sync::Arc;

use highwater_env::{ByteBudget, BytePermit, yield_now};
use highwater_types::Offset;
use twox_hash::XxHash3_128;

const SLOT_BYTES: usize = size_of::<Slot>();
/// The size of a prefetch group, whose slots stay in the L1 cache until they are used.
pub(super) const PREFETCH_KEYS: usize = 128;
/// Slots that are initialised or moved between two yields; a large map takes 100 ms to grow.
const SLOTS_PER_YIELD: usize = 4096;
/// The size of the first allocation, in slots.
const SLOTS_MIN: usize = 1 << 10;
/// The map grows at this load, even if the configured load factor is higher, to keep probe
/// sequences short.
const LOAD_WHILE_GROWING: f64 = 0.7;

#[derive(Clone, Copy, Debug)]
pub struct KeyMapLimits {
    pub bytes_max: usize,
    /// The maximum share of used slots (`log.cleaner.io.buffer.load.factor`).
    pub load_factor: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyHash([u64; 2]);

impl KeyHash {
    /// Selects one of `buckets`, using different bits than the slot selection.
    pub(super) fn bucket(self, buckets: usize) -> usize {
        (self.0[1] % buckets as u64) as usize
    }

    /// Both words, little-endian.
    pub(super) fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.0[1]) << 64 | u128::from(self.0[0])).to_le_bytes()
    }

    pub(super) fn from_words(words: [u64; 2]) -> Self {
        Self(words)
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    hash: KeyHash,
    /// The offset plus one; zero for a free slot.
    offset_plus_one: u64,
}

impl Slot {
    /// `None` for a free slot.
    #[inline]
    fn offset(&self) -> Option<Offset> {
        self.offset_plus_one.checked_sub(1).map(|offset| Offset::new(offset.cast_signed()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InsertError {
    /// The map has reached its configured size.
    Limit,
    Memory,
}

#[derive(Debug)]
pub(super) struct KeyMap {
    limits: KeyMapLimits,
    budget: Arc<ByteBudget>,
    seed: u64,
    slots: Vec<Slot>,
    used: usize,
    permit: Option<BytePermit>,
}

impl KeyMap {
    /// Creates an empty map without allocating. `seed` keeps clients from choosing keys that
    /// collide.
    pub(super) fn new(limits: KeyMapLimits, budget: Arc<ByteBudget>, seed: u64) -> Self {
        Self { limits, budget, seed, slots: Vec::new(), used: 0, permit: None }
    }

    pub(super) fn len(&self) -> usize {
        self.used
    }

    pub(super) fn bytes(&self) -> usize {
        self.slots.len() * SLOT_BYTES
    }

    /// Removes all keys and keeps the memory.
    pub(super) fn clear(&mut self) {
        self.slots.fill(Slot::default());
        self.used = 0;
    }

    #[inline]
    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        let hash = XxHash3_128::oneshot_with_seed(self.seed, key);
        KeyHash([(hash >> 64) as u64, hash as u64])
    }

    /// Prefetches the slots of up to [`PREFETCH_KEYS`] keys. The loads are independent, so the
    /// processor overlaps their cache misses.
    #[inline]
    pub(super) fn prefetch(&self, hashes: impl Iterator<Item = KeyHash>) {
        if self.slots.is_empty() {
            return;
        }
        let touched = hashes.fold(0, |touched, hash| {
            let slot = &self.slots[self.first_slot(hash)];
            // Touch both ends, since a slot may span two cache lines.
            touched ^ slot.hash.0[0] ^ slot.offset_plus_one
        });
        black_box(touched);
    }

    /// The newest offset of a key.
    #[inline]
    pub(super) fn get(&self, hash: KeyHash) -> Option<Offset> {
        if self.slots.is_empty() {
            return None;
        }
        self.slots[self.find(hash)].offset()
    }

    /// Records that a key was written at `offset`, which must be above its earlier offsets. Returns
    /// its previous offset.
    pub(super) fn put(
        &mut self,
        hash: KeyHash,
        offset: Offset,
    ) -> Result<Option<Offset>, InsertError> {
        if self.slots.is_empty() {
            self.grow()?;
        }
        let mut at = self.find(hash);
        let older = self.slots[at].offset();
        if older.is_none() {
            if self.used >= self.keys_before_growth() {
                self.ensure_capacity()?;
                at = self.find(hash);
            }
            self.used += 1;
        }
        self.slots[at] = Slot { hash, offset_plus_one: offset.get().cast_unsigned() + 1 };
        Ok(older)
    }

    /// The first slot of a key's probe sequence.
    #[inline]
    fn first_slot(&self, hash: KeyHash) -> usize {
        ((u128::from(hash.0[0]) * self.slots.len() as u128) >> 64) as usize
    }

    /// Returns the slot of a key, or the free slot where it belongs. One slot is always free.
    #[inline]
    fn find(&self, hash: KeyHash) -> usize {
        let len = self.slots.len();
        let mut at = self.first_slot(hash);
        loop {
            let slot = &self.slots[at];
            if slot.offset_plus_one == 0 || slot.hash == hash {
                return at;
            }
            at += 1;
            if at == len {
                at = 0;
            }
        }
    }

    fn keys_before_growth(&self) -> usize {
        self.keys_at(self.limits.load_factor.min(LOAD_WHILE_GROWING))
    }

    /// One slot stays free, so that probing terminates.
    fn keys_at(&self, load_factor: f64) -> usize {
        let keys = (self.slots.len() as f64 * load_factor) as usize;
        keys.min(self.slots.len().saturating_sub(1))
    }

    /// Grows the map or, if it cannot grow, allows it to fill up to the load factor.
    fn ensure_capacity(&mut self) -> Result<(), InsertError> {
        let Err(full) = self.grow() else { return Ok(()) };
        if self.used < self.keys_at(self.limits.load_factor) { Ok(()) } else { Err(full) }
    }

    fn grow(&mut self) -> Result<(), InsertError> {
        let slots_max = self.limits.bytes_max / SLOT_BYTES;
        // The old and new slots coexist, so the last step starts from at most half of the maximum.
        let doubled = (self.slots.len() * 2).max(SLOTS_MIN);
        let len = if doubled > slots_max / 2 { slots_max } else { doubled };
        if len <= self.slots.len() {
            return Err(InsertError::Limit);
        }
        let permit = self.budget.try_take(len * SLOT_BYTES).ok_or(InsertError::Memory)?;
        let old = std::mem::replace(&mut self.slots, Vec::with_capacity(len));
        while self.slots.len() < len {
            self.slots.resize(len.min(self.slots.len() + SLOTS_PER_YIELD), Slot::default());
            yield_now();
        }
        for slots in old.chunks(SLOTS_PER_YIELD) {
            for slot in slots.iter().filter(|slot| slot.offset_plus_one != 0) {
                let at = self.find(slot.hash);
                self.slots[at] = *slot;
            }
            yield_now();
        }
        self.permit = Some(permit);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl KeyMap {
        fn put_key(&mut self, key: &[u8], offset: Offset) -> Result<Option<Offset>, InsertError> {
            self.put(self.hash(key), offset)
        }

        fn get_key(&self, key: &[u8]) -> Option<Offset> {
            self.prefetch([self.hash(key)].into_iter());
            self.get(self.hash(key))
        }
    }

    fn map(bytes_max: usize, budget: usize) -> KeyMap {
        let limits = KeyMapLimits { bytes_max, load_factor: 0.9 };
        KeyMap::new(limits, ByteBudget::new(budget), 7)
    }

    #[test]
    fn the_newest_offset_of_each_key_is_found() {
        let mut map = map(1 << 20, 1 << 20);
        for round in 0..3_u32 {
            for key in 0..5_000_u32 {
                let offset = Offset::new(i64::from(round * 5_000 + key));
                let older = map.put_key(&key.to_be_bytes(), offset).expect("the map has capacity");
                assert_eq!(older, (round > 0).then(|| Offset::new(offset.get() - 5_000)));
            }
        }
        assert_eq!(map.len(), 5_000);
        for key in 0..5_000_u32 {
            let newest = Offset::new(i64::from(10_000 + key));
            assert_eq!(map.get_key(&key.to_be_bytes()), Some(newest));
        }
        assert_eq!(map.get_key(b"another"), None);
        assert_eq!(map.get_key(b""), None);
    }

    #[test]
    fn offset_zero_and_the_empty_key_are_stored() {
        let mut map = map(1 << 20, 1 << 20);
        assert_eq!(map.get_key(b""), None);
        map.put_key(b"", Offset::ZERO).expect("the map has capacity");
        assert_eq!(map.get_key(b""), Some(Offset::ZERO));
    }

    #[test]
    fn memory_is_taken_on_first_insert_and_released_on_drop() {
        let budget = ByteBudget::new(1 << 20);
        let limits = KeyMapLimits { bytes_max: 1 << 20, load_factor: 0.9 };
        let mut map = KeyMap::new(limits, Arc::clone(&budget), 7);
        assert_eq!((map.bytes(), budget.used_bytes()), (0, 0));
        map.put_key(b"k", Offset::ZERO).expect("the map has capacity");
        assert_eq!(budget.used_bytes(), map.bytes());
        drop(map);
        assert_eq!(budget.used_bytes(), 0);
    }

    #[test]
    fn a_full_map_updates_known_keys_and_rejects_new_ones() {
        let mut map = map(2_000 * SLOT_BYTES, 1 << 20);
        let fits =
            (0..).take_while(|key: &u32| map.put_key(&key.to_be_bytes(), Offset::ZERO).is_ok());
        assert_eq!(fits.count(), 1_800, "nine tenths of the slots");
        assert_eq!(map.put_key(b"new", Offset::new(1)), Err(InsertError::Limit));
        map.put_key(&5_u32.to_be_bytes(), Offset::new(9)).expect("it is there already");
        assert_eq!(map.get_key(&5_u32.to_be_bytes()), Some(Offset::new(9)));
    }

    #[test]
    fn without_memory_the_map_is_full() {
        let mut map = map(1 << 20, 4_000 * SLOT_BYTES);
        let fits =
            (0..).take_while(|key: &u32| map.put_key(&key.to_be_bytes(), Offset::ZERO).is_ok());
        assert_eq!(fits.count(), 1_843, "2048 slots, nine tenths of them; 4096 exceed the budget");
        assert_eq!(map.put_key(b"new", Offset::new(1)), Err(InsertError::Memory));
        let mut none = super::tests::map(1 << 20, 10);
        assert_eq!(none.put_key(b"new", Offset::new(1)), Err(InsertError::Memory));
    }
}
