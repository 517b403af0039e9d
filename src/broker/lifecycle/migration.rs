//! The steps of a single node that is being turned into a cluster, or was exported from one. It
//! serves no clients, and runs neither retention nor the cleaner.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use highwater_broker_cluster::write_logs;
use highwater_broker_partitions::background::Schedulers;
use highwater_broker_partitions::partition::Partition;
use highwater_env as env;
use highwater_log::compaction::unfinished_round_end;
use highwater_log::tiering::LogOwner;
use highwater_metadata::EncodedSnapshot;
use highwater_storage::remote::StoreError;
use highwater_storage::remote::wal::{LogId, Section, SummaryId, SummaryWriter};
use highwater_types::Offset;

use crate::Broker;

/// Coordinators and schedulers finish what they had begun, which may change logs for a moment.
const ATTEMPTS_MAX: usize = 20;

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
        partitions.iter().try_for_each(|partition| self.adopt_gap_mark(partition))?;
        Ok(partitions.iter().map(|partition| partition.offsets().view.export_bytes()).sum())
    }

    /// In a cluster, only the cleaner's offset explains the gaps in a log that is not compacted. A
    /// mirror has marked those of its source in the directory.
    fn adopt_gap_mark(&self, partition: &Partition) -> io::Result<()> {
        if partition.topic().policy().settings.cleanup_policy.compact {
            return Ok(());
        }
        let view = partition.offsets().view;
        let mark = unfinished_round_end(self.env.files.as_ref(), &partition.path())?;
        let mark = mark.map(|end| end.min(view.log_end)).filter(|end| *end > view.log_start);
        if let Some(end) = mark.max(partition.cleaning().cleaned_to()) {
            partition.cleaning().set_cleaned_to(end);
        }
        Ok(())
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

    /// Uploads a single node, all of whose logs are open, as the summary `id`. Reports the size of
    /// each uploaded log to `progress`. Blocks.
    pub fn upload_as_summary(
        &self,
        id: SummaryId,
        progress: &(dyn Fn(u64) + Sync),
    ) -> io::Result<()> {
        self.coordinators.stop();
        let storage = self.partitions.remote_storage().ok_or(StoreError::NotConfigured)?;
        self.schedules.close();
        let upload = |partition: Arc<Partition>| {
            let bytes = partition.offsets().view.export_bytes();
            let uploaded = self.upload_all(&partition).map(|()| progress(bytes));
            uploaded.map_err(|error| io::Error::other(format!("{}: {error}", partition.name())))
        };
        let uploaded = env::map_parallel(
            "migrate",
            storage.uploads_max(),
            self.partitions.open_partitions(),
            upload,
        );
        let uploaded = uploaded.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        uploaded.into_iter().collect::<io::Result<()>>()?;

        let registry = &*self.partitions;
        let metadata = &*self.metadata;
        for _ in 0..ATTEMPTS_MAX {
            // The logs are read one after the other, so none may change meanwhile.
            let before = self.sum_of_log_end_offsets();
            let mut writer = SummaryWriter::new(storage, id, 0);
            let EncodedSnapshot { end, epoch, bytes } = metadata.snapshot();
            writer.add(&Section::MetadataSnapshot { end, epoch, bytes: &bytes })?;
            write_logs(registry.open_partitions(), metadata, &mut |section| {
                Ok(writer.add(section)?)
            })?;
            writer.finish()?;
            if self.sum_of_log_end_offsets() == before {
                return Ok(());
            }
        }
        Err(io::Error::other("the logs keep changing"))
    }

    fn sum_of_log_end_offsets(&self) -> i64 {
        let partitions = self.partitions.open_partitions();
        partitions.iter().map(|partition| partition.offsets().view.log_end.get()).sum()
    }

    fn upload_all(&self, partition: &Arc<Partition>) -> io::Result<()> {
        let now = self.env.clock.wall();
        let sealed =
            partition.with_log(|log| log.seal_active_segment(now).and_then(|()| log.sync()));
        sealed.ok_or_else(|| io::Error::other("the partition is offline"))??;
        let tiering = self.background.tiering().ok_or(StoreError::NotConfigured)?;
        tiering.upload_sealed(partition).map_err(io::Error::other)
    }
}
