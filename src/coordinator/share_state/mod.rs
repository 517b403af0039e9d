//! The share coordinator: the durable state of share-partitions (KIP-932; Kafka's
//! `ShareCoordinatorShard`), as the state machine of one `__share_group_state` partition.
//!
//! It stores what the leader of a partition reports, and decides nothing about delivery. The topic
//! is not compacted, so a shard that has accumulated enough records asks for pruning; the broker
//! then has it write a snapshot of every share-partition, and deletes the records before those.

pub mod records;
mod stored;
#[cfg(test)]
mod tests;
mod types;

use std::borrow::Cow;
use std::convert::Infallible;

use highwater_types::{LeaderEpoch, Offset};

use self::records::{ShareRecord, Snapshot, Update};
use crate::machine::{Entry, InvalidRecord, KeyValue, Machine, Now, Token, Turn};
pub use stored::StoredStates;
pub use types::{Annotation, DeliveryState, SharePartitionKey, ShareState, StateBatch};

/// The log is pruned after this many records, plus [`PRUNE_RECORDS_PER_KEY`] for each
/// share-partition. This bounds the time to load a shard.
const PRUNE_RECORDS_MIN: u64 = 20_000;

/// Keeps the snapshots that pruning writes to a small fraction of the log.
const PRUNE_RECORDS_PER_KEY: u64 = 8;

#[derive(Debug)]
pub struct ShareStates {
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    updates_per_snapshot: u32,
    /// The number of applied records when pruning was last requested.
    records_at_prune: u64,
}

#[derive(Debug)]
pub enum ShareStateCommand {
    /// Replaces the state by one without batches.
    Initialize {
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: Option<Offset>,
    },
    /// Returns the state, and fences leaders with a lower epoch. A read without an epoch changes
    /// nothing, and returns that of the last change, if it is known.
    Read {
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    },
    /// Merges a change into the state.
    Write {
        key: SharePartitionKey,
        update: ShareState,
    },
    /// Replaces the state. Unlike an initialization, it is fenced as a write is.
    Replace {
        key: SharePartitionKey,
        state: ShareState,
    },
    /// Returns the state without its batches, if there is one.
    Summary(SharePartitionKey),
    Delete(SharePartitionKey),
    /// Writes a snapshot of every share-partition, which makes all earlier records redundant.
    SnapshotAll,
}

/// Why a command changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    NotInitialized,
    FencedStateEpoch,
    FencedLeaderEpoch,
    UnknownPartition,
}

/// Work that a shard delegates to the broker.
#[derive(Debug, PartialEq, Eq)]
pub enum ShareStateEffect {
    PruneLog,
    /// These share-partitions have unwritten dead letters or delayed records.
    ResumeDeadLetters(Vec<SharePartitionKey>),
}

type Reply = Result<Option<ShareState>, Rejection>;
type StateTurn<'a> = Turn<'a, ShareStates>;

impl Machine for ShareStates {
    type Command = ShareStateCommand;
    type Reply = Reply;
    type Record = ShareRecord;
    type Hard = StoredStates;
    type Timer = Infallible;
    type Effect = ShareStateEffect;

    fn decide(&mut self, turn: &mut StateTurn<'_>, command: ShareStateCommand, token: Token) {
        use ShareStateCommand as Command;
        let reply = match command {
            Command::Initialize { key, state_epoch, start_offset } => {
                initialize(turn, key, state_epoch, start_offset)
            }
            Command::Read { key, leader_epoch } => read(turn, &key, leader_epoch),
            Command::Write { key, update } => self.write(turn, key, update),
            Command::Replace { key, state } => replace(turn, key, state),
            Command::Summary(key) => Ok(turn.hard().get(&key).map(|stored| summary(&stored.state))),
            Command::Delete(key) => {
                if turn.hard().get(&key).is_some() {
                    turn.write(ShareRecord::Tombstone(key));
                }
                Ok(None)
            }
            Command::SnapshotAll => {
                for key in turn.hard().keys() {
                    write_snapshot(turn, key);
                }
                Ok(None)
            }
        };
        turn.respond(token, reply);
        self.prune_if_due(turn);
    }

    fn expired(&mut self, _: &mut StateTurn<'_>, timer: Infallible) {
        match timer {}
    }

    fn loaded(&mut self, turn: &mut StateTurn<'_>) {
        self.image_changed(turn);
        self.prune_if_due(turn);
        let keys: Vec<_> = turn.hard().with_held_records().cloned().collect();
        if !keys.is_empty() {
            turn.emit(ShareStateEffect::ResumeDeadLetters(keys));
        }
    }

    fn image_changed(&mut self, turn: &mut StateTurn<'_>) {
        if !turn.hard().topics.has_deleted(turn.image) {
            return;
        }
        let is_deleted = |key: &SharePartitionKey| turn.image.topic_by_id(key.topic_id).is_none();
        for key in turn.hard().keys().into_iter().filter(is_deleted).collect::<Vec<_>>() {
            turn.write(ShareRecord::Tombstone(key));
        }
    }

    fn apply(hard: &mut StoredStates, entry: &Entry<ShareRecord>) {
        if let Entry::Record(record) = entry {
            hard.apply(record);
        }
    }

    fn apply_loss(hard: &mut StoredStates) {
        hard.apply_loss();
    }

    fn encode(record: &ShareRecord) -> KeyValue {
        records::encode(record)
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<ShareRecord>, InvalidRecord> {
        records::decode(key, value)
    }

    fn state_bytes(&self, hard: &StoredStates) -> usize {
        hard.footprint_bytes()
    }

    /// Acknowledgements are never rejected: the window of a share-partition bounds its batches.
    fn grows(&self, hard: &StoredStates, command: &ShareStateCommand) -> bool {
        matches!(command, ShareStateCommand::Initialize { key, .. } if hard.get(key).is_none())
    }

    fn is_slow(&self, _: &StoredStates, command: &ShareStateCommand, _: Now) -> bool {
        matches!(command, ShareStateCommand::SnapshotAll)
    }

    fn may_start_batch(_: &ShareRecord) -> bool {
        true
    }
}

impl ShareStates {
    pub fn new(updates_per_snapshot: u32) -> Self {
        Self { updates_per_snapshot, records_at_prune: 0 }
    }

    fn write(&self, turn: &mut StateTurn<'_>, key: SharePartitionKey, update: ShareState) -> Reply {
        let stored = writable(turn, &key, &update)?;
        let update = Update {
            snapshot_epoch: stored.snapshot_epoch,
            leader_epoch: update.leader_epoch,
            start_offset: update.start_offset,
            delivery_complete_count: update.delivery_complete_count,
            batches: update.batches,
        };
        turn.write(ShareRecord::Update(key.clone(), update));
        if turn.hard().updates_since_snapshot(&key) >= self.updates_per_snapshot {
            write_snapshot(turn, key);
        }
        Ok(None)
    }

    fn prune_if_due(&mut self, turn: &mut StateTurn<'_>) {
        let records = turn.hard().records();
        let keys = turn.hard().count() as u64;
        if records - self.records_at_prune >= PRUNE_RECORDS_MIN + PRUNE_RECORDS_PER_KEY * keys {
            self.records_at_prune = records;
            turn.emit(ShareStateEffect::PruneLog);
        }
    }
}

/// Without batches, no record above the start offset is finished.
fn summary(state: &ShareState) -> ShareState {
    let implied = (state.start_offset.is_some() && state.batches.is_empty()).then_some(0);
    let delivery_complete_count = state.delivery_complete_count.or(implied);
    ShareState { delivery_complete_count, ..state.summary() }
}

fn initialize(
    turn: &mut StateTurn<'_>,
    key: SharePartitionKey,
    state_epoch: i32,
    start_offset: Option<Offset>,
) -> Reply {
    let current_leader_epoch = check_partition(turn, &key)?;
    let previous = turn.hard().get(&key);
    let previous = previous.as_deref();
    match previous.map(|previous| previous.state.state_epoch) {
        Some(epoch) if epoch > state_epoch => return Err(Rejection::FencedStateEpoch),
        // A retry after a crash must not discard what has been acknowledged since.
        Some(epoch) if epoch == state_epoch && start_offset.is_none() => return Ok(None),
        _ => {}
    }
    let leader_epoch = previous.map_or(LeaderEpoch::new(0), |stored| stored.state.leader_epoch);
    // Every write sets the count. So its absence tells the mirror that it may replace the state.
    let topic = turn.image.topic_by_id(key.topic_id);
    let is_mirrored = topic.is_some_and(|topic| turn.image.is_read_only(topic.name.as_str()));
    let snapshot = Snapshot {
        snapshot_epoch: previous.map_or(0, |previous| previous.snapshot_epoch.wrapping_add(1)),
        created: turn.now.wall,
        written: turn.now.wall,
        state: ShareState {
            state_epoch,
            leader_epoch,
            start_offset,
            delivery_complete_count: (start_offset.is_some() && !is_mirrored).then_some(0),
            batches: Vec::new(),
        },
    };
    write_with_epoch(turn, key, snapshot, leader_epoch.max(current_leader_epoch));
    Ok(None)
}

fn read(turn: &mut StateTurn<'_>, key: &SharePartitionKey, leader_epoch: LeaderEpoch) -> Reply {
    let stored = current(turn, key, leader_epoch)?;
    let mut state = stored.state.clone();
    if leader_epoch > state.leader_epoch {
        state.leader_epoch = leader_epoch;
        let update = epoch_update(&stored, leader_epoch);
        turn.write(ShareRecord::Update(key.clone(), update));
    } else if leader_epoch == LeaderEpoch::NONE && !turn.hard().has_own_leader_epoch(key) {
        state.leader_epoch = LeaderEpoch::NONE;
    }
    Ok(Some(state))
}

/// Writes a snapshot as Kafka does. If that could be taken for a reset, an update follows, which
/// tells in which leader epoch its start offset was valid.
fn write_with_epoch(
    turn: &mut StateTurn<'_>,
    key: SharePartitionKey,
    snapshot: Snapshot,
    leader_epoch: LeaderEpoch,
) {
    let ShareState { start_offset, batches, .. } = &snapshot.state;
    let update = (batches.is_empty() && *start_offset > Some(Offset::ZERO))
        .then(|| epoch_update(&snapshot, leader_epoch));
    turn.write(ShareRecord::Snapshot(key.clone(), snapshot));
    if let Some(update) = update {
        turn.write(ShareRecord::Update(key, update));
    }
}

fn epoch_update(stored: &Snapshot, leader_epoch: LeaderEpoch) -> Update {
    Update {
        snapshot_epoch: stored.snapshot_epoch,
        leader_epoch,
        start_offset: stored.state.start_offset,
        delivery_complete_count: stored.state.delivery_complete_count,
        batches: Vec::new(),
    }
}

fn replace(turn: &mut StateTurn<'_>, key: SharePartitionKey, state: ShareState) -> Reply {
    let stored = writable(turn, &key, &state)?;
    let leader_epoch = state.leader_epoch;
    let snapshot = Snapshot {
        snapshot_epoch: stored.snapshot_epoch.wrapping_add(1),
        created: stored.created,
        written: turn.now.wall,
        state,
    };
    write_with_epoch(turn, key, snapshot, leader_epoch);
    Ok(None)
}

/// Returns the state unless the writer of `change` is fenced.
fn writable<'a>(
    turn: &'a StateTurn<'_>,
    key: &SharePartitionKey,
    change: &ShareState,
) -> Result<Cow<'a, Snapshot>, Rejection> {
    let stored = current(turn, key, change.leader_epoch)?;
    // Kafka accepts a higher epoch too, but its writer has not seen the current state either.
    if change.state_epoch != stored.state.state_epoch {
        return Err(Rejection::FencedStateEpoch);
    }
    Ok(stored)
}

/// Returns the state for a caller that leads the partition in `leader_epoch`.
fn current<'a>(
    turn: &'a StateTurn<'_>,
    key: &SharePartitionKey,
    leader_epoch: LeaderEpoch,
) -> Result<Cow<'a, Snapshot>, Rejection> {
    check_partition(turn, key)?;
    let stored = turn.hard().get(key).ok_or(Rejection::NotInitialized)?;
    if leader_epoch != LeaderEpoch::NONE && leader_epoch < stored.state.leader_epoch {
        return Err(Rejection::FencedLeaderEpoch);
    }
    Ok(stored)
}

/// Returns the partition's leader epoch.
fn check_partition(
    turn: &StateTurn<'_>,
    key: &SharePartitionKey,
) -> Result<LeaderEpoch, Rejection> {
    let topic = turn.image.topic_by_id(key.topic_id);
    topic
        .and_then(|topic| topic.partition(key.partition))
        .map(|partition| partition.leader_epoch)
        .ok_or(Rejection::UnknownPartition)
}

fn write_snapshot(turn: &mut StateTurn<'_>, key: SharePartitionKey) {
    let stored = turn.hard().get(&key).expect("only existing states are snapshotted");
    let snapshot = Snapshot {
        snapshot_epoch: stored.snapshot_epoch.wrapping_add(1),
        written: turn.now.wall,
        ..stored.into_owned()
    };
    if turn.hard().has_own_leader_epoch(&key) {
        let leader_epoch = snapshot.state.leader_epoch;
        write_with_epoch(turn, key, snapshot, leader_epoch);
    } else {
        turn.write(ShareRecord::Snapshot(key, snapshot));
    }
}
