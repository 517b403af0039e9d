//! Computes a new target assignment when the group epoch is ahead of the assignment epoch (Kafka's
//! `TargetAssignmentBuilder`).

use highwater_metadata::Image;
use highwater_types::TopicName;

use super::assignor::{self, AssignedTopic, AssignmentSpec, Assignor, Subscriber, Subscriptions};
use super::group::ConsumerGroup;
use super::metadata_hash::Locality;
use super::partitions::Target;
use super::records::{TargetAssignmentValue, write_target};
use super::timers;
use crate::groups::{GroupRecord, GroupSettings, GroupShard, GroupTurn};
use crate::{GroupId, MemberId};

/// Computes the target assignment for the group epoch. It is postponed to a later heartbeat if the
/// assignment interval has not passed, or if it has more partitions and the memory pool is full.
/// Members keep reconciling to the previous target meanwhile.
pub(crate) fn update(shard: &GroupShard, turn: &mut GroupTurn<'_>, id: &GroupId) {
    let Some(group) = turn.consumer_group(id) else { return };
    if group.target.epoch >= group.epoch {
        return;
    }
    let interval_ms = timers::assignment_interval_ms(&shard.settings, turn.image, id.as_str());
    if !is_due(group, i64::from(interval_ms), turn.now.wall.get()) {
        return;
    }
    if gains_partitions(turn.image, group) && !turn.admit_growth() {
        return;
    }
    let epoch = group.epoch;
    for (member, target) in changed_targets(&shard.settings, turn.image, group) {
        write_target(turn, id, &member, Some(&target));
    }
    let value =
        TargetAssignmentValue { assignment_epoch: epoch, assignment_timestamp: turn.now.wall };
    turn.write(GroupRecord::TargetAssignment { group: id.clone(), value: Some(value) });
}

/// Applies `group.consumer.assignment.interval.ms`, which limits the number of assignments when
/// many members join at once.
fn is_due(group: &ConsumerGroup, interval_ms: i64, now_ms: i64) -> bool {
    let last_computed_ms = group.target.timestamp.get();
    last_computed_ms <= 0
        || interval_ms == 0
        || now_ms >= last_computed_ms.saturating_add(interval_ms)
}

/// True if the subscribed topics have more partitions than the previous target assignment.
fn gains_partitions(image: &Image, group: &ConsumerGroup) -> bool {
    let topics = group.topics().filter_map(|(name, _)| image.topic(name.as_str()));
    let subscribed: usize = topics.map(|topic| topic.partitions.len()).sum();
    subscribed > group.target.members.values().map(Vec::len).sum()
}

/// Runs the assignor and returns the members whose target changed.
fn changed_targets(
    settings: &GroupSettings,
    image: &Image,
    group: &ConsumerGroup,
) -> Vec<(MemberId, Target)> {
    let topics = existing_topics(image, group);
    let assignment_spec = assignment_spec(image, group, &topics);
    let targets = assignor::assign(assignor(settings, group), &assignment_spec);
    let is_change = |id: &MemberId, target: &Target| group.target.members.get(id) != Some(target);
    group
        .members()
        .zip(targets)
        .filter(|((id, _), target)| is_change(id, target))
        .map(|((id, _), target)| (id.clone(), target))
        .collect()
}

/// The assignor that most members request, or else the first in `group.consumer.assignors`.
fn assignor(settings: &GroupSettings, group: &ConsumerGroup) -> Assignor {
    let known = &settings.consumer_assignors;
    let name = group.preferred_assignor(known).or(known.first().map(String::as_str));
    name.and_then(Assignor::from_name).unwrap_or(Assignor::Uniform)
}

/// The subscribed topics that exist, sorted by id.
fn existing_topics(image: &Image, group: &ConsumerGroup) -> Vec<(AssignedTopic, TopicName)> {
    let mut topics: Vec<_> =
        group.topics().filter_map(|(name, _)| existing_topic(image, name)).collect();
    topics.sort_unstable_by_key(|(topic, _)| topic.id);
    topics
}

fn existing_topic(image: &Image, name: &TopicName) -> Option<(AssignedTopic, TopicName)> {
    let topic = image.topic(name.as_str())?;
    let partitions = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
    Some((AssignedTopic { id: topic.id, partitions }, name.clone()))
}

fn assignment_spec<'a>(
    image: &Image,
    group: &'a ConsumerGroup,
    topics: &[(AssignedTopic, TopicName)],
) -> AssignmentSpec<'a> {
    let topics: Vec<_> = topics.iter().map(|(topic, _)| *topic).collect();
    let members = group.members().map(|(id, member)| Subscriber {
        instance: member.instance().map(crate::InstanceId::as_str),
        target: group.target_of(id.as_str()),
    });
    let subscriptions = if group.is_homogeneous() {
        Subscriptions::Homogeneous
    } else {
        Subscriptions::Heterogeneous(indices(image, group, &topics))
    };
    let in_image = topics.iter().flat_map(|topic| image.topic_by_id(topic.id)).map(AsRef::as_ref);
    let racks = Locality::of(image, group).map(|locality| locality.racks(group, in_image));
    AssignmentSpec { members: members.collect(), subscriptions, topics, racks }
}

/// The topic indices of each member, in ascending order.
fn indices(image: &Image, group: &ConsumerGroup, topics: &[AssignedTopic]) -> Vec<Vec<usize>> {
    let index = |name: &TopicName| {
        let id = image.topic(name.as_str())?.id;
        topics.binary_search_by(|topic| topic.id.cmp(&id)).ok()
    };
    let of_member = |member| {
        let mut indices: Vec<usize> = group.subscription(member).filter_map(index).collect();
        indices.sort_unstable();
        indices
    };
    group.members().map(|(_, member)| of_member(member)).collect()
}
