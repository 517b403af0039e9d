//! Damaged indexes and batch headers after a clean shutdown: reads return correct results or fail,
//! and the indexes are rebuilt. Expected results are derived from the script that wrote the log.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_config::TopicSettings;
use highwater_env::{FileSystem, OpenMode};
use highwater_log::{Log, LogView, OpenLog, ReadError, StartMode, TimeQuery};
use highwater_records::scan::scan;
use highwater_types::{LeaderEpoch, Offset, Timestamp};

use crate::support::batches::{Sender, batch, checked, marker};
use crate::support::consumer::AbortFilter;
use crate::support::logs::{NOW, bytes_of, limit, open, open_args};
use crate::support::simulated_disk::{DiskOp, SimulatedDisk};
use crate::support::tier;

/// One letter per offset: `p` is a plain record, `a` and `b` are transactional records of two
/// producers, `A` and `B` their abort markers, `C` and `D` their commit markers.
const SCRIPT: &str = "paCaApbaaDpAbpaCpBaCaApppaAbbDaApaCp";
const DIRECTORY: &str = "/data/t-0";

/// Three segments of several index entries each.
fn args(disk: &SimulatedDisk) -> OpenLog {
    let settings = TopicSettings {
        segment_bytes: 1_600,
        index_interval_bytes: 200,
        ..TopicSettings::default()
    };
    open_args(&disk.env(1), Path::new(DIRECTORY), settings)
}

/// Timestamps increase, except for a peak in the middle of the first segment.
fn time_of(offset: usize) -> i64 {
    NOW.get() + if offset == 7 { 135 } else { 10 * offset as i64 }
}

fn append(log: &mut Log, letter: char, time: i64) {
    let id = if "aAC".contains(letter) { 1 } else { 2 };
    let known = log.active_producers().into_iter().find(|producer| producer.id.get() == id);
    let sequence = known.map_or(0, |producer| producer.last_sequence + 1);
    let sender = Sender { id, epoch: 0, sequence, transactional: true };
    let bytes = match letter {
        'A'..='D' => marker(id, 0, letter >= 'C', time),
        _ => batch(&[(&[b'v'; 58], time)], (letter != 'p').then_some(sender)),
    };
    log.append(&checked(&bytes), LeaderEpoch::new(0), NOW).unwrap();
}

fn write_log() -> SimulatedDisk {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk));
    SCRIPT.char_indices().for_each(|(offset, letter)| append(&mut log, letter, time_of(offset)));
    log.close().unwrap();
    assert_eq!(files(&disk, "log").len(), 3);
    disk
}

fn files(disk: &SimulatedDisk, kind: &str) -> Vec<PathBuf> {
    let mut all = disk.all_files();
    all.retain(|file| file.extension().is_some_and(|extension| extension == kind));
    all.sort();
    all
}

fn overwrite(disk: &SimulatedDisk, file: &Path, bytes: &[u8]) {
    disk.open(file, OpenMode::CreateOrTruncate).unwrap().write_all_at(bytes, 0).unwrap();
}

/// Returns damaged variants of a file: truncated at each entry, filled with a constant, and with
/// single bits flipped in each byte.
fn damaged_variants(bytes: &[u8], entry_len: usize) -> Vec<Vec<u8>> {
    let truncated = (0..bytes.len()).step_by(entry_len).map(|len| bytes[..len].to_vec());
    let filled = [0, 1, 0x7f, 0xff].map(|byte| vec![byte; bytes.len()]);
    let flipped =
        (0..bytes.len()).flat_map(|at| [(at, at % 3), (at, 3 + at % 5)]).map(|(at, bit)| {
            let mut bytes = bytes.to_vec();
            bytes[at] ^= 1 << bit;
            bytes
        });
    truncated.chain(filled).chain(flipped.step_by(tier::sweep_stride())).collect()
}

/// Runs `check` on a copy of the log for each damaged variant of each file with the extension
/// `kind`.
fn for_each_damage(kind: &str, entry_len: usize, check: impl Fn(&SimulatedDisk, &str)) {
    let disk = write_log();
    for file in files(&disk, kind) {
        for bytes in damaged_variants(&disk.read(&file).unwrap().unwrap(), entry_len) {
            let copy = disk.copy();
            overwrite(&copy, &file, &bytes);
            check(&copy, &format!("{} holds {bytes:?}", file.display()));
        }
    }
}

fn committed_of(script: &str, from: usize) -> Vec<i64> {
    let commits = |at: usize, ends: [char; 2]| script[at..].matches(ends).next() >= Some("C");
    let is_delivered = |&(at, letter): &(usize, char)| match letter {
        'a' => commits(at, ['A', 'C']),
        'b' => commits(at, ['B', 'D']),
        _ => letter == 'p',
    };
    script.char_indices().skip(from).filter(is_delivered).map(|(at, _)| at as i64).collect()
}

/// Returns the offsets delivered to a `read_committed` consumer that fetches 400 bytes at a time.
fn consume(view: &LogView, from: usize) -> Vec<i64> {
    let mut next = Offset::new(from as i64);
    let mut delivered = Vec::new();
    while next < view.log_end {
        let bytes = bytes_of(&view.read_files(next, limit(view.log_end, 400)).unwrap());
        let mut filter = AbortFilter::of(view.aborted_in(next, bytes.len(), view.log_end).unwrap());
        assert!(!bytes.is_empty(), "no progress at {next}");
        for (_, batch) in scan(&bytes) {
            assert_eq!(batch.last_offset(), next);
            delivered.extend(filter.delivers(&batch.header().unwrap()).then_some(next.get()));
            next = next.plus(1);
        }
    }
    delivered
}

fn assert_times(view: &LogView, damage: &str) {
    for time in (NOW.get()..=time_of(SCRIPT.len())).step_by(5) {
        let found = view.offset_at(TimeQuery::At(Timestamp::new(time)), view.log_end).unwrap();
        let first = (0..SCRIPT.len()).find(|offset| time_of(*offset) >= time);
        assert_eq!(found.map(|hit| hit.offset.get() as usize), first, "at {time}: {damage}");
    }
}

#[test]
fn a_damaged_transaction_index_neither_shows_aborted_records_nor_hides_committed_ones() {
    for_each_damage("txnindex", 34, |disk, damage| {
        let log = open(&args(disk));
        for from in [33, 21, 14, 3] {
            assert_eq!(consume(log.view(), from), committed_of(SCRIPT, from), "{from}: {damage}");
        }
        assert_eq!(consume(open(&args(disk)).view(), 0), committed_of(SCRIPT, 0), "{damage}");
    });
}

#[test]
fn a_damaged_offset_index_changes_no_result() {
    for_each_damage("index", 8, |disk, damage| {
        let log = open(&args(disk));
        assert_eq!(consume(log.view(), 0), committed_of(SCRIPT, 0), "{damage}");
        assert_times(log.view(), damage);
    });
}

#[test]
fn a_damaged_time_index_changes_neither_a_search_nor_retention() {
    for_each_damage("timeindex", 12, |disk, damage| {
        assert_times(open(&args(disk)).view(), damage);
        let mut log = open(&args(disk));
        log.set_settings(Arc::new(TopicSettings { retention_ms: 0, ..TopicSettings::default() }));
        let end = log.view().log_end;
        for (now, deleted) in [(time_of(7), 0), (time_of(7) + 1, 1)] {
            let done = log.apply_retention(Timestamp::new(now), end).unwrap();
            assert_eq!(done.segments, deleted, "at {now}: {damage}");
        }
    });
}

#[test]
fn damaged_indexes_are_rebuilt_byte_for_byte() {
    let disk = write_log();
    for (kind, fill) in
        [("index", Some(1)), ("timeindex", None), ("timeindex", Some(0)), ("txnindex", None)]
    {
        for file in files(&disk, kind) {
            let copy = disk.copy();
            let original = disk.read(&file).unwrap().unwrap();
            overwrite(&copy, &file, &fill.map_or(Vec::new(), |byte| vec![byte; original.len()]));
            let mut log = open(&args(&copy));
            consume(log.view(), 0);
            assert_times(log.view(), kind);
            log.close().unwrap();
            assert_eq!(copy.read(&file).unwrap().unwrap(), original, "{}", file.display());
        }
    }
}

#[test]
fn intact_indexes_are_not_rebuilt() {
    let mut log = open(&args(&write_log()));
    consume(log.view(), 0);
    assert_times(log.view(), "none");
    append(&mut log, 'p', NOW.get());
    assert!(!log.has_rebuilt_indexes());
}

#[test]
fn emptying_the_indexes_of_an_open_log_changes_no_result() {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk));
    SCRIPT.char_indices().for_each(|(offset, letter)| append(&mut log, letter, time_of(offset)));
    for kind in ["index", "timeindex", "txnindex"] {
        files(&disk, kind).iter().for_each(|file| overwrite(&disk, file, &[]));
    }
    assert_eq!(consume(log.view(), 0), committed_of(SCRIPT, 0));
    assert_times(log.view(), "all emptied");
}

#[test]
fn a_damaged_transaction_index_is_detected_after_more_aborts_and_a_crash() {
    let disk = write_log();
    overwrite(&disk, files(&disk, "txnindex").last().unwrap(), &[]);
    let mut log = open(&args(&disk));
    "aA".chars().for_each(|letter| append(&mut log, letter, NOW.get()));
    log.sync().unwrap();
    let start = StartMode::Unclean { recovery_point: log.view().log_end };
    let killed = open(&OpenLog { start, ..args(&disk.copy()) });
    for log in [killed, log] {
        assert_eq!(consume(log.view(), 0), committed_of(&format!("{SCRIPT}aA"), 0));
    }
}

#[test]
fn a_batch_with_a_flipped_base_offset_or_length_is_an_error_and_is_never_served() {
    let disk = write_log();
    let file = files(&disk, "log").remove(1);
    let original = disk.read(&file).unwrap().unwrap();
    for (position, damaged) in scan(&original) {
        for bit in (0..12 * 8).filter(|bit| bit / 8 == 7 || bit / 8 >= 10 || bit % 8 == 7) {
            let copy = disk.copy();
            let mut bytes = original.clone();
            bytes[position + bit / 8] ^= 1 << (bit % 8);
            overwrite(&copy, &file, &bytes);
            let log = open(&args(&copy));
            let context = format!("bit {bit} at {position}");
            let view = log.view();
            let mut next = Offset::ZERO;
            let error = loop {
                let bytes = match view.read_files(next, limit(view.log_end, 1 << 20)) {
                    Ok(slice) => bytes_of(&slice),
                    Err(error) => break error,
                };
                assert!(scan(&bytes).count() > 0, "stalls at {next}: {context}");
                for (_, batch) in scan(&bytes) {
                    assert_eq!((batch.last_offset(), batch.verify()), (next, Ok(())), "{context}");
                    next = next.plus(1);
                }
            };
            assert_eq!(next, damaged.last_offset(), "{context}");
            assert!(matches!(&error, ReadError::Io(e) if e.kind() == ErrorKind::InvalidData));
            assert!(error.to_string().contains("corrupt batch"), "{error}");
            if bit < 64 {
                let after = view.read_files(next.plus(1), limit(view.log_end, 1)).unwrap();
                let first = scan(&bytes_of(&after)).next().map(|(_, batch)| batch.last_offset());
                assert_eq!(first, Some(next.plus(1)), "{context}");
            }
        }
    }
}

#[test]
fn a_flipped_base_offset_below_the_recovery_point_is_not_served() {
    let disk = write_log();
    let file = files(&disk, "log").remove(2);
    let mut bytes = disk.read(&file).unwrap().unwrap();
    let (position, damaged) =
        scan(&bytes).nth(1).map(|(at, header)| (at, header.last_offset())).unwrap();
    bytes[position + 6] ^= 1;
    overwrite(&disk, &file, &bytes);
    let start = StartMode::Unclean { recovery_point: Offset::new(SCRIPT.len() as i64) };
    let log = open(&OpenLog { start, ..args(&disk) });
    let read = |from| log.view().read_files(from, limit(log.view().log_end, 1 << 20));
    assert_eq!(read(damaged.plus(-1)).unwrap().len, position);
    assert!(read(damaged).is_err());
}

#[test]
fn an_emptied_offset_index_of_a_large_segment_is_rebuilt() {
    let disk = SimulatedDisk::new();
    let args = open_args(&disk.env(1), Path::new(DIRECTORY), TopicSettings::default());
    let mut log = open(&args);
    let large = batch(&[(&vec![0; 1 << 20], NOW.get())], None);
    for _ in 0..13 {
        log.append(&checked(&large), LeaderEpoch::new(0), NOW).unwrap();
    }
    log.close().unwrap();
    let file = files(&disk, "index").remove(0);
    let original = disk.read(&file).unwrap();
    overwrite(&disk, &file, &[]);
    let mut log = open(&args);
    log.view().read_files(Offset::new(12), limit(log.view().log_end, 1)).unwrap();
    log.close().unwrap();
    assert_eq!(disk.read(&file).unwrap(), original);
}

/// A log in which `aborts` transactions are aborted while one long transaction is open.
fn with_long_transaction(aborts: usize) -> (SimulatedDisk, OpenLog) {
    let disk = SimulatedDisk::new();
    let args = open_args(&disk.env(1), Path::new(DIRECTORY), TopicSettings::default());
    let mut log = open(&args);
    format!("b{}B", "aA".repeat(aborts))
        .chars()
        .for_each(|letter| append(&mut log, letter, NOW.get()));
    log.close().unwrap();
    (disk, args)
}

#[test]
fn reads_under_one_long_transaction_grow_no_faster_than_the_log() {
    let [short, long] = [500, 5_000].map(|aborts| {
        let (disk, args) = with_long_transaction(aborts);
        let log = open(&args);
        let before = disk.count(DiskOp::Read);
        for from in (0..2 * aborts as i64).step_by(50) {
            let listed = log.view().aborted_between(Offset::new(from), Offset::new(from + 50));
            assert_eq!(listed.unwrap().len(), if from == 0 { 26 } else { 27 });
        }
        disk.count(DiskOp::Read) - before
    });
    assert!(long <= 11 * short, "{short} reads, and {long} for ten times the work");
}

#[test]
fn an_aborted_lookup_near_the_log_end_does_not_scan_the_log() {
    let [short, long] = [500, 5_000].map(|aborts| {
        let (disk, args) = with_long_transaction(aborts);
        let log = open(&args);
        let before = disk.count(DiskOp::Read);
        let end = log.view().log_end;
        assert_eq!(log.view().aborted_between(end.plus(-3), end).unwrap().len(), 2);
        disk.count(DiskOp::Read) - before
    });
    // Binary searches of the offset index add a logarithmic number of reads.
    assert!(long <= short + 12, "{short} reads, and {long} in a log ten times as long");
}
