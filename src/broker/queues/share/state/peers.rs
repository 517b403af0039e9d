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
use highwater_broker_peers::{PeerError, Routes, peer_requests};
use highwater_coordinator::runtime::{CallError, ShardRef, ShardView};
use highwater_coordinator::share_state::{
    Annotation, DeliveryState, SharePartitionKey, ShareState, ShareStateCommand, ShareStates,
    StateBatch,
};
use highwater_env::Step;
use highwater_observe::debug;
use highwater_types::wire::{NoneAs, NoneIfNegative, wire_structs};
use highwater_types::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};

use super::{ShareStateError, StateFuture, StateStore, result_without_topic};

/// The logger `highwater.broker.coordinators` selects these events.
const LOG_TARGET: &str = "highwater::broker::coordinators::share_peers";

/// Delays a failed read, in real time. Clients fetch again at once, and would otherwise spin while
/// the coordinator changes.
const FAILED_READ_DELAY: Duration = Duration::from_millis(100);

/// The most share-partitions that one search for dead letters finds on a broker. Others wait for a
/// fetch.
const DEAD_LETTER_KEYS_MAX: usize = 16_384;

/// The values of `CallShareState::operation`.
const READ: i8 = 0;
const WRITE: i8 = 1;
const REPLACE: i8 = 2;
const INITIALIZE: i8 = 3;
const SUMMARY: i8 = 4;
const DELETE: i8 = 5;

/// The values of `CalledShareState::error_code`. Any other means that the outcome is unknown.
const SUCCESS: i8 = 0;
const NOT_INITIALIZED: i8 = 1;
const FENCED_STATE_EPOCH: i8 = 2;
const FENCED_LEADER_EPOCH: i8 = 3;
const UNKNOWN_PARTITION: i8 = 4;
const UNAVAILABLE: i8 = 5;
const MOVED: i8 = 6;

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

/// The index is the code on the wire.
const DELIVERY_STATES: [DeliveryState; 4] = [
    DeliveryState::Available,
    DeliveryState::Acknowledged,
    DeliveryState::Archiving,
    DeliveryState::Archived,
];

wire_structs! {
    /// From a leader or a group coordinator to a share coordinator.
    struct CallShareState {
        operation: i8,
        key: Key,
        /// The fields that the operation has.
        state: State,
        /// The leader epoch of the key's shard.
        shard_epoch: LeaderEpoch [1..] = LeaderEpoch::NONE,
        /// The sender of an initialization or a deletion.
        group_shard: Option<ShardRef> [1..],
    }

    struct CalledShareState {
        error_code: i8,
        state: Option<State>,
    }

    /// From a group coordinator to a leader, which must reload these share-partitions.
    struct ReloadShareState {
        keys: Vec<Key>,
    }

    /// From a leader to a share coordinator.
    struct FindDeadLetters {
        leader: BrokerId,
        shards: Vec<PartitionIndex> [1..],
    }

    struct FoundDeadLetters {
        /// False if a shard is unavailable.
        is_complete: bool,
        keys: Vec<Key>,
    }

    struct Key {
        group: String,
        topic_id: TopicId,
        partition: PartitionIndex,
    }

    struct State {
        state_epoch: i32,
        leader_epoch: LeaderEpoch,
        start_offset: Option<Offset> as NoneIfNegative,
        delivery_complete_count: Option<i32> as NoneIfNegative,
        batches: Vec<Batch>,
    }

    struct Batch {
        first: Offset,
        last: Offset,
        state: i8,
        delivery_count: i16,
        annotation: Option<BatchAnnotation> [1..],
    }

    struct BatchAnnotation {
        not_before: Option<Timestamp> as NoneAs<-1>,
        reason: Option<String>,
    }
}

peer_requests! {
    100 CallShareState -> CalledShareState;
    101 ReloadShareState -> bool;
    102 FindDeadLetters -> FoundDeadLetters;
}

impl CallShareState {
    /// Returns `None` for a command without a key.
    pub(super) fn of(command: ShareStateCommand) -> Option<Self> {
        let empty = ShareState { leader_epoch: LeaderEpoch::NONE, ..ShareState::default() };
        let (operation, key, state) = match command {
            ShareStateCommand::Read { key, leader_epoch } => {
                (READ, key, ShareState { leader_epoch, ..empty })
            }
            ShareStateCommand::Write { key, update } => (WRITE, key, update),
            ShareStateCommand::Replace { key, state } => (REPLACE, key, state),
            ShareStateCommand::Initialize { key, state_epoch, start_offset } => {
                (INITIALIZE, key, ShareState { state_epoch, start_offset, ..empty })
            }
            ShareStateCommand::Summary(key) => (SUMMARY, key, empty),
            ShareStateCommand::Delete(key) => (DELETE, key, empty),
            ShareStateCommand::SnapshotAll => return None,
        };
        Some(Self { operation, key: Key::from(&key), state: state.into(), ..Self::default() })
    }

    fn into_command(self) -> Option<(SharePartitionKey, ShareStateCommand)> {
        let key = SharePartitionKey::from(self.key);
        let state = self.state.into_share_state()?;
        let ShareState { leader_epoch, state_epoch, start_offset, .. } = state;
        let command = match (self.operation, key.clone()) {
            (READ, key) => ShareStateCommand::Read { key, leader_epoch },
            (WRITE, key) => ShareStateCommand::Write { key, update: state },
            (REPLACE, key) => ShareStateCommand::Replace { key, state },
            (INITIALIZE, key) => ShareStateCommand::Initialize { key, state_epoch, start_offset },
            (SUMMARY, key) => ShareStateCommand::Summary(key),
            (DELETE, key) => ShareStateCommand::Delete(key),
            _ => return None,
        };
        Some((key, command))
    }
}

impl CalledShareState {
    pub(super) fn of(result: Result<Option<ShareState>, ShareStateError>) -> Self {
        let error_code = match &result {
            Ok(_) => SUCCESS,
            Err(ShareStateError::NotInitialized) => NOT_INITIALIZED,
            Err(ShareStateError::FencedStateEpoch) => FENCED_STATE_EPOCH,
            Err(ShareStateError::FencedLeaderEpoch) => FENCED_LEADER_EPOCH,
            Err(ShareStateError::UnknownPartition) => UNKNOWN_PARTITION,
            Err(error) if error.has_moved() => MOVED,
            Err(ShareStateError::Unavailable(_)) => UNAVAILABLE,
        };
        Self { error_code, state: result.ok().flatten().map(State::from) }
    }

    fn into_result(self) -> Result<Option<ShareState>, ShareStateError> {
        let unavailable = || CallError::NotAvailable.into();
        match self.error_code {
            SUCCESS => {
                self.state.map(|state| state.into_share_state().ok_or_else(unavailable)).transpose()
            }
            NOT_INITIALIZED => Err(ShareStateError::NotInitialized),
            FENCED_STATE_EPOCH => Err(ShareStateError::FencedStateEpoch),
            FENCED_LEADER_EPOCH => Err(ShareStateError::FencedLeaderEpoch),
            UNKNOWN_PARTITION => Err(ShareStateError::UnknownPartition),
            MOVED => Err(CallError::GivenUp.into()),
            _ => Err(unavailable()),
        }
    }
}

impl From<&SharePartitionKey> for Key {
    fn from(key: &SharePartitionKey) -> Self {
        Self { group: key.group.to_string(), topic_id: key.topic_id, partition: key.partition }
    }
}

impl From<Key> for SharePartitionKey {
    fn from(key: Key) -> Self {
        Self { group: key.group.into(), topic_id: key.topic_id, partition: key.partition }
    }
}

impl From<ShareState> for State {
    fn from(state: ShareState) -> Self {
        let batch = |batch: &StateBatch| Batch {
            first: batch.first,
            last: batch.last,
            state: batch.state as i8,
            delivery_count: batch.delivery_count,
            annotation: batch.annotation.as_deref().map(BatchAnnotation::from),
        };
        Self {
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.delivery_complete_count,
            batches: state.batches.iter().map(batch).collect(),
        }
    }
}

impl From<&Annotation> for BatchAnnotation {
    fn from(annotation: &Annotation) -> Self {
        Self {
            not_before: annotation.not_before,
            reason: annotation.reason.as_deref().map(str::to_owned),
        }
    }
}

impl From<&BatchAnnotation> for Annotation {
    fn from(sent: &BatchAnnotation) -> Self {
        Self { not_before: sent.not_before, reason: sent.reason.as_deref().map(Arc::from) }
    }
}

impl State {
    /// Returns `None` if a batch has an unknown state.
    fn into_share_state(self) -> Option<ShareState> {
        let batch = |batch: &Batch| {
            let state = *DELIVERY_STATES.get(usize::try_from(batch.state).ok()?)?;
            Some(StateBatch {
                first: batch.first,
                last: batch.last,
                state,
                delivery_count: batch.delivery_count,
                annotation: batch.annotation.as_ref().map(|sent| Arc::new(sent.into())),
            })
        };
        Some(ShareState {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start_offset,
            delivery_complete_count: self.delivery_complete_count,
            batches: self.batches.iter().map(batch).collect::<Option<_>>()?,
        })
    }
}
