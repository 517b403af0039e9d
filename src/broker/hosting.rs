//! The methods of [`Broker`] for the code that runs it: `app`, the Kafka listener and test brokers.
//! They act for no client, so they need no session.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_operations::admin::Admin;
use highwater_coordinator::transactions::{OutcomeQuery, RecordedOutcome};

use crate::{BoxFuture, Broker, OpenTransactions};

impl Broker {
    pub fn admin(&self) -> &Admin {
        &self.admin
    }

    /// Waits until the tiering threads have done the work that is queued. Blocks.
    pub fn wait_for_tiering(&self) {
        self.background.wait_for_tiering();
    }

    /// Runs the jobs that are due, then applies retention and expires producers without waiting
    /// for their periodic passes. Blocks.
    pub fn run_expiration(&self) {
        /// Guards against a stuck sync thread.
        const SYNC_TIMEOUT: Duration = Duration::from_secs(10);
        self.background.run_expiration();
        // An expired active segment is rolled first, and deleted by a job that follows its sync.
        self.sync_threads.wait_for_queued(SYNC_TIMEOUT);
        self.background.run_due_jobs();
    }

    /// Waits until schedules and queues hold their records again after a startup. Retention and
    /// compaction are postponed until then.
    pub async fn wait_for_holds(&self) {
        self.partitions.delivery_context.recovered().await;
    }

    pub fn evict_caches_if_short(self: &Arc<Self>) {
        self.data_plane.evict_caches_if_short()
    }

    /// Blocks.
    pub fn reload_tls_stores(&self) {
        self.admin().reload_tls_stores();
    }

    /// A share session that ends after this uses up no delivery attempt.
    pub fn stop_groups(&self) {
        self.share_delivery.stopping.request();
        self.coordinators.stop_groups()
    }

    pub fn open_transactions(self: &Arc<Self>) -> BoxFuture<OpenTransactions> {
        self.coordinators.open_transactions()
    }

    /// Looks up transactions in `__transaction_state`. A result is `None` if a partition that may
    /// have it cannot be read. Blocks.
    pub fn read_transaction_outcomes(
        &self,
        queries: &[OutcomeQuery],
    ) -> Vec<Option<RecordedOutcome>> {
        self.partitions.read_outcomes(queries)
    }

    pub fn stop_transactions(&self) {
        self.coordinators.stop_transactions()
    }
}
