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
pub(crate) struct ParsedSchema {
    schema: Schema,
    /// That of `schema`.
    bytes: usize,
    memory: Mutex<BytePermit>,
}

/// Whether a small schema is cached once it is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    Keep,
    /// For a pass over many schemas, which would otherwise evict those that are in use.
    Discard,
}

type Parsed = Result<Arc<ParsedSchema>, InvalidSchema>;

/// A key covers the referenced texts, so it is never stale. Failures are cached too, since every
/// record of a topic may name the same schema.
#[derive(Debug)]
pub(super) struct Cache {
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
    pub(super) fn new(pool: Arc<ByteBudget>) -> Self {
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

    pub(super) fn get(&self, key: Digest) -> Option<Parsed> {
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

    pub(super) fn insert(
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
    pub(super) async fn drop_large_schemas(&self, clock: &dyn Clock) {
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

#[cfg(test)]
mod tests {
    use highwater_env::{ManualClock, Pool};
    use highwater_gateway_schema::Format;
    use highwater_types::Timestamp;

    use super::super::model::digest_of;
    use super::*;

    const BUDGET_BYTES: usize = 4 << 20;
    const LARGE: usize = 100_000;

    fn cache() -> (Arc<ByteBudget>, Cache) {
        let budget = ByteBudget::new(BUDGET_BYTES);
        let cache = Cache::new(budget.pool(Pool::Schemas));
        (budget, cache)
    }

    fn insert(cache: &Cache, note_bytes: usize) -> Digest {
        let text = format!(r#"{{"type":"int","note":"{}"}}"#, "n".repeat(note_bytes));
        let key = digest_of([text.as_bytes()]);
        cache.insert(key, Schema::parse(Format::Avro, &text, &[]), Retention::Keep).unwrap();
        key
    }

    #[test]
    fn small_schemas_stay_within_their_share_and_evict_no_large_one() {
        let (budget, cache) = cache();
        let large = insert(&cache, LARGE);
        let large_bytes = budget.used_bytes();
        let small: Vec<_> = (0..200).map(|bytes| insert(&cache, bytes)).collect();
        assert!(budget.used_bytes() - large_bytes <= BUDGET_BYTES / 16);
        let is_kept = [large, small[0], small[199]].map(|key| cache.get(key).is_some());
        assert_eq!(is_kept, [true, false, true]);
    }

    #[test]
    fn the_four_large_schemas_that_were_used_last_are_kept() {
        let (_, cache) = cache();
        let keys = [0, 1, 2, 3].map(|more| insert(&cache, LARGE + more));
        cache.get(keys[0]);
        insert(&cache, LARGE + 4);
        assert_eq!(keys.map(|key| cache.get(key).is_some()), [true, false, true, true]);
    }

    #[test]
    fn large_schemas_take_more_than_half_of_the_budget_only_alone_or_if_two_alternate() {
        let (budget, cache) = cache();
        let size_of = |key| cache.get(key).map(|parsed| parsed.unwrap().memory_bytes());
        let keys = [0, 1].map(|more| insert(&cache, 3 * LARGE + more));
        assert_eq!(keys.map(size_of), [None, Some(budget.used_bytes())]);
        insert(&cache, 3 * LARGE);
        let sizes = keys.map(|key| size_of(key).unwrap());
        assert_eq!(budget.used_bytes(), sizes[0] + sizes[1]);
        assert!(budget.used_bytes() > BUDGET_BYTES / 2);

        assert!(size_of(insert(&cache, 10 * LARGE)) > Some(budget.used_bytes()));
        assert_eq!(budget.used_bytes(), BUDGET_BYTES - BUDGET_BYTES / 8);
    }

    #[test]
    fn a_large_schema_is_charged_in_full_once_other_state_has_made_room() {
        let (budget, cache) = cache();
        let mut other_state = budget.pool(Pool::Schemas).empty_permit();
        other_state.resize(BUDGET_BYTES);
        let key = insert(&cache, LARGE);
        drop(other_state);
        assert_eq!(cache.get(key).unwrap().unwrap().memory_bytes(), budget.used_bytes());
    }

    #[test]
    fn an_evicted_schema_is_charged_until_its_last_user_drops_it() {
        let (budget, cache) = cache();
        let in_use = cache.get(insert(&cache, LARGE));
        drop(cache);
        assert!(budget.used_bytes() >= LARGE);
        drop(in_use);
        assert_eq!(budget.used_bytes(), 0);
    }

    #[tokio::test]
    async fn large_schemas_are_dropped_when_they_are_idle_or_their_memory_is_needed() {
        let (budget, cache) = cache();
        let clock = ManualClock::with_timers(Timestamp::new(0));
        let users = async {
            insert(&cache, LARGE);
            assert!(budget.take(BUDGET_BYTES).await.is_some());
            insert(&cache, LARGE);
            while budget.try_take(BUDGET_BYTES).is_none() {
                tokio::task::yield_now().await;
            }
            insert(&cache, LARGE);
            while budget.used_bytes() > 0 {
                clock.advance_ms(1_000);
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = cache.drop_large_schemas(&clock) => unreachable!("it runs until it is cancelled"),
            done = tokio::time::timeout(Duration::from_secs(60), users) => done.unwrap(),
        }
    }
}
