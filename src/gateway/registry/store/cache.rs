//! The cache of parsed schemas.
//!
//! Small schemas share a fixed part of the registry's pool. A few large ones are kept too, since a
//! topic's records would otherwise each need seconds of parsing. They may overdraw the pool, so
//! they are dropped as soon as they are idle or other work lacks memory.

use std::collections::{HashMap, VecDeque};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_env::{ByteBudget, BytePermit, Clock};
use highwater_gateway_schema::{InvalidSchema, Schema};
use highwater_observe::warn;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::model::Digest;

/// The memory of an entry besides its schema, which covers an error message.
const ENTRY_BYTES: usize = 2048;

/// Two versions each for the keys and the values of a topic.
const LARGE_SCHEMAS_MAX: usize = 4;

/// Large schemas are dropped after one such interval without a use.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// A schema that counts against the budget for as long as the cache or a request has it.
#[derive(Debug)]
pub struct ParsedSchema {
    schema: Schema,
    /// That of `schema`.
    bytes: usize,
    memory: Mutex<BytePermit>,
}

/// Whether a small schema is cached once it is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    Keep,
    /// For a pass over many schemas, which would otherwise evict those that are in use.
    Discard,
}

type Parsed = Result<Arc<ParsedSchema>, InvalidSchema>;

/// A key covers the referenced texts, so it is never stale. Failures are cached too, since every
/// record of a topic may name the same schema.
#[derive(Debug)]
pub struct Cache {
    pool: Arc<ByteBudget>,
    entries: Mutex<Entries>,
    large_added: Notify,
    has_warned: AtomicBool,
}

#[derive(Debug)]
struct Entries {
    small: HashMap<Digest, Parsed>,
    /// The keys of `small`, in the order of insertion.
    order: VecDeque<Digest>,
    small_bytes: usize,
    /// Covers the entries of `small`, without their schemas.
    memory: BytePermit,
    /// The most recently used is the last.
    large: Vec<(Digest, Arc<ParsedSchema>)>,
    has_used_large: bool,
    last_evicted: Option<Digest>,
}

impl Deref for ParsedSchema {
    type Target = Schema;

    fn deref(&self) -> &Schema {
        &self.schema
    }
}

impl ParsedSchema {
    pub(super) fn cached_bytes(&self) -> usize {
        ENTRY_BYTES + self.bytes
    }

    /// Charges up to `bytes_max` more, and returns the bytes that remain uncharged.
    fn charge_up_to(&self, bytes_max: usize) -> usize {
        let mut memory = self.memory.lock();
        let charged = self.bytes.min(memory.bytes().saturating_add(bytes_max));
        memory.resize(charged);
        self.bytes - charged
    }
}

impl Cache {
    /// Small schemas get a quarter of `pool`.
    pub fn new(pool: Arc<ByteBudget>) -> Self {
        let entries = Entries {
            small: HashMap::new(),
            order: VecDeque::new(),
            small_bytes: 0,
            memory: pool.empty_permit(),
            large: Vec::new(),
            has_used_large: false,
            last_evicted: None,
        };
        Self {
            pool,
            entries: Mutex::new(entries),
            large_added: Notify::new(),
            has_warned: AtomicBool::new(false),
        }
    }

    pub fn get(&self, key: Digest) -> Option<Parsed> {
        let mut entries = self.entries.lock();
        if let Some(small) = entries.small.get(&key) {
            return Some(small.clone());
        }
        let large = entries.use_large(key)?;
        large.charge_up_to(self.pool.room_for_state());
        Some(Ok(large))
    }

    pub(super) fn small_bytes_max(&self) -> usize {
        self.pool.limit_bytes() / 4
    }

    pub fn insert(
        &self,
        key: Digest,
        result: Result<Schema, InvalidSchema>,
        retention: Retention,
    ) -> Parsed {
        let small_bytes_max = self.small_bytes_max();
        let parsed = result.map(|schema| {
            let bytes = schema.memory_bytes();
            Arc::new(ParsedSchema { schema, bytes, memory: Mutex::new(self.pool.empty_permit()) })
        });
        if let Ok(schema) = &parsed {
            if schema.cached_bytes() > small_bytes_max / 2 {
                self.insert_large(key, schema);
                return parsed;
            }
            schema.charge_up_to(usize::MAX);
        }
        if retention == Retention::Keep || parsed.is_err() {
            self.entries.lock().insert_small(key, parsed.clone(), small_bytes_max);
        }
        parsed
    }

    fn insert_large(&self, key: Digest, schema: &Arc<ParsedSchema>) {
        // The pool is a quarter of the budget.
        let room = self.pool.limit_bytes().saturating_mul(2).saturating_sub(schema.bytes);
        let mut entries = self.entries.lock();
        let evicted = entries.evict_large(key, room);
        entries.large.push((key, Arc::clone(schema)));
        entries.has_used_large = true;
        drop(entries);
        drop(evicted);
        self.large_added.notify_one();
        // A stored schema must stay readable, even if it was registered under a larger budget. If
        // it were charged beyond this, no request that uses it would get memory.
        let excess_bytes = schema.charge_up_to(self.pool.room_for_state());
        if excess_bytes > 0 && !self.has_warned.swap(true, Ordering::Relaxed) {
            warn!(
                excess_bytes,
                "a parsed schema does not fit into the memory budget, and exceeds it while it is in use; raise highwater.memory.bytes"
            );
        }
    }

    /// Runs until it is cancelled.
    pub async fn drop_large_schemas(&self, clock: &dyn Clock) {
        loop {
            self.large_added.notified().await;
            let until_idle = async {
                while std::mem::take(&mut self.entries.lock().has_used_large) {
                    clock.sleep_until(clock.monotonic() + IDLE_INTERVAL).await;
                }
            };
            tokio::select! {
                () = until_idle => {}
                () = self.pool.wait_for_shortage() => {}
            }
            let large = std::mem::take(&mut self.entries.lock().large);
            highwater_broker::off_thread(move || drop(large)).await;
        }
    }
}

impl Entries {
    fn use_large(&mut self, key: Digest) -> Option<Arc<ParsedSchema>> {
        let index = self.large.iter().position(|(kept, _)| *kept == key)?;
        self.large[index..].rotate_left(1);
        self.has_used_large = true;
        self.large.last().map(|(_, schema)| Arc::clone(schema))
    }

    /// Prepares for the large schema `key`, beside which the others may take `bytes_max`. Returns
    /// the evicted schemas, which take long to free.
    fn evict_large(&mut self, key: Digest, bytes_max: usize) -> Vec<Arc<ParsedSchema>> {
        let replaced = self.large.extract_if(.., |(kept, _)| *kept == key);
        let mut evicted: Vec<_> = replaced.map(|(_, schema)| schema).collect();
        let mut bytes: usize = self.large.iter().map(|(_, kept)| kept.bytes).sum();
        // The schemas of a record's key and value alternate, so both stay whatever their size.
        let kept_min = usize::from(self.last_evicted == Some(key));
        while self.large.len() >= LARGE_SCHEMAS_MAX
            || (self.large.len() > kept_min && bytes > bytes_max)
        {
            let (oldest, schema) = self.large.remove(0);
            bytes -= schema.bytes;
            self.last_evicted = Some(oldest);
            evicted.push(schema);
        }
        evicted
    }

    fn insert_small(&mut self, key: Digest, parsed: Parsed, bytes_max: usize) {
        if self.small.contains_key(&key) {
            return;
        }
        self.small_bytes += entry_bytes(&parsed);
        self.small.insert(key, parsed);
        self.order.push_back(key);
        while self.small_bytes > bytes_max
            && let Some(oldest) = self.order.pop_front()
        {
            self.small_bytes -= self.small.remove(&oldest).map_or(0, |old| entry_bytes(&old));
        }
        self.memory.resize(self.order.len() * ENTRY_BYTES);
    }
}

fn entry_bytes(parsed: &Parsed) -> usize {
    parsed.as_ref().map_or(ENTRY_BYTES, |schema| schema.cached_bytes())
}
