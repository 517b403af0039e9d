//! The requests and responses of the streams group APIs, field by field as in Kafka's schemas.

use std::sync::Arc;

use highwater_types::error_code::ErrorCode;
use highwater_types::wire::{TEXT_BYTES_MAX, wire_structs};

pub(crate) use super::records::{Endpoint, Property};
pub use super::records::{InternalTopic, TaskIds, TaskLists, Topology};

/// A condition that a heartbeat response reports. The discriminants are the codes on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    /// Since version 1.
    MissingClientTags = 6,
}

wire_structs! {
    /// StreamsGroupHeartbeat (88). A null field is unchanged since the last heartbeat.
    struct HeartbeatRequest {
        group_id: String,
        member_id: String,
        member_epoch: i32,
        endpoint_information_epoch: i32,
        instance_id: Option<String>,
        rack_id: Option<String>,
        rebalance_timeout_ms: i32 = -1,
        topology: Option<Topology>,
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        process_id: Option<String>,
        user_endpoint: Option<Endpoint>,
        client_tags: Option<Vec<Property>>,
        task_offsets: Option<Vec<TaskOffset>>,
        task_end_offsets: Option<Vec<TaskOffset>>,
        shutdown_application: bool,
    }

    /// The sum of a task's offsets in its changelogs.
    struct TaskOffset {
        subtopology_id: String,
        partition: i32,
        offset: i64,
    }

    struct HeartbeatResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        member_id: String,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        /// Kafka leaves it at 0.
        legacy_acceptable_recovery_lag: i32 [..=0],
        task_offset_interval_ms: i32,
        acceptable_recovery_lag: i64 [1..] = -1,
        status: Option<Vec<Status>> = Some(Vec::new()),
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        topology_description_required: bool [1..],
        endpoint_information_epoch: i32,
        partitions_by_user_endpoint: Option<Arc<Vec<EndpointPartitions>>>,
    }

    struct Status {
        code: i8,
        detail: String,
    }

    /// The partitions whose state one member can be queried for.
    struct EndpointPartitions {
        endpoint: Endpoint,
        active: Vec<TopicPartitions>,
        standby: Vec<TopicPartitions>,
    }

    struct TopicPartitions {
        topic: String,
        partitions: Vec<i32>,
    }

    /// StreamsGroupDescribe (89).
    struct DescribeRequest {
        group_ids: Vec<String>,
        include_authorized_operations: bool,
        include_topology_description: bool [1..],
    }

    struct DescribeResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    struct DescribedGroup {
        error_code: i16,
        error_message: Option<String>,
        group_id: String,
        group_state: String,
        group_epoch: i32,
        assignment_epoch: i32,
        topology: Option<DescribedTopology>,
        members: Vec<DescribedMember>,
        authorized_operations: i32 = i32::MIN,
        /// A nullable struct, which is null unless it was requested from a broker that stores it.
        topology_description: i8 [1..] = -1,
        topology_description_status: i8 [1..],
        assignor_name: Option<String> [1..],
    }

    struct DescribedTopology {
        epoch: i32,
        subtopologies: Option<Vec<DescribedSubtopology>>,
    }

    struct DescribedSubtopology {
        id: String,
        source_topics: Vec<String>,
        repartition_sink_topics: Vec<String>,
        changelog_topics: Vec<InternalTopic>,
        repartition_source_topics: Vec<InternalTopic>,
    }

    struct DescribedMember {
        member_id: String,
        member_epoch: i32,
        instance_id: Option<String>,
        rack_id: Option<String>,
        client_id: String,
        client_host: String,
        topology_epoch: i32,
        process_id: String,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<Property>,
        task_offsets: Vec<TaskOffset>,
        task_end_offsets: Vec<TaskOffset>,
        assignment: TaskLists,
        target_assignment: TaskLists,
        is_classic: bool,
    }

    /// StreamsGroupTopologyDescriptionUpdate (93).
    struct DescriptionUpdateResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
    }
}

impl Status {
    pub fn new(code: StatusCode, detail: String) -> Self {
        Self { code: code as i8, detail: truncated(detail) }
    }
}

impl HeartbeatResponse {
    pub fn failed(code: ErrorCode, message: Option<String>) -> Self {
        Self { error_code: code.number(), error_message: message.map(truncated), ..Self::default() }
    }
}

impl DescribedGroup {
    pub fn failed(code: ErrorCode, message: Option<String>) -> Self {
        Self { error_code: code.number(), error_message: message.map(truncated), ..Self::default() }
    }

    pub fn subtopologies(&self) -> impl Iterator<Item = &DescribedSubtopology> {
        self.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten())
    }

    /// The topics that `tasks` consume, each with their partition numbers. A topic with fewer
    /// partitions than the others of its subtopology lacks some of them.
    pub fn inputs_of(&self, tasks: &[TaskIds]) -> Vec<(String, Vec<i32>)> {
        let mut inputs = Vec::new();
        for TaskIds { subtopology_id, partitions } in tasks {
            let subtopology =
                self.subtopologies().find(|subtopology| subtopology.id == *subtopology_id);
            let topics = subtopology.into_iter().flat_map(DescribedSubtopology::inputs);
            inputs.extend(topics.map(|topic| (topic.clone(), partitions.clone())));
        }
        inputs
    }
}

impl DescribedSubtopology {
    /// The topics that its tasks consume.
    pub fn inputs(&self) -> impl Iterator<Item = &String> {
        self.source_topics
            .iter()
            .chain(self.repartition_source_topics.iter().map(|topic| &topic.name))
    }

    pub fn topics(&self) -> impl Iterator<Item = &String> {
        let changelogs = self.changelog_topics.iter().map(|topic| &topic.name);
        self.inputs().chain(&self.repartition_sink_topics).chain(changelogs)
    }
}

/// A message may quote the request, and clients reject a longer string.
fn truncated(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    text
}
