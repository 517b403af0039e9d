//! Snapshots of the metadata log, and `bootstrap.checkpoint`, which has the same layout.
//!
//! A snapshot consists of batches with offsets from 0 and the snapshot's epoch: a control batch
//! with the header (and the version and voters of a dynamic quorum), data batches, and a control
//! batch with the footer. A file without a footer is incomplete. See Kafka's
//! `RecordsSnapshotWriter` and `MetadataImage.write`.

use std::io;
use std::ops::Range;
use std::path::Path;

use highwater_env::FileSystem;
use highwater_records::scan::{ScanEnd, StoredBatch, scan};
use highwater_types::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, TopicId,
};

use super::batches::{self, BatchWriter};
use super::{SnapshotId, create_segment, write_snapshot_file};
use crate::apply::Replay;
use crate::image::{Image, PartitionState};
use crate::producer_ids::allocated_below;
use crate::records::{
    ControlRecord, FeatureLevel, METADATA_VERSION, MetadataRecord, OpaqueKey, PartitionRecord,
    TopicRecord, Versioned,
};

/// Encodes the snapshot of an image whose last record was written in `epoch` at `last_timestamp`.
pub fn encode(
    image: &Image,
    epoch: LeaderEpoch,
    last_timestamp: Timestamp,
    now: Timestamp,
) -> Vec<u8> {
    let mut writer = BatchWriter::new(Offset::ZERO, epoch, now);
    let mut head =
        vec![ControlRecord::SnapshotHeader { last_contained_log_timestamp: last_timestamp }];
    if image.quorum.kraft_version > 0 {
        head.push(ControlRecord::KraftVersion(image.quorum.kraft_version));
        head.push(ControlRecord::Voters(image.quorum.voters.clone()));
    }
    writer.control(&head);
    let values: Vec<Vec<u8>> = records_of(image).iter().map(Versioned::encode).collect();
    writer.data(&values);
    writer.control(&[ControlRecord::SnapshotFooter]);
    writer.into_bytes()
}

/// Replays a snapshot. The error describes why it is invalid.
pub fn replay(bytes: &[u8], replay: &mut Replay) -> Result<(), String> {
    let mut expected = Offset::ZERO;
    let mut complete = false;
    let mut batches = scan(bytes);
    for (position, batch) in batches.by_ref() {
        let header = batch.header().ok_or_else(|| format!("no batch at byte {position}"))?;
        batch.verify().map_err(|e| format!("at byte {position}: {e}"))?;
        if complete || header.base_offset != expected {
            return Err(format!("the batch at byte {position} is out of sequence"));
        }
        complete = replay_batch(&batch, replay)?;
        expected = header.last_offset().plus(1);
    }
    match batches.ending() {
        Some(ScanEnd::Exhausted) if complete => Ok(()),
        _ => Err(format!("the snapshot is incomplete: it ends at byte {}", batches.position())),
    }
}

/// Replays batches of the log, which must cover exactly `offsets`.
pub fn replay_batches(
    bytes: &[u8],
    offsets: Range<Offset>,
    replay: &mut Replay,
) -> Result<(), String> {
    let mut next = offsets.start;
    for (_, batch) in scan(bytes).take_while(|(_, batch)| batch.verify().is_ok()) {
        if batch.offset_field() != next {
            break;
        }
        replay.set_time(batch.max_timestamp());
        replay_batch(&batch, replay)?;
        next = batch.last_offset().plus(1);
    }
    if next == offsets.end { Ok(()) } else { Err(format!("the batch at offset {next} is missing")) }
}

/// Replays one batch of a log or snapshot. Returns true if it is a snapshot footer.
pub fn replay_batch(batch: &StoredBatch<'_>, replay: &mut Replay) -> Result<bool, String> {
    let is_control = batch.header().is_some_and(|header| header.is_control());
    let mut footer = false;
    for record in batches::records(batch).map_err(|e| e.to_string())? {
        let value = record.value.unwrap_or_default();
        if is_control {
            let record = ControlRecord::decode(record.key.unwrap_or_default(), value)
                .map_err(|e| format!("a control record is malformed: {e}"))?;
            footer |= record == ControlRecord::SnapshotFooter;
            replay.control(record);
        } else {
            let record = Versioned::decode(value).map_err(|e| e.to_string())?.record;
            replay.record(record).map_err(|e| e.to_string())?;
        }
    }
    Ok(footer)
}

/// Returns the records that reproduce `image`, in Kafka's order.
pub fn records_of(image: &Image) -> Vec<Versioned> {
    let mut out = Vec::new();
    let level = image.metadata_version();
    let mut emit = |record: MetadataRecord| out.push(record.at_level(level));
    features(image, &mut emit);
    for broker in image.brokers.values() {
        emit(MetadataRecord::RegisterBroker(broker.as_ref().clone()));
    }
    opaque_records(image, &mut emit, |key| matches!(key, OpaqueKey::Controller(_)));
    topics(image, &mut emit);
    configs(image, &mut emit);
    opaque_records(image, &mut emit, |key| matches!(key, OpaqueKey::Quota(..)));
    if image.next_producer_id > ProducerId::new(0) {
        emit(allocated_below(image.next_producer_id));
    }
    opaque_records(image, &mut emit, |key| {
        matches!(key, OpaqueKey::Acl(_) | OpaqueKey::Scram(..) | OpaqueKey::Token(_))
    });
    out
}

/// `metadata.version` comes first, because it determines how the other records are read.
fn features(image: &Image, emit: &mut impl FnMut(MetadataRecord)) {
    let record =
        |(name, level): (&String, &i16)| FeatureLevel { name: name.clone(), level: *level };
    let (version, others): (Vec<_>, Vec<_>) =
        image.features.iter().map(record).partition(|feature| feature.name == METADATA_VERSION);
    for feature in version.into_iter().chain(others) {
        emit(MetadataRecord::FeatureLevel(feature));
    }
}

fn topics(image: &Image, emit: &mut impl FnMut(MetadataRecord)) {
    for topic in image.sorted_topics() {
        emit(MetadataRecord::Topic(TopicRecord {
            name: topic.name.to_string(),
            topic_id: topic.id,
        }));
        for (index, state) in topic.indexed_partitions() {
            emit(MetadataRecord::Partition(state.to_record(topic.id, index)));
        }
    }
}

fn configs(image: &Image, emit: &mut impl FnMut(MetadataRecord)) {
    let mut resources: Vec<_> = image.configs.iter().collect();
    resources.sort();
    for (resource, overrides) in resources {
        for (name, value) in overrides.iter() {
            emit(resource.config_record(name.clone(), Some(value.clone())));
        }
    }
}

fn opaque_records(
    image: &Image,
    emit: &mut impl FnMut(MetadataRecord),
    which: impl Fn(&OpaqueKey) -> bool,
) {
    for (_, value) in image.opaque.iter().filter(|(key, _)| which(key)) {
        // The image only holds values that have been decoded before.
        if let Ok(record) = Versioned::decode(value) {
            emit(record.record);
        }
    }
}

impl PartitionState {
    pub(crate) fn to_record(
        &self,
        topic_id: TopicId,
        partition: PartitionIndex,
    ) -> PartitionRecord {
        let some = |ids: &Vec<BrokerId>| (!ids.is_empty()).then(|| ids.clone());
        PartitionRecord {
            partition,
            topic_id,
            replicas: self.replicas.clone(),
            isr: self.isr.clone(),
            removing_replicas: self.removing_replicas.clone(),
            adding_replicas: self.adding_replicas.clone(),
            leader: self.leader,
            leader_recovery_state: self.leader_recovery_state,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            directories: self.directories.clone(),
            eligible_leader_replicas: some(&self.eligible_leader_replicas),
            last_known_elr: some(&self.last_known_elr),
        }
    }
}

/// Writes a metadata log that consists of one snapshot. Blocks.
pub fn import(
    files: &dyn FileSystem,
    directory: &Path,
    id: SnapshotId,
    snapshot: &[u8],
) -> io::Result<()> {
    create_segment(files, directory, id.end)?;
    write_snapshot_file(files, directory, id, snapshot)
}
