//! DescribeTransactions, ListTransactions and the snapshot for metrics.

use std::collections::HashSet;
use std::time::Duration;

use highwater_types::Timestamp;

use super::{
    ListFilter, Transaction, TransactionDescription, TransactionError, TransactionOverview,
    TransactionShard, TransactionState, TransactionsHard,
};
use crate::TransactionalId;
use crate::pattern::{Pattern, WorkBudgetExceeded};

/// Describes one transactional id. A prepared transaction lists only the partitions that still lack
/// a marker.
pub(super) fn describe(
    shard: &TransactionShard,
    hard: &TransactionsHard,
    id: &TransactionalId,
) -> Result<TransactionDescription, TransactionError> {
    if id.as_str().is_empty() {
        return Err(TransactionError::InvalidRequest);
    }
    let metadata = hard.lookup(id.as_str()).ok_or(TransactionError::NotFound)?;
    let mut description = TransactionDescription::from(&metadata);
    if let Some(progress) = shard.pending_markers.get(id) {
        description.partitions.clone_from(&progress.missing);
    }
    Ok(description)
}

impl From<&Transaction> for TransactionDescription {
    fn from(metadata: &Transaction) -> Self {
        Self {
            state: metadata.state,
            timeout_ms: metadata.timeout_ms,
            start: metadata.start,
            producer: metadata.producer,
            partitions: metadata.partitions.to_vec(),
        }
    }
}

/// Visits the transactional ids that match `filter`, in arbitrary order.
pub fn for_each_listed(
    hard: &TransactionsHard,
    filter: &ListFilter,
    now: Timestamp,
    mut visit: impl FnMut(&str, &Transaction),
) -> Result<(), WorkBudgetExceeded> {
    let mut matcher = filter.pattern.as_ref().map(Pattern::matcher);
    let producers: HashSet<_> = filter.producers.iter().collect();
    let states: HashSet<_> = filter.states.iter().collect();
    let wants_idle = states.is_empty() || states.iter().any(|state| state.is_idle());
    let active = hard.active().map(|(id, metadata)| (id.as_str(), metadata.clone()));
    for (id, metadata) in active.chain(wants_idle.then(|| hard.idle()).into_iter().flatten()) {
        let is_wanted = (producers.is_empty() || producers.contains(&metadata.producer.id))
            && (states.is_empty() || states.contains(&metadata.state))
            && filter.longer_than.is_none_or(|least| is_older(&metadata, least, now));
        if is_wanted && matcher.as_mut().map_or(Ok(true), |matcher| matcher.is_match(id))? {
            visit(id, &metadata);
        }
    }
    Ok(())
}

/// As in Kafka, an id that never started a transaction counts as very old.
fn is_older(metadata: &Transaction, least: Duration, now: Timestamp) -> bool {
    let age_ms = now.get().saturating_sub(metadata.start.get());
    i64::try_from(least.as_millis()).is_ok_and(|least| age_ms > least)
}

pub(super) fn overview(hard: &TransactionsHard) -> Vec<TransactionOverview> {
    let active = hard.active().filter(|(_, metadata)| {
        metadata.state == TransactionState::Ongoing || metadata.state.is_ending()
    });
    active
        .map(|(id, metadata)| TransactionOverview {
            id: id.clone(),
            state: metadata.state,
            start: metadata.start,
            epoch: metadata.producer.epoch,
        })
        .collect()
}
