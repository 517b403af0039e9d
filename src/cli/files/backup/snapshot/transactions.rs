//! Decides whether a transaction that is open in the tail of a log had started at the snapshot
//! time. If it had not, its batches must be excluded: the restored coordinator would never complete
//! it, or would complete it with the marker of the previous transaction.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use highwater_coordinator::transactions::{self, Transaction, TransactionState};
use highwater_storage::DirectoryName;
use highwater_types::{ProducerId, TopicPartition, TransactionVersion};

use super::tail::{OpenTransaction, Position, Tail};
use super::{AttemptError, PinnedLog, Role};
use crate::backup::stored_log::for_each_record;

/// The coordinator state of the producers that have an open transaction in some tail.
#[derive(Debug, Default)]
pub(super) struct CoordinatorState {
    at_snapshot: HashMap<ProducerId, Transaction>,
    /// Producers with a state change after the snapshot time. For all others, the restored
    /// coordinator's state is current.
    changed: HashSet<ProducerId>,
}

impl CoordinatorState {
    /// Reads the transaction state logs that have grown since the snapshot time.
    pub fn read(logs: &[PinnedLog], tails: &[Tail]) -> Result<Self, AttemptError> {
        let wanted: HashSet<ProducerId> =
            tails.iter().flat_map(|tail| tail.open.keys().copied()).collect();
        let mut state = Self::default();
        for (log, tail) in logs.iter().zip(tails) {
            let (Role::Transactions, Some(snapshot_end), false) =
                (log.role, tail.first_late, wanted.is_empty())
            else {
                continue;
            };
            let walked = log.for_each_batch(|segment, byte, batch| {
                let is_late = Position { segment, byte } >= snapshot_end;
                for_each_record(batch, |key, value| state.apply(key, value, is_late, &wanted));
            });
            walked.map_err(AttemptError::at(Path::new(&log.name)))?;
        }
        Ok(state)
    }

    fn apply(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        is_late: bool,
        wanted: &HashSet<ProducerId>,
    ) {
        // The producer id directly follows the version, so most records need not be decoded.
        let id = value.and_then(|value| value.get(2..)?.first_chunk().copied());
        let id = id.map(|id| ProducerId::new(i64::from_be_bytes(id)));
        let Some(id) = id.filter(|id| wanted.contains(id)) else { return };
        let Ok(Some(record)) = transactions::decode(key, value) else { return };
        if is_late {
            self.changed.insert(id);
        } else if let Some((transaction, _)) = record.value {
            self.at_snapshot.insert(id, transaction);
        }
    }

    /// The first batch of a transaction that started, or added this partition, after the snapshot
    /// time.
    pub fn first_unknown_batch(
        &self,
        log: &PinnedLog,
        tail: &Tail,
    ) -> Result<Option<Position>, AttemptError> {
        let Some(partition) = DirectoryName::parse(&log.name).partition() else { return Ok(None) };
        let mut unknown = Vec::new();
        for (id, open) in tail.open.iter().filter(|(id, _)| self.changed.contains(id)) {
            let known = self.at_snapshot.get(id);
            match known.map_or(Some(false), |known| includes(known, &partition, open, tail)) {
                Some(true) => {}
                Some(false) => unknown.push(open.first),
                None => {
                    let reason = "two transactions of a producer ended in the same millisecond";
                    return Err(AttemptError::retry(&log.name, reason));
                }
            }
        }
        Ok(unknown.into_iter().min())
    }
}

/// Whether the open batches belong to the transaction that the coordinator knows, so that it will
/// complete them correctly. `None` if the logs are inconclusive.
fn includes(
    known: &Transaction,
    partition: &TopicPartition,
    open: &OpenTransaction,
    tail: &Tail,
) -> Option<bool> {
    use TransactionState as S;
    let epoch = known.producer.epoch;
    if !known.partitions.contains(partition) || open.epoch > epoch {
        return Some(false);
    }
    match (known.state, known.version) {
        (S::Empty | S::CompleteCommit | S::CompleteAbort | S::Dead, _) => Some(false),
        // The decision bumped the epoch, and the next transaction uses the new epoch.
        (S::PrepareCommit | S::PrepareAbort, TransactionVersion::V2) => Some(open.epoch < epoch),
        (S::Ongoing | S::PrepareEpochFence | S::PrepareAbort, _) => Some(true),
        (S::PrepareCommit, TransactionVersion::V1) => precedes_marker(known, open, tail),
    }
}

/// In transaction version 1 consecutive transactions share an epoch, so only timestamps show
/// whether the batches precede or follow the marker of the committed transaction.
fn precedes_marker(known: &Transaction, open: &OpenTransaction, tail: &Tail) -> Option<bool> {
    let decided = known.last_update;
    match open.previous_marker {
        Some(marker) if marker < decided => Some(true),
        // The marker of the previous transaction is not later than the start of this one.
        Some(marker) => (marker > known.start).then_some(false),
        None if tail.start_time.contains(&decided) => None,
        // All records of a committed transaction precede its decision, and its marker follows it.
        None => Some(decided > *tail.start_time.end()),
    }
}
