//! No reader gets a damaged batch from a file, or skips one.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use highwater_config::{CleanupPolicy, TopicSettings};
use highwater_env::{ByteBudget, FileSystem, OpenMode};
use highwater_log::{BatchQuery, Isolation, Log, LogView, OpenLog, ReadError, is_corrupt_batch};
use highwater_records::scan::scan;
use highwater_types::{LeaderEpoch, Offset};

use crate::support::batches::{batch, checked};
use crate::support::logs::{NOW, bytes_of, limit, open, open_args, read_all};
use crate::support::simulated_disk::{DiskOp, SimulatedDisk};
use crate::support::tier;

const DIRECTORY: &str = "/data/t-0";
/// Each segment has four batches of three records.
const SEGMENT_OFFSETS: i64 = 12;
const LOG_END_OFFSET: Offset = Offset::new(36);

fn three_records() -> Vec<u8> {
    batch(&[(&b"pay 104 euros"[..], NOW.get()); 3], None)
}

fn args(disk: &SimulatedDisk, compact: bool) -> OpenLog {
    let settings = TopicSettings {
        segment_bytes: 4 * three_records().len() as i32,
        cleanup_policy: CleanupPolicy { compact, delete: !compact },
        ..TopicSettings::default()
    };
    open_args(&disk.env(1), Path::new(DIRECTORY), settings)
}

fn segment(base: i64) -> PathBuf {
    format!("{DIRECTORY}/{base:020}.log").into()
}

/// A log with a new leader epoch after every five batches.
fn filled(disk: &SimulatedDisk, compact: bool) -> Log {
    let mut log = open(&args(disk, compact));
    for number in 0..12 {
        log.append(&checked(&three_records()), LeaderEpoch::new(2 + number / 5), NOW).unwrap();
    }
    log.close().unwrap();
    log.drop_tail();
    log
}

fn flip(disk: &SimulatedDisk, path: &Path, position: usize, bit: usize) {
    let byte = disk.read(path).unwrap().unwrap()[position] ^ (1 << bit);
    disk.open(path, OpenMode::Existing).unwrap().write_all_at(&[byte], position as u64).unwrap();
}

#[track_caller]
fn assert_corrupt(error: ReadError) {
    assert!(matches!(&error, ReadError::Io(error) if is_corrupt_batch(error)), "{error}");
}

/// Returns the whole batches that a consumer gets before its first error.
fn consume(view: &LogView, bytes_max: usize) -> Vec<u8> {
    let mut served = Vec::new();
    let mut from = Offset::ZERO;
    loop {
        let bytes = match view.read_files(from, limit(view.log_end, bytes_max)) {
            Ok(slice) => bytes_of(&slice),
            Err(error) => {
                assert_corrupt(error);
                return served;
            }
        };
        let (position, last) = scan(&bytes).last().expect("a batch or an error");
        served.extend(&bytes[..position + last.bytes().len()]);
        from = last.last_offset().plus(1);
    }
}

/// Returns the offset at which a share group gets its first error.
fn acquire(view: &LogView) -> Offset {
    let mut from = Offset::ZERO;
    loop {
        let limit = limit(view.log_end, 1 << 20);
        let isolation = Isolation::ReadUncommitted;
        match view.read_batches(BatchQuery { from, offsets_max: 100, limit, isolation }) {
            Ok(read) => {
                assert!(read.offsets.end > from, "a batch or an error");
                from = read.offsets.end;
            }
            Err(error) => {
                assert_corrupt(error);
                return from;
            }
        }
    }
}

/// Returns the offsets that the broker copies before its first error.
fn copy(view: &LogView) -> Vec<i64> {
    let mut offsets = Vec::new();
    let read =
        view.read_records(Offset::ZERO..view.log_end, &ByteBudget::new(1 << 20), &mut |record| {
            offsets.push(record.offset.get());
            ControlFlow::Continue(())
        });
    assert_corrupt(read.unwrap_err().into());
    offsets
}

#[test]
fn every_flipped_bit_of_a_batch_stops_every_reader_at_that_batch() {
    let size = three_records().len();
    let intact = read_all(filled(&SimulatedDisk::new(), false).view(), Offset::ZERO);
    for (compact, number) in [(false, 0), (false, 5), (false, 7), (false, 11), (true, 6)] {
        for bit in (0..8 * size).step_by(tier::sweep_stride()) {
            let disk = SimulatedDisk::new();
            let log = filled(&disk, compact);
            let base = number as i64 / 4 * SEGMENT_OFFSETS;
            flip(&disk, &segment(base), number % 4 * size + bit / 8, bit % 8);
            let case = format!("bit {bit} of batch {number}");
            let damaged = 3 * number as i64;
            for bytes_max in [size + 70, 1 << 20] {
                assert!(consume(log.view(), bytes_max) == intact[..number * size], "{case}");
            }
            assert_eq!(acquire(log.view()).get(), damaged, "{case}");
            assert_eq!(copy(log.view()), Vec::from_iter(0..damaged), "{case}");
            assert!(log.known_damage().is_some(), "{case}");
        }
    }
}

#[test]
fn a_lowered_last_offset_is_no_gap_for_a_consumer_inside_the_batch() {
    let disk = SimulatedDisk::new();
    let log = filled(&disk, true);
    // The bytes 23 to 26 of a batch are its last offset delta, which is 2.
    flip(&disk, &segment(0), 26, 1);
    let read = log.view().read_files(Offset::new(1), limit(LOG_END_OFFSET, 1 << 20));
    assert_corrupt(read.unwrap_err());
}

#[test]
fn a_segment_that_no_file_names_any_more_is_an_error_and_no_gap() {
    let disk = SimulatedDisk::new();
    let intact = read_all(filled(&disk, false).view(), Offset::ZERO);
    for extension in ["log", "index", "timeindex"] {
        disk.remove_file(&segment(SEGMENT_OFFSETS).with_extension(extension)).unwrap();
    }
    let log = open(&args(&disk, false));
    assert!(consume(log.view(), 1 << 20) == intact[..intact.len() / 3]);
    assert_eq!(acquire(log.view()).get(), SEGMENT_OFFSETS);
    assert_eq!(copy(log.view()), Vec::from_iter(0..SEGMENT_OFFSETS));
}

#[test]
fn a_second_read_does_not_verify_the_batches_again() {
    let disk = SimulatedDisk::new();
    let mut log = open(&open_args(&disk.env(1), Path::new(DIRECTORY), TopicSettings::default()));
    let large = batch(&[(&[7; 100_000][..], NOW.get())], None);
    for _ in 0..20 {
        log.append(&checked(&large), LeaderEpoch::new(0), NOW).unwrap();
    }
    let view = log.view();
    let [first, second] = [(); 2].map(|()| {
        let before = disk.count(DiskOp::Read);
        let slice = view.read_files(Offset::ZERO, limit(view.log_end, 1 << 20)).unwrap();
        assert!(slice.is_in_file() && slice.len == 1 << 20);
        disk.count(DiskOp::Read) - before
    });
    // Both locate the first batch and probe the page cache. Ten batches fill 15 buffers of 64 KiB.
    assert!(first >= second + 15, "{first} and {second} reads");
}

#[test]
fn reading_ahead_verifies_the_next_reads_and_stops_at_damage() {
    let disk = SimulatedDisk::new();
    let mut log = open(&open_args(&disk.env(1), Path::new(DIRECTORY), TopicSettings::default()));
    let large = batch(&[(&[7; 100_000][..], NOW.get())], None);
    for _ in 0..20 {
        log.append(&checked(&large), LeaderEpoch::new(0), NOW).unwrap();
    }
    // This lowers the base offset of the tenth batch from 9 to 1.
    flip(&disk, &segment(0), 9 * large.len() + 7, 3);
    let view = log.view();
    let read = |from| view.read_files(Offset::new(from), limit(view.log_end, 3 * large.len()));
    let before = disk.count(DiskOp::Read);
    let first = read(0).unwrap();
    let with_verification = disk.count(DiskOp::Read) - before;
    view.read_ahead(Offset::ZERO, &first).expect("the rest is not verified").run();
    let before = disk.count(DiskOp::Read);
    assert_eq!(read(3).unwrap().len, 3 * large.len());
    assert!(disk.count(DiskOp::Read) - before + 3 <= with_verification, "no records are read");
    assert_eq!(read(7).unwrap().len, 2 * large.len());
    assert_corrupt(read(9).unwrap_err());
}

#[test]
fn a_batch_that_is_appended_after_a_verified_one_is_checked_against_it() {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk, true));
    let size = three_records().len();
    for _ in 0..2 {
        log.append(&checked(&three_records()), LeaderEpoch::new(0), NOW).unwrap();
    }
    let view = log.view();
    let verified = bytes_of(&view.read_files(Offset::ZERO, limit(view.log_end, 1 << 20)).unwrap());
    log.append(&checked(&three_records()), LeaderEpoch::new(0), NOW).unwrap();
    // This lowers its base offset from 6 to 2.
    flip(&disk, &segment(0), 2 * size + 7, 2);
    assert!(consume(log.view(), 1 << 20) == verified);
}
