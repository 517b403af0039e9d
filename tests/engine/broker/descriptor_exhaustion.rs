//! The broker recovers from running out of file descriptors, in any operation.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use highwater_broker::{Acks, FetchError, ProduceError};
use highwater_env::ManualClock;
use highwater_observe::Phase;
use highwater_types::{Offset, Timestamp, TransactionResult, TransactionVersion};

use crate::support::batches::batch;
use crate::support::broker::{Node, now};
use crate::support::data_directories::DataDirectories;
use crate::support::simulated_disk::{DiskOp, Fault, SimulatedDisk};
use crate::support::transactions::Producer;

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_sync_is_retried_and_nothing_is_visible_before_it_succeeds() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[("internal.segment.bytes", "100")]);
    run.send_value("t", "first").await;
    node.faults.no_descriptor_for_directory_sync.store(true, SeqCst);
    // This batch rolls a segment, which needs a directory sync.
    let record = batch(&[(b"second", now())], None);
    let sent = run.send("t", 0, Acks::All, &record).await;
    assert!(matches!(sent, Err(ProduceError::TimedOut)), "{sent:?}");
    let sent = run.send("t", 0, Acks::All, &record).await;
    assert!(matches!(sent, Err(ProduceError::Append(_))), "{sent:?}");
    assert_eq!(run.synced_offset("t", 0), Offset::new(1));
    assert!(!run.is_offline());
    node.faults.no_descriptor_for_directory_sync.store(false, SeqCst);
    let waited = run.fetch(run.fetch_of("t", 0, 1), Some(1)).finish().await;
    assert_eq!(waited[0].as_ref().unwrap().high_watermark, Offset::new(2));
    assert_eq!(run.send_value("t", "third").await, Offset::new(2));
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_fails_to_open_is_reported_and_retried() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", "first").await;
    run.stop().await;
    let run = node.start();
    run.broker.health.enter(Phase::Ready);
    node.faults.no_descriptors.store(true, SeqCst);
    assert_eq!(run.read("t", 0, 0).await.unwrap_err(), FetchError::Storage);
    assert!(run.broker.health.why_not_ready().unwrap().starts_with("t-0 is offline"));
    node.faults.no_descriptors.store(false, SeqCst);
    clock.advance_ms(5_000);
    run.broker.background.run_due_jobs();
    assert_eq!(run.broker.health.why_not_ready(), None);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_a_deleted_topic_is_removed_once_descriptors_are_back() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", "first").await;
    node.faults.no_descriptors.store(true, SeqCst);
    run.delete("t");
    for (is_exhausted, left) in [(true, 1), (false, 0)] {
        node.faults.no_descriptors.store(is_exhausted, SeqCst);
        clock.advance_ms(60_000);
        run.broker.background.run_due_jobs();
        assert_eq!(node.names("t-0").len(), left);
    }
    assert!(!run.is_offline());
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transactional_batch_whose_log_fails_to_open_gets_a_storage_error() {
    let node = Node::new();
    let run = node.start();
    // Without the journal, creating the log syncs its directory.
    run.create("t", 1, &[("highwater.durability", "os")]);
    let mut producer = Producer::init(&run, "p", TransactionVersion::V2).await;
    // Both attempts before the verification fail; a third one, by the append, would succeed.
    for is_exhausted in [true, true, false] {
        let faults = Arc::clone(&node.faults);
        let set = move || faults.no_descriptor_for_directory_sync.store(is_exhausted, SeqCst);
        node.faults.before_directory_sync("t-0.", set);
    }
    let sent = producer.send(&run).await;
    assert!(matches!(sent, Err(ProduceError::Open(_))), "{sent:?}");
    producer.send(&run).await.unwrap();
    producer.end(&run, TransactionResult::Commit).await;
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn emfile_at_startup_never_leaves_a_log_directory_offline() {
    let disk = SimulatedDisk::new();
    let clock = Arc::new(ManualClock::new(Timestamp::new(now())));
    let node =
        Node { directories: DataDirectories::several(2), ..Node::on_simulated_disk(&disk, &clock) };
    node.start().stop().await;
    for after in 0.. {
        disk.inject_fault(Some(Fault {
            op: DiskOp::Open,
            after,
            persistent: false,
            errno: libc::EMFILE,
        }));
        let started = node.try_open();
        let was_hit = disk.count(DiskOp::Open) > after;
        disk.inject_fault(None);
        if let Ok(run) = started {
            assert_eq!(run.broker.partitions.placement().offline_count(), 0, "at file {after}");
            run.stop().await;
        }
        if !was_hit {
            return assert!(after > 10, "{after}");
        }
    }
}
