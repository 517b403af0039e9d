//! The steps of a single node that is being turned into a cluster, and serves no clients.

use std::io;

use crate::broker::Broker;
use crate::storage::remote::wal::SummaryId;

impl Broker {
    /// Opens all logs of a single node, and returns the bytes to upload. Blocks.
    pub(crate) fn open_for_migration(&self) -> io::Result<u64> {
        for directory in self.partitions.directories() {
            for closed in self.partitions.unopened(directory) {
                let failed = |error| io::Error::other(format!("{}: {error}", closed.name()));
                closed.open().map_err(failed)?;
            }
        }
        let partitions = self.partitions.open_partitions();
        Ok(partitions.iter().map(|it| it.offsets().view.export_bytes()).sum())
    }

    /// Uploads a single node as the summary `id`, and reports the bytes of each log. Blocks.
    pub(crate) fn upload_as_summary(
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
