//! Validates the fields of a heartbeat (Kafka's `GroupCoordinatorService`) and identifies its
//! sender, or names its error. This module writes nothing, so a rejected request has no effect.

use std::collections::HashSet;

use highwater_types::TopicId;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use super::group::ConsumerGroup;
use super::member::{
    CurrentAssignment, JOIN_EPOCH, LEAVE_EPOCH, Member, MemberState, MemberWithId,
    STATIC_LEAVE_EPOCH,
};
use super::partitions::{self, contains};
use crate::groups::commands::is_set;
use crate::groups::{Call, GroupSettings};
use crate::{GroupId, InstanceId, MemberId};

/// The validated sender of a heartbeat or join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AdmittedMember {
    Existing(MemberId),
    New(MemberId),
    /// A static member that rejoins, under a new member id or its previous one.
    Replaces {
        old: MemberId,
        new: MemberId,
    },
}

impl AdmittedMember {
    pub(crate) fn existing_or_new(group: &ConsumerGroup, id: MemberId) -> Self {
        match group.member_with_id(id.as_str()) {
            Some((id, _)) => Self::Existing(id.clone()),
            None => Self::New(id),
        }
    }

    /// The member id that applies after this request.
    pub(crate) fn id(&self) -> &MemberId {
        match self {
            Self::Existing(id) | Self::New(id) => id,
            Self::Replaces { new, .. } => new,
        }
    }
}

/// The identity that a heartbeat claims.
#[derive(Debug)]
pub(crate) struct Caller<'a> {
    pub(crate) group: &'a GroupId,
    /// The member id of the request, or a generated one if the request has none.
    pub(crate) member: MemberId,
    pub(crate) request: &'a ConsumerGroupHeartbeatRequest,
}

/// Validates the sender. `group` is `None` only for a join that creates the group.
pub(super) fn admit(
    settings: &GroupSettings,
    group: Option<&ConsumerGroup>,
    caller: &Caller<'_>,
) -> Result<AdmittedMember, HeartbeatError> {
    let request = caller.request;
    let Some(group) = group else { return Ok(AdmittedMember::New(caller.member.clone())) };
    if !has_room(settings, group, caller.member.as_str(), request.instance_id.as_deref()) {
        return Err(HeartbeatError::GroupFull(settings.consumer_max_size));
    }
    let admitted = match request.instance_id.as_deref() {
        Some(instance) => admit_static(group, &InstanceId::new(instance), caller)?,
        None => admit_dynamic(group, caller)?,
    };
    if let AdmittedMember::Existing(id) | AdmittedMember::Replaces { old: id, .. } = &admitted
        && let Some(member) = group.member(id.as_str())
        && member.current.state == MemberState::Unknown
        && !request.topic_partitions.as_ref().is_some_and(Vec::is_empty)
    {
        return Err(HeartbeatError::UnknownState);
    }
    Ok(admitted)
}

pub(super) fn leaving_member<'a>(
    group: &'a ConsumerGroup,
    caller: &Caller<'_>,
) -> Result<MemberWithId<'a>, HeartbeatError> {
    match caller.request.instance_id.as_deref() {
        Some(instance) => owner(group, &InstanceId::new(instance), caller),
        None => group.member_with_id(caller.member.as_str()).ok_or_else(|| unknown_member(caller)),
    }
}

/// False if the group has reached `group.consumer.max.size`, and the sender would be a new member.
pub(crate) fn has_room(
    settings: &GroupSettings,
    group: &ConsumerGroup,
    member: &str,
    instance: Option<&str>,
) -> bool {
    group.members().len() < settings.consumer_max_size
        || group.known_member(member, instance).is_some()
}

fn admit_dynamic(
    group: &ConsumerGroup,
    caller: &Caller<'_>,
) -> Result<AdmittedMember, HeartbeatError> {
    match group.member_with_id(caller.member.as_str()) {
        Some((id, member)) => {
            check_epoch(member, caller.request)?;
            Ok(AdmittedMember::Existing(id.clone()))
        }
        None if caller.request.member_epoch == JOIN_EPOCH => {
            Ok(AdmittedMember::New(caller.member.clone()))
        }
        None => Err(unknown_member(caller)),
    }
}

fn admit_static(
    group: &ConsumerGroup,
    instance: &InstanceId,
    caller: &Caller<'_>,
) -> Result<AdmittedMember, HeartbeatError> {
    if caller.request.member_epoch != JOIN_EPOCH {
        let (id, member) = owner(group, instance, caller)?;
        check_epoch(member, caller.request)?;
        return Ok(AdmittedMember::Existing(id.clone()));
    }
    match group.static_member(instance.as_str()) {
        // As in Kafka, a known member id is accepted even if that member has no such instance id.
        None => Ok(AdmittedMember::existing_or_new(group, caller.member.clone())),
        Some((owner, member)) if !member.has_left_temporarily() && !member.is_classic() => {
            Err(HeartbeatError::UnreleasedInstance {
                instance: instance.clone(),
                owner: owner.clone(),
            })
        }
        Some((old, _)) => {
            Ok(AdmittedMember::Replaces { old: old.clone(), new: caller.member.clone() })
        }
    }
}

/// The member that owns an instance id. Fails unless that member is the caller.
fn owner<'a>(
    group: &'a ConsumerGroup,
    instance: &InstanceId,
    caller: &Caller<'_>,
) -> Result<MemberWithId<'a>, HeartbeatError> {
    let found = group.static_member(instance.as_str());
    let (owner, member) = found.ok_or_else(|| HeartbeatError::UnknownInstance(instance.clone()))?;
    if *owner == caller.member {
        return Ok((owner, member));
    }
    Err(HeartbeatError::FencedInstance { instance: instance.clone(), owner: owner.clone() })
}

/// Accepts the member's current epoch. Also accepts the previous epoch if the member owns only
/// assigned partitions, which means that the last response was lost.
fn check_epoch(
    member: &Member,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), HeartbeatError> {
    let received = request.member_epoch;
    let current = &member.current;
    let is_known = received == JOIN_EPOCH
        || received == current.epoch
        || (received < current.epoch
            && received == current.previous_epoch
            && owns_only_assigned(request, current));
    if is_known {
        return Ok(());
    }
    Err(HeartbeatError::FencedEpoch { received, known: current.epoch })
}

fn owns_only_assigned(
    request: &ConsumerGroupHeartbeatRequest,
    current: &CurrentAssignment,
) -> bool {
    let Some(owned) = &request.topic_partitions else { return false };
    // As in Kafka, a topic counts even if it is listed without partitions.
    let topics: HashSet<_> = partitions::topics(&current.assigned).map(TopicId::to_bytes).collect();
    owned.iter().all(|topic| topics.contains(topic.topic_id.as_bytes()))
        && partitions::owned_partitions(owned).all(|at| contains(&current.assigned, at))
}

fn unknown_member(caller: &Caller<'_>) -> HeartbeatError {
    HeartbeatError::UnknownMember { group: caller.group.clone(), member: caller.member.to_string() }
}

/// From this version on, clients generate their own member ids.
const CLIENT_GENERATED_IDS_SINCE: i16 = 1;

pub(super) fn check(
    settings: &GroupSettings,
    call: &Call<ConsumerGroupHeartbeatRequest>,
) -> Result<(), HeartbeatError> {
    let request = &call.request;
    check_names(call)?;
    match request.member_epoch {
        JOIN_EPOCH => check_join(request)?,
        STATIC_LEAVE_EPOCH => {
            require(request.instance_id.is_some(), "InstanceId can't be null.")?;
        }
        epoch => require(epoch >= LEAVE_EPOCH, "MemberEpoch is invalid.")?,
    }
    check_assignor(settings, request)
}

fn check_names(call: &Call<ConsumerGroupHeartbeatRequest>) -> Result<(), HeartbeatError> {
    let request = &call.request;
    let has_id = call.version >= CLIENT_GENERATED_IDS_SINCE
        || request.member_epoch > JOIN_EPOCH
        || request.member_epoch == LEAVE_EPOCH;
    require(!has_id || is_set(&request.member_id), "MemberId can't be empty.")?;
    require(is_set(&request.group_id), "GroupId can't be empty.")?;
    require(request.instance_id.as_deref().is_none_or(is_set), "InstanceId can't be empty.")?;
    require(request.rack_id.as_deref().is_none_or(is_set), "RackId can't be empty.")
}

fn check_join(request: &ConsumerGroupHeartbeatRequest) -> Result<(), HeartbeatError> {
    require(
        request.rebalance_timeout_ms != -1,
        "RebalanceTimeoutMs must be provided in first request.",
    )?;
    require(
        request.topic_partitions.as_ref().is_some_and(Vec::is_empty),
        "TopicPartitions must be empty when (re-)joining.",
    )?;
    require(
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some(),
        "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
    )
}

fn check_assignor(
    settings: &GroupSettings,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), HeartbeatError> {
    let known = &settings.consumer_assignors;
    match request.server_assignor.as_deref() {
        Some(assignor) if !known.iter().any(|known| known == assignor) => {
            Err(HeartbeatError::UnsupportedAssignor {
                assignor: assignor.to_owned(),
                known: known.join(", "),
            })
        }
        Some(_) | None => Ok(()),
    }
}

fn require(holds: bool, otherwise: &'static str) -> Result<(), HeartbeatError> {
    if holds { Ok(()) } else { Err(HeartbeatError::InvalidRequest(otherwise)) }
}

/// Each variant maps to a Kafka error code and a message for the client's log. The message equals
/// Kafka's where Kafka's clients or tests compare it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HeartbeatError {
    #[error("{0}")]
    InvalidRequest(&'static str),
    #[error("ServerAssignor {assignor} is not supported. Supported assignors: {known}.")]
    UnsupportedAssignor {
        assignor: String,
        /// The value of `group.consumer.assignors`.
        known: String,
    },
    #[error("the subscribed regular expression is not valid: {0}")]
    InvalidPattern(String),
    /// The group does not exist and the request is not a join.
    #[error("group {0} not found")]
    UnknownGroup(GroupId),
    #[error("Cannot upgrade classic group {group} to consumer group because {reason}.")]
    UpgradeRejected { group: GroupId, reason: &'static str },
    #[error("The consumer group has reached its maximum capacity of {0} members.")]
    GroupFull(usize),
    #[error("Member {member} is not a member of group {group}.")]
    UnknownMember { group: GroupId, member: String },
    #[error("Instance id {0} is unknown.")]
    UnknownInstance(InstanceId),
    #[error("instance id {instance} was fenced by member {owner}")]
    FencedInstance { instance: InstanceId, owner: MemberId },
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
