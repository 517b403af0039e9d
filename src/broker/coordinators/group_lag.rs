//! Consumer group lag, in records and in time.
//!
//! Committed offsets come from the shards, and high watermarks from the partitions. A log that has
//! not been used since startup stays closed: its high watermark comes from the checkpoint of the
//! clean shutdown, and the age of its unread records is unknown. Everything that may read files
//! runs on the blocking pool.

use std::sync::Arc;

use super::Coordinators;
use crate::broker::registry::Lookup;
use crate::broker::step::{BoxFuture, off_thread};
use crate::coordinator::GroupId;
use crate::coordinator::groups::{GroupCommand, GroupOverview, GroupReply};
use crate::metadata::Image;
use crate::types::{Offset, Timestamp, TopicPartition};

/// The most record timestamps looked up per call. Further partitions report a lag without an age.
const TIMESTAMP_LOOKUPS_MAX: usize = 4_096;

/// The lag of all groups whose shards responded.
#[derive(Debug, Default)]
pub struct GroupLags {
    /// The groups, ordered by id.
    pub groups: Vec<GroupLag>,
    /// The number of shards that responded.
    pub shards_active: usize,
    /// The number of shards whose log is unusable.
    pub shards_failed: usize,
}

/// A group and its committed offsets.
#[derive(Debug)]
pub struct GroupLag {
    pub group: GroupId,
    /// The type, as named by ListGroups.
    pub group_type: &'static str,
    /// The state, as named by ListGroups.
    pub state: &'static str,
    /// The number of members.
    pub members: usize,
    /// The committed offsets, ordered by topic and partition.
    pub partitions: Vec<PartitionLag>,
}

/// A group's committed offset and lag in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLag {
    pub partition: TopicPartition,
    /// The next offset that the group reads.
    pub committed: Offset,
    /// The number of unread records, or `None` if the partition does not exist or its high
    /// watermark is unknown.
    pub lag: Option<i64>,
    /// The timestamp of the first unread record, or `None` if there is none or it is unknown.
    pub waiting_since: Option<Timestamp>,
}

impl Coordinators {
    pub(in crate::broker) fn group_lags(self: &Arc<Self>) -> BoxFuture<GroupLags> {
        let results = self.group_call_each(|| GroupCommand::Overview);
        let coordinators = Arc::clone(self);
        Box::pin(async move {
            let mut lags = GroupLags::default();
            let mut overviews = Vec::new();
            for result in results.await {
                if let Ok(GroupReply::Overview(groups)) = result {
                    lags.shards_active += 1;
                    overviews.extend(groups);
                } else {
                    lags.shards_failed += 1;
                }
            }
            lags.groups = off_thread(move || compute_lags(&coordinators, overviews)).await;
            lags
        })
    }
}

/// Compares the committed offsets of groups with the high watermarks of their partitions. Blocks.
pub(super) fn compute_lags(
    coordinators: &Arc<Coordinators>,
    mut overviews: Vec<GroupOverview>,
) -> Vec<GroupLag> {
    overviews.sort_by(|a, b| a.group.cmp(&b.group));
    let mut calculator =
        LagCalculator { coordinators, image: coordinators.metadata.image(), timestamp_lookups: 0 };
    overviews.into_iter().map(|overview| calculator.group(overview)).collect()
}

/// The state of one lag computation over all groups.
struct LagCalculator<'a> {
    coordinators: &'a Arc<Coordinators>,
    image: Arc<Image>,
    timestamp_lookups: usize,
}

impl LagCalculator<'_> {
    fn group(&mut self, overview: GroupOverview) -> GroupLag {
        let GroupOverview { group, group_type, state, members, mut offsets } = overview;
        offsets.sort();
        let partitions =
            offsets.into_iter().map(|(name, committed)| self.partition(name, committed));
        let partitions = partitions.collect();
        GroupLag { group, group_type, state, members, partitions }
    }

    fn partition(&mut self, partition: TopicPartition, committed: Offset) -> PartitionLag {
        let found = self.find(&partition);
        let lag = known_high_watermark(&found).map(|high_watermark| lag(committed, high_watermark));
        let waiting_since = match found {
            Lookup::Open(open) if lag > Some(0) => self.timestamp_of(&open, committed),
            _ => None,
        };
        PartitionLag { partition, committed, lag, waiting_since }
    }

    fn find(&self, partition: &TopicPartition) -> Lookup {
        let topic = self.image.topic(partition.topic.as_str());
        let find = |topic| self.coordinators.partitions.find(topic, partition.partition);
        topic.map_or(Lookup::Unknown, |topic| find(topic))
    }

    fn timestamp_of(
        &mut self,
        partition: &crate::broker::Partition,
        offset: Offset,
    ) -> Option<Timestamp> {
        if self.timestamp_lookups == TIMESTAMP_LOOKUPS_MAX || partition.directory().is_offline() {
            return None;
        }
        self.timestamp_lookups += 1;
        let found = partition.offsets().view.time_of(offset);
        // Retention may have deleted the segment concurrently. A real disk failure is detected by
        // the requests that need the data.
        found.inspect_err(|error| {
            tracing::debug!(partition = %partition.name(), %error, "failed to read a record timestamp; reporting the lag without an age");
        })
        .unwrap_or_default()
    }
}

/// The high watermark, if it is known without opening the log.
pub(super) fn known_high_watermark(partition: &Lookup) -> Option<Offset> {
    match partition {
        Lookup::Open(open) if !open.is_retired() => Some(open.offsets().high_watermark),
        Lookup::Closed(closed) => closed.checkpointed_high_watermark(),
        Lookup::Open(_) | Lookup::Unknown => None,
    }
}

/// Clamped at 0, because a recreated topic may end below the offset committed for the old one.
fn lag(committed: Offset, high_watermark: Offset) -> i64 {
    high_watermark.get().saturating_sub(committed.get()).max(0)
}
