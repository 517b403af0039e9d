//! The three steps from a change to a member's assignment: bump the group epoch, compute the target
//! assignment with the `simple` assignor (Kafka's `SimpleAssignor`), and move the member to it.
//!
//! With M members and P partitions, each partition goes to ceil(M / P) members, and the members'
//! numbers of partitions differ by at most one. Within those rules members keep what they have.

use std::collections::{BTreeMap, BTreeSet};

use highwater_metadata::Image;
use highwater_types::{TopicId, TopicName};

use super::group::ShareGroup;
use super::records::{ShareAssignmentValue, ShareEpochValue, ShareGroupEntry};
use super::write;
use crate::groups::GroupTurn;
use crate::groups::consumer::metadata_hash;
use crate::groups::consumer::partitions::{self, Target, TopicIdPartition};
use crate::groups::consumer::records::{TargetAssignmentValue, TargetMemberValue};
use crate::{GroupId, MemberId};

/// Bumps the group epoch if the members, the subscribed topics or the assignable partitions have
/// changed. Returns true if it did.
pub(super) fn refresh_epoch(turn: &mut GroupTurn<'_>, id: &GroupId, members_changed: bool) -> bool {
    let Some(group) = turn.share_group(id) else { return false };
    let hash = metadata_hash::of_group(turn.image, group.subscribed_topics(turn.image).into_iter());
    let has_changed = members_changed
        || hash != group.metadata.metadata_hash
        || !group.needs_assignment() && assignable(turn.image, group) != targeted(group);
    if has_changed {
        let epoch = group.metadata.epoch.saturating_add(1);
        let value = ShareEpochValue { epoch, metadata_hash: hash };
        write(turn, id, ShareGroupEntry::Epoch(Some(value)));
    }
    has_changed
}

/// The subscribed partitions that have share state.
fn assignable(image: &Image, group: &ShareGroup) -> BTreeSet<TopicIdPartition> {
    let topics = group.subscribed_topics(image).into_iter();
    topics.flat_map(|topic| group.partitions.initialized.of_topic(topic.id)).collect()
}

fn targeted(group: &ShareGroup) -> BTreeSet<TopicIdPartition> {
    group.targets.values().flatten().copied().collect()
}

/// Computes the target assignment for the group epoch. If the assignment interval has not passed,
/// returns the milliseconds that are left. While the memory pool is full, a larger assignment is
/// postponed too.
pub(super) fn update_target(
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    interval_ms: i32,
) -> Option<i32> {
    let group = turn.share_group(id).filter(|group| group.needs_assignment())?;
    if let Some(left_ms) = group.target_epoch.interval_left_ms(turn.now.wall, interval_ms)
        && !awaits_first_partitions(turn.image, group)
    {
        return Some(left_ms);
    }
    let targets = compute_targets(turn.image, group);
    let size_before: usize = group.targets.values().map(Vec::len).sum();
    if targets.iter().map(Vec::len).sum::<usize>() > size_before && !turn.admit_growth() {
        return None;
    }
    let changed = group.members.keys().zip(targets);
    let changed = changed.filter(|(member, target)| group.targets.get(*member) != Some(target));
    let changed: Vec<_> = changed.map(|(member, target)| (member.clone(), target)).collect();
    let assignment_epoch = group.metadata.epoch;
    for (member, target) in changed {
        write(turn, id, ShareGroupEntry::Target(member, Some(TargetMemberValue::of(&target))));
    }
    let value = TargetAssignmentValue { assignment_epoch, assignment_timestamp: turn.now.wall };
    write(turn, id, ShareGroupEntry::TargetEpoch(Some(value)));
    None
}

/// The assignment interval does not apply to these, which would otherwise always wait for it.
fn awaits_first_partitions(image: &Image, group: &ShareGroup) -> bool {
    group.targets.values().all(Vec::is_empty) && !assignable(image, group).is_empty()
}

/// Returns the target of each member, in the order of `group.members`. Members with equal
/// subscriptions share all partitions evenly; otherwise each topic is shared by its subscribers.
fn compute_targets(image: &Image, group: &ShareGroup) -> Vec<Target> {
    let previous: Vec<_> = group.members.keys().map(|member| group.target_of(member)).collect();
    let subscriptions: Vec<_> =
        group.members.values().map(|member| &member.subscribed_topic_names).collect();
    if subscriptions.windows(2).all(|pair| pair[0] == pair[1]) {
        let partitions: Vec<_> = assignable(image, group).into_iter().collect();
        return assign(&previous, &partitions);
    }
    let mut subscribers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (member, names) in subscriptions.into_iter().enumerate() {
        for topic in topic_ids(image, names) {
            subscribers.entry(topic).or_default().push(member);
        }
    }
    let mut targets = vec![Target::new(); previous.len()];
    for (topic, members) in subscribers {
        let partitions: Vec<_> = group.partitions.initialized.of_topic(topic).collect();
        let held: Vec<_> =
            members.iter().map(|&member| of_topic(previous[member], topic)).collect();
        for (member, assigned) in members.into_iter().zip(assign(&held, &partitions)) {
            targets[member].extend(assigned);
        }
    }
    targets
}

fn topic_ids(image: &Image, names: &[TopicName]) -> BTreeSet<TopicId> {
    names.iter().filter_map(|name| image.topic(name.as_str())).map(|topic| topic.id).collect()
}

fn of_topic(sorted: &[TopicIdPartition], topic: TopicId) -> &[TopicIdPartition] {
    let start = sorted.partition_point(|at| at.topic < topic);
    &sorted[start..sorted.partition_point(|at| at.topic <= topic)]
}

/// Moves a member to its target, without the topics that it no longer subscribes to. Returns true
/// if its partitions changed.
pub(super) fn reconcile(
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    member: &MemberId,
    epoch_was_bumped: bool,
) -> bool {
    let Some(group) = turn.share_group(id) else { return false };
    let current = group.current_of(member);
    let member_epoch = group.target_epoch.assignment_epoch;
    let has_new_epoch = current.epoch != member_epoch;
    if !has_new_epoch && !epoch_was_bumped {
        return false;
    }
    let names = group.members.get(member).map_or(&[][..], |member| &member.subscribed_topic_names);
    let subscribed = topic_ids(turn.image, names);
    let target = group.target_of(member).iter().filter(|at| subscribed.contains(&at.topic));
    let assigned: Target = target.copied().collect();
    let moved = assigned != current.assigned;
    if has_new_epoch || moved {
        let value = ShareAssignmentValue {
            member_epoch,
            previous_member_epoch: if has_new_epoch {
                current.epoch
            } else {
                current.previous_epoch
            },
            assigned: partitions::target_to_record(&assigned),
            ..ShareAssignmentValue::default()
        };
        write(turn, id, ShareGroupEntry::Current(member.clone(), Some(value)));
    }
    moved
}

pub(super) const NAME: &str = "simple";

/// Returns a target for each element of `previous`, the members' old targets. `partitions` is
/// sorted and has no duplicates, and so has each target.
pub(super) fn assign(
    previous: &[&[TopicIdPartition]],
    partitions: &[TopicIdPartition],
) -> Vec<Target> {
    let mut targets = vec![Target::new(); previous.len()];
    if previous.is_empty() || partitions.is_empty() {
        return targets;
    }
    let sharing = previous.len().div_ceil(partitions.len());
    let total = sharing * partitions.len();
    let share = total / previous.len();
    let mut extras = total % previous.len();
    let mut places = Places { partitions, free: vec![sharing; partitions.len()] };

    // Members keep up to their share, and then one more while some must have one more.
    let mut old: Vec<_> = previous.iter().map(|target| target.iter()).collect();
    for (target, old) in targets.iter_mut().zip(&mut old) {
        target.extend(old.filter(|at| places.take(at)).take(share));
    }
    for (target, old) in targets.iter_mut().zip(&mut old) {
        if extras > 0
            && let Some(kept) = old.find(|at| places.take(at))
        {
            target.push(*kept);
            extras -= 1;
        }
    }

    // If partitions are shared, the share is 1, so only members without any are filled here.
    let mut free = places.into_free();
    for target in &mut targets {
        let missing = share.saturating_sub(target.len());
        target.extend(free.by_ref().take(missing));
    }
    for extra in free {
        let accepts = |target: &&mut Target| target.len() == share && !target.contains(&extra);
        let target = targets.iter_mut().find(accepts);
        target.expect("more members have only their share than can hold one partition").push(extra);
    }
    targets.iter_mut().for_each(|target| target.sort_unstable());
    targets
}

/// How many more members each partition needs.
struct Places<'a> {
    partitions: &'a [TopicIdPartition],
    free: Vec<usize>,
}

impl Places<'_> {
    /// Returns false if the partition is unknown or has all its members.
    fn take(&mut self, partition: &TopicIdPartition) -> bool {
        let Ok(index) = self.partitions.binary_search(partition) else { return false };
        let is_free = self.free[index] > 0;
        self.free[index] -= usize::from(is_free);
        is_free
    }

    /// Yields each partition once for every member that it needs.
    fn into_free(self) -> impl Iterator<Item = TopicIdPartition> {
        let counted = self.partitions.iter().zip(self.free);
        counted.flat_map(|(partition, free)| std::iter::repeat_n(*partition, free))
    }
}
