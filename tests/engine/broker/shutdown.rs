//! Nothing may change a log directory after shutdown releases its lock, because the next owner,
//! possibly Kafka, can start immediately.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use highwater_broker::{CloseError, Lookup, OpenPartitionError};

use crate::support::broker::{BrokerRun, Node, RETENTION_CHECK_MS};
use crate::support::gate::Gate;

/// A shutdown that does not wait completes within this time. On a slower machine the tests prove
/// less but do not fail.
const QUICK_STOP: Duration = Duration::from_millis(500);

/// Asserts that a shutdown does not complete while background work is blocked at `gate`, and that
/// it is clean once the work continues.
async fn assert_delays_shutdown(mut gate: Gate, node: &Node, run: BrokerRun) {
    gate.reached().await;
    let mut stop = tokio::spawn(run.stop());
    let early = tokio::time::timeout(QUICK_STOP, &mut stop).await;
    assert!(early.is_err(), "the directory was unlocked while it was being changed");
    gate.release();
    stop.await.unwrap();
    assert_eq!(node.names(".kafka_cleanshutdown").len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_waits_for_housekeeping() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[("retention.ms", "1"), ("file.delete.delay.ms", "0")]);
    run.send_value("t", "expires").await;
    let (removal, wait) = Gate::closed();
    node.faults.before_removal(wait);
    clock.advance_ms(RETENTION_CHECK_MS);
    let broker = Arc::clone(&run.broker);
    tokio::task::spawn_blocking(move || broker.background.run_due_jobs());
    assert_delays_shutdown(removal, &node, run).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_waits_for_a_recovery_and_closes_the_log() {
    let node = Node::new();
    node.create_synced_logs(&["t"], 1).await;
    let run = node.start();
    run.send_value("t", "acknowledged").await;
    run.crash().await;
    let (recovery, wait) = Gate::closed();
    node.faults.before_directory_sync("t-0", wait);
    assert_delays_shutdown(recovery, &node, node.start()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_waits_for_a_topic_deletion() {
    // Stop the clock so that no checkpoint syncs the directory too.
    let (node, _clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", "goes").await;
    let (deletion, wait) = Gate::closed();
    node.faults.before_directory_sync(node.path().to_str().unwrap(), wait);
    tokio::task::spawn_blocking(run.deletion("t"));
    assert_delays_shutdown(deletion, &node, run).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_and_opens_after_shutdown_change_nothing() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[]);
    run.create("gone", 1, &[]);
    run.send_value("gone", "goes").await;
    run.delete("gone");
    let Lookup::Closed(closed) = run.find("t", 0) else { panic!("the unused log is open") };
    let broker = Arc::clone(&run.broker);
    run.stop().await;

    let left = node.names("");
    clock.advance_ms(RETENTION_CHECK_MS);
    broker.background.run_due_jobs();
    assert_eq!(node.names(""), left);
    assert!(matches!(closed.ensure_open(), Err(OpenPartitionError::Stopped)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sync_that_fails_during_shutdown_is_reported_and_leaves_no_marker() {
    let (node, _clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[("highwater.durability", "os")]);
    run.send_value("t", "not synced").await;
    node.faults.sync_fails.store(true, SeqCst);
    let closed = tokio::task::block_in_place(|| run.broker.close());
    assert!(matches!(closed, Err(CloseError::Directory(_))), "{closed:?}");
    run.crash().await;
    assert!(node.names(".kafka_cleanshutdown").is_empty());
}
