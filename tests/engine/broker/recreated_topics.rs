//! Nothing of a deleted topic applies to a later topic of the same name.

use std::path::Path;

use highwater_broker::{Acks, DeleteRecords, OffsetQuery};
use highwater_metadata::TopicRef;
use highwater_types::{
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
    let run = node.start();
    run.create("t", 1, &[]);
    send(&run, 5).await;
    let request = DeleteRecords { partition: run.find("t", 0), before: Offset::new(5) };
    only(run.broker.data_plane.delete_records(vec![request], LONG_TIMEOUT).finish().await).unwrap();
    run.stop().await;
    std::fs::write(node.path().join("cleaner-offset-checkpoint"), "0\n1\nt 0 5\n").unwrap();
    assert_eq!(entries(node.path()), ["t 0 5"; 4]);
    node.start()
}

async fn send(run: &BrokerRun, count: i64) {
    for offset in 0..count {
        assert_eq!(run.send_value("t", "value").await, Offset::new(offset));
    }
}

/// Returns the entries for `t` in the checkpoints of a log directory.
fn entries(root: &Path) -> Vec<String> {
    let read = |name| std::fs::read_to_string(root.join(name)).unwrap_or_default();
    let text = CHECKPOINTS.map(read).concat();
    text.lines().filter(|line| line.starts_with("t ")).map(str::to_owned).collect()
}

async fn assert_holds(run: &BrokerRun, count: usize) {
    let earliest = only(run.list("t", OffsetQuery::Earliest).finish().await).unwrap();
    assert_eq!(earliest.offset, Offset::ZERO);
    assert_eq!(run.values("t", 0, 0).await.len(), count);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_keeps_its_records_after_a_kill_whether_or_not_the_old_log_was_open() {
    for (was_open, count) in [(false, 3), (true, 3), (true, 7)] {
        let (node, _clock) = Node::with_manual_clock();
        let run = with_predecessor(&node).await;
        if was_open {
            run.send_value("t", "old").await;
        }
        run.delete("t");
        run.create("t", 1, &[]);
        send(&run, count).await;
        assert_eq!(entries(node.path()), [""; 0]);
        run.crash().await;
        let run = node.start();
        assert_holds(&run, count as usize).await;
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_keeps_its_records_if_a_crash_interrupted_the_deletion() {
    for is_created_before_the_crash in [false, true] {
        let (node, _clock) = Node::with_manual_clock();
        let run = with_predecessor(&node).await;
        let topic = TopicRef::Name(TopicName::new("t").unwrap());
        only(run.broker.metadata.delete_topics(vec![topic])).unwrap();
        if is_created_before_the_crash {
            run.create("t", 1, &[]);
        }
        run.crash().await;
        let run = node.start();
        if !is_created_before_the_crash {
            run.create("t", 1, &[]);
        }
        send(&run, 3).await;
        assert_eq!(entries(node.path()), [""; 0]);
        run.crash().await;
        let run = node.start();
        assert_holds(&run, 3).await;
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unwritten_successor_is_empty_and_online_after_a_kill() {
    let (node, _clock) = Node::with_manual_clock();
    let run = with_predecessor(&node).await;
    run.delete("t");
    run.create("t", 1, &[]);
    run.crash().await;
    std::fs::remove_dir_all(node.path().join(only(node.names("t-0.")))).unwrap();
    let run = node.start();
    assert_holds(&run, 0).await;
    send(&run, 1).await;
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_entries_leave_the_checkpoints_within_a_second_of_the_deletion() {
    let (node, clock) = Node::with_manual_clock();
    let run = with_predecessor(&node).await;
    run.delete("t");
    clock.advance_ms(1_000);
    run.broker.background.run_due_jobs();
    assert_eq!(entries(node.path()), [""; 0]);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_in_another_log_directory_purges_the_first_and_may_move_there() {
    let node = Node::with_directories(2);
    let paths = node.paths();
    let run = with_predecessor(&node).await;
    run.delete("t");
    let topic = TopicName::new("t").unwrap();
    let name = TopicPartition { topic, partition: PartitionIndex::new(0) };
    run.broker.admin().move_partition(&name, paths[1].to_str().unwrap()).unwrap_err();
    run.create("t", 1, &[]);
    send(&run, 3).await;
    assert!(paths[1].join("t-0").exists());
    assert_eq!(entries(&paths[0]), [""; 0]);
    run.broker.admin().move_partition(&name, paths[0].to_str().unwrap()).unwrap();
    run.broker.moves.wait_for(&name);
    run.crash().await;
    let run = node.start();
    assert_holds(&run, 3).await;
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_recreated_partitions_share_one_rewrite_of_the_checkpoints() {
    let (node, _clock) = Node::with_manual_clock();
    let run = node.start();
    let record = batch(&[(b"v", now())], None);
    for rewrites in [0, 1] {
        run.create("t", 20, &[]);
        for partition in 0..20 {
            run.send("t", partition, Acks::All, &record).await.unwrap();
        }
        assert_eq!(*node.faults.cleaner_checkpoints.borrow(), rewrites);
        run.delete("t");
    }
    run.stop().await;
}

/// The first release had no manifest and kept stale entries until its next periodic checkpoint.
#[tokio::test(flavor = "multi_thread")]
async fn entries_that_the_first_release_left_behind_are_recognised() {
    for count in [0, 3] {
        let (node, _clock) = Node::with_manual_clock();
        let run = with_predecessor(&node).await;
        run.delete("t");
        run.create("t", 1, &[]);
        send(&run, count).await;
        run.crash().await;
        for name in ["highwater-partition-manifest", "highwater-journal"]
            .map(|file| node.names(file))
            .concat()
        {
            std::fs::remove_file(node.path().join(name)).unwrap();
        }
        for name in CHECKPOINTS {
            std::fs::write(node.path().join(name), "0\n1\nt 0 5\n").unwrap();
        }
        let run = node.start();
        assert_eq!(entries(node.path()), [""; 0]);
        assert_holds(&run, count as usize).await;
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_with_the_longest_name_is_deleted_and_created_again() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    let name = "x".repeat(249);
    for _ in 0..2 {
        run.create(&name, 1, &[]);
        assert_eq!(run.send_value(&name, "value").await, Offset::ZERO);
        run.delete(&name);
    }
    assert_eq!(node.names("x").len(), 2);
    clock.advance_ms(60_000);
    run.broker.background.run_due_jobs();
    assert_eq!(node.names("x"), [""; 0]);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_gets_a_marker_only_if_the_transaction_has_written_to_it() {
    for (writes_again, end) in [(false, 0), (true, 2)] {
        let node = Node::new();
        let run = node.start();
        run.create("t", 1, &[]);
        let mut producer = Producer::init(&run, "p", TransactionVersion::V2).await;
        producer.send(&run).await.unwrap();
        run.delete("t");
        run.create("t", 1, &[]);
        if writes_again {
            producer = producer.with_sequence(0);
            producer.send(&run).await.unwrap();
        }
        producer.end(&run, TransactionResult::Commit).await;
        // Returns once the markers of the last transaction are written.
        Producer::init(&run, "p", TransactionVersion::V2).await;
        let read = run.read("t", 0, 0).await.unwrap();
        assert_eq!((read.high_watermark.get(), read.last_stable_offset.get()), (end, end));
        run.stop().await;
    }
}
