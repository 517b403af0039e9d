//! The number of open files depends on the partitions in use, not on the total number of partitions
//! or segments.

use std::time::Instant;

use highwater_broker::{Acks, OffsetQuery};
use highwater_env::ManualClock;
use highwater_types::Offset;

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, LONG_TIMEOUT, Node, now, only};

const DURABILITIES: [&str; 2] = ["fsync", "os"];
const PARTITIONS: i32 = 30;
/// The interval between checks for idle logs.
const IDLE_CHECK_MS: i64 = 10_000;

/// Counts the open files of topic `t` in `/proc/self/fd`.
fn open_files(node: &Node) -> usize {
    let open = std::fs::read_dir("/proc/self/fd").unwrap().filter_map(Result::ok);
    let files = open.filter_map(|entry| std::fs::read_link(entry.path()).ok());
    let topic = node.path().join("t-").to_str().unwrap().to_owned();
    files.filter(|file| file.to_string_lossy().starts_with(&topic)).count()
}

async fn send(run: &BrokerRun, partition: i32) -> Offset {
    let records = batch(&[(&[b'v'; 100], now())], None);
    run.send("t", partition, Acks::All, &records).await.expect("acknowledged").base_offset
}

async fn with_a_record_in_each(node: &Node, durability: &str) -> BrokerRun {
    let run = node.start();
    run.create("t", PARTITIONS as usize, &[("highwater.durability", durability)]);
    for partition in 0..PARTITIONS {
        send(&run, partition).await;
    }
    run
}

/// Triggers the idle check, which runs either here or on the housekeeping thread.
fn run_idle_check(run: &BrokerRun, clock: &ManualClock) {
    clock.advance_ms(IDLE_CHECK_MS);
    run.broker.background.run_due_jobs();
}

/// Waits for the open file count, because another thread may still be closing files.
fn await_open_files(node: &Node, count: usize) {
    let began = Instant::now();
    while open_files(node) != count {
        assert!(began.elapsed() < LONG_TIMEOUT / 20, "{} files are open", open_files(node));
        std::thread::yield_now();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_partition_holds_no_descriptor_and_no_tail_cache() {
    for durability in DURABILITIES {
        let (node, clock) = Node::with_manual_clock();
        let run = with_a_record_in_each(&node, durability).await;
        assert_eq!(open_files(&node), PARTITIONS as usize, "one per recently written partition");
        let tails = run.broker.partitions.tail_bytes();
        assert!(tails <= 2_048 * PARTITIONS as usize, "{tails} bytes for a record in each");
        while open_files(&node) > 0 || run.broker.partitions.tail_bytes() > 0 {
            run_idle_check(&run, &clock);
        }
        assert_eq!(run.values("t", 3, 0).await.len(), 1, "an idle log is readable");
        assert_eq!(send(&run, 3).await, Offset::new(1), "an idle log accepts appends");
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_closes_all_log_files() {
    for durability in DURABILITIES {
        let node = Node::new();
        let run = with_a_record_in_each(&node, durability).await;
        tokio::task::block_in_place(|| run.broker.close()).unwrap();
        assert_eq!(open_files(&node), 0);
        run.crash().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_log_holds_no_descriptor() {
    let (node, _clock) = Node::with_manual_clock();
    with_a_record_in_each(&node, "fsync").await.crash().await;
    let run = node.start();
    while run.broker.metrics.recovery_logs_left.get() > 0 {
        tokio::task::yield_now().await;
    }
    await_open_files(&node, 0);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_opened_by_readers_are_closed_at_the_next_idle_check() {
    let (node, clock) = Node::with_manual_clock();
    with_a_record_in_each(&node, "fsync").await.stop().await;
    let run = node.start();
    only(run.list("t", OffsetQuery::MaxTimestamp).finish().await).unwrap();
    for partition in 1..PARTITIONS {
        assert_eq!(run.values("t", partition, 0).await.len(), 1);
    }
    assert!(open_files(&node) >= PARTITIONS as usize);
    run_idle_check(&run, &clock);
    await_open_files(&node, 0);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_never_idle_holds_no_descriptor_of_its_sealed_segments() {
    for durability in DURABILITIES {
        let (node, _clock) = Node::with_manual_clock();
        let run = node.start();
        run.create("t", 1, &[("highwater.durability", durability), ("segment.ms", "1")]);
        for step in 0..20 {
            let records = batch(&[(b"v", now() + 10 * step)], None);
            run.send("t", 0, Acks::All, &records).await.expect("acknowledged");
        }
        assert!(node.path().join("t-0/00000000000000000019.log").exists());
        await_open_files(&node, 1);
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn checkpointing_an_idle_log_writes_a_snapshot_and_keeps_no_descriptor() {
    let (node, clock) = Node::with_manual_clock();
    let run = node.start();
    run.create("t", 1, &[]);
    for _ in 0..2 {
        run.send_value("t", &"v".repeat(600_000)).await;
    }
    let began = Instant::now();
    while !node.path().join("t-0/00000000000000000002.snapshot").exists() || open_files(&node) > 0 {
        assert!(began.elapsed() < LONG_TIMEOUT / 20, "{} files are open", open_files(&node));
        run_idle_check(&run, &clock);
    }
    run.stop().await;
}
