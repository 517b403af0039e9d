//! The lag of consumer groups, in records and in time, and that of share groups. It opens no log.
//!
//! Committed offsets come from the shards, and high watermarks from `backlog`. Everything that may
//! read files runs on the blocking pool.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_coordinator::GroupId;
use highwater_coordinator::groups::{GroupOverview, GroupShard, requests};
use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::share::TopicIdPartition;
use highwater_coordinator::share_state::ShareState;
use highwater_env::{BoxFuture, off_thread};
use highwater_metadata::Image;
use highwater_types::lag::between;
use highwater_types::{Offset, Timestamp, TopicPartition};

use super::Coordinators;
use super::backlog::{Backlog, BacklogReader, Position, RemoteBacklogs};

/// The lag of all groups whose shards responded.
#[derive(Debug, Default)]
pub struct GroupLags {
    /// Ordered by id.
    pub groups: Vec<GroupLag>,
    pub shards_active: usize,
    /// The number of shards whose log is unusable.
    pub shards_failed: usize,
}

#[derive(Debug)]
pub struct GroupLag {
    pub group: GroupId,
    /// The type, as named by ListGroups.
    pub group_type: &'static str,
    /// The state, as named by ListGroups.
    pub state: &'static str,
    pub members: usize,
    /// The committed offsets, ordered by topic and partition.
    pub partitions: Vec<PartitionLag>,
}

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
    pub fn group_lags(self: &Arc<Self>) -> BoxFuture<GroupLags> {
        let results = self.group_call_each(|| requests::Overview);
        let coordinators = Arc::clone(self);
        Box::pin(async move {
            let mut lags = GroupLags::default();
            let mut overviews = Vec::new();
            for result in results.await {
                if let Ok(groups) = result {
                    lags.shards_active += 1;
                    overviews.extend(groups);
                } else {
                    lags.shards_failed += 1;
                }
            }
            (lags.groups, _) = coordinators.compute_lags(overviews, Vec::new()).await;
            lags
        })
    }

    /// Computes the lag of one group of any type.
    pub async fn lag_of(
        self: &Arc<Self>,
        group: &str,
    ) -> Option<(GroupLag, Option<ShareGroupLag>)> {
        let id = group.to_owned();
        let find = move |found: &mut Option<_>, shard: &ShardView<'_, GroupShard>| {
            if let Some(summary) = shard.machine.summaries(shard.hard).find(|group| group.id == id)
            {
                let shared = Vec::from_iter(shard.hard.share.initialized_partitions(&id));
                *found = Some((summary.to_overview(shard.hard), shared));
            }
        };
        let (overview, shared) = self.fold_shards(None, find).await.0?;
        let shared = (!shared.is_empty()).then(|| (group.into(), shared));
        let positions = self.share_positions(shared.into_iter().collect()).await;
        let (mut groups, mut shares) = self.compute_lags(vec![overview], positions).await;
        Some((groups.pop()?, shares.pop()))
    }

    /// Compares the positions of groups with the high watermarks of their partitions.
    pub(super) async fn compute_lags(
        self: &Arc<Self>,
        groups: Vec<GroupOverview>,
        shares: Vec<SharePositions>,
    ) -> (Vec<GroupLag>, Vec<ShareGroupLag>) {
        let mut input = LagInput { image: self.metadata.image(), groups, shares };
        let mut remote = RemoteBacklogs::new();
        if self.partitions.deployment.leaders_can_move() {
            let this = Arc::clone(self);
            let request = move || {
                let responses = this.request_backlogs(&input.image, input.positions());
                (responses, input)
            };
            let (responses, returned) = off_thread(request).await;
            remote = responses.await;
            input = returned;
        }
        let this = Arc::clone(self);
        off_thread(move || input.lags(&mut BacklogReader::new(&this, remote))).await
    }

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

struct LagInput {
    image: Arc<Image>,
    groups: Vec<GroupOverview>,
    shares: Vec<SharePositions>,
}

impl LagInput {
    fn positions(&self) -> impl Iterator<Item = Position> {
        let offsets = self.groups.iter().flat_map(|group| &group.offsets);
        let committed = offsets.filter_map(|(name, offset)| {
            let topic = self.image.topic(name.topic.as_str())?.id;
            Some(Position { topic, index: name.partition, offset: *offset })
        });
        committed.chain(self.shares.iter().flat_map(SharePositions::positions))
    }

    /// Blocks.
    fn lags(self, reader: &mut BacklogReader<'_>) -> (Vec<GroupLag>, Vec<ShareGroupLag>) {
        let Self { image, mut groups, shares } = self;
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        let groups = groups.into_iter().map(|group| group_lag(group, &image, reader)).collect();
        // The lag of a share group has no age.
        reader.stop_reading_timestamps();
        (groups, shares.into_iter().map(|group| group.lag(&image, reader)).collect())
    }
}

fn group_lag(overview: GroupOverview, image: &Image, reader: &mut BacklogReader<'_>) -> GroupLag {
    let GroupOverview { group, group_type, state, members, mut offsets } = overview;
    offsets.sort();
    let partitions = offsets.into_iter().map(|(partition, committed)| {
        let topic = image.topic(partition.topic.as_str());
        let backlog = topic.and_then(|topic| reader.read(topic, partition.partition, committed));
        let lag = backlog.map(|backlog| between(committed, backlog.end));
        let waiting_since = backlog.and_then(Backlog::waiting_since);
        PartitionLag { partition, committed, lag, waiting_since }
    });
    GroupLag { group, group_type, state, members, partitions: partitions.collect() }
}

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
