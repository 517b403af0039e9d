//! The commands for stopped nodes, and other brokers, on a directory that has a journal. A power
//! cut is imitated on the real file system by emptying a segment that was never synced.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_cli::CommandLine;
use highwater_env::{Disk, FileSystem};

use super::{JOURNAL, values};
use crate::support::broker::Node;

const SENT: [&str; 2] = ["first", "second"];

async fn killed() -> Node {
    let node = Node::new();
    node.create_synced_logs(&["t"], 1).await;
    let run = node.start();
    for value in SENT {
        run.send_value("t", value).await;
    }
    run.crash().await;
    node
}

fn segment(node: &Node) -> PathBuf {
    node.path().join("t-0/00000000000000000000.log")
}

async fn after_power_cut() -> Node {
    let node = killed().await;
    fs::write(segment(&node), []).unwrap();
    node
}

/// Runs a command with the log directory as its last argument.
pub(super) async fn command(node: &Node, words: &[&str]) -> Result<String, String> {
    let line = [&["highwater"], words, &[node.path().to_str().unwrap()]].concat();
    let command = CommandLine::try_parse_from(&line).unwrap().command.unwrap();
    let run = move || {
        let mut output = Vec::new();
        command.run_on_disk(Arc::new(Disk), &mut output).map_err(|error| error.to_string())?;
        Ok(String::from_utf8(output).unwrap())
    };
    tokio::task::spawn_blocking(run).await.unwrap()
}

/// The file system of these brokers has no boot id.
pub(super) fn set_boot_mark(node: &Node) {
    let mark = format!("highwater-boot 1 {}\n", Disk.boot_id().unwrap());
    fs::write(node.path().join(".lock"), mark).unwrap();
}

async fn served(node: &Node) -> Vec<String> {
    let run = node.start();
    let found = values(&run, "t", 0).await;
    run.stop().await;
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn check_says_that_highwater_must_start_first_only_after_a_power_cut() {
    let report = command(&killed().await, &["check"]).await.unwrap();
    assert!(!report.contains("must start first"), "{report}");

    let node = after_power_cut().await;
    let report = command(&node, &["check"]).await.unwrap();
    assert!(report.contains("Highwater must start first: 2 batches"), "{report}");
    assert!(report.contains(" 2 offsets "), "{report}");
    let report = command(&node, &["check", "--json"]).await.unwrap();
    assert!(report.contains("\"batchesOnlyInJournal\": 2"), "{report}");
    assert_eq!(fs::read(segment(&node)).unwrap(), [0; 0], "nothing was changed");

    assert_eq!(served(&node).await, SENT);
    assert!(!command(&node, &["check"]).await.unwrap().contains("must start first"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_refused_while_batches_are_only_in_the_journal() {
    let archives = tempfile::tempdir().unwrap();
    let archive = |name| archives.path().join(name).display().to_string();
    command(&killed().await, &["backup", &archive("killed"), "--data-dir"]).await.unwrap();

    let node = after_power_cut().await;
    let archive = archive("power-cut");
    let error = command(&node, &["backup", &archive, "--data-dir"]).await.unwrap_err();
    assert!(error.contains("start the broker once"), "{error}");
    // A starting broker holds the lock while it replays the journal.
    let lock = Disk.lock(&node.path().join(".lock")).unwrap();
    assert_eq!(command(&node, &["backup", &archive, "--data-dir"]).await, Err(error));
    drop(lock);
    served(&node).await;
    command(&node, &["backup", &archive, "--data-dir"]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gap_before_journaled_batches_is_damage_unless_the_machine_has_rebooted() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[]);
    run.send_value("t", "lost").await;
    run.stop().await;
    let run = node.start();
    run.send_value("t", "journaled").await;
    run.crash().await;
    set_boot_mark(&node);
    fs::write(segment(&node), []).unwrap();

    let archives = tempfile::tempdir().unwrap();
    let archive = archives.path().join("backup").display().to_string();
    let error = command(&node, &["backup", &archive, "--data-dir"]).await.unwrap_err();
    assert!(error.contains("a segment of t-0 has lost batches"), "{error}");
    assert!(command(&node, &["check"]).await.is_err());
    command(&node, &["repair", "--drop-damaged", "--execute"]).await.unwrap();
    assert_eq!(served(&node).await, ["journaled"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_replays_the_journal_before_it_looks_for_damage() {
    let node = killed().await;
    let mut bytes = fs::read(segment(&node)).unwrap();
    bytes[..70].fill(0);
    fs::write(segment(&node), &bytes).unwrap();
    assert!(command(&node, &["repair"]).await.unwrap().contains("No damage"));
    assert_eq!(fs::read(segment(&node)).unwrap(), bytes, "a dry run changes nothing");
    command(&node, &["repair", "--truncate", "--execute"]).await.unwrap();
    assert_eq!(served(&node).await, SENT);
}

/// Kafka, or a release without the journal, ignores the files and leaves them in place.
#[tokio::test(flavor = "multi_thread")]
async fn a_journal_is_not_replayed_after_another_broker_has_used_the_logs() {
    let node = after_power_cut().await;
    let names = node.names(JOURNAL);
    let rename = |from: &str, to: &str| fs::rename(node.path().join(from), node.path().join(to));
    names.iter().for_each(|name| rename(name, &format!("hidden-{name}")).unwrap());
    node.start().crash().await;
    names.iter().for_each(|name| rename(&format!("hidden-{name}"), name).unwrap());
    assert_eq!(served(&node).await, [""; 0]);
    assert_eq!(node.names(JOURNAL), [""; 0]);
    assert_eq!(node.names("highwater-cut."), ["highwater-cut.highwater-journal.0.0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_log_gets_none_of_the_held_batches() {
    let node = after_power_cut().await;
    fs::remove_dir_all(node.path().join("t-0")).unwrap();
    node.start().stop().await;
    assert_eq!(node.names("highwater-journal.held.").len(), 1);
    let repair = ["repair", "--recreate", "--execute", "-p", "t-0", "--next-offset", "0"];
    let report = command(&node, &repair).await.unwrap();
    assert!(report.contains("/highwater-cut.highwater-journal.held."), "{report}");
    assert_eq!(served(&node).await, [""; 0]);
    assert_eq!(node.names("highwater-cut.highwater-journal.held.").len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_restored_without_its_held_batches_needs_a_repair() {
    let node = after_power_cut().await;
    let scratch = tempfile::tempdir().unwrap();
    let log = node.path().join("t-0");
    fs::rename(&log, scratch.path().join("t-0")).unwrap();
    node.start().stop().await;
    fs::rename(scratch.path().join("t-0"), &log).unwrap();
    // Beside a running broker, a backup does not read the journal.
    let lock = Disk.lock(&node.path().join(".lock")).unwrap();
    set_boot_mark(&node);
    let archive = scratch.path().join("a.tar.zst").display().to_string();
    command(&node, &["backup", &archive, "--incomplete", "--data-dir"]).await.unwrap();
    drop(lock);
    let restored = Node::new();
    command(&restored, &["restore", &archive, "--incomplete", "--data-dir"]).await.unwrap();
    let report = command(&restored, &["repair", "--recreate", "--execute"]).await.unwrap();
    assert!(report.contains("the next record gets offset 100000001"), "{report}");
    assert_eq!(served(&restored).await, [""; 0]);
    assert_eq!(served(&node).await, SENT);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_linked_partition_directory_does_not_use_the_journal() {
    let node = killed().await;
    let elsewhere = tempfile::tempdir().unwrap();
    served(&node).await;
    let link = node.path().join("t-0");
    let target = elsewhere.path().join("t-0");
    fs::rename(&link, &target).unwrap();
    std::os::unix::fs::symlink(&target, &link).unwrap();
    let run = node.start();
    run.send_value("t", "third").await;
    assert_eq!(node.names(JOURNAL), [""; 0]);
    run.stop().await;
    fs::remove_file(&link).unwrap();
    fs::rename(&target, &link).unwrap();
}

/// The journal has one block for each of three records, and the segment has none of them.
async fn after_reboot() -> Node {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[]);
    for value in ["a", "b", "c"] {
        run.send_value("t", value).await;
    }
    run.crash().await;
    fs::write(segment(&node), []).unwrap();
    node
}

/// Flips a bit of the journal, or removes it.
fn damage_journal(node: &Node, position: Option<usize>) {
    let path = node.path().join("highwater-journal.0");
    let Some(position) = position else { return fs::remove_file(path).unwrap() };
    let mut bytes = fs::read(&path).unwrap();
    bytes[position] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_journal_is_kept_until_a_repair_restores_the_rest() {
    let cases: [(_, &[&str]); 4] = [
        (Some(35), &["b", "c"]),
        (Some(100), &["b", "c"]),
        (Some(4096 + 100), &["a", "c"]),
        (None, &[]),
    ];
    for (position, kept) in cases {
        let node = after_reboot().await;
        damage_journal(&node, position);
        let refusal = node.try_start().err().expect("startup fails").to_string();
        assert!(refusal.contains("highwater repair"), "{refusal}");
        command(&node, &["check"]).await.unwrap_err();
        let plan = command(&node, &["repair"]).await.unwrap();
        assert!(plan.contains("the journal cannot be replayed"), "{plan}");
        assert!(kept.is_empty() || plan.contains("the next record gets offset 3"), "{plan}");
        assert!(node.try_start().is_err(), "a dry run changes nothing");

        command(&node, &["repair", "--drop-damaged", "--execute"]).await.unwrap();
        assert_eq!(node.names("highwater-cut.highwater-journal").len(), position.iter().len());
        assert_eq!(served(&node).await, kept, "{position:?}");
        command(&node, &["check"]).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_journal_is_kept_until_a_repair_restores_the_rest() {
    let cases: [(_, &[&str]); 3] = [(100, &[]), (4096, &["a"]), (2 * 4096 + 100, &["a", "b"])];
    for (len, kept) in cases {
        let node = after_reboot().await;
        let path = node.path().join("highwater-journal.0");
        fs::File::options().write(true).open(path).unwrap().set_len(len).unwrap();
        let refusal = node.try_start().err().expect("startup fails").to_string();
        assert!(refusal.contains("highwater-journal.0 is truncated"), "{refusal}");
        command(&node, &["check"]).await.unwrap_err();
        command(&node, &["repair", "--drop-damaged", "--execute"]).await.unwrap();
        assert_eq!(served(&node).await, kept, "{len}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_to_the_journal_costs_nothing_without_a_reboot() {
    for position in [Some(35), None] {
        let node = killed().await;
        damage_journal(&node, position);
        set_boot_mark(&node);
        let report = command(&node, &["check"]).await.unwrap();
        assert!(report.contains(" 2 offsets "), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_finds_a_wrong_leader_epoch_and_repair_corrects_it_without_loss() {
    let node = killed().await;
    assert_eq!(served(&node).await, SENT);
    let intact = fs::read(segment(&node)).unwrap();
    let mut flipped = intact.clone();
    flipped[15] ^= 64;
    fs::write(segment(&node), flipped).unwrap();
    command(&node, &["check"]).await.unwrap_err();
    let report = command(&node, &["repair", "--drop-damaged", "--execute"]).await.unwrap();
    assert!(report.contains("--drop-damaged loses nothing"), "{report}");
    assert_eq!(fs::read(segment(&node)).unwrap(), intact);
    assert_eq!(served(&node).await, SENT);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newest_segment_that_is_removed_after_a_kill_is_damage() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[("internal.segment.bytes", "100")]);
    for value in SENT {
        run.send_value("t", value).await;
    }
    run.crash().await;
    fs::remove_file(node.path().join("t-0/00000000000000000001.log")).unwrap();
    set_boot_mark(&node);
    assert!(command(&node, &["check"]).await.is_err());
    let repair = ["repair", "--drop-damaged", "--execute", "-p", "t-0", "--next-offset", "50"];
    command(&node, &repair).await.unwrap();
    let run = node.start();
    assert_eq!(run.send_value("t", "next").await.get(), 50);
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_finds_an_oldest_segment_that_is_removed_after_a_kill_in_the_first_run() {
    let node = Node::new();
    node.directories.skip_verification();
    let run = node.start();
    run.create("t", 1, &[("internal.segment.bytes", "100")]);
    for value in SENT {
        run.send_value("t", value).await;
    }
    run.crash().await;
    set_boot_mark(&node);
    command(&node, &["check"]).await.unwrap();
    fs::remove_file(segment(&node)).unwrap();
    command(&node, &["check"]).await.unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_strict_backup_fails_for_every_lost_segment_that_check_finds() {
    for is_killed in [false, true] {
        for lost in [None, Some(0), Some(1), Some(2)] {
            let node = Node::new();
            node.directories.skip_verification();
            let run = node.start();
            run.create("t", 1, &[("internal.segment.bytes", "100")]);
            for value in ["first", "second", "third"] {
                run.send_value("t", value).await;
            }
            if is_killed {
                run.crash().await;
                set_boot_mark(&node);
            } else {
                run.stop().await;
            }
            if let Some(base) = lost {
                fs::remove_file(node.path().join(format!("t-0/{base:020}.log"))).unwrap();
            }
            let scratch = tempfile::tempdir().unwrap();
            let archive = scratch.path().join("a.tar.zst");
            let backup = ["backup", archive.to_str().unwrap(), "--strict", "--data-dir"];
            for words in [&["check"][..], &backup[..]] {
                let result = command(&node, words).await;
                assert_eq!(result.is_err(), lost.is_some(), "{is_killed} {lost:?}: {result:?}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_strict_backup_does_not_take_retention_for_a_loss() {
    for delay_ms in ["0", "3600000"] {
        let node = Node::new();
        let run = node.start();
        let configs = [
            ("internal.segment.bytes", "100"),
            ("retention.bytes", "1"),
            ("file.delete.delay.ms", delay_ms),
        ];
        run.create("t", 1, &configs);
        for value in SENT {
            run.send_value("t", value).await;
        }
        run.broker.run_expiration();
        run.crash().await;
        assert!(!segment(&node).exists());
        set_boot_mark(&node);
        let scratch = tempfile::tempdir().unwrap();
        let archive = scratch.path().join("a.tar.zst");
        let backup = ["backup", archive.to_str().unwrap(), "--strict", "--data-dir"];
        command(&node, &backup).await.unwrap();
    }
}
