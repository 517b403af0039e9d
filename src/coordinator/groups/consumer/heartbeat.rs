//! ConsumerGroupHeartbeat: join, stay in or leave a consumer group.
//!
//! The sender is validated first, which changes no state. Then each step builds on the records of
//! the previous one: update the subscription and group epoch, compute the target assignment for
//! that epoch, and reconcile the member towards it.

use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::admission::{self, AdmittedMember, Caller, HeartbeatError};
use super::member::{JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use super::partitions::{self, AssignedPartition};
use super::timers::GroupTimeouts;
use super::{fencing, reconciliation, subscription, target_assignment};
use crate::groups::commands::{text, wire_id};
use crate::groups::{Call, ConsumerTimer, GroupShard, GroupTurn};
use crate::pattern::{WorkBudget, topics_matching};
use crate::{GroupId, MemberId};

type Request = ConsumerGroupHeartbeatRequest;
type Response = ConsumerGroupHeartbeatResponse;

/// Validates the request and names its sender, generating a member id if the request has none.
pub(crate) fn identify<'a>(
    shard: &GroupShard,
    turn: &GroupTurn<'_>,
    group: &'a GroupId,
    call: &'a Call<Request>,
) -> Result<Caller<'a>, HeartbeatError> {
    admission::check(&shard.settings, call)?;
    let request = &call.request;
    let member = if request.member_id.is_empty() {
        MemberId::new(&turn.new_id().to_string())
    } else {
        MemberId::new(&request.member_id)
    };
    Ok(Caller { group, member, request })
}

/// Handles a heartbeat that joins the group or stays in it. The group must not be a classic one.
pub(crate) fn join_or_stay(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: &Call<Request>,
    caller: &Caller<'_>,
) -> Result<Response, HeartbeatError> {
    let group = caller.group;
    let existing = turn.consumer_group(group);
    let admitted = admission::admit(&shard.settings, existing, caller)?;
    if let AdmittedMember::Replaces { old, new } = &admitted {
        fencing::replace(turn, group, old, new);
    }
    let member = admitted.id();
    let subscribed = subscription::update(shard, turn, group, &admitted, call);
    target_assignment::update(shard, turn, group);
    let owned = caller.request.topic_partitions.as_deref();
    let reported = || owned.map(|owned| partitions::owned_partitions(owned).collect());
    let moved = reconciliation::reconcile(turn, group, member, reported, subscribed);
    let limits = GroupTimeouts::of(&shard.settings, turn.image, group);
    turn.set_timer(ConsumerTimer::Session.of(group, member), limits.session_timeout_ms.into());
    let include_assignment =
        moved || caller.request.member_epoch == JOIN_EPOCH || is_full_request(caller.request);
    Ok(heartbeat_response(turn, group, member, include_assignment)
        .with_heartbeat_interval_ms(limits.heartbeat_interval_ms))
}

/// Rejects a regular expression that is invalid or too expensive, before any record is written. The
/// sender is validated first. An expression that a member already has is not checked again.
pub(crate) fn check_pattern(
    shard: &mut GroupShard,
    turn: &GroupTurn<'_>,
    caller: &Caller<'_>,
) -> Result<(), HeartbeatError> {
    let Some(pattern) = caller.request.subscribed_topic_regex.as_deref() else { return Ok(()) };
    let existing = turn.consumer_group(caller.group);
    match existing {
        Some(_) => drop(admission::admit(&shard.settings, existing, caller)?),
        None if caller.request.member_epoch == JOIN_EPOCH => {}
        // The request will fail anyway, because the group does not exist.
        None => return Ok(()),
    }
    if !pattern.is_empty() && existing.is_none_or(|group| group.pattern_subscribers(pattern) == 0) {
        let topics = topics_matching(pattern, turn.image, &mut WorkBudget::for_patterns(1));
        let topics = topics.map_err(HeartbeatError::InvalidPattern)?;
        shard.consumer_topics.checked_pattern = Some((pattern.to_owned(), topics));
    }
    Ok(())
}

/// True for a full request, which a member sends when it joins or after an error or timeout.
fn is_full_request(request: &Request) -> bool {
    request.rebalance_timeout_ms != -1
        && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
        && request.topic_partitions.is_some()
}

fn heartbeat_response(
    turn: &GroupTurn<'_>,
    group: &GroupId,
    id: &MemberId,
    include_assignment: bool,
) -> Response {
    let response = Response::default().with_member_id(Some(text(id.as_str())));
    let Some(member) = turn.consumer_member(group, id) else { return response };
    let assignment = include_assignment.then(|| assignment(&member.current.assigned));
    response.with_member_epoch(member.current.epoch).with_assignment(assignment)
}

fn assignment(assigned: &[AssignedPartition]) -> Assignment {
    let topics = assigned.chunk_by(|a, b| a.id.topic == b.id.topic).map(|chunk| {
        TopicPartitions::default()
            .with_topic_id(wire_id(chunk[0].id.topic))
            .with_partitions(chunk.iter().map(|held| held.id.partition.get()).collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}

/// Handles a heartbeat that leaves the group. Returns the member that the caller must remove, or
/// `None` for a static member that leaves temporarily and keeps its assignment.
pub(crate) fn leave(
    turn: &mut GroupTurn<'_>,
    caller: &Caller<'_>,
) -> Result<Option<MemberId>, HeartbeatError> {
    let request = caller.request;
    let group = turn
        .consumer_group(caller.group)
        .ok_or_else(|| HeartbeatError::UnknownGroup(caller.group.clone()))?;
    let (id, _) = admission::leaving_member(group, caller)?;
    let id = id.clone();
    if request.member_epoch == STATIC_LEAVE_EPOCH && request.instance_id.is_some() {
        fencing::leave_temporarily(turn, caller.group, &id);
        return Ok(None);
    }
    Ok(Some(id))
}
