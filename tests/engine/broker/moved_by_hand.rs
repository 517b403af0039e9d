//! A partition directory that an operator has moved to another log directory.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use highwater::broker::DeleteRecords;
use highwater::cli::CommandLine;
use highwater::env::{Disk, FileSystem};
use highwater::types::Offset;

use crate::support::broker::{Node, only};

const LOG_STARTS: &str = "log-start-offset-checkpoint";

/// Whether the broker was stopped cleanly, and whether the new directory has a checkpoint. One that
/// has not been written to has none until a minute has passed.
const CASES: [(bool, bool); 3] = [(true, true), (false, true), (false, false)];

/// Deletes two of three records, and moves their partition.
async fn moved(is_clean: bool, has_checkpoint: bool) -> Node {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[]);
    for value in ["a", "b", "c"] {
        run.send_value("t", value).await;
    }
    let request = DeleteRecords { partition: run.find("t", 0), before: Offset::new(2) };
    let deleted = run.broker.delete_records(vec![request], Duration::from_secs(60));
    only(deleted.finish().await).unwrap();
    if is_clean {
        run.stop().await
    } else {
        run.crash().await
    }
    let checkpoint = move_partition(&node).with_file_name(LOG_STARTS);
    fs::write(&checkpoint, "0\n0\n").unwrap();
    if !has_checkpoint {
        fs::remove_file(checkpoint).unwrap();
    }
    node
}

/// Returns the new path.
fn move_partition(node: &Node) -> PathBuf {
    let mut places: Vec<_> = node.paths().iter().map(|root| root.join("t-0")).collect();
    places.sort_by_key(|place| !place.exists());
    fs::rename(&places[0], &places[1]).unwrap();
    places.remove(1)
}

async fn assert_starts_at_2(node: &Node, case: (bool, bool)) {
    // The first start removes the entries of the previous directory.
    node.start().crash().await;
    let run = node.start();
    assert_eq!(run.values("t", 0, 2).await, [(2, "c".to_owned())]);
    let partition = run.broker.partitions.open_partitions().remove(0);
    assert_eq!(partition.offsets().view.log_start, Offset::new(2), "{case:?}");
    drop(partition);
    run.stop().await;
}

/// Three records, each in a segment of its own.
async fn written(is_clean: bool) -> Node {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[("internal.segment.bytes", "100")]);
    for value in ["a", "b", "c"] {
        run.send_value("t", value).await;
    }
    if is_clean {
        run.stop().await
    } else {
        run.crash().await
    }
    node
}

async fn run_on(words: &[&str], roots: &[PathBuf]) -> Result<(), String> {
    let mut line = [&["highwater"], words].concat();
    for root in roots {
        line.extend((words[0] != "check").then_some("--data-dir"));
        line.push(root.to_str().unwrap());
    }
    let command = CommandLine::try_parse_from(&line).unwrap().command.unwrap();
    let run = move || command.run(&mut Vec::new()).map_err(|error| error.to_string());
    tokio::task::spawn_blocking(run).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_stay_deleted() {
    for case in CASES {
        assert_starts_at_2(&moved(case.0, case.1).await, case).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_stay_deleted_in_a_backup_from_before_the_next_start() {
    for case in CASES {
        let node = moved(case.0, case.1).await;
        let work = tempfile::tempdir().unwrap();
        let archive = work.path().join("backup.tar.zst");
        let archive = archive.to_str().unwrap();
        run_on(&["backup", archive, "--strict"], &node.paths()).await.unwrap();
        let restored = Node::with_directories(2);
        run_on(&["restore", archive], &restored.paths()).await.unwrap();
        assert_starts_at_2(&restored, case).await;
        assert_starts_at_2(&node, case).await;
    }
}

/// A power cut is imitated by emptying a segment that was never synced.
#[tokio::test(flavor = "multi_thread")]
async fn the_journal_of_the_previous_directory_restores_its_records() {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", "a").await;
    run.send_value("t", "b").await;
    run.crash().await;
    fs::write(move_partition(&node).join(format!("{:020}.log", 0)), []).unwrap();
    let work = tempfile::tempdir().unwrap();
    let archive = work.path().join("backup.tar.zst");
    let refusal = run_on(&["backup", archive.to_str().unwrap()], &node.paths()).await.unwrap_err();
    assert!(refusal.contains("only in the write-ahead journal"), "{refusal}");
    let run = node.start();
    assert_eq!(run.values("t", 0, 0).await, [(0, "a".to_owned()), (1, "b".to_owned())]);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_that_is_lost_in_the_move_is_reported() {
    for (is_clean, lost) in [(true, 0), (true, 2), (false, 0)] {
        let node = written(is_clean).await;
        let segment = move_partition(&node).join(format!("{lost:020}.log"));
        // The file system of these brokers has no boot id.
        let mark = format!("highwater-boot 1 {}\n", Disk.boot_id().unwrap());
        node.paths().iter().for_each(|root| fs::write(root.join(".lock"), &mark).unwrap());
        run_on(&["check"], &node.paths()).await.unwrap();
        let bytes = fs::read(&segment).unwrap();
        fs::remove_file(&segment).unwrap();
        assert!(run_on(&["check"], &node.paths()).await.is_err(), "{is_clean} {lost}");
        fs::write(segment, bytes).unwrap();
        let run = node.start();
        assert_eq!(run.values("t", 0, 2).await, [(2, "c".to_owned())]);
        run.stop().await;
    }
}
