//! Upgrades a classic group to a consumer group when the first member of the consumer protocol
//! joins, and downgrades it when the last one is gone.

use highwater_metadata::Image;

use crate::groups::classic::consumer_protocol::{self, Malformed, member_assignment};
use crate::groups::classic::group::ClassicGroup;
use crate::groups::classic::member::{Member as ClassicMember, Protocols};
use crate::groups::consumer::admission::{AdmittedMember, Caller, HeartbeatError};
use crate::groups::consumer::group::ConsumerGroup;
use crate::groups::consumer::member::{CurrentAssignment, JOIN_EPOCH, MemberWithId};
use crate::groups::consumer::partitions::{AssignedPartition, Target};
use crate::groups::consumer::records::{
    self, ClassicMemberMetadata, ConsumerGroupValue, ConsumerMemberValue, TargetAssignmentValue,
};
use crate::groups::consumer::{fencing, metadata_hash, subscription, timers};
use crate::groups::{Client, GroupRecord, GroupShard, GroupTurn};
use crate::groups::{ConsumerTimer, classic};
use crate::{GroupId, MemberId};

/// Prepares the group for a ConsumerGroupHeartbeat: a join upgrades a classic group, or deletes it
/// if it is empty. On success the group is a consumer group, or does not exist and the request is a
/// join.
pub(crate) fn upgrade_if_classic(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    caller: &Caller<'_>,
) -> Result<(), HeartbeatError> {
    let id = caller.group;
    let is_join = caller.request.member_epoch == JOIN_EPOCH;
    if turn.consumer_group(id).is_some() {
        return Ok(());
    }
    match shard.classic.get(id) {
        None if is_join => Ok(()),
        None => Err(HeartbeatError::UnknownGroup(id.clone())),
        Some(_) if !is_join => Err(HeartbeatError::UnknownMember {
            group: id.clone(),
            member: caller.member.to_string(),
        }),
        Some(group) if group.is_empty() => {
            classic::remove_for_upgrade(shard, turn, id);
            Ok(())
        }
        Some(group) => {
            check_upgrade(shard, group, caller)?;
            let generation = group.generation;
            let members =
                group.members().map(|(id, member)| upgraded_member(turn.image, group, id, member));
            let members = members.collect::<Result<_, _>>().map_err(|reason| {
                classic::interrupt_rebalance(shard, turn, id);
                upgrade_error(id, reason)
            })?;
            classic::remove_for_upgrade(shard, turn, id);
            write_upgraded(turn, id, generation, members);
            Ok(())
        }
    }
}

fn upgrade_error(group: &GroupId, reason: &'static str) -> HeartbeatError {
    HeartbeatError::UpgradeRejected { group: group.clone(), reason }
}

/// The user data of a custom assignor would be lost in the upgrade.
const NO_CUSTOM_ASSIGNOR: &str = "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default \
                                  assignor before re-attempting the upgrade";
const MALFORMED: &str = "the embedded consumer protocol is malformed";

fn check_upgrade(
    shard: &GroupShard,
    group: &ClassicGroup,
    caller: &Caller<'_>,
) -> Result<(), HeartbeatError> {
    let settings = &shard.settings;
    let refused = |reason| Err(upgrade_error(caller.group, reason));
    let count = group.members().len();
    let instance = caller.request.instance_id.as_deref();
    let is_known = group.members().any(|(id, member)| {
        *id == caller.member
            || (instance.is_some()
                && member.instance.as_ref().map(|instance| instance.as_str()) == instance)
    });
    if !settings.consumer_migration.upgrades() {
        refused("online upgrade is disabled")
    } else if !group.uses_consumer_protocol() {
        refused("the group does not use the consumer embedded protocol")
    } else if count > settings.consumer_max_size {
        refused("the group size exceeds the consumer group maximum size")
    } else if count == settings.consumer_max_size && !is_known {
        Err(HeartbeatError::GroupFull(count))
    } else {
        Ok(())
    }
}

struct UpgradedMember {
    id: MemberId,
    subscription: ConsumerMemberValue,
    assigned: Target,
}

fn upgraded_member(
    image: &Image,
    group: &ClassicGroup,
    id: &MemberId,
    member: &ClassicMember,
) -> Result<UpgradedMember, &'static str> {
    let selected =
        group.protocol.as_deref().and_then(|protocol| member.protocols.subscription(protocol));
    let bytes = selected.or_else(|| member.protocols.iter().next().map(|(_, bytes)| bytes));
    let parsed = consumer_protocol::read_subscription(bytes.map_or(&[][..], |bytes| bytes))
        .map_err(|Malformed| MALFORMED)?;
    let assigned = assigned(image, &member.assignment)?;
    let protocols = member.protocols.iter();
    let subscription = ConsumerMemberValue {
        instance_id: member.instance.clone(),
        rack_id: parsed.rack,
        client_id: member.client.id.to_string(),
        client_host: member.client.host.to_string(),
        subscribed_topic_names: subscription::topic_names(parsed.topics.iter().map(String::as_str)),
        subscribed_topic_regex: Some(String::new()),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: None,
        classic: Some(ClassicMemberMetadata {
            session_timeout_ms: member.session_timeout_ms,
            supported_protocols: protocols
                .map(|(name, bytes)| (name.to_string(), bytes.clone()))
                .collect(),
        }),
    };
    Ok(UpgradedMember { id: id.clone(), subscription, assigned })
}

/// Parses a classic assignment. It is empty if the member has not completed SyncGroup.
fn assigned(image: &Image, bytes: &[u8]) -> Result<Target, &'static str> {
    if bytes.is_empty() {
        return Ok(Target::new());
    }
    let assignment = consumer_protocol::read_assignment(bytes).map_err(|Malformed| MALFORMED)?;
    if assignment.has_user_data {
        return Err(NO_CUSTOM_ASSIGNOR);
    }
    let mut assigned = consumer_protocol::with_topic_ids(image, &assignment.partitions);
    assigned.sort_unstable();
    assigned.dedup();
    Ok(assigned)
}

/// Writes the upgraded group in Kafka's record order. Each member's classic assignment becomes both
/// its target and its current assignment.
fn write_upgraded(
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    generation: i32,
    members: Vec<UpgradedMember>,
) {
    for member in &members {
        records::write_member(turn, id, &member.id, Some(member.subscription.clone()));
    }
    let topics =
        turn.consumer_group(id).into_iter().flat_map(|group| group.existing_topics(turn.image));
    let metadata_hash = metadata_hash::of_group(turn.image, topics);
    let value = Some(ConsumerGroupValue { epoch: generation, metadata_hash });
    turn.write(GroupRecord::ConsumerGroup { group: id.clone(), value });
    for member in &members {
        records::write_target(turn, id, &member.id, Some(&member.assigned));
    }
    let value = Some(TargetAssignmentValue::untimed(generation));
    turn.write(GroupRecord::TargetAssignment { group: id.clone(), value });
    for UpgradedMember { id: member, subscription, assigned } in members {
        let assigned =
            assigned.into_iter().map(|id| AssignedPartition { id, assignment_epoch: generation });
        let current = CurrentAssignment {
            epoch: generation,
            previous_epoch: generation,
            assigned: assigned.collect(),
            ..CurrentAssignment::default()
        };
        let session_ms = subscription.classic.map_or(0, |classic| classic.session_timeout_ms);
        turn.set_timer(ConsumerTimer::Session.of(id, &member), session_ms.into());
        records::write_current(turn, id, &member, Some(&current));
    }
}

/// Removes members from a consumer group. If only classic members remain and the migration policy
/// allows it, the group is downgraded instead.
pub(crate) fn remove_members(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    leaving: &[MemberId],
) {
    if leaving.is_empty() {
        return;
    }
    if can_downgrade(shard, turn, group, leaving, leaving.len()) {
        downgrade(shard, turn, group, leaving, true);
    } else {
        fencing::remove(shard, turn, group, leaving);
    }
}

/// True if the joining member is the last static member of the consumer protocol and rejoins with
/// the classic protocol, so that the group is downgraded.
pub(super) fn join_triggers_downgrade(
    shard: &GroupShard,
    turn: &GroupTurn<'_>,
    group: &GroupId,
    admitted: &AdmittedMember,
) -> bool {
    let Some(state) = turn.consumer_group(group) else { return false };
    let before = match admitted {
        AdmittedMember::Replaces { old, .. } => old,
        AdmittedMember::Existing(id) => id,
        AdmittedMember::New(_) => return false,
    };
    let is_static = state.member(before.as_str()).is_some_and(|member| member.instance().is_some());
    is_static && can_downgrade(shard, turn, group, std::slice::from_ref(before), 0)
}

/// True if all members outside `except` are classic, and the group may be downgraded once `leaving`
/// members are removed.
fn can_downgrade(
    shard: &GroupShard,
    turn: &GroupTurn<'_>,
    group: &GroupId,
    except: &[MemberId],
    leaving: usize,
) -> bool {
    let Some(state) = turn.consumer_group(group) else { return false };
    let others_are_classic =
        state.members().all(|(id, member)| member.is_classic() || except.contains(id));
    let staying = state.members().len().saturating_sub(leaving);
    let settings = &shard.settings;
    others_are_classic
        && staying > 0
        && staying <= settings.group_max_size
        && settings.consumer_migration.downgrades()
}

/// Replaces the consumer group with a classic group in which each member owns its target
/// assignment. With `must_rebalance`, members must then rejoin.
pub(super) fn downgrade(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    leaving: &[MemberId],
    must_rebalance: bool,
) {
    let Some(group) = turn.consumer_group(id) else { return };
    let generation = group.epoch;
    let all: Vec<_> = group.members().map(|(member, _)| member.clone()).collect();
    let staying = group.members().filter(|(member, _)| !leaving.contains(member));
    let members: Vec<_> =
        staying.filter_map(|member| downgraded_member(turn.image, group, member)).collect();
    for member in &all {
        timers::stop(turn, id, member);
    }
    records::delete_group(shard, turn, id);
    classic::create_from_downgrade(shard, turn, id, generation, members);
    if must_rebalance {
        classic::rebalance(shard, turn, id, "group was downgraded to classic");
    }
}

fn downgraded_member(
    image: &Image,
    group: &ConsumerGroup,
    (id, member): MemberWithId<'_>,
) -> Option<(MemberId, ClassicMember)> {
    let subscription = &member.subscription;
    let classic = subscription.classic.as_ref()?;
    let protocols = classic.supported_protocols.iter();
    let protocols =
        Protocols::new(protocols.map(|(name, bytes)| (name.as_str().into(), bytes.clone())));
    let client = Client {
        id: subscription.client_id.as_str().into(),
        host: subscription.client_host.as_str().into(),
    };
    let mut downgraded = ClassicMember::new(client, protocols);
    downgraded.instance = member.instance().cloned();
    downgraded.rebalance_timeout_ms = subscription.rebalance_timeout_ms;
    downgraded.session_timeout_ms = classic.session_timeout_ms;
    downgraded.assignment = member_assignment(image, classic, group.target_of(id.as_str()));
    Some((id.clone(), downgraded))
}
