//! The steps of a single node that is being turned into a cluster, or was exported from one. It
//! serves no clients.

use std::collections::HashMap;
use std::io;

use highwater_storage::remote::wal::{LogId, SummaryId};
use highwater_types::Offset;

use crate::Broker;

impl Broker {
    /// Opens all logs of a single node, and returns the bytes to upload. Blocks.
    pub fn open_for_migration(&self) -> io::Result<u64> {
        for directory in self.partitions.directories() {
            for closed in self.partitions.unopened(directory) {
                let failed = |error| io::Error::other(format!("{}: {error}", closed.name()));
                closed.ensure_open().map_err(failed)?;
            }
        }
        let partitions = self.partitions.open_partitions();
        Ok(partitions.iter().map(|partition| partition.offsets().view.export_bytes()).sum())
    }

    /// Opens the logs of an export, and checks that recovery has kept all their records. Blocks.
    pub fn open_exported(&self, log_ends: &HashMap<LogId, Offset>) -> io::Result<()> {
        self.open_for_migration()?;
        let open = self.partitions.open_partitions();
        let ends: HashMap<_, _> = open
            .iter()
            .map(|partition| (partition.log_id(), partition.offsets().view.log_end))
            .collect();
        match log_ends.iter().find(|(log, end)| ends.get(log) < Some(end)) {
            Some(((topic, index), end)) => Err(io::Error::other(format!(
                "partition {index} of topic {topic} was restored to offset {end}, but ends before it"
            ))),
            None => Ok(()),
        }
    }

    /// Uploads a single node as the summary `id`, and reports the bytes of each log. Blocks.
    pub fn upload_as_summary(
        &self,
        id: SummaryId,
        progress: &(dyn Fn(u64) + Sync),
    ) -> io::Result<()> {
        self.coordinators.stop_groups();
        self.coordinators.stop_transactions();
        self.coordinators.stop_share_state();
        self.background.upload_as_summary(id, progress)
    }
}
