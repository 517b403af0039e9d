//! Deleted records leave every file, and Kafka cannot start on a journal that was not replayed.

use highwater_broker::DeleteRecords;
use highwater_env::{FileSystem, ManualClock};
use highwater_storage::JOURNAL_GUARD;
use highwater_types::Offset;

use super::{after_power_cut, change_disk, segment, simulated};
use crate::support::broker::{BrokerRun, LONG_TIMEOUT, Node, only};
use crate::support::simulated_disk::SimulatedDisk;

const SECRET: &str = "diagnosis of alice";
/// The default of both `file.delete.delay.ms` and the interval of checkpoints.
const MINUTE_MS: i64 = 60_000;

fn holders(disk: &SimulatedDisk) -> Vec<String> {
    let mut files = disk.all_files();
    files.retain(|file| {
        let bytes = disk.read(file).unwrap().unwrap_or_default();
        bytes.windows(SECRET.len()).any(|window| window == SECRET.as_bytes())
    });
    files.iter().map(|file| file.display().to_string()).collect()
}

/// Runs the due jobs, and those that wait for their syncs.
async fn settle(run: &BrokerRun) {
    run.broker.background.run_due_jobs();
    // A group commits the journal first, so only the next one proves the end of its other syncs.
    for _ in 0..2 {
        run.send_value("probe", "probe").await;
    }
    run.broker.background.run_due_jobs();
}

async fn trim(run: &BrokerRun) {
    let all = DeleteRecords { partition: run.find("t", 0), before: Offset::NONE };
    only(run.broker.data_plane.delete_records(vec![all], LONG_TIMEOUT).finish().await).unwrap();
}

async fn pass_minute(run: &BrokerRun, clock: &ManualClock) {
    settle(run).await;
    clock.advance_ms(MINUTE_MS);
    settle(run).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_leave_every_file_within_two_minutes() {
    for cause in ["deletion", "trim", "retention"] {
        // The journal's files are so small that both get records.
        let (mut node, disk, clock) = simulated(&[("highwater.journal.bytes", "131072")]);
        let run = node.start();
        run.create("t", 1, &[]);
        run.create("probe", 1, &[]);
        for _ in 0..2 {
            for _ in 0..3 {
                run.send_value("t", &SECRET.repeat(300)).await;
            }
            pass_minute(&run, &clock).await;
        }
        assert_eq!(holders(&disk).len(), 3, "the segment and both files of the journal");
        match cause {
            "deletion" => run.delete("t"),
            "trim" => trim(&run).await,
            _ => {
                run.configure("t", &[("retention.bytes", "0")]);
                run.broker.run_expiration();
            }
        }
        pass_minute(&run, &clock).await;
        pass_minute(&run, &clock).await;
        assert_eq!(holders(&disk), [""; 0], "{cause}");

        let offset = run.send_value("probe", "kept").await.get();
        let crashed = disk.crashed(0);
        run.stop().await;
        change_disk(&mut node, &crashed);
        let run = node.start();
        assert_eq!(run.values("probe", 0, offset).await, [(offset, "kept".to_owned())], "{cause}");
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_does_not_keep_trimmed_records_in_a_log_that_nobody_uses() {
    for has_retention_run in [false, true] {
        let (node, disk, clock) = simulated(&[]);
        let run = node.start();
        run.create("t", 1, &[]);
        run.create("probe", 1, &[]);
        run.send_value("t", SECRET).await;
        trim(&run).await;
        if has_retention_run {
            settle(&run).await;
        }
        run.stop().await;
        let run = node.start();
        run.broker.run_expiration();
        pass_minute(&run, &clock).await;
        assert_eq!(holders(&disk), [""; 0], "{has_retention_run}");
        run.stop().await;
    }
}

fn keeps_kafka_out(node: &Node, disk: &SimulatedDisk) -> bool {
    disk.stat(&node.path().join(JOURNAL_GUARD)).unwrap().is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_keeps_kafka_out_until_every_journaled_batch_is_in_its_segment() {
    let (node, disk) = after_power_cut().await;
    assert!(keeps_kafka_out(&node, &disk));
    disk.deny(&segment(&node, "t"));
    let run = node.start();
    disk.deny("/nothing".as_ref());
    run.stop().await;
    assert!(keeps_kafka_out(&node, &disk), "the batches of one log are held");

    let run = node.start();
    run.send_value("t", "journaled").await;
    run.stop().await;
    assert!(!keeps_kafka_out(&node, &disk));
}
