//! Finds the objects of another incarnation's write-ahead log that hold its logs.

use std::io;

use super::format::Visit;
use super::replay::{read_object, read_summary, replay, replay_within};
use super::{newest_summary, summaries};
use crate::remote::Store;
use crate::remote::wal_names::{SummaryId, WalId, number_of};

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
    /// As `WholeLog`, without the objects from `end` on.
    Below { confirmed_end: u64, end: u64, memory_bytes: usize },
}

/// What a write-ahead log had at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    pub summary: SummaryId,
    /// The objects below this number were confirmed.
    pub confirmed_end: u64,
    /// Those from this number on may have been written later.
    pub end: u64,
}

impl Cut {
    /// For a closed log, whose broker may still be storing objects. Blocks.
    pub fn of_listing(
        store: &Store,
        wal: WalId,
        committed: Option<SummaryId>,
        confirmed_end: u64,
    ) -> io::Result<Self> {
        let SourceWal(summary) = SourceWal::find(store, wal, committed)?;
        let objects = store.list(&wal.to_string())?.objects;
        let mut last = objects.iter().filter_map(|name| number_of(name)).max();
        if store.wal_store().is_some() {
            let rows = read_summary(store, summary, &objects, &mut |_| Ok(()))?.rows;
            last = last.max(rows.numbers().max());
        }
        let end = last.map_or(0, |last| last.saturating_add(1)).max(confirmed_end);
        Ok(Self { summary, confirmed_end, end })
    }
}

impl SourceWal {
    /// Takes the newest summary in the store, and none older than `committed`. An uncommitted one
    /// is as complete as any, and using it makes an etcd from a backup harmless. Blocks.
    pub fn find(store: &Store, wal: WalId, committed: Option<SummaryId>) -> io::Result<Self> {
        let newest = newest_summary(store, wal)?.max(committed);
        // A broker commits a summary before it registers, so reading this one reports the loss.
        Ok(Self(newest.unwrap_or(SummaryId { wal, sequence: 1 })))
    }

    /// Returns the same log from the summary before this one, if that still exists. Blocks.
    pub fn earlier(self, store: &Store) -> io::Result<Option<Self>> {
        Ok(summaries(store, self.0.wal)?.filter(|summary| *summary < self.0).max().map(Self))
    }

    /// Returns what [`replay`] does, or 0 for the summary alone. Blocks.
    pub fn read(self, store: &Store, extent: Extent, visit: Visit<'_>) -> io::Result<u64> {
        let Self(summary) = self;
        match extent {
            Extent::Summary => read_object(store, summary.to_string(), visit).map(|_| 0),
            Extent::WholeLog { confirmed_end, memory_bytes } => {
                replay(store, summary, confirmed_end, memory_bytes, visit)
            }
            Extent::Below { confirmed_end, end, memory_bytes } => {
                replay_within(store, summary, confirmed_end..=end, memory_bytes, visit)
            }
        }
    }
}
