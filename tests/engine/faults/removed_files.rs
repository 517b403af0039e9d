//! The files of a running broker are removed or truncated externally. Linux keeps writing to
//! unlinked files, so no operation fails; the periodic log check must detect it.

use std::sync::Arc;

use highwater_broker::{Acks, FetchError, PartitionAppendError, ProduceError};
use highwater_env::ManualClock;
use highwater_observe::Phase;

use super::panics;
use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, Node, now};

/// A log is checked this long after a write.
const CHECK_INTERVAL_MS: i64 = 10_000;
/// The checkpoint interval.
const CHECKPOINT_MS: i64 = 60_000;

/// Starts a broker with one record each in the topics `t` and `other`.
async fn start_with_records() -> (Node, Arc<ManualClock>, BrokerRun) {
    let (node, clock) = Node::with_manual_clock();
    node.create_synced_logs(&["t", "other"], 1).await;
    let run = node.start();
    for topic in ["t", "other"] {
        run.send_value(topic, "first").await;
    }
    (node, clock, run)
}

async fn is_refused(run: &BrokerRun, topic: &str) -> bool {
    match run.send(topic, 0, Acks::All, &batch(&[(b"more", now())], None)).await {
        Ok(_) => false,
        Err(ProduceError::Append(PartitionAppendError::Offline)) => true,
        Err(other) => panic!("{other:?}"),
    }
}

/// Triggers log checks until the topic rejects appends.
async fn check_until_refused(run: &BrokerRun, clock: &ManualClock, topic: &str) {
    while !is_refused(run, topic).await {
        clock.advance_ms(CHECK_INTERVAL_MS);
        run.broker.background.run_due_jobs();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_partition_directory_takes_only_that_partition_offline() {
    let panics = panics::watch();
    let (node, clock, run) = start_with_records().await;
    std::fs::remove_dir_all(node.path().join("t-0")).unwrap();
    check_until_refused(&run, &clock, "t").await;
    assert!(!run.is_offline() && !run.shutdown.is_requested());
    assert!(!is_refused(&run, "other").await);
    run.broker.health.enter(Phase::Ready);
    assert!(run.broker.health.why_not_ready().unwrap().starts_with("t-0 is offline"));
    let latest = run.list("t", highwater_broker::OffsetQuery::Latest).finish().await;
    assert_eq!(latest.len(), 1, "ListOffsets does not hang");
    run.stop().await;
    assert!(node.names(".kafka_cleanshutdown").is_empty(), "the shutdown is not marked clean");

    let run = node.start();
    assert_eq!(run.read("t", 0, 0).await.unwrap_err(), FetchError::Storage, "not served empty");
    assert!(!run.values("other", 0, 0).await.is_empty());
    run.delete("t");
    run.stop().await;
    panics.assert_quiet("a directory was removed");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_externally_truncated_log_rejects_appends() {
    let (node, clock, run) = start_with_records().await;
    let log = node.path().join("t-0/00000000000000000000.log");
    std::fs::OpenOptions::new().write(true).open(log).unwrap().set_len(0).unwrap();
    // Run the check first: an append after the truncation would leave a hole and restore the
    // expected length.
    clock.advance_ms(CHECK_INTERVAL_MS);
    run.broker.background.run_due_jobs();
    check_until_refused(&run, &clock, "t").await;
    assert!(!is_refused(&run, "other").await);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_or_idle_log_is_not_mistaken_for_removed_files() {
    let (_node, clock, run) = start_with_records().await;
    run.delete("t");
    for _ in 0..3 {
        clock.advance_ms(CHECK_INTERVAL_MS);
        run.broker.background.run_due_jobs();
        assert!(!is_refused(&run, "other").await);
    }
    assert!(!run.is_offline());
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_whose_only_log_directory_is_removed_stops() {
    let (node, clock, run) = start_with_records().await;
    for entry in std::fs::read_dir(node.path()).unwrap() {
        let path = entry.unwrap().path();
        let removed =
            if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
        removed.unwrap();
    }
    std::fs::remove_dir(node.path()).unwrap();
    while !run.shutdown.is_requested() {
        clock.advance_ms(CHECKPOINT_MS);
        run.broker.background.run_due_jobs();
    }
    assert!(is_refused(&run, "t").await && is_refused(&run, "other").await);
    run.stop().await;
    std::fs::create_dir(node.path()).unwrap();
}
