//! Deleting a topic renames its directory under concurrent operations. Their errors must not be
//! mistaken for disk failures.

use highwater::broker::{Acks, FetchError, OffsetQuery};
use highwater::metadata::TopicRef;
use highwater::types::{Timestamp, TopicName};

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, Node, now, only};

async fn send(life: &BrokerRun, topic: &str) {
    let value = batch(&[(b"value", now())], None);
    life.send(topic, 0, Acks::All, &value).await.expect("acknowledged");
}

/// Asserts that the log directory is online and that other topics work, then stops the broker.
async fn goes_on(life: BrokerRun) {
    assert!(!life.is_offline(), "the log directory went offline");
    life.create("other", 1, &[]);
    send(&life, "other").await;
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn while_its_directory_is_synced() {
    let node = Node::new();
    let life = node.start();
    life.create("t", 1, &[("internal.segment.bytes", "100")]);
    send(&life, "t").await;
    // The next batch rolls a segment, which needs a directory sync.
    node.faults.before_directory_sync("t-0", life.deletion("t"));
    let value = batch(&[(b"value", now())], None);
    // The topic is deleted before the batch is durable; the produce result does not matter here.
    _ = life.send("t", 0, Acks::All, &value).await;
    goes_on(life).await;
}

/// Restarts the broker so that the first record is in a file but not in the tail cache.
async fn with_records_in_files() -> (Node, BrokerRun) {
    let node = Node::new();
    let life = node.start();
    life.create("t", 1, &[]);
    send(&life, "t").await;
    life.stop().await;
    let life = node.start();
    // Open the log now, so that the next file read is the test's.
    send(&life, "t").await;
    (node, life)
}

#[tokio::test(flavor = "multi_thread")]
async fn while_it_is_read() {
    let (node, life) = with_records_in_files().await;
    node.faults.fail_next_read(life.deletion("t"));
    assert_eq!(life.read("t", 0, 0).await.unwrap_err(), FetchError::UnknownPartition);
    goes_on(life).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn while_a_time_is_looked_up_in_it() {
    let (node, life) = with_records_in_files().await;
    node.faults.fail_next_read(life.deletion("t"));
    let listed = life.list("t", OffsetQuery::At(Timestamp::new(1))).finish().await;
    assert_eq!(only(listed).unwrap_err(), FetchError::UnknownPartition);
    goes_on(life).await;
}

/// The process dies after the deletion reaches the metadata log but before the directory is
/// renamed. Kafka keeps such a directory forever, as a stray.
#[tokio::test(flavor = "multi_thread")]
async fn one_that_a_crash_has_cut_short_is_finished_by_the_next_start() {
    for is_made_again in [false, true] {
        let node = Node::new();
        let life = node.start();
        life.create("t", 1, &[]);
        send(&life, "t").await;
        let topic = TopicRef::Name(TopicName::new("t").unwrap());
        life.broker.metadata.delete_topics(vec![topic]).remove(0).unwrap();
        if is_made_again {
            life.create("t", 1, &[]);
        }
        life.crash().await;
        assert_eq!(node.names("t-0"), ["t-0"]);
        let life = node.start();
        if is_made_again {
            assert_eq!(life.send_value("t", "new").await.get(), 0);
        }
        life.broker.run_due_jobs();
        assert_eq!(node.names("t-0"), ["t-0"][..usize::from(is_made_again)]);
        goes_on(life).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_somebody_has_put_back_after_a_stop_is_not_removed() {
    for is_made_again in [false, true] {
        let node = Node::new();
        node.directories.skip_verification();
        let life = node.start();
        life.create("t", 1, &[]);
        send(&life, "t").await;
        life.delete("t");
        if is_made_again {
            life.create("t", 1, &[]);
        }
        life.stop().await;
        std::fs::rename(node.path().join(only(node.names("t-0"))), node.path().join("t-0"))
            .unwrap();
        let life = node.start();
        if is_made_again {
            send(&life, "t").await;
        }
        assert!(only(node.names("t-0.")).ends_with("-stray"));
        goes_on(life).await;
    }
}
