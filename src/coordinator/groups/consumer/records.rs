//! Types 3 to 8 and 16: a consumer group (KIP-848). All values have version 0, which is flexible;
//! later Kafka releases added tagged fields.
//!
//! Kafka's schemas for types 5 and 8 declare `null` as the default of a tagged field, but its
//! generated code treats the empty value as the default. So the empty value is omitted and null is
//! written explicitly.

use bytes::Bytes;
use highwater_types::wire::{Encoding, StructReader, StructWriter, Wire, WireError, wire_structs};
use highwater_types::{PartitionIndex, Timestamp, TopicId, TopicName};

use crate::InstanceId;
use crate::groups::record_codec::{RecordValue, ValidNames};

wire_structs! {
    /// Type 3.
    struct ConsumerGroupValue {
        epoch: i32,
    } tagged {
        /// The hash of the subscribed topics; 0 in records of Kafka before 4.1.
        0 => metadata_hash: i64,
    }

    /// Type 5.
    struct ConsumerMemberValue {
        instance_id: Option<InstanceId>,
        rack_id: Option<String>,
        client_id: String,
        client_host: String,
        subscribed_topic_names: Vec<TopicName> as ValidNames,
        subscribed_topic_regex: Option<String>,
        rebalance_timeout_ms: i32,
        server_assignor: Option<String>,
    } tagged {
        /// Present for a member of the classic protocol.
        0 => classic: Option<ClassicMemberMetadata> as TaggedNullable = Some(Default::default()),
    }

    /// The metadata of a classic member in a consumer group.
    struct ClassicMemberMetadata {
        session_timeout_ms: i32,
        /// Name and subscription of each protocol, in the member's order of preference.
        supported_protocols: Vec<(String, Bytes)>,
    }

    /// Type 6.
    struct TargetAssignmentValue {
        assignment_epoch: i32,
    } tagged {
        /// When the assignment was computed; 0 if unknown, as in records of Kafka before 4.3.
        0 => assignment_timestamp: Timestamp,
    }

    /// Type 7.
    struct TargetMemberValue {
        topic_partitions: Vec<TargetTopic>,
    }

    struct TargetTopic {
        topic_id: TopicId,
        /// In ascending order.
        partitions: Vec<PartitionIndex>,
    }

    /// Type 8.
    struct CurrentAssignmentValue {
        member_epoch: i32,
        previous_member_epoch: i32,
        /// Kafka's `MemberState`: 0 stable, 1 unrevoked partitions, 2 unreleased partitions, 127
        /// unknown.
        state: i8,
        assigned_partitions: Vec<AssignedTopic>,
        partitions_pending_revocation: Vec<AssignedTopic>,
    }

    struct AssignedTopic {
        topic_id: TopicId,
        /// In ascending order.
        partitions: Vec<PartitionIndex>,
    } tagged {
        /// The epoch at which each partition was assigned. Empty in records of Kafka before 4.4.
        0 => assignment_epochs: Vec<i32> as EmptyIfNull,
    }

    /// Type 16.
    struct RegularExpressionValue {
        topics: Vec<TopicName> as ValidNames,
        /// The metadata offset at which the expression was resolved.
        version: i64,
        timestamp: Timestamp,
    }
}

impl RecordValue for ConsumerGroupValue {}
impl RecordValue for ConsumerMemberValue {}
impl RecordValue for TargetAssignmentValue {}
impl RecordValue for TargetMemberValue {}
impl RecordValue for CurrentAssignmentValue {}
impl RecordValue for RegularExpressionValue {}

/// In a tagged field, a nullable struct is preceded by a varint that is 0 for null.
struct TaggedNullable;

impl<T: Wire> Encoding<Option<T>> for TaggedNullable {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Option<T>, WireError> {
        match r.unsigned_varint()? {
            0 => Ok(None),
            _ => T::read(r, version).map(Some),
        }
    }

    fn write(value: &Option<T>, w: &mut StructWriter, version: i16) {
        w.unsigned_varint(value.is_some().into());
        if let Some(value) = value {
            value.write(w, version);
        }
    }
}

struct EmptyIfNull;

impl<T: Wire> Encoding<Vec<T>> for EmptyIfNull {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Vec<T>, WireError> {
        Ok(Option::<Vec<T>>::read(r, version)?.unwrap_or_default())
    }

    fn write(value: &Vec<T>, w: &mut StructWriter, version: i16) {
        value.write(w, version);
    }
}
