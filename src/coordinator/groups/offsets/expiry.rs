//! Expires offsets, and deletes empty groups that have none left (KIP-211; Kafka's
//! `OffsetExpirationCondition`).
//!
//! Every `offsets.retention.check.interval.ms` a round checks all groups. It is spread over several
//! turns, so that commands never wait for a whole round.

use highwater_types::{Offset, PartitionIndex, Timestamp, TopicName};

use super::committed::CommittedOffset;
use super::delete::{self, RECORDS_PER_TURN, TURN_GAP_MS, delete_group_metadata, tombstone};
use super::{mirror, new_partitions, producer_state};
use crate::GroupId;
use crate::groups::classic::{self, OffsetExpiry};
use crate::groups::{
    GroupKind, GroupShard, GroupTimer, GroupTurn, GroupsHard, IdleGroup, with_group,
};
use crate::packed::ScanCursor;

/// The number of groups and offsets that one turn checks. A larger group is still checked in one
/// turn.
const CHECKS_PER_TURN: usize = 1_000;

const SCAN_STEP: usize = 64;

#[derive(Debug, Default)]
pub struct Expiry {
    round: ExpiryRound,
    /// A commit that changes nothing is written only if the stored one is this old. Offsets expire
    /// that much later, so that none expires early.
    pub commit_refresh_ms: i64,
    /// `None` if every offset expires after `offsets.retention.minutes`.
    pub keeper: Option<Box<dyn OffsetKeeper>>,
}

/// Decides which offsets outlast their retention time.
pub trait OffsetKeeper: std::fmt::Debug + Send + Sync {
    /// Must not block.
    fn keeps(&self, topic: &TopicName, partition: PartitionIndex, offset: Offset) -> bool;
}

/// The groups that the current expiration round has yet to check.
#[derive(Debug, Default)]
struct ExpiryRound {
    groups: Vec<GroupId>,
    idle_groups: ScanCursor,
    packed_offsets: ScanCursor,
}

impl ExpiryRound {
    fn is_finished(&self) -> bool {
        self.groups.is_empty()
            && self.idle_groups.is_finished()
            && self.packed_offsets.is_finished()
    }
}

/// After a load, deletes the offsets of topics that no longer exist, adds those of new partitions,
/// and starts the expiration timers.
pub(crate) fn loaded(shard: &mut GroupShard, turn: &mut GroupTurn<'_>) {
    delete::drop_deleted_topics(shard, turn);
    new_partitions::start(shard, turn, new_partitions::Evidence::Time);
    turn.set_timer(GroupTimer::OffsetExpiry, shard.settings.offsets_retention_check_interval_ms);
    producer_state::schedule(shard, turn);
}

/// Runs one turn of an expiration round, starting a new round if none is in progress.
pub(crate) fn expire(shard: &mut GroupShard, turn: &mut GroupTurn<'_>) {
    let mut round = std::mem::take(&mut shard.expiry.round);
    if round.is_finished() {
        let hard = turn.hard();
        let simple =
            hard.offsets.unpacked_groups().filter(|id| !shard.has_record(hard, id.as_str()));
        let streams = hard.streams.ids().filter(|id| !hard.offsets.has_group(id.as_str()));
        let groups = shard.unpacked_ids(hard).chain(simple).chain(streams).cloned().collect();
        round = ExpiryRound {
            groups,
            idle_groups: ScanCursor::START,
            packed_offsets: ScanCursor::START,
        };
    }
    let mut checked = 0;
    while checked < CHECKS_PER_TURN && !round.is_finished() {
        checked += match round.groups.pop() {
            Some(id) => with_group(shard, turn, id.as_str(), |shard, turn| {
                1 + expire_group(shard, turn, &id, &mut round)
            }),
            None => scan_packed(shard, turn.hard(), turn.now.expiry, &mut round),
        };
    }
    let delay_ms = match round.is_finished() {
        true => shard.settings.offsets_retention_check_interval_ms,
        false => TURN_GAP_MS,
    };
    shard.expiry.round = round;
    turn.set_timer(GroupTimer::OffsetExpiry, delay_ms);
}

/// Checks the next packed groups in place and queues those with something to expire. Returns the
/// number of groups checked.
fn scan_packed(
    shard: &GroupShard,
    hard: &GroupsHard,
    now: Timestamp,
    round: &mut ExpiryRound,
) -> usize {
    let groups: Vec<_> = if round.idle_groups.is_finished() {
        let groups = hard.offsets.scan_packed(&mut round.packed_offsets, SCAN_STEP);
        let simple = groups.filter(|id| !shard.has_record(hard, id));
        simple.map(|id| (id, OffsetExpiry::Committed)).collect()
    } else {
        let groups = hard.idle.scan(&mut round.idle_groups, SCAN_STEP).into_iter();
        groups.map(|(id, packed)| (id, expiry_of_idle(IdleGroup::of(packed)))).collect()
    };
    for &(id, expiry) in &groups {
        let is_due = |at| is_expired(&at, expiry, now, shard);
        if !hard.offsets.has_group(id) || hard.offsets.of_group(id).any(is_due) {
            round.groups.push(id.into());
        }
    }
    groups.len().max(SCAN_STEP / 2)
}

fn expiry_of_idle(group: IdleGroup<'_>) -> OffsetExpiry {
    if group.protocol_type.is_empty() || group.empty_since.get() < 0 {
        OffsetExpiry::Committed
    } else {
        OffsetExpiry::Since(group.empty_since)
    }
}

/// Expires the offsets of one group. Returns the number of offsets checked.
fn expire_group(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    round: &mut ExpiryRound,
) -> usize {
    let Some(kind) = GroupKind::of(shard, turn.hard(), group.as_str()) else { return 0 };
    let count = turn.hard().offsets.of_group(group.as_str()).count();
    let to_expire = expired(shard, turn, kind, group);
    if to_expire.len() == RECORDS_PER_TURN {
        // Requeue a large group to expire its remaining offsets.
        round.groups.push(group.clone());
    }
    for (topic, partition) in to_expire {
        turn.write(tombstone(group, &topic, partition));
        shard.metrics.group_offset_expirations.increment();
    }
    if !turn.hard().offsets.has_group(group.as_str()) {
        // A group with members is not deleted, which is not an error here.
        let _ = delete_group_metadata(shard, turn, kind, group);
    }
    count
}

fn expired(
    shard: &GroupShard,
    turn: &GroupTurn<'_>,
    kind: GroupKind,
    group: &GroupId,
) -> Vec<(TopicName, PartitionIndex)> {
    let hard = turn.hard();
    let expiry = match kind {
        // Without its positions, a redrive would repeat every dead letter. They go with the topic.
        _ if group.as_str().starts_with(crate::REDRIVE_GROUP_PREFIX) => OffsetExpiry::Never,
        GroupKind::Classic => classic::offset_expiry(shard, group),
        GroupKind::Consumer | GroupKind::Streams | GroupKind::Simple => OffsetExpiry::Committed,
    };
    let retention_ms = shard.settings.offsets_retention_ms;
    let mut is_needed = by_topic(|topic| {
        kind.is_subscribed(shard, hard, group, topic)
            || mirror::keeps_offsets(turn.image, topic, turn.now.expiry, retention_ms)
    });
    let to_expire = hard.offsets.of_group(group.as_str()).filter(|committed| {
        let topic = committed.topic.as_str();
        let partition = committed.partition;
        is_expired(committed, expiry, turn.now.expiry, shard)
            && !is_needed(committed.topic)
            && !hard.offsets.pending().is_unstable(group.as_str(), topic, partition)
    });
    to_expire
        .take(RECORDS_PER_TURN)
        .map(|committed| (committed.topic.clone(), committed.partition))
        .collect()
}

fn is_expired(
    committed: &CommittedOffset<'_>,
    expiry: OffsetExpiry,
    now: Timestamp,
    shard: &GroupShard,
) -> bool {
    let since = match expiry {
        OffsetExpiry::Never => return false,
        OffsetExpiry::Committed => {
            committed.commit_timestamp.get().saturating_add(shard.expiry.commit_refresh_ms)
        }
        OffsetExpiry::Since(since) => since.get(),
    };
    match committed.expire_timestamp {
        Some(expires) => now >= expires,
        None => {
            now.get().saturating_sub(since) >= shard.settings.offsets_retention_ms
                && !is_kept(committed, shard)
        }
    }
}

fn is_kept(committed: &CommittedOffset<'_>, shard: &GroupShard) -> bool {
    let CommittedOffset { topic, partition, offset, .. } = *committed;
    shard.expiry.keeper.as_ref().is_some_and(|keeper| keeper.keeps(topic, partition, offset))
}

/// Caches the result of `check` for consecutive offsets of the same topic.
fn by_topic<'a>(check: impl Fn(&TopicName) -> bool) -> impl FnMut(&'a TopicName) -> bool {
    let mut last: Option<(&TopicName, bool)> = None;
    move |topic| match last {
        Some((known, result)) if known == topic => result,
        _ => {
            let result = check(topic);
            last = Some((topic, result));
            result
        }
    }
}
