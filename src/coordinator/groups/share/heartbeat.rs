//! ShareGroupHeartbeat: join, stay in or leave a share group.
//!
//! The sender is validated first, which changes no state. Then each step builds on the records of
//! the previous one: update the subscription and the group epoch, compute the target assignment,
//! move the member to it, and create the state of new partitions.
//!
//! Deviation: a member whose assignment is about to change is told to send its next heartbeat
//! early. With Kafka it waits a whole interval for its first partitions.

use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::commands::ShareGroupError;
use super::group::{ShareGroup, TOPIC_BYTES, subscription_bytes};
use super::records::{ShareGroupEntry, ShareMemberValue};
use super::{ShareGroups, assignment, operations, state_partitions, write};
use crate::groups::commands::{GROWTH_BYTES_MAX, is_set, text, wire_id};
use crate::groups::consumer::member::{JOIN_EPOCH, LEAVE_EPOCH};
use crate::groups::consumer::partitions::TopicIdPartition;
use crate::groups::consumer::records::TargetAssignmentValue;
use crate::groups::consumer::subscription::topic_names;
use crate::groups::{Call, GroupTimer, GroupTurn};
use crate::{GroupId, MemberId};

type Request = ShareGroupHeartbeatRequest;
type Response = ShareGroupHeartbeatResponse;

/// The longest member id: a UUID in its hyphenated form.
const MEMBER_ID_CHARS_MAX: usize = 36;

/// The shortest heartbeat interval that a member is told while its assignment is pending.
const EARLY_HEARTBEAT_MS: i32 = 50;

pub(super) fn handle(
    shard: &mut ShareGroups,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    call: &Call<Request>,
) -> Response {
    let response = validate(turn, &call.request).and_then(|()| {
        let member = MemberId::new(&call.request.member_id);
        let response = match call.request.member_epoch {
            0 if !turn.hard().share.contains(id.as_str())
                && !operations::admit_state(turn, id, 1) =>
            {
                return Err(ShareGroupError::StateUnavailable);
            }
            LEAVE_EPOCH => leave(turn, id, &member)?,
            _ => join_or_stay(shard, turn, id, &member, call)?,
        };
        Ok(response.with_member_id(Some(text(member.as_str()))))
    });
    response.unwrap_or_else(|error| error.heartbeat_response())
}

fn validate(turn: &GroupTurn<'_>, request: &Request) -> Result<(), ShareGroupError> {
    let id_chars = request.member_id.encode_utf16().take(MEMBER_ID_CHARS_MAX + 1).count();
    require((1..=MEMBER_ID_CHARS_MAX).contains(&id_chars), "Invalid member id in the request.")?;
    require(is_set(&request.member_id), "MemberId can't be empty.")?;
    require(is_set(&request.group_id), "GroupId can't be empty.")?;
    require(request.rack_id.as_deref().is_none_or(is_set), "RackId can't be empty.")?;
    require(request.member_epoch >= LEAVE_EPOCH, "MemberEpoch is invalid.")?;
    let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
    require(
        request.member_epoch != JOIN_EPOCH || !topics.is_empty(),
        "SubscribedTopicNames must be set in first request.",
    )?;
    let bytes = topics.iter().map(|name| name.len()).sum();
    match turn.exceeded_limit(bytes, |limits| limits.record_bytes_max) {
        Some(limit) => Err(ShareGroupError::SubscriptionTooLarge(limit)),
        None => Ok(()),
    }
}

fn require(holds: bool, otherwise: &'static str) -> Result<(), ShareGroupError> {
    if holds { Ok(()) } else { Err(ShareGroupError::InvalidRequest(otherwise)) }
}

fn join_or_stay(
    shard: &mut ShareGroups,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    member: &MemberId,
    call: &Call<Request>,
) -> Result<Response, ShareGroupError> {
    let settings = shard.settings_of(turn, id);
    admit(turn.share_group(id), id, &call.request, settings.members_max)?;
    let resubscribed = update_member(turn, id, member, call);
    let needs_refresh = resubscribed || !shard.activity(id).is_refreshed;
    let bumped = needs_refresh && assignment::refresh_epoch(turn, id, resubscribed);
    let postponed_ms = assignment::update_target(turn, id, settings.assignment_interval_ms);
    let moved = assignment::reconcile(turn, id, member, bumped);
    if needs_refresh && settings.new_topics_start_at_zero {
        state_partitions::await_missing_topics(turn, id);
    }
    if needs_refresh {
        shard.activity(id).is_refreshed = operations::initialize_subscribed(shard, turn, id);
    }
    renew_session(shard, turn, id, member.clone());

    let group = turn.share_group(id).expect("the member's record has created the group");
    let activity = shard.activity(id);
    let awaits_state = !activity.operations.is_idle()
        && (!activity.is_refreshed || !group.partitions.initializing.is_empty());
    let early_ms = if awaits_state { Some(0) } else { postponed_ms };
    let interval_ms = early_ms.map_or(i32::MAX, |early_ms| early_ms.max(EARLY_HEARTBEAT_MS));
    let current = group.current_of(member);
    let is_full_request = call.request.subscribed_topic_names.is_some();
    Ok(Response::default()
        .with_member_epoch(current.epoch)
        .with_heartbeat_interval_ms(interval_ms.min(settings.heartbeat_interval_ms))
        .with_assignment((moved || is_full_request).then(|| to_assignment(&current.assigned))))
}

/// Checks that the sender may join, or is a member with a valid epoch.
fn admit(
    group: Option<&ShareGroup>,
    id: &GroupId,
    request: &Request,
    members_max: usize,
) -> Result<(), ShareGroupError> {
    let member = request.member_id.as_str();
    let received = request.member_epoch;
    let group = match group {
        Some(group) => group,
        None if received == JOIN_EPOCH => return Ok(()),
        None => return Err(ShareGroupError::UnknownShareGroup(id.clone())),
    };
    match group.members.get_key_value(member) {
        None if group.members.len() >= members_max => Err(ShareGroupError::GroupFull(members_max)),
        _ if received == JOIN_EPOCH => Ok(()),
        None => Err(ShareGroupError::UnknownMember { group: id.clone(), member: member.into() }),
        Some((member, _)) => {
            // The previous epoch is valid: the response with the new one may have been lost.
            let current = group.current_of(member);
            if received == current.epoch || received == current.previous_epoch {
                return Ok(());
            }
            Err(ShareGroupError::FencedEpoch { received, known: current.epoch })
        }
    }
}

/// Records the member's metadata if it is new or different. Returns true if its topics changed.
fn update_member(
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    member: &MemberId,
    Call { client, request, .. }: &Call<Request>,
) -> bool {
    let known = turn.share_group(id).and_then(|group| group.members.get(member));
    let rack = request.rack_id.as_deref().or_else(|| known?.rack_id.as_deref());
    let names = request.subscribed_topic_names.as_ref();
    let topics = names.map(|names| topic_names(names.iter().map(|name| name.as_str())));
    let new_topics =
        topics.filter(|topics| known.is_none_or(|known| known.subscribed_topic_names != *topics));
    let is_same_client = known.is_some_and(|known| {
        (known.rack_id.as_deref(), known.client_id.as_str(), known.client_host.as_str())
            == (rack, &*client.id, &*client.host)
    });
    let resubscribed = new_topics.is_some();
    if resubscribed || !is_same_client {
        let old_topics = || known.map(|known| known.subscribed_topic_names.clone());
        let value = ShareMemberValue {
            rack_id: rack.map(str::to_owned),
            client_id: client.id.to_string(),
            client_host: client.host.to_string(),
            subscribed_topic_names: new_topics.or_else(old_topics).unwrap_or_default(),
        };
        write(turn, id, ShareGroupEntry::Member(member.clone(), Some(value)));
    }
    resubscribed
}

pub(super) fn renew_session(
    shard: &mut ShareGroups,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    member: MemberId,
) {
    let timeout_ms = shard.settings_of(turn, id).session_timeout_ms;
    turn.set_timer(GroupTimer::ShareSession(id.clone(), member), timeout_ms.into());
}

fn to_assignment(assigned: &[TopicIdPartition]) -> Assignment {
    let topics = assigned.chunk_by(|a, b| a.topic == b.topic).map(|chunk| {
        TopicPartitions::default()
            .with_topic_id(wire_id(chunk[0].topic))
            .with_partitions(chunk.iter().map(|at| at.partition.get()).collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}

fn leave(
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    member: &MemberId,
) -> Result<Response, ShareGroupError> {
    let group = turn.share_group(id).ok_or_else(|| ShareGroupError::UnknownGroup(id.clone()))?;
    if !group.members.contains_key(member) {
        let member = member.to_string();
        return Err(ShareGroupError::UnknownMember { group: id.clone(), member });
    }
    remove_member(turn, id, member);
    Ok(Response::default().with_member_epoch(LEAVE_EPOCH))
}

/// Removes a member that has left or timed out. The others get its partitions with their next
/// heartbeats.
pub(super) fn remove_member(turn: &mut GroupTurn<'_>, id: &GroupId, member: &MemberId) {
    turn.cancel_timer(&GroupTimer::ShareSession(id.clone(), member.clone()));
    write(turn, id, ShareGroupEntry::Current(member.clone(), None));
    write(turn, id, ShareGroupEntry::Target(member.clone(), None));
    write(turn, id, ShareGroupEntry::Member(member.clone(), None));
    assignment::refresh_epoch(turn, id, true);
    if let Some(group) = turn.share_group(id).filter(|group| group.members.is_empty()) {
        let value = TargetAssignmentValue::untimed(group.metadata.epoch);
        write(turn, id, ShareGroupEntry::TargetEpoch(Some(value)));
    }
}

/// True for a new member, or for a known one whose subscription is much larger than before.
pub(super) fn grows(group: Option<&ShareGroup>, request: &Request) -> bool {
    let Some(known) = group.and_then(|group| group.members.get(request.member_id.as_str())) else {
        return request.member_epoch == JOIN_EPOCH;
    };
    let topics = request.subscribed_topic_names.iter().flatten();
    let bytes: usize = topics.map(|name| TOPIC_BYTES + name.len()).sum();
    bytes > subscription_bytes(known) + GROWTH_BYTES_MAX
}
