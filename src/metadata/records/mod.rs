//! Kafka's metadata records (`metadata/src/main/resources/common/metadata/*.json`).
//!
//! A record's value is a frame of three unsigned varints (frame version 1, type, version) followed
//! by the body in the flexible encoding. Records that the image interprets have a struct. The
//! others (ACLs, credentials, quotas, tokens, controllers) are preserved as bytes under their
//! replacement key, so that a snapshot loses nothing.

pub(super) mod acls;
mod brokers;
mod control;
mod opaque;
pub(super) mod quotas;
pub mod scram;
#[cfg(test)]
mod tests;
pub(super) mod tokens;
mod versions;

use highwater_types::wire::{
    NoneAs, NoneIfNegative, StructReader, StructWriter, Wire, WireError, wire_structs,
};
use highwater_types::{BrokerId, DirectoryId, LeaderEpoch, PartitionIndex, ProducerId, TopicId};

pub use brokers::{
    BrokerRegistrationChange, Endpoint, FencedChange, RegisterBroker, SupportedFeature,
    UnregisterBroker,
};
pub use control::{ControlRecord, Voter};
pub use opaque::{OpaqueChange, OpaqueKey};
pub use versions::{
    FORMAT_LEVEL, OLDEST_LEVEL, cidr_acls_supported, directories_supported, newest_level_of,
    scram_supported, transactions_supported,
};
pub(crate) use versions::{
    controller_unregistration_supported, records_changed_between, tokens_supported,
};

/// The number of producer ids allocated at a time, as in Kafka.
pub(crate) const PRODUCER_ID_BLOCK: i64 = 1000;

/// The feature that determines which records and versions the log may contain.
pub const METADATA_VERSION: &str = "metadata.version";

const FRAME_VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataRecord {
    /// Type 0.
    RegisterBroker(RegisterBroker),
    /// Type 1.
    UnregisterBroker(UnregisterBroker),
    /// Type 2.
    Topic(TopicRecord),
    /// Type 3.
    Partition(PartitionRecord),
    /// Type 4.
    Config(ConfigRecord),
    /// Type 5.
    PartitionChange(PartitionChange),
    /// Types 7 and 8, written before Kafka 3.3 and superseded by type 17.
    Fence(FencedChange),
    /// Type 9.
    RemoveTopic(TopicId),
    /// Type 12.
    FeatureLevel(FeatureLevel),
    /// Type 15.
    ProducerIds(ProducerIds),
    /// Type 17.
    BrokerRegistrationChange(BrokerRegistrationChange),
    /// Type 20.
    NoOp,
    /// Type 23: the following records take effect at the end of the transaction.
    BeginTransaction { name: Option<String> },
    /// Type 24.
    EndTransaction,
    /// Type 25: discards the open transaction.
    AbortTransaction { reason: Option<String> },
    /// Type 28; the empty name means all topics.
    ClearElr { topic: String },
    /// Any other type, which is preserved but not interpreted.
    Opaque(OpaqueChange),
}

wire_structs! {
    /// Sets or, without a value, deletes a config.
    struct ConfigRecord {
        /// 2 topic, 4 broker, 16 client metrics, 32 group.
        resource_type: i8,
        /// Empty for the cluster-wide default.
        resource_name: String,
        name: String,
        value: Option<String>,
    }

    /// Finalizes a feature level. Level 0 removes the feature.
    struct FeatureLevel {
        name: String,
        level: i16,
    }

    /// Marks the producer ids below `next_producer_id` as allocated.
    #[derive(Copy)]
    struct ProducerIds {
        broker_id: BrokerId,
        broker_epoch: i64,
        next_producer_id: ProducerId,
    }

    /// The name with which a transaction begins, or the reason for which it is aborted.
    struct TransactionNote {} tagged {
        0 => text: Option<String>,
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Versioned {
    pub version: u32,
    pub record: MetadataRecord,
}

/// A value that this release cannot decode as a metadata record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("frame version {0} is unknown")]
    Frame(u32),
    /// A record type or version of a newer Kafka.
    #[error("record type {kind} version {version} is unknown, a newer Kafka wrote it")]
    Unknown { kind: u32, version: u32 },
    #[error("a record of type {kind} version {version} is malformed: {source}")]
    Malformed { kind: u32, version: u32, source: WireError },
    #[error("{0} bytes follow a record")]
    Trailing(usize),
}

impl Versioned {
    /// Decodes a record value. Never panics, and allocates at most a small multiple of the size of
    /// `value`.
    pub fn decode(value: &[u8]) -> Result<Self, RecordError> {
        let mut reader = StructReader::new(value);
        let frame = reader.unsigned_varint().map_err(malformed(0, 0))?;
        if frame != FRAME_VERSION {
            return Err(RecordError::Frame(frame));
        }
        let kind = reader.unsigned_varint().map_err(malformed(0, 0))?;
        let version = reader.unsigned_varint().map_err(malformed(kind, 0))?;
        if version > newest_version(kind).ok_or(RecordError::Unknown { kind, version })? {
            return Err(RecordError::Unknown { kind, version });
        }
        let record = decode_body(kind, schema_version(version), value, &mut reader)
            .map_err(malformed(kind, version))?;
        match reader.rest().len() {
            0 => Ok(Self { version, record }),
            trailing => Err(RecordError::Trailing(trailing)),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        if let MetadataRecord::Opaque(opaque) = &self.record {
            return opaque.value.to_vec();
        }
        let mut writer = start_frame(kind_of(&self.record), self.version);
        encode_body(&self.record, schema_version(self.version), &mut writer);
        writer.into_bytes()
    }
}

fn malformed(kind: u32, version: u32) -> impl FnOnce(WireError) -> RecordError {
    move |source| RecordError::Malformed { kind, version, source }
}

fn schema_version(version: u32) -> i16 {
    i16::try_from(version).unwrap_or(i16::MAX)
}

/// Returns a writer for the body of a record.
fn start_frame(kind: u32, version: u32) -> StructWriter {
    let mut writer = StructWriter::default();
    for number in [FRAME_VERSION, kind, version] {
        writer.unsigned_varint(number);
    }
    writer
}

/// Returns a reader for the body of a record.
fn skip_frame(value: &[u8]) -> Result<StructReader<'_>, WireError> {
    let mut reader = StructReader::new(value);
    for _ in ["frame version", "type", "version"] {
        reader.unsigned_varint()?;
    }
    Ok(reader)
}

/// Newest version of each schema as of Kafka 4.4.
fn newest_version(kind: u32) -> Option<u32> {
    match kind {
        0 => Some(4),
        3 | 5 => Some(2),
        17 => Some(3),
        1 | 2 | 4 | 7..=12 | 14 | 15 | 18..=29 => Some(0),
        _ => None,
    }
}

fn kind_of(record: &MetadataRecord) -> u32 {
    match record {
        MetadataRecord::RegisterBroker(_) => 0,
        MetadataRecord::UnregisterBroker(_) => 1,
        MetadataRecord::Topic(_) => 2,
        MetadataRecord::Partition(_) => 3,
        MetadataRecord::Config(_) => 4,
        MetadataRecord::PartitionChange(_) => 5,
        MetadataRecord::Fence(change) if change.fenced => 7,
        MetadataRecord::Fence(_) => 8,
        MetadataRecord::RemoveTopic(_) => 9,
        MetadataRecord::FeatureLevel(_) => 12,
        MetadataRecord::ProducerIds(_) => 15,
        MetadataRecord::BrokerRegistrationChange(_) => 17,
        MetadataRecord::NoOp => 20,
        MetadataRecord::BeginTransaction { .. } => 23,
        MetadataRecord::EndTransaction => 24,
        MetadataRecord::AbortTransaction { .. } => 25,
        MetadataRecord::ClearElr { .. } => 28,
        MetadataRecord::Opaque(opaque) => opaque.kind,
    }
}

fn decode_body(
    kind: u32,
    version: i16,
    value: &[u8],
    r: &mut StructReader<'_>,
) -> Result<MetadataRecord, WireError> {
    Ok(match kind {
        0 => MetadataRecord::RegisterBroker(Wire::read(r, version)?),
        1 => MetadataRecord::UnregisterBroker(Wire::read(r, version)?),
        2 => MetadataRecord::Topic(Wire::read(r, version)?),
        3 => MetadataRecord::Partition(Wire::read(r, version)?),
        4 => MetadataRecord::Config(Wire::read(r, version)?),
        5 => MetadataRecord::PartitionChange(Wire::read(r, version)?),
        7 | 8 => {
            let (broker_id, broker_epoch) = Wire::read(r, version)?;
            MetadataRecord::Fence(FencedChange { broker_id, broker_epoch, fenced: kind == 7 })
        }
        9 => MetadataRecord::RemoveTopic(single_field(r, StructReader::uuid)?),
        12 => MetadataRecord::FeatureLevel(Wire::read(r, version)?),
        15 => MetadataRecord::ProducerIds(Wire::read(r, version)?),
        17 => MetadataRecord::BrokerRegistrationChange(Wire::read(r, version)?),
        20 => single_field(r, |_| Ok(MetadataRecord::NoOp))?,
        23 => MetadataRecord::BeginTransaction { name: TransactionNote::read(r, version)?.text },
        24 => single_field(r, |_| Ok(MetadataRecord::EndTransaction))?,
        25 => MetadataRecord::AbortTransaction { reason: TransactionNote::read(r, version)?.text },
        28 => MetadataRecord::ClearElr { topic: single_field(r, StructReader::string)? },
        _ => MetadataRecord::Opaque(OpaqueChange::decode(kind, value, r)?),
    })
}

fn encode_body(record: &MetadataRecord, version: i16, w: &mut StructWriter) {
    match record {
        MetadataRecord::RegisterBroker(record) => record.write(w, version),
        MetadataRecord::UnregisterBroker(record) => record.write(w, version),
        MetadataRecord::Topic(record) => record.write(w, version),
        MetadataRecord::Partition(record) => record.write(w, version),
        MetadataRecord::Config(record) => record.write(w, version),
        MetadataRecord::PartitionChange(record) => record.write(w, version),
        MetadataRecord::Fence(record) => (record.broker_id, record.broker_epoch).write(w, version),
        MetadataRecord::RemoveTopic(id) => {
            w.uuid(*id);
            w.no_tags();
        }
        MetadataRecord::FeatureLevel(record) => record.write(w, version),
        MetadataRecord::ProducerIds(record) => record.write(w, version),
        MetadataRecord::BrokerRegistrationChange(record) => record.write(w, version),
        MetadataRecord::NoOp | MetadataRecord::EndTransaction => w.no_tags(),
        MetadataRecord::BeginTransaction { name: text }
        | MetadataRecord::AbortTransaction { reason: text } => {
            TransactionNote { text: text.clone() }.write(w, version);
        }
        MetadataRecord::ClearElr { topic } => {
            w.string(topic);
            w.no_tags();
        }
        // `Versioned::encode` copies these verbatim.
        MetadataRecord::Opaque(_) => {}
    }
}

fn single_field<'a, T>(
    r: &mut StructReader<'a>,
    field: impl FnOnce(&mut StructReader<'a>) -> Result<T, WireError>,
) -> Result<T, WireError> {
    let value = field(r)?;
    r.no_tags()?;
    Ok(value)
}

wire_structs! {
    struct TopicRecord {
        name: String,
        topic_id: TopicId,
    }

    /// Creates a partition, or holds its state in a snapshot. Version 1 adds the directories of the
    /// replicas (KIP-858), and version 2 the eligible leader replicas (KIP-966).
    struct PartitionRecord {
        partition: PartitionIndex,
        topic_id: TopicId,
        replicas: Vec<BrokerId>,
        isr: Vec<BrokerId>,
        removing_replicas: Vec<BrokerId>,
        adding_replicas: Vec<BrokerId>,
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
        partition_epoch: i32,
        directories: Vec<DirectoryId> [1..],
    } tagged {
        0 => leader_recovery_state: i8,
        1 => eligible_leader_replicas: Option<Vec<BrokerId>> [2..],
        2 => last_known_elr: Option<Vec<BrokerId>> [2..],
    }

    /// Changes some fields of a partition. `None` leaves a field unchanged. Setting the leader,
    /// even to the same broker, starts a new leader epoch.
    struct PartitionChange {
        partition: PartitionIndex,
        topic_id: TopicId,
    } tagged {
        0 => isr: Option<Vec<BrokerId>>,
        /// −1 for no leader.
        1 => leader: Option<BrokerId> as NoneAs<-2>,
        2 => replicas: Option<Vec<BrokerId>>,
        3 => removing_replicas: Option<Vec<BrokerId>>,
        4 => adding_replicas: Option<Vec<BrokerId>>,
        5 => leader_recovery_state: Option<i8> as NoneIfNegative,
        6 => eligible_leader_replicas: Option<Vec<BrokerId>> [2..],
        7 => last_known_elr: Option<Vec<BrokerId>> [2..],
        8 => directories: Option<Vec<DirectoryId>> [1..],
    }
}
