//! Keeps consumer groups from skipping the records that refill a shortened log.
//!
//! Without `fsync` durability, a power failure can take records from a log and leave the offsets
//! that groups have committed for them. New records then get the same offsets. Only some clients
//! detect that (KIP-320), so the committed offsets are lowered before any group is served. A shard
//! that cannot do so, for example on a full disk, serves no group until a later attempt succeeds.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker_partitions::internal_topics::CONSUMER_OFFSETS;
use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::Lookup;
use highwater_coordinator::groups::{GroupCommand, GroupShard, RecoveredEnds};
use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::share_state::{SharePartitionKey, ShareStates};
use highwater_env::{self as env, Backoff, off_thread};
use highwater_metadata::Topic;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};

use super::Coordinators;

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

/// How far the committed offsets have been lowered.
#[derive(Debug)]
pub(super) enum OffsetRewind {
    /// The requests of all groups wait.
    FirstAttempt,
    /// The requests of the groups in these shards fail.
    Missing(Vec<PartitionIndex>),
}

impl OffsetRewind {
    pub(super) const DONE: Self = Self::Missing(Vec::new());

    pub(super) fn is_done(&self) -> bool {
        matches!(self, Self::Missing(shards) if shards.is_empty())
    }
}

impl Coordinators {
    /// Does nothing unless a power failure may have preceded this startup.
    pub fn start_offset_rewind(self: &Arc<Self>) {
        let mut directories = self.partitions.directories().iter();
        if !directories.any(|directory| directory.may_have_lost_writes())
            || self.metadata.image().topic(CONSUMER_OFFSETS).is_none()
        {
            return;
        }
        self.offset_rewind.send_replace(OffsetRewind::FirstAttempt);
        let this = Arc::clone(self);
        // Detached: it ends at shutdown.
        drop(env::spawn(async move {
            let coordinators = Arc::clone(&this);
            let ends = Arc::new(off_thread(move || coordinators.recovered_ends()).await);
            tokio::join!(this.rewind_offsets(&ends), this.truncate_share_states(&ends));
        }));
    }

    /// Waits for the first attempt, and returns whether the offsets of `group` have been lowered.
    pub(super) async fn has_rewound_offsets_of(&self, group: &str) -> bool {
        let mut rewind = self.offset_rewind.subscribe();
        let rewind = rewind.wait_for(|rewind| matches!(rewind, OffsetRewind::Missing(_))).await;
        let shard = self.shard_of::<GroupShard>(group);
        matches!(
            rewind.as_deref(),
            Ok(OffsetRewind::Missing(shards)) if shard.is_none_or(|shard| !shards.contains(&shard))
        )
    }

    async fn rewind_offsets(&self, ends: &Arc<RecoveredEnds>) {
        let mut missing = match ends.is_empty() {
            true => Vec::new(),
            false => self.partitions.shards_on_disk(&self.metadata.image(), CONSUMER_OFFSETS),
        };
        let mut backoff = RETRY_BACKOFF;
        loop {
            let rewind = |shard: &PartitionIndex| {
                self.groups.call(*shard, GroupCommand::RewindOffsets(Arc::clone(ends)))
            };
            let mut results = join_all(missing.iter().map(rewind)).await.into_iter();
            // The shard has reported the cause.
            missing.retain(|_| results.next().is_none_or(|result| result.is_err()));
            self.offset_rewind.send_replace(OffsetRewind::Missing(missing.clone()));
            if missing.is_empty() {
                return;
            }
            tokio::select! {
                () = self.shutdown.requested() => return,
                () = backoff.wait(&*self.env.clock) => {}
            }
        }
    }

    /// A share-partition truncates its state when it is loaded. Until then its lag would hide the
    /// records that refill its log, and no worker might be started for them.
    async fn truncate_share_states(&self, ends: &Arc<RecoveredEnds>) {
        if ends.is_empty() {
            return;
        }
        let image = self.metadata.image();
        let ends = Arc::clone(ends);
        let visit = move |keys: &mut Vec<SharePartitionKey>, shard: &ShardView<'_, ShareStates>| {
            let is_ahead = |key: &SharePartitionKey| {
                let end = ends.get(&image.topic_by_id(key.topic_id)?.name)?.get(&key.partition)?;
                Some(shard.hard.get(key)?.state.end_offset()? > *end)
            };
            keys.extend(shard.hard.keys().into_iter().filter(|key| is_ahead(key) == Some(true)));
        };
        let (keys, _) = self.fold_shards(Vec::new(), visit).await;
        self.load_share_partitions(&keys);
    }

    /// Recovers the logs whose consumers can be ahead of what is synced. Blocks.
    fn recovered_ends(&self) -> RecoveredEnds {
        let image = self.metadata.image();
        let is_at_risk = |topic: &&Arc<Topic>| {
            !self.partitions.has_fsync_durability(topic.name.as_str(), PartitionIndex::new(0))
        };
        let ends_of = |topic: &Arc<Topic>| {
            let indexes = (0..).take(topic.partitions.len()).map(PartitionIndex::new);
            let end_of = |index| recovered_end(self.partitions.find_by_id(topic.id, index));
            let ends = indexes.filter_map(|index| Some((index, end_of(index)?)));
            (topic.name.clone(), ends.collect())
        };
        image.topics_by_id.values().filter(is_at_risk).map(ends_of).collect()
    }
}

/// Returns `None` for a log that is offline. Blocks.
fn recovered_end(partition: Lookup) -> Option<Offset> {
    Some(partition.open_existing().ok()?.map_or(Offset::ZERO, |log| end_before_startup(&log)))
}

/// Producers may have appended since, but in the leader epoch that began with this startup.
fn end_before_startup(log: &Partition) -> Offset {
    let view = log.offsets().view;
    let previous = LeaderEpoch::new(log.leader_epoch().get() - 1);
    view.end_of_epoch(previous).map_or(view.log_end, |(_, end)| end)
}
