//! The texts of the schemas that are in use. `read_back` finds the others.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use highwater_env::BytePermit;

use super::model::Digest;

/// The memory of an entry besides its text.
const ENTRY_BYTES: usize = 256;

/// Evicts with the CLOCK algorithm. A key covers its text, so an entry is never stale.
#[derive(Debug)]
pub(super) struct TextCache {
    entries: HashMap<Digest, Entry>,
    /// The keys, starting with the next candidate for eviction.
    order: VecDeque<Digest>,
    bytes: usize,
    bytes_max: usize,
    memory: BytePermit,
}

#[derive(Debug)]
struct Entry {
    text: Arc<str>,
    /// Since it was last a candidate for eviction.
    is_used: bool,
}

impl TextCache {
    pub(super) fn new(memory: BytePermit) -> Self {
        Self { entries: HashMap::new(), order: VecDeque::new(), bytes: 0, bytes_max: 0, memory }
    }

    pub(super) fn get(&mut self, key: &Digest) -> Option<Arc<str>> {
        let entry = self.entries.get_mut(key)?;
        entry.is_used = true;
        Some(Arc::clone(&entry.text))
    }

    /// Like [`Self::get`], but does not count as a use.
    pub(super) fn peek(&self, key: &Digest) -> Option<Arc<str>> {
        self.entries.get(key).map(|entry| Arc::clone(&entry.text))
    }

    pub(super) fn insert(&mut self, key: Digest, text: Arc<str>) {
        let bytes = ENTRY_BYTES + text.len();
        if bytes > self.bytes_max || self.entries.contains_key(&key) {
            return;
        }
        self.bytes += bytes;
        self.evict();
        self.entries.insert(key, Entry { text, is_used: false });
        self.order.push_back(key);
    }

    pub(super) fn set_limit(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
        self.evict();
        if self.order.len() < self.order.capacity() / 4 {
            self.order.shrink_to_fit();
            self.entries.shrink_to_fit();
        }
    }

    fn evict(&mut self) {
        while self.bytes > self.bytes_max
            && let Some(key) = self.order.pop_front()
        {
            let entry = self.entries.get_mut(&key).expect("every key in the order has an entry");
            if std::mem::take(&mut entry.is_used) {
                self.order.push_back(key);
            } else {
                self.bytes -= ENTRY_BYTES + entry.text.len();
                self.entries.remove(&key);
            }
        }
        self.memory.resize(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::{ByteBudget, Pool};

    use super::*;

    #[test]
    fn a_text_in_use_outlasts_any_number_of_others_within_the_limit() {
        let budget = ByteBudget::new(1 << 20);
        let mut cache = TextCache::new(budget.pool(Pool::Schemas).empty_permit());
        cache.set_limit(10_000);
        for key in 0..=255 {
            cache.insert([key; 32], "t".repeat(1_000).into());
            assert!(cache.get(&[0; 32]).is_some() && cache.peek(&[key; 32]).is_some());
            assert!((1_000..=10_000).contains(&budget.used_bytes()));
        }
        cache.insert([1; 32], "t".repeat(10_000).into());
        assert_eq!([1, 255].map(|key| cache.peek(&[key; 32]).is_some()), [false, true]);
        cache.set_limit(0);
        assert_eq!(budget.used_bytes(), 0);
    }
}
