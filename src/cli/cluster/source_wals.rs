//! Reads all logs of a cluster, each from the write-ahead log that holds it.

use std::collections::{BTreeMap, HashSet};
use std::io;

use highwater_metadata::Image;
use highwater_metadata::etcd::View;
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::{Extent, LogId, Section, SourceWal, WalId};
use highwater_types::PartitionIndex;

/// Returns the summaries from which it has read. Blocks.
pub(super) fn read_all(
    store: &Store,
    image: &Image,
    view: &View,
    memory_bytes: usize,
    mut visit: impl FnMut(&Section<'_>) -> io::Result<()>,
) -> io::Result<Vec<SourceWal>> {
    let mut logs: BTreeMap<WalId, HashSet<LogId>> = BTreeMap::new();
    for topic in image.topics.values() {
        for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
            let wal = state.source_wal().or_else(|| Some(image.broker(state.leader)?.wal()));
            wal.into_iter()
                .for_each(|wal| _ = logs.entry(wal).or_default().insert((topic.id, index)));
        }
    }
    let read = |(wal, wanted): (WalId, HashSet<LogId>)| {
        let source_wal = SourceWal::find(store, wal, view.wal(wal).summary)?;
        source_wal.read(
            store,
            Extent::WholeLog { confirmed_end: view.wal(wal).confirmed_end, memory_bytes },
            |log| wanted.contains(&log),
            &mut visit,
        )?;
        Ok(source_wal)
    };
    logs.into_iter().map(read).collect()
}
