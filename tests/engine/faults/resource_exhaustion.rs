//! Disk space or file descriptors run out at any point of the workload and later become available
//! again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_coordinator::groups::GroupCommand;

use super::corruption::committed;
use super::panics;
use super::workload::Machine;
use crate::support::broker::{BrokerRun, LONG_TIMEOUT};
use crate::support::faulty_files::Faults;
use crate::support::group_requests::{call, commit_request, offset_of};
use crate::support::simulated_disk::{DiskOp, Fault};
use crate::support::tier;

#[tokio::test(flavor = "multi_thread")]
async fn the_broker_recovers_from_a_disk_that_fills_at_any_byte() {
    const STEP_BYTES: usize = 23;
    let mut limit = 0;
    loop {
        let mut machine = Machine::new();
        machine.disk.set_capacity(limit);
        let when = format!("full at {limit} bytes");
        let full = run_and_recover(&mut machine, &when, |machine| {
            let full = machine.disk.used_bytes() + 200 > limit;
            machine.disk.set_capacity(usize::MAX);
            full
        });
        if !full.await {
            break;
        }
        limit += STEP_BYTES * tier::short_or_long(43, 1);
    }
    assert!(limit > 2_000, "{limit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_broker_recovers_from_emfile_at_any_open() {
    let mut after = 0;
    loop {
        let mut machine = Machine::new();
        let errno = libc::EMFILE;
        machine.disk.inject_fault(Some(Fault { op: DiskOp::Open, after, persistent: true, errno }));
        let when = format!("no descriptor from file {after} on");
        let hit = run_and_recover(&mut machine, &when, |machine| {
            let hit = machine.disk.count(DiskOp::Open) > after;
            machine.disk.inject_fault(None);
            hit
        });
        if !hit.await {
            break;
        }
        after += tier::sweep_stride();
    }
    assert!(after > 50, "{after}");
}

/// Closing the logs fails with ENOSPC, so the next startup must not treat the shutdown as clean.
#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_on_a_full_disk_is_unclean_and_loses_nothing() {
    let mut machine = Machine::new();
    let run = machine.node.start();
    machine.run_workload(&run).await;
    machine.disk.set_capacity(machine.disk.used_bytes());
    run.stop().await;
    assert!(machine.node.names(".kafka_cleanshutdown").is_empty());
    machine.disk.set_capacity(usize::MAX);
    machine.ledger.check(&machine.node, &machine.clock, "shutdown on a full disk").await;
}

/// With one thread, no task of the broker runs before the disk is full.
#[tokio::test]
async fn a_group_is_not_served_until_there_is_room_to_lower_its_offsets() {
    let mut machine = Machine::new();
    let run = machine.node.start();
    run.create("other", 1, &[("highwater.durability", "os")]);
    run.send_value("other", "kept").await;
    // As if a power failure had taken nine records that the group has read.
    let request = commit_request("g", "other", vec![offset_of(0, 10)]);
    run.group_call("g", GroupCommand::CommitOffsets(call(8, request))).await.unwrap();
    let disk = machine.disk.restarted();
    run.crash().await;

    machine.node.faults = Arc::new(Faults::of(Arc::new(disk)));
    let run = machine.node.start();
    machine.node.faults.full.store(true, Ordering::SeqCst);
    assert_eq!(committed(&run).await, None);
    machine.node.faults.full.store(false, Ordering::SeqCst);
    let served = async {
        loop {
            machine.clock.advance_ms(1_000);
            tokio::task::yield_now().await;
            if let Some(offset) = committed(&run).await {
                return offset;
            }
        }
    };
    assert_eq!(tokio::time::timeout(LONG_TIMEOUT, served).await, Ok(1));
    run.stop().await;
}

/// Runs the workload until a resource runs out, calls `relieve`, and checks that the same broker
/// continues. Returns whether the resource ran out.
async fn run_and_recover(
    machine: &mut Machine,
    when: &str,
    relieve: impl Fn(&Machine) -> bool,
) -> bool {
    let panics = panics::watch();
    let Some(run) = try_start(machine) else {
        relieve(machine);
        machine.ledger.check(&machine.node, &machine.clock, when).await;
        return true;
    };
    machine.run_workload(&run).await;
    let ran_out = relieve(machine);
    assert!(!run.is_offline() && !run.shutdown.is_requested(), "{when}: the broker failed");
    run.create("relief", 1, &[]);
    run.send_value("relief", "there is room again").await;
    run.stop().await;
    assert_eq!(machine.node.names(".kafka_cleanshutdown").len(), 1, "{when}");
    machine.ledger.check(&machine.node, &machine.clock, when).await;
    panics.assert_quiet(when);
    ran_out
}

fn try_start(machine: &Machine) -> Option<BrokerRun> {
    machine.node.try_open().ok()
}
