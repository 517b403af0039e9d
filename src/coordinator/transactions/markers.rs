//! The second phase of a commit or abort: writes a marker to every partition, then the completion
//! record (Kafka's `TransactionMarkerChannelManager`).

use highwater_metadata::cluster_version;
use highwater_types::{TopicPartition, TransactionResult, Uuid};

use super::{
    Transaction, TransactionEffect, TransactionShard, TransactionState, TransactionTimer,
    TransactionTurn, WriteMarkers, delayed, write,
};
use crate::TransactionalId;

/// The topic that stores the open transactions of the gateway. The gateway adds it to each
/// transaction whose producer it may have to ask for the outcome.
pub const GATEWAY_TRANSACTIONS: &str = "__gateway_transactions";

/// After a load such a transaction stays open for this long, so that the gateway can ask.
const CHECK_BACK_GRACE_MS: i64 = 60_000;

#[derive(Debug)]
pub(super) struct MarkerProgress {
    /// The id of the current effect. Results of other effects are ignored.
    effect_id: Uuid,
    /// The partitions that still lack a marker.
    pub(super) missing: Vec<TopicPartition>,
}

pub(super) fn prepare(
    shard: &mut TransactionShard,
    turn: &mut TransactionTurn<'_>,
    id: &TransactionalId,
    mut prepared: Transaction,
) {
    shard.topic_ids.drop_deleted(turn.image, id, &mut prepared);
    turn.cancel_timer(&TransactionTimer::Timeout(id.clone()));
    write(turn, id, prepared);
    request_markers(shard, turn, id);
}

/// After a load, resumes prepared transactions and starts the timeouts of ongoing ones.
pub(super) fn loaded(shard: &mut TransactionShard, turn: &mut TransactionTurn<'_>) {
    for id in ids_in(turn, |state| state == TransactionState::Ongoing) {
        let Some(open) = turn.hard().lookup(id.as_str()) else { continue };
        shard.topic_ids.bind(turn.image, &id, &[], open.partitions.iter());
        let wait_min_ms = if is_half_message(&open) { CHECK_BACK_GRACE_MS } else { i64::MIN };
        start_timeout_after(turn, &id, wait_min_ms);
    }
    for id in ids_in(turn, TransactionState::is_ending) {
        request_markers(shard, turn, &id);
    }
}

/// Sorted, so that the same log always yields the same effects in the same order.
fn ids_in(
    turn: &TransactionTurn<'_>,
    wanted: fn(TransactionState) -> bool,
) -> Vec<TransactionalId> {
    let found = turn.hard().active().filter(|(_, metadata)| wanted(metadata.state));
    let mut ids: Vec<_> = found.map(|(id, _)| id.clone()).collect();
    ids.sort_unstable();
    ids
}

/// True for a transaction of the gateway, which asks its sender for the outcome.
pub(super) fn is_half_message(transaction: &Transaction) -> bool {
    transaction.partitions.iter().any(|partition| partition.topic.as_str() == GATEWAY_TRANSACTIONS)
}

/// How much longer an expired transaction stays open. In a cluster, the gateway may be restarting
/// on another broker. A running one enforces the timeout itself.
pub(super) fn check_back_wait_ms(turn: &TransactionTurn<'_>, transaction: &Transaction) -> i64 {
    let is_gateway_remote = turn.image.features.contains_key(cluster_version::FEATURE);
    match transaction.deadline() {
        Some(deadline) if is_gateway_remote && is_half_message(transaction) => {
            let overdue_ms = turn.now.wall.get().saturating_sub(deadline.get());
            CHECK_BACK_GRACE_MS.saturating_sub(overdue_ms)
        }
        _ => 0,
    }
}

pub(super) fn start_timeout(turn: &mut TransactionTurn<'_>, id: &TransactionalId) {
    start_timeout_after(turn, id, i64::MIN);
}

fn start_timeout_after(turn: &mut TransactionTurn<'_>, id: &TransactionalId, wait_min_ms: i64) {
    let metadata = turn.hard().lookup(id.as_str());
    if let Some(deadline) = metadata.as_ref().and_then(Transaction::deadline) {
        let left_ms = deadline.get().saturating_sub(turn.now.wall.get());
        turn.set_timer(TransactionTimer::Timeout(id.clone()), left_ms.max(wait_min_ms));
    }
}

/// Handles partitions whose markers are durable or that were deleted. The result of a stale effect
/// is ignored, because a newer effect is in flight.
pub(super) fn markers_written(
    shard: &mut TransactionShard,
    turn: &mut TransactionTurn<'_>,
    id: &TransactionalId,
    effect_id: Uuid,
    written: &[TopicPartition],
) {
    let progress = shard.pending_markers.get_mut(id);
    let Some(progress) = progress.filter(|progress| progress.effect_id == effect_id) else {
        return;
    };
    if written == progress.missing {
        progress.missing.clear();
    } else {
        progress.missing.retain(|partition| !written.contains(partition));
    }
    if progress.missing.is_empty() {
        complete(shard, turn, id);
    }
}

/// Requests the markers of a prepared transaction, or completes it if it has no partitions.
fn request_markers(
    shard: &mut TransactionShard,
    turn: &mut TransactionTurn<'_>,
    id: &TransactionalId,
) {
    let Some(metadata) = turn.hard().lookup(id.as_str()) else { return };
    if metadata.partitions.is_empty() {
        return complete(shard, turn, id);
    }
    let outcome = match metadata.state {
        TransactionState::PrepareCommit => TransactionResult::Commit,
        _ => TransactionResult::Abort,
    };
    let effect_id = turn.new_id();
    let markers = WriteMarkers {
        id: id.clone(),
        effect_id,
        producer: metadata.producer,
        outcome,
        version: metadata.version,
        partitions: metadata.partitions.to_vec(),
    };
    let progress = MarkerProgress { effect_id, missing: markers.partitions.clone() };
    shard.pending_markers.insert(id.clone(), progress);
    turn.emit(TransactionEffect::WriteMarkers(markers));
}

/// Writes the completion record and retries the commands that were delayed for it.
fn complete(shard: &mut TransactionShard, turn: &mut TransactionTurn<'_>, id: &TransactionalId) {
    shard.pending_markers.remove(id);
    let Some(metadata) = turn.hard().lookup(id.as_str()) else { return };
    let completed = metadata.completed(turn.now.wall);
    write(turn, id, completed);
    delayed::retry_delayed(shard, turn, id);
}
