//! Reads logs out of the write-ahead log of another incarnation.

use std::io;

use super::format::{LogId, Section, damaged};
use super::names::{SummaryId, WalId};
use super::replay::{read_object, replay};
use crate::remote::{Store, StoreError};

/// A write-ahead log, and the summary from which it is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceWal(pub SummaryId);

/// How much of a source WAL holds the wanted logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// For logs that were released.
    Summary,
    WholeLog {
        /// The log has at least the objects below this number.
        confirmed_end: u64,
        /// About the most bytes of downloads in progress.
        memory_bytes: usize,
    },
}

impl SourceWal {
    /// Takes the newest summary in the store, and none older than `committed`. An uncommitted one
    /// is as complete as any, and using it makes an etcd from a backup harmless. Blocks.
    pub fn find(store: &Store, wal: WalId, committed: Option<SummaryId>) -> io::Result<Self> {
        let newest = newest_summary(store, wal)?.max(committed);
        // A broker commits a summary before it registers.
        newest.map(Self).ok_or_else(|| damaged(&format!("{wal}/summary-*"), "it does not exist"))
    }

    /// Calls `visit` for the sections of the wanted logs. Blocks.
    pub fn read(
        self,
        store: &Store,
        extent: Extent,
        is_wanted: impl Fn(LogId) -> bool,
        mut visit: impl FnMut(&Section<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let Self(summary) = self;
        let mut filter = |section: Section<'_>| match section.log() {
            Some(log) if is_wanted(log) => visit(&section),
            _ => Ok(()),
        };
        match extent {
            Extent::Summary => read_object(store, summary.to_string(), &mut filter).map(drop),
            Extent::WholeLog { confirmed_end, memory_bytes } => {
                replay(store, summary, confirmed_end, memory_bytes, &mut filter)
            }
        }
    }
}

/// Blocks.
pub fn newest_summary(store: &Store, wal: WalId) -> Result<Option<SummaryId>, StoreError> {
    let objects = store.list(&wal.to_string())?.objects;
    Ok(objects.iter().filter_map(|name| SummaryId::parse(name)).max())
}
