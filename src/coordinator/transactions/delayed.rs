//! Delays commands that arrive while a transaction is being completed.
//!
//! Kafka rejects them with `CONCURRENT_TRANSACTIONS`, and its clients retry after a backoff of 20
//! to 100 ms. Here they wait for completion, which takes milliseconds, and then execute in arrival
//! order.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use super::{
    TransactionCommand, TransactionError, TransactionReply, TransactionTimer, TransactionTurn,
    Transactions,
};
use crate::coordinator::TransactionalId;
use crate::coordinator::machine::Token;

/// The most delayed commands per transactional id; further ones are rejected immediately. A
/// producer has one request in flight, so the others come from competing producers.
const WAITING_MAX: usize = 8;

/// The longest delay before a command is rejected after all, well below any client's request
/// timeout.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// A command and the token for its response.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) command: TransactionCommand,
    pub(super) token: Token,
    /// The deadline, set when the command is first delayed.
    pub(super) until: Option<Duration>,
}

/// The delayed commands of each transactional id, in arrival order and therefore in deadline order.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    by_id: HashMap<TransactionalId, VecDeque<Asked>>,
}

/// Delays a command until the transaction has completed.
pub(super) fn wait(shard: &mut Transactions, turn: &mut TransactionTurn<'_>, mut asked: Asked) {
    let Some(id) = id_of(&asked.command).cloned() else { return };
    let waiting = shard.waiting.by_id.entry(id.clone()).or_default();
    if waiting.len() >= WAITING_MAX {
        return send_away(turn, &asked);
    }
    let until = *asked.until.get_or_insert(turn.now.monotonic.saturating_add(WAIT_MAX));
    waiting.push_back(asked);
    if waiting.len() == 1 {
        set_timer(turn, id, until);
    }
}

/// Retries the commands delayed for a completed transaction. Some may be delayed again by the next
/// one.
pub(super) fn ended(
    shard: &mut Transactions,
    turn: &mut TransactionTurn<'_>,
    id: &TransactionalId,
) {
    let Some(waiting) = shard.waiting.by_id.remove(id) else { return };
    turn.cancel_timer(&TransactionTimer::Waiting(id.clone()));
    for asked in waiting {
        shard.carry_out(turn, asked);
    }
}

/// Rejects the delayed commands whose deadline has passed.
pub(super) fn waited_enough(
    shard: &mut Transactions,
    turn: &mut TransactionTurn<'_>,
    id: TransactionalId,
) {
    let Some(waiting) = shard.waiting.by_id.get_mut(&id) else { return };
    let now = turn.now.monotonic;
    while let Some(asked) = waiting.pop_front_if(|asked| asked.until.is_none_or(|at| at <= now)) {
        send_away(turn, &asked);
    }
    match waiting.front().and_then(|asked| asked.until) {
        Some(until) => set_timer(turn, id, until),
        None => drop(shard.waiting.by_id.remove(&id)),
    }
}

fn set_timer(turn: &mut TransactionTurn<'_>, id: TransactionalId, until: Duration) {
    let left = until.saturating_sub(turn.now.monotonic);
    // Round up: a timer that fires early finds nothing to reject and must be set again.
    let left_ms = i64::try_from(left.as_micros().div_ceil(1000)).unwrap_or(i64::MAX);
    turn.set_timer(TransactionTimer::Waiting(id), left_ms);
}

fn send_away(turn: &mut TransactionTurn<'_>, asked: &Asked) {
    use TransactionCommand as Command;
    use TransactionReply as Reply;
    let error = TransactionError::ConcurrentTransactions;
    let reply = match &asked.command {
        Command::InitProducer(_) => Reply::InitProducer(Err(error)),
        Command::AddPartitions(_) => Reply::AddPartitions(Err(error)),
        Command::End(_) => Reply::End(Err(error)),
        Command::VerifyPartitions(_)
        | Command::MarkersWritten { .. }
        | Command::Describe(_)
        | Command::List(_)
        | Command::Overview => return,
    };
    turn.answer(asked.token, reply);
}

/// The transactional id of a command that can be delayed.
fn id_of(command: &TransactionCommand) -> Option<&TransactionalId> {
    use TransactionCommand as Command;
    match command {
        Command::InitProducer(asked) => Some(&asked.id),
        Command::AddPartitions(asked) => Some(&asked.id),
        Command::End(asked) => Some(&asked.id),
        Command::VerifyPartitions(_)
        | Command::MarkersWritten { .. }
        | Command::Describe(_)
        | Command::List(_)
        | Command::Overview => None,
    }
}
