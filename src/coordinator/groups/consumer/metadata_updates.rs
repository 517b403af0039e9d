//! Tracks topic creation, deletion and expansion. An affected group refreshes its metadata on its
//! next heartbeat.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_metadata::Topic;
use highwater_types::TopicName;

use super::group::ConsumerGroup;
use crate::GroupId;
use crate::groups::{GroupShard, GroupTurn, HardGroup};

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
    /// `caller` is what the broker has passed in `ShardCommand::Groups`.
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
            request_refresh(shard, id);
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
    let has_changed = |name: &TopicName| match (before.get(name), after.get(name)) {
        (Some(before), Some(after)) => !Arc::ptr_eq(before, after),
        (None, None) => false,
        (Some(_), None) | (None, Some(_)) => true,
    };
    group.topics().any(|(name, _)| has_changed(name))
}

fn request_refresh(shard: &mut GroupShard, id: &GroupId) {
    super::soft_state(shard, id).refresh_metadata = true;
}
