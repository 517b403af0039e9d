//! The session, rebalance, join and sync timeouts of consumer group members, from the group's own
//! config (resource type GROUP) or else the broker's (Kafka's `GroupConfig`).

use std::collections::BTreeMap;

use highwater_config::trim_value;
use highwater_metadata::{ConfigResource, Image};

use super::member::{Member, MemberState};
use crate::groups::{ConsumerTimer, GroupSettings, GroupShard, GroupTurn, HardGroup};
use crate::{GroupId, MemberId};

/// True if the member whose `timer` has expired is still in the group, and must be fenced.
pub(crate) fn is_late(
    turn: &GroupTurn<'_>,
    group: &GroupId,
    id: &MemberId,
    timer: ConsumerTimer,
) -> bool {
    turn.consumer_member(group, id)
        .is_some_and(|member| timer != ConsumerTimer::Rebalance || must_revoke(member))
}

fn must_revoke(member: &Member) -> bool {
    member.current.state == MemberState::UnrevokedPartitions
        && !member.has_left_temporarily()
        && !member.is_classic()
}

/// Starts the timers after a load. Every member gets a full session timeout.
pub(super) fn loaded(shard: &GroupShard, turn: &mut GroupTurn<'_>) {
    let mut timers = Vec::new();
    for (group, state) in &turn.hard().groups {
        let HardGroup::Consumer(state) = state else { continue };
        for (id, member) in state.members() {
            let session_ms = match &member.subscription.classic {
                Some(classic) => classic.session_timeout_ms,
                None => GroupTimeouts::of(&shard.settings, turn.image, group).session_timeout_ms,
            };
            timers.push((ConsumerTimer::Session.of(group, id), session_ms));
            if must_revoke(member) {
                let rebalance_ms = member.subscription.rebalance_timeout_ms;
                timers.push((ConsumerTimer::Rebalance.of(group, id), rebalance_ms));
            }
        }
    }
    timers.into_iter().for_each(|(timer, delay_ms)| turn.set_timer(timer, delay_ms.into()));
}

pub(crate) fn stop(turn: &mut GroupTurn<'_>, group: &GroupId, member: &MemberId) {
    use ConsumerTimer::{Join, Rebalance, Session, Sync};
    for timer in [Session, Rebalance, Join, Sync] {
        turn.cancel_timer(&timer.of(group, member));
    }
}

/// The effective timeouts of a group, clamped to the broker's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GroupTimeouts {
    pub(super) session_timeout_ms: i32,
    pub(super) heartbeat_interval_ms: i32,
}

impl GroupTimeouts {
    pub(super) fn of(settings: &GroupSettings, image: &Image, group: &GroupId) -> Self {
        let overrides = image.overrides(&ConfigResource::Group(group.to_string()));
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
