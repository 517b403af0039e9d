//! Carries the changes of the group coordinator to the share coordinator, and reads the positions
//! of groups for their lag.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker_operations::coordinators::{
    Coordinated, CoordinatorError, Queues, SharePosition, SharePositions,
};
use highwater_coordinator::GroupId;
use highwater_coordinator::groups::{GroupCommand, GroupShard};
use highwater_coordinator::runtime::{CallError, ShardRef};
use highwater_coordinator::share::{
    ShareGroupCommand, ShareGroupError, StateChange, StateChanges, TopicIdPartition,
};
use highwater_coordinator::share_state::{DeliveryState, SharePartitionKey, ShareState};
use highwater_env::BoxFuture;
use highwater_observe::warn;
use highwater_types::LeaderEpoch;

use super::{ShareStateError, StateStore};

/// The logger `highwater.broker.coordinators` selects these events.
const LOG_TARGET: &str = "highwater::broker::coordinators::share_groups";

/// The most calls to the share coordinator that one operation has in flight.
const CALLS_IN_FLIGHT_MAX: usize = 512;

/// The delay before a result is offered again to a shard whose mailbox was full.
const MAILBOX_BACKOFF: Duration = Duration::from_millis(100);

/// A reset or deletion often follows the last rejection at once. It looks this often, and at this
/// interval, whether the dead letters have been written, possibly by another broker.
const DEAD_LETTER_CHECKS_MAX: usize = 20;
const DEAD_LETTER_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A read waits for the sync of its shard, so the reads of this many groups share that wait.
const GROUPS_IN_FLIGHT_MAX: usize = 32;

impl Queues for StateStore {
    fn change_state(self: Arc<Self>, shard: ShardRef, changes: StateChanges) -> BoxFuture<()> {
        Box::pin(self.change_share_state(shard, changes))
    }

    fn load(&self, keys: &[SharePartitionKey]) {
        let Some(delivery) = self.delivery.upgrade() else { return };
        for key in keys {
            delivery.load_without_fetch(key);
        }
    }

    fn positions(
        self: Arc<Self>,
        mut groups: BTreeMap<GroupId, Vec<TopicIdPartition>>,
    ) -> BoxFuture<Vec<SharePositions>> {
        Box::pin(async move {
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
        })
    }
}

impl StateStore {
    /// Returns the state of each partition without its batches, or `None` if it has none.
    pub async fn summaries(
        self: &Arc<Self>,
        group: &str,
        partitions: &[TopicIdPartition],
    ) -> Result<Vec<Option<ShareState>>, CoordinatorError> {
        let group = Arc::from(group);
        let mut summaries = Vec::with_capacity(partitions.len());
        for chunk in partitions.chunks(CALLS_IN_FLIGHT_MAX) {
            let calls: Vec<_> = chunk.iter().map(|at| self.summary(key_of(&group, *at))).collect();
            for call in calls {
                summaries.push(unless_gone(call.await)?.flatten());
            }
        }
        Ok(summaries)
    }

    async fn positions_of(
        self: &Arc<Self>,
        group: GroupId,
        partitions: Vec<TopicIdPartition>,
    ) -> Option<SharePositions> {
        let states = self.summaries(group.as_str(), &partitions).await.ok()?;
        let positions = states.iter().map(|state| state.as_ref().and_then(SharePosition::of));
        Some(SharePositions { group, positions: partitions.into_iter().zip(positions).collect() })
    }

    async fn change_share_state(self: Arc<Self>, shard: ShardRef, effect: StateChanges) {
        let result = self.apply_unless_dead_letters_wait(shard, &effect).await;
        let StateChanges { group, operation, .. } = effect;
        let result = match result {
            Ok(result) => result,
            Err(error) => {
                if !matches!(error, CoordinatorError::Call(CallError::GivenUp)) {
                    warn!(target: LOG_TARGET, ?group, %error, "failed to change the state of a share group; will retry");
                }
                Err(ShareGroupError::StateUnavailable)
            }
        };
        loop {
            let changed = ShareGroupCommand::StateChanged {
                group: group.clone(),
                operation,
                result: result.clone(),
            };
            let groups = GroupShard::coordinator(&self.coordinators);
            match groups.call_in(shard, GroupCommand::Share(changed)).await {
                Err(CallError::Overloaded) => self.env.clock.sleep(MAILBOX_BACKOFF).await,
                // After any other error the shard is reloaded, and resumes from its records.
                _ => return,
            }
        }
    }

    async fn apply_unless_dead_letters_wait(
        self: &Arc<Self>,
        shard: ShardRef,
        StateChanges { group, state_epoch, changes, .. }: &StateChanges,
    ) -> Result<Result<(), ShareGroupError>, CoordinatorError> {
        let mut checks = 0;
        while self.would_drop_dead_letters(group.as_str(), changes).await? {
            checks += 1;
            if checks == DEAD_LETTER_CHECKS_MAX {
                warn!(
                    target: LOG_TARGET,
                    ?group,
                    "not resetting or deleting share state: its dead letters are not written yet"
                );
                return Ok(Err(ShareGroupError::DeadLettersWaiting));
            }
            self.router.clock().sleep(DEAD_LETTER_CHECK_INTERVAL).await;
        }
        for chunk in changes.chunks(CALLS_IN_FLIGHT_MAX) {
            self.apply_state_changes(shard, group, *state_epoch, chunk).await?;
        }
        Ok(Ok(()))
    }

    async fn would_drop_dead_letters(
        self: &Arc<Self>,
        group: &str,
        changes: &[(TopicIdPartition, StateChange)],
    ) -> Result<bool, CoordinatorError> {
        if self.coordinators.share_settings(group).dead_letters.is_none() {
            return Ok(false);
        }
        let group = Arc::from(group);
        for chunk in changes.chunks(CALLS_IN_FLIGHT_MAX) {
            let replaced =
                chunk.iter().filter(|(_, change)| !matches!(change, StateChange::Create(_)));
            let reads: Vec<_> =
                replaced.map(|(at, _)| self.read(key_of(&group, *at), LeaderEpoch::NONE)).collect();
            for read in reads {
                let batches = unless_gone(read.await)?.unwrap_or_default().batches;
                if batches.iter().any(|batch| batch.state == DeliveryState::Archiving) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Waits for all changes, even after one has failed, so that none can overtake a retry.
    async fn apply_state_changes(
        self: &Arc<Self>,
        shard: ShardRef,
        group: &GroupId,
        state_epoch: i32,
        changes: &[(TopicIdPartition, StateChange)],
    ) -> Result<(), CoordinatorError> {
        let partitions: Vec<_> = changes.iter().map(|(at, _)| *at).collect();
        let stored = self.summaries(group.as_str(), &partitions).await?;
        let group = Arc::from(group.as_str());
        let start = |(&(at, change), stored): (&(_, _), Option<ShareState>)| {
            let key = key_of(&group, at);
            Some(match (change, stored) {
                (StateChange::Create(_), Some(_)) | (StateChange::Delete, None) => return None,
                (StateChange::Create(offset), None) => {
                    self.initialize(shard, key, state_epoch, offset)
                }
                (StateChange::Delete, Some(_)) => self.delete(shard, key),
                (StateChange::Reset(offset), stored) => {
                    // After a restore from a backup, the state can be ahead of its group. Without
                    // an offset, the same epoch would be taken for a retry and ignored.
                    let step = i32::from(offset.is_none());
                    let next = stored.map_or(0, |state| state.state_epoch.saturating_add(step));
                    self.initialize(shard, key, state_epoch.max(next), offset)
                }
            })
        };
        let calls: Vec<_> = changes.iter().zip(stored).filter_map(start).collect();
        let mut result = Ok(());
        for call in calls {
            result = result.and(unless_gone(call.await).map(drop));
        }
        // Also a state that was gone already, because this may repeat an interrupted deletion.
        let replaced =
            changes.iter().filter(|(_, change)| !matches!(change, StateChange::Create(_)));
        result.and(self.reload_on_leaders(replaced.map(|(at, _)| key_of(&group, *at))).await)
    }
}

fn key_of(group: &Arc<str>, at: TopicIdPartition) -> SharePartitionKey {
    SharePartitionKey { group: Arc::clone(group), topic_id: at.topic, partition: at.partition }
}

/// Returns `None` if the state, or its topic, does not exist.
fn unless_gone<T>(result: Result<T, ShareStateError>) -> Result<Option<T>, CoordinatorError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(ShareStateError::NotInitialized | ShareStateError::UnknownPartition) => Ok(None),
        Err(ShareStateError::FencedStateEpoch | ShareStateError::FencedLeaderEpoch) => {
            Err(CallError::NotAvailable.into())
        }
        Err(ShareStateError::Unavailable(error)) => Err(error),
    }
}
