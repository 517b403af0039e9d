//! The records of `__consumer_offsets` (Kafka's
//! `group-coordinator/src/main/resources/common/message`).
//!
//! Each kind of group declares its values in its own `records` module. Unknown types are skipped on
//! replay and stay in the log.

#[cfg(test)]
mod tests;

use highwater_types::wire::{StructReader, StructWriter};
use highwater_types::{PartitionIndex, TopicName};

pub use super::GroupRecord;
pub use super::offsets::records::OffsetCommitValue;
use super::share::records::ShareGroupRecord;
use super::streams::records::StreamsGroupRecord;
use crate::GroupId;
use crate::machine::{InvalidRecord, KeyValue};
use crate::record_codec::{DecodeError, decode_value, decode_with, encode_value, key_of};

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
        R::Share(record) => return record.encode(),
        R::Streams(record) => return record.encode(),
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

fn decode_type(
    kind: i16,
    key: &mut StructReader<'_>,
    value: Option<&[u8]>,
) -> Result<Option<GroupRecord>, DecodeError> {
    use GroupRecord as R;
    match kind {
        0..=8 | 16 => {}
        10..=15 => return Ok(Some(R::Share(ShareGroupRecord::decode(kind, key, value)?))),
        17 | 19..=23 => return Ok(Some(R::Streams(StreamsGroupRecord::decode(kind, key, value)?))),
        _ => return Ok(None),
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

/// A value of type 4 that lists no topic.
fn no_partitions() -> Vec<u8> {
    let mut writer = StructWriter::default();
    writer.i16(0);
    writer.array_of(&[(); 0], |_, ()| {});
    writer.no_tags();
    writer.into_bytes()
}
