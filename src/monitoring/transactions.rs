//! Metrics of open transactions: their number by state, and the age of the oldest. Completed
//! transactions are counted in `observe`, and `topics` reports the last stable offset lag of each
//! partition.

use highwater_broker::OpenTransactions;
use highwater_coordinator::transactions::{TransactionOverview, TransactionState};
use highwater_observe::{MetricKind, MetricSink};
use highwater_types::Timestamp;

/// The states that block read_committed consumers, with their labels.
const STATES: [(TransactionState, &str); 4] = [
    (TransactionState::Ongoing, "ongoing"),
    (TransactionState::PrepareCommit, "prepare-commit"),
    (TransactionState::PrepareAbort, "prepare-abort"),
    (TransactionState::PrepareEpochFence, "prepare-epoch-fence"),
];

/// `open` is `None` if the coordinator timed out.
pub(crate) fn expose(out: &mut dyn MetricSink, open: Option<&OpenTransactions>, now: Timestamp) {
    out.gauge(
        "highwater_transactions_complete",
        "1 if every transaction coordinator shard responded to this scrape.",
        open.is_some_and(|open| open.shards_failed == 0),
    );
    let Some(open) = open else { return };
    let name = "highwater_transaction_shards";
    out.family(
        name,
        MetricKind::Gauge,
        "Transaction coordinator shards that have a log, by state.",
    );
    out.sample(&[("state", &"active")], open.shards_active);
    out.sample(&[("state", &"failed")], open.shards_failed);
    let name = "highwater_transactions_open";
    out.family(
        name,
        MetricKind::Gauge,
        "Transactions that have not completed in all their partitions, by state.",
    );
    for (state, label) in STATES {
        let count =
            open.transactions.iter().filter(|transaction| transaction.state == state).count();
        out.sample(&[("state", &label)], count);
    }
    out.gauge(
        "highwater_transaction_oldest_seconds",
        "Age of the oldest open transaction, or 0 if there is none.",
        oldest_seconds(&open.transactions, now),
    );
}

/// A start time in the future counts as age zero.
#[expect(clippy::cast_precision_loss, reason = "exact up to 285,000 years")]
fn oldest_seconds(transactions: &[TransactionOverview], now: Timestamp) -> f64 {
    let ages =
        transactions.iter().map(|transaction| now.get().saturating_sub(transaction.start.get()));
    ages.max().unwrap_or(0).max(0) as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use highwater_coordinator::TransactionalId;
    use highwater_observe::TextEncoder;
    use highwater_types::ProducerEpoch;

    use super::*;

    fn transaction(state: TransactionState, start: i64) -> TransactionOverview {
        let id = TransactionalId::new("id");
        TransactionOverview {
            id,
            state,
            start: Timestamp::new(start),
            epoch: ProducerEpoch::new(0),
        }
    }

    fn text(transactions: Vec<TransactionOverview>, shards_failed: usize) -> String {
        let mut out = String::new();
        let open = OpenTransactions { transactions, shards_active: 2, shards_failed };
        expose(&mut TextEncoder::new(&mut out), Some(&open), Timestamp::new(10_000));
        out
    }

    #[test]
    fn open_transactions_are_counted_by_state_and_the_oldest_has_an_age() {
        let text = text(
            vec![
                transaction(TransactionState::Ongoing, 9_000),
                transaction(TransactionState::Ongoing, 7_500),
                transaction(TransactionState::PrepareAbort, 12_000),
            ],
            0,
        );
        for line in [
            "highwater_transactions_complete 1",
            "highwater_transaction_shards{state=\"active\"} 2",
            "highwater_transactions_open{state=\"ongoing\"} 2",
            "highwater_transactions_open{state=\"prepare-commit\"} 0",
            "highwater_transactions_open{state=\"prepare-abort\"} 1",
            "highwater_transaction_oldest_seconds 2.5",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }

    #[test]
    fn a_failed_shard_marks_the_scrape_incomplete() {
        let text = text(Vec::new(), 1);
        assert!(text.starts_with("# HELP highwater_transactions_complete"), "{text}");
        assert!(text.contains("\nhighwater_transactions_complete 0\n"), "{text}");
        assert!(text.ends_with("highwater_transaction_oldest_seconds 0\n"), "{text}");
    }

    #[test]
    fn a_coordinator_timeout_omits_transactions_and_marks_the_scrape_incomplete() {
        let mut out = String::new();
        expose(&mut TextEncoder::new(&mut out), None, Timestamp::new(0));
        assert!(out.ends_with("highwater_transactions_complete 0\n"), "{out}");
    }
}
