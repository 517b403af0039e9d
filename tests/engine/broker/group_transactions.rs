//! Transactional offset commits across restarts, producer fencing and log cleaning.

use highwater_broker::CONSUMER_OFFSETS;
use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_observe::CoordinatorOf;
use highwater_records::scan;
use highwater_types::{TransactionResult, TransactionVersion};
use kafka_protocol::messages::TxnOffsetCommitRequest;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use TransactionVersion::{V1, V2};

use super::reconciliation::{LogEnd, wait_until};
use crate::support::broker::{BrokerRun, Node};
use crate::support::group_requests::{call, text};
use crate::support::logs::bytes_of;
use crate::support::settings::parse_settings;
use crate::support::transactions::Producer;

const GROUP: &str = "g";
const INVALID_PRODUCER_EPOCH: i16 = 47;
const UNSTABLE_OFFSET_COMMIT: i16 = 88;

/// A transactional producer that commits offsets of the group.
struct Committer(Producer);

impl Committer {
    /// Initializes the producer. Any open transaction of its id is complete when this returns.
    async fn init(run: &BrokerRun, id: &str, version: TransactionVersion) -> Self {
        Self(Producer::init(run, id, version).await)
    }

    /// Adds the group's offsets partition to the transaction, which version 1 requires before a
    /// commit.
    async fn begin(&self, run: &BrokerRun) {
        if self.0.version == V2 {
            return;
        }
        run.broker.coordinators.ensure_group_topic().finish().await.expect("a topic");
        let shard = run.broker.coordinators.group_shard(GROUP).expect("a shard");
        self.0.add(run, &[(CONSUMER_OFFSETS, shard.get())]).await;
    }

    /// Commits one offset of topic `t` and returns the error code.
    async fn commit(&self, run: &BrokerRun, partition: i32, offset: i64) -> i16 {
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
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        let version = if *version == V1 { 3 } else { 5 };
        let command = GroupCommand::CommitInTransaction(call(version, request));
        let reply = run.group_call(GROUP, command).await;
        let Ok(GroupReply::CommitInTransaction(response)) = reply else { panic!("{reply:?}") };
        response.topics[0].partitions[0].error_code
    }

    /// Ends the transaction and waits until it is complete.
    async fn end(&mut self, run: &BrokerRun, outcome: TransactionResult) {
        self.0.end(run, outcome).await;
        // InitProducerId waits for the previous transaction to complete.
        *self = Self::init(run, self.0.id.as_str(), self.0.version).await;
    }
}

/// Returns the offset and error code of both partitions.
async fn fetch(run: &BrokerRun, require_stable: bool) -> [(i64, i16); 2] {
    run.committed(GROUP, "t", require_stable).await
}

/// Asserts that no shard failed to append its records, which would have unloaded it.
fn assert_no_append_failed(run: &BrokerRun) {
    assert_eq!(run.broker.metrics.coordinator_append_failures.of(CoordinatorOf::Groups).get(), 0);
}

enum Restart {
    Stop,
    Crash,
}

async fn restart(node: &Node, run: BrokerRun, kind: &Restart) -> BrokerRun {
    match kind {
        Restart::Stop => run.stop().await,
        Restart::Crash => run.crash().await,
    }
    node.start()
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_offsets_take_effect_when_committed_after_a_restart() {
    for version in [V1, V2] {
        for kind in [Restart::Stop, Restart::Crash] {
            let node = Node::new();
            let run = node.start();
            run.create("t", 2, &[]);
            let mut producer = Committer::init(&run, "tx", version).await;
            producer.begin(&run).await;
            assert_eq!(producer.commit(&run, 0, 5).await, 0);
            assert_eq!(fetch(&run, false).await, [(-1, 0), (-1, 0)]);
            let run = restart(&node, run, &kind).await;
            assert_eq!(fetch(&run, true).await, [(-1, UNSTABLE_OFFSET_COMMIT), (-1, 0)]);
            assert_eq!(producer.commit(&run, 1, 6).await, 0, "the transaction is still open");
            producer.end(&run, TransactionResult::Commit).await;
            assert_eq!(fetch(&run, true).await, [(5, 0), (6, 0)]);

            producer.begin(&run).await;
            assert_eq!(producer.commit(&run, 0, 7).await, 0);
            let run = restart(&node, run, &kind).await;
            producer.end(&run, TransactionResult::Abort).await;
            let run = restart(&node, run, &kind).await;
            assert_eq!(fetch(&run, true).await, [(5, 0), (6, 0)]);
            assert_no_append_failed(&run);
            run.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_producer_is_rejected_without_unloading_the_shard() {
    for version in [V1, V2] {
        let node = Node::new();
        let mut run = node.start();
        run.create("t", 2, &[]);
        let zombie = Committer::init(&run, "tx", version).await;
        zombie.begin(&run).await;
        assert_eq!(zombie.commit(&run, 0, 5).await, 0);
        let mut successor = Committer::init(&run, "tx", version).await;
        for _ in 0..2 {
            assert_eq!(zombie.commit(&run, 0, 6).await, INVALID_PRODUCER_EPOCH);
            assert_eq!(fetch(&run, true).await, [(-1, 0), (-1, 0)], "aborted");
            successor.begin(&run).await;
            assert_eq!(successor.commit(&run, 1, 7).await, 0);
            assert_eq!(zombie.commit(&run, 0, 6).await, INVALID_PRODUCER_EPOCH);
            successor.end(&run, TransactionResult::Abort).await;
            assert_no_append_failed(&run);
            run = restart(&node, run, &Restart::Stop).await;
        }
        run.stop().await;
    }
}

/// Counts the data records in the group's `__consumer_offsets` partition.
async fn records_left(run: &BrokerRun) -> usize {
    let shard = run.broker.coordinators.group_shard(GROUP).expect("a shard").get();
    let mut count = 0;
    let mut from = 0;
    loop {
        let fetched = run.read(CONSUMER_OFFSETS, shard, from).await.expect("readable");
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
async fn cleaning_preserves_committed_and_pending_offsets() {
    let settings = parse_settings(&[("log.cleaner.backoff.ms", "0")]);
    let node = Node { settings, ..Node::new() };
    let run = node.start();
    run.create("t", 2, &[]);
    run.broker.coordinators.ensure_group_topic().finish().await.expect("a topic");
    let small = [
        ("internal.segment.bytes", "1000"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("file.delete.delay.ms", "0"),
    ];
    run.configure(CONSUMER_OFFSETS, &small);

    let mut producers =
        [Committer::init(&run, "one", V1).await, Committer::init(&run, "two", V2).await];
    for round in 0..60 {
        let producer = &mut producers[round % 2];
        producer.begin(&run).await;
        for at in 0..2 {
            let offset = i64::try_from(10 * round).unwrap() + i64::from(at);
            assert_eq!(producer.commit(&run, at, offset).await, 0);
        }
        let outcome =
            if round % 3 == 0 { TransactionResult::Abort } else { TransactionResult::Commit };
        producer.end(&run, outcome).await;
    }
    let mut open = Committer::init(&run, "open", V1).await;
    open.begin(&run).await;
    assert_eq!(open.commit(&run, 1, 9_999).await, 0);
    let before = (fetch(&run, false).await, fetch(&run, true).await);
    assert_eq!(before.0, [(590, 0), (591, 0)]);
    assert_eq!(before.1, [(590, 0), (-1, UNSTABLE_OFFSET_COMMIT)]);

    let mut checkpoints = node.faults.cleaner_checkpoints.subscribe();
    while records_left(&run).await > 20 {
        checkpoints.changed().await.expect("the faults outlive the broker");
    }
    let mut run = run;
    for kind in [Restart::Stop, Restart::Crash] {
        run = restart(&node, run, &kind).await;
        let after = (fetch(&run, false).await, fetch(&run, true).await);
        assert_eq!(after, before);
    }
    open.end(&run, TransactionResult::Commit).await;
    assert_eq!(fetch(&run, true).await, [(590, 0), (9_999, 0)]);
    assert_no_append_failed(&run);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_of_a_transaction_that_its_coordinator_has_forgotten_are_discarded() {
    for version in [V1, V2] {
        let node = Node::new();
        let run = node.start();
        run.create("t", 2, &[]);
        let producer = Committer::init(&run, "tx", version).await;
        let end = LogEnd::of_coordinator(&node, &run, "tx");
        producer.begin(&run).await;
        assert_eq!(producer.commit(&run, 0, 5).await, 0);
        run.stop().await;
        end.revert(&node);
        let run = node.start();
        wait_until(async || fetch(&run, true).await[0].1 != UNSTABLE_OFFSET_COMMIT).await;
        assert_eq!(fetch(&run, true).await, [(-1, 0), (-1, 0)]);
        assert_no_append_failed(&run);
        run.stop().await;
    }
}
