//! Logs whose directories only the journal has made durable.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_broker::{Acks, DeleteRecords, FetchError};
use highwater_env::{FileSystem, OpenMode};
use highwater_metadata::TopicRef;
use highwater_types::{Offset, TopicName};

use super::tools::command;
use super::{BEGIN, JOURNAL, change_disk, is_journaled, send_to_each, simulated, values};
use crate::faults::file_kinds::DAMAGES;
use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, LONG_TIMEOUT, Node, only};
use crate::support::gate::Gate;
use crate::support::simulated_disk::{DiskOp, SimulatedDisk};

const FILES: [&str; 3] =
    ["partition.metadata", "leader-epoch-checkpoint", "00000000000000000000.log"];

async fn syncs_of_first_writes(count: usize) -> usize {
    let (node, disk, _) = simulated(&[]);
    let run = node.start();
    run.create("journal", 1, &[]);
    run.send_value("journal", "creates the journal").await;
    run.create("t", count, &[]);
    let before = disk.count(DiskOp::Sync);
    assert_eq!(send_to_each(&run, "t", &vec!["v".to_owned(); count]).await, vec![true; count]);
    let syncs = disk.count(DiskOp::Sync) - before;
    run.stop().await;
    syncs
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_writes_to_any_number_of_partitions_cost_one_sync() {
    assert_eq!(syncs_of_first_writes(1).await, 1);
    assert_eq!(syncs_of_first_writes(25).await, 1);
}

/// A killed node whose `t-0` has the acknowledged record "kept", and whose files are all on disk.
async fn killed_after_first_write() -> (Node, SimulatedDisk) {
    let (node, disk, _) = simulated(&[]);
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", "kept").await;
    let killed = disk.restarted();
    run.stop().await;
    killed.write_back_all();
    (node, killed)
}

fn read(node: &Node, disk: &SimulatedDisk, name: &str) -> Option<Vec<u8>> {
    disk.read(&node.path().join("t-0").join(name)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_completes_whatever_a_power_failure_has_left_of_the_directory() {
    let (mut node, whole) = killed_after_first_write().await;
    let directory = node.path().join("t-0");
    // Each file is whole, empty or missing. The last case has no directory at all.
    for case in 0..=27 {
        let disk = whole.copy();
        for (name, state) in FILES.into_iter().zip([case % 3, case / 3 % 3, case / 9]) {
            match state {
                1 => drop(disk.open(&directory.join(name), OpenMode::CreateOrTruncate).unwrap()),
                2 => disk.remove_file(&directory.join(name)).unwrap(),
                3 => disk.remove_dir_all(&directory).unwrap(),
                _ => {}
            }
        }
        disk.write_back_all();
        let disk = disk.crashed(case);
        change_disk(&mut node, &disk);
        let run = node.start();
        assert_eq!(values(&run, "t", 0).await, ["kept"], "case {case}");
        let again = disk.crashed(case);
        run.stop().await;
        for name in FILES {
            assert_eq!(read(&node, &again, name), read(&node, &whole, name), "case {case}: {name}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_is_removed_without_a_power_failure_stays_offline() {
    // Without the journal, it is as if the kill had come before the first commit.
    for keeps_journal in [true, false] {
        let node = Node::new();
        node.faults.has_boot_id.store(true, Ordering::SeqCst);
        let run = node.start();
        run.create("t", 1, &[]);
        run.send_value("t", "lost").await;
        run.crash().await;
        std::fs::remove_dir_all(node.path().join("t-0")).unwrap();
        for name in node.names(JOURNAL).iter().filter(|_| !keeps_journal) {
            std::fs::remove_file(node.path().join(name)).unwrap();
        }
        let scratch = tempfile::tempdir().unwrap();
        let archive = scratch.path().join("a.tar.zst").display().to_string();
        command(&node, &["backup", &archive, "--data-dir"]).await.unwrap_err();
        let run = node.start();
        assert_eq!(send_to_each(&run, "t", &["new".to_owned()]).await, [false]);
        assert_eq!(run.broker.partitions.missing_logs().len(), 1, "repair can reset it");
        run.delete("t");
        run.stop().await;
    }
}

/// As a snapshot does that is mounted on the same host.
#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_loses_a_new_log_without_a_reboot_gets_it_back_from_the_journal() {
    let node = Node::new();
    node.faults.has_boot_id.store(true, Ordering::SeqCst);
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", "kept").await;
    run.crash().await;
    std::fs::remove_dir_all(node.path().join("t-0")).unwrap();
    std::fs::write(node.path().join("highwater-new-logs"), "").unwrap();
    let run = node.start();
    assert_eq!(values(&run, "t", 0).await, ["kept"]);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_directory_stays_offline_while_the_manifest_lists_its_predecessor() {
    let (mut node, disk, clock) = simulated(&[]);
    disk.enable_boot_ids();
    node.faults.has_boot_id.store(true, Ordering::SeqCst);
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", &"v".repeat(100_000)).await;
    run.delete("t");
    // The directory goes after a delay, and its entry with the next checkpoint.
    for _ in 0..3 {
        clock.advance_ms(60_000);
        run.broker.background.run_due_jobs();
    }
    run.create("t", 1, &[]);
    run.send_value("t", "lost").await;
    let killed = disk.restarted();
    run.stop().await;
    let manifest = killed.read(&node.path().join("highwater-partition-manifest")).unwrap().unwrap();
    let manifest = String::from_utf8(manifest).unwrap();
    let entries = manifest.lines().filter(|line| line.starts_with("1 ") && line.contains(" t 0 "));
    assert_eq!(entries.count(), 1, "only the predecessor is listed");

    killed.remove_dir_all(&node.path().join("t-0")).unwrap();
    change_disk(&mut node, &killed);
    node.faults.has_boot_id.store(true, Ordering::SeqCst);
    let run = node.start();
    assert_eq!(send_to_each(&run, "t", &["new".to_owned()]).await, [false]);
    assert_eq!(run.broker.partitions.missing_logs().len(), 1);
    run.delete("t");
    run.stop().await;
}

/// Each of these commands replays the journal more than once.
#[tokio::test(flavor = "multi_thread")]
async fn no_command_recreates_a_removed_log_from_the_journal() {
    for removed in ["t-0", "t-0/00000000000000000000.log"] {
        let node = Node::new();
        node.faults.has_boot_id.store(true, Ordering::SeqCst);
        let run = node.start();
        run.create("t", 1, &[]);
        run.send_value("t", "lost").await;
        run.crash().await;
        let path = node.path().join(removed);
        std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path)).unwrap();
        command(&node, &["check"]).await.unwrap_err();
        command(&node, &["repair", "--recreate", "--execute"]).await.unwrap();
        let run = node.start();
        let next_offset = run.send_value("t", "new").await;
        assert!(
            next_offset > Offset::new(1),
            "{removed}: an offset that was acknowledged may be assigned again"
        );
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_damage_to_the_list_of_new_logs_costs_a_record() {
    let (mut node, disk, _) = simulated(&[]);
    disk.enable_boot_ids();
    node.faults.has_boot_id.store(true, Ordering::SeqCst);
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", "kept").await;
    let killed = disk.restarted();
    run.stop().await;
    for damage in DAMAGES {
        let disk = killed.copy();
        damage.inflict(&disk, &node.path().join("highwater-new-logs"));
        change_disk(&mut node, &disk);
        node.faults.has_boot_id.store(true, Ordering::SeqCst);
        let run = node.start();
        assert_eq!(values(&run, "t", 0).await, ["kept"], "{damage:?}");
        run.create("later", 1, &[]);
        run.send_value("later", "accepted").await;
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_sync_of_its_own_files_lists_a_new_log_in_the_manifest() {
    for cause in ["checkpoint", "large batch", "shutdown"] {
        let (node, disk, clock) = simulated(&[]);
        let is_listed = || {
            let manifest = node.path().join("highwater-partition-manifest");
            let bytes = disk.crashed(0).read(&manifest).unwrap().unwrap_or_default();
            String::from_utf8(bytes).unwrap().contains(" t 0 ")
        };
        let run = node.start();
        run.create("t", 1, &[]);
        run.send_value("t", "small").await;
        assert!(!is_listed());
        match cause {
            "checkpoint" => {
                clock.advance_ms(60_000);
                run.broker.background.run_due_jobs();
            }
            "large batch" => drop(run.send_value("t", &"v".repeat(100_000)).await),
            _ => {}
        }
        assert!(is_listed() || cause == "shutdown", "{cause}");
        run.stop().await;
        assert!(is_listed(), "{cause}");
    }
}

/// Returns the disk at the moment when the metadata has a successor of `t`, and no log has changed.
async fn recreate_in_metadata_only(
    node: &Node,
    disk: &SimulatedDisk,
    run: BrokerRun,
) -> SimulatedDisk {
    let before_removal = disk.restarted();
    let topic = TopicRef::Name(TopicName::new("t").unwrap());
    only(run.broker.metadata.delete_topics(vec![topic])).unwrap();
    run.create("t", 1, &[]);
    let segment = node.path().join("__cluster_metadata-0/00000000000000000000.log");
    let metadata = disk.read(&segment).unwrap().unwrap();
    run.stop().await;
    let file = before_removal.open(&segment, OpenMode::CreateOrTruncate).unwrap();
    file.write_all_at(&metadata, 0).unwrap();
    file.sync().unwrap();
    before_removal
}

#[tokio::test(flavor = "multi_thread")]
async fn the_records_of_a_deleted_topic_never_appear_in_its_successor() {
    let (mut node, disk, _) = simulated(&[]);
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", "deleted").await;
    let before_removal = recreate_in_metadata_only(&node, &disk, run).await;
    // The power also fails before the directory's identity is written.
    let identity = node.path().join("t-0/partition.metadata");
    before_removal.open(&identity, OpenMode::CreateOrTruncate).unwrap();
    before_removal.write_back_all();

    change_disk(&mut node, &before_removal.crashed(0));
    let run = node.start();
    run.send_value("t", "new").await;
    assert_eq!(values(&run, "t", 0).await, ["new"]);
    run.stop().await;
    assert!(node.names("t-0.").iter().any(|name| name.ends_with("-stray")));
}

/// Checkpoint entries have no topic id, so the manifest must tell whose they are.
#[tokio::test(flavor = "multi_thread")]
async fn the_log_start_offset_of_a_deleted_topic_does_not_take_its_successor_offline() {
    let (mut node, disk, _) = simulated(&[]);
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", "deleted").await;
    run.send_value("t", "deleted with the topic").await;
    let delete = DeleteRecords { partition: run.find("t", 0), before: Offset::new(1) };
    only(run.broker.data_plane.delete_records(vec![delete], LONG_TIMEOUT).finish().await).unwrap();
    let before_removal = recreate_in_metadata_only(&node, &disk, run).await;

    for seed in 0..8 {
        change_disk(&mut node, &before_removal.crashed(seed));
        let run = node.start();
        run.send_value("t", "new").await;
        assert_eq!(values(&run, "t", 0).await, ["new"], "seed {seed}");
        run.stop().await;
    }
}

/// Replay could not recreate the log from the second batch alone.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_journaled_after_a_large_first_batch_until_the_directory_is_synced() {
    for is_deferred in [false, true] {
        let (mut node, disk, _) = simulated(&[]);
        let run = node.start();
        run.create("t", 1, &[]);
        let (mut first_sync, wait) = Gate::closed();
        let set_exhausted = |is_exhausted| {
            let faults = Arc::clone(&node.faults);
            move || faults.no_descriptor_for_directory_sync.store(is_exhausted, Ordering::SeqCst)
        };
        let exhaust = set_exhausted(is_deferred);
        node.faults.before_directory_sync("t-0", move || {
            wait();
            exhaust();
        });
        node.faults.before_directory_sync("t-0", set_exhausted(false));
        let sent = ["v".repeat(100_000), "the second batch".to_owned()];
        let produce = |value: &String| {
            let records = batch(&[(value.as_bytes(), BEGIN.get())], None);
            tokio::spawn(run.produce("t", 0, Acks::All, &records).finish())
        };
        let large = produce(&sent[0]);
        first_sync.reached().await;
        let small = produce(&sent[1]);
        first_sync.release();
        for response in [large, small] {
            only(response.await.unwrap()).unwrap();
        }
        assert!(!is_journaled(&node, &sent[1]), "deferred: {is_deferred}");
        let crashed = disk.crashed(0);
        run.stop().await;

        change_disk(&mut node, &crashed);
        let run = node.start();
        assert!(values(&run, "t", 0).await == sent, "deferred: {is_deferred}");
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_replay_cannot_recreate_is_offline_until_it_can() {
    let (mut node, disk) = killed_after_first_write().await;
    disk.remove_dir_all(&node.path().join("t-0")).unwrap();
    disk.deny(&node.path().join("t-0/partition.metadata"));
    change_disk(&mut node, &disk);
    let run = node.start();
    assert_eq!(run.read("t", 0, 0).await.unwrap_err(), FetchError::Storage, "not served empty");
    assert!(run.broker.health.is_offline("t-0"));
    run.stop().await;

    disk.deny(Path::new("/nothing"));
    let run = node.start();
    assert_eq!(values(&run, "t", 0).await, ["kept"]);
    run.stop().await;
}
