//! The commands, responses and effects of share groups, and their settings.

use highwater_metadata::Image;
use highwater_types::error_code::ErrorCode;
use highwater_types::{Offset, TopicId, Uuid};
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use crate::GroupId;
use crate::groups::commands::text;
use crate::groups::consumer::partitions::TopicIdPartition;
use crate::groups::{Call, Client, GroupReply};
use crate::request::commands;

commands! {
    #[derive(Clone, Debug)]
    enum ShareGroupCommand -> ShareGroupReply {
        Heartbeat(Call<ShareGroupHeartbeatRequest>) -> ShareGroupHeartbeatResponse,
        Describe(GroupId) -> DescribedGroup,
        /// Lists the partitions that have share state, in ascending order; none if the group does
        /// not exist.
        ListPartitions(GroupId) -> Vec<TopicIdPartition>,
        /// AlterShareGroupOffsets, which creates the group if necessary.
        ResetOffsets {
            group: GroupId,
            /// `None` applies `share.auto.offset.reset` at the next fetch.
            offsets: Vec<(TopicIdPartition, Option<Offset>)>,
        } -> Result<(), ShareGroupError>,
        /// DeleteShareGroupOffsets. Returns the topics that had offsets, in ascending order.
        DeleteOffsets {
            group: GroupId,
            topics: Vec<TopicId>,
        } -> Result<Vec<TopicId>, ShareGroupError>,
        /// The result of a [`StateChanges`] effect.
        StateChanged {
            group: GroupId,
            operation: Uuid,
            result: Result<(), ShareGroupError>,
        },
    }
}

/// A change to the share state of a group without members. The reply waits until it is durable.
#[derive(Debug)]
pub(super) enum Administration {
    ResetOffsets(Vec<(TopicIdPartition, Option<Offset>)>),
    DeleteOffsets(Vec<TopicId>),
    DeleteGroup,
}

/// An effect: changes to share state, whose result returns as [`ShareGroupCommand::StateChanged`].
#[derive(Clone, Debug)]
pub struct StateChanges {
    pub group: GroupId,
    /// Random, so that it stays unique when the shard is reloaded.
    pub operation: Uuid,
    /// The group epoch, which becomes the epoch of new state. It has risen since the last member
    /// left, so a reset fences the writes that are still on their way to the old state.
    pub state_epoch: i32,
    pub changes: Vec<(TopicIdPartition, StateChange)>,
}

/// A change to the share state of one partition. Each can be repeated after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateChange {
    /// Creates state with this start offset. Existing state must be kept.
    Create(Option<Offset>),
    /// Replaces the state with one that has this start offset.
    Reset(Option<Offset>),
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MembershipSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub assignment_interval_ms: i32,
    pub members_max: usize,
    /// Whether a topic that is newer than the group's interest in it is read from its beginning.
    pub new_topics_start_at_zero: bool,
}

/// Resolves a group's settings from the broker's config and the group's overrides.
pub trait ShareSettingsSource: std::fmt::Debug + Send + Sync {
    fn resolve(&self, image: &Image, group: &str) -> MembershipSettings;
}

/// Why a command for a share group fails. The messages are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareGroupError {
    #[error("{0}")]
    InvalidRequest(&'static str),
    #[error("Group {0} not found.")]
    UnknownGroup(GroupId),
    /// The same for a member that is neither joining nor leaving.
    #[error("Share group {0} not found.")]
    UnknownShareGroup(GroupId),
    #[error("Group {0} is not a share group.")]
    OtherGroupType(GroupId),
    #[error("The group is not empty.")]
    NotEmpty,
    #[error("The share group has reached its maximum capacity of {0} members.")]
    GroupFull(usize),
    #[error("Member {member} is not a member of group {group}.")]
    UnknownMember { group: GroupId, member: String },
    #[error(
        "member epoch {received} does not match the current epoch {known}; the member must abandon all its partitions and rejoin"
    )]
    FencedEpoch { received: i32, known: i32 },
    #[error("the subscription exceeds the limit of {0} bytes")]
    SubscriptionTooLarge(usize),
    /// The share coordinator has failed or lacks memory, or too many requests wait for it.
    #[error("the state of the share group cannot be changed now; retry the request")]
    StateUnavailable,
    /// The state is the only record of them.
    #[error(
        "the group has dead letters that are not written yet; /readyz names the cause. To drop \
         them, set the group's errors.deadletterqueue.topic.name to the empty string"
    )]
    DeadLettersWaiting,
}

impl ShareGroupError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidRequest(_) => ErrorCode::InvalidRequest,
            Self::UnknownGroup(_) | Self::UnknownShareGroup(_) | Self::OtherGroupType(_) => {
                ErrorCode::GroupIdNotFound
            }
            Self::NotEmpty | Self::DeadLettersWaiting => ErrorCode::NonEmptyGroup,
            Self::GroupFull(_) => ErrorCode::GroupMaxSizeReached,
            Self::UnknownMember { .. } => ErrorCode::UnknownMemberId,
            Self::FencedEpoch { .. } => ErrorCode::FencedMemberEpoch,
            Self::SubscriptionTooLarge(_) => ErrorCode::MessageTooLarge,
            Self::StateUnavailable => ErrorCode::CoordinatorNotAvailable,
        }
    }

    /// The message may quote a group id, so it is cut to the longest string that clients accept.
    fn message(&self) -> Option<StrBytes> {
        let mut message = self.to_string();
        message.truncate(message.floor_char_boundary(highwater_types::wire::TEXT_BYTES_MAX));
        Some(StrBytes::from_string(message))
    }

    pub(super) fn heartbeat_response(&self) -> ShareGroupHeartbeatResponse {
        ShareGroupHeartbeatResponse::default()
            .with_error_code(self.code().number())
            .with_error_message(self.message())
    }

    pub(super) fn described_group(&self) -> DescribedGroup {
        DescribedGroup::default()
            .with_error_code(self.code().number())
            .with_error_message(self.message())
    }
}

impl requests::Heartbeat {
    /// A heartbeat of a member inside the broker. One that joins must name its topics.
    pub fn new(
        client: Client,
        group: &str,
        member: &str,
        epoch: i32,
        topics: Option<&[String]>,
    ) -> Self {
        let topics = topics.map(|names| names.iter().map(|name| text(name).into()).collect());
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(text(group).into())
            .with_member_id(text(member))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(topics);
        Self(Call::new(1, client, request))
    }
}

impl ShareGroupCommand {
    pub fn group_id(&self) -> &str {
        match self {
            Self::Heartbeat(call) => &call.request.group_id,
            Self::Describe(group)
            | Self::ListPartitions(group)
            | Self::ResetOffsets { group, .. }
            | Self::DeleteOffsets { group, .. }
            | Self::StateChanged { group, .. } => group.as_str(),
        }
    }

    pub fn subscribed_topics(&self) -> impl Iterator<Item = &str> {
        let names = match self {
            Self::Heartbeat(call) => call.request.subscribed_topic_names.as_deref(),
            _ => None,
        };
        names.into_iter().flatten().map(|name| name.as_str())
    }

    /// The response if the id belongs to a group of another type. `None` if the command must be
    /// executed all the same.
    pub(crate) fn reply_for_other_type(&self) -> Option<GroupReply> {
        let error = ShareGroupError::OtherGroupType(self.group_id().into());
        Some(GroupReply::Share(match self {
            Self::Heartbeat(_) => ShareGroupReply::Heartbeat(error.heartbeat_response()),
            Self::Describe(_) => ShareGroupReply::Describe(error.described_group()),
            Self::ListPartitions(_) => ShareGroupReply::ListPartitions(Vec::new()),
            Self::ResetOffsets { .. } => ShareGroupReply::ResetOffsets(Err(error)),
            Self::DeleteOffsets { .. } => ShareGroupReply::DeleteOffsets(Err(error)),
            Self::StateChanged { .. } => return None,
        }))
    }
}

impl Administration {
    pub(super) fn failure(&self, error: ShareGroupError) -> GroupReply {
        match self {
            Self::ResetOffsets(_) => GroupReply::Share(ShareGroupReply::ResetOffsets(Err(error))),
            Self::DeleteOffsets(_) => GroupReply::Share(ShareGroupReply::DeleteOffsets(Err(error))),
            Self::DeleteGroup => {
                let code = error.code().number();
                GroupReply::DeleteGroup(DeletableGroupResult::default().with_error_code(code))
            }
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::ResetOffsets(offsets) => size_of_val(offsets.as_slice()),
            Self::DeleteOffsets(topics) => size_of_val(topics.as_slice()),
            Self::DeleteGroup => 0,
        }
    }
}
