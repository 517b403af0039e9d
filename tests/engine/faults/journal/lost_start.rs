//! After a crash, the loss of the oldest segments takes the partition offline, and their deletion
//! does not.

use std::path::PathBuf;

use highwater_env::FileSystem;

use super::{change_disk, segment, simulated};
use crate::support::broker::{BrokerRun, Node};
use crate::support::simulated_disk::SimulatedDisk;

const CHECKPOINT_INTERVAL_MS: i64 = 60_000;

/// Starts a broker whose topic `t` has four segments of one record each.
async fn filled(node: &Node, file_delete_delay_ms: &str) -> BrokerRun {
    let run = node.start();
    let configs = [
        ("internal.segment.bytes", "100"),
        ("retention.ms", "-1"),
        ("file.delete.delay.ms", file_delete_delay_ms),
    ];
    run.create("t", 1, &configs);
    for value in ["a", "b", "c", "d"] {
        run.send_value("t", value).await;
    }
    run
}

fn expire(run: &BrokerRun) {
    run.broker.run_expiration();
    run.broker.background.run_due_jobs();
}

/// Makes retention delete the first two segments, since each has about 70 bytes.
fn limit_size(run: &BrokerRun, file_delete_delay_ms: &str) {
    run.configure(
        "t",
        &[("retention.bytes", "100"), ("file.delete.delay.ms", file_delete_delay_ms)],
    );
}

/// Starts on `disk`, opens the log and kills the broker. Returns whether it has reported a loss.
async fn reports_loss(node: &mut Node, disk: &SimulatedDisk) -> bool {
    change_disk(node, disk);
    let run = node.start();
    let is_offline = run.read("t", 0, 3).await.is_err();
    if is_offline {
        let reason = run.broker.health.problems().pop().unwrap().1;
        assert!(reason.contains("the oldest segments"), "{reason}");
    } else {
        assert_eq!(run.values("t", 0, 3).await, [(3, "d".to_owned())]);
    }
    run.crash().await;
    is_offline
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oldest_segment_that_is_removed_after_a_crash_is_reported() {
    for has_retention_run in [false, true] {
        let (mut node, disk, clock) = simulated(&[]);
        let run = filled(&node, "3600000").await;
        let mut oldest = segment(&node, "t");
        if has_retention_run {
            // The `.deleted` files of offsets 0 and 1 remain, and must not explain the loss of 2.
            limit_size(&run, "3600000");
            expire(&run);
            oldest.set_file_name("00000000000000000002.log");
        }
        clock.advance_ms(CHECKPOINT_INTERVAL_MS);
        run.broker.background.run_due_jobs();
        disk.write_back_all();
        let crashed = disk.crashed(0);
        run.crash().await;
        crashed.remove_file(&oldest).unwrap();
        assert!(reports_loss(&mut node, &crashed).await, "{has_retention_run}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_crash_during_retention_is_taken_for_a_loss() {
    for is_full in [false, true] {
        for changes in 0.. {
            let (mut node, disk, clock) = simulated(&[]);
            let run = filled(&node, "0").await;
            clock.advance_ms(CHECKPOINT_INTERVAL_MS);
            run.broker.background.run_due_jobs();
            limit_size(&run, "0");
            disk.write_back_all();
            if is_full {
                disk.set_capacity(disk.used_bytes());
            }
            disk.cut_power_at(changes);
            expire(&run);
            let is_oldest =
                |file: &PathBuf| file.to_str().unwrap().contains("t-0/00000000000000000000.log");
            assert!(!disk.all_files().iter().any(is_oldest), "retention frees the space");
            let is_last = disk.has_power();
            let killed = disk.after_kill().unwrap_or_else(|| disk.restarted());
            let cut = disk.after_power_cut(changes as u64).unwrap_or_else(|| disk.crashed(1));
            run.crash().await;
            for crashed in [killed, cut] {
                crashed.set_capacity(usize::MAX);
                // The first startup removes the `.deleted` files, and crashes too.
                for _ in 0..2 {
                    assert!(!reports_loss(&mut node, &crashed).await, "{is_full}, {changes}");
                }
            }
            if is_last {
                break;
            }
        }
    }
}
