//! Bumps the group epoch, and resolves subscribed regular expressions. When a topic is created,
//! deleted or expanded, an affected group does so on its next heartbeat.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_metadata::Topic;
use highwater_observe::warn;
use highwater_types::TopicName;

use super::group::ConsumerGroup;
use super::metadata_hash::{self, Locality};
use super::records::{ConsumerGroupValue, RegularExpressionValue};
use super::soft_state;
use crate::GroupId;
use crate::groups::{GroupRecord, GroupShard, GroupTurn, HardGroup, Interest};
use crate::pattern::{WorkBudget, topics_matching};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bump {
    /// Unconditionally, because a change already requires a new target assignment.
    Always,
    IfTopicsChanged,
}

/// Recomputes the metadata hash, and bumps the group epoch as `bump` specifies.
pub(super) fn refresh(shard: &mut GroupShard, turn: &mut GroupTurn<'_>, id: &GroupId, bump: Bump) {
    let Some(group) = turn.consumer_group(id) else { return };
    let topics = || group.existing_topics(turn.image);
    let leaders =
        Locality::of(turn.image, group).map(|racks| metadata_hash::of_leaders(&racks, topics()));
    let metadata_hash = metadata_hash::of_group(turn.image, topics()) ^ leaders.unwrap_or(0);
    let has_partitions_record = group.has_partitions_record;
    if bump == Bump::Always || metadata_hash != group.metadata_hash {
        let epoch = group.epoch.saturating_add(1);
        let value = Some(ConsumerGroupValue { epoch, metadata_hash });
        turn.write(GroupRecord::ConsumerGroup { group: id.clone(), value });
        shard.metrics.group_consumer_rebalances.increment();
    }
    if has_partitions_record {
        let group = id.clone();
        turn.write(GroupRecord::ConsumerGroupPartitions { group, is_tombstone: true });
    }
    soft_state(shard, id).is_hash_current = true;
}

/// Matches regular expressions against the current topics and writes the results. Returns true if
/// any result changed.
///
/// A stored expression that cannot be compiled or matched keeps its previous topics.
pub(super) fn resolve_patterns(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    patterns: Vec<String>,
) -> bool {
    let mut changed = false;
    let mut budget = WorkBudget::for_patterns(patterns.len());
    for expression in patterns {
        let resolved =
            turn.consumer_group(id).and_then(|group| group.resolved_patterns.get(&expression));
        let previous = resolved.map_or(&[][..], |resolved| &resolved.topics);
        let checked =
            shard.consumer_topics.checked_pattern.take_if(|checked| checked.0 == expression);
        let matched = match checked {
            Some((_, topics)) => Ok(topics),
            None => topics_matching(&expression, turn.image, &mut budget),
        };
        let mut topics = matched.unwrap_or_else(|error| {
            warn!(group = ?id, pattern = ?expression, error, topics = previous.len(), "failed to resolve subscribed regular expression; it keeps its current topics and matches no new ones until the consumer changes its subscription");
            previous.to_vec()
        });
        if let Some(visibility) = &shard.consumer_topics.visibility {
            visibility.retain_visible(&shard.consumer_topics.caller, &mut topics);
        }
        changed |= previous != topics;
        if let Some(resolved) = resolved {
            let new = topics.iter().filter(|topic| previous.binary_search(topic).is_err());
            shard.new_partitions.newly_matched.extend(new.map(|topic| Interest {
                group: id.clone(),
                topic: topic.clone(),
                since: resolved.timestamp,
            }));
        }
        let value = RegularExpressionValue {
            topics,
            version: turn.image.end_offset.get(),
            timestamp: turn.now.wall,
        };
        let group = id.clone();
        turn.write(GroupRecord::RegularExpression { group, expression, value: Some(value) });
    }
    changed
}

pub(crate) type Topics = Arc<HashMap<TopicName, Arc<Topic>>>;

/// The topics in the last metadata image that a shard processed.
#[derive(Debug, Default)]
pub struct SeenTopics {
    pub(crate) topics: Topics,
    /// The metadata end offset at the last topic change. Regular expressions resolved before it are
    /// resolved again.
    pub(crate) changed_at: i64,
    /// The regular expression of the current heartbeat and its topics, cached so that it is
    /// compiled and matched only once.
    pub(crate) checked_pattern: Option<(String, Vec<TopicName>)>,
    /// `None` if every caller may see every topic.
    pub visibility: Option<Box<dyn TopicVisibility>>,
    /// The caller of the current command; empty if it has none.
    pub(crate) caller: Bytes,
}

/// Decides which of the topics that match a regular expression a caller may subscribe to.
pub trait TopicVisibility: std::fmt::Debug + Send + Sync {
    /// `caller` is what the broker has passed in `Call::caller`.
    fn retain_visible(&self, caller: &[u8], topics: &mut Vec<TopicName>);
}

/// Marks the groups that subscribe to a changed topic. Costs one lookup per subscribed topic.
pub(crate) fn image_changed(shard: &mut GroupShard, turn: &GroupTurn<'_>) {
    if Arc::ptr_eq(&shard.consumer_topics.topics, &turn.image.topics) {
        return;
    }
    let before = record_topics(shard, turn);
    for (id, group) in &turn.hard().groups {
        if let HardGroup::Consumer(group) = group
            && is_affected(group, &before, &turn.image.topics)
        {
            soft_state(shard, id).is_hash_current = false;
        }
    }
}

/// Records the current topics and returns the previous ones.
pub(super) fn record_topics(shard: &mut GroupShard, turn: &GroupTurn<'_>) -> Topics {
    let seen = &mut shard.consumer_topics;
    seen.changed_at = turn.image.end_offset.get();
    std::mem::replace(&mut seen.topics, Arc::clone(&turn.image.topics))
}

fn is_affected(group: &ConsumerGroup, before: &Topics, after: &Topics) -> bool {
    group.topics().any(|name| before.get(name).map(Arc::as_ptr) != after.get(name).map(Arc::as_ptr))
}
