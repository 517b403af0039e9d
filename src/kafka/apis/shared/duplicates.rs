//! Removing duplicates from a request. An item that occurs twice gets one result, at the position
//! of its first occurrence.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;

/// Keeps only the first item for each key.
pub(crate) fn remove<T, K: Eq + Hash>(items: &mut Vec<T>, key: impl Fn(&T) -> K) {
    if items.len() > 1 {
        let mut seen = HashSet::new();
        items.retain(|item| seen.insert(key(item)));
    }
}

/// Merges items with equal keys: `join` folds each later item into the first.
pub(crate) fn merge<T, K: Eq + Hash>(
    items: &mut Vec<T>,
    key: impl Fn(&T) -> K,
    mut join: impl FnMut(&mut T, T),
) {
    if items.len() < 2 {
        return;
    }
    let mut positions = HashMap::new();
    for item in std::mem::take(items) {
        let position = *positions.entry(key(&item)).or_insert(items.len());
        match items.get_mut(position) {
            Some(first) => join(first, item),
            None => items.push(item),
        }
    }
}

/// Merges duplicate topics, and duplicate partitions within them. The last entry for a partition
/// wins.
pub(crate) fn merge_topics<T, P, K: Eq + Hash, Q: Eq + Hash>(
    topics: &mut Vec<T>,
    topic_key: impl Fn(&T) -> K,
    partitions: impl Fn(&mut T) -> &mut Vec<P>,
    partition_key: impl Fn(&P) -> Q,
) {
    merge(topics, topic_key, |first, mut later| partitions(first).append(partitions(&mut later)));
    for topic in topics {
        merge(partitions(topic), &partition_key, |first, later| *first = later);
    }
}
