//! Reads all logs of a cluster, each from the write-ahead log that holds it.

use std::collections::{BTreeMap, HashSet};
use std::io;

use highwater_log::tiering::{Salvaged, salvage};
use highwater_metadata::Image;
use highwater_metadata::etcd::View;
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::{Extent, LogId, Section, SourceWal, WalId};
use highwater_types::PartitionIndex;

/// One write-ahead log after it has been read.
#[derive(Debug)]
pub(super) struct ReadWal {
    pub(super) source: SourceWal,
    pub(super) extent: Extent,
    pub(super) logs: HashSet<LogId>,
    pub(super) salvaged: Salvaged,
}

/// Blocks.
pub(super) fn read_all(
    store: &Store,
    image: &Image,
    view: &View,
    memory_bytes: usize,
    mut visit: impl FnMut(&Section<'_>) -> io::Result<()>,
) -> io::Result<Vec<ReadWal>> {
    let mut logs: BTreeMap<WalId, HashSet<LogId>> = BTreeMap::new();
    for topic in image.topics.values() {
        for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
            let wal = state.source_wal().or_else(|| Some(image.broker(state.leader)?.wal()));
            wal.into_iter()
                .for_each(|wal| _ = logs.entry(wal).or_default().insert((topic.id, index)));
        }
    }
    let read = |(wal, logs): (WalId, HashSet<LogId>)| {
        let key = view.wal(wal);
        let source = SourceWal::find(store, wal, key.summary)?;
        let extent = Extent::WholeLog { confirmed_end: key.confirmed_end, memory_bytes };
        let salvaged = salvage(store, source, extent, &logs, &mut visit)?;
        Ok(ReadWal { source, extent, logs, salvaged })
    };
    logs.into_iter().map(read).collect()
}

impl ReadWal {
    pub(super) fn id(&self) -> WalId {
        self.source.0.wal
    }

    pub(super) fn is_damaged(&self) -> bool {
        !self.salvaged.losses.is_empty()
    }

    /// One line for each loss, sorted by partition.
    pub(super) fn losses(&self, image: &Image) -> Vec<String> {
        let mut logs = Vec::from_iter(&self.salvaged.losses);
        logs.sort_by_key(|((topic, index), _)| (&image.topics_by_id[topic].name, *index));
        let lines = logs.into_iter().flat_map(|(log, losses)| {
            losses.iter().map(|loss| format!("{}: {loss}", name_of(image, *log)))
        });
        lines.collect()
    }
}

pub(super) fn name_of(image: &Image, (topic, index): LogId) -> String {
    format!("{}-{index}", image.topics_by_id[&topic].name)
}
