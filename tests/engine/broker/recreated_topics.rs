//! Nothing of a deleted topic applies to a later topic of the same name.

use std::path::Path;

use highwater::broker::{Acks, DeleteRecords, OffsetQuery};
use highwater::metadata::TopicRef;
use highwater::types::{
    Offset, PartitionIndex, TopicName, TopicPartition, TransactionResult, TransactionVersion,
};

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, LONG_TIMEOUT, Node, now, only};
use crate::support::transactions::Producer;

const CHECKPOINTS: [&str; 4] = [
    "log-start-offset-checkpoint",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
    "cleaner-offset-checkpoint",
];

/// Leaves topic `t` with log start offset 5 and an entry in all four checkpoints, and restarts.
async fn with_predecessor(node: &Node) -> BrokerRun {
    let life = node.start();
    life.create("t", 1, &[]);
    send(&life, 5).await;
    let asked = DeleteRecords { partition: life.find("t", 0), before: Offset::new(5) };
    only(life.broker.delete_records(vec![asked], LONG_TIMEOUT).finish().await).unwrap();
    life.stop().await;
    std::fs::write(node.path().join("cleaner-offset-checkpoint"), "0\n1\nt 0 5\n").unwrap();
    assert_eq!(entries(node.path()), ["t 0 5"; 4]);
    node.start()
}

async fn send(life: &BrokerRun, count: i64) {
    for offset in 0..count {
        assert_eq!(life.send_value("t", "value").await, Offset::new(offset));
    }
}

/// Returns the entries for `t` in the checkpoints of a log directory.
fn entries(root: &Path) -> Vec<String> {
    let read = |name| std::fs::read_to_string(root.join(name)).unwrap_or_default();
    let text = CHECKPOINTS.map(read).concat();
    text.lines().filter(|line| line.starts_with("t ")).map(str::to_owned).collect()
}

async fn assert_holds(life: &BrokerRun, count: usize) {
    let earliest = only(life.list("t", OffsetQuery::Earliest).finish().await).unwrap();
    assert_eq!(earliest.offset, Offset::ZERO);
    assert_eq!(life.values("t", 0, 0).await.len(), count);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_keeps_its_records_after_a_kill_whether_or_not_the_old_log_was_open() {
    for (was_open, count) in [(false, 3), (true, 3), (true, 7)] {
        let (node, _clock) = Node::with_manual_clock();
        let life = with_predecessor(&node).await;
        if was_open {
            life.send_value("t", "old").await;
        }
        life.delete("t");
        life.create("t", 1, &[]);
        send(&life, count).await;
        assert_eq!(entries(node.path()), [""; 0]);
        life.crash().await;
        let life = node.start();
        assert_holds(&life, count as usize).await;
        life.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_keeps_its_records_if_a_crash_interrupted_the_deletion() {
    for is_created_before_the_crash in [false, true] {
        let (node, _clock) = Node::with_manual_clock();
        let life = with_predecessor(&node).await;
        let topic = TopicRef::Name(TopicName::new("t").unwrap());
        only(life.broker.metadata.delete_topics(vec![topic])).unwrap();
        if is_created_before_the_crash {
            life.create("t", 1, &[]);
        }
        life.crash().await;
        let life = node.start();
        if !is_created_before_the_crash {
            life.create("t", 1, &[]);
        }
        send(&life, 3).await;
        assert_eq!(entries(node.path()), [""; 0]);
        life.crash().await;
        let life = node.start();
        assert_holds(&life, 3).await;
        life.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unwritten_successor_is_empty_and_online_after_a_kill() {
    let (node, _clock) = Node::with_manual_clock();
    let life = with_predecessor(&node).await;
    life.delete("t");
    life.create("t", 1, &[]);
    life.crash().await;
    std::fs::remove_dir_all(node.path().join(only(node.names("t-0.")))).unwrap();
    let life = node.start();
    assert_holds(&life, 0).await;
    send(&life, 1).await;
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_entries_leave_the_checkpoints_within_a_second_of_the_deletion() {
    let (node, clock) = Node::with_manual_clock();
    let life = with_predecessor(&node).await;
    life.delete("t");
    clock.advance_ms(1_000);
    life.broker.run_due_jobs();
    assert_eq!(entries(node.path()), [""; 0]);
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_in_another_log_directory_purges_the_first_and_may_move_there() {
    let node = Node::with_directories(2);
    let paths = node.paths();
    let life = with_predecessor(&node).await;
    life.delete("t");
    let topic = TopicName::new("t").unwrap();
    let name = TopicPartition { topic, partition: PartitionIndex::new(0) };
    life.broker.move_partition(&name, paths[1].to_str().unwrap()).unwrap_err();
    life.create("t", 1, &[]);
    send(&life, 3).await;
    assert!(paths[1].join("t-0").exists());
    assert_eq!(entries(&paths[0]), [""; 0]);
    life.broker.move_partition(&name, paths[0].to_str().unwrap()).unwrap();
    life.broker.moves.wait_for(&name);
    life.crash().await;
    let life = node.start();
    assert_holds(&life, 3).await;
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_recreated_partitions_share_one_rewrite_of_the_checkpoints() {
    let (node, _clock) = Node::with_manual_clock();
    let life = node.start();
    let record = batch(&[(b"v", now())], None);
    for rewrites in [0, 1] {
        life.create("t", 20, &[]);
        for partition in 0..20 {
            life.send("t", partition, Acks::All, &record).await.unwrap();
        }
        assert_eq!(*node.faults.cleaner_checkpoints.borrow(), rewrites);
        life.delete("t");
    }
    life.stop().await;
}

/// The first release had no manifest and kept stale entries until its next periodic checkpoint.
#[tokio::test(flavor = "multi_thread")]
async fn entries_that_the_first_release_left_behind_are_recognised() {
    for count in [0, 3] {
        let (node, _clock) = Node::with_manual_clock();
        let life = with_predecessor(&node).await;
        life.delete("t");
        life.create("t", 1, &[]);
        send(&life, count).await;
        life.crash().await;
        std::fs::remove_file(node.path().join("highwater-partition-manifest")).unwrap();
        for name in CHECKPOINTS {
            std::fs::write(node.path().join(name), "0\n1\nt 0 5\n").unwrap();
        }
        let life = node.start();
        assert_eq!(entries(node.path()), [""; 0]);
        assert_holds(&life, count as usize).await;
        life.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_with_the_longest_name_is_deleted_and_created_again() {
    let (node, clock) = Node::with_manual_clock();
    let life = node.start();
    let name = "x".repeat(249);
    for _ in 0..2 {
        life.create(&name, 1, &[]);
        assert_eq!(life.send_value(&name, "value").await, Offset::ZERO);
        life.delete(&name);
    }
    assert_eq!(node.names("x").len(), 2);
    clock.advance_ms(60_000);
    life.broker.run_due_jobs();
    assert_eq!(node.names("x"), [""; 0]);
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_gets_a_marker_only_if_the_transaction_has_written_to_it() {
    for (writes_again, end) in [(false, 0), (true, 2)] {
        let node = Node::new();
        let life = node.start();
        life.create("t", 1, &[]);
        let mut producer = Producer::init(&life, "p", TransactionVersion::V2).await;
        producer.send(&life).await.unwrap();
        life.delete("t");
        life.create("t", 1, &[]);
        if writes_again {
            producer = producer.with_sequence(0);
            producer.send(&life).await.unwrap();
        }
        producer.end(&life, TransactionResult::Commit).await;
        // Returns once the markers of the last transaction are written.
        Producer::init(&life, "p", TransactionVersion::V2).await;
        let read = life.read("t", 0, 0).await.unwrap();
        assert_eq!((read.high_watermark.get(), read.last_stable_offset.get()), (end, end));
        life.stop().await;
    }
}
