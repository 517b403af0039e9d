//! The lag of share groups, for metrics. Like the lag of consumer groups, it opens no log.

use std::collections::BTreeMap;

use highwater_coordinator::GroupId;
use highwater_coordinator::share::TopicIdPartition;
use highwater_coordinator::share_state::ShareState;
use highwater_metadata::Image;
use highwater_types::{Offset, TopicPartition};

use super::Coordinators;
use super::backlog::{BacklogReader, Position};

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharePosition {
    /// Every record below it is finished.
    pub start_offset: Offset,
    /// The number of finished records at or above the start offset, if known.
    finished: Option<i32>,
}

impl SharePosition {
    /// Returns `None` until the first fetch or a reset has chosen the start offset.
    pub fn of(state: &ShareState) -> Option<Self> {
        Some(Self { start_offset: state.start_offset?, finished: state.delivery_complete_count })
    }

    /// The number of unfinished records below `end` (KIP-1226). Clamped at 0, because a start
    /// offset can be reset to beyond the end.
    pub fn lag(self, end: Offset) -> Option<i64> {
        let ahead = end.get().saturating_sub(self.start_offset.get());
        Some(ahead.saturating_sub(self.finished?.into()).max(0))
    }
}

#[derive(Debug)]
pub struct SharePositions {
    pub group: GroupId,
    pub positions: Vec<(TopicIdPartition, Option<SharePosition>)>,
}

impl Coordinators {
    pub(super) async fn share_positions(
        &self,
        groups: BTreeMap<GroupId, Vec<TopicIdPartition>>,
    ) -> Vec<SharePositions> {
        match self.queues() {
            Some(queues) => queues.positions(groups).await,
            None => Vec::new(),
        }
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
