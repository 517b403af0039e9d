//! Routes the requests of share groups to the group coordinator, and carries its changes to the
//! share coordinator.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_peers::router::Reach;
use highwater_config::BrokerSettings;
use highwater_config::share::ShareSettings;
use highwater_coordinator::groups::{GroupCommand, PROTECT_POSITIONS, requests};
use highwater_coordinator::runtime::{CallError, ShardRef};
use highwater_coordinator::share::{
    MembershipSettings, ShareGroupCommand, ShareGroupError, ShareSettingsSource, StateChange,
    StateChanges, TopicIdPartition,
};
use highwater_coordinator::share_state::{
    DeliveryState, SharePartitionKey, ShareState, ShareStates,
};
use highwater_coordinator::{GroupId, Request};
use highwater_env::{BoxFuture, Step};
use highwater_metadata::{ConfigResource, Image};
use highwater_observe::warn;
use highwater_types::{LeaderEpoch, Offset};

use super::shards::CoordinatorError;
use super::{Coordinators, ShareStateError};
use crate::admin::configs::BrokerConfigs;

/// The most calls to the share coordinator that one operation has in flight.
const CALLS_IN_FLIGHT_MAX: usize = 512;

/// The delay before a result is offered again to a shard whose mailbox was full.
const MAILBOX_BACKOFF: Duration = Duration::from_millis(100);

/// A reset or deletion often follows the last rejection at once. It looks this often, and at this
/// interval, whether the dead letters have been written, possibly by another broker.
const DEAD_LETTER_CHECKS_MAX: usize = 20;
const DEAD_LETTER_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The stored position of a share group in one partition.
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
pub(super) struct BrokerShareSettings(pub(super) Arc<BrokerSettings>);

impl ShareSettingsSource for BrokerShareSettings {
    fn resolve(&self, image: &Image, group: &str) -> MembershipSettings {
        let overrides = image.overrides(&ConfigResource::Group(group.to_owned()));
        let configs = BrokerConfigs::at(&self.0, image);
        let all = ShareSettings::resolve(configs.layers(), &overrides);
        MembershipSettings {
            session_timeout_ms: all.session_timeout_ms,
            heartbeat_interval_ms: all.heartbeat_interval_ms,
            assignment_interval_ms: all.assignment_interval_ms,
            members_max: all.members_max,
            new_topics_start_at_zero: configs.layers().flag(PROTECT_POSITIONS),
        }
    }
}

impl Coordinators {
    /// Creates `__share_group_state` if it does not exist.
    pub fn ensure_share_state_topic(self: &Arc<Self>) -> Step<Result<(), CoordinatorError>> {
        self.ensure_topic_of::<ShareStates>()
    }

    /// Sends a command to the shard of its group; see [`Self::call_with`].
    pub fn share_group_call<R: Request<ShareGroupCommand>>(
        self: &Arc<Self>,
        reach: Reach,
        request: R,
    ) -> BoxFuture<Result<R::Response, CoordinatorError>> {
        let command: ShareGroupCommand = request.into();
        let group = command.group_id().to_owned();
        let reply = self.group_call(reach, &group, GroupCommand::Share(command));
        Box::pin(async move { Ok(R::response(requests::Share::response(reply.await?))) })
    }

    /// Returns the state of each partition without its batches, or `None` if it has none.
    pub async fn share_state_summaries(
        self: &Arc<Self>,
        group: &str,
        partitions: &[TopicIdPartition],
    ) -> Result<Vec<Option<ShareState>>, CoordinatorError> {
        let group = Arc::from(group);
        let mut summaries = Vec::with_capacity(partitions.len());
        for chunk in partitions.chunks(CALLS_IN_FLIGHT_MAX) {
            let calls: Vec<_> =
                chunk.iter().map(|at| self.share_state_summary(key_of(&group, *at))).collect();
            for call in calls {
                summaries.push(unless_gone(call.await)?.flatten());
            }
        }
        Ok(summaries)
    }

    /// Runs an effect of a share group, and reports its result to the group's shard.
    pub(super) async fn change_share_state(self: Arc<Self>, shard: ShardRef, effect: StateChanges) {
        let result = self.apply_unless_dead_letters_wait(shard, &effect).await;
        let StateChanges { group, operation, .. } = effect;
        let result = match result {
            Ok(result) => result,
            Err(error) => {
                if !matches!(error, CoordinatorError::Call(CallError::GivenUp)) {
                    warn!(?group, %error, "failed to change the state of a share group; will retry");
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
            match self.groups.call_in(shard, GroupCommand::Share(changed)).await {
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
        if self.share_settings(group).dead_letters.is_none() {
            return Ok(false);
        }
        let group = Arc::from(group);
        for chunk in changes.chunks(CALLS_IN_FLIGHT_MAX) {
            let replaced =
                chunk.iter().filter(|(_, change)| !matches!(change, StateChange::Create(_)));
            let reads: Vec<_> = replaced
                .map(|(at, _)| self.read_share_state(key_of(&group, *at), LeaderEpoch::NONE))
                .collect();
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
        let stored = self.share_state_summaries(group.as_str(), &partitions).await?;
        let group = Arc::from(group.as_str());
        let start = |(&(at, change), stored): (&(_, _), Option<ShareState>)| {
            let key = key_of(&group, at);
            Some(match (change, stored) {
                (StateChange::Create(_), Some(_)) | (StateChange::Delete, None) => return None,
                (StateChange::Create(offset), None) => {
                    self.initialize_share_state(shard, key, state_epoch, offset)
                }
                (StateChange::Delete, Some(_)) => self.delete_share_state(shard, key),
                (StateChange::Reset(offset), stored) => {
                    // After a restore from a backup, the state can be ahead of its group. Without
                    // an offset, the same epoch would be taken for a retry and ignored.
                    let step = i32::from(offset.is_none());
                    let next = stored.map_or(0, |state| state.state_epoch.saturating_add(step));
                    self.initialize_share_state(shard, key, state_epoch.max(next), offset)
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
