//! DescribeTransactions, ListTransactions and the snapshot for metrics.

use std::collections::HashSet;
use std::time::Duration;

use super::{
    ListFilter, Transaction, TransactionDescription, TransactionError, TransactionListing,
    TransactionOverview, TransactionState, TransactionTurn, Transactions, TransactionsHard,
};
use crate::coordinator::TransactionalId;
use crate::coordinator::pattern::{Pattern, TooCostly};
use crate::types::Timestamp;

/// Describes one transactional id. A prepared transaction lists only the partitions that still lack
/// a marker.
pub(super) fn describe(
    shard: &Transactions,
    hard: &TransactionsHard,
    id: &TransactionalId,
) -> Result<TransactionDescription, TransactionError> {
    if id.as_str().is_empty() {
        return Err(TransactionError::InvalidRequest);
    }
    let known = hard.lookup(id.as_str()).ok_or(TransactionError::NotFound)?;
    let missing = shard.endings.missing(id.as_str());
    Ok(TransactionDescription {
        state: known.state,
        timeout_ms: known.timeout_ms,
        start: known.start,
        producer: known.producer,
        partitions: missing.unwrap_or(&known.partitions).to_vec(),
    })
}

/// Lists the matching transactions in arbitrary order. The list is incomplete if the pattern
/// exhausts its work budget.
pub(super) fn list(turn: &TransactionTurn<'_>, filter: &ListFilter) -> Vec<TransactionListing> {
    let mut listed = Vec::new();
    let push = |id: &str, known: &Transaction| listed.push(TransactionListing::of(id, known));
    if let Err(error) = for_each_listed(turn.hard(), filter, turn.now.wall, push) {
        tracing::warn!(%error, "ListTransactions pattern is too expensive; the response is incomplete");
    }
    listed
}

/// Visits the transactional ids that match `filter`, in arbitrary order.
pub(crate) fn for_each_listed(
    hard: &TransactionsHard,
    filter: &ListFilter,
    now: Timestamp,
    mut visit: impl FnMut(&str, &Transaction),
) -> Result<(), TooCostly> {
    let mut matcher = filter.pattern.as_ref().map(Pattern::matcher);
    let producers: HashSet<_> = filter.producers.iter().collect();
    let states: HashSet<_> = filter.states.iter().collect();
    let wants_idle = states.is_empty() || states.iter().any(|state| state.is_idle());
    let active = hard.active().map(|(id, known)| (id.as_str(), known.clone()));
    for (id, known) in active.chain(wants_idle.then(|| hard.idle()).into_iter().flatten()) {
        let is_wanted = (producers.is_empty() || producers.contains(&known.producer.id))
            && (states.is_empty() || states.contains(&known.state))
            && filter.longer_than.is_none_or(|least| is_older(&known, least, now));
        if is_wanted && matcher.as_mut().map_or(Ok(true), |matcher| matcher.is_match(id))? {
            visit(id, &known);
        }
    }
    Ok(())
}

impl TransactionListing {
    fn of(id: &str, known: &Transaction) -> Self {
        Self { id: id.into(), producer: known.producer.id, state: known.state }
    }
}

/// As in Kafka, an id that never started a transaction counts as very old.
fn is_older(known: &Transaction, least: Duration, now: Timestamp) -> bool {
    let age_ms = now.get().saturating_sub(known.start.get());
    i64::try_from(least.as_millis()).is_ok_and(|least| age_ms > least)
}

/// Lists the ongoing and prepared transactions.
pub(super) fn overview(hard: &TransactionsHard) -> Vec<TransactionOverview> {
    let alive = hard
        .active()
        .filter(|(_, known)| known.state == TransactionState::Ongoing || known.state.is_ending());
    alive
        .map(|(id, known)| TransactionOverview {
            id: id.clone(),
            state: known.state,
            start: known.start,
            epoch: known.producer.epoch,
        })
        .collect()
}
