//! The write-ahead journal: what it saves, and that it loses and invents nothing.

mod crashes;
mod erasure;
mod lost_segments;
mod lost_start;
mod new_logs;
mod tools;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use highwater_broker::{Acks, Produce, ProduceBatch};
use highwater_env::{FileSystem, ManualClock, OpenMode};
use highwater_types::Timestamp;

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, LONG_TIMEOUT, Node};
use crate::support::faulty_files::Faults;
use crate::support::settings::parse_settings;
use crate::support::simulated_disk::{DiskOp, SimulatedDisk};

const BEGIN: Timestamp = Timestamp::new(1_700_000_000_000);
const JOURNAL: &str = "highwater-journal";

fn simulated(settings: &[(&str, &str)]) -> (Node, SimulatedDisk, Arc<ManualClock>) {
    let disk = SimulatedDisk::new();
    let clock = Arc::new(ManualClock::new(BEGIN));
    let settings = parse_settings(settings);
    (Node { settings, ..Node::on_simulated_disk(&disk, &clock) }, disk, clock)
}

fn change_disk(node: &mut Node, disk: &SimulatedDisk) {
    node.faults = Arc::new(Faults::of(Arc::new(disk.clone())));
}

/// Sends one request with a value for each partition, and returns which were acknowledged.
async fn send_to_each(run: &BrokerRun, topic: &str, values: &[String]) -> Vec<bool> {
    let to_batch = |(partition, value): (i32, &String)| {
        let records = Bytes::from(batch(&[(value.as_bytes(), BEGIN.get())], None));
        ProduceBatch::new(run.find(topic, partition), records)
    };
    let request = Produce {
        acks: Acks::All,
        timeout: LONG_TIMEOUT,
        zstd_allowed: true,
        transaction: None,
        batches: (0..).zip(values).map(to_batch).collect(),
    };
    run.broker.data_plane.produce(request).finish().await.iter().map(Result::is_ok).collect()
}

fn is_journaled(node: &Node, value: &str) -> bool {
    let read = |name: &String| node.faults.inner().read(&node.path().join(name)).unwrap().unwrap();
    let has_value =
        |bytes: Vec<u8>| bytes.windows(value.len()).any(|window| window == value.as_bytes());
    node.names(JOURNAL).iter().map(read).any(has_value)
}

async fn values(run: &BrokerRun, topic: &str, partition: i32) -> Vec<String> {
    run.values(topic, partition, 0).await.into_iter().map(|(_, value)| value).collect()
}

/// The number of syncs that one request to `count` open logs costs.
async fn syncs_of_a_request(settings: &[(&str, &str)], count: usize, len: usize) -> usize {
    let (node, disk, _) = simulated(settings);
    let run = node.start();
    run.create("t", count, &[]);
    let request = vec!["v".repeat(len); count];
    send_to_each(&run, "t", &request).await;
    let before = disk.count(DiskOp::Sync);
    assert_eq!(send_to_each(&run, "t", &request).await, vec![true; count]);
    let syncs = disk.count(DiskOp::Sync) - before;
    run.stop().await;
    assert_eq!(node.names(JOURNAL), [""; 0], "a clean shutdown leaves no journal");
    syncs
}

#[tokio::test(flavor = "multi_thread")]
async fn small_batches_for_many_partitions_cost_one_sync() {
    assert_eq!(syncs_of_a_request(&[], 25, 10).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn large_batches_and_brokers_without_a_journal_sync_each_segment() {
    assert_eq!(syncs_of_a_request(&[], 3, 200_000).await, 3);
    assert_eq!(syncs_of_a_request(&[("highwater.journal.bytes", "0")], 25, 10).await, 25);
}

#[tokio::test(flavor = "multi_thread")]
async fn appends_that_fit_on_a_disk_without_space_for_the_journal_are_durable() {
    let (mut node, disk, clock) = simulated(&[]);
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", "before").await;
    disk.set_capacity(disk.used_bytes() + 1_000);
    run.send_value("t", "full").await;
    let while_full = disk.crashed(1);

    disk.set_capacity(usize::MAX);
    clock.advance_ms(60_000);
    run.broker.background.run_due_jobs();
    run.send_value("t", "after").await;
    assert!(is_journaled(&node, "after"), "the journal is in use again");
    run.stop().await;

    change_disk(&mut node, &while_full);
    let run = node.start();
    assert_eq!(values(&run, "t", 0).await, ["before", "full"]);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_journal_takes_at_most_a_twentieth_of_a_small_volume() {
    let (node, disk, _) = simulated(&[]);
    node.faults.volume_bytes.store(4 << 20, Ordering::SeqCst);
    let run = node.start();
    run.create("t", 1, &[]);
    for _ in 0..100 {
        run.send_value("t", "value").await;
    }
    let len = |name: &String| disk.stat(&node.path().join(name)).unwrap().unwrap().len_bytes;
    let bytes: u64 = node.names(JOURNAL).iter().map(len).sum();
    assert!((1..=(4 << 20) / 20).contains(&bytes), "{bytes}");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_write_back_of_a_segment_starts_long_before_its_checkpoint() {
    let (node, _, _) = simulated(&[]);
    let run = node.start();
    run.create("t", 1, &[]);
    let value = "v".repeat(30 << 10);
    let mut write_backs = node.faults.write_backs.subscribe();
    for _ in 0..20 {
        run.send_value("t", &value).await;
    }
    let started = tokio::time::timeout(LONG_TIMEOUT, write_backs.changed());
    started.await.expect("a write-back after 600 KiB").unwrap();
    run.stop().await;
}

/// A node after a power cut that left the record "kept" of topics `t` and `other` only in the
/// journal.
async fn after_power_cut() -> (Node, SimulatedDisk) {
    after_power_cut_with("kept").await
}

async fn after_power_cut_with(value: &str) -> (Node, SimulatedDisk) {
    let (mut node, disk, _) = simulated(&[]);
    node.create_synced_logs(&["t", "other"], 1).await;
    let run = node.start();
    for topic in ["t", "other"] {
        run.send_value(topic, value).await;
    }
    let crashed = disk.crashed(0);
    run.stop().await;
    for topic in ["t", "other"] {
        crashed.open(&segment(&node, topic), OpenMode::CreateOrTruncate).unwrap();
    }
    crashed.write_back_all();
    change_disk(&mut node, &crashed);
    (node, crashed)
}

fn segment(node: &Node, topic: &str) -> PathBuf {
    node.path().join(format!("{topic}-0/00000000000000000000.log"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_on_a_full_disk_holds_the_logs_that_do_not_fit_until_there_is_space() {
    let value = "kept".repeat(5_000);
    let (node, disk) = after_power_cut_with(&value).await;
    // This stands in for the space that a real metadata log has preallocated.
    disk.set_capacity(disk.used_bytes() + 10_000);
    for _ in 0..2 {
        let run = node.start();
        assert_eq!(send_to_each(&run, "t", &["new".to_owned()]).await, [false]);
        assert!(run.broker.health.is_offline("t-0"));
        run.crash().await;
    }

    disk.set_capacity(usize::MAX);
    let run = node.start();
    for topic in ["t", "other"] {
        assert_eq!(values(&run, topic, 0).await, [value.as_str()]);
    }
    run.stop().await;
    assert_eq!(node.names(JOURNAL), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_cannot_be_replayed_is_offline_alone_and_loses_nothing() {
    for cause in ["permissions", "directory", "segment"] {
        let (node, disk) = after_power_cut().await;
        let away = Path::new("/data/away");
        let moved = match cause {
            "directory" => Some(node.path().join("t-0")),
            "segment" => Some(segment(&node, "t")),
            _ => None,
        };
        match &moved {
            Some(path) => disk.rename(path, away).unwrap(),
            None => disk.deny(&segment(&node, "t")),
        }
        let run = node.start();
        assert_eq!(values(&run, "other", 0).await, ["kept"], "{cause}");
        disk.deny(Path::new("/nothing"));
        assert_eq!(send_to_each(&run, "t", &["new".to_owned()]).await, [false], "{cause}");
        run.stop().await;

        moved.iter().for_each(|path| disk.rename(away, path).unwrap());
        let run = node.start();
        assert_eq!(values(&run, "t", 0).await, ["kept"], "{cause}");
        run.stop().await;
        assert_eq!(node.names(JOURNAL), [""; 0], "{cause}");
    }
}
