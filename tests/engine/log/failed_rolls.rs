//! Segment rolls that fail, or omit files, for lack of disk space.

use std::io;
use std::path::{Path, PathBuf};

use highwater_config::TopicSettings;
use highwater_env::{FileSystem, OpenMode};
use highwater_log::{AppendError, Log, OpenLog, StartMode};
use highwater_types::{LeaderEpoch, Offset};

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

/// Sets disk space aside, as the broker does in each log directory.
pub(super) fn add_reserve(disk: &SimulatedDisk) {
    let file = disk.open(Path::new("/data/highwater-reserve"), OpenMode::CreateNew).unwrap();
    file.write_all_at(&[0; 8192], 0).unwrap();
    file.sync().unwrap();
}

/// Returns a log with one batch of producer 7, on a disk that is full.
fn on_full_disk(disk: &SimulatedDisk) -> Log {
    let mut log = open(&args(disk, StartMode::Clean));
    let sender = Sender { id: 7, epoch: 0, sequence: 0, transactional: false };
    append(&mut log, &batch(&[(&[0; 1_000], NOW.get())], Some(sender))).unwrap();
    log.sync().unwrap();
    disk.set_capacity(disk.used_bytes());
    log
}

fn delete_all(log: &mut Log) -> io::Result<()> {
    while log.apply_retention(NOW, Offset::new(1))?.more_after_sync {
        log.sync()?;
    }
    log.take_removal(NOW).run().map(drop)
}

/// Recovers the log, and requires that it knows the producer.
#[track_caller]
fn recover(disk: &SimulatedDisk) -> Log {
    let log = open(&args(disk, StartMode::Unclean { recovery_point: Offset::ZERO }));
    let producers = log.active_producers();
    assert_eq!(producers.iter().map(|producer| producer.id.get()).collect::<Vec<_>>(), [7]);
    log
}

#[test]
fn a_producer_snapshot_that_did_not_fit_is_written_before_the_next_append() {
    let disk = SimulatedDisk::new();
    let mut log = on_full_disk(&disk);
    delete_all(&mut log).expect_err("the snapshot does not fit");
    disk.set_capacity(usize::MAX);
    append(&mut log, &one(10, NOW.get())).unwrap();
    delete_all(&mut log).unwrap();
    log.sync().unwrap();
    assert_eq!(recover(&disk.crashed(1)).view().log_start, Offset::new(1));
}

#[test]
fn records_stay_while_the_snapshot_of_their_producer_does_not_fit_also_after_a_restart() {
    let disk = SimulatedDisk::new();
    let mut log = on_full_disk(&disk);
    for _ in 0..2 {
        assert_eq!(delete_all(&mut log).unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(log.view().log_start, Offset::ZERO);
        drop(log);
        log = recover(&disk);
    }
}

#[test]
fn a_power_cut_at_any_step_of_retention_on_a_full_disk_forgets_no_producer() {
    for changes in 0.. {
        let disk = SimulatedDisk::new();
        disk.create_dir_all(Path::new("/data")).unwrap();
        add_reserve(&disk);
        let mut log = on_full_disk(&disk);
        disk.cut_power_at(changes);
        delete_all(&mut log).unwrap();
        log.sync().unwrap();
        assert_eq!(log.view().log_start, Offset::new(1));
        for seed in 0..8 {
            recover(&disk.after_power_cut(seed).unwrap_or_else(|| disk.crashed(seed)));
        }
        if disk.after_power_cut(0).is_none() {
            break;
        }
    }
}

#[test]
fn retention_rebuilds_a_lost_snapshot_before_it_deletes_its_batches() {
    let snapshot = |offset: i64| PathBuf::from(format!("/data/t-0/{offset:020}.snapshot"));
    for (missing, corrupt) in [(&[2][..], &[][..]), (&[1, 2], &[]), (&[], &[2]), (&[2], &[1])] {
        let disk = SimulatedDisk::new();
        let mut log = on_full_disk(&disk);
        disk.set_capacity(usize::MAX);
        // Each of these begins a segment.
        for _ in 0..2 {
            append(&mut log, &one(1_500, NOW.get())).unwrap();
        }
        log.sync().unwrap();
        for offset in missing {
            disk.remove_file(&snapshot(*offset)).unwrap();
        }
        for offset in corrupt {
            disk.open(&snapshot(*offset), OpenMode::CreateOrTruncate).unwrap().sync().unwrap();
        }
        assert_eq!(log.apply_retention(NOW, Offset::new(2)).unwrap().segments, 2);
        log.sync().unwrap();
        assert_eq!(recover(&disk.crashed(1)).view().log_start, Offset::new(2));
    }
}

#[test]
fn a_lost_snapshot_is_rebuilt_although_its_batches_are_damaged() {
    let disk = SimulatedDisk::new();
    let mut log = on_full_disk(&disk);
    disk.set_capacity(usize::MAX);
    append(&mut log, &one(1_500, NOW.get())).unwrap();
    log.sync().unwrap();
    disk.remove_file(Path::new("/data/t-0/00000000000000000001.snapshot")).unwrap();
    let segment = disk.open(Path::new("/data/t-0/00000000000000000000.log"), OpenMode::Existing);
    segment.unwrap().write_all_at(&[0xff; 61], 0).unwrap();
    assert_eq!(log.apply_retention(NOW, Offset::new(1)).unwrap().segments, 1);
    log.sync().unwrap();
    assert_eq!(recover(&disk.crashed(1)).view().log_start, Offset::new(1));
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
