//! The lag of share groups, for metrics. Like the lag of consumer groups, it opens no log.

use std::sync::Arc;

use super::Coordinators;
use super::group_lag::known_high_watermark;
use super::share_groups::SharePosition;
use crate::coordinator::GroupId;
use crate::coordinator::share::TopicIdPartition;
use crate::types::{Offset, TopicPartition};

/// The partitions in which a share group has a start offset, ordered by topic and partition.
#[derive(Debug)]
pub(crate) struct ShareGroupLag {
    pub(crate) group: GroupId,
    pub(crate) partitions: Vec<SharePartitionLag>,
}

#[derive(Debug)]
pub(crate) struct SharePartitionLag {
    pub(crate) partition: TopicPartition,
    pub(crate) start_offset: Offset,
    /// The number of unfinished records, if known.
    pub(crate) lag: Option<i64>,
}

/// The stored positions of one group.
#[derive(Debug)]
pub(super) struct SharePositions {
    group: GroupId,
    positions: Vec<(TopicIdPartition, SharePosition)>,
}

impl Coordinators {
    /// Returns `None` if a shard of the share coordinator is unavailable.
    pub(super) async fn share_positions(
        self: &Arc<Self>,
        group: GroupId,
        partitions: Vec<TopicIdPartition>,
    ) -> Option<SharePositions> {
        let states = self.share_state_summaries(group.as_str(), &partitions).await.ok()?;
        let positions = partitions.into_iter().zip(states);
        let positions = positions.filter_map(|(at, state)| Some((at, SharePosition::of(&state?)?)));
        Some(SharePositions { group, positions: positions.collect() })
    }

    /// Compares the positions with the high watermarks. Blocks.
    pub(super) fn share_lag(&self, stored: SharePositions) -> ShareGroupLag {
        let image = self.metadata.image();
        let partitions = stored.positions.into_iter().filter_map(|(at, position)| {
            let topic = image.topic_by_id(at.topic)?;
            let end = known_high_watermark(&self.partitions.find(topic, at.partition));
            Some(SharePartitionLag {
                partition: TopicPartition { topic: topic.name.clone(), partition: at.partition },
                start_offset: position.start_offset,
                lag: end.and_then(|end| position.lag(end)),
            })
        });
        let mut partitions: Vec<_> = partitions.collect();
        partitions.sort_unstable_by(|a, b| a.partition.cmp(&b.partition));
        ShareGroupLag { group: stored.group, partitions }
    }
}
