//! Fails each disk change or read in turn, either once or persistently.

use std::sync::Arc;

use highwater_coordinator::groups::GroupCommand;

use super::corruption::committed;
use super::panics;
use super::workload::Machine;
use crate::support::broker::Node;
use crate::support::faulty_files::Faults;
use crate::support::group_requests::{call, commit_request, offset_of};
use crate::support::simulated_disk::{DiskOp, Fault, SimulatedDisk};
use crate::support::tier;

/// After a transient failure the broker must not assume that the write happened.
#[tokio::test(flavor = "multi_thread")]
async fn a_transient_write_error_loses_nothing_acknowledged() {
    fail_each(libc::EIO, false, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_persistent_write_error_loses_nothing_acknowledged() {
    fail_each(libc::EIO, true, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_remount_loses_nothing_acknowledged() {
    fail_each(libc::EROFS, true, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn losing_write_permission_loses_nothing_acknowledged() {
    fail_each(libc::EACCES, true, 0).await;
}

/// Fails each change from `first` on. Consecutive persistent failures are similar, so only every
/// second one is tried.
async fn fail_each(errno: i32, persistent: bool, first: usize) {
    let panics = panics::watch();
    let mut after = first;
    loop {
        let mut machine = Machine::new();
        machine.disk.inject_fault(Some(Fault { op: DiskOp::Change, after, persistent, errno }));
        let when = format!("error {errno} at change {after}, persistent: {persistent}");
        if let Ok(run) = machine.node.try_open() {
            machine.run_workload(&run).await;
            run.stop().await;
        }
        if machine.disk.count(DiskOp::Change) <= after {
            break;
        }
        // Discard all unsynced data, including that of failed syncs.
        let left = machine.disk.crashed(after as u64);
        machine.node.faults = Arc::new(Faults::of(Arc::new(left)));
        machine.ledger.check(&machine.node, &machine.clock, &when).await;
        panics.assert_quiet(&when);
        after += tier::sweep_stride() * if persistent { 2 } else { 1 };
    }
    assert!(after > 150, "{after}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_error_causes_no_lasting_damage() {
    let panics = panics::watch();
    let mut machine = Machine::new();
    let run = machine.node.start();
    machine.run_workload(&run).await;
    run.stop().await;
    let mut after = 0;
    loop {
        let errno = libc::EIO;
        let when = format!("read {after} fails");
        let disk = machine.disk.crashed(0);
        machine.node.faults = Arc::new(Faults::of(Arc::new(disk.clone())));
        disk.inject_fault(Some(Fault { op: DiskOp::Read, after, persistent: false, errno }));
        if let Ok(run) = machine.node.try_open() {
            for topic in ["kept", "cut", "expiring", "gone"] {
                let _ = run.read(topic, 0, 4).await;
            }
            run.crash().await;
        }
        let reads = disk.count(DiskOp::Read);
        disk.inject_fault(None);
        machine.ledger.check(&machine.node, &machine.clock, &when).await;
        panics.assert_quiet(&when);
        if reads <= after {
            break;
        }
        after += tier::sweep_stride();
    }
    assert!(after > 10, "{after}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reloaded_coordinator_serves_nothing_that_a_failed_sync_has_left_in_its_log() {
    let disk = SimulatedDisk::new();
    let faults = Arc::new(Faults::of(Arc::new(disk.clone())));
    let mut node = Node { faults, ..Node::with_directories(2) };
    node.directories.skip_verification();
    node.set(&[("highwater.journal.bytes", "0"), ("offsets.topic.num.partitions", "1")]);
    let run = node.start();
    // The coordinator's log goes to the second directory, without which the broker runs on.
    run.create("other", 1, &[]);
    run.send_value("other", "value").await;
    let commit = |offset| {
        let request = commit_request("g", "other", vec![offset_of(0, offset)]);
        run.group_call("g", GroupCommand::CommitOffsets(call(8, request)))
    };
    commit(0).await.unwrap();
    assert_eq!(committed(&run).await, Some(0));
    disk.fail_next_sync(&node.paths()[1].join("__consumer_offsets-0/00000000000000000000.log"));
    commit(1).await.unwrap_err();
    // This append fails, which reloads the shard.
    commit(2).await.unwrap_err();
    assert_eq!(committed(&run).await, None);
    assert!(!run.shutdown.is_requested());
    run.crash().await;
}
