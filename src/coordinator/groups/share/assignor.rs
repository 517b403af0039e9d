//! The `simple` assignor (Kafka's `SimpleAssignor`).
//!
//! With M members and P partitions, each partition goes to ceil(M / P) members, and the members'
//! numbers of partitions differ by at most one. Within those rules members keep what they have.

use crate::groups::consumer::partitions::{Target, TopicIdPartition};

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
