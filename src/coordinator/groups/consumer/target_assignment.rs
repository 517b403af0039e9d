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
    let subscribed: usize = group.existing_topics(image).map(|topic| topic.partitions.len()).sum();
    subscribed > group.target.members.values().map(Vec::len).sum()
}

/// Runs the assignor and returns the members whose target changed.
fn changed_targets(
    settings: &GroupSettings,
    image: &Image,
    group: &ConsumerGroup,
) -> Vec<(MemberId, Target)> {
    let assignor = group.assignor(&settings.consumer_assignors).and_then(Assignor::from_name);
    let spec = assignment_spec(image, group);
    let targets = assignor::assign(assignor.unwrap_or(Assignor::Uniform), &spec);
    let all = group.members().map(|(id, _)| id).zip(targets);
    let changed = all.filter(|(id, target)| group.target.members.get(*id) != Some(target));
    changed.map(|(id, target)| (id.clone(), target)).collect()
}

fn assignment_spec<'a>(image: &Image, group: &'a ConsumerGroup) -> AssignmentSpec<'a> {
    let topics = group.existing_topics(image).map(|topic| AssignedTopic {
        id: topic.id,
        partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
    });
    let mut topics: Vec<_> = topics.collect();
    topics.sort_unstable_by_key(|topic| topic.id);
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
