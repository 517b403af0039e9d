//! Retires the producer ids whose latest record a repair may have given up.
//!
//! The partitions may know later epochs of such a producer id than the coordinator does. If it gave
//! one of them out again, they would take the new batches for retries, and the next commit would
//! also end a forgotten transaction. So the epochs are marked as exhausted as soon as the id is
//! idle. That fences its producer, and the next one gets a new producer id.

use highwater_observe::warn;

use super::{TransactionTurn, write};
use crate::TransactionalId;

pub(super) fn loaded(turn: &mut TransactionTurn<'_>) {
    let doubtful = Vec::from_iter(turn.hard().doubtful().iter().cloned());
    if !doubtful.is_empty() {
        warn!(
            transactional_ids = doubtful.len(),
            "a repair has given up records of __transaction_state; fencing the producers that they may have concerned"
        );
    }
    doubtful.iter().for_each(|id| retire_if_idle(turn, id));
}

pub(super) fn retire_if_idle(turn: &mut TransactionTurn<'_>, id: &TransactionalId) {
    let idle = turn.hard().lookup(id.as_str()).filter(|transaction| transaction.state.is_idle());
    if let Some(transaction) = idle {
        write(turn, id, transaction.exhausted(turn.now.wall));
    }
}
