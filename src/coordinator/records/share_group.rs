//! Types 10 to 15: a share group (KIP-932). All values have version 0, which is flexible. Types 12
//! and 13 have the layouts of types 6 and 7.
//!
//! Kafka 4.0 knows these types in an earlier layout under the same version, and cannot load them.

use highwater_types::wire::{StructReader, StructWriter, TagUse, Tags, WireError};
use highwater_types::{PartitionIndex, TopicId, TopicName};

use super::consumer_group::topic_names;
use super::{
    DecodeError, RecordValue, TargetAssignmentValue, TargetMemberValue, decode_value, decode_with,
    encode_value, key_of,
};
use crate::machine::{InvalidRecord, KeyValue};
use crate::{GroupId, MemberId};

/// One record of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupRecord {
    pub(crate) group: GroupId,
    pub(crate) entry: ShareGroupEntry,
}

/// The rest of a record's key, and its value, which is `None` in a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ShareGroupEntry {
    /// Type 10: a member's metadata and subscription.
    Member(MemberId, Option<ShareMemberValue>),
    /// Type 11: the group epoch.
    Epoch(Option<ShareEpochValue>),
    /// Type 12: the epoch of the target assignment.
    TargetEpoch(Option<TargetAssignmentValue>),
    /// Type 13: a member's part of the target assignment.
    Target(MemberId, Option<TargetMemberValue>),
    /// Type 14: a member's epoch and current assignment.
    Current(MemberId, Option<ShareAssignmentValue>),
    /// Type 15: the partitions that have share state.
    StatePartitions(Option<StatePartitionsValue>),
}

/// Type 10.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShareMemberValue {
    pub(crate) rack_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) subscribed_topic_names: Vec<TopicName>,
}

/// Type 11.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShareEpochValue {
    pub(crate) epoch: i32,
    /// The hash of the subscribed topics.
    pub(crate) metadata_hash: i64,
}

/// Type 14. Its member state is always "stable", because share groups revoke nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShareAssignmentValue {
    pub(crate) member_epoch: i32,
    pub(crate) previous_member_epoch: i32,
    pub(crate) assigned: TargetMemberValue,
}

/// Type 15.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StatePartitionsValue {
    pub(crate) initializing: Vec<NamedPartitions>,
    pub(crate) initialized: Vec<NamedPartitions>,
    pub(crate) deleting: Vec<(TopicId, String)>,
    /// In a tagged field, which Kafka skips.
    pub(crate) awaited: Vec<TopicName>,
}

/// Some partitions of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NamedPartitions {
    pub(crate) topic_id: TopicId,
    pub(crate) topic_name: String,
    pub(crate) partitions: Vec<PartitionIndex>,
}

/// Kafka's `MemberState.STABLE`.
const STABLE: i8 = 0;

/// "HW", far above the tags that Kafka assigns. The field has a version and an array of names.
const AWAITED_TAG: u32 = 0x4857;
const AWAITED_VERSION: i8 = 1;

impl ShareGroupRecord {
    /// Serializes the record exactly as Kafka 4.4 does.
    pub(crate) fn encode(&self) -> KeyValue {
        use ShareGroupEntry as E;
        let (kind, member, value) = match &self.entry {
            E::Member(member, value) => (10, Some(member), encode_value(value.as_ref())),
            E::Epoch(value) => (11, None, encode_value(value.as_ref())),
            E::TargetEpoch(value) => (12, None, encode_value(value.as_ref())),
            E::Target(member, value) => (13, Some(member), encode_value(value.as_ref())),
            E::Current(member, value) => (14, Some(member), encode_value(value.as_ref())),
            E::StatePartitions(value) => (15, None, encode_value(value.as_ref())),
        };
        let key = key_of(kind, &self.group, member.map(MemberId::as_str));
        KeyValue { key: key.into_bytes(), value }
    }

    /// Deserializes a record. Returns `None` if it does not belong to a share group.
    pub(crate) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, InvalidRecord> {
        decode_with(key, |kind, key| Self::decode_type(kind, key, value))
    }

    fn decode_type(
        kind: i16,
        key: &mut StructReader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Option<Self>, DecodeError> {
        use ShareGroupEntry as E;
        if !matches!(kind, 10..=15) {
            return Ok(None);
        }
        let group = GroupId::new(key.text()?);
        let entry = match kind {
            10 => E::Member(key.text()?.into(), decode_value(value)?),
            11 => E::Epoch(decode_value(value)?),
            12 => E::TargetEpoch(decode_value(value)?),
            13 => E::Target(key.text()?.into(), decode_value(value)?),
            14 => E::Current(key.text()?.into(), decode_value(value)?),
            _ => E::StatePartitions(decode_value(value)?),
        };
        Ok(Some(Self { group, entry }))
    }
}

impl RecordValue for ShareMemberValue {
    fn encode(&self, _version: i16, w: &mut StructWriter) {
        w.nullable_string(self.rack_id.as_deref());
        w.string(&self.client_id);
        w.string(&self.client_host);
        w.array_of(&self.subscribed_topic_names, |w, name| w.string(name.as_str()));
        w.no_tags();
    }

    fn decode(_version: i16, r: &mut StructReader<'_>) -> Result<Self, WireError> {
        let value = Self {
            rack_id: r.nullable_string()?,
            client_id: r.string()?,
            client_host: r.string()?,
            subscribed_topic_names: topic_names(r)?,
        };
        r.no_tags()?;
        Ok(value)
    }
}

impl RecordValue for ShareEpochValue {
    fn encode(&self, _version: i16, w: &mut StructWriter) {
        w.i32(self.epoch);
        w.i64(self.metadata_hash);
        w.no_tags();
    }

    fn decode(_version: i16, r: &mut StructReader<'_>) -> Result<Self, WireError> {
        let value = Self { epoch: r.i32()?, metadata_hash: r.i64()? };
        r.no_tags()?;
        Ok(value)
    }
}

impl RecordValue for ShareAssignmentValue {
    fn encode(&self, version: i16, w: &mut StructWriter) {
        w.i32(self.member_epoch);
        w.i32(self.previous_member_epoch);
        w.i8(STABLE);
        // The rest of the value has the layout of type 13, including the tagged fields.
        self.assigned.encode(version, w);
    }

    fn decode(version: i16, r: &mut StructReader<'_>) -> Result<Self, WireError> {
        let member_epoch = r.i32()?;
        let previous_member_epoch = r.i32()?;
        let _state = r.i8()?;
        let assigned = TargetMemberValue::decode(version, r)?;
        Ok(Self { member_epoch, previous_member_epoch, assigned })
    }
}

impl RecordValue for StatePartitionsValue {
    fn encode(&self, _version: i16, w: &mut StructWriter) {
        w.array_of(&self.initializing, NamedPartitions::encode);
        w.array_of(&self.initialized, NamedPartitions::encode);
        w.array_of(&self.deleting, |w, (id, name)| {
            w.uuid(*id);
            w.string(name);
            w.no_tags();
        });
        let mut tags = Tags::default();
        if !self.awaited.is_empty() {
            tags.put(AWAITED_TAG, |w| {
                w.i8(AWAITED_VERSION);
                w.array_of(&self.awaited, |w, name| w.string(name.as_str()));
            });
        }
        w.tags(tags);
    }

    fn decode(_version: i16, r: &mut StructReader<'_>) -> Result<Self, WireError> {
        let mut value = Self {
            initializing: r.array_of(NamedPartitions::decode)?,
            initialized: r.array_of(NamedPartitions::decode)?,
            deleting: r.array_of(|r| {
                let topic = (r.uuid()?, r.string()?);
                r.no_tags()?;
                Ok(topic)
            })?,
            awaited: Vec::new(),
        };
        r.tags(|tag, r| {
            if tag != AWAITED_TAG || r.i8()? != AWAITED_VERSION {
                return Ok(TagUse::Unknown);
            }
            value.awaited = topic_names(r)?;
            Ok(TagUse::Read)
        })?;
        Ok(value)
    }
}

impl NamedPartitions {
    fn encode(w: &mut StructWriter, topic: &Self) {
        w.uuid(topic.topic_id);
        w.string(&topic.topic_name);
        w.array_of(&topic.partitions, |w, partition| w.i32(partition.get()));
        w.no_tags();
    }

    fn decode(r: &mut StructReader<'_>) -> Result<Self, WireError> {
        let topic = Self {
            topic_id: r.uuid()?,
            topic_name: r.string()?,
            partitions: r.array_of(|r| r.i32().map(PartitionIndex::new))?,
        };
        r.no_tags()?;
        Ok(topic)
    }
}
