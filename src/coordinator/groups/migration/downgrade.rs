//! Downgrades a consumer group to a classic group when its last member of the consumer protocol is
//! gone.

use highwater_metadata::Image;

use super::consumer_protocol::member_assignment;
use crate::groups::classic::member::{Member as ClassicMember, Protocols};
use crate::groups::consumer::admission::AdmittedMember;
use crate::groups::consumer::group::ConsumerGroup;
use crate::groups::consumer::member::MemberWithId;
use crate::groups::consumer::{fencing, replay, timers};
use crate::groups::{Client, GroupShard, GroupTurn, classic, consumer_group};
use crate::{GroupId, MemberId};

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
    let Some(state) = consumer_group(turn.hard(), group.as_str()) else { return false };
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
    let Some(state) = consumer_group(turn.hard(), group.as_str()) else { return false };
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
    let Some(group) = consumer_group(turn.hard(), id.as_str()) else { return };
    let generation = group.epoch;
    let all: Vec<_> = group.members().map(|(member, _)| member.clone()).collect();
    let staying = group.members().filter(|(member, _)| !leaving.contains(member));
    let members: Vec<_> =
        staying.filter_map(|member| downgraded_member(turn.image, group, member)).collect();
    for member in &all {
        timers::stop(turn, id, member);
    }
    replay::write(turn, id);
    shard.consumer.remove(id);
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
