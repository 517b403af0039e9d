//! The texts of the schemas that are in use. `read_back` finds the others.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use highwater_env::BytePermit;

use super::model::Digest;

/// The memory of an entry besides its text.
const ENTRY_BYTES: usize = 256;

/// Evicts with the CLOCK algorithm. A key covers its text, so an entry is never stale.
#[derive(Debug)]
pub struct TextCache {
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
    pub fn new(memory: BytePermit) -> Self {
        Self { entries: HashMap::new(), order: VecDeque::new(), bytes: 0, bytes_max: 0, memory }
    }

    pub fn get(&mut self, key: &Digest) -> Option<Arc<str>> {
        let entry = self.entries.get_mut(key)?;
        entry.is_used = true;
        Some(Arc::clone(&entry.text))
    }

    /// Like [`Self::get`], but does not count as a use.
    pub fn peek(&self, key: &Digest) -> Option<Arc<str>> {
        self.entries.get(key).map(|entry| Arc::clone(&entry.text))
    }

    pub fn insert(&mut self, key: Digest, text: Arc<str>) {
        let bytes = ENTRY_BYTES + text.len();
        if bytes > self.bytes_max || self.entries.contains_key(&key) {
            return;
        }
        self.bytes += bytes;
        self.evict();
        self.entries.insert(key, Entry { text, is_used: false });
        self.order.push_back(key);
    }

    pub fn set_limit(&mut self, bytes_max: usize) {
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
