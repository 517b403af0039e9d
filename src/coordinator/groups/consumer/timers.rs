//! The session, rebalance, join and sync timeouts of consumer group members, from the group's own
//! config (resource type GROUP) or else the broker's (Kafka's `GroupConfig`).

use std::collections::BTreeMap;

use highwater_config::trim_value;
use highwater_metadata::{ConfigResource, Image};

use super::member::MemberState;
use super::timeouts_of;
use crate::groups::{ConsumerTimer, GroupSettings, GroupShard, GroupTimer, GroupTurn, HardGroup};
use crate::{GroupId, MemberId};

/// The member to fence because `timer` has expired, if it is still in the group and still late.
pub(crate) fn timed_out_member(
    turn: &GroupTurn<'_>,
    group: &GroupId,
    timer: ConsumerTimer,
) -> Option<MemberId> {
    let id = match timer {
        ConsumerTimer::Session(id) | ConsumerTimer::Join(id) | ConsumerTimer::Sync(id) => id,
        ConsumerTimer::Rebalance(id) => must_revoke(turn, group, &id).then_some(id)?,
    };
    turn.consumer_member(group, &id).is_some().then_some(id)
}

fn must_revoke(turn: &GroupTurn<'_>, group: &GroupId, id: &MemberId) -> bool {
    turn.consumer_member(group, id).is_some_and(|member| {
        member.current.state == MemberState::UnrevokedPartitions
            && !member.has_left_temporarily()
            && !member.is_classic()
    })
}

/// Starts the timers after a load. Every member gets a full session timeout.
pub(super) fn loaded(shard: &mut GroupShard, turn: &mut GroupTurn<'_>) {
    for (group, id) in all_members(turn) {
        let Some(member) = turn.consumer_member(&group, &id) else { continue };
        let session_ms = match &member.subscription.classic {
            Some(classic) => classic.session_timeout_ms,
            None => timeouts_of(shard, turn, &group).session_timeout_ms,
        };
        let rebalance_ms = member.subscription.rebalance_timeout_ms;
        start_session(turn, &group, &id, session_ms);
        if must_revoke(turn, &group, &id) {
            start_rebalance(turn, &group, &id, rebalance_ms);
        }
    }
}

fn all_members(turn: &GroupTurn<'_>) -> Vec<(GroupId, MemberId)> {
    let members = |(id, group): (&GroupId, &HardGroup)| match group {
        HardGroup::Consumer(group) => {
            group.members().map(|(member, _)| (id.clone(), member.clone())).collect::<Vec<_>>()
        }
        HardGroup::Classic(_) => Vec::new(),
    };
    turn.hard().groups.iter().flat_map(members).collect()
}

pub(crate) fn start_session(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    member: &MemberId,
    timeout_ms: i32,
) {
    let timer = GroupTimer::Consumer(group.clone(), ConsumerTimer::Session(member.clone()));
    turn.set_timer(timer, i64::from(timeout_ms));
}

pub(super) fn start_rebalance(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    member: &MemberId,
    timeout_ms: i32,
) {
    let timer = GroupTimer::Consumer(group.clone(), ConsumerTimer::Rebalance(member.clone()));
    turn.set_timer(timer, i64::from(timeout_ms));
}

pub(super) fn stop_rebalance(turn: &mut GroupTurn<'_>, group: &GroupId, member: &MemberId) {
    turn.cancel_timer(&GroupTimer::Consumer(
        group.clone(),
        ConsumerTimer::Rebalance(member.clone()),
    ));
}

/// Starts the timeout within which a classic member must rejoin, unless it is already running.
pub(crate) fn ensure_join_timer(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    member: &MemberId,
    timeout_ms: i32,
) {
    let timer = GroupTimer::Consumer(group.clone(), ConsumerTimer::Join(member.clone()));
    if !turn.has_timer(&timer) {
        turn.set_timer(timer, i64::from(timeout_ms));
    }
}

pub(crate) fn stop_join(turn: &mut GroupTurn<'_>, group: &GroupId, member: &MemberId) {
    turn.cancel_timer(&GroupTimer::Consumer(group.clone(), ConsumerTimer::Join(member.clone())));
}

/// Starts the timeout within which a classic member must send SyncGroup after joining.
pub(crate) fn start_sync(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    member: &MemberId,
    timeout_ms: i32,
) {
    let timer = GroupTimer::Consumer(group.clone(), ConsumerTimer::Sync(member.clone()));
    turn.set_timer(timer, i64::from(timeout_ms));
}

pub(crate) fn stop_sync(turn: &mut GroupTurn<'_>, group: &GroupId, member: &MemberId) {
    turn.cancel_timer(&GroupTimer::Consumer(group.clone(), ConsumerTimer::Sync(member.clone())));
}

/// Cancels all timers of a member.
pub(crate) fn stop(turn: &mut GroupTurn<'_>, group: &GroupId, member: &MemberId) {
    for timer in [
        ConsumerTimer::Session(member.clone()),
        ConsumerTimer::Rebalance(member.clone()),
        ConsumerTimer::Join(member.clone()),
        ConsumerTimer::Sync(member.clone()),
    ] {
        turn.cancel_timer(&GroupTimer::Consumer(group.clone(), timer));
    }
}

/// The effective timeouts of a group, clamped to the broker's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GroupTimeouts {
    pub(super) session_timeout_ms: i32,
    pub(super) heartbeat_interval_ms: i32,
}

impl GroupTimeouts {
    pub(super) fn of(settings: &GroupSettings, image: &Image, group: &str) -> Self {
        let overrides = image.overrides(&ConfigResource::Group(group.to_owned()));
        let session = number(&overrides, "consumer.session.timeout.ms");
        let heartbeat = number(&overrides, "consumer.heartbeat.interval.ms");
        Self {
            session_timeout_ms: clamp(
                session.unwrap_or(settings.consumer_session_timeout_ms),
                settings.consumer_min_session_timeout_ms,
                settings.consumer_max_session_timeout_ms,
            ),
            heartbeat_interval_ms: clamp(
                heartbeat.unwrap_or(settings.consumer_heartbeat_interval_ms),
                settings.consumer_min_heartbeat_interval_ms,
                settings.consumer_max_heartbeat_interval_ms,
            ),
        }
    }
}

/// The minimum time between two target assignments. Read only when a new one is needed, not on
/// every heartbeat.
pub(super) fn assignment_interval_ms(settings: &GroupSettings, image: &Image, group: &str) -> i32 {
    let overrides = image.overrides(&ConfigResource::Group(group.to_owned()));
    let overrides = number(&overrides, "consumer.assignment.interval.ms");
    clamp(
        overrides.unwrap_or_else(|| settings.assignment_interval_ms(image)),
        settings.consumer_min_assignment_interval_ms,
        settings.consumer_max_assignment_interval_ms,
    )
}

fn number(overrides: &BTreeMap<String, String>, name: &str) -> Option<i32> {
    trim_value(overrides.get(name)?).parse().ok()
}

/// The broker's bounds may have been narrowed since the group's value was set.
fn clamp(value: i32, min: i32, max: i32) -> i32 {
    value.max(min).min(max)
}
