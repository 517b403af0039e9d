//! Transactional offset commits across restarts, producer fencing and log cleaning.

use highwater::broker::CONSUMER_OFFSETS;
use highwater::config::Sources;
use highwater::coordinator::groups::{GroupCommand, GroupReply};
use highwater::log::scan;
use highwater::observe::CoordinatorOf;
use highwater::types::{TransactionResult, TransactionVersion};
use kafka_protocol::messages::TxnOffsetCommitRequest;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use TransactionVersion::{V1, V2};

use crate::support::broker::{BrokerRun, Node};
use crate::support::group_requests::{call, text};
use crate::support::logs::bytes_of;
use crate::support::transactions::Producer;

const GROUP: &str = "g";
const INVALID_PRODUCER_EPOCH: i16 = 47;
const UNSTABLE_OFFSET_COMMIT: i16 = 88;

/// A transactional producer that commits offsets of the group.
struct Committer(Producer);

impl Committer {
    /// Initializes the producer. Any open transaction of its id is complete when this returns.
    async fn init(life: &BrokerRun, id: &str, version: TransactionVersion) -> Self {
        Self(Producer::init(life, id, version).await)
    }

    /// Adds the group's offsets partition to the transaction, which version 1 requires before a
    /// commit.
    async fn begin(&self, life: &BrokerRun) {
        if self.0.version == V2 {
            return;
        }
        life.broker.ensure_group_topic().finish().await.expect("a topic");
        let shard = life.broker.group_shard(GROUP).expect("a shard");
        self.0.add(life, &[(CONSUMER_OFFSETS, shard.get())]).await;
    }

    /// Commits one offset of topic `t` and returns the error code.
    async fn commit(&self, life: &BrokerRun, partition: i32, offset: i64) -> i16 {
        let Producer { id, identity: me, version, .. } = &self.0;
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(text("t").into())
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(id.as_str()).into())
            .with_group_id(text(GROUP).into())
            .with_producer_id(me.id.get().into())
            .with_producer_epoch(me.epoch.get())
            .with_generation_id(-1)
            .with_topics(vec![topic]);
        let version = if *version == V1 { 3 } else { 5 };
        let command = GroupCommand::CommitInTransaction(call(version, request));
        let reply = life.broker.group_call(GROUP, command).await;
        let Ok(GroupReply::CommitInTransaction(answer)) = reply else { panic!("{reply:?}") };
        answer.topics[0].partitions[0].error_code
    }

    /// Ends the transaction and waits until it is complete.
    async fn end(&mut self, life: &BrokerRun, outcome: TransactionResult) {
        self.0.end(life, outcome).await;
        // InitProducerId waits for the previous transaction to complete.
        *self = Self::init(life, self.0.id.as_str(), self.0.version).await;
    }
}

/// Returns the offset and error code of both partitions.
async fn fetch(life: &BrokerRun, require_stable: bool) -> [(i64, i16); 2] {
    life.committed(GROUP, "t", require_stable).await
}

/// Asserts that no shard failed to append its records, which would have unloaded it.
fn assert_nothing_was_refused(life: &BrokerRun) {
    assert_eq!(life.broker.metrics.coordinator_append_failures.of(CoordinatorOf::Groups).get(), 0);
}

enum Between {
    Stop,
    Crash,
}

async fn next_life(node: &Node, life: BrokerRun, between: &Between) -> BrokerRun {
    match between {
        Between::Stop => life.stop().await,
        Between::Crash => life.crash().await,
    }
    node.start()
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_count_when_their_transaction_is_committed_in_a_later_life() {
    for version in [V1, V2] {
        for between in [Between::Stop, Between::Crash] {
            let node = Node::new();
            let life = node.start();
            life.create("t", 2, &[]);
            let mut producer = Committer::init(&life, "tx", version).await;
            producer.begin(&life).await;
            assert_eq!(producer.commit(&life, 0, 5).await, 0);
            assert_eq!(fetch(&life, false).await, [(-1, 0), (-1, 0)]);
            let life = next_life(&node, life, &between).await;
            assert_eq!(fetch(&life, true).await, [(-1, UNSTABLE_OFFSET_COMMIT), (-1, 0)]);
            assert_eq!(producer.commit(&life, 1, 6).await, 0, "the transaction is still open");
            producer.end(&life, TransactionResult::Commit).await;
            assert_eq!(fetch(&life, true).await, [(5, 0), (6, 0)]);

            producer.begin(&life).await;
            assert_eq!(producer.commit(&life, 0, 7).await, 0);
            let life = next_life(&node, life, &between).await;
            producer.end(&life, TransactionResult::Abort).await;
            let life = next_life(&node, life, &between).await;
            assert_eq!(fetch(&life, true).await, [(5, 0), (6, 0)]);
            assert_nothing_was_refused(&life);
            life.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_producer_is_told_so_and_costs_the_shard_nothing() {
    for version in [V1, V2] {
        let node = Node::new();
        let mut life = node.start();
        life.create("t", 2, &[]);
        let zombie = Committer::init(&life, "tx", version).await;
        zombie.begin(&life).await;
        assert_eq!(zombie.commit(&life, 0, 5).await, 0);
        let mut heir = Committer::init(&life, "tx", version).await;
        for _ in 0..2 {
            assert_eq!(zombie.commit(&life, 0, 6).await, INVALID_PRODUCER_EPOCH);
            assert_eq!(fetch(&life, true).await, [(-1, 0), (-1, 0)], "aborted");
            heir.begin(&life).await;
            assert_eq!(heir.commit(&life, 1, 7).await, 0);
            assert_eq!(zombie.commit(&life, 0, 6).await, INVALID_PRODUCER_EPOCH);
            heir.end(&life, TransactionResult::Abort).await;
            assert_nothing_was_refused(&life);
            life = next_life(&node, life, &Between::Stop).await;
        }
        life.stop().await;
    }
}

/// Counts the data records in the group's `__consumer_offsets` partition.
async fn records_left(life: &BrokerRun) -> usize {
    let shard = life.broker.group_shard(GROUP).expect("a shard").get();
    let (mut count, mut from) = (0, 0);
    loop {
        let fetched = life.read(CONSUMER_OFFSETS, shard, from).await.expect("readable");
        if fetched.records.len == 0 {
            return count;
        }
        let bytes = bytes_of(&fetched.records);
        for (_, stored) in scan::scan(&bytes) {
            let header = stored.header().expect("magic 2");
            count += usize::from(!header.is_control()) * header.records_count as usize;
            from = stored.last_offset().get() + 1;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cleaner_changes_nothing_of_what_counts_and_what_is_pending() {
    let backoff = ("log.cleaner.backoff.ms".to_owned(), "0".to_owned());
    let sources = Sources { flags: vec![backoff], ..Sources::default() };
    let settings = highwater::config::load(sources).expect("valid").settings;
    let node = Node { settings, ..Node::new() };
    let life = node.start();
    life.create("t", 2, &[]);
    life.broker.ensure_group_topic().finish().await.expect("a topic");
    let small = [
        ("internal.segment.bytes", "1000"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("file.delete.delay.ms", "0"),
    ];
    life.configure(CONSUMER_OFFSETS, &small);

    let mut producers =
        [Committer::init(&life, "one", V1).await, Committer::init(&life, "two", V2).await];
    for round in 0..60 {
        let producer = &mut producers[round % 2];
        producer.begin(&life).await;
        for at in 0..2 {
            let offset = i64::try_from(10 * round).unwrap() + i64::from(at);
            assert_eq!(producer.commit(&life, at, offset).await, 0);
        }
        let outcome =
            if round % 3 == 0 { TransactionResult::Abort } else { TransactionResult::Commit };
        producer.end(&life, outcome).await;
    }
    let mut open = Committer::init(&life, "open", V1).await;
    open.begin(&life).await;
    assert_eq!(open.commit(&life, 1, 9_999).await, 0);
    let before = (fetch(&life, false).await, fetch(&life, true).await);
    assert_eq!(before.0, [(590, 0), (591, 0)]);
    assert_eq!(before.1, [(590, 0), (-1, UNSTABLE_OFFSET_COMMIT)]);

    let mut checkpoints = node.faults.cleaner_checkpoints.subscribe();
    while records_left(&life).await > 20 {
        checkpoints.changed().await.expect("the faults outlive the broker");
    }
    let mut life = life;
    for between in [Between::Stop, Between::Crash] {
        life = next_life(&node, life, &between).await;
        let after = (fetch(&life, false).await, fetch(&life, true).await);
        assert_eq!(after, before);
    }
    open.end(&life, TransactionResult::Commit).await;
    assert_eq!(fetch(&life, true).await, [(590, 0), (9_999, 0)]);
    assert_nothing_was_refused(&life);
    life.stop().await;
}
