//! Types 10 to 15: a share group (KIP-932). All values have version 0, which is flexible. Types 12
//! and 13 have the layouts of types 6 and 7.
//!
//! Kafka 4.0 knows these types in an earlier layout under the same version, and cannot load them.

use highwater_types::wire::{Encoding, StructReader, StructWriter, WireError, wire_structs};
use highwater_types::{PartitionIndex, TopicId, TopicName};

use crate::groups::consumer::records::{TargetAssignmentValue, TargetMemberValue, TargetTopic};
use crate::machine::KeyValue;
use crate::record_codec::{
    DecodeError, RecordValue, ValidNames, decode_value, encode_value, key_of,
};
use crate::{GroupId, MemberId};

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

wire_structs! {
    /// Type 10.
    struct ShareMemberValue {
        rack_id: Option<String>,
        client_id: String,
        client_host: String,
        subscribed_topic_names: Vec<TopicName> as ValidNames,
    }

    /// Type 11.
    #[derive(Copy)]
    struct ShareEpochValue {
        /// Epoch 0 means "joining" to a member, so a new group starts above it.
        epoch: i32 = 1,
        /// The hash of the subscribed topics.
        metadata_hash: i64,
    }

    /// Type 14.
    struct ShareAssignmentValue {
        member_epoch: i32,
        previous_member_epoch: i32,
        /// Kafka's `MemberState`. Always 0, stable, because share groups revoke nothing.
        state: i8,
        assigned: Vec<TargetTopic>,
    }

    /// Type 15.
    struct StatePartitionsValue {
        initializing: Vec<NamedPartitions>,
        initialized: Vec<NamedPartitions>,
        deleting: Vec<(TopicId, String)>,
    } tagged {
        /// Our own field, which Kafka skips. The tag is "HW", far above those that Kafka assigns.
        0x4857 => awaited: Vec<TopicName> as VersionedNames,
    }

    struct NamedPartitions {
        topic_id: TopicId,
        topic_name: String,
        partitions: Vec<PartitionIndex>,
    }
}

impl RecordValue for ShareMemberValue {}
impl RecordValue for ShareEpochValue {}
impl RecordValue for ShareAssignmentValue {}
impl RecordValue for StatePartitionsValue {}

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

    pub(in crate::groups) fn decode(
        kind: i16,
        key: &mut StructReader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Self, DecodeError> {
        use ShareGroupEntry as E;
        let group = GroupId::new(key.text()?);
        let entry = match kind {
            10 => E::Member(key.text()?.into(), decode_value(value)?),
            11 => E::Epoch(decode_value(value)?),
            12 => E::TargetEpoch(decode_value(value)?),
            13 => E::Target(key.text()?.into(), decode_value(value)?),
            14 => E::Current(key.text()?.into(), decode_value(value)?),
            _ => E::StatePartitions(decode_value(value)?),
        };
        Ok(Self { group, entry })
    }
}

/// A version and an array of names. Another version is skipped.
struct VersionedNames;

const NAMES_VERSION: i8 = 1;

impl Encoding<Vec<TopicName>> for VersionedNames {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Vec<TopicName>, WireError> {
        if r.i8()? != NAMES_VERSION {
            r.skip_rest();
            return Ok(Vec::new());
        }
        ValidNames::read(r, version)
    }

    fn write(names: &Vec<TopicName>, w: &mut StructWriter, version: i16) {
        w.i8(NAMES_VERSION);
        ValidNames::write(names, w, version);
    }
}
