//! The records of `__consumer_offsets` (Kafka's
//! `group-coordinator/src/main/resources/common/message`).
//!
//! A key is an `i16` record type followed by that type's fields, with `i16` string lengths. A value
//! is an `i16` version followed by that version's fields, in the encoding of
//! `types::wire`. A null value is a tombstone. Share and streams groups have record types of their
//! own. Unknown types are skipped on replay and stay in the log.

mod classic_group;
mod consumer_group;
mod offset_commit;
mod share_group;
pub(crate) mod streams_group;
#[cfg(test)]
mod tests;

use highwater_types::wire::{Encoding, StructReader, StructWriter, Wire, WireError};
use highwater_types::{PartitionIndex, TopicName};

use super::machine::{InvalidRecord, KeyValue};
use super::{GroupId, MemberId};
pub use classic_group::{ClassicGroupMember, ClassicGroupValue};
pub use consumer_group::{
    AssignedTopic, ClassicMemberMetadata, ConsumerGroupValue, ConsumerMemberValue,
    CurrentAssignmentValue, RegularExpressionValue, TargetAssignmentValue, TargetMemberValue,
    TargetTopic,
};
pub use offset_commit::OffsetCommitValue;
pub(crate) use share_group::{
    NamedPartitions, ShareAssignmentValue, ShareEpochValue, ShareGroupEntry, ShareGroupRecord,
    ShareMemberValue, StatePartitionsValue,
};

/// One record; `value` is `None` in a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "fields are named as in Kafka's message definitions")]
pub enum GroupRecord {
    /// Types 0 and 1: a committed offset.
    OffsetCommit {
        group: GroupId,
        topic: TopicName,
        partition: PartitionIndex,
        value: Option<OffsetCommitValue>,
    },
    /// Type 2: a classic group with its members and their assignments.
    ClassicGroup { group: GroupId, value: Option<ClassicGroupValue> },
    /// Type 3: the epoch of a consumer group.
    ConsumerGroup { group: GroupId, value: Option<ConsumerGroupValue> },
    /// Type 4: the partition metadata that Kafka stored before 4.1. The value is ignored, and the
    /// record is deleted with a tombstone.
    ConsumerGroupPartitions { group: GroupId, is_tombstone: bool },
    /// Type 5: a member's metadata and subscription.
    ConsumerMember { group: GroupId, member: MemberId, value: Option<ConsumerMemberValue> },
    /// Type 6: the epoch of the target assignment.
    TargetAssignment { group: GroupId, value: Option<TargetAssignmentValue> },
    /// Type 7: a member's part of the target assignment.
    TargetMember { group: GroupId, member: MemberId, value: Option<TargetMemberValue> },
    /// Type 8: a member's assigned partitions and those pending revocation.
    CurrentAssignment { group: GroupId, member: MemberId, value: Option<CurrentAssignmentValue> },
    /// Type 16: the topics that a regular expression matched.
    RegularExpression { group: GroupId, expression: String, value: Option<RegularExpressionValue> },
}

/// The value of one record type.
trait RecordValue: Wire {
    /// The newest version that can be decoded.
    const NEWEST: i16 = 0;
    /// The first version in the flexible encoding.
    const FIRST_FLEXIBLE: i16 = 0;

    /// The version in which this value is encoded.
    fn version(&self) -> i16 {
        0
    }

    /// Writes what the declaration of the struct cannot express, after its fields.
    fn finish_writing(&self, _version: i16, _w: &mut StructWriter) {}

    /// Completes a value whose declared fields have been read.
    fn finish_reading(&mut self, _version: i16, _r: &mut StructReader<'_>) {}
}

/// Topic names. Kafka accepts any string here; invalid names are dropped.
struct ValidNames;

impl Encoding<Vec<TopicName>> for ValidNames {
    fn read(r: &mut StructReader<'_>, _: i16) -> Result<Vec<TopicName>, WireError> {
        let names = r.array_of(|r| r.text().map(|name| TopicName::new(name).ok()))?;
        Ok(names.into_iter().flatten().collect())
    }

    fn write(names: &Vec<TopicName>, w: &mut StructWriter, _: i16) {
        w.array_of(names, |w, name| w.string(name.as_str()));
    }
}

/// Serializes a record exactly as Kafka 4.4 does.
pub fn encode(record: &GroupRecord) -> KeyValue {
    use GroupRecord as R;
    let (key, value) = match record {
        R::OffsetCommit { group, topic, partition, value } => {
            let mut key = key_of(1, group, Some(topic.as_str()));
            key.i32(partition.get());
            (key, encode_value(value.as_ref()))
        }
        R::ClassicGroup { group, value } => (key_of(2, group, None), encode_value(value.as_ref())),
        R::ConsumerGroup { group, value } => (key_of(3, group, None), encode_value(value.as_ref())),
        R::ConsumerGroupPartitions { group, is_tombstone } => {
            (key_of(4, group, None), (!is_tombstone).then(no_partitions))
        }
        R::ConsumerMember { group, member, value } => {
            (key_of(5, group, Some(member.as_str())), encode_value(value.as_ref()))
        }
        R::TargetAssignment { group, value } => {
            (key_of(6, group, None), encode_value(value.as_ref()))
        }
        R::TargetMember { group, member, value } => {
            (key_of(7, group, Some(member.as_str())), encode_value(value.as_ref()))
        }
        R::CurrentAssignment { group, member, value } => {
            (key_of(8, group, Some(member.as_str())), encode_value(value.as_ref()))
        }
        R::RegularExpression { group, expression, value } => {
            (key_of(16, group, Some(expression)), encode_value(value.as_ref()))
        }
    };
    KeyValue { key: key.into_bytes(), value }
}

/// Deserializes a record. Returns `None` for an unknown type, and for an offset with an invalid
/// topic name.
///
/// Never panics, and allocates at most a small multiple of the input. Trailing bytes are ignored,
/// as in Kafka, so that any log that Kafka loads also loads here.
pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<GroupRecord>, InvalidRecord> {
    decode_with(key, |kind, key| decode_type(kind, key, value))
}

/// Calls `decode` with the record type and the rest of the key.
fn decode_with<R>(
    key: &[u8],
    decode: impl FnOnce(i16, &mut StructReader<'_>) -> Result<R, DecodeError>,
) -> Result<R, InvalidRecord> {
    let mut key = StructReader::inflexible(key);
    let kind = key.i16().map_err(|error| InvalidRecord(format!("invalid record key: {error}")))?;
    decode(kind, &mut key)
        .map_err(|error| InvalidRecord(format!("invalid record of type {kind}: {error}")))
}

fn decode_type(
    kind: i16,
    key: &mut StructReader<'_>,
    value: Option<&[u8]>,
) -> Result<Option<GroupRecord>, DecodeError> {
    use GroupRecord as R;
    if !matches!(kind, 0..=8 | 16) {
        return Ok(None);
    }
    let group = GroupId::new(key.text()?);
    Ok(Some(match kind {
        0 | 1 => {
            let Ok(topic) = TopicName::new(key.text()?) else { return Ok(None) };
            let partition = PartitionIndex::new(key.i32()?);
            R::OffsetCommit { group, topic, partition, value: decode_value(value)? }
        }
        2 => R::ClassicGroup { group, value: decode_value(value)? },
        3 => R::ConsumerGroup { group, value: decode_value(value)? },
        4 => R::ConsumerGroupPartitions { group, is_tombstone: value.is_none() },
        5 => {
            let member = key.text()?.into();
            R::ConsumerMember { group, member, value: decode_value(value)? }
        }
        6 => R::TargetAssignment { group, value: decode_value(value)? },
        7 => R::TargetMember { group, member: key.text()?.into(), value: decode_value(value)? },
        8 => {
            let member = key.text()?.into();
            R::CurrentAssignment { group, member, value: decode_value(value)? }
        }
        _ => R::RegularExpression { group, expression: key.string()?, value: decode_value(value)? },
    }))
}

#[derive(Debug, thiserror::Error)]
enum DecodeError {
    #[error(transparent)]
    Malformed(#[from] WireError),
    #[error("unknown value version {0}; it was probably written by a newer Kafka")]
    Version(i16),
}

fn key_of(kind: i16, group: &GroupId, second: Option<&str>) -> StructWriter {
    let mut key = StructWriter::inflexible();
    key.i16(kind);
    key.string(group.as_str());
    if let Some(text) = second {
        key.string(text);
    }
    key
}

fn encode_value<V: RecordValue>(value: Option<&V>) -> Option<Vec<u8>> {
    let value = value?;
    let version = value.version();
    let flexible = version >= V::FIRST_FLEXIBLE;
    let mut writer = if flexible { StructWriter::default() } else { StructWriter::inflexible() };
    writer.i16(version);
    value.write(&mut writer, version);
    value.finish_writing(version, &mut writer);
    Some(writer.into_bytes())
}

fn decode_value<V: RecordValue>(value: Option<&[u8]>) -> Result<Option<V>, DecodeError> {
    let Some(bytes) = value else { return Ok(None) };
    let version = StructReader::new(bytes).i16()?;
    if !(0..=V::NEWEST).contains(&version) {
        return Err(DecodeError::Version(version));
    }
    let flexible = version >= V::FIRST_FLEXIBLE;
    // Cannot panic: the version was just read.
    let body = &bytes[size_of::<i16>()..];
    let mut reader =
        if flexible { StructReader::new(body) } else { StructReader::inflexible(body) };
    let mut value = V::read(&mut reader, version)?;
    value.finish_reading(version, &mut reader);
    Ok(Some(value))
}

/// A value of type 4 that lists no topic.
fn no_partitions() -> Vec<u8> {
    let mut writer = StructWriter::default();
    writer.i16(0);
    writer.array_of(&[(); 0], |_, ()| {});
    writer.no_tags();
    writer.into_bytes()
}
