//! Fails each disk change or read in turn, either once or persistently.

use std::sync::Arc;

use super::panics;
use super::workload::Machine;
use crate::support::faulty_files::Faults;
use crate::support::simulated_disk::{DiskOp, Fault};
use crate::support::tier;

/// After a transient failure the broker must not assume that the write happened.
#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_fails_once_takes_nothing_that_clients_were_told() {
    fail_each(libc::EIO, false, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_fails_for_good_takes_nothing_that_clients_were_told() {
    fail_each(libc::EIO, true, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_becomes_read_only_takes_nothing_that_clients_were_told() {
    fail_each(libc::EROFS, true, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_may_not_be_changed_any_more_takes_nothing_that_clients_were_told() {
    fail_each(libc::EACCES, true, 0).await;
}

/// Fails each change from `first` on. Consecutive persistent failures are similar, so only every
/// second one is tried.
async fn fail_each(errno: i32, lasting: bool, first: usize) {
    let panics = panics::watch();
    let mut after = first;
    loop {
        let mut machine = Machine::new();
        machine.disk.inject_fault(Some(Fault {
            op: DiskOp::Change,
            after,
            persistent: lasting,
            errno,
        }));
        let when = format!("error {errno} at change {after}, persistent: {lasting}");
        if let Ok(life) = machine.node.try_open() {
            machine.live(&life).await;
            life.stop().await;
        }
        if machine.disk.count(DiskOp::Change) <= after {
            break;
        }
        // Discard all unsynced data, including that of failed syncs.
        let left = machine.disk.crashed(after as u64);
        machine.node.faults = Arc::new(Faults::of(Arc::new(left)));
        machine.told.check(&machine.node, &machine.clock, &when).await;
        panics.assert_quiet(&when);
        after += tier::sweep_stride() * if lasting { 2 } else { 1 };
    }
    assert!(after > 150, "{after}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_that_fails_harms_nothing_but_what_it_was_for() {
    let panics = panics::watch();
    let mut machine = Machine::new();
    let life = machine.node.start();
    machine.live(&life).await;
    life.stop().await;
    let mut after = 0;
    loop {
        let errno = libc::EIO;
        let when = format!("read {after} fails");
        let disk = machine.disk.crashed(0);
        machine.node.faults = Arc::new(Faults::of(Arc::new(disk.clone())));
        disk.inject_fault(Some(Fault { op: DiskOp::Read, after, persistent: false, errno }));
        if let Ok(life) = machine.node.try_open() {
            for topic in ["kept", "cut", "expiring", "gone"] {
                let _ = life.read(topic, 0, 4).await;
            }
            life.crash().await;
        }
        let reads = disk.count(DiskOp::Read);
        disk.inject_fault(None);
        machine.told.check(&machine.node, &machine.clock, &when).await;
        panics.assert_quiet(&when);
        if reads <= after {
            break;
        }
        after += tier::sweep_stride();
    }
    assert!(after > 10, "{after}");
}
