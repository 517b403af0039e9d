//! A partition directory that an operator has moved to another log directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::DeleteRecords;
use highwater_cli::CommandLine;
use highwater_env::{Disk, FileSystem, ManualClock};
use highwater_types::{Offset, Timestamp, TransactionResult, TransactionVersion};
use tempfile::TempDir;

use super::reconciliation::{committed, wait_until};
use crate::support::broker::{BrokerRun, Node, now, only};
use crate::support::transactions::{Producer, describe};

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
    let deleted = run.broker.data_plane.delete_records(vec![request], Duration::from_secs(60));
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
        let moved_at =
            jiff::Timestamp::from_millisecond(node.clock.wall().get()).unwrap().to_string();
        let work = tempfile::tempdir().unwrap();
        let archive = work.path().join("backup.tar.zst");
        let archive = archive.to_str().unwrap();
        run_on(&["backup", archive, "--strict"], &node.paths()).await.unwrap();
        for words in [&["restore", archive][..], &["restore", archive, "--at", &moved_at]] {
            let restored = Node::with_directories(2);
            run_on(words, &restored.paths()).await.unwrap();
            assert_starts_at_2(&restored, case).await;
        }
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

/// Creates `t` in the second directory.
fn create_in_second(run: &BrokerRun) {
    run.create("first", 1, &[]);
    run.create("t", 1, &[]);
}

/// Ends a run with two records in `t`, and takes its directory away. Returns where that is now.
async fn end_and_unmount(node: &Node, is_clean: bool) -> TempDir {
    let run = node.start();
    create_in_second(&run);
    run.send_value("first", "x").await;
    run.send_value("t", "a").await;
    run.stop().await;
    // Both directories then have a record of the partition.
    for _ in 0..2 {
        move_partition(node);
        let run = node.start();
        assert_eq!(run.values("t", 0, 0).await.len(), 1);
        run.stop().await;
    }
    let run = node.start();
    run.send_value("t", "b").await;
    if is_clean {
        run.stop().await
    } else {
        run.crash().await
    }
    let previous = &node.paths()[1];
    let away = tempfile::tempdir_in(previous.parent().unwrap()).unwrap();
    fs::rename(previous, away.path()).unwrap();
    away
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_log_waits_for_its_previous_directory_or_for_consent() {
    let cases = [(false, 0, false), (true, 0, false), (false, 2, false), (false, 1, true)];
    for (is_clean, runs_without_it, is_lost) in cases {
        let mut node = Node::with_directories(2);
        let away = end_and_unmount(&node, is_clean).await;
        for _ in 0..runs_without_it {
            node.start().stop().await;
        }
        let [first, previous] = node.paths().try_into().unwrap();
        fs::rename(away.path().join("t-0"), first.join("t-0")).unwrap();
        let metadata = first.join("t-0/partition.metadata");
        let intact = fs::read(&metadata).unwrap();
        fs::remove_file(&metadata).unwrap();
        assert!(node.try_start().is_err(), "without partition.metadata");
        fs::write(&metadata, "damaged").unwrap();
        assert!(node.try_start().is_err(), "with a damaged partition.metadata");
        fs::write(&metadata, intact).unwrap();
        let refusal = node.try_start().err().expect("a refusal").to_string();
        if is_lost {
            give_up(&mut node, &refusal);
        } else {
            drop(fs::remove_dir_all(&previous));
            fs::rename(away.path(), previous).unwrap();
        }
        let run = node.start();
        assert_eq!(run.values("t", 0, 0).await, [(0, "a".to_owned()), (1, "b".to_owned())]);
        run.stop().await;
    }
}

pub fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy_directory(&entry.path(), &target),
            false => _ = fs::copy(entry.path(), target).unwrap(),
        }
    }
}

/// Leaves two records in `t`, and returns a copy of its log directory that has only the first.
async fn with_outdated_copy(node: &Node) -> TempDir {
    node.directories.skip_verification();
    let run = node.start();
    create_in_second(&run);
    run.send_value("first", "x").await;
    run.send_value("t", "a").await;
    run.stop().await;
    let copy = tempfile::tempdir().unwrap();
    copy_directory(&node.paths()[1], copy.path());
    let run = node.start();
    run.send_value("t", "b").await;
    run.crash().await;
    copy
}

fn give_up(node: &mut Node, refusal: &str) -> String {
    let (_, ids) = refusal.split_once("highwater.lost.directory.ids=").expect(refusal);
    node.set(&[("highwater.lost.directory.ids", ids)]);
    format!("highwater.lost.directory.ids={ids}")
}

/// Which file cannot be used decides in which phase of the startup the directory fails.
#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_copy_is_not_served_whenever_the_assigned_directory_fails() {
    let mut refusals = 0;
    for number in 0.. {
        let node = Node::with_directories(2);
        let copy = with_outdated_copy(&node).await;
        let [first, second] = node.paths().try_into().unwrap();
        copy_directory(&copy.path().join("t-0"), &first.join("t-0"));
        let entries = fs::read_dir(&second).unwrap().map(|entry| entry.unwrap().path());
        let mut files = Vec::from_iter(entries.filter(|path| path.is_file()));
        files.sort();
        let Some(file) = files.get(number) else { break };
        fs::remove_file(file).unwrap();
        fs::create_dir(file).unwrap();
        let Ok(run) = node.try_start() else {
            refusals += 1;
            continue;
        };
        let served = run.broker.partitions.stored_logs(&run.broker.env.files);
        assert!(served.iter().all(|log| log.path != first.join("t-0")), "{}", file.display());
        run.crash().await;
    }
    assert!(refusals > 2, "{refusals}");
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_of_two_displaced_copies_is_chosen() {
    let node = Node::with_directories(3);
    let copy = with_outdated_copy(&node).await;
    let [first, second, third] = node.paths().try_into().unwrap();
    copy_directory(&copy.path().join("t-0"), &first.join("t-0"));
    fs::rename(second.join("t-0"), third.join("t-0")).unwrap();
    let refusal = node.try_start().err().expect("a refusal").to_string();
    assert!(refusal.contains("a copy of the same partition"), "{refusal}");
    fs::remove_dir_all(first.join("t-0")).unwrap();
    let run = node.start();
    assert_eq!(run.values("t", 0, 0).await.len(), 2);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_has_lost_its_id_gets_it_back() {
    let node = Node::with_directories(2);
    with_outdated_copy(&node).await;
    let path = node.paths()[1].join("meta.properties");
    let intact = fs::read_to_string(&path).unwrap();
    let (id, rest): (Vec<_>, Vec<_>) =
        intact.lines().partition(|line| line.starts_with("directory.id"));
    fs::write(&path, "damaged").unwrap();
    node.start().stop().await;
    fs::write(&path, rest.join("\n")).unwrap();
    let run = node.start();
    assert_eq!(run.values("t", 0, 0).await.len(), 2);
    run.stop().await;
    assert!(fs::read_to_string(&path).unwrap().contains(id[0]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_disk_is_given_up_for_good() {
    let mut node = Node::with_directories(2);
    let copy = with_outdated_copy(&node).await;
    let run = node.start();
    run.create("unwritten", 4, &[]);
    run.stop().await;
    let before = jiff::Timestamp::from_millisecond(node.clock.wall().get()).unwrap().to_string();
    let old_disk = node.directories.replace_last(tempfile::tempdir().unwrap());
    node.start().stop().await;
    copy_directory(&copy.path().join("t-0"), &node.paths()[1].join("t-0"));
    let work = tempfile::tempdir().unwrap();
    let archive = work.path().join("backup.tar.zst");
    let backup = ["backup", archive.to_str().unwrap(), "--strict"];
    let missing = run_on(&backup, &node.paths()).await.unwrap_err().to_string();
    assert!(missing.contains("unwritten-"), "{missing}");
    run_on(&[&backup[..], &["--incomplete"]].concat(), &node.paths()).await.unwrap_err();
    let contents = zstd::decode_all(&fs::read(&archive).unwrap()[..]).unwrap();
    let contents = String::from_utf8_lossy(&contents);
    let (_, problems) = contents.rsplit_once("\"problems\"").unwrap();
    assert!(problems.split(']').next().unwrap().contains("t-0"), "the outdated copy: {problems}");
    fs::remove_file(&archive).unwrap();

    let refusal = node.try_start().err().expect("a refusal").to_string();
    let setting = give_up(&mut node, &refusal);
    run_on(&["repair", "--recreate", "--execute", "--set", &setting], &node.paths()).await.unwrap();
    node.start().stop().await;
    node.settings = Node::new().settings.clone();
    let run = node.start();
    assert_eq!(run.send_value("t", "c").await, Offset::new(100_000_001));
    assert_eq!(run.values("t", 0, 2).await, [(100_000_001, "c".to_owned())], "after the lost b");
    for partition in 0..4 {
        assert_eq!(run.values("unwritten", partition, 0).await, []);
    }
    assert_eq!(run.broker.health.problems(), []);
    run.stop().await;

    run_on(&backup, &node.paths()).await.unwrap();
    let restored = Node::with_directories(2);
    run_on(&["restore", backup[1], "--at", &before], &restored.paths()).await.unwrap();
    let run = restored.start();
    assert_eq!(run.values("t", 0, 0).await[0], (0, "a".to_owned()));
    run.stop().await;

    let _replacement = node.directories.replace_last(old_disk);
    assert!(node.try_start().is_err(), "the old disk has an outdated log");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_copy_of_the_coordinators_log_gives_out_no_epoch_again() {
    let mut node = Node::with_directories(2);
    node.directories.skip_verification();
    node.set(&[("transaction.state.log.num.partitions", "1")]);
    let run = node.start();
    run.create("first", 1, &[]);
    Producer::init(&run, "x", TransactionVersion::V1).await;
    run.stop().await;
    let [first, second] = node.paths().try_into().unwrap();
    let copy = tempfile::tempdir().unwrap();
    copy_directory(&second.join("__transaction_state-0"), copy.path());
    let run = node.start();
    let lost = Producer::init(&run, "x", TransactionVersion::V1).await.identity;
    run.stop().await;

    node.directories.replace_last(tempfile::tempdir().unwrap());
    copy_directory(copy.path(), &first.join("__transaction_state-0"));
    let refusal = node.try_start().err().expect("a refusal").to_string();
    give_up(&mut node, &refusal);
    node.start().crash().await;
    node.settings = Node::new().settings.clone();
    node.set(&[("transaction.state.log.num.partitions", "1")]);
    let run = node.start();
    assert_ne!(Producer::init(&run, "x", TransactionVersion::V1).await.identity.id, lost.id);
    run.stop().await;
}

/// In version 1 both transactions have the same epoch. The later one times out during the outage.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_at_the_end_of_a_copy_does_not_get_the_outcome_of_the_next() {
    for version in [TransactionVersion::V1, TransactionVersion::V2] {
        let clock = Arc::new(ManualClock::with_timers(Timestamp::new(now())));
        let mut node =
            Node { clock: Arc::<ManualClock>::clone(&clock), ..Node::with_directories(2) };
        node.directories.skip_verification();
        node.set(&[("transaction.state.log.num.partitions", "1")]);
        let run = node.start();
        let mut producer = Producer::init(&run, "x", version).await;
        run.create("t", 1, &[("internal.segment.bytes", "100")]);
        producer.transact(&run, &clock, TransactionResult::Abort).await;
        // Each record has a segment of its own.
        for value in ["a", "b", "c"] {
            run.send_value("t", value).await;
        }
        producer.begin(&run, &clock).await;
        let [first, second] = node.paths().try_into().unwrap();
        let copy = tempfile::tempdir().unwrap();
        copy_directory(&second.join("t-0"), copy.path());
        clock.advance_ms(1_000);
        producer.end(&run, TransactionResult::Commit).await;
        wait_until(async || !describe(&run, "x").await.state.is_ending()).await;
        producer.begin(&run, &clock).await;
        run.stop().await;

        clock.advance_ms(3_600_000);
        node.directories.replace_last(tempfile::tempdir().unwrap());
        copy_directory(copy.path(), &first.join("t-0"));
        let refusal = node.try_start().err().expect("a refusal").to_string();
        give_up(&mut node, &refusal);
        let run = node.start();
        assert_eq!(committed(&run).await, [2, 3, 4, 5], "{version:?}");
        run.stop().await;
    }
}

/// The directory of the deleted topic's log was away, and still has that log and its checkpoints.
#[tokio::test(flavor = "multi_thread")]
async fn a_moved_log_inherits_nothing_from_a_deleted_topic_of_its_name() {
    for replaces_old_log in [true, false] {
        let node = Node::with_directories(3);
        let run = node.start();
        create_in_second(&run);
        run.send_value("first", "x").await;
        for value in ["a", "b", "c"] {
            run.send_value("t", value).await;
        }
        let request = DeleteRecords { partition: run.find("t", 0), before: Offset::new(2) };
        let deleted = run.broker.data_plane.delete_records(vec![request], Duration::from_secs(60));
        only(deleted.finish().await).unwrap();
        run.stop().await;

        let [first, second, third] = node.paths().try_into().unwrap();
        let away = tempfile::tempdir_in(second.parent().unwrap()).unwrap();
        fs::rename(&second, away.path()).unwrap();
        fs::write(&second, []).unwrap();
        let run = node.start();
        run.delete("t");
        run.create("t", 1, &[]);
        run.send_value("t", "new").await;
        run.stop().await;
        fs::remove_file(&second).unwrap();
        fs::rename(away.path(), &second).unwrap();

        let mut places = [first.join("t-0"), third.join("t-0")];
        places.sort_by_key(|place| !place.exists());
        if replaces_old_log {
            places[1] = second.join("t-0");
            fs::remove_dir_all(&places[1]).unwrap();
        }
        fs::rename(&places[0], &places[1]).unwrap();
        for _ in 0..2 {
            let run = node.start();
            assert_eq!(run.values("t", 0, 0).await, [(0, "new".to_owned())], "{replaces_old_log}");
            run.stop().await;
        }
        let entries = fs::read_dir(&second).unwrap().map(|entry| entry.unwrap().path());
        let strays =
            Vec::from_iter(entries.filter(|path| path.to_str().unwrap().ends_with("-stray")));
        assert_eq!(strays.len(), usize::from(!replaces_old_log));
        strays.iter().for_each(|stray| fs::remove_dir_all(stray).unwrap());
    }
}
