//! Connects the share coordinator, which runs on the controller of a cluster, with the leaders of
//! the partitions.
//!
//! A leader sends its reads and writes here. The transport starts them in call order, so one that
//! has failed can never follow the reload that it causes. A former leader is fenced by its epoch.
//!
//! The controller tells the leaders of a reset before it reports success. Otherwise a leader would
//! keep the old start offset until its next write is fenced.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_coordinator::runtime::{CallError, ShardView};
use highwater_coordinator::share_state::{
    Annotation, DeliveryState, SharePartitionKey, ShareState, ShareStateCommand, ShareStates,
    StateBatch,
};
use highwater_observe::debug;
use highwater_types::wire::wire_structs;
use highwater_types::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};

use super::Coordinators;
use super::shards::CoordinatorError;
use super::share_state::{ShareStateError, StateFuture};
use crate::peers::{PeerError, PeerRequest};
use crate::step::Step;

/// Delays a failed read, in real time. Clients fetch again at once, and would otherwise spin while
/// the controller changes.
const FAILED_READ_DELAY: Duration = Duration::from_millis(100);

/// The most share-partitions that one search for dead letters finds. Others wait for a fetch.
const DEAD_LETTER_KEYS_MAX: usize = 16_384;

/// The values of `CallShareState::operation`.
const READ: i8 = 0;
const WRITE: i8 = 1;
const REPLACE: i8 = 2;

/// The values of `CalledShareState::error_code`. Any other means that the outcome is unknown.
const SUCCESS: i8 = 0;
const NOT_INITIALIZED: i8 = 1;
const FENCED_STATE_EPOCH: i8 = 2;
const FENCED_LEADER_EPOCH: i8 = 3;
const UNKNOWN_PARTITION: i8 = 4;
const UNAVAILABLE: i8 = 5;

/// The index is the code on the wire.
const DELIVERY_STATES: [DeliveryState; 4] = [
    DeliveryState::Available,
    DeliveryState::Acknowledged,
    DeliveryState::Archiving,
    DeliveryState::Archived,
];

wire_structs! {
    /// From a leader to the controller.
    struct CallShareState {
        operation: i8,
        key: Key,
        /// A read uses only its leader epoch.
        state: State,
    }

    struct CalledShareState {
        error_code: i8,
        state: Option<State>,
    }

    /// From the controller to a leader, which must reload these share-partitions.
    struct ReloadShareState {
        keys: Vec<Key>,
    }

    /// From a leader to the controller.
    struct FindDeadLetters {
        leader: BrokerId,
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
        /// -1 for none, as is the count.
        start_offset: i64,
        delivery_complete_count: i32,
        batches: Vec<Batch>,
    }

    struct Batch {
        first: i64,
        last: i64,
        state: i8,
        delivery_count: i16,
        annotation: Option<BatchAnnotation> [1..],
    }

    struct BatchAnnotation {
        not_before: Timestamp,
        reason: Option<String>,
    }
}

impl PeerRequest for CallShareState {
    const KEY: i16 = 100;
    type Response = CalledShareState;
}

impl PeerRequest for ReloadShareState {
    const KEY: i16 = 101;
    type Response = bool;
}

impl PeerRequest for FindDeadLetters {
    const KEY: i16 = 102;
    type Response = FoundDeadLetters;
}

/// The requests of a leader.
impl Coordinators {
    /// Sends a command to the controller. It is queued in order before this returns.
    pub(super) fn call_remote_share_state(
        &self,
        command: ShareStateCommand,
    ) -> StateFuture<Option<ShareState>> {
        let request = CallShareState::of(command);
        let is_read = request.as_ref().is_some_and(|request| request.operation == READ);
        // Once this broker's coordinators run, a direct call could overtake a request to itself.
        let controller = self.metadata.image().controller();
        let controller = controller.filter(|id| *id != self.settings.node_id);
        let call = request.zip(controller).map(|(request, id)| self.router.call(id, request));
        let clock = Arc::clone(self.router.clock());
        Box::pin(async move {
            let result = match call {
                Some(call) => call.await.map_err(|error| no_response(error).into()),
                None => Err(CoordinatorError::Call(CallError::GivenUp).into()),
            };
            let result = result.and_then(CalledShareState::into_result);
            if is_read && matches!(result, Err(ShareStateError::Unavailable(_))) {
                clock.sleep(FAILED_READ_DELAY).await;
            }
            result
        })
    }

    /// Returns the share-partitions of this broker that have unwritten dead letters, or `None` if
    /// the share coordinator is unavailable.
    pub(crate) async fn find_unwritten_dead_letters(&self) -> Option<Vec<SharePartitionKey>> {
        let request = FindDeadLetters { leader: self.settings.node_id };
        let found = self.router.call_controller(request).await.ok()?;
        found.is_complete.then(|| found.keys.into_iter().map(Into::into).collect())
    }
}

/// The side of the controller.
impl Coordinators {
    pub(crate) fn serve_share_state(
        self: &Arc<Self>,
        request: CallShareState,
    ) -> Step<CalledShareState> {
        match self.admit_share_state(request) {
            Ok((key, command)) => {
                let result = self.call_local_share_state(&key, command);
                Step::later(async move { CalledShareState::of(result.await) })
            }
            Err(error) => Step::Now(CalledShareState::of(Err(error))),
        }
    }

    /// Fences a former leader even before its successor has read the state. The successor may have
    /// searched for dead letters already.
    fn admit_share_state(
        &self,
        request: CallShareState,
    ) -> Result<(SharePartitionKey, ShareStateCommand), ShareStateError> {
        let image = self.metadata.image();
        let key = &request.key;
        let partition =
            image.topic_by_id(key.topic_id).and_then(|topic| topic.partition(key.partition));
        if partition.is_some_and(|partition| partition.leader_epoch > request.state.leader_epoch) {
            return Err(ShareStateError::FencedLeaderEpoch);
        }
        let command = request.into_command().filter(|_| self.partitions.is_coordinator());
        command.ok_or_else(|| CoordinatorError::Call(CallError::GivenUp).into())
    }

    pub(crate) fn serve_dead_letter_search(
        self: &Arc<Self>,
        FindDeadLetters { leader }: FindDeadLetters,
    ) -> Step<FoundDeadLetters> {
        let this = Arc::clone(self);
        let image = self.metadata.image();
        let visit = move |keys: &mut Vec<Key>, shard: &ShardView<'_, ShareStates>| {
            let found = shard.hard.with_unwritten_dead_letters().filter(|key| {
                let topic = image.topic_by_id(key.topic_id);
                topic
                    .and_then(|topic| topic.partition(key.partition))
                    .is_some_and(|state| state.leader == leader)
            });
            keys.extend(found.map(Key::from).take(DEAD_LETTER_KEYS_MAX - keys.len()));
        };
        Step::later(async move {
            this.partitions.until_coordinator().await;
            let (keys, shards) = this.fold_shards(Vec::new(), visit).await;
            FoundDeadLetters { is_complete: shards.iter().all(Result::is_ok), keys }
        })
    }

    /// Completes when the other brokers have closed these share-partitions. A broker that becomes
    /// a leader after this call reads the new state.
    pub(super) async fn reload_on_leaders(
        &self,
        keys: impl Iterator<Item = SharePartitionKey>,
    ) -> Result<(), CoordinatorError> {
        let image = self.metadata.image();
        let mut requests = BTreeMap::<_, ReloadShareState>::new();
        for key in keys {
            let state =
                image.topic_by_id(key.topic_id).and_then(|topic| topic.partition(key.partition));
            if let Some(leader) = state.and_then(|state| self.router.remote_leader(state)) {
                requests.entry(leader).or_default().keys.push(Key::from(&key));
            }
        }
        let calls: Vec<_> =
            requests.into_iter().map(|(id, request)| self.router.call(id, request)).collect();
        for call in calls {
            call.await.map_err(no_response)?;
        }
        Ok(())
    }

    /// Runs on a leader.
    pub(crate) fn serve_reload(&self, request: ReloadShareState) -> Step<bool> {
        request.keys.into_iter().for_each(|key| self.notify_reset(&key.into()));
        Step::Now(true)
    }
}

fn no_response(error: PeerError) -> CoordinatorError {
    debug!(%error, "a request about the state of share-partitions has failed");
    CallError::NotAvailable.into()
}

impl CallShareState {
    /// Returns `None` for the commands of the group coordinator, which runs on the controller too.
    fn of(command: ShareStateCommand) -> Option<Self> {
        let (operation, key, state) = match command {
            ShareStateCommand::Read { key, leader_epoch } => {
                (READ, key, ShareState { leader_epoch, ..ShareState::default() })
            }
            ShareStateCommand::Write { key, update } => (WRITE, key, update),
            ShareStateCommand::Replace { key, state } => (REPLACE, key, state),
            ShareStateCommand::Initialize { .. }
            | ShareStateCommand::Summary(_)
            | ShareStateCommand::Delete(_)
            | ShareStateCommand::SnapshotAll => return None,
        };
        Some(Self { operation, key: Key::from(&key), state: state.into() })
    }

    fn into_command(self) -> Option<(SharePartitionKey, ShareStateCommand)> {
        let key = SharePartitionKey::from(self.key);
        let state = self.state.into_share_state()?;
        let command = match (self.operation, key.clone()) {
            (READ, key) => ShareStateCommand::Read { key, leader_epoch: state.leader_epoch },
            (WRITE, key) => ShareStateCommand::Write { key, update: state },
            (REPLACE, key) => ShareStateCommand::Replace { key, state },
            _ => return None,
        };
        Some((key, command))
    }
}

impl CalledShareState {
    fn of(result: Result<Option<ShareState>, ShareStateError>) -> Self {
        let error_code = match &result {
            Ok(_) => SUCCESS,
            Err(ShareStateError::NotInitialized) => NOT_INITIALIZED,
            Err(ShareStateError::FencedStateEpoch) => FENCED_STATE_EPOCH,
            Err(ShareStateError::FencedLeaderEpoch) => FENCED_LEADER_EPOCH,
            Err(ShareStateError::UnknownPartition) => UNKNOWN_PARTITION,
            Err(ShareStateError::Unavailable(_)) => UNAVAILABLE,
        };
        Self { error_code, state: result.ok().flatten().map(State::from) }
    }

    fn into_result(self) -> Result<Option<ShareState>, ShareStateError> {
        let unavailable = || CoordinatorError::Call(CallError::NotAvailable).into();
        match self.error_code {
            SUCCESS => {
                self.state.map(|state| state.into_share_state().ok_or_else(unavailable)).transpose()
            }
            NOT_INITIALIZED => Err(ShareStateError::NotInitialized),
            FENCED_STATE_EPOCH => Err(ShareStateError::FencedStateEpoch),
            FENCED_LEADER_EPOCH => Err(ShareStateError::FencedLeaderEpoch),
            UNKNOWN_PARTITION => Err(ShareStateError::UnknownPartition),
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
            first: batch.first.get(),
            last: batch.last.get(),
            state: batch.state as i8,
            delivery_count: batch.delivery_count,
            annotation: batch.annotation.as_deref().map(BatchAnnotation::from),
        };
        Self {
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.start_offset.unwrap_or(Offset::NONE).get(),
            delivery_complete_count: state.delivery_complete_count.unwrap_or(-1),
            batches: state.batches.iter().map(batch).collect(),
        }
    }
}

impl From<&Annotation> for BatchAnnotation {
    fn from(annotation: &Annotation) -> Self {
        Self {
            not_before: annotation.not_before.unwrap_or(Timestamp::NONE),
            reason: annotation.reason.as_deref().map(str::to_owned),
        }
    }
}

impl From<&BatchAnnotation> for Annotation {
    fn from(sent: &BatchAnnotation) -> Self {
        Self {
            not_before: Some(sent.not_before).filter(|time| *time != Timestamp::NONE),
            reason: sent.reason.as_deref().map(Arc::from),
        }
    }
}

impl State {
    /// Returns `None` if a batch has an unknown state.
    fn into_share_state(self) -> Option<ShareState> {
        let batch = |batch: &Batch| {
            let state = *DELIVERY_STATES.get(usize::try_from(batch.state).ok()?)?;
            Some(StateBatch {
                first: Offset::new(batch.first),
                last: Offset::new(batch.last),
                state,
                delivery_count: batch.delivery_count,
                annotation: batch.annotation.as_ref().map(|sent| Arc::new(sent.into())),
            })
        };
        Some(ShareState {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: (self.start_offset >= 0).then(|| Offset::new(self.start_offset)),
            delivery_complete_count: Some(self.delivery_complete_count)
                .filter(|delivery_complete_count| *delivery_complete_count >= 0),
            batches: self.batches.iter().map(batch).collect::<Option<_>>()?,
        })
    }
}
