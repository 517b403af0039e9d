//! Validates a heartbeat and identifies its sender, or names its error. Nothing here changes any
//! state.

use std::collections::{BTreeSet, HashSet};

use highwater_types::error_code::ErrorCode;

use super::group::{Assignment, Member, MemberState, StreamsGroup};
use super::messages::{HeartbeatRequest, HeartbeatResponse, TaskIds};
use super::tasks::{Role, Tasks};
use super::topology::{self, ConfiguredTopology, InvalidTopology};
use crate::groups::commands::is_set;
use crate::groups::consumer::member::{JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::{GroupId, MemberId};

/// The limit of DNS.
const HOST_BYTES_MAX: usize = 255;

pub(super) fn validate(request: &HeartbeatRequest) -> Result<(), HeartbeatError> {
    let mut subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    require(
        subtopologies.all(|subtopology| subtopology.source_topic_regex.is_empty()),
        "Regular expressions for source topics are not supported yet.",
    )?;
    require(is_set(&request.member_id), "MemberId can't be empty.")?;
    require(is_set(&request.group_id), "GroupId can't be empty.")?;
    require(request.instance_id.as_deref().is_none_or(is_set), "InstanceId can't be empty.")?;
    require(request.rack_id.as_deref().is_none_or(is_set), "RackId can't be empty.")?;
    require(
        request.user_endpoint.as_ref().is_none_or(|endpoint| endpoint.host.len() <= HOST_BYTES_MAX),
        "The host of UserEndpoint can't be longer than 255 bytes.",
    )?;
    match request.member_epoch {
        JOIN_EPOCH => validate_join(request)?,
        STATIC_LEAVE_EPOCH => require(request.instance_id.is_some(), "InstanceId can't be null.")?,
        epoch if epoch < STATIC_LEAVE_EPOCH => return Err(HeartbeatError::InvalidEpoch(epoch)),
        _ => {}
    }
    let lists = task_lists(request).iter().flatten().count();
    require(matches!(lists, 0 | 3), "If one task-type is non-null, all must be non-null.")?;
    require(
        request.member_epoch == JOIN_EPOCH || request.topology.is_none(),
        "Topology can only be provided when (re-)joining.",
    )?;
    let mut keys = HashSet::new();
    let are_unique = request.client_tags.iter().flatten().all(|tag| keys.insert(&tag.key));
    require(are_unique, "ClientTags can't contain a key twice.")?;
    for offsets in [&request.task_offsets, &request.task_end_offsets].into_iter().flatten() {
        let mut seen = HashSet::new();
        if let Some(repeated) =
            offsets.iter().find(|offset| !seen.insert((&offset.subtopology_id, offset.partition)))
        {
            return Err(HeartbeatError::DuplicateTaskOffset(
                repeated.subtopology_id.clone(),
                repeated.partition,
            ));
        }
    }
    Ok(())
}

fn validate_join(request: &HeartbeatRequest) -> Result<(), HeartbeatError> {
    require(
        request.rebalance_timeout_ms != -1,
        "RebalanceTimeoutMs must be provided in first request.",
    )?;
    let [active, standby, warmup] =
        task_lists(request).map(|list| list.is_some_and(<[_]>::is_empty));
    require(active, "ActiveTasks must be empty when (re-)joining.")?;
    require(standby, "StandbyTasks must be empty when (re-)joining.")?;
    require(warmup, "WarmupTasks must be empty when (re-)joining.")?;
    match &request.topology {
        None => Err(HeartbeatError::InvalidRequest("Topology must be non-null when (re-)joining.")),
        Some(sent) if sent.epoch < 0 => Err(HeartbeatError::InvalidTopologyEpoch(sent.epoch)),
        Some(sent) => Ok(topology::check_changelogs(sent)?),
    }
}

fn require(holds: bool, otherwise: &'static str) -> Result<(), HeartbeatError> {
    if holds { Ok(()) } else { Err(HeartbeatError::InvalidRequest(otherwise)) }
}

fn task_lists(request: &HeartbeatRequest) -> [Option<&[TaskIds]>; 3] {
    [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks].map(Option::as_deref)
}

/// The tasks that the sender reports to have, if it does.
pub(super) fn owned_tasks(request: &HeartbeatRequest) -> Option<Tasks> {
    let [active, standby, warmup] = task_lists(request);
    Some(Tasks::from_lists([active?, standby?, warmup?]))
}

/// Checks that the sender may join. Returns the static member that it takes the place of.
pub(super) fn admit_join(
    group: &StreamsGroup,
    request: &HeartbeatRequest,
    members_max: usize,
) -> Result<Option<MemberId>, HeartbeatError> {
    let instance = request.instance_id.as_ref();
    match instance.and_then(|instance| Some((instance, group.static_member(instance)?))) {
        Some((_, (id, old))) if old.current.epoch == STATIC_LEAVE_EPOCH => Ok(Some(id.clone())),
        Some((instance, (owner, _))) => Err(HeartbeatError::UnreleasedInstance {
            member: request.member_id.clone(),
            instance: instance.clone(),
            owner: owner.clone(),
        }),
        None if group.members.len() < members_max => Ok(None),
        None if group.members.contains_key(request.member_id.as_str()) => Ok(None),
        None => Err(HeartbeatError::GroupFull(members_max)),
    }
}

/// Finds the sender of a heartbeat that is not a join.
pub(super) fn find_member<'a>(
    group: &'a StreamsGroup,
    request: &HeartbeatRequest,
) -> Result<&'a Member, HeartbeatError> {
    let member = || request.member_id.clone();
    let Some(instance) = &request.instance_id else {
        let unknown =
            || HeartbeatError::UnknownMember { group: request.group_id.clone(), member: member() };
        return group.members.get(request.member_id.as_str()).ok_or_else(unknown);
    };
    match group.static_member(instance) {
        Some((id, found)) if id.as_str() == request.member_id => Ok(found),
        Some((owner, _)) => Err(HeartbeatError::FencedInstance {
            member: member(),
            instance: instance.clone(),
            owner: owner.clone(),
        }),
        None => Err(HeartbeatError::UnknownInstance(instance.clone())),
    }
}

/// The previous epoch is valid too, because the response with the new one may have been lost. The
/// member must then have nothing that it is no longer assigned.
pub(super) fn check_epoch(
    Member { current, .. }: &Member,
    request: &HeartbeatRequest,
    owned: Option<&Tasks>,
) -> Result<(), HeartbeatError> {
    let received = request.member_epoch;
    let is_previous = received < current.epoch && received == current.previous_epoch;
    if received != current.epoch && !(is_previous && owns_only_assigned(request, owned, current)) {
        return Err(HeartbeatError::FencedEpoch { received, known: current.epoch });
    }
    if current.state == MemberState::Unknown && !owned.is_some_and(Tasks::is_empty) {
        return Err(HeartbeatError::UnknownState);
    }
    Ok(())
}

fn owns_only_assigned(
    request: &HeartbeatRequest,
    owned: Option<&Tasks>,
    current: &Assignment,
) -> bool {
    // As in Kafka, a subtopology counts even if it is listed without partitions.
    let subtopologies: BTreeSet<_> =
        current.assigned.iter().map(|(role, task, _)| (role, &*task.subtopology)).collect();
    Role::ALL.into_iter().zip(task_lists(request)).all(|(role, list)| {
        let mut listed = list.into_iter().flatten();
        listed.all(|tasks| subtopologies.contains(&(role, tasks.subtopology_id.as_str())))
    }) && owned.is_some_and(|owned| {
        owned.iter().all(|(role, task, _)| current.assigned.contains(role, task))
    })
}

/// Checks that the reported tasks exist, which is known only once the group is ready.
pub(super) fn check_tasks(
    request: &HeartbeatRequest,
    configured: &ConfiguredTopology,
) -> Result<(), HeartbeatError> {
    if configured.problem.is_some() {
        return Ok(());
    }
    for TaskIds { subtopology_id, partitions } in
        task_lists(request).into_iter().flatten().flatten()
    {
        let unknown = || HeartbeatError::UnknownSubtopology(subtopology_id.clone());
        let tasks =
            configured.subtopologies.get(subtopology_id.as_str()).ok_or_else(unknown)?.tasks;
        if let Some(&partition) =
            partitions.iter().find(|partition| !(0..tasks).contains(*partition))
        {
            let subtopology = subtopology_id.clone();
            return Err(HeartbeatError::UnknownTask { subtopology, partition, tasks });
        }
    }
    Ok(())
}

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
