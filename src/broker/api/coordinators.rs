//! The methods of [`Broker`] that forward to the coordinators.

use std::sync::Arc;

use crate::broker::{
    BoxFuture, Broker, Coordinated, CoordinatorError, DescribeProducersError, GroupLags,
    GroupScrape, Lookup, MarkError, OpenTransactions, Step, WriteMarker,
};
use crate::coordinator::groups::{GroupCommand, GroupReply};
use crate::coordinator::runtime::{CallError, Inspected, ShardView};
use crate::coordinator::transactions::{
    Partitions, TransactionCommand, TransactionError, TransactionReply,
};
use crate::log::ActiveProducer;
use crate::metadata::MetadataError;
use crate::types::{PartitionIndex, ProducerId};

impl Broker {
    /// Asks every shard for its groups and looks at the partitions that they have read.
    pub fn group_lags(self: &Arc<Self>) -> BoxFuture<GroupLags> {
        self.coordinators.group_lags()
    }

    /// Collects the groups of a scrape.
    pub(crate) async fn scrape_groups(self: &Arc<Self>) -> GroupScrape {
        self.coordinators.scrape_groups().await
    }

    /// Makes sure that groups have a place: creates `__consumer_offsets` when it is first needed.
    pub fn ensure_group_topic(self: &Arc<Self>) -> Step<Result<(), CoordinatorError>> {
        self.coordinators.ensure_group_topic()
    }

    /// Sends a command to the shard of `group`. It is queued, behind those that came earlier, before this returns, unless
    /// the very first one must create `__consumer_offsets`.
    pub fn group_call(
        self: &Arc<Self>,
        group: &str,
        command: GroupCommand,
    ) -> BoxFuture<Result<GroupReply, CoordinatorError>> {
        self.coordinators.group_call(group, command)
    }

    /// Sends a command to every shard that has a log; the answers in order of the shards.
    pub fn group_call_each(
        &self,
        command: impl Fn() -> GroupCommand,
    ) -> BoxFuture<Vec<Result<GroupReply, CoordinatorError>>> {
        self.coordinators.group_call_each(command)
    }

    /// About how much memory the shard of a group takes, and so the group at most.
    pub fn group_state_bytes(&self, group: &str) -> usize {
        self.coordinators.group_state_bytes(group)
    }

    /// Sends everyone away who waits for a group; what comes from now on hears that this is not its coordinator. What was
    /// acknowledged is in the log.
    pub fn stop_groups(&self) {
        self.coordinators.stop_groups()
    }

    /// True if members of the consumer protocol are served (KIP-848): the cluster has been brought to it, which one that an
    /// older Kafka made has not, since its owner may want to go back there; and the settings do not exclude it.
    pub fn serves_consumer_protocol(&self) -> bool {
        self.coordinators.serves_consumer_protocol()
    }

    /// The partition of `__consumer_offsets` that keeps a group; `None` before the topic exists.
    pub fn group_shard(&self, group: &str) -> Option<PartitionIndex> {
        self.coordinators.group_shard(group)
    }

    /// Makes sure that an id is at hand for a coordinator, which cannot wait for one.
    pub fn ensure_producer_ids(self: &Arc<Self>) -> Step<Result<(), MetadataError>> {
        self.coordinators.ensure_producer_ids()
    }

    /// A producer id that nobody had before.
    pub fn next_producer_id(self: &Arc<Self>) -> Step<Result<ProducerId, MetadataError>> {
        self.coordinators.next_producer_id()
    }

    /// Folds `visit` over the shards that have a log, one after the other, on the blocking pool.
    /// Returns the result and, for each shard, whether it was visited.
    pub(crate) async fn fold_shards<M: Coordinated, A: Default + Send + 'static>(
        &self,
        initial: A,
        visit: impl Fn(&mut A, &ShardView<'_, M>) + Send + Sync + 'static,
    ) -> (A, Vec<Result<Inspected<()>, CallError>>) {
        self.coordinators.fold_shards(initial, visit).await
    }

    /// Writes markers, each once: one verdict for each partition of each marker, in order, when what is written is durable. The
    /// coordinators of the transactions are not told.
    pub fn write_transaction_markers(
        self: &Arc<Self>,
        asked: Vec<WriteMarker>,
    ) -> BoxFuture<Vec<Vec<Result<(), MarkError>>>> {
        self.coordinators.write_transaction_markers(asked)
    }

    /// The producers that a partition knows, in the order of their ids. Blocks on the disk if its log is closed.
    pub fn describe_producers(
        &self,
        found: Lookup,
    ) -> Result<Vec<ActiveProducer>, DescribeProducersError> {
        self.coordinators.describe_producers(found)
    }

    /// Asks every shard that has a log.
    pub fn open_transactions(self: &Arc<Self>) -> BoxFuture<OpenTransactions> {
        self.coordinators.open_transactions()
    }

    /// Open partitions whose oldest open transaction should have ended long ago, which means that nobody will end it. Costs
    /// those without an open transaction a look at their view.
    pub fn partitions_with_late_transactions(&self) -> usize {
        self.coordinators.partitions_with_late_transactions()
    }

    /// Makes sure that transactions have a place: creates `__transaction_state` when it is first needed.
    pub fn ensure_transaction_topic(self: &Arc<Self>) -> Step<Result<(), CoordinatorError>> {
        self.coordinators.ensure_transaction_topic()
    }

    /// Sends a command to the shard of a transactional id. It is queued, behind those that came earlier, before this returns,
    /// unless the very first one must create `__transaction_state`.
    pub fn transaction_call(
        self: &Arc<Self>,
        id: &str,
        command: TransactionCommand,
    ) -> BoxFuture<Result<TransactionReply, CoordinatorError>> {
        self.coordinators.transaction_call(id, command)
    }

    /// Sends a command to every shard that has a log; the answers in order of the shards.
    pub fn transaction_call_each(
        &self,
        command: impl Fn() -> TransactionCommand,
    ) -> BoxFuture<Vec<Result<TransactionReply, CoordinatorError>>> {
        self.coordinators.transaction_call_each(command)
    }

    /// About how much memory the shard of a transactional id takes, and so what is known of the id at most.
    pub fn transaction_state_bytes(&self, id: &str) -> usize {
        self.coordinators.transaction_state_bytes(id)
    }

    /// The partition of `__transaction_state` that keeps a transactional id; `None` before the topic exists.
    pub fn transaction_shard(&self, id: &str) -> Option<PartitionIndex> {
        self.coordinators.transaction_shard(id)
    }

    /// Makes partitions part of a producer's open transaction (version 2) or makes sure that they are (version 1): what has to
    /// be done before something of the transaction is first written to them.
    pub fn join_transaction(
        self: &Arc<Self>,
        asked: Partitions,
    ) -> BoxFuture<Result<(), TransactionError>> {
        self.coordinators.join_transaction(asked)
    }

    pub fn stop_transactions(&self) {
        self.coordinators.stop_transactions()
    }
}
