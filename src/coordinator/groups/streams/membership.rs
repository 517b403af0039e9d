//! Adds, updates, replaces and removes the members of a streams group.

use super::activity::Activity;
use super::admission::{self, HeartbeatError};
use super::group::Assignment;
use super::messages::{HeartbeatRequest, HeartbeatResponse};
use super::records::{StreamsEntry, StreamsEpochValue, StreamsMemberValue};
use super::tasks::Tasks;
use super::{StreamsGroups, write};
use crate::groups::consumer::member::{JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::groups::consumer::records::TargetAssignmentValue;
use crate::groups::{Call, GroupTimer, GroupTurn};
use crate::{GroupId, MemberId};

/// Records the sender's metadata if it is new or different, after giving it the place of
/// `replaced`. Returns true if the group needs a new assignment.
pub(super) fn update(
    activity: &mut Activity,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    call: &Call<HeartbeatRequest>,
    replaced: Option<&MemberId>,
) -> bool {
    let member = MemberId::new(&call.request.member_id);
    let displaces_another = replaced.is_some_and(|old| replace(activity, turn, id, old, &member));
    let known = turn.streams_group(id).and_then(|group| group.members.get(&member));
    let known = known.map(|known| &known.metadata);
    let updated = updated_metadata(known.cloned().unwrap_or_default(), call);
    if known == Some(&updated) {
        return displaces_another;
    }
    if known.and_then(|known| known.user_endpoint.as_ref()) != updated.user_endpoint.as_ref() {
        activity.endpoints.invalidate();
    }
    // A static member may return from another host without causing a rebalance.
    let keeps_assignment = call.request.instance_id.is_some()
        && known.is_some_and(|known| assignor_input(known) == assignor_input(&updated));
    write(turn, id, StreamsEntry::Member(member, Some(updated)));
    displaces_another || !keeps_assignment
}

/// True if the heartbeat has a field that members send only when they join, or when it changes.
pub(super) fn describes_member(request: &HeartbeatRequest) -> bool {
    request.member_epoch == JOIN_EPOCH
        || request.rebalance_timeout_ms != -1
        || request.process_id.is_some()
        || request.rack_id.is_some()
        || request.client_tags.is_some()
        || request.user_endpoint.is_some()
}

fn assignor_input(member: &StreamsMemberValue) -> impl PartialEq {
    (member.topology_epoch, &member.rack_id, &member.process_id, &member.client_tags)
}

fn updated_metadata(
    known: StreamsMemberValue,
    Call { client, request, .. }: &Call<HeartbeatRequest>,
) -> StreamsMemberValue {
    let mut client_tags = request.client_tags.clone().unwrap_or(known.client_tags);
    client_tags.sort_by(|a, b| a.key.cmp(&b.key));
    let old_endpoint = if request.member_epoch == JOIN_EPOCH { None } else { known.user_endpoint };
    StreamsMemberValue {
        instance_id: request.instance_id.clone().or(known.instance_id),
        rack_id: request.rack_id.clone().or(known.rack_id),
        client_id: client.id.to_string(),
        client_host: client.host.to_string(),
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            -1 => known.rebalance_timeout_ms,
            timeout_ms => timeout_ms,
        },
        topology_epoch: request
            .topology
            .as_ref()
            .map_or(known.topology_epoch, |topology| topology.epoch),
        process_id: request.process_id.clone().unwrap_or(known.process_id),
        user_endpoint: request.user_endpoint.clone().or(old_endpoint),
        client_tags,
    }
}

/// Moves everything of the static member `old` to `new`. Returns true if `new` was the id of
/// another member, which is overwritten.
fn replace(
    activity: &mut Activity,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    old: &MemberId,
    new: &MemberId,
) -> bool {
    let Some(group) = turn.streams_group(id) else { return false };
    let displaces_another = old != new && group.members.contains_key(new);
    let member = group.members[old].clone();
    let target = group.target_of(old).to_lists();
    let current = Assignment { epoch: JOIN_EPOCH, previous_epoch: JOIN_EPOCH, ..member.current };
    activity.forget(old);
    write_tombstones(turn, id, old);
    write(turn, id, StreamsEntry::Member(new.clone(), Some(member.metadata)));
    write(turn, id, StreamsEntry::Target(new.clone(), Some(target)));
    write(turn, id, StreamsEntry::Current(new.clone(), Some(current.to_value())));
    displaces_another
}

/// Handles a heartbeat with a negative epoch.
pub(super) fn leave(
    shard: &mut StreamsGroups,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    request: &HeartbeatRequest,
) -> Result<HeartbeatResponse, HeartbeatError> {
    let group = turn.streams_group(id);
    let group = group.ok_or_else(|| HeartbeatError::UnknownGroup(id.clone()))?;
    let member = MemberId::new(&request.member_id);
    // As in Kafka, the request counts even if its sender has already been removed or fenced.
    if request.shutdown_application
        && let Some(activity) = shard.active.get_mut(id)
    {
        activity.shutdown_requester.get_or_insert_with(|| member.clone());
    }
    let current = &admission::find_member(group, request)?.current;
    if request.member_epoch == STATIC_LEAVE_EPOCH {
        let parked = parked(current).to_value();
        turn.cancel_timer(&GroupTimer::StreamsRebalance(id.clone(), member.clone()));
        write(turn, id, StreamsEntry::Current(member, Some(parked)));
    } else {
        remove(shard, turn, id, &member);
    }
    Ok(HeartbeatResponse {
        member_id: request.member_id.clone(),
        member_epoch: request.member_epoch,
        ..HeartbeatResponse::default()
    })
}

/// The assignment that a static member keeps until its session times out. Its successor starts at
/// epoch 0, and so has had the tasks since then.
fn parked(current: &Assignment) -> Assignment {
    let mut assigned = Tasks::default();
    current.assigned.iter().for_each(|(role, task, _)| assigned.insert(role, task.clone(), 0));
    let pending_revocation = Tasks::default();
    Assignment { epoch: STATIC_LEAVE_EPOCH, assigned, pending_revocation, ..*current }
}

/// Removes a member that has left or timed out. The next heartbeat reassigns its tasks.
pub(super) fn remove(
    shard: &mut StreamsGroups,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    member: &MemberId,
) {
    let Some(group) = turn.streams_group(id) else { return };
    let Some(known) = group.members.get(member) else { return };
    let is_last = group.members.len() == 1;
    let epoch = group.metadata.epoch.saturating_add(1);
    let metadata = StreamsEpochValue { epoch, ..group.metadata.clone() };
    if is_last {
        shard.active.remove(id);
    } else if let Some(activity) = shard.active.get_mut(id) {
        activity.forget(member);
        if known.metadata.user_endpoint.is_some() {
            activity.endpoints.invalidate();
        }
    }
    write_tombstones(turn, id, member);
    write(turn, id, StreamsEntry::Epoch(Some(metadata)));
    shard.rebalances.increment();
    if is_last {
        write(turn, id, StreamsEntry::TargetEpoch(Some(TargetAssignmentValue::untimed(epoch))));
    }
}

fn write_tombstones(turn: &mut GroupTurn<'_>, id: &GroupId, member: &MemberId) {
    turn.cancel_timer(&GroupTimer::StreamsSession(id.clone(), member.clone()));
    turn.cancel_timer(&GroupTimer::StreamsRebalance(id.clone(), member.clone()));
    write(turn, id, StreamsEntry::Current(member.clone(), None));
    write(turn, id, StreamsEntry::Target(member.clone(), None));
    write(turn, id, StreamsEntry::Member(member.clone(), None));
}
