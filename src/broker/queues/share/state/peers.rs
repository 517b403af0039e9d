//! Connects the share coordinators of a cluster with the leaders of the partitions, and with the
//! group coordinators.
//!
//! The transport starts the requests to one broker in call order, and each names the epoch of its
//! shard. So a write that has failed can never follow the reload that it causes. A former leader or
//! group coordinator is fenced by its own epoch.
//!
//! A group coordinator tells the leaders of a reset before it reports success. Otherwise a leader
//! would keep the old start offset until its next write is fenced.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker_operations::coordinators::{Coordinated, CoordinatorError};
use highwater_broker_partitions::internal_topics::CONSUMER_OFFSETS;
use highwater_broker_peers::router::PartitionRef;
use highwater_broker_peers::{PeerError, Routes};
use highwater_coordinator::runtime::{CallError, ShardRef, ShardView};
use highwater_coordinator::share_state::{
    SharePartitionKey, ShareState, ShareStateCommand, ShareStates,
};
use highwater_env::Step;
use highwater_observe::debug;
use highwater_types::LeaderEpoch;

use super::messages::{
    CallShareState, CalledShareState, FindDeadLetters, FoundDeadLetters, Key, ReloadShareState,
};
use super::{ShareStateError, StateFuture, StateStore, result_without_topic};

/// The logger `highwater.broker.coordinators` selects these events.
const LOG_TARGET: &str = "highwater::broker::coordinators::share_peers";

/// Delays a failed read, in real time. Clients fetch again at once, and would otherwise spin while
/// the coordinator changes.
const FAILED_READ_DELAY: Duration = Duration::from_millis(100);

/// The most share-partitions that one search for dead letters finds on a broker. Others wait for a
/// fetch.
const DEAD_LETTER_KEYS_MAX: usize = 16_384;

/// The sending side.
impl StateStore {
    /// Sends a command to the coordinator of `name`. It is queued in order before this returns.
    pub(super) fn route(
        &self,
        group_shard: Option<ShardRef>,
        name: &str,
        command: ShareStateCommand,
    ) -> StateFuture<Option<ShareState>> {
        let is_read = matches!(command, ShareStateCommand::Read { .. });
        let addressed =
            CallShareState::of(command).zip(self.coordinators.locate::<ShareStates>(name));
        let call = addressed.map(|(request, (broker, shard))| {
            let request = CallShareState { shard_epoch: shard.epoch, group_shard, ..request };
            self.router.call(broker, request)
        });
        let clock = Arc::clone(self.router.clock());
        Box::pin(async move {
            let result = match call {
                Some(call) => call.await.map_err(|error| no_response(error).into()),
                None => Err(CallError::GivenUp.into()),
            };
            let result = result.and_then(CalledShareState::into_result);
            if is_read && matches!(result, Err(ShareStateError::Unavailable(_))) {
                clock.sleep(FAILED_READ_DELAY).await;
            }
            result
        })
    }

    /// Returns the share-partitions of this broker that have unwritten dead letters or delayed
    /// records, and whether every shard has responded.
    pub(crate) async fn find_unwritten_dead_letters(&self) -> (Vec<SharePartitionKey>, bool) {
        let Some(brokers) = self.coordinators.shards_by_broker::<ShareStates>() else {
            return (Vec::new(), false);
        };
        let leader = self.node_id;
        let calls = brokers
            .into_iter()
            .map(|(broker, shards)| self.router.call(broker, FindDeadLetters { leader, shards }));
        let mut keys = Vec::new();
        let mut is_complete = true;
        for found in join_all(calls).await.into_iter().map(Result::unwrap_or_default) {
            keys.extend(found.keys.into_iter().map(SharePartitionKey::from));
            is_complete &= found.is_complete;
        }
        (keys, is_complete)
    }

    /// Completes when the other brokers have closed these share-partitions. A broker that becomes
    /// a leader after this call reads the new state.
    pub(super) async fn reload_on_leaders(
        &self,
        keys: impl Iterator<Item = SharePartitionKey>,
    ) -> Result<(), CoordinatorError> {
        let keys =
            keys.map(|key| (PartitionRef::new(key.topic_id, key.partition), Key::from(&key)));
        let leaders = self.router.by_remote_leader(&self.metadata.image(), keys).into_iter();
        let calls = Vec::from_iter(
            leaders.map(|(id, keys)| self.router.call(id, ReloadShareState { keys })),
        );
        for call in calls {
            call.await.map_err(no_response)?;
        }
        Ok(())
    }
}

/// The receiving side.
impl StateStore {
    pub(crate) fn add_routes(self: &Arc<Self>, routes: &mut Routes) {
        routes.add(self, |this, _, request| this.serve_call(request));
        routes.add(self, |this, _, request| this.serve_dead_letter_search(request));
        // This one runs on a leader.
        routes.add(self, |this, _, ReloadShareState { keys }| {
            keys.into_iter().for_each(|key| this.unload(&key.into()));
            Step::Now(true)
        });
    }

    fn serve_call(&self, request: CallShareState) -> Step<CalledShareState> {
        let _admission = self.admission.lock();
        let epoch = request.shard_epoch;
        let admitted = self.check_sender(&request);
        let admitted =
            admitted.and_then(|()| request.into_command().ok_or(CallError::GivenUp.into()));
        let (key, command) = match admitted {
            Ok(admitted) => admitted,
            Err(error) => return Step::Now(CalledShareState::of(Err(error))),
        };
        let Some(index) = self.coordinators.shard_of::<ShareStates>(&key.to_string()) else {
            return Step::Now(CalledShareState::of(result_without_topic(&command)));
        };
        let reply = ShareStates::coordinator(&self.coordinators)
            .call_in(ShardRef { index, epoch }, command);
        Step::later(async move {
            let result = async { Ok(reply.await??) };
            CalledShareState::of(result.await)
        })
    }

    /// Fences a former leader even before its successor has read the state. The successor may have
    /// searched for dead letters already.
    fn check_sender(&self, request: &CallShareState) -> Result<(), ShareStateError> {
        let image = self.metadata.image();
        let CallShareState { key, state, group_shard, .. } = request;
        let partition = PartitionRef::new(key.topic_id, key.partition).state(&image);
        let is_of_leader = state.leader_epoch != LeaderEpoch::NONE;
        if is_of_leader && partition.is_some_and(|now| now.leader_epoch > state.leader_epoch) {
            return Err(ShareStateError::FencedLeaderEpoch);
        }
        let has_left = |shard: ShardRef| {
            let now = image.topic(CONSUMER_OFFSETS).and_then(|topic| topic.partition(shard.index));
            now.is_none_or(|now| now.leader_epoch != shard.epoch)
        };
        if group_shard.is_some_and(has_left) { Err(CallError::GivenUp.into()) } else { Ok(()) }
    }

    fn serve_dead_letter_search(
        self: &Arc<Self>,
        FindDeadLetters { leader, shards }: FindDeadLetters,
    ) -> Step<FoundDeadLetters> {
        let this = Arc::clone(self);
        let image = self.metadata.image();
        let visit = move |keys: &mut Vec<Key>, shard: &ShardView<'_, ShareStates>| {
            let found = shard.hard.with_held_records().filter(|key| {
                let state = PartitionRef::new(key.topic_id, key.partition).state(&image);
                state.is_some_and(|state| state.leader == leader)
            });
            keys.extend(found.map(Key::from).take(DEAD_LETTER_KEYS_MAX - keys.len()));
        };
        Step::later(async move {
            let (keys, shards) = this.coordinators.fold_each_of(&shards, Vec::new(), visit).await;
            FoundDeadLetters { is_complete: shards.iter().all(Result::is_ok), keys }
        })
    }
}

fn no_response(error: PeerError) -> CoordinatorError {
    debug!(target: LOG_TARGET, %error, "a request about the state of share-partitions has failed");
    CallError::NotAvailable.into()
}
