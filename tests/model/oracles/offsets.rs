//! A committed offset is the last acknowledged commit, or a later one whose outcome is unknown.
//! Offsets from aborted transactions or a deleted topic are never returned. After a power cut, an
//! offset may be lowered to the end of a log without `fsync`.

use kafka_protocol::ResponseError;

use crate::client::{Failure, TopicPartition, coordinators};
use crate::generator::TOPICS;
use crate::ledger::{Commit, GROUPS, Ledger, Outcome, Partition};
use crate::trace;
use crate::world::World;

const NO_OFFSET: i64 = -1;

pub fn check_offsets(world: &mut World) {
    for topic in TOPICS {
        for group in 0..GROUPS.len() {
            check_group(world, group, topic);
        }
    }
}

fn check_group(world: &mut World, group: usize, topic: &'static str) -> Option<()> {
    let count = world.ledger.settled_topic(topic)?.partitions.len();
    let served = world.request(("OffsetFetch", GROUPS[group]), |world| {
        coordinators::fetch_offsets(&mut world.node, GROUPS[group], topic, count)
    })?;
    for (index, reply) in (0..).zip(served) {
        let at = TopicPartition { topic, index };
        if reply != Err(Failure::Error(ResponseError::UnstableOffsetCommit))
            && let Some(offset) = world.expect(("OffsetFetch", at), reply)
        {
            check_offset(&mut world.ledger, group, at, offset);
            if offset == NO_OFFSET {
                check_added_partition_has_offset(world, group, at);
            }
        }
    }
    Some(())
}

fn check_offset(ledger: &mut Ledger, group: usize, at: TopicPartition, offset: i64) {
    let mut commits = ledger.partition(at).commits[group].clone();
    let evidence = format!("offset {offset} of {} for {at:?}", GROUPS[group]);
    if may_be_lowered(&commits, offset) {
        return;
    }
    if starts_added_partition(ledger, group, at, offset) {
        trace::cover("added partitions that a group starts at offset 0");
    } else if offset != NO_OFFSET && !is_first_start_offset(ledger, group, at, offset) {
        let Some(index) = commits.iter().position(|commit| commit.offset == offset) else {
            panic!("{evidence} was never committed for this topic: {commits:?}");
        };
        commits[index].is_acknowledged = true;
        if let Some(number) = commits[index].transaction {
            ledger.transactions.observe(number, Outcome::Commit, &evidence);
        }
    }
    for later in commits.iter().filter(|commit| commit.offset > offset && commit.is_acknowledged) {
        let Some(number) = later.transaction else {
            panic!("{evidence} is older than the acknowledged commit {}", later.offset);
        };
        // The offset is stable, so this commit is not pending any more.
        ledger.transactions.observe(number, Outcome::Abort, &evidence);
    }
    ledger.partition(at).commits[group] = commits;
}

fn may_be_lowered(commits: &[Commit], offset: i64) -> bool {
    let last_certain =
        commits.iter().rposition(|commit| commit.is_acknowledged && commit.transaction.is_none());
    let mut possible = commits[last_certain.unwrap_or(0)..].iter();
    possible
        .any(|commit| commit.lowered_min.is_some_and(|min| (min..commit.offset).contains(&offset)))
}

/// A group starts at 0 in a partition that was added after one of its commits for the topic.
fn starts_added_partition(
    ledger: &mut Ledger,
    group: usize,
    at: TopicPartition,
    offset: i64,
) -> bool {
    offset == 0 && !ledger.partition(at).earlier_commits[group].is_empty()
}

/// Without an offset, a consumer would skip the first records of such a partition.
fn check_added_partition_has_offset(world: &mut World, group: usize, at: TopicPartition) {
    if world.damaged || GROUPS[group] == coordinators::SHARE_GROUP {
        return;
    }
    let earlier = &world.ledger.partition(at).earlier_commits[group];
    let certain =
        earlier.iter().find(|commit| commit.is_acknowledged && commit.transaction.is_none());
    assert!(
        certain.is_none(),
        "{} has no offset for {at:?}, added after {certain:?}",
        GROUPS[group]
    );
}

/// An interrupted reset leaves the state that the first member would get. As in Kafka, a further
/// partition of a topic that a share group knows starts at 0. So does a topic that it knew before
/// a re-creation.
fn is_first_start_offset(ledger: &Ledger, group: usize, at: TopicPartition, offset: i64) -> bool {
    let Some(topic) = ledger.settled_topic(at.topic) else { return false };
    let was_reset = |partition: &&Partition| !partition.commits[group].is_empty();
    GROUPS[group] == coordinators::SHARE_GROUP
        && offset == 0
        && was_reset(&&topic.partitions[at.index as usize])
        && (topic.partitions.iter().filter(was_reset).count() > 1
            || ledger.awaited_by_share_group.contains(at.topic))
}
