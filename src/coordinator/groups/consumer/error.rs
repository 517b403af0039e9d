//! The errors of ConsumerGroupHeartbeat.

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::ConsumerGroupHeartbeatResponse;
use kafka_protocol::protocol::StrBytes;

use crate::{GroupId, InstanceId, MemberId};

/// Each variant maps to a Kafka error code and a message for the client's log. The message equals
/// Kafka's where Kafka's clients or tests compare it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HeartbeatError {
    /// A required field is missing, or a field has an invalid value.
    #[error("{0}")]
    InvalidRequest(&'static str),
    /// The requested server-side assignor is not configured.
    #[error("ServerAssignor {assignor} is not supported. Supported assignors: {known}.")]
    UnsupportedAssignor {
        assignor: String,
        /// The value of `group.consumer.assignors`.
        known: String,
    },
    /// The regular expression is invalid or exceeds the limits.
    #[error("the subscribed regular expression is not valid: {0}")]
    InvalidPattern(String),
    /// The group does not exist and the request is not a join.
    #[error("group {0} not found")]
    UnknownGroup(GroupId),
    /// The group is a classic group that cannot be upgraded.
    #[error("Cannot upgrade classic group {group} to consumer group because {reason}.")]
    UpgradeRejected { group: GroupId, reason: &'static str },
    /// The group has reached `group.consumer.max.size`.
    #[error("The consumer group has reached its maximum capacity of {0} members.")]
    GroupFull(usize),
    /// The member id is not in the group.
    #[error("Member {member} is not a member of group {group}.")]
    UnknownMember { group: GroupId, member: String },
    /// The instance id is not in the group.
    #[error("Instance id {0} is unknown.")]
    UnknownInstance(InstanceId),
    /// The instance id now belongs to another member id.
    #[error("instance id {instance} was fenced by member {owner}")]
    FencedInstance { instance: InstanceId, owner: MemberId },
    /// The instance id is in use by a member that has not left.
    #[error("instance id {instance} is still in use by member {owner}")]
    UnreleasedInstance { instance: InstanceId, owner: MemberId },
    /// The member epoch is neither the current nor the previous one.
    #[error(
        "member epoch {received} does not match the current epoch {known}; the member must abandon all its partitions and rejoin"
    )]
    FencedEpoch { received: i32, known: i32 },
    /// The member's state was written by a newer Kafka version.
    #[error("the member is in an unknown state; it must abandon all its partitions and rejoin")]
    UnknownState,
}

impl HeartbeatError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidRequest(_) => ErrorCode::InvalidRequest,
            Self::UnsupportedAssignor { .. } => ErrorCode::UnsupportedAssignor,
            Self::InvalidPattern(_) => ErrorCode::InvalidRegularExpression,
            Self::UnknownGroup(_) | Self::UpgradeRejected { .. } => ErrorCode::GroupIdNotFound,
            Self::GroupFull(_) => ErrorCode::GroupMaxSizeReached,
            Self::UnknownMember { .. } | Self::UnknownInstance(_) => ErrorCode::UnknownMemberId,
            Self::FencedInstance { .. } => ErrorCode::FencedInstanceId,
            Self::UnreleasedInstance { .. } => ErrorCode::UnreleasedInstanceId,
            Self::FencedEpoch { .. } | Self::UnknownState => ErrorCode::FencedMemberEpoch,
        }
    }

    pub(crate) fn response(&self) -> ConsumerGroupHeartbeatResponse {
        ConsumerGroupHeartbeatResponse::default()
            .with_error_code(self.code().number())
            .with_error_message(Some(StrBytes::from_string(self.to_string())))
    }
}
