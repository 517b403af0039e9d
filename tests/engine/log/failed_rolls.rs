//! Segment rolls that fail, or omit files, for lack of disk space.

use std::path::Path;

use highwater::config::TopicSettings;
use highwater::env::{FileSystem, OpenMode};
use highwater::log::{AppendError, Log, OpenLog, StartMode};
use highwater::types::{LeaderEpoch, Offset};

use crate::support::batches::{Sender, batch, checked, one};
use crate::support::logs::{NOW, open, open_args, read_all};
use crate::support::simulated_disk::{DiskOp, Fault, SimulatedDisk};

const ENOSPC: i32 = 28;

fn args(disk: &SimulatedDisk, start: StartMode) -> OpenLog {
    let settings = TopicSettings {
        segment_bytes: 2_000,
        retention_bytes: 0,
        file_delete_delay_ms: 0,
        ..TopicSettings::default()
    };
    OpenLog { start, ..open_args(&disk.env(1), Path::new("/data/t-0"), settings) }
}

fn append(log: &mut Log, bytes: &[u8]) -> Result<(), AppendError> {
    log.append(&checked(bytes), LeaderEpoch::new(0), NOW).map(drop)
}

/// Fails each write of `roll` in turn, appends a batch that would fit into the old segment, and
/// requires the same records after a clean shutdown and after a power cut.
fn sweep(roll: fn(&mut Log)) {
    for after in 0.. {
        let disk = SimulatedDisk::new();
        let mut log = open(&args(&disk, StartMode::Clean));
        append(&mut log, &one(1_000, NOW.get())).unwrap();
        log.sync().unwrap();
        let fault = Fault { op: DiskOp::Change, after, persistent: false, errno: ENOSPC };
        disk.inject_fault(Some(fault));
        roll(&mut log);
        let fault_fired = disk.count(DiskOp::Change) > after;
        disk.inject_fault(None);
        append(&mut log, &one(10, NOW.get())).unwrap();
        log.sync().unwrap();
        let expected = read_all(log.view(), Offset::ZERO);

        let killed = disk.copy();
        let mut restarts = vec![];
        for recovery_point in [Offset::ZERO, log.recovery_point()] {
            let start = StartMode::Unclean { recovery_point };
            restarts.push((killed.copy(), start));
            restarts.extend((0..4).map(|seed| (killed.crashed(seed), start)));
        }
        log.close().unwrap();
        restarts.push((disk, StartMode::Clean));
        for (disk, start) in restarts {
            let log = Log::open(args(&disk, start)).unwrap_or_else(|e| panic!("{after}: {e}"));
            assert!(read_all(log.view(), Offset::ZERO) == expected, "{after}, {start:?}");
        }
        if !fault_fired {
            assert!(after > 3, "a roll writes several files");
            break;
        }
    }
}

#[test]
fn appends_after_a_failed_roll_survive_a_restart() {
    sweep(|log| _ = append(log, &one(1_500, NOW.get())));
}

#[test]
fn appends_after_a_failed_roll_for_retention_survive_a_restart() {
    // Without a sync, the pass rolls the segment but does not delete it.
    sweep(|log| _ = log.apply_retention(NOW, Offset::new(1)));
}

#[test]
fn a_producer_snapshot_that_did_not_fit_is_written_before_the_next_append() {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk, StartMode::Clean));
    let sender = Sender { id: 7, epoch: 0, sequence: 0, transactional: false };
    append(&mut log, &batch(&[(&[0; 1_000], NOW.get())], Some(sender))).unwrap();
    log.sync().unwrap();
    disk.set_capacity(disk.used_bytes());
    while log.apply_retention(NOW, Offset::new(1)).unwrap().more_after_sync {
        log.sync().unwrap();
    }
    log.take_removal(NOW).run().unwrap();
    append(&mut log, &one(10, NOW.get())).unwrap();
    log.sync().unwrap();

    let start = StartMode::Unclean { recovery_point: Offset::ZERO };
    let log = open(&args(&disk.crashed(1), start));
    assert_eq!(log.view().log_start, Offset::new(1));
    let producers: Vec<i64> =
        log.active_producers().iter().map(|producer| producer.id.get()).collect();
    assert_eq!(producers, [7]);
}

/// Release 18a26b4 went on appending to the old segment after such a roll.
#[test]
fn an_empty_segment_inside_its_predecessor_is_dropped() {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk, StartMode::Clean));
    for size in [100, 100, 100, 1_900] {
        append(&mut log, &one(size, NOW.get())).unwrap();
    }
    log.sync().unwrap();
    let expected = read_all(log.view(), Offset::ZERO);
    log.close().unwrap();
    for start in [StartMode::Clean, StartMode::Unclean { recovery_point: Offset::ZERO }] {
        let disk = disk.copy();
        let empty = Path::new("/data/t-0/00000000000000000001.log");
        disk.open(empty, OpenMode::CreateNew).unwrap();
        let log = open(&args(&disk, start));
        assert!(read_all(log.view(), Offset::ZERO) == expected, "{start:?}");
        assert!(disk.stat(empty).unwrap().is_none());
    }
}
