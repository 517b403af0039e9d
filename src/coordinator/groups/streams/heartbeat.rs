//! StreamsGroupHeartbeat: join or stay in a streams group, and the response.
//!
//! [`check`] decides everything that can fail, and changes no state. Then each step builds on the
//! records of the previous one: update the member, the topology and the group epoch, compute the
//! target assignment for that epoch, and reconcile the member towards it.
//!
//! Deviation: while the group rebalances, members are told to send their next heartbeat early. With
//! Kafka, every step of a rebalance takes up to a whole heartbeat interval.

use std::sync::Arc;
use std::time::Duration;

use highwater_config::streams::StreamsSettings;
use highwater_types::wire::Wire;

use super::activity::{Activity, Resolved};
use super::admission::{self, HeartbeatError};
use super::assignor::{self, MemberSpec};
use super::group::{GroupState, Member, MemberState, StreamsGroup};
use super::messages::{
    HeartbeatRequest, HeartbeatResponse, Property, Status, StatusCode, Topology,
};
use super::records::{NO_TOPOLOGY_EPOCH, StreamsEntry, StreamsEpochValue};
use super::tasks::{Role, Tasks};
use super::{HeartbeatReply, StreamsGroups, membership, reconciliation, topology, write};
use crate::groups::consumer::member::JOIN_EPOCH;
use crate::groups::consumer::records::TargetAssignmentValue;
use crate::groups::{Call, GroupTimer, GroupTurn};
use crate::{GroupId, MemberId};

/// A heartbeat that will succeed.
pub(super) struct Checked {
    resolved: Resolved,
    /// The static member whose place the sender takes.
    replaced: Option<MemberId>,
    owned: Option<Tasks>,
}

/// `request` must have passed `admission::validate`, and must not be a leave.
pub(super) fn check(
    shard: &StreamsGroups,
    turn: &GroupTurn<'_>,
    id: &GroupId,
    request: &HeartbeatRequest,
) -> Result<Checked, HeartbeatError> {
    if let Some(limit) = turn.exceeded_limit(request.heap_bytes(), |limits| limits.record_bytes_max)
    {
        return Err(HeartbeatError::TooLarge(limit));
    }
    let activity = shard.active.get(id);
    let cached = activity.and_then(|activity| activity.resolved.as_ref());
    let current = if activity.is_some_and(|activity| activity.is_current) { cached } else { None };
    let settings = match current {
        Some(resolved) => Arc::clone(&resolved.settings),
        None => Arc::new(shard.settings.resolve(turn.image, id.as_str())),
    };
    let group = turn.streams_group(id);
    let owned = admission::owned_tasks(request);
    let replaced = match (group, request.member_epoch) {
        (None, JOIN_EPOCH) => None,
        (None, _) => return Err(HeartbeatError::UnknownStreamsGroup(id.clone())),
        (Some(group), JOIN_EPOCH) => admission::admit_join(group, request, settings.members_max)?,
        (Some(group), _) => {
            let member = admission::find_member(group, request)?;
            admission::check_epoch(member, request, owned.as_ref())?;
            None
        }
    };
    let topology = choose_topology(group, request)?;
    let is_unchanged = |cached: &&Resolved| {
        current.is_some() || cached.topology.metadata_hash == topology::hash(topology, turn.image)
    };
    let topology = match cached.filter(is_unchanged) {
        Some(cached) => Arc::clone(&cached.topology),
        None => Arc::new(topology::configure(topology, turn.image)?),
    };
    admission::check_tasks(request, &topology)?;
    Ok(Checked { resolved: Resolved { settings, topology }, replaced, owned })
}

/// The first member's topology is the group's. Another member may only have an older one.
fn choose_topology<'a>(
    group: Option<&'a StreamsGroup>,
    request: &'a HeartbeatRequest,
) -> Result<&'a Topology, HeartbeatError> {
    match (group.and_then(|group| group.topology.as_deref()), &request.topology) {
        (Some(stored), Some(sent)) if sent.epoch >= stored.epoch => topology::is_same(stored, sent)
            .then_some(stored)
            .ok_or(HeartbeatError::InvalidRequest("Topology updates are not supported yet.")),
        (Some(topology), _) | (None, Some(topology)) => Ok(topology),
        // The topology's record is lost. The member sends it again when it rejoins.
        (None, None) => Err(HeartbeatError::UnknownState),
    }
}

pub(super) fn apply(
    shard: &mut StreamsGroups,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    call: &Call<HeartbeatRequest>,
    Checked { resolved, replaced, owned }: Checked,
) -> HeartbeatReply {
    let request = &call.request;
    let member = MemberId::new(&call.request.member_id);
    let activity =
        shard.active.entry(id.clone()).or_insert_with(|| Activity::new(&shard.footprint));
    if turn.streams_group(id).is_none_or(|group| group.members.is_empty()) {
        let delay_ms = resolved.settings.initial_rebalance_delay_ms.unsigned_abs();
        activity.delayed_until = turn.now.monotonic + Duration::from_millis(delay_ms.into());
    }
    let member_changed = membership::update(activity, turn, id, call, replaced.as_ref());
    if group_of(turn, id).topology.is_none() {
        write(turn, id, StreamsEntry::Topology(request.topology.clone()));
    }
    if !activity.is_current {
        adopt(activity, group_of(turn, id), resolved.clone());
    }
    activity.report_offsets(&member, request, || turn.admit_growth());
    if request.shutdown_application {
        activity.shutdown_requester.get_or_insert_with(|| member.clone());
    }
    if update_epoch(turn, id, &resolved, member_changed) {
        shard.rebalances.increment();
    }
    let delay = update_target(activity, turn, id, &resolved);
    let tasks_changed = reconcile(turn, id, &member, owned.as_ref());
    let session = GroupTimer::StreamsSession(id.clone(), member.clone());
    turn.set_timer(session, resolved.settings.session_timeout_ms.into());

    let group = group_of(turn, id);
    let known = &group.members[&member];
    if tasks_changed && known.metadata.user_endpoint.is_some() {
        activity.endpoints.invalidate();
    }
    let needs_tasks = if tasks_changed || request.member_epoch == JOIN_EPOCH {
        activity.await_confirmation(&member);
        true
    } else {
        owned.is_some_and(|owned| activity.has_missed(&member, &owned, &known.current.assigned))
    };
    let endpoints = &mut activity.endpoints;
    let now = turn.now.monotonic;
    let interval_ms = resolved.settings.heartbeat_interval_ms.unsigned_abs();
    if !endpoints.is_known_to(request)
        && endpoints.is_due(now, Duration::from_millis(interval_ms.into()))
    {
        endpoints.rebuild(group, &resolved.topology, now, || turn.admit_growth());
    }
    let outcome = Outcome { group, activity, resolved: &resolved, delay, needs_tasks };
    let response = build(&outcome, call);
    if replaced.is_some() && group.members.len() == 1 {
        // As in Kafka. The group never becomes empty, so the request would end every restart.
        activity.shutdown_requester = None;
    }
    HeartbeatReply { response, missing_topics: Arc::clone(&resolved.topology.missing_topics) }
}

/// Keeps what follows from a new metadata image.
fn adopt(activity: &mut Activity, group: &StreamsGroup, resolved: Resolved) {
    // An input topic may have grown although no task has changed.
    if activity.resolved.as_ref().is_some_and(|old| old.topology != resolved.topology)
        && group.members.values().any(serves_queries)
    {
        activity.endpoints.invalidate();
    }
    activity.set_resolved(resolved, 2 * group.topology.as_deref().map_or(0, Wire::heap_bytes));
}

fn serves_queries(member: &Member) -> bool {
    member.metadata.user_endpoint.is_some() && !member.current.assigned.is_empty()
}

fn group_of<'a>(turn: &'a GroupTurn<'_>, id: &GroupId) -> &'a StreamsGroup {
    turn.streams_group(id).expect("the member's record has created the group")
}

/// Bumps the group epoch if anything that the assignment depends on has changed.
fn update_epoch(
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    Resolved { settings, topology }: &Resolved,
    member_changed: bool,
) -> bool {
    let group = group_of(turn, id);
    let validated = if topology.problem.is_none() { group.topology.as_ref() } else { None };
    let next = StreamsEpochValue {
        metadata_hash: topology.metadata_hash,
        validated_topology_epoch: validated.map_or(NO_TOPOLOGY_EPOCH, |topology| topology.epoch),
        assignment_configs: Some(assignment_configs(settings)),
        ..group.metadata
    };
    let has_changed = member_changed || next != group.metadata;
    if has_changed {
        let epoch = next.epoch.saturating_add(1);
        write(turn, id, StreamsEntry::Epoch(Some(StreamsEpochValue { epoch, ..next })));
    }
    has_changed
}

fn assignment_configs(settings: &StreamsSettings) -> Vec<Property> {
    let configs = [
        ("num.standby.replicas", settings.standby_replicas.to_string()),
        ("rack.aware.assignment.tags", settings.required_client_tags.join(",")),
    ];
    let set = configs.into_iter().filter(|(_, value)| !value.is_empty());
    set.map(|(key, value)| Property { key: key.to_owned(), value }).collect()
}

/// Computes the target assignment for the group epoch, unless it exists or has to wait: for a
/// delay, or for memory if it has more tasks.
fn update_target(
    activity: &Activity,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    Resolved { settings, topology }: &Resolved,
) -> Option<Delay> {
    let group = group_of(turn, id);
    let now = turn.now;
    if now.monotonic < activity.delayed_until {
        let left = activity.delayed_until - now.monotonic;
        return Some(Delay::Initial(i32::try_from(left.as_millis() + 1).unwrap_or(i32::MAX)));
    }
    if group.target_epoch.assignment_epoch >= group.metadata.epoch {
        return None;
    }
    let interval_ms = settings.assignment_interval_ms;
    if let Some(left_ms) = group.target_epoch.interval_left_ms(now.wall, interval_ms) {
        return Some(Delay::Interval(left_ms));
    }
    let tasks = topology
        .subtopologies
        .values()
        .map(|subtopology| subtopology.tasks.unsigned_abs() as usize);
    let targeted =
        group.targets.values().flat_map(Tasks::iter).filter(|entry| entry.0 == Role::Active);
    if tasks.sum::<usize>() > targeted.count() && !turn.admit_growth() {
        return None;
    }
    let members = group.members.iter().map(|(id, member)| MemberSpec {
        process_id: &member.metadata.process_id,
        assigned: &member.current.assigned,
        offsets: activity.offsets_of(id).map_or(&[], |reported| &reported.offsets),
    });
    let targets = assignor::assign(topology, &Vec::from_iter(members), settings.standby_replicas);
    let changed = group.members.keys().zip(targets);
    let changed = changed.filter(|(member, tasks)| group.targets.get(*member) != Some(tasks));
    let mut entries: Vec<_> = changed
        .map(|(member, tasks)| StreamsEntry::Target(member.clone(), Some(tasks.to_lists())))
        .collect();
    entries.push(StreamsEntry::TargetEpoch(Some(TargetAssignmentValue {
        assignment_epoch: group.metadata.epoch,
        assignment_timestamp: now.wall,
    })));
    entries.into_iter().for_each(|entry| write(turn, id, entry));
    None
}

/// Returns true if the member's tasks have changed. More tasks wait for memory.
fn reconcile(
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    member: &MemberId,
    owned: Option<&Tasks>,
) -> bool {
    let group = group_of(turn, id);
    let Some(next) = reconciliation::next_assignment(group, member, owned) else { return false };
    let known = &group.members[member];
    let gains_tasks = next.assigned.iter().count() > known.current.assigned.iter().count();
    // A join must get an epoch, and a revocation must end before its timeout.
    let may_wait =
        known.current.epoch != JOIN_EPOCH && known.current.state != MemberState::Unrevoked;
    if gains_tasks && may_wait && !turn.admit_growth() {
        return false;
    }
    let tasks_changed = next.assigned != known.current.assigned;
    let timeout_ms = known.metadata.rebalance_timeout_ms;
    let timer = GroupTimer::StreamsRebalance(id.clone(), member.clone());
    if next.state == MemberState::Unrevoked {
        turn.set_timer(timer, timeout_ms.into());
    } else {
        turn.cancel_timer(&timer);
    }
    write(turn, id, StreamsEntry::Current(member.clone(), Some(next.to_value())));
    tasks_changed
}

/// The shortest heartbeat interval that a member is told.
pub const EARLY_HEARTBEAT_MS: i32 = 50;

/// How many times more often members send heartbeats while tasks move between them.
const REBALANCE_SPEEDUP: i32 = 10;

/// The first version whose clients know [`StatusCode::MissingClientTags`].
const CLIENT_TAGS_STATUS_SINCE: i16 = 1;

/// Why the target assignment is not computed yet, and the milliseconds until it can be.
#[derive(Clone, Copy, Debug)]
enum Delay {
    /// `streams.initial.rebalance.delay.ms`.
    Initial(i32),
    /// `streams.assignment.interval.ms`.
    Interval(i32),
}

/// The state after a heartbeat.
struct Outcome<'a> {
    group: &'a StreamsGroup,
    activity: &'a Activity,
    resolved: &'a Resolved,
    delay: Option<Delay>,
    needs_tasks: bool,
}

fn build(outcome: &Outcome<'_>, call: &Call<HeartbeatRequest>) -> HeartbeatResponse {
    let Outcome { group, activity, resolved, .. } = outcome;
    let request = &call.request;
    let member = &group.members[request.member_id.as_str()];
    let tasks = outcome.needs_tasks.then(|| member.current.assigned.to_lists());
    let (active_tasks, standby_tasks, warmup_tasks) = tasks.map_or((None, None, None), |tasks| {
        (Some(tasks.active), Some(tasks.standby), Some(tasks.warmup))
    });
    let (endpoint_information_epoch, partitions_by_user_endpoint) =
        activity.endpoints.update_for(request);
    HeartbeatResponse {
        member_id: request.member_id.clone(),
        member_epoch: member.current.epoch,
        heartbeat_interval_ms: heartbeat_interval_ms(outcome),
        task_offset_interval_ms: resolved.settings.task_offset_interval_ms,
        acceptable_recovery_lag: resolved.settings.acceptable_recovery_lag,
        status: Some(statuses(outcome, member, call.version)),
        active_tasks,
        standby_tasks,
        warmup_tasks,
        endpoint_information_epoch,
        partitions_by_user_endpoint,
        ..HeartbeatResponse::default()
    }
}

/// A group that is not ready keeps the full interval: Kafka Streams waits two intervals for missing
/// source topics before it fails.
fn heartbeat_interval_ms(outcome: &Outcome<'_>) -> i32 {
    let interval_ms = outcome.resolved.settings.heartbeat_interval_ms;
    let early_ms = match (outcome.group.state(), outcome.delay) {
        (GroupState::Empty | GroupState::NotReady | GroupState::Stable, _) => return interval_ms,
        (_, Some(Delay::Initial(left_ms))) => left_ms,
        (_, Some(Delay::Interval(left_ms))) => left_ms.min(interval_ms / REBALANCE_SPEEDUP),
        (GroupState::Assigning | GroupState::Reconciling, None) => interval_ms / REBALANCE_SPEEDUP,
    };
    early_ms.max(EARLY_HEARTBEAT_MS).min(interval_ms)
}

fn statuses(outcome: &Outcome<'_>, member: &Member, version: i16) -> Vec<Status> {
    let Outcome { group, activity, resolved, delay, .. } = outcome;
    let own_epoch = member.metadata.topology_epoch;
    let tags = &member.metadata.client_tags;
    let stale =
        group.topology.as_ref().filter(|topology| own_epoch < topology.epoch).map(|topology| {
            let detail = format!(
                "The member's topology epoch {own_epoch} is behind the group's topology epoch {}.",
                topology.epoch
            );
            Status::new(StatusCode::StaleTopology, detail)
        });
    let delayed = delay.map(|delay| {
        let cause = match delay {
            Delay::Initial(_) => "initial rebalance delay",
            Delay::Interval(_) => "assignment interval",
        };
        let detail = format!("Assignment delayed due to the configured {cause}.");
        Status::new(StatusCode::AssignmentDelayed, detail)
    });
    let shutdown = activity.shutdown_requester.as_ref().map(|requester| {
        let detail = format!(
            "Streams group member {requester} encountered a fatal error and requested a shutdown \
             for the entire application."
        );
        Status::new(StatusCode::ShutdownApplication, detail)
    });
    let required = resolved.settings.required_client_tags.iter().map(String::as_str);
    let missing: Vec<_> = required.filter(|key| tags.iter().all(|tag| tag.key != *key)).collect();
    let untagged = (version >= CLIENT_TAGS_STATUS_SINCE && !missing.is_empty()).then(|| {
        let detail = format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them \
             via 'client.tag.<tagKey>' in your Streams config.",
            missing.join(", ")
        );
        Status::new(StatusCode::MissingClientTags, detail)
    });
    let all = [stale, delayed, resolved.topology.problem.clone(), shutdown, untagged];
    all.into_iter().flatten().collect()
}
