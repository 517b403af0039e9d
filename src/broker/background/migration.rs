//! Uploads everything that a single node has, as the first summary of a cluster. The broker serves
//! no clients, and runs neither retention nor the cleaner.

use std::io;
use std::sync::Arc;

use super::Background;
use super::summary::SummarySource;
use crate::broker::partition::Partition;
use crate::env;
use crate::log::tiering::LogOwner;
use crate::metadata::DirectoryAssignment;
use crate::storage::remote::StoreError;
use crate::storage::remote::wal::{SummaryId, SummaryWriter};
use crate::types::PartitionIndex;

/// Coordinators and schedulers finish what they had begun, which may change logs for a moment.
const ATTEMPTS_MAX: usize = 20;

impl Background {
    /// Every log must be open. Reports the size of each uploaded log to `progress`. Blocks.
    pub(in crate::broker) fn upload_as_summary(
        &self,
        id: SummaryId,
        progress: &(dyn Fn(u64) + Sync),
    ) -> io::Result<()> {
        let storage = self.partitions.remote_storage().ok_or(StoreError::NotConfigured)?;
        self.schedules.close();
        self.assign_one_directory()?;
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

        let (files, registry, metadata) = (&*self.env.files, &*self.partitions, &*self.metadata);
        let records = || -> i64 {
            registry.open_partitions().iter().map(|it| it.offsets().view.log_end.get()).sum()
        };
        for _ in 0..ATTEMPTS_MAX {
            // The logs are read one after the other, so none may change meanwhile.
            let (before, writer) = (records(), SummaryWriter::new(storage, id, 0));
            SummarySource { files, registry, metadata }.write(writer, &metadata.snapshot()?)?;
            if records() == before {
                return Ok(());
            }
        }
        Err(io::Error::other("the logs keep changing"))
    }

    /// A broker of a cluster has one directory, with the id of the metadata directory.
    fn assign_one_directory(&self) -> io::Result<()> {
        let (image, directory) = (self.metadata.image(), self.metadata.directory_id());
        let mut assignments = Vec::new();
        for topic in image.topics.values() {
            let indexed = (0..).map(PartitionIndex::new).zip(&topic.partitions);
            let elsewhere = indexed.filter(|(_, state)| {
                state.directory_of(self.settings.node_id).is_some_and(|id| id != directory)
            });
            assignments.extend(elsewhere.map(|(partition, _)| DirectoryAssignment {
                topic: topic.id,
                partition,
                directory,
            }));
        }
        self.metadata.assign_directories(assignments).map_err(io::Error::other)
    }

    fn upload_all(&self, partition: &Arc<Partition>) -> io::Result<()> {
        let now = self.env.clock.wall();
        let sealed = partition.with_log(|log| log.roll_for_upload(now).and_then(|()| log.sync()));
        sealed.ok_or_else(|| io::Error::other("the partition is offline"))??;
        let tiering = self.tiering.as_ref().ok_or(StoreError::NotConfigured)?;
        tiering.upload_sealed(partition).map_err(io::Error::other)
    }
}
