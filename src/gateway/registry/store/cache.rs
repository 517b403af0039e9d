//! The cache of parsed schemas.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};

use highwater_env::BytePermit;
use highwater_gateway_schema::{InvalidSchema, Schema};

use super::model::Digest;

/// The memory of an entry besides its schema, which covers an error message.
const ENTRY_BYTES: usize = 2048;

type Parsed = Result<Arc<Schema>, InvalidSchema>;

/// Evicts in the order of insertion. A key covers the referenced texts, so it is never stale.
/// Failures are cached too, since every record of a topic may name the same schema.
#[derive(Debug)]
pub(super) struct Cache {
    entries: HashMap<Digest, Parsed>,
    sizes: VecDeque<(Digest, usize)>,
    /// Schemas that did not fit, while a request still uses them.
    in_use: HashMap<Digest, Weak<Schema>>,
    memory: BytePermit,
    bytes_max: usize,
    /// The limit for the two newest entries, which may exceed `bytes_max`.
    newest_bytes_max: usize,
}

impl Cache {
    /// `pool_bytes` is the limit of the registry's pool, which is a quarter of the budget.
    pub(super) fn new(memory: BytePermit, pool_bytes: usize) -> Self {
        Self {
            entries: HashMap::new(),
            sizes: VecDeque::new(),
            in_use: HashMap::new(),
            memory,
            bytes_max: pool_bytes / 4,
            newest_bytes_max: pool_bytes.saturating_mul(2),
        }
    }

    pub(super) fn get(&self, key: Digest) -> Option<Parsed> {
        self.entries.get(&key).cloned().or_else(|| self.in_use.get(&key)?.upgrade().map(Ok))
    }

    /// Keeps the two newest entries even if they are larger than the cache. Otherwise the schemas
    /// of a topic's keys and values could evict each other, and be parsed again for every request.
    /// They must still leave memory for requests, since only a request can evict them.
    pub(super) fn insert(&mut self, key: Digest, parsed: Parsed) {
        self.in_use.retain(|_, schema| schema.strong_count() > 0);
        let size = ENTRY_BYTES + parsed.as_ref().map_or(0, |schema| schema.memory_bytes());
        if size > self.newest_bytes_max {
            return self.remember_while_used(key, &parsed);
        }
        if self.entries.insert(key, parsed).is_some() {
            return;
        }
        let mut bytes = self.memory.bytes() + size;
        while (bytes > self.newest_bytes_max || (bytes > self.bytes_max && self.sizes.len() > 1))
            && let Some((oldest, size)) = self.sizes.pop_front()
        {
            if let Some(evicted) = self.entries.remove(&oldest) {
                self.remember_while_used(oldest, &evicted);
            }
            bytes -= size;
        }
        self.sizes.push_back((key, size));
        self.memory.resize(bytes);
    }

    fn remember_while_used(&mut self, key: Digest, parsed: &Parsed) {
        self.in_use.extend(parsed.iter().map(|schema| (key, Arc::downgrade(schema))));
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::ByteBudget;
    use highwater_gateway_schema::Format;

    use super::super::model::Definition;
    use super::*;

    #[test]
    fn a_schema_that_does_not_fit_is_found_only_while_it_is_in_use() {
        let parse = |text: &str| {
            let key = Definition::new(Format::Avro, text, Vec::new()).digest;
            (key, Arc::new(Schema::parse(Format::Avro, text, &[]).unwrap()))
        };
        let (key, schema) = parse(r#""int""#);
        let (other_key, other) = parse(r#""long""#);
        let entry_bytes = ENTRY_BYTES + other.memory_bytes();
        // There is room for no entry, and then for one.
        for pool_bytes in [0, entry_bytes * 3 / 4] {
            let mut cache = Cache::new(ByteBudget::new(1 << 20).empty_permit(), pool_bytes);
            let (_, unused) = parse(r#""int""#);
            cache.insert(key, Ok(unused));
            cache.insert(other_key, Ok(Arc::clone(&other)));
            assert!(cache.get(key).is_none());

            let mut cache = Cache::new(ByteBudget::new(1 << 20).empty_permit(), pool_bytes);
            cache.insert(key, Ok(Arc::clone(&schema)));
            cache.insert(other_key, Ok(Arc::clone(&other)));
            assert!(Arc::ptr_eq(&cache.get(key).unwrap().unwrap(), &schema));
            assert!(cache.memory.bytes() <= 2 * pool_bytes);
        }
    }
}
