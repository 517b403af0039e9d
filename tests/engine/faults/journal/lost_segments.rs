//! A segment that is lost with all its files keeps its partition offline until a repair.

use std::fs;
use std::path::{Path, PathBuf};

use highwater_broker::Acks;
use highwater_log::{BatchBuilder, BatchTemplate};
use highwater_types::Timestamp;

use super::tools::{command, set_boot_mark};
use crate::support::broker::{BrokerRun, Node, now};
use crate::support::tier;

const VALUES: [&str; 4] = ["a", "b", "c", "d"];
const REPAIR: [&str; 3] = ["repair", "--drop-damaged", "--execute"];
const MANIFEST: &str = "highwater-partition-manifest";

/// Starts a broker whose topic `t` has a segment for each of the `VALUES`.
async fn filled(node: &Node, policy: &str) -> BrokerRun {
    let run = node.start();
    run.create("t", 1, &[("internal.segment.bytes", "100"), ("cleanup.policy", policy)]);
    for value in VALUES {
        assert!(send(&run, value).await);
    }
    run
}

/// Sends a record whose key is its value, and returns whether it was acknowledged.
async fn send(run: &BrokerRun, value: &str) -> bool {
    let mut builder = BatchBuilder::new(BatchTemplate::default());
    builder.append(Timestamp::new(now()), Some(value.as_bytes()), Some(value.as_bytes()));
    run.send("t", 0, Acks::All, &builder.build().unwrap()).await.is_ok()
}

fn without_cleaner() -> Node {
    let mut node = Node::new();
    node.set(&[("log.cleaner.enable", "false")]);
    node.directories.skip_verification();
    node
}

fn segment(node: &Node, base: i64) -> PathBuf {
    node.path().join(format!("t-0/{base:020}.log"))
}

fn remove_with_indexes(segment: &Path) {
    fs::remove_file(segment).unwrap();
    for extension in ["index", "timeindex", "snapshot"].map(|kind| segment.with_extension(kind)) {
        if extension.exists() {
            fs::remove_file(extension).unwrap();
        }
    }
}

async fn assert_offline(node: &Node, case: &str) {
    assert!(command(node, &["check"]).await.is_err(), "{case}");
    let run = node.start();
    assert!(run.read("t", 0, 0).await.is_err(), "{case}");
    assert!(!send(&run, "e").await, "{case}");
    assert!(run.broker.health.is_offline("t-0"), "{case}");
    run.stop().await;
}

async fn assert_repaired_without(node: &Node, lost: i64, case: &str) {
    command(node, &REPAIR).await.expect(case);
    command(node, &["check"]).await.expect(case);
    let run = node.start();
    let kept = (0..).zip(VALUES.map(str::to_owned)).filter(|(offset, _)| *offset != lost);
    // A consumer at offset 0 is in range, whichever segment was lost.
    assert_eq!(run.values("t", 0, 0).await, Vec::from_iter(kept), "{case}");
    assert!(send(&run, "e").await, "{case}");
    let (offset, _) = run.values("t", 0, 0).await.pop().unwrap();
    assert!(offset >= 4, "{case}: offset {offset} is assigned again");
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn any_lost_segment_keeps_its_partition_offline_until_a_repair() {
    let losses = [(0, false), (0, true), (1, true), (1, false), (3, false), (3, true)];
    for (policy, (lost, is_killed)) in tier::pairs(&["delete", "compact"], &losses) {
        let case = format!("{policy}, segment {lost}, killed: {is_killed}");
        let node = without_cleaner();
        let run = filled(&node, policy).await;
        if is_killed {
            run.crash().await;
            set_boot_mark(&node);
        } else {
            run.stop().await;
        }
        remove_with_indexes(&segment(&node, lost));
        let scratch = tempfile::tempdir().unwrap();
        let archive = scratch.path().join("archive");
        let backup = ["backup", archive.to_str().unwrap(), "--strict", "--data-dir"];
        assert!(command(&node, &backup).await.is_err(), "{case}");
        // The first startup must not destroy the evidence.
        assert_offline(&node, &case).await;
        assert_offline(&node, &case).await;
        assert_repaired_without(&node, lost, &case).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_segment_that_has_lost_its_end_keeps_its_partition_offline() {
    let node = without_cleaner();
    filled(&node, "compact").await.stop().await;
    remove_with_indexes(&segment(&node, 2));
    fs::write(segment(&node, 2), []).unwrap();
    assert_offline(&node, "emptied").await;
    assert_repaired_without(&node, 2, "emptied").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_that_is_put_back_needs_no_repair() {
    for lost in [0, 1] {
        let node = without_cleaner();
        filled(&node, "delete").await.stop().await;
        let bytes = fs::read(segment(&node, lost)).unwrap();
        remove_with_indexes(&segment(&node, lost));
        assert_offline(&node, "removed").await;
        fs::write(segment(&node, lost), bytes).unwrap();
        let run = node.start();
        assert_eq!(run.values("t", 0, 0).await.len(), VALUES.len());
        run.stop().await;
        command(&node, &["check"]).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_copy_of_a_log_that_has_lost_its_oldest_segment_is_offline_too() {
    let node = without_cleaner();
    filled(&node, "delete").await.stop().await;
    remove_with_indexes(&segment(&node, 0));
    assert_offline(&node, "the original").await;
    let scratch = tempfile::tempdir().unwrap();
    let archive = scratch.path().join("archive");
    let archive = archive.to_str().unwrap();
    // The archive is kept, whatever the exit code.
    let _ = command(&node, &["backup", archive, "--data-dir"]).await;
    let restored = without_cleaner();
    let _ = command(&restored, &["restore", archive, "--data-dir"]).await;
    assert_offline(&restored, "the copy").await;
    assert_repaired_without(&restored, 0, "the copy").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lists_do_not_count_after_a_broker_that_does_not_keep_them() {
    let node = without_cleaner();
    filled(&node, "compact").await.stop().await;
    // Such a broker registers, leaves the manifest as it is, and may compact a segment away.
    let manifest = fs::read(node.path().join(MANIFEST)).unwrap();
    node.start().stop().await;
    fs::write(node.path().join(MANIFEST), manifest).unwrap();
    remove_with_indexes(&segment(&node, 1));
    command(&node, &["check"]).await.unwrap();
    let run = node.start();
    assert_eq!(run.values("t", 0, 0).await.len(), 3);
    run.stop().await;

    remove_with_indexes(&segment(&node, 2));
    assert_offline(&node, "after the log was opened").await;
}
