//! Types 17 and 19 to 23: a streams group (KIP-1071). All values have version 0, which is flexible.
//! Type 20 has the layout of type 6. The streams group APIs use the same structs for topologies,
//! tasks and endpoints.

use highwater_types::wire::{StructReader, wire_structs};

use crate::groups::consumer::records::TargetAssignmentValue;
use crate::machine::KeyValue;
use crate::record_codec::{DecodeError, RecordValue, decode_value, encode_value, key_of};
use crate::{GroupId, MemberId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroupRecord {
    pub(crate) group: GroupId,
    pub(crate) entry: StreamsEntry,
}

/// The rest of a record's key, and its value, which is `None` in a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StreamsEntry {
    /// Type 17: the group epoch.
    Epoch(Option<StreamsEpochValue>),
    /// Type 19: a member's metadata.
    Member(MemberId, Option<StreamsMemberValue>),
    /// Type 20: the epoch of the target assignment.
    TargetEpoch(Option<TargetAssignmentValue>),
    /// Type 21: a member's part of the target assignment.
    Target(MemberId, Option<TaskLists>),
    /// Type 22: a member's epoch and current assignment.
    Current(MemberId, Option<StreamsAssignmentValue>),
    /// Type 23.
    Topology(Option<Topology>),
}

/// Stands for a topology epoch where there is none.
pub(crate) const NO_TOPOLOGY_EPOCH: i32 = -1;

wire_structs! {
    /// Type 17. The default is the state of a group before its first record.
    struct StreamsEpochValue {
        epoch: i32 = 1,
        /// The hash of the topology's topics.
        metadata_hash: i64,
    } tagged {
        /// The topology's epoch if all its topics were in order.
        0 => validated_topology_epoch: i32 = NO_TOPOLOGY_EPOCH,
        /// The settings that the assignment of this epoch depends on.
        1 => assignment_configs: Option<Vec<Property>>,
        /// The state of Kafka's topology description plugin, which is only preserved.
        2 => stored_description_epoch: i32 = NO_TOPOLOGY_EPOCH,
        3 => failed_description_epoch: i32 = NO_TOPOLOGY_EPOCH,
    }

    /// Type 19.
    struct StreamsMemberValue {
        instance_id: Option<String>,
        rack_id: Option<String>,
        client_id: String,
        client_host: String,
        rebalance_timeout_ms: i32 = -1,
        topology_epoch: i32 = NO_TOPOLOGY_EPOCH,
        /// The application instance. Each of its stream threads is a member.
        process_id: String,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<Property>,
    }

    /// Type 21.
    struct TaskLists {
        active: Vec<TaskIds>,
        standby: Vec<TaskIds>,
        warmup: Vec<TaskIds>,
    }

    /// Type 22.
    struct StreamsAssignmentValue {
        member_epoch: i32,
        previous_member_epoch: i32,
        state: i8,
        active: Vec<AssignedTaskIds>,
        standby: Vec<AssignedTaskIds>,
        warmup: Vec<AssignedTaskIds>,
        active_pending_revocation: Vec<AssignedTaskIds>,
        standby_pending_revocation: Vec<AssignedTaskIds>,
        warmup_pending_revocation: Vec<AssignedTaskIds>,
    }

    struct AssignedTaskIds {
        subtopology_id: String,
        partitions: Vec<i32>,
    } tagged {
        /// The epoch in which each was assigned. Only for active tasks, and only since Kafka 4.2.
        0 => epochs: Option<Vec<i32>>,
    }

    /// Type 23: the topics that an application reads and the internal topics that it needs.
    struct Topology {
        epoch: i32,
        subtopologies: Vec<Subtopology>,
    }

    /// A part of a topology that has one task for each partition of its input.
    struct Subtopology {
        id: String,
        source_topics: Vec<String>,
        source_topic_regex: Vec<String>,
        changelog_topics: Vec<InternalTopic>,
        repartition_sink_topics: Vec<String>,
        repartition_source_topics: Vec<InternalTopic>,
        copartition_groups: Vec<CopartitionGroup>,
    }

    /// A repartition or changelog topic.
    struct InternalTopic {
        name: String,
        /// 0 leaves the count to the coordinator.
        partitions: i32,
        /// 0 selects the broker's default.
        replication_factor: i16,
        configs: Vec<Property>,
    }

    /// Topics that need equal partition counts, as indexes into the lists of their subtopology.
    struct CopartitionGroup {
        source_topics: Vec<i16>,
        source_topic_regex: Vec<i16>,
        repartition_source_topics: Vec<i16>,
    }

    struct TaskIds {
        subtopology_id: String,
        partitions: Vec<i32>,
    }

    /// Where an application instance serves interactive queries (`application.server`).
    struct Endpoint {
        host: String,
        port: u16,
    }

    struct Property {
        key: String,
        value: String,
    }
}

impl Topology {
    /// Every topic name, with repetitions.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.subtopologies.iter().flat_map(|subtopology| {
            let sinks = subtopology.repartition_sink_topics.iter().map(String::as_str);
            subtopology
                .inputs()
                .chain(sinks)
                .chain(subtopology.changelog_topics.iter().map(|topic| topic.name.as_str()))
        })
    }
}

impl Subtopology {
    /// The source and repartition topics that its tasks consume.
    pub(crate) fn inputs(&self) -> impl Iterator<Item = &str> {
        let repartition = self.repartition_source_topics.iter().map(|topic| &topic.name);
        self.source_topics.iter().chain(repartition).map(String::as_str)
    }

    pub(crate) fn internal_topics(&self) -> impl Iterator<Item = &InternalTopic> {
        self.repartition_source_topics.iter().chain(&self.changelog_topics)
    }
}

impl StreamsGroupRecord {
    /// Serializes the record exactly as Kafka 4.4 does.
    pub(crate) fn encode(&self) -> KeyValue {
        use StreamsEntry as E;
        let (kind, member, value) = match &self.entry {
            E::Epoch(value) => (17, None, encode_value(value.as_ref())),
            E::Member(member, value) => (19, Some(member), encode_value(value.as_ref())),
            E::TargetEpoch(value) => (20, None, encode_value(value.as_ref())),
            E::Target(member, value) => (21, Some(member), encode_value(value.as_ref())),
            E::Current(member, value) => (22, Some(member), encode_value(value.as_ref())),
            E::Topology(value) => (23, None, encode_value(value.as_ref())),
        };
        let key = key_of(kind, &self.group, member.map(MemberId::as_str));
        KeyValue { key: key.into_bytes(), value }
    }

    pub(in crate::groups) fn decode(
        kind: i16,
        key: &mut StructReader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Self, DecodeError> {
        use StreamsEntry as E;
        let group = GroupId::new(key.text()?);
        let entry = match kind {
            17 => E::Epoch(decode_value(value)?),
            19 => E::Member(key.text()?.into(), decode_value(value)?),
            20 => E::TargetEpoch(decode_value(value)?),
            21 => E::Target(key.text()?.into(), decode_value(value)?),
            22 => E::Current(key.text()?.into(), decode_value(value)?),
            _ => E::Topology(decode_value(value)?),
        };
        Ok(Self { group, entry })
    }
}

impl RecordValue for StreamsEpochValue {}
impl RecordValue for StreamsMemberValue {}
impl RecordValue for TaskLists {}
impl RecordValue for StreamsAssignmentValue {}
impl RecordValue for Topology {}
