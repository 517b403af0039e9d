//! The files of a running broker are removed or truncated externally. Linux keeps writing to
//! unlinked files, so no operation fails; the periodic log check must detect it.

use std::sync::Arc;

use highwater::broker::{Acks, FetchError, PartitionAppendError, ProduceError};
use highwater::env::ManualClock;
use highwater::observe::Phase;

use super::panics;
use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, Node, now};

/// A log is checked this long after a write.
const LOOK_MS: i64 = 10_000;
/// The checkpoint interval.
const CHECKPOINT_MS: i64 = 60_000;

/// Starts a broker with one record each in the topics `t` and `other`.
async fn started() -> (Node, Arc<ManualClock>, BrokerRun) {
    let (node, clock) = Node::with_manual_clock();
    let life = node.start();
    for topic in ["t", "other"] {
        life.create(topic, 1, &[]);
        life.send_value(topic, "first").await;
    }
    (node, clock, life)
}

async fn is_refused(life: &BrokerRun, topic: &str) -> bool {
    match life.send(topic, 0, Acks::All, &batch(&[(b"more", now())], None)).await {
        Ok(_) => false,
        Err(ProduceError::Append(PartitionAppendError::Offline)) => true,
        Err(other) => panic!("{other:?}"),
    }
}

/// Triggers log checks until the topic rejects appends.
async fn looks_until_refused(life: &BrokerRun, clock: &ManualClock, topic: &str) {
    while !is_refused(life, topic).await {
        clock.advance_ms(LOOK_MS);
        life.broker.run_due_jobs();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_whose_directory_is_removed_takes_no_more_records_and_others_do() {
    let panics = panics::watch();
    let (node, clock, life) = started().await;
    std::fs::remove_dir_all(node.path().join("t-0")).unwrap();
    looks_until_refused(&life, &clock, "t").await;
    assert!(!life.is_offline() && !life.shutdown.is_requested());
    assert!(!is_refused(&life, "other").await);
    life.broker.health.enter(Phase::Ready);
    assert!(life.broker.health.why_not_ready().unwrap().starts_with("t-0 is offline"));
    let latest = life.list("t", highwater::broker::OffsetQuery::Latest).finish().await;
    assert_eq!(latest.len(), 1, "ListOffsets does not hang");
    life.stop().await;
    assert!(node.names(".kafka_cleanshutdown").is_empty(), "the shutdown is not marked clean");

    let life = node.start();
    assert_eq!(life.read("t", 0, 0).await.unwrap_err(), FetchError::Storage, "not served empty");
    assert!(!life.values("other", 0, 0).await.is_empty());
    life.delete("t");
    life.stop().await;
    panics.assert_quiet("a directory was removed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_cut_under_its_writer_takes_no_more_records() {
    let (node, clock, life) = started().await;
    let log = node.path().join("t-0/00000000000000000000.log");
    std::fs::OpenOptions::new().write(true).open(log).unwrap().set_len(0).unwrap();
    // Run the check first: an append after the truncation would leave a hole and restore the
    // expected length.
    clock.advance_ms(LOOK_MS);
    life.broker.run_due_jobs();
    looks_until_refused(&life, &clock, "t").await;
    assert!(!is_refused(&life, "other").await);
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_deleted_or_a_log_at_rest_is_not_taken_for_removed() {
    let (_node, clock, life) = started().await;
    life.delete("t");
    for _ in 0..3 {
        clock.advance_ms(LOOK_MS);
        life.broker.run_due_jobs();
        assert!(!is_refused(&life, "other").await);
    }
    assert!(!life.is_offline());
    life.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_whose_only_log_directory_is_removed_stops() {
    let (node, clock, life) = started().await;
    for entry in std::fs::read_dir(node.path()).unwrap() {
        let path = entry.unwrap().path();
        let removed =
            if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
        removed.unwrap();
    }
    std::fs::remove_dir(node.path()).unwrap();
    while !life.shutdown.is_requested() {
        clock.advance_ms(CHECKPOINT_MS);
        life.broker.run_due_jobs();
    }
    assert!(is_refused(&life, "t").await && is_refused(&life, "other").await);
    life.stop().await;
    std::fs::create_dir(node.path()).unwrap();
}
