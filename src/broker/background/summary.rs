//! Writes one summary: the metadata, and of each open log its state and its untiered batches.

use std::io;

use crate::broker::partition::Partition;
use crate::broker::registry::PartitionRegistry;
use crate::env::FileSystem;
use crate::log::tiering::LogOwner;
use crate::metadata::{EncodedSnapshot, MetadataStore};
use crate::storage::MetaProperties;
use crate::storage::remote::is_store_error;
use crate::storage::remote::wal::{Section, SummaryWriter};

/// The parts of a broker that a summary describes.
#[derive(Clone, Copy, Debug)]
pub(super) struct SummarySource<'a> {
    pub(super) files: &'a dyn FileSystem,
    pub(super) registry: &'a PartitionRegistry,
    pub(super) metadata: &'a MetadataStore,
}

impl SummarySource<'_> {
    /// Returns the size of the batches in the summary. Blocks.
    pub(super) fn write(
        &self,
        mut writer: SummaryWriter,
        snapshot: &EncodedSnapshot,
    ) -> io::Result<u64> {
        let identity = self.metadata.directory().join(MetaProperties::FILE_NAME);
        writer.add(&Section::Identity(
            &self.files.read(&identity)?.ok_or(io::ErrorKind::NotFound)?,
        ))?;
        let EncodedSnapshot { end, epoch, ref bytes } = *snapshot;
        writer.add(&Section::MetadataSnapshot { end, epoch, bytes })?;
        let mut carried = 0;
        for partition in self.registry.open_partitions() {
            let is_deleted = || self.metadata.image().topic_by_id(partition.topic().id).is_none();
            match write_log(&partition, &mut writer, &mut carried) {
                // A replay ignores the log of a deleted topic. Any other must not be left out.
                Err(error) if !is_store_error(&error) && is_deleted() => {}
                written => written?,
            }
        }
        writer.finish()?;
        Ok(carried)
    }
}

/// Adds the size of the log's untiered batches to `carried`.
fn write_log(
    partition: &Partition,
    writer: &mut SummaryWriter,
    carried: &mut u64,
) -> io::Result<()> {
    // The cleaner's offset is read first, so that it is never ahead of the manifest.
    let cleaned_to = partition.cleaning().cleaned_to();
    let closed = || io::Error::other(format!("{} is offline", partition.name()));
    let export = partition.with_log(|log| log.export()).ok_or_else(closed)??;
    export.read(partition.log_id(), cleaned_to, &mut |section| {
        if let Section::Batches { bytes, .. } = section {
            *carried += bytes.len() as u64;
        }
        Ok(writer.add(section)?)
    })
}
