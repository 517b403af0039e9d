//! The lag of share groups, for metrics. Like the lag of consumer groups, it opens no log.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use highwater_coordinator::GroupId;
use highwater_coordinator::share::TopicIdPartition;
use highwater_metadata::Image;
use highwater_types::{Offset, TopicPartition};

use super::Coordinators;
use super::backlog::{BacklogReader, Position};
use super::share_groups::SharePosition;

/// A read waits for the sync of its shard, so the reads of this many groups share that wait.
const GROUPS_IN_FLIGHT_MAX: usize = 32;

/// The partitions for which a share group has state, ordered by topic and partition.
#[derive(Debug)]
pub struct ShareGroupLag {
    pub group: GroupId,
    pub partitions: Vec<SharePartitionLag>,
}

#[derive(Debug)]
pub struct SharePartitionLag {
    pub partition: TopicPartition,
    /// `None` until the first fetch or a reset.
    pub start_offset: Option<Offset>,
    /// The number of unfinished records, if known.
    pub lag: Option<i64>,
}

/// The stored positions of one group.
#[derive(Debug)]
pub(super) struct SharePositions {
    group: GroupId,
    positions: Vec<(TopicIdPartition, Option<SharePosition>)>,
}

impl Coordinators {
    /// Omits a group if a shard of the share coordinator that it needs is unavailable.
    pub(super) async fn share_positions(
        self: &Arc<Self>,
        mut groups: BTreeMap<GroupId, Vec<TopicIdPartition>>,
    ) -> Vec<SharePositions> {
        let mut all = Vec::new();
        while !groups.is_empty() {
            let mut reads = Vec::new();
            while reads.len() < GROUPS_IN_FLIGHT_MAX
                && let Some((group, partitions)) = groups.pop_first()
            {
                reads.push(self.positions_of(group, partitions));
            }
            all.extend(join_all(reads).await.into_iter().flatten());
        }
        all
    }

    async fn positions_of(
        self: &Arc<Self>,
        group: GroupId,
        partitions: Vec<TopicIdPartition>,
    ) -> Option<SharePositions> {
        let states = self.share_state_summaries(group.as_str(), &partitions).await.ok()?;
        let positions = partitions.into_iter().zip(states);
        let positions =
            positions.map(|(at, state)| (at, state.as_ref().and_then(SharePosition::of)));
        Some(SharePositions { group, positions: positions.collect() })
    }
}

impl SharePositions {
    pub(super) fn positions(&self) -> impl Iterator<Item = Position> {
        self.positions.iter().filter_map(|(at, position)| {
            let offset = position.as_ref()?.start_offset;
            Some(Position { topic: at.topic, index: at.partition, offset })
        })
    }

    /// Compares the positions with the high watermarks. Deleted records do not count. Blocks.
    pub(super) fn lag(self, image: &Image, reader: &mut BacklogReader<'_>) -> ShareGroupLag {
        let partitions = self.positions.into_iter().filter_map(|(at, position)| {
            let topic = image.topic_by_id(at.topic)?;
            let start_offset = position.map(|position| position.start_offset);
            let backlog = start_offset.and_then(|offset| reader.read(topic, at.partition, offset));
            Some(SharePartitionLag {
                partition: TopicPartition { topic: topic.name.clone(), partition: at.partition },
                start_offset,
                lag: backlog.and_then(|backlog| position?.lag(backlog.end)),
            })
        });
        let mut partitions: Vec<_> = partitions.collect();
        partitions.sort_unstable_by(|a, b| a.partition.cmp(&b.partition));
        ShareGroupLag { group: self.group, partitions }
    }
}
