//! The methods of [`Broker`] for the code that runs it: `app`, the Kafka listener and test brokers.
//! They act for no client, so they need no session.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_operations::admin::Admin;
use highwater_broker_partitions::partition::Partition;
use highwater_coordinator::groups::{GroupCommand, GroupReply, GroupShard};
use highwater_coordinator::transactions::TransactionShard;
use highwater_log::tiering::LogOwner;
use highwater_types::{BrokerId, Offset, PartitionIndex};

use crate::{
    BoxFuture, Broker, CONSUMER_OFFSETS, CoordinatorError, GroupLag, OpenTransactions,
    PartitionLag, Reach, SharePartitionLag, TRANSACTION_STATE,
};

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

    pub fn stop_transactions(&self) {
        self.coordinators.stop_transactions()
    }
}

/// A log whose active segment was sealed at `end`, so that it can be compacted.
#[derive(Clone, Debug)]
pub struct SealedLog {
    partition: Arc<Partition>,
    end: Offset,
}

/// What the controls of a test broker need.
impl Broker {
    /// Returns `None` until `__consumer_offsets` exists.
    pub fn group_coordinator(&self, group: &str) -> Option<BrokerId> {
        self.coordinators.locate::<GroupShard>(group).map(|(broker, _)| broker)
    }

    /// Returns `None` unless this broker coordinates such a group. The start offsets of a share
    /// group stand for committed ones.
    pub async fn find_group(&self, group: &str) -> Option<GroupLag> {
        let (mut found, share) = self.coordinators.lag_of(group).await?;
        let started = share.into_iter().flat_map(|share| share.partitions).filter_map(|entry| {
            let SharePartitionLag { partition, start_offset, lag } = entry;
            Some(PartitionLag { partition, committed: start_offset?, lag, waiting_since: None })
        });
        found.partitions.extend(started);
        Some(found)
    }

    /// Returns the number of members that have this member id, client id or instance id, and ends
    /// the session of a single one.
    pub async fn expire_member(
        &self,
        group: &str,
        member: &str,
    ) -> Result<usize, CoordinatorError> {
        let command = GroupCommand::ExpireMember { group: group.into(), member: member.to_owned() };
        match self.coordinators.group_call(Reach::Local, group, command).await? {
            GroupReply::ExpireMember(matches) => Ok(matches),
            other => unreachable!("ExpireMember has the reply {other:?}"),
        }
    }

    /// The topic and the partition whose leader coordinates a group.
    pub fn group_shard(&self, group: &str) -> Option<(&'static str, i32)> {
        let (_, shard) = self.coordinators.locate::<GroupShard>(group)?;
        Some((CONSUMER_OFFSETS, shard.index.get()))
    }

    pub fn transaction_shard(&self, transactional_id: &str) -> Option<(&'static str, i32)> {
        let (_, shard) = self.coordinators.locate::<TransactionShard>(transactional_id)?;
        Some((TRANSACTION_STATE, shard.index.get()))
    }

    /// Returns `None` for a partition without a log. Blocks.
    pub fn seal_log(&self, topic: &str, index: PartitionIndex) -> io::Result<Option<SealedLog>> {
        let Some(partition) = self.find_log(topic, index)? else { return Ok(None) };
        let now = self.env.clock.wall();
        let rolled =
            partition.with_log(|log| log.seal_active_segment(now).map(|()| log.view().log_end));
        let end = rolled.ok_or_else(|| io::Error::other("the partition is offline"))??;
        partition.queue_sync();
        Ok(Some(SealedLog { partition, end }))
    }

    /// Blocks.
    pub fn compact(&self, log: &SealedLog) -> io::Result<()> {
        self.background.cleaner.clean_now(&log.partition).map_err(io::Error::other)
    }

    fn find_log(&self, topic: &str, index: PartitionIndex) -> io::Result<Option<Arc<Partition>>> {
        self.partitions.find_by_name(topic, index).open_existing().map_err(io::Error::other)
    }
}

impl SealedLog {
    /// The cleaner takes only segments that are synced, and in a tiered log also uploaded.
    pub fn is_cleanable(&self) -> bool {
        let tiered_end = self.partition.offsets().view.tiered_end();
        self.partition.synced_offset() >= self.end && tiered_end.is_none_or(|end| end >= self.end)
    }
}
