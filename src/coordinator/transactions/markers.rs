//! The second phase of a commit or abort: writes a marker to every partition, then the completion
//! record (Kafka's `TransactionMarkerChannelManager`).

use std::collections::HashMap;

use super::{
    Transaction, TransactionErrand, TransactionState, TransactionTimer, TransactionTurn,
    Transactions, WriteMarkers, delayed, write,
};
use crate::coordinator::TransactionalId;
use crate::types::{Outcome, TopicPartition, Uuid};

/// The prepared transactions whose markers are being written.
#[derive(Debug, Default)]
pub(super) struct Endings {
    by_id: HashMap<TransactionalId, Ending>,
}

#[derive(Debug)]
struct Ending {
    /// The id of the current effect. Results of other effects are ignored.
    errand: Uuid,
    /// The partitions that still lack a marker.
    missing: Vec<TopicPartition>,
}

impl Endings {
    /// The partitions that still lack a marker, or `None` if no markers are being written.
    pub(super) fn missing(&self, id: &str) -> Option<&[TopicPartition]> {
        self.by_id.get(id).map(|ending| &ending.missing[..])
    }
}

/// Writes the prepare record and requests the markers.
pub(super) fn prepare(
    shard: &mut Transactions,
    turn: &mut TransactionTurn<'_>,
    id: &TransactionalId,
    mut prepared: Transaction,
) {
    shard.topic_ids.drop_deleted(turn.image, id, &mut prepared);
    turn.cancel_timer(&TransactionTimer::Timeout(id.clone()));
    write(turn, id, prepared);
    finish(shard, turn, id);
}

/// After a load, resumes prepared transactions and starts the timeouts of ongoing ones.
pub(super) fn loaded(shard: &mut Transactions, turn: &mut TransactionTurn<'_>) {
    let of = |wanted: fn(TransactionState) -> bool, turn: &TransactionTurn<'_>| {
        let found = turn.hard().active().filter(|(_, known)| wanted(known.state));
        let mut ids: Vec<_> = found.map(|(id, _)| id.clone()).collect();
        // Sort, so that the same log always yields the same effects in the same order.
        ids.sort_unstable();
        ids
    };
    for id in of(|state| state == TransactionState::Ongoing, turn) {
        watch(turn, &id);
        if let Some(open) = turn.hard().lookup(id.as_str()) {
            shard.topic_ids.bind(turn.image, &id, &[], open.partitions.iter());
        }
    }
    for id in of(TransactionState::is_ending, turn) {
        finish(shard, turn, &id);
    }
}

/// Starts the timeout of an ongoing transaction.
pub(super) fn watch(turn: &mut TransactionTurn<'_>, id: &TransactionalId) {
    let known = turn.hard().lookup(id.as_str());
    if let Some(deadline) = known.as_ref().and_then(Transaction::deadline) {
        let left_ms = deadline.get().saturating_sub(turn.now.wall.get());
        turn.set_timer(TransactionTimer::Timeout(id.clone()), left_ms);
    }
}

/// Handles partitions whose markers are durable or that were deleted. The result of a stale effect
/// is ignored, because a newer effect is in flight.
pub(super) fn markers_written(
    shard: &mut Transactions,
    turn: &mut TransactionTurn<'_>,
    id: &TransactionalId,
    errand: Uuid,
    written: &[TopicPartition],
) {
    let ending = shard.endings.by_id.get_mut(id);
    let Some(ending) = ending.filter(|ending| ending.errand == errand) else { return };
    if written.len() >= ending.missing.len() && written == ending.missing {
        ending.missing.clear();
    } else {
        ending.missing.retain(|partition| !written.contains(partition));
    }
    if ending.missing.is_empty() {
        complete(shard, turn, id);
    }
}

/// Requests the markers of a prepared transaction, or completes it if it has no partitions.
fn finish(shard: &mut Transactions, turn: &mut TransactionTurn<'_>, id: &TransactionalId) {
    let Some(known) = turn.hard().lookup(id.as_str()) else { return };
    if known.partitions.is_empty() {
        return complete(shard, turn, id);
    }
    let outcome = match known.state {
        TransactionState::PrepareCommit => Outcome::Commit,
        _ => Outcome::Abort,
    };
    let errand = turn.new_id();
    let markers = WriteMarkers {
        id: id.clone(),
        errand,
        producer: known.producer,
        outcome,
        version: known.version,
        partitions: known.partitions.to_vec(),
    };
    let ending = Ending { errand, missing: markers.partitions.clone() };
    shard.endings.by_id.insert(id.clone(), ending);
    turn.send_out(TransactionErrand::WriteMarkers(markers));
}

/// Writes the completion record and retries the commands that were delayed for it.
fn complete(shard: &mut Transactions, turn: &mut TransactionTurn<'_>, id: &TransactionalId) {
    shard.endings.by_id.remove(id);
    let Some(known) = turn.hard().lookup(id.as_str()) else { return };
    let completed = known.completed(turn.now.wall);
    write(turn, id, completed);
    delayed::ended(shard, turn, id);
}
