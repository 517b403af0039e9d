//! Delays commands that arrive while a transaction is being completed.
//!
//! Kafka rejects them with `CONCURRENT_TRANSACTIONS`, and its clients retry after a backoff of 20
//! to 100 ms. Here they wait for completion, which takes milliseconds, and then execute in arrival
//! order.

use std::time::Duration;

use super::{
    TransactionCommand, TransactionError, TransactionReply, TransactionShard, TransactionTimer,
    TransactionTurn,
};
use crate::TransactionalId;
use crate::machine::Token;

/// The most delayed commands per transactional id; further ones are rejected immediately. A
/// producer has one request in flight, so the others come from competing producers.
const DELAYED_MAX: usize = 8;

/// The longest delay before a command is rejected after all, well below any client's request
/// timeout.
const DELAY_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct PendingCommand {
    pub(super) command: TransactionCommand,
    pub(super) token: Token,
    /// The deadline, set when the command is first delayed.
    pub(super) deadline: Option<Duration>,
}

pub(super) fn delay(
    shard: &mut TransactionShard,
    turn: &mut TransactionTurn<'_>,
    mut pending: PendingCommand,
) {
    let Some((id, rejection)) = rejection_of(&pending.command) else { return };
    let id = id.clone();
    let waiting = shard.delayed.entry(id.clone()).or_default();
    if waiting.len() >= DELAYED_MAX {
        return turn.respond(pending.token, rejection);
    }
    let deadline = *pending.deadline.get_or_insert(turn.now.monotonic.saturating_add(DELAY_MAX));
    waiting.push_back(pending);
    if waiting.len() == 1 {
        set_timer(turn, id, deadline);
    }
}

/// Retries the commands delayed for a completed transaction. Some may be delayed again by the next
/// one.
pub(super) fn retry_delayed(
    shard: &mut TransactionShard,
    turn: &mut TransactionTurn<'_>,
    id: &TransactionalId,
) {
    let Some(waiting) = shard.delayed.remove(id) else { return };
    turn.cancel_timer(&TransactionTimer::Waiting(id.clone()));
    for pending in waiting {
        shard.execute(turn, pending);
    }
}

pub(super) fn reject_expired(
    shard: &mut TransactionShard,
    turn: &mut TransactionTurn<'_>,
    id: TransactionalId,
) {
    let Some(waiting) = shard.delayed.get_mut(&id) else { return };
    let now = turn.now.monotonic;
    while let Some(pending) =
        waiting.pop_front_if(|pending| pending.deadline.is_none_or(|at| at <= now))
    {
        if let Some((_, rejection)) = rejection_of(&pending.command) {
            turn.respond(pending.token, rejection);
        }
    }
    match waiting.front().and_then(|pending| pending.deadline) {
        Some(deadline) => set_timer(turn, id, deadline),
        None => drop(shard.delayed.remove(&id)),
    }
}

fn set_timer(turn: &mut TransactionTurn<'_>, id: TransactionalId, deadline: Duration) {
    let left = deadline.saturating_sub(turn.now.monotonic);
    // Round up: a timer that fires early finds nothing to reject and must be set again.
    let left_ms = i64::try_from(left.as_micros().div_ceil(1000)).unwrap_or(i64::MAX);
    turn.set_timer(TransactionTimer::Waiting(id), left_ms);
}

/// The transactional id of a command that can be delayed, and its response if the wait fails.
fn rejection_of(command: &TransactionCommand) -> Option<(&TransactionalId, TransactionReply)> {
    use TransactionCommand as Command;
    use TransactionReply as Reply;
    let error = TransactionError::ConcurrentTransactions;
    match command {
        Command::InitProducer(request) => Some((&request.id, Reply::InitProducer(Err(error)))),
        Command::AddPartitions(request) => Some((&request.id, Reply::AddPartitions(Err(error)))),
        Command::End(request) => Some((&request.id, Reply::End(Err(error)))),
        Command::VerifyPartitions(_)
        | Command::MarkersWritten { .. }
        | Command::Describe(_)
        | Command::Overview => None,
    }
}
