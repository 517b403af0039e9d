//! Updates a shared map without copying it.
//!
//! Readers get the image's plain maps, which keeps lookups as cheap as possible. A map held
//! by readers must not change, and copying it for each change would take time proportional to the
//! number of topics. The maps of earlier images are therefore kept as spares, each with the keys
//! that have changed since. Once no reader holds a spare, updating those keys turns it into the
//! next map. The map is copied only if readers hold all spares.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::Arc;

/// The maximum number of spares per map. The oldest is dropped first.
const SPARES_MAX: usize = 4;

/// A spare is dropped when it lags by this many changes plus a quarter of the map's size. By then a
/// full copy costs only a few entries per change.
const STALE_KEYS_MIN: usize = 64;

pub(super) trait Map<K>: Clone {
    fn entry_count(&self) -> usize;
    /// Makes this map equal to `source` at `key`.
    fn copy_entry(&mut self, source: &Self, key: K);
}

macro_rules! impl_map {
    ($map:ident where K: $($bound:ident),*) => {
        impl<K: Clone $(+ $bound)*, V: Clone> Map<K> for $map<K, V> {
            fn entry_count(&self) -> usize {
                self.len()
            }

            fn copy_entry(&mut self, source: &Self, key: K) {
                match source.get(&key) {
                    Some(value) => self.insert(key, value.clone()),
                    None => self.remove(&key),
                };
            }
        }
    };
}

impl_map!(HashMap where K: Eq, Hash);
impl_map!(BTreeMap where K: Ord);

/// Earlier versions of one map. Every change of that map must go through [`SpareMaps::make_mut`].
#[derive(Clone, Debug)]
pub(super) struct SpareMaps<K, M> {
    /// Oldest first.
    spares: Vec<Spare<K, M>>,
}

pub(super) type SpareHashMaps<K, V> = SpareMaps<K, HashMap<K, V>>;

#[derive(Clone, Debug)]
struct Spare<K, M> {
    map: Arc<M>,
    /// The spare equals the current map except at these keys.
    stale_keys: Vec<K>,
}

impl<K, M> Default for SpareMaps<K, M> {
    fn default() -> Self {
        Self { spares: Vec::new() }
    }
}

impl<K: Clone, M: Map<K>> SpareMaps<K, M> {
    /// Like [`Arc::make_mut`], for a caller that changes only the entry of `key`.
    pub(super) fn make_mut<'m>(&mut self, map: &'m mut Arc<M>, key: &K) -> &'m mut M {
        if Arc::get_mut(map).is_none() {
            let next = self.reuse(map).unwrap_or_else(|| Arc::new(M::clone(map)));
            if self.spares.len() == SPARES_MAX {
                self.spares.remove(0);
            }
            self.spares.push(Spare { map: std::mem::replace(map, next), stale_keys: Vec::new() });
        }
        let stale_keys_max = STALE_KEYS_MIN + map.entry_count() / 4;
        self.spares.retain_mut(|spare| {
            spare.stale_keys.push(key.clone());
            spare.stale_keys.len() <= stale_keys_max
        });
        Arc::make_mut(map)
    }

    /// Brings the newest spare that no reader holds up to date with `current`.
    fn reuse(&mut self, current: &M) -> Option<Arc<M>> {
        let free = self.spares.iter_mut().rposition(|spare| Arc::get_mut(&mut spare.map).is_some());
        let Spare { mut map, stale_keys } = self.spares.remove(free?);
        let entries = Arc::make_mut(&mut map);
        stale_keys.into_iter().for_each(|key| entries.copy_entry(current, key));
        assert_eq!(
            entries.entry_count(),
            current.entry_count(),
            "a change of the map was not recorded"
        );
        Some(map)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Each step sets or removes a key; a reader then keeps that version in one of six slots.
        #[test]
        fn published_versions_never_change(
            steps in prop::collection::vec((0..12_u8, any::<Option<u8>>(), 0..9_usize), 0..200),
        ) {
            let mut spares = SpareMaps::default();
            let mut map = Arc::new(HashMap::new());
            let mut model = HashMap::new();
            let mut readers = vec![(Arc::clone(&map), model.clone()); 6];
            for (key, value, reader) in steps {
                for entries in [spares.make_mut(&mut map, &key), &mut model] {
                    match value {
                        Some(value) => entries.insert(key, value),
                        None => entries.remove(&key),
                    };
                }
                prop_assert_eq!(&*map, &model);
                if let Some(reader) = readers.get_mut(reader) {
                    *reader = (Arc::clone(&map), model.clone());
                }
                prop_assert!(readers.iter().all(|(held, expected)| **held == *expected));
            }
        }
    }
}
