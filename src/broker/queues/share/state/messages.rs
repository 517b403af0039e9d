//! The requests between brokers about the state of share-partitions, which `peers` sends and serves.

use std::sync::Arc;

use highwater_broker_peers::PeerRequest;
use highwater_coordinator::runtime::{CallError, ShardRef};
use highwater_coordinator::share_state::{
    Annotation, DeliveryState, SharePartitionKey, ShareState, ShareStateCommand, StateBatch,
};
use highwater_types::wire::{NoneAs, NoneIfNegative, wire_structs};
use highwater_types::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};

use super::ShareStateError;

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

    pub(super) fn into_command(self) -> Option<(SharePartitionKey, ShareStateCommand)> {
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

    pub(super) fn into_result(self) -> Result<Option<ShareState>, ShareStateError> {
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
