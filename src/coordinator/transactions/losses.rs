//! Retires the producer ids whose latest record a repair may have given up.
//!
//! The partitions may know later epochs of such a producer id than the coordinator does. If it gave
//! one of them out again, they would take the new batches for retries, and the next commit would
//! also end a forgotten transaction. So the epochs are marked as exhausted as soon as the id is
//! idle. That fences its producer, and the next one gets a new producer id.
//!
//! An ongoing transaction is aborted, unless another system decides it. Its producer may be in a
//! later one, whose commit would reach only the partitions that the coordinator remembers.

use highwater_observe::{AbortCause, warn};

use super::end_txn::abort;
use super::markers::is_half_message;
use super::{Transaction, TransactionShard, TransactionState, TransactionTurn, write};
use crate::TransactionalId;

pub(super) fn loaded(shard: &mut TransactionShard, turn: &mut TransactionTurn<'_>) {
    let mut doubtful = Vec::from_iter(turn.hard().doubtful().iter().cloned());
    // The same log always yields the same effects in the same order.
    doubtful.sort_unstable();
    if !doubtful.is_empty() {
        warn!(
            transactional_ids = doubtful.len(),
            "a repair has given up records of __transaction_state; fencing the producers that they may have concerned"
        );
    }
    let may_be_aborted = |transaction: Transaction| {
        transaction.state == TransactionState::Ongoing
            && transaction.deadline().is_some()
            && !is_half_message(&transaction)
    };
    for id in &doubtful {
        retire_if_idle(turn, id);
        if turn.hard().lookup(id.as_str()).is_some_and(may_be_aborted) {
            // After a failure, its timeout aborts it.
            let _ = abort(shard, turn, id, AbortCause::Fenced);
        }
    }
}

pub(super) fn retire_if_idle(turn: &mut TransactionTurn<'_>, id: &TransactionalId) {
    let idle = turn.hard().lookup(id.as_str()).filter(|transaction| transaction.state.is_idle());
    if let Some(transaction) = idle {
        write(turn, id, transaction.exhausted(turn.now.wall));
    }
}
