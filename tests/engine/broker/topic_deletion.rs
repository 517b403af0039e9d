//! Deleting a topic renames its directory under concurrent operations. Their errors must not be
//! mistaken for disk failures.

use highwater_broker::{
    Acks, DeleteRecords, DeleteRecordsError, FetchError, OffsetQuery, Produce, ProduceBatch,
    ProduceError,
};
use highwater_metadata::TopicRef;
use highwater_types::{Offset, Timestamp, TopicName};

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, LONG_TIMEOUT, Node, now, only};

async fn send(run: &BrokerRun, topic: &str) {
    let value = batch(&[(b"value", now())], None);
    run.send(topic, 0, Acks::All, &value).await.expect("acknowledged");
}

/// Asserts that the log directory is online and that other topics work, then stops the broker.
async fn assert_healthy_and_stop(run: BrokerRun) {
    assert!(!run.is_offline(), "the log directory went offline");
    run.create("other", 1, &[]);
    send(&run, "other").await;
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_during_a_directory_sync_is_not_a_disk_failure() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[("internal.segment.bytes", "100")]);
    send(&run, "t").await;
    // The next batch rolls a segment, which needs a directory sync.
    node.faults.before_directory_sync("t-0", run.deletion("t"));
    let value = batch(&[(b"value", now())], None);
    // The topic is deleted before the batch is durable; the produce result does not matter here.
    _ = run.send("t", 0, Acks::All, &value).await;
    assert_healthy_and_stop(run).await;
}

#[tokio::test(flavor = "multi_thread")]
#[allow(clippy::await_holding_lock, reason = "the lock stops the deletion halfway")]
async fn a_topic_that_is_created_during_a_deletion_keeps_its_log() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[]);
    send(&run, "t").await;
    let deleted = run.broker.partitions.open_partitions().remove(0);
    let slot = deleted.slot().lock();
    let deletion = tokio::task::spawn_blocking(run.deletion("t"));
    while !run.broker.partitions.open_partitions().is_empty() {
        tokio::task::yield_now().await;
    }
    run.create("new", 1, &[]);
    send(&run, "new").await;
    drop(slot);
    deletion.await.unwrap();
    run.stop().await;

    let run = node.start();
    assert_eq!(run.values("new", 0, 0).await, [(0, "value".to_owned())]);
    run.stop().await;
}

/// Restarts the broker so that the first record is in a file but not in the tail cache.
async fn with_records_in_files() -> (Node, BrokerRun) {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[]);
    send(&run, "t").await;
    run.stop().await;
    let run = node.start();
    // Open the log now, so that the next file read is the test's.
    send(&run, "t").await;
    (node, run)
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_during_a_fetch_is_not_a_disk_failure() {
    let (node, run) = with_records_in_files().await;
    node.faults.fail_next_read(run.deletion("t"));
    assert_eq!(run.read("t", 0, 0).await.unwrap_err(), FetchError::UnknownPartition);
    assert_healthy_and_stop(run).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_during_a_timestamp_lookup_is_not_a_disk_failure() {
    let (node, run) = with_records_in_files().await;
    node.faults.fail_next_read(run.deletion("t"));
    let listed = run.list("t", OffsetQuery::At(Timestamp::new(1))).finish().await;
    assert_eq!(only(listed).unwrap_err(), FetchError::UnknownPartition);
    assert_healthy_and_stop(run).await;
}

/// The process dies after the deletion reaches the metadata log but before the directory is
/// renamed. Kafka keeps such a directory forever, as a stray.
#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_interrupted_by_a_crash_is_completed_at_startup() {
    for is_recreated in [false, true] {
        let node = Node::new();
        let run = node.start();
        run.create("t", 1, &[]);
        send(&run, "t").await;
        let topic = TopicRef::Name(TopicName::new("t").unwrap());
        run.broker.metadata.delete_topics(vec![topic]).remove(0).unwrap();
        if is_recreated {
            run.create("t", 1, &[]);
        }
        run.crash().await;
        assert_eq!(node.names("t-0"), ["t-0"]);
        let run = node.start();
        if is_recreated {
            assert_eq!(run.send_value("t", "new").await.get(), 0);
        }
        run.broker.background.run_due_jobs();
        assert_eq!(node.names("t-0"), ["t-0"][..usize::from(is_recreated)]);
        assert_healthy_and_stop(run).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_directory_restored_by_hand_becomes_a_stray() {
    for is_recreated in [false, true] {
        let node = Node::new();
        node.directories.skip_verification();
        let run = node.start();
        run.create("t", 1, &[]);
        send(&run, "t").await;
        run.delete("t");
        if is_recreated {
            run.create("t", 1, &[]);
        }
        run.stop().await;
        std::fs::rename(node.path().join(only(node.names("t-0"))), node.path().join("t-0"))
            .unwrap();
        let run = node.start();
        if is_recreated {
            send(&run, "t").await;
        }
        assert!(only(node.names("t-0.")).ends_with("-stray"));
        assert_healthy_and_stop(run).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_between_lookup_and_opening_the_log_is_an_unknown_partition() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[]);
    let closed = run.find("t", 0);
    run.delete("t");

    let batches = vec![ProduceBatch::new(closed.clone(), batch(&[(b"value", now())], None).into())];
    let timeout = LONG_TIMEOUT;
    let request =
        Produce { acks: Acks::All, timeout, zstd_allowed: true, transaction: None, batches };
    let produced = only(run.broker.data_plane.produce(request).finish().await);
    assert!(matches!(produced, Err(ProduceError::UnknownPartition)), "{produced:?}");

    let request = vec![DeleteRecords { partition: closed, before: Offset::ZERO }];
    let deleted = run.broker.data_plane.delete_records(request, timeout).finish().await;
    assert!(matches!(deleted[..], [Err(DeleteRecordsError::UnknownPartition)]), "{deleted:?}");
    assert_healthy_and_stop(run).await;
}

/// The cleaner of a tiered log holds its lock while it waits for the object store.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_next_log_of_that_name_waits_for_the_cleaner() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[]);
    send(&run, "t").await;
    let partition = run.broker.partitions.open_partitions().remove(0);
    let next_directory = node.path().join("t-0");
    let (has_lock, locked) = std::sync::mpsc::channel();
    let (proceed, wait) = std::sync::mpsc::channel();
    let cleaner = std::thread::spawn(move || {
        let _cleaning = partition.cleaning().lock();
        has_lock.send(()).unwrap();
        wait.recv().unwrap();
        next_directory.exists()
    });
    locked.recv().unwrap();
    run.delete("t");
    run.create("t", 1, &[]);
    let other_topic = async {
        run.create("u", 1, &[]);
        send(&run, "u").await;
        proceed.send(()).unwrap();
    };
    tokio::join!(biased; send(&run, "t"), other_topic);
    assert!(!cleaner.join().unwrap(), "the next log was created under the cleaner");
    assert_healthy_and_stop(run).await;
}
