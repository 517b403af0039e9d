//! Transaction indexes that are lost long after their producers expired, and the cost of detecting
//! this in logs that lost none.
//!
//! `golden_logs` compares rebuilt indexes with Kafka's, `golden_compaction` cleans logs without
//! them, and `transaction_model` removes them at random.

use std::path::{Path, PathBuf};

use highwater_config::TopicSettings;
use highwater_env::{FileSystem, OpenMode};
use highwater_log::{Isolation, Log, OpenLog, StartMode};
use highwater_types::{LeaderEpoch, Offset};

use crate::support::batches::{Sender, batch, checked, marker};
use crate::support::consumer::consume;
use crate::support::logs::{NOW, open, open_args};
use crate::support::simulated_disk::{DiskOp, Fault, SimulatedDisk};

const DIRECTORY: &str = "/data/t-0";

/// Four batches of data fill a segment.
fn args(disk: &SimulatedDisk) -> OpenLog {
    let settings = TopicSettings { segment_bytes: 22_000, ..TopicSettings::default() };
    open_args(&disk.env(1), Path::new(DIRECTORY), settings)
}

/// Writes one offset per letter: `p` is a plain record, `t` a transactional one, `C` and `A` a
/// commit and an abort marker. Producers expire immediately, so no snapshot records a completed
/// transaction.
fn write(log: &mut Log, script: &str) {
    for letter in script.chars() {
        let sender = Sender { id: 9, epoch: 0, sequence: 0, transactional: true };
        let bytes = match letter {
            'C' | 'A' => marker(9, 0, letter == 'C', NOW.get()),
            _ => batch(&[(&[b'v'; 5_000], NOW.get())], (letter == 't').then_some(sender)),
        };
        log.append(&checked(&bytes), LeaderEpoch::new(0), NOW).unwrap();
        log.expire_producers(NOW, 0);
    }
}

fn committed_of(script: &str) -> Vec<i64> {
    let is_committed = |at: usize| script[at..].matches(['C', 'A']).next() == Some("C");
    let letters = script.char_indices();
    let seen = letters.filter(|&(at, letter)| letter == 'p' || (letter == 't' && is_committed(at)));
    seen.map(|(at, _)| at as i64).collect()
}

fn committed(log: &Log) -> Vec<i64> {
    consume(log.view(), Isolation::ReadCommitted).offsets
}

fn files(disk: &SimulatedDisk, kind: &str) -> Vec<PathBuf> {
    let all = disk.all_files().into_iter();
    all.filter(|file| file.extension().is_some_and(|extension| extension == kind)).collect()
}

fn remove_files(disk: &SimulatedDisk, kind: &str) {
    files(disk, kind).iter().for_each(|file| disk.remove_file(file).unwrap());
    disk.sync_dir(Path::new(DIRECTORY)).unwrap();
}

fn without_indexes(script: &str) -> SimulatedDisk {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk));
    write(&mut log, script);
    log.close().unwrap();
    remove_files(&disk, "txnindex");
    disk
}

fn recover(disk: &SimulatedDisk, synced: &str) -> Log {
    let start = StartMode::Unclean { recovery_point: Offset::new(synced.len() as i64) };
    open(&OpenLog { start, ..args(disk) })
}

/// Returns the first offsets of the aborted transactions listed for the record at `offset`.
fn aborted_at(log: &Log, offset: i64) -> Vec<i64> {
    let aborted = log.view().aborted_between(Offset::new(offset), Offset::new(offset + 1));
    aborted.unwrap().iter().map(|aborted| aborted.first_offset.get()).collect()
}

fn count_reads<T>(disk: &SimulatedDisk, work: impl FnOnce() -> T) -> usize {
    let before = disk.count(DiskOp::Read);
    work();
    disk.count(DiskOp::Read) - before
}

#[test]
fn aborted_records_stay_hidden_in_any_segment() {
    for script in ["ptAp", "tAtCpppppp", "pptppppppppAtCp", "pppppAtCtA"] {
        let disk = without_indexes(script);
        assert_eq!(committed(&open(&args(&disk.copy()))), committed_of(script), "{script}");
        assert_eq!(committed(&recover(&disk, script)), committed_of(script), "{script}, killed");
    }
}

#[test]
fn a_transaction_spanning_segments_is_found_from_either_end_with_or_without_snapshots() {
    let disk = without_indexes("pptppppppppAp");
    for _ in ["with", "without"] {
        for offset in [2, 11] {
            assert_eq!(aborted_at(&open(&args(&disk)), offset), [2], "from {offset}");
        }
        remove_files(&disk, "snapshot");
    }
}

#[test]
fn appends_before_the_first_read_do_not_mask_a_lost_index() {
    for more in ["tA", "tC", "ppppp"] {
        let disk = without_indexes("tAp");
        let mut log = open(&args(&disk));
        write(&mut log, more);
        // A producer that does not expire.
        log.append(&checked(&marker(7, 0, true, NOW.get())), LeaderEpoch::new(0), NOW).unwrap();
        log.take_interim_snapshot();
        let killed = recover(&disk.copy(), "tAp");
        log.close().unwrap();
        for log in [killed, open(&args(&disk)), log] {
            assert_eq!(committed(&log), committed_of(&format!("tAp{more}")), "{more}");
        }
    }
}

/// A fetch ends with its segment, so a roll would show in the response.
#[test]
fn the_abort_of_a_transaction_that_was_open_at_a_restart_starts_no_segment() {
    for is_killed in [false, true] {
        let disk = SimulatedDisk::new();
        let mut log = open(&args(&disk));
        write(&mut log, "pt");
        let mut log = if is_killed {
            drop(log);
            recover(&disk, "")
        } else {
            log.close().unwrap();
            open(&args(&disk))
        };
        write(&mut log, "Ap");
        assert_eq!(files(&disk, "log").len(), 1, "killed: {is_killed}");
        assert_eq!(committed(&log), committed_of("ptAp"));
    }
}

#[test]
fn recovery_of_an_abort_marker_rebuilds_the_whole_index() {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk));
    write(&mut log, "tAp");
    log.close().unwrap();
    write(&mut log, "tA");
    let index = files(&disk, "txnindex").remove(0);
    let whole = disk.read(&index).unwrap();
    remove_files(&disk, "txnindex");
    recover(&disk, "tAp");
    assert_eq!(disk.read(&index).unwrap(), whole);
}

#[test]
fn startup_and_reads_scan_only_the_segments_they_need() {
    let [short, long] = [8, 80].map(|transactions| {
        let disk = without_indexes(&"tC".repeat(transactions));
        count_reads(&disk, || aborted_at(&open(&args(&disk)), 0))
    });
    assert_eq!(short, long);
}

#[test]
fn a_log_without_transactions_is_scanned_once_and_gets_no_index() {
    let disk = without_indexes("pppppp");
    let mut log = open(&args(&disk));
    assert_eq!(aborted_at(&log, 1), [0; 0]);
    assert_eq!(count_reads(&disk, || aborted_at(&log, 1)), 0);
    write(&mut log, "p");
    assert!(
        !log.view().may_have_aborted(Offset::new(6)),
        "a read at the log end needs no file access"
    );
    log.close().unwrap();
    assert!(files(&disk, "txnindex").is_empty());
}

#[test]
fn a_log_without_aborts_needs_no_repeated_index_reads() {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk));
    for _ in 0..1_000 {
        log.append(&checked(&marker(7, 0, true, NOW.get())), LeaderEpoch::new(0), NOW).unwrap();
    }
    log.close().unwrap();
    assert!(log.active_base_offset() > Offset::ZERO);
    assert!(!log.view().may_have_aborted(Offset::ZERO));
    // After startup an empty index may be a truncated one, so each is verified once.
    let log = open(&args(&disk));
    assert!(!log.view().may_have_aborted(log.view().log_end));
    assert_eq!(aborted_at(&log, 0), [0; 0]);
    assert!(count_reads(&disk, || aborted_at(&log, 0)) == 0 && !log.has_rebuilt_indexes());
}

#[test]
fn a_failed_scan_returns_an_error_and_is_not_cached() {
    let disk = without_indexes("pptppppAp");
    for what in [DiskOp::Open, DiskOp::Read] {
        for after in 0.. {
            let log = open(&args(&disk));
            disk.inject_fault(Some(Fault { op: what, after, persistent: false, errno: libc::EIO }));
            let result = log.view().aborted_between(Offset::new(2), Offset::new(3));
            disk.inject_fault(None);
            assert_eq!(aborted_at(&log, 2), [2], "{what:?} {after}");
            if let Ok(aborted) = result {
                assert!(after > 0 && aborted.len() == 1, "{what:?} {after}");
                break;
            }
        }
    }
}

#[test]
fn aborted_records_stay_hidden_on_a_full_disk() {
    let disk = without_indexes("tAp");
    disk.set_capacity(disk.used_bytes());
    for _ in 0..2 {
        let mut log = open(&args(&disk));
        assert_eq!(committed(&log), [2]);
        log.close().unwrap();
    }
}

#[test]
fn no_index_is_written_for_a_damaged_segment() {
    let second_batch = batch(&[(&[b'v'; 5_000], NOW.get())], None).len() as u64;
    for damage in [&[0; 16][..], &i64::MAX.to_be_bytes()] {
        let disk = without_indexes("tpAppppp");
        let first = files(&disk, "log").into_iter().min().unwrap();
        disk.open(&first, OpenMode::Existing).unwrap().write_all_at(damage, second_batch).unwrap();
        let mut log = open(&args(&disk));
        let unknown = log.view().aborted_between(Offset::ZERO, Offset::new(1));
        assert!(unknown.is_err(), "the damage hides how the transaction ended");
        log.close().unwrap();
        assert!(!files(&disk, "txnindex").contains(&first.with_extension("txnindex")));
    }
}
