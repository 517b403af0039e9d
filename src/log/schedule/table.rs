//! A sorted table of index entries: the newest in memory, the others in a few runs on disk (a
//! log-structured merge tree).
//!
//! Entries are never deleted. One whose record is no longer pending is skipped by readers, and
//! dropped by the next merge.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::Env;
use highwater_types::Offset;

use super::offset_set::OffsetSet;
use super::run::{Entry, Run, file_name};

/// The memory of one entry, with its share of a half-filled tree node.
const ENTRY_BYTES: usize = 64;

/// What the entries of a table are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Timers.
    ByDueTime,
    /// The key is the hash of an id, and the value is an offset.
    ById,
}

#[derive(Clone, Debug)]
pub(super) struct Table {
    kind: Kind,
    active: BTreeMap<u128, u128>,
    /// The entries that a checkpoint is writing.
    frozen: Arc<BTreeMap<u128, u128>>,
    /// Oldest and largest first.
    runs: Vec<Arc<Run>>,
}

/// How a checkpoint writes a table.
pub(super) struct Flush<'a> {
    pub(super) env: &'a Env,
    pub(super) directory: &'a Path,
    pub(super) pending: &'a OffsetSet,
    /// The run files in the directory. A move of the partition leaves them behind.
    pub(super) present: &'a [String],
    pub(super) is_cancelled: &'a dyn Fn() -> bool,
}

type Source<'a> = Box<dyn Iterator<Item = io::Result<Entry>> + 'a>;

impl Table {
    pub(super) fn new(kind: Kind) -> Self {
        Self { kind, active: BTreeMap::new(), frozen: Arc::default(), runs: Vec::new() }
    }

    pub(super) fn insert(&mut self, (key, value): Entry) {
        self.active.insert(key, value);
    }

    /// Returns the pending offset that has this key. Blocks.
    pub(super) fn find(&self, key: u128, pending: &OffsetSet) -> io::Result<Option<Offset>> {
        // Only the newest entry of a key can be pending.
        let mut value = self.active.get(&key).or_else(|| self.frozen.get(&key)).copied();
        let mut runs = self.runs.iter().rev();
        while let (None, Some(run)) = (value, runs.next()) {
            value = run.get(key)?;
        }
        let offset = value.map(|value| self.offset_of((key, value)));
        Ok(offset.filter(|offset| pending.contains(*offset)))
    }

    /// Iterates over the entries of pending records, from `key` on. Blocks.
    pub(super) fn scan<'a>(
        &'a self,
        key: u128,
        pending: &'a OffsetSet,
    ) -> impl Iterator<Item = io::Result<Entry>> + 'a {
        self.merge(key, &self.runs, pending)
    }

    /// The entries that no checkpoint has taken yet.
    pub(super) fn unsaved_len(&self) -> usize {
        self.active.len()
    }

    pub(super) fn runs(&self) -> &[Arc<Run>] {
        &self.runs
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let runs: usize = self.runs.iter().map(|run| run.memory_bytes()).sum();
        runs + (self.active.len() + self.frozen.len()) * ENTRY_BYTES
    }

    /// Returns a snapshot to [`Self::flush`]. The previous one must have been installed.
    pub(super) fn freeze(&mut self) -> Self {
        assert!(self.frozen.is_empty(), "one checkpoint is written at a time");
        self.frozen = Arc::new(std::mem::take(&mut self.active));
        self.clone()
    }

    /// Writes the entries in memory to a run, and returns the runs that replace the table. Runs
    /// that are up to twice its size are merged into it, which keeps their number logarithmic. If
    /// most entries are obsolete, all are merged. Blocks.
    pub(super) fn flush(&self, flush: &Flush<'_>) -> io::Result<Vec<Arc<Run>>> {
        let stored: usize = self.runs.iter().map(|run| run.len).sum();
        let has_moved = self.runs.iter().any(|run| !flush.present.contains(&file_name(run.id)));
        let merges_all = has_moved || stored > 2 * flush.pending.len();
        let mut kept = self.runs.len();
        let mut len = self.frozen.len();
        while kept > 0 && (merges_all || self.runs[kept - 1].len <= 2 * len) {
            kept -= 1;
            len += self.runs[kept].len;
        }
        self.runs[kept..].iter().try_for_each(|run| run.pin())?;
        let mut runs = self.runs[..kept].to_vec();
        let entries = self.merge(0, &self.runs[kept..], flush.pending).map(|entry| {
            if (flush.is_cancelled)() { Err(io::ErrorKind::Interrupted.into()) } else { entry }
        });
        let mut entries = entries.peekable();
        if entries.peek().is_some() {
            let filtered = if self.kind == Kind::ById { len.min(flush.pending.len()) } else { 0 };
            let id = flush.env.random.next_u64();
            let run = Run::write(&flush.env.files, flush.directory, id, filtered, entries)?;
            runs.push(Arc::new(run));
        }
        Ok(runs)
    }

    /// Replaces what [`Self::freeze`] took with the result of its flush.
    pub(super) fn install(&mut self, runs: Vec<Arc<Run>>) {
        self.frozen = Arc::default();
        self.runs = runs;
    }

    fn offset_of(&self, (key, value): Entry) -> Offset {
        Offset::new(if self.kind == Kind::ById { value } else { key } as i64)
    }

    /// Merges the entries in memory with `runs`.
    fn merge<'a>(
        &'a self,
        key: u128,
        runs: &'a [Arc<Run>],
        pending: &'a OffsetSet,
    ) -> impl Iterator<Item = io::Result<Entry>> + 'a {
        let in_memory = [&self.active, &*self.frozen].map(|entries| -> Source<'a> {
            Box::new(entries.range(key..).map(|(key, value)| Ok((*key, *value))))
        });
        let on_disk = runs.iter().map(|run| -> Source<'a> { Box::new(run.iter_from(key)) });
        let mut sources: Vec<_> =
            in_memory.into_iter().chain(on_disk).map(Iterator::peekable).collect();
        let merged = std::iter::from_fn(move || {
            // An error has no key, and so comes first.
            let heads = sources.iter_mut().filter_map(|source| {
                let key = source.peek()?.as_ref().ok().map(|entry| entry.0);
                Some((key, source))
            });
            heads.min_by_key(|(key, _)| *key)?.1.next()
        });
        merged.filter(move |entry| {
            !entry.as_ref().is_ok_and(|entry| !pending.contains(self.offset_of(*entry)))
        })
    }
}
