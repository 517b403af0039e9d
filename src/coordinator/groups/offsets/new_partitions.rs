//! Commits offset 0 for a group in each partition that is newer than its interest in the topic.
//!
//! A consumer notices a new partition up to minutes after its producers do. Without an offset, the
//! default of `auto.offset.reset` would make it skip their first records.
//!
//! A shard handles each entry of [`Image::new_partitions`] when it appears. A crash or a move of
//! the shard may come in between, so a load checks all entries against the times in its records.

use std::collections::HashMap;

use highwater_metadata::{Image, NewPartitions, Topic};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId, TopicName};

use super::delete;
use super::records::OffsetCommitValue;
use crate::groups::consumer::partitions::TopicIdPartition;
use crate::groups::{
    GroupKind, GroupRecord, GroupShard, GroupTurn, GroupsHard, HardGroup, Interest,
};
use crate::{GroupId, REDRIVE_GROUP_PREFIX};

/// The topics that have new partitions, by name.
type GrownTopics<'a> = HashMap<&'a str, (&'a Topic, Vec<&'a NewPartitions>)>;

/// How the age of an interest is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The shard had it before it saw the partitions.
    Order,
    /// Its time precedes that of the partitions.
    Time,
}

/// Handles the partitions that the shard has not seen yet.
pub(super) fn start(shard: &mut GroupShard, turn: &mut GroupTurn<'_>, evidence: Evidence) {
    let latest = turn.image.new_partitions.last_serial();
    let handled = std::mem::replace(&mut shard.new_partitions.handled, latest);
    let hard = turn.hard();
    if handled == latest || !shard.settings.starts_new_partitions || has_no_groups(shard, hard) {
        return;
    }
    let grown = grown_topics(turn.image, handled);
    let mut interests = subscriptions(shard, hard, &grown);
    interests.extend(commits(hard, &grown));
    start_for(shard, turn, &interests, &grown, evidence);
}

/// Handles the topics that regular expressions have begun to match.
pub(crate) fn start_newly_matched(shard: &mut GroupShard, turn: &mut GroupTurn<'_>) {
    let interests = std::mem::take(&mut shard.new_partitions.newly_matched);
    if !interests.is_empty() && shard.settings.starts_new_partitions {
        let grown = grown_topics(turn.image, 0);
        start_for(shard, turn, &interests, &grown, Evidence::Time);
    }
}

/// Handles partitions that the broker has found empty after a commit of the group.
pub(crate) fn start_at_beginning(
    shard: &GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    partitions: &[TopicIdPartition],
) {
    let image = turn.image;
    // The group may have been deleted since.
    let kind = GroupKind::of(shard, turn.hard(), group.as_str());
    if matches!(kind, Some(GroupKind::Simple) | None) {
        return;
    }
    for id in partitions {
        if let Some(topic) = image.topic_by_id(id.topic)
            && !image.is_read_only(topic.name.as_str())
        {
            commit_beginning(shard, turn, group, topic, id.partition);
        }
    }
}

fn has_no_groups(shard: &GroupShard, hard: &GroupsHard) -> bool {
    shard.classic.is_empty()
        && hard.groups.is_empty()
        && hard.streams.is_empty()
        && hard.offsets.topics().next().is_none()
}

/// A mirrored topic is left out, because its records and its offsets are those of its source.
fn grown_topics(image: &Image, after_serial: u64) -> GrownTopics<'_> {
    let mut grown = GrownTopics::new();
    for new in image.new_partitions.newest_first().take_while(|new| new.serial > after_serial) {
        if let Some(topic) = image.topic_by_id(new.topic)
            && !image.is_read_only(topic.name.as_str())
        {
            let (_, entries) = grown.entry(topic.name.as_str()).or_insert((&**topic, Vec::new()));
            entries.push(new);
        }
    }
    grown
}

/// A subscription is at least as old as the group's last rebalance.
fn subscriptions(shard: &GroupShard, hard: &GroupsHard, grown: &GrownTopics<'_>) -> Vec<Interest> {
    let mut interests = Vec::new();
    for (id, group) in &shard.classic {
        let topics = group.topics.iter().flatten().map(|topic| &**topic);
        interests.extend(interests_in(grown, id, topics, group.state_timestamp));
    }
    for (id, group) in &hard.groups {
        if let HardGroup::Consumer(group) = group {
            let topics = group.topics().map(TopicName::as_str);
            interests.extend(interests_in(grown, id, topics, group.target.timestamp));
        }
    }
    for (id, group) in hard.streams.iter() {
        let since = group.target_epoch.assignment_timestamp;
        interests.extend(interests_in(grown, id, group.subscribed_topics(), since));
    }
    interests
}

fn interests_in<'a>(
    grown: &GrownTopics<'_>,
    group: &GroupId,
    topics: impl Iterator<Item = &'a str>,
    since: Timestamp,
) -> Vec<Interest> {
    let topics = topics.filter_map(|name| grown.get(name));
    topics
        .map(|(topic, _)| Interest { group: group.clone(), topic: topic.name.clone(), since })
        .collect()
}

/// The oldest commit of each group in each topic that partitions were added to.
fn commits(hard: &GroupsHard, grown: &GrownTopics<'_>) -> Vec<Interest> {
    let offsets = &hard.offsets;
    // A pass over all groups is too expensive for each creation of a topic.
    if !offsets.topics().any(|(name, id)| has_added_partitions(grown, name, *id)) {
        return Vec::new();
    }
    let mut oldest = HashMap::new();
    for (group, topic, partition) in
        offsets.of_topics(&|name, id| has_added_partitions(grown, name, id))
    {
        let Some(committed) = offsets.get(group.as_str(), topic.as_str(), partition) else {
            continue;
        };
        let since = oldest.entry((group, topic.clone())).or_insert(committed.commit_timestamp);
        *since = committed.commit_timestamp.min(*since);
    }
    oldest.into_iter().map(|((group, topic), since)| Interest { group, topic, since }).collect()
}

/// `id` is zero for an offset whose record has no topic id.
fn has_added_partitions(grown: &GrownTopics<'_>, name: &TopicName, id: TopicId) -> bool {
    grown.get(name.as_str()).is_some_and(|(topic, entries)| {
        (id.is_zero() || id == topic.id) && entries.iter().any(|new| new.indexes.start > 0)
    })
}

fn start_for(
    shard: &GroupShard,
    turn: &mut GroupTurn<'_>,
    interests: &[Interest],
    grown: &GrownTopics<'_>,
    evidence: Evidence,
) {
    for Interest { group, topic, since } in interests {
        let Some((topic, entries)) = grown.get(topic.as_str()) else { continue };
        // A redrive starts at the log start offset anyway, and keeps more than offsets.
        if group.as_str().starts_with(REDRIVE_GROUP_PREFIX) {
            continue;
        }
        for new in entries {
            // Records of older releases have no time.
            let is_older = (1..new.created.get()).contains(&since.get());
            if evidence == Evidence::Order || is_older {
                for index in new.indexes.clone() {
                    commit_beginning(shard, turn, group, topic, PartitionIndex::new(index));
                }
            }
        }
    }
}

/// Does nothing if the group has an offset, or if the memory of the coordinators is full.
fn commit_beginning(
    shard: &GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    topic: &Topic,
    partition: PartitionIndex,
) {
    delete::before_commit(shard, turn, group, &topic.name, partition);
    if turn.hard().offsets.contains(group.as_str(), topic.name.as_str(), partition)
        || !turn.admit_growth()
    {
        return;
    }
    let value = OffsetCommitValue {
        offset: Offset::ZERO,
        leader_epoch: LeaderEpoch::NONE,
        metadata: String::new(),
        commit_timestamp: turn.now.wall,
        expire_timestamp: None,
        topic_id: topic.id,
    };
    let group = group.clone();
    let topic = topic.name.clone();
    turn.write(GroupRecord::OffsetCommit { group, topic, partition, value: Some(value) });
}
