//! The invariants that the simulation checks after every step and at its end.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use highwater_types::TopicId;

use super::client::{Client, fetch_offsets};
use super::{GROUP, PARTITIONS};
use crate::groups::test_groups::TestGroups;
use crate::groups::{GroupCommand, GroupReply};

pub(super) struct Oracle {
    pub(super) topic_id: TopicId,
    committed: BTreeMap<i32, i64>,
}

impl Oracle {
    pub(super) fn new(topic_id: TopicId) -> Self {
        Self { topic_id, committed: BTreeMap::new() }
    }

    pub(super) fn check<'a>(
        &mut self,
        shard: &mut TestGroups,
        clients: impl Iterator<Item = &'a dyn Client>,
    ) {
        self.check_offsets(shard);
        check_owners(shard, clients);
    }

    /// Asserts that no committed offset decreases.
    fn check_offsets(&mut self, shard: &mut TestGroups) {
        let request = fetch_offsets((0..PARTITIONS).collect(), None);
        let GroupReply::FetchOffsets(group) = shard.call(request) else {
            panic!("unexpected response type")
        };
        for partition in group.topics.iter().flat_map(|topic| &topic.partitions) {
            let known = self.committed.entry(partition.partition_index).or_insert(-1);
            let committed = partition.committed_offset;
            assert!(
                committed >= *known,
                "partition {}: committed {known}, and now {committed}",
                partition.partition_index
            );
            *known = committed;
        }
    }

    /// Asserts that every partition has exactly one owner after the faults have stopped.
    pub(super) fn check_converged(&self, owned: &[BTreeSet<i32>]) {
        let all: Vec<i32> = owned.iter().flatten().copied().collect();
        let once: BTreeSet<i32> = all.iter().copied().collect();
        assert_eq!(all.len(), once.len(), "a partition has two owners: {owned:?}");
        let every: BTreeSet<i32> = (0..PARTITIONS).collect();
        assert_eq!(once, every, "a partition has no owner: {owned:?}");
        let advanced = self.committed.values().filter(|offset| **offset > 0).count();
        assert_eq!(advanced, every.len(), "nothing was committed: {:?}", self.committed);
    }
}

/// Asserts that no partition has two owners in a consumer group, both in the coordinator's view and
/// in that of its current members.
fn check_owners<'a>(shard: &mut TestGroups, clients: impl Iterator<Item = &'a dyn Client>) {
    let described = shard.call(GroupCommand::DescribeConsumer(GROUP.into()));
    let GroupReply::DescribeConsumer(group) = described else { panic!("unexpected response type") };
    if group.error_code != 0 {
        return;
    }
    let mut owners = HashMap::new();
    let mut members = BTreeSet::new();
    for member in &group.members {
        members.insert(member.member_id.to_string());
        for topic in &member.assignment.topic_partitions {
            for partition in &topic.partitions {
                let other = owners.insert(*partition, &member.member_id);
                assert!(
                    other.is_none(),
                    "{partition} is assigned to {other:?} and {:?}",
                    member.member_id
                );
            }
        }
    }
    let mut claimed_owners = HashMap::new();
    for client in clients {
        let Some((id, epoch)) = client.identity() else { continue };
        if epoch == 0 || !members.contains(&id) {
            continue;
        }
        for partition in client.owned() {
            let other = claimed_owners.insert(partition, id.clone());
            assert!(other.is_none(), "{partition} is claimed by both {other:?} and {id}");
        }
    }
}
