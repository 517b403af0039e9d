//! Dumps snapshots, checkpoints and the other small files with the broker's own decoders.

use std::error::Error;
use std::io;
use std::path::Path;

use highwater_env::{FileSystem, OpenMode};
use highwater_records::format::{leader_epochs, partition_metadata, producer_snapshot};
use highwater_storage::{CleanShutdown, MetaProperties, checkpoint_file};
use highwater_types::{Offset, TopicPartition};
use serde_json::Value;

use super::DumpError;
use super::output::{Entry, Output};
use super::paths::{DumpFile, FileKind};

/// No valid file of these types is larger. A producer snapshot of this size would hold 5 million
/// producers.
const BYTES_MAX: u64 = 256 * 1024 * 1024;

pub(super) fn dump(
    files: &dyn FileSystem,
    found: &DumpFile,
    output: &mut Output<'_>,
) -> Result<(), DumpError> {
    let len = file_len(files, &found.path).map_err(DumpError::Read)?;
    output.header(Entry::new("file").with("type", name(found.kind)).with("bytes", len))?;
    if found.kind == FileKind::Unknown {
        return Ok(());
    }
    if len > BYTES_MAX {
        return Ok(output.problem(None, "the file is too large for its type")?);
    }
    let bytes =
        files.read(&found.path).and_then(|bytes| bytes.ok_or(io::ErrorKind::NotFound.into()));
    let bytes = bytes.map_err(DumpError::Read)?;
    match entries(found.kind, &bytes) {
        Ok(entries) => entries.iter().try_for_each(|entry| output.entry(entry))?,
        Err(damage) => output.problem(None, &damage.to_string())?,
    }
    Ok(())
}

fn file_len(files: &dyn FileSystem, path: &Path) -> io::Result<u64> {
    files.open(path, OpenMode::ReadOnly)?.len()
}

fn name(kind: FileKind) -> &'static str {
    match kind {
        FileKind::ProducerSnapshot => "producer snapshot",
        FileKind::LeaderEpochs => "leader epochs",
        FileKind::PartitionMetadata => "partition metadata",
        FileKind::OffsetCheckpoint => "offset checkpoint",
        FileKind::MetaProperties => "identity of the directory",
        FileKind::CleanShutdown => "mark of a clean stop",
        FileKind::QuorumState => "quorum state",
        FileKind::Log(_)
        | FileKind::MetadataSnapshot
        | FileKind::OffsetIndex(_)
        | FileKind::TimeIndex(_)
        | FileKind::TxnIndex(_)
        | FileKind::Unknown => "unknown",
    }
}

fn entries(kind: FileKind, bytes: &[u8]) -> Result<Vec<Entry>, Box<dyn Error>> {
    match kind {
        FileKind::ProducerSnapshot => {
            Ok(producer_snapshot::decode(bytes)?.iter().map(producer_entry).collect())
        }
        FileKind::LeaderEpochs => {
            Ok(leader_epochs::decode(bytes)?.iter().map(epoch_entry).collect())
        }
        FileKind::PartitionMetadata => {
            let id = partition_metadata::decode(bytes)?;
            Ok(vec![Entry::new("partition").with("topicId", id.to_string())])
        }
        FileKind::OffsetCheckpoint => {
            Ok(checkpoint_file::decode_offsets(bytes)?.iter().map(offset_entry).collect())
        }
        FileKind::MetaProperties => Ok(vec![identity_entry(MetaProperties::decode(bytes)?)]),
        FileKind::CleanShutdown => {
            let epoch = CleanShutdown::decode(bytes).broker_epoch;
            Ok(vec![Entry::new("stop").with("brokerEpoch", epoch)])
        }
        // It is one JSON object, which is shown as it is.
        FileKind::QuorumState => {
            Ok(vec![Entry::new("quorum").with("state", serde_json::from_slice::<Value>(bytes)?)])
        }
        FileKind::Log(_)
        | FileKind::MetadataSnapshot
        | FileKind::OffsetIndex(_)
        | FileKind::TimeIndex(_)
        | FileKind::TxnIndex(_)
        | FileKind::Unknown => Ok(Vec::new()),
    }
}

fn producer_entry(producer: &producer_snapshot::ProducerEntry) -> Entry {
    let transaction = producer.transaction_first_offset.map(|offset| offset.get());
    Entry::new("producer")
        .with("producerId", producer.producer_id.get())
        .with("producerEpoch", producer.producer_epoch.get())
        .with("lastSequence", producer.last_sequence)
        .with("lastOffset", producer.last_offset.get())
        .with("offsetDelta", producer.offset_delta)
        .time("timestamp", producer.timestamp)
        .with_non_default("coordinatorEpoch", producer.coordinator_epoch, -1)
        .with_non_default("transactionFirstOffset", transaction, None::<i64>)
}

fn epoch_entry(epoch: &leader_epochs::EpochStart) -> Entry {
    Entry::new("epoch").with("epoch", epoch.epoch.get()).with("startOffset", epoch.start.get())
}

fn offset_entry((partition, offset): (&TopicPartition, &Offset)) -> Entry {
    Entry::new("offset")
        .with("topic", partition.topic.as_str())
        .with("partition", partition.partition.get())
        .with("offset", offset.get())
}

fn identity_entry(identity: MetaProperties) -> Entry {
    Entry::new("directory")
        .with("clusterId", identity.cluster_id)
        .with("nodeId", identity.node_id.get())
        .with("directoryId", identity.directory_id.map(|id| id.to_string()))
}
