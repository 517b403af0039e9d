//! The errors of StreamsGroupHeartbeat.

use highwater_types::error_code::ErrorCode;

use super::messages::HeartbeatResponse;
use super::topology::InvalidTopology;
use crate::{GroupId, MemberId};

/// Where Kafka has a message, it is Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HeartbeatError {
    #[error("{0}")]
    InvalidRequest(&'static str),
    #[error("MemberEpoch is {0}, but must be greater than or equal to -2.")]
    InvalidEpoch(i32),
    #[error("Subtopology {0} does not exist in the topology.")]
    UnknownSubtopology(String),
    #[error(
        "Task {partition} for subtopology {subtopology} is invalid. Number of tasks for this subtopology: {tasks}"
    )]
    UnknownTask { subtopology: String, partition: i32, tasks: i32 },
    #[error("Task offsets contain a duplicate entry for subtopology {0} and partition {1}.")]
    DuplicateTaskOffset(String, i32),
    #[error(transparent)]
    InvalidTopology(#[from] InvalidTopology),
    #[error("The topology epoch is {0}, but must not be negative.")]
    InvalidTopologyEpoch(i32),
    #[error("The request exceeds the limit of {0} bytes for the records of a group.")]
    TooLarge(usize),
    #[error("Streams group {0} not found.")]
    UnknownStreamsGroup(GroupId),
    #[error("Group {0} not found.")]
    UnknownGroup(GroupId),
    #[error("Group {0} is not a streams group.")]
    OtherType(GroupId),
    #[error("The streams group has reached its maximum capacity of {0} members.")]
    GroupFull(usize),
    #[error("Member {member} is not a member of group {group}.")]
    UnknownMember { group: String, member: String },
    #[error("Instance id {0} is unknown.")]
    UnknownInstance(String),
    #[error("Static member {member} with instance id {instance} was fenced by member {owner}.")]
    FencedInstance { member: String, instance: String, owner: MemberId },
    #[error(
        "Static member {member} with instance id {instance} cannot join the group because the instance id is owned by {owner} member."
    )]
    UnreleasedInstance { member: String, instance: String, owner: MemberId },
    #[error(
        "The streams group member has a {} member epoch ({received}) than the one known by the group coordinator ({known}). The member must abandon all its partitions and rejoin.",
        if .received > .known { "greater" } else { "smaller" }
    )]
    FencedEpoch { received: i32, known: i32 },
    #[error(
        "The streams group member is in an unknown state. The member must abandon all its tasks and rejoin."
    )]
    UnknownState,
}

impl HeartbeatError {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidRequest(_)
            | Self::InvalidEpoch(_)
            | Self::UnknownSubtopology(_)
            | Self::UnknownTask { .. }
            | Self::DuplicateTaskOffset(..) => ErrorCode::InvalidRequest,
            Self::InvalidTopology(_) => ErrorCode::StreamsInvalidTopology,
            Self::InvalidTopologyEpoch(_) => ErrorCode::StreamsInvalidTopologyEpoch,
            Self::TooLarge(_) => ErrorCode::MessageTooLarge,
            Self::UnknownStreamsGroup(_) | Self::UnknownGroup(_) | Self::OtherType(_) => {
                ErrorCode::GroupIdNotFound
            }
            Self::GroupFull(_) => ErrorCode::GroupMaxSizeReached,
            Self::UnknownMember { .. } | Self::UnknownInstance(_) => ErrorCode::UnknownMemberId,
            Self::FencedInstance { .. } => ErrorCode::FencedInstanceId,
            Self::UnreleasedInstance { .. } => ErrorCode::UnreleasedInstanceId,
            Self::FencedEpoch { .. } | Self::UnknownState => ErrorCode::FencedMemberEpoch,
        }
    }

    pub(crate) fn response(&self) -> HeartbeatResponse {
        HeartbeatResponse::failed(self.code(), Some(self.to_string()))
    }
}
