//! The rules of the `simple` assignor (KIP-932).

use proptest::prelude::*;

use super::*;
use crate::groups::share::assignment::assign;

fn partitions(indexes: impl IntoIterator<Item = i32>) -> Vec<TopicIdPartition> {
    indexes.into_iter().map(|index| TopicIdPartition::new(TopicId::ZERO, index)).collect()
}

fn reassign(previous: &[Vec<TopicIdPartition>], count: i32) -> Vec<Vec<TopicIdPartition>> {
    assign(&previous.iter().map(Vec::as_slice).collect::<Vec<_>>(), &partitions(0..count))
}

proptest! {
    #[test]
    fn partitions_are_shared_evenly_whatever_the_members_had(
        previous in prop::collection::vec(prop::collection::btree_set(0..14, 0..6), 1..20),
        count in 1..12,
    ) {
        let previous: Vec<_> = previous.into_iter().map(partitions).collect();
        let targets = reassign(&previous, count);
        let sharing = previous.len().div_ceil(usize::try_from(count).unwrap());
        let mut all: Vec<_> = targets.concat();
        all.sort_unstable();
        prop_assert_eq!(all, partitions((0..count).flat_map(|index| vec![index; sharing])));
        for target in &targets {
            prop_assert!(target.is_sorted_by(|a, b| a < b));
            prop_assert!(targets.iter().all(|other| other.len() <= target.len() + 1));
        }
        prop_assert_eq!(reassign(&targets, count), targets);
    }
}

#[test]
fn a_new_member_takes_only_its_share_from_the_others() {
    let before = [partitions(0..3), partitions(3..6), Vec::new()];
    assert_eq!(reassign(&before, 6), [partitions([0, 1]), partitions([3, 4]), partitions([2, 5])]);
}
