//! Participation in a two-phase commit that an external coordinator decides (KIP-939).
//!
//! Preparing needs no request: the producer flushes and stores its id and epoch in the external
//! system. The transaction stays `Ongoing`, without a timeout. After a crash, the producer's
//! successor *keeps* the transaction instead of aborting it, and may then only commit or abort it.
//!
//! A kept transaction has two identities. `producer` stays the one that wrote the records, so the
//! successor can compare it with what was stored. `next_id` and `next_epoch` are the successor's,
//! which fences the predecessor at the coordinator. Its partitions learn of that from the markers.

use highwater_types::ProducerIdAndEpoch;

use super::{
    InitProducer, Rejection, Transaction, TransactionError, TransactionShard, TransactionTimer,
    TransactionTurn, markers, write,
};

/// The timeout by which Kafka's records mark a producer whose transactions never time out.
pub(super) const NO_TIMEOUT_MS: i32 = i32::MAX;

/// The fields that version 6 adds to InitProducerId.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TwoPhase {
    /// `Enable2Pc`: the producer's transactions have no timeout.
    pub is_enabled: bool,
    /// `KeepPreparedTxn`: an ongoing transaction is not aborted.
    pub keeps_prepared: bool,
}

/// Hands an ongoing transaction to a new producer, and returns that producer's id and epoch. The
/// timeout of the request applies to this transaction too.
pub(super) fn keep(
    shard: &TransactionShard,
    turn: &mut TransactionTurn<'_>,
    request: &InitProducer,
    ongoing: &Transaction,
    timeout_ms: i32,
) -> Result<ProducerIdAndEpoch, Rejection> {
    if request.current.is_some_and(|current| current != ongoing.client()) {
        return Err(TransactionError::ProducerFenced.into());
    }
    let new_id = ongoing.successor_needs_new_id().then(|| shard.new_producer_id()).transpose()?;
    let kept = Transaction { timeout_ms, ..ongoing.kept(new_id, turn.now.wall) };
    let successor = kept.client();
    write(turn, &request.id, kept);
    turn.cancel_timer(&TransactionTimer::Timeout(request.id.clone()));
    markers::start_timeout(turn, &request.id);
    Ok(successor)
}
