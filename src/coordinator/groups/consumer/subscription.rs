//! Updates a member's subscription from its heartbeats.

use highwater_types::{Timestamp, TopicName};
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;

use super::admission::AdmittedMember;
use super::epoch::{self, Bump};
use super::group::ConsumerGroup;
use super::member::{empty_subscription, pattern as pattern_of};
use super::records::{ConsumerMemberValue, write_member};
use super::{fencing, soft_state};
use crate::groups::{Call, Client, ConsumerTimer, GroupShard, GroupTurn, GroupsHard};
use crate::{GroupId, InstanceId, MemberId};

/// The minimum interval between two refreshes of a group's regular expressions.
const PATTERN_REFRESH_MIN_MS: i64 = 10_000;
/// The interval at which they are resolved again even if no topic has changed (Kafka's internal
/// `group.consumer.regex.refresh.interval.ms`).
const PATTERN_REFRESH_MAX_MS: i64 = 600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubscriptionChange {
    Unchanged,
    Changed,
}

/// True if a heartbeat with `pattern`, or a JoinGroup, may compile and match regular expressions at
/// time `now`.
pub(crate) fn may_match_patterns(
    shard: &GroupShard,
    hard: &GroupsHard,
    group: &str,
    pattern: Option<&str>,
    now: Timestamp,
) -> bool {
    let group = hard.consumer_group(group);
    let is_known = |pattern: &str| {
        group.is_some_and(|group| {
            group.pattern_subscribers(pattern) > 0 && group.resolved_patterns.contains_key(pattern)
        })
    };
    pattern.is_some_and(|pattern| !pattern.is_empty() && !is_known(pattern))
        || group.is_some_and(|group| are_patterns_due(shard, group, now))
}

/// True if topics have changed since the regular expressions of the group were resolved.
pub(crate) fn has_outdated_patterns(shard: &GroupShard, hard: &GroupsHard, group: &str) -> bool {
    let last = hard.consumer_group(group).and_then(|group| group.resolved_patterns.values().next());
    last.is_some_and(|last| last.version < shard.consumer_topics.changed_at)
}

/// Precedes the removal of a member, whose expression may go with it. The group then still starts
/// at the beginning of the topics that were created under that subscription.
pub(crate) fn match_new_topics(shard: &mut GroupShard, turn: &mut GroupTurn<'_>, id: &GroupId) {
    if shard.settings.starts_new_partitions
        && has_outdated_patterns(shard, turn.hard(), id.as_str())
    {
        resolve_all_patterns(shard, turn, id);
    }
}

/// Applies the heartbeat to the member's metadata, and bumps the group epoch if the subscription or
/// the topics changed.
pub(super) fn update(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    admitted: &AdmittedMember,
    call: &Call<ConsumerGroupHeartbeatRequest>,
) -> SubscriptionChange {
    let before = turn.consumer_member(group, admitted.id());
    let is_known = before.is_some();
    let before = before.map(|member| &member.subscription);
    if before.is_some_and(|before| is_unchanged(before, call)) {
        refresh_if_due(shard, turn, group);
        return SubscriptionChange::Unchanged;
    }
    let before = before.cloned().unwrap_or_else(empty_subscription);
    let after = updated_metadata(&before, call);
    let change = MemberUpdate { is_known, before, after };
    apply_update(shard, turn, group, admitted.id(), change)
}

#[derive(Debug)]
pub(crate) struct MemberUpdate {
    /// False for a new member.
    pub(crate) is_known: bool,
    pub(crate) before: ConsumerMemberValue,
    pub(crate) after: ConsumerMemberValue,
}

/// Writes the member's metadata, resolves a new regular expression, and bumps the group epoch if
/// needed.
pub(crate) fn apply_update(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    member: &MemberId,
    change: MemberUpdate,
) -> SubscriptionChange {
    let MemberUpdate { is_known, before, after } = change;
    let assignor_before = preferred_assignor(shard, turn, group);
    let names_changed = before.subscribed_topic_names != after.subscribed_topic_names;
    let old_pattern = pattern_of(&before).map(str::to_owned);
    let new_pattern = pattern_of(&after).map(str::to_owned);
    if before.classic.is_some() && after.classic.is_none() {
        turn.cancel_timer(&ConsumerTimer::Join.of(group, member));
        turn.cancel_timer(&ConsumerTimer::Sync.of(group, member));
    }
    if !is_known || before != after {
        write_member(turn, group, member, Some(after));
    }
    let pattern_changed = old_pattern != new_pattern;
    if pattern_changed {
        switch_pattern(shard, turn, group, old_pattern, new_pattern);
    }
    let assignor_changed = assignor_before != preferred_assignor(shard, turn, group);
    if names_changed || pattern_changed || assignor_changed {
        epoch::refresh(shard, turn, group, Bump::Always);
    } else {
        refresh_if_due(shard, turn, group);
    }
    if names_changed || pattern_changed {
        SubscriptionChange::Changed
    } else {
        SubscriptionChange::Unchanged
    }
}

/// Deletes the old regular expression if it is now unused, and resolves the new one unless it is
/// already resolved.
fn switch_pattern(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    old: Option<String>,
    new: Option<String>,
) {
    fencing::delete_unused_patterns(turn, group, old.into_iter().collect());
    let known = turn.consumer_group(group);
    let is_unresolved =
        |pattern: &String| known.is_none_or(|group| !group.resolved_patterns.contains_key(pattern));
    let unresolved = new.into_iter().filter(is_unresolved).collect();
    epoch::resolve_patterns(shard, turn, group, unresolved);
}

/// Periodic work that any heartbeat does for its group: refreshes regular expressions and the
/// metadata hash. Costs nothing unless one of them is due.
fn refresh_if_due(shard: &mut GroupShard, turn: &mut GroupTurn<'_>, id: &GroupId) {
    let group = turn.consumer_group(id);
    let is_due = group.is_some_and(|group| are_patterns_due(shard, group, turn.now.wall));
    if is_due && resolve_all_patterns(shard, turn, id) {
        epoch::refresh(shard, turn, id, Bump::Always);
    } else if !soft_state(shard, id).is_hash_current {
        epoch::refresh(shard, turn, id, Bump::IfTopicsChanged);
    }
}

/// Returns true if the topics of any regular expression have changed.
fn resolve_all_patterns(shard: &mut GroupShard, turn: &mut GroupTurn<'_>, id: &GroupId) -> bool {
    let Some(group) = turn.consumer_group(id) else { return false };
    let patterns = group.patterns().map(str::to_owned).collect();
    epoch::resolve_patterns(shard, turn, id, patterns)
}

/// True if an expression is unresolved, topics have changed, or the refresh interval has passed;
/// but never within the minimum interval.
fn are_patterns_due(shard: &GroupShard, group: &ConsumerGroup, now: Timestamp) -> bool {
    let last = group.resolved_patterns.values().next();
    let last_ms = last.map_or(i64::MIN, |last| last.timestamp.get());
    if group.patterns().len() == 0 || now.get() <= last_ms.saturating_add(PATTERN_REFRESH_MIN_MS) {
        return false;
    }
    group.patterns().len() != group.resolved_patterns.len()
        || last.is_some_and(|last| last.version < shard.consumer_topics.changed_at)
        || now.get() > last_ms.saturating_add(PATTERN_REFRESH_MAX_MS)
}

/// The assignor for the next target assignment.
fn preferred_assignor(shard: &GroupShard, turn: &GroupTurn<'_>, group: &GroupId) -> Option<String> {
    let known = &shard.settings.consumer_assignors;
    let preferred = turn.consumer_group(group).and_then(|group| group.assignor(known));
    preferred.or(known.first().map(String::as_str)).map(str::to_owned)
}

/// True if the heartbeat changes none of the member's metadata, which is the common case.
fn is_unchanged(known: &ConsumerMemberValue, call: &Call<ConsumerGroupHeartbeatRequest>) -> bool {
    let request = &call.request;
    let client = &call.client;
    let instance = known.instance_id.as_ref().map(InstanceId::as_str);
    known.classic.is_none()
        && *known.client_id == *client.id
        && *known.client_host == *client.host
        && is_same(request.instance_id.as_deref(), instance)
        && is_same(request.rack_id.as_deref(), known.rack_id.as_deref())
        && is_same(request.server_assignor.as_deref(), known.server_assignor.as_deref())
        && is_same(
            request.subscribed_topic_regex.as_deref(),
            known.subscribed_topic_regex.as_deref(),
        )
        && (request.rebalance_timeout_ms == -1
            || request.rebalance_timeout_ms == known.rebalance_timeout_ms)
        && request.subscribed_topic_names.as_ref().is_none_or(|names| {
            topic_names(names.iter().map(|name| name.as_str())) == known.subscribed_topic_names
        })
}

/// A request omits what has not changed.
fn is_same(requested: Option<&str>, known: Option<&str>) -> bool {
    requested.is_none() || requested == known
}

/// The member's metadata, updated from the heartbeat. A classic member that sends one stops being
/// classic.
fn updated_metadata(
    before: &ConsumerMemberValue,
    call: &Call<ConsumerGroupHeartbeatRequest>,
) -> ConsumerMemberValue {
    let Client { id, host } = &call.client;
    let request = &call.request;
    let names = request.subscribed_topic_names.as_ref();
    let instance = request.instance_id.as_deref().map(InstanceId::new);
    ConsumerMemberValue {
        instance_id: instance.or_else(|| before.instance_id.clone()),
        rack_id: updated(request.rack_id.as_deref(), &before.rack_id),
        client_id: id.to_string(),
        client_host: host.to_string(),
        subscribed_topic_names: names.map_or_else(
            || before.subscribed_topic_names.clone(),
            |names| topic_names(names.iter().map(|name| name.as_str())),
        ),
        subscribed_topic_regex: updated(
            request.subscribed_topic_regex.as_deref(),
            &before.subscribed_topic_regex,
        ),
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            -1 => before.rebalance_timeout_ms,
            requested => requested,
        },
        server_assignor: updated(request.server_assignor.as_deref(), &before.server_assignor),
        classic: None,
    }
}

fn updated(requested: Option<&str>, known: &Option<String>) -> Option<String> {
    requested.map(str::to_owned).or_else(|| known.clone())
}

/// Sorts and deduplicates topic names. Invalid names are dropped, since no topic can ever have
/// them.
pub(crate) fn topic_names<'a>(names: impl Iterator<Item = &'a str>) -> Vec<TopicName> {
    let mut names: Vec<_> = names.filter_map(|name| TopicName::new(name).ok()).collect();
    names.sort_unstable();
    names.dedup();
    names
}
