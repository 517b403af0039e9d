//! A persistent radix tree that maps byte strings to lists of values.
//!
//! A clone shares all nodes. A change copies only the nodes on the path to its key, so readers of
//! earlier versions need no lock. Changes and drops recurse once per byte of a key at most, so
//! callers must bound the length of keys.

use std::sync::Arc;

use smallvec::SmallVec;

/// A tree is its root node.
#[derive(Clone, Debug)]
pub(super) struct PrefixTree<T> {
    /// The bytes between the parent's key and this node's.
    label: SmallVec<[u8; 16]>,
    values: Vec<T>,
    /// Sorted by the first byte of the label, which is repeated here to save a cache miss.
    children: Vec<(u8, Arc<Self>)>,
}

impl<T> Default for PrefixTree<T> {
    fn default() -> Self {
        Self { label: SmallVec::new(), values: Vec::new(), children: Vec::new() }
    }
}

impl<T: Clone> PrefixTree<T> {
    /// The values of `key` and of all its prefixes, shortest key first.
    pub(super) fn along<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = &'a T> {
        let path = std::iter::successors(Some((self, key)), |(node, rest)| {
            let child = node.child(*rest.first()?)?;
            Some((child, rest.strip_prefix(&child.label[..])?))
        });
        path.flat_map(|(node, _)| &node.values)
    }

    /// The values of all keys that begin with `prefix`, in the order of the keys.
    pub(super) fn below<'a>(&'a self, prefix: &[u8]) -> impl Iterator<Item = &'a T> + use<'a, T> {
        let mut pending: Vec<&Self> = self.subtree(prefix).into_iter().collect();
        let nodes = std::iter::from_fn(move || {
            let node = pending.pop()?;
            pending.extend(node.children.iter().rev().map(|(_, child)| &**child));
            Some(node)
        });
        nodes.flat_map(|node| &node.values)
    }

    /// Changes the values of `key`. A key without values takes no memory.
    pub(super) fn update(&mut self, key: &[u8], change: impl FnOnce(&mut Vec<T>)) {
        let Some(&first) = key.first() else {
            change(&mut self.values);
            return self.values.shrink_to_fit();
        };
        let position = self.position(first).unwrap_or_else(|position| {
            let leaf = Self { label: key.into(), ..Self::default() };
            self.children.insert(position, (first, Arc::new(leaf)));
            position
        });
        let child = Arc::make_mut(&mut self.children[position].1);
        let common = child.label.iter().zip(key).take_while(|(a, b)| a == b).count();
        if common < child.label.len() {
            child.split(common);
        }
        child.update(&key[common..], change);
        match (child.values.len(), child.children.len()) {
            (0, 0) => drop(self.children.remove(position)),
            (0, 1) => child.merge_with_only_child(),
            _ => {}
        }
    }

    fn subtree(&self, mut prefix: &[u8]) -> Option<&Self> {
        let mut node = self;
        while let Some(&first) = prefix.first() {
            node = node.child(first)?;
            if node.label.starts_with(prefix) {
                break;
            }
            prefix = prefix.strip_prefix(&node.label[..])?;
        }
        Some(node)
    }

    fn child(&self, first: u8) -> Option<&Self> {
        Some(&self.children[self.position(first).ok()?].1)
    }

    fn position(&self, first: u8) -> Result<usize, usize> {
        self.children.binary_search_by_key(&first, |(first, _)| *first)
    }

    /// Keeps the first `len` bytes of the label, and moves everything else to a new child.
    fn split(&mut self, len: usize) {
        let mut lower = std::mem::take(self);
        self.label = lower.label.drain(..len).collect();
        self.children = vec![(lower.label[0], Arc::new(lower))];
    }

    fn merge_with_only_child(&mut self) {
        let (_, child) = self.children.remove(0);
        let Self { label, values, children } = Arc::unwrap_or_clone(child);
        self.label.extend(label);
        self.values = values;
        self.children = children;
    }
}
