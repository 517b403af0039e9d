//! Recovery with corruption, failed syncs and resource exhaustion. It may truncate only torn tails.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use highwater_config::TopicSettings;
use highwater_env::{FileSystem, OpenMode};
use highwater_log::{Log, OpenError, OpenLog, StartMode};
use highwater_records::scan::scan;
use highwater_types::{LeaderEpoch, Offset};

use super::failed_rolls::add_reserve;
use crate::support::batches::{Sender, batch, checked, marker, one};
use crate::support::logs::{NOW, env, open, open_args, read_all};
use crate::support::simulated_disk::{DiskOp, Fault, SimulatedDisk};
use crate::support::strict_check::{Closed, check};

const DIRECTORY: &str = "/data/t-0";
/// The log has three segments of four batches.
const LOG_END_OFFSET: Offset = Offset::new(12);
const EMFILE: i32 = 24;

fn batch_bytes() -> usize {
    one(600, NOW.get()).len()
}

fn args(disk: &SimulatedDisk, start: StartMode) -> OpenLog {
    let segment_bytes = 4 * batch_bytes() as i32;
    let settings = TopicSettings { segment_bytes, ..TopicSettings::default() };
    OpenLog { start, ..open_args(&disk.env(1), Path::new(DIRECTORY), settings) }
}

fn killed(recovery_point: i64) -> StartMode {
    StartMode::Unclean { recovery_point: Offset::new(recovery_point) }
}

fn segment(base: i64) -> PathBuf {
    format!("{DIRECTORY}/{base:020}.log").into()
}

fn append(log: &mut Log, bytes: &[u8]) {
    log.append(&checked(bytes), LeaderEpoch::new(0), NOW).unwrap();
}

fn synced_log() -> (SimulatedDisk, Log) {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk, StartMode::Clean));
    (0..LOG_END_OFFSET.get()).for_each(|_| append(&mut log, &one(600, NOW.get())));
    log.sync().unwrap();
    (disk, log)
}

fn change(disk: &SimulatedDisk, path: &Path, edit: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = disk.read(path).unwrap().unwrap();
    edit(&mut bytes);
    let file = disk.open(path, OpenMode::CreateOrTruncate).unwrap();
    file.write_all_at(&bytes, 0).unwrap();
    file.sync().unwrap();
}

fn segments(disk: &SimulatedDisk) -> [Option<Vec<u8>>; 3] {
    [0, 4, 8].map(|base| disk.read(&segment(base)).unwrap())
}

#[track_caller]
fn assert_refused(disk: &SimulatedDisk, start: StartMode) {
    let before = segments(disk);
    let error = Log::open(args(disk, start)).expect_err("the log is damaged");
    assert!(matches!(error, OpenError::Damaged { .. }), "{error}");
    assert!(error.to_string().contains("highwater repair"), "{error}");
    assert!(segments(disk) == before);
}

#[test]
fn a_flipped_bit_never_truncates_later_batches() {
    let (intact, _) = synced_log();
    // Inside a sealed segment, at its end, and inside the active one.
    for (base, number) in [(0, 1), (0, 3), (8, 0), (8, 2)] {
        for at in (0..70).chain([300, batch_bytes() - 1]) {
            let disk = intact.copy();
            change(&disk, &segment(base), |log| log[number * batch_bytes() + at] ^= 1 << (at % 8));
            let before = segments(&disk);
            match Log::open(args(&disk, killed(0))) {
                Ok(log) => assert_eq!(log.view().log_end, LOG_END_OFFSET, "{base} {number} {at}"),
                // Only damage to a batch header takes the log offline.
                Err(OpenError::Damaged { .. }) if at < 27 => {}
                Err(error) => panic!("{base} {number} {at}: {error}"),
            }
            assert!(segments(&disk) == before, "{base} {number} {at}");
        }
    }
}

#[test]
fn a_damaged_leader_epoch_of_a_batch_moves_the_end_of_no_epoch() {
    let (intact, mut log) = synced_log();
    for _ in 0..3 {
        log.append(&checked(&one(600, NOW.get())), LeaderEpoch::new(1), NOW).unwrap();
    }
    log.sync().unwrap();
    // The bytes 12 to 15 of a batch are its epoch. The current one is 5.
    for (base, at, flip) in [(8, 12, 0x40), (8, 15, 0x02), (12, 12, 0x40)] {
        let disk = intact.copy();
        change(&disk, &segment(base), |log| log[batch_bytes() + at] ^= flip);
        let args = OpenLog { leader_epoch: Some(LeaderEpoch::new(5)), ..args(&disk, killed(0)) };
        let log = open(&args);
        let view = log.view();
        let ends = [0, 1].map(|epoch| view.end_of_epoch(LeaderEpoch::new(epoch)).unwrap().1.get());
        assert_eq!(ends, [12, 15], "{base} {at}");
    }
}

#[test]
fn a_hole_is_truncated_above_the_recovery_point_and_refused_below_it() {
    let (disk, _) = synced_log();
    change(&disk, &segment(8), |log| log[1024..1536].fill(0));
    assert_refused(&disk, killed(LOG_END_OFFSET.get()));
    assert_eq!(open(&args(&disk, killed(9))).view().log_end, Offset::new(9));
}

#[test]
fn a_damaged_marker_is_not_served() {
    let (disk, mut log) = synced_log();
    let sender = Sender { id: 10, epoch: 0, sequence: 0, transactional: true };
    append(&mut log, &batch(&[(b"aborted", NOW.get())], Some(sender)));
    append(&mut log, &marker(10, 0, false, NOW.get()));
    let marker_end = disk.read(&segment(12)).unwrap().unwrap().len();
    append(&mut log, &one(10, NOW.get()));
    // Flip the bit that distinguishes an abort from a commit.
    change(&disk, &segment(12), |log| log[marker_end - 9] ^= 1);
    assert_refused(&disk, killed(0));
}

#[test]
fn a_damaged_length_near_the_end_is_not_truncated_after_a_clean_shutdown() {
    let (intact, mut log) = synced_log();
    log.close().unwrap();
    for (number, at) in [(2, 9), (2, 11), (2, 16), (3, 9), (3, 11), (3, 16)] {
        let disk = intact.copy();
        change(&disk, &segment(8), |log| log[number * batch_bytes() + at] ^= 0x10);
        assert_refused(&disk, StartMode::Clean);
    }
}

#[test]
fn a_missing_middle_segment_is_an_error_and_the_others_are_kept() {
    let (disk, mut log) = synced_log();
    log.close().unwrap();
    disk.remove_file(&segment(4)).unwrap();
    for start in [StartMode::Clean, killed(0), killed(LOG_END_OFFSET.get())] {
        assert_refused(&disk, start);
    }
}

#[test]
fn trailing_garbage_in_a_sealed_segment_loses_no_batch() {
    let (disk, log) = synced_log();
    let intact = read_all(log.view(), Offset::ZERO);
    change(&disk, &segment(0), |log| log.extend([0xab; 100]));
    assert!(read_all(open(&args(&disk, killed(0))).view(), Offset::ZERO) == intact);
}

#[test]
fn pages_left_in_the_cache_by_a_failed_sync_are_not_recovered() {
    let (disk, mut log) = synced_log();
    append(&mut log, &one(600, NOW.get()));
    log.sync().unwrap();
    append(&mut log, &one(600, NOW.get()));
    disk.fail_next_sync(&segment(12));
    // Simulate a process that dies before it can evict the unsynced pages.
    assert!(log.take_sync_work().unwrap().files.iter().any(|file| file.sync().is_err()));
    let disk = disk.restarted();
    let mut log = open(&args(&disk, killed(0)));
    assert_eq!(log.view().log_end, LOG_END_OFFSET.plus(1));
    append(&mut log, &one(50, NOW.get()));
    log.close().unwrap();
    check(&disk.crashed(1), Path::new(DIRECTORY), Closed::Yes, Offset::ZERO);
}

#[test]
fn a_torn_tail_of_a_topic_with_the_longest_name_is_saved_and_truncated() {
    let root = tempfile::TempDir::new().unwrap();
    let directory = root.path().join(format!("{}-12345", "t".repeat(249)));
    std::fs::create_dir(&directory).unwrap();
    let intact = one(100, NOW.get());
    let args = open_args(&env(), &directory, TopicSettings::default());
    for copies in 1..=2 {
        let torn = [&intact[..], &intact[..80]].concat();
        std::fs::write(directory.join(format!("{:020}.log", 0)), torn).unwrap();
        assert_eq!(open(&OpenLog { start: killed(0), ..args.clone() }).view().log_end.get(), 1);
        assert_eq!(std::fs::read_dir(root.path()).unwrap().count(), 1 + copies);
    }
}

#[test]
fn recovery_releases_preallocated_space() {
    let root = tempfile::TempDir::new().unwrap();
    let args = open_args(&env(), &root.path().join("t-0"), TopicSettings::default());
    let mut log = open(&args);
    (0..22).for_each(|_| append(&mut log, &one(60_000, NOW.get())));
    drop(log);
    let excess = || {
        let file = std::fs::metadata(args.directory.join(format!("{:020}.log", 0))).unwrap();
        (file.blocks() * 512).saturating_sub(file.len())
    };
    assert!(excess() > 64 << 10, "nothing was preallocated");
    open(&OpenLog { start: killed(0), ..args.clone() });
    assert!(excess() < 16 << 10, "{} bytes", excess());
}

/// A log without indexes that has an aborted transaction in both a sealed and the active segment.
fn killed_with_aborts() -> SimulatedDisk {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk, StartMode::Clean));
    for sequence in 0..2 {
        let sender = Sender { id: 10, epoch: 0, sequence, transactional: true };
        (0..3).for_each(|_| append(&mut log, &one(600, NOW.get())));
        append(&mut log, &batch(&[(b"aborted", NOW.get())], Some(sender)));
        append(&mut log, &marker(10, 0, false, NOW.get()));
    }
    let is_derived =
        |file: &PathBuf| file.extension().is_some_and(|e| e != "log" && e != "metadata");
    disk.all_files().into_iter().filter(is_derived).for_each(|f| disk.remove_file(&f).unwrap());
    disk
}

#[track_caller]
fn assert_intact(log: &Log) {
    let view = log.view();
    assert_eq!(scan(&read_all(view, Offset::ZERO)).count(), 10);
    let aborted = view.aborted_between(Offset::ZERO, view.log_end).unwrap();
    assert_eq!(aborted.iter().map(|one| one.first_offset.get()).collect::<Vec<_>>(), [3, 8]);
}

#[test]
fn recovery_on_a_full_disk_serves_from_memory_and_leaves_nothing_half_written() {
    let intact = killed_with_aborts();
    for free in (0..260).step_by(4) {
        let disk = intact.copy();
        disk.set_capacity(disk.used_bytes() + free);
        let mut log = open(&args(&disk, killed(0)));
        log.sync().unwrap();
        assert_intact(&log);
        assert_intact(&open(&args(&disk.crashed(free as u64), killed(10))));
        disk.set_capacity(usize::MAX);
        log.close().unwrap();
        assert_intact(&open(&args(&disk, StartMode::Clean)));
    }
}

#[test]
fn retention_can_delete_the_active_segment_on_a_full_disk() {
    let disk = killed_with_aborts();
    add_reserve(&disk);
    disk.set_capacity(disk.used_bytes());
    let mut log = open(&args(&disk, killed(0)));
    let keeps_nothing =
        TopicSettings { retention_bytes: 0, file_delete_delay_ms: 0, ..TopicSettings::default() };
    log.set_settings(keeps_nothing.into());
    while log.apply_retention(NOW, Offset::new(10)).unwrap().more_after_sync {
        log.sync().unwrap();
    }
    log.take_removal(NOW).run().unwrap();
    assert_eq!(log.view().log_start, Offset::new(10));
    append(&mut log, &one(600, NOW.get()));
}

#[test]
fn recovery_can_be_retried_after_emfile() {
    let intact = killed_with_aborts();
    for after in 0.. {
        let disk = intact.copy();
        disk.inject_fault(Some(Fault { op: DiskOp::Open, after, persistent: true, errno: EMFILE }));
        let opened = Log::open(args(&disk, killed(0))).map(drop);
        assert!(matches!(opened, Ok(()) | Err(OpenError::Io { .. })), "{after}: {opened:?}");
        let fault_fired = disk.count(DiskOp::Open) > after;
        disk.inject_fault(None);
        assert_intact(&open(&args(&disk, killed(0))));
        if !fault_fired {
            break;
        }
    }
}
