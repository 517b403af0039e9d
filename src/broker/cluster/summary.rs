//! Writes the state and the untiered batches of logs, for a summary or for their next leader.

use std::io;
use std::sync::Arc;

use highwater_broker_partitions::partition::Partition;
use highwater_metadata::MetadataStore;
use highwater_storage::remote::is_store_error;
use highwater_storage::remote::wal::Section;

pub(crate) type Write<'a> = &'a mut dyn FnMut(&Section<'_>) -> io::Result<()>;

/// Blocks.
pub fn write_logs(
    partitions: impl IntoIterator<Item = Arc<Partition>>,
    metadata: &MetadataStore,
    write: Write<'_>,
) -> io::Result<()> {
    for partition in partitions {
        let is_deleted = || metadata.image().topic_by_id(partition.topic().id).is_none();
        match write_log(&partition, write) {
            // A replay ignores the log of a deleted topic. Any other must not be left out.
            Err(error) if !is_store_error(&error) && is_deleted() => {}
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(io::Error::new(error.kind(), format!("{}: {error}", partition.name())));
            }
            written => written?,
        }
    }
    Ok(())
}

fn write_log(partition: &Partition, write: Write<'_>) -> io::Result<()> {
    // The cleaner's offset is read first, so that it is never ahead of the manifest.
    let cleaned_to = partition.cleaning().cleaned_to();
    let appender = partition.lock();
    if partition.is_offline() || partition.is_retired() && !partition.is_released() {
        return Err(io::Error::other(format!("{} is offline", partition.name())));
    }
    let export = appender.log.export()?;
    drop(appender);
    export.read(partition.log_id(), cleaned_to, write)
}
