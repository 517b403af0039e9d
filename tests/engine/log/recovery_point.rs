//! Recovery scans only the data above the recovery point, not the whole segment. Random power cuts
//! are tested in `crash`.

use std::cell::Cell;
use std::path::{Path, PathBuf};

use highwater_config::TopicSettings;
use highwater_env::{FileSystem, OpenMode};
use highwater_log::{Appended, Log, OpenLog, RecoveryProgress, StartMode};
use highwater_records::format::producer_snapshot;
use highwater_types::{LeaderEpoch, Offset};

use crate::support::batches::{Sender, batch, checked, marker};
use crate::support::logs::{NOW, open, open_args};
use crate::support::simulated_disk::SimulatedDisk;
use crate::support::tier;

/// Together more than 1 MiB.
const BATCHES: i32 = 400;
/// After an aborted record, its marker and [`BATCHES`] batches.
const LOG_END_OFFSET: Offset = Offset::new(2 + BATCHES as i64);

fn args(disk: &SimulatedDisk) -> OpenLog {
    open_args(&disk.env(1), Path::new("/data/t-0"), TopicSettings::default())
}

fn path(base: Offset, extension: &str) -> PathBuf {
    format!("/data/t-0/{:020}.{extension}", base.get()).into()
}

fn numbered(sequence: i32) -> Vec<u8> {
    let sender = Sender { id: 5, epoch: 0, sequence, transactional: false };
    batch(&[(&[b'v'; 3_000], NOW.get() + i64::from(sequence))], Some(sender))
}

fn append(log: &mut Log, bytes: &[u8]) -> Appended {
    log.append(&checked(bytes), LeaderEpoch::new(0), NOW).unwrap()
}

/// Returns a log synced up to [`LOG_END_OFFSET`], with the snapshot that precedes a checkpoint.
fn filled_log() -> (SimulatedDisk, Log) {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk));
    let sender = Sender { id: 9, epoch: 0, sequence: 0, transactional: true };
    append(&mut log, &batch(&[(b"aborted", NOW.get())], Some(sender)));
    append(&mut log, &marker(9, 0, false, NOW.get()));
    for sequence in 0..BATCHES {
        append(&mut log, &numbered(sequence));
    }
    log.sync().unwrap();
    assert!(log.wants_interim_snapshot());
    log.take_interim_snapshot();
    (disk, log)
}

#[derive(Debug, Default)]
struct Scanned {
    announced: Cell<u64>,
    bytes: Cell<u64>,
}

impl RecoveryProgress for Scanned {
    fn begins(&self, _segments: usize, bytes: u64) {
        self.announced.set(bytes);
    }
    fn scanned(&self, bytes: u64) {
        self.bytes.update(|sum| sum + bytes);
    }
    fn segment_done(&self) {}
}

fn recover(disk: &SimulatedDisk, recovery_point: Offset) -> (Log, Scanned) {
    let scanned = Scanned::default();
    (
        Log::open_with_progress(
            OpenLog { start: StartMode::Unclean { recovery_point }, ..args(disk) },
            &scanned,
        )
        .unwrap(),
        scanned,
    )
}

/// Recovers the log and triggers the index rebuild that the first `read_committed` fetch would.
fn repair(disk: &SimulatedDisk, recovery_point: Offset) -> Log {
    let (mut log, _) = recover(disk, recovery_point);
    log.view().aborted_between(Offset::ZERO, LOG_END_OFFSET).unwrap();
    log.save_rebuilt_indexes();
    log
}

#[test]
fn repeated_recoveries_scan_only_above_the_recovery_point() {
    for was_stopped in [false, true] {
        let (disk, mut log) = filled_log();
        if was_stopped {
            log.close().unwrap();
        }
        let above = numbered(BATCHES);
        append(&mut log, &above);
        for _ in 0..3 {
            let (log, scanned) = recover(&disk, LOG_END_OFFSET);
            assert_eq!([scanned.announced.get(), scanned.bytes.get()], [above.len() as u64; 2]);
            assert_eq!(log.view().log_end, LOG_END_OFFSET.plus(1));
        }
    }
}

#[test]
fn the_last_five_batches_of_a_producer_are_deduplicated_after_recovery() {
    let (disk, _) = filled_log();
    for _ in 0..2 {
        let (mut log, _) = recover(&disk, LOG_END_OFFSET);
        for back in 1..=5 {
            let again = append(&mut log, &numbered(BATCHES - back));
            assert!(again.duplicate && again.base_offset == LOG_END_OFFSET.plus(-i64::from(back)));
        }
    }
}

#[test]
fn shutdown_leaves_one_snapshot_with_one_entry_per_producer() {
    let (disk, mut log) = filled_log();
    let snapshots = || {
        let files = disk.all_files().into_iter();
        files.filter(|file| file.extension().is_some_and(|e| e == "snapshot")).collect::<Vec<_>>()
    };
    for sequence in BATCHES..BATCHES + 3 {
        append(&mut log, &numbered(sequence));
        log.take_interim_snapshot();
        assert_eq!(snapshots().len(), 2);
    }
    log.close().unwrap();
    assert_eq!(snapshots(), [path(LOG_END_OFFSET.plus(3), "snapshot")]);
    let bytes = disk.read(&snapshots()[0]).unwrap().unwrap();
    assert_eq!(producer_snapshot::decode(&bytes).unwrap().len(), 2);
}

#[test]
fn partial_recovery_writes_the_same_files_as_a_full_scan() {
    let (killed, _) = filled_log();
    let files = ["log", "index", "timeindex", "txnindex"].map(|kind| path(Offset::ZERO, kind));
    for file in files.iter().chain([&path(LOG_END_OFFSET, "snapshot")]) {
        for damage in ["none", "removed", "truncated", "zeros appended", "zeros at the end"] {
            let disk = killed.copy();
            let opened = disk.open(file, OpenMode::Existing).unwrap();
            let len = opened.len().unwrap();
            match damage {
                "removed" => disk.remove_file(file).unwrap(),
                "truncated" => opened.set_len(len - 24).unwrap(),
                "zeros appended" => opened.set_len(len + 4_080).unwrap(),
                "zeros at the end" => {
                    opened.write_all_at(&vec![0; len as usize / 2], len.div_ceil(2)).unwrap()
                }
                _ => {}
            }
            let [resumed, whole] = [LOG_END_OFFSET, Offset::ZERO].map(|recovery_point| {
                let disk = disk.copy();
                let log = repair(&disk, recovery_point);
                (log.active_producers(), files.each_ref().map(|file| disk.read(file).unwrap()))
            });
            assert!(resumed == whole, "{}: {damage}", file.display());
        }
    }
}

#[test]
fn a_power_cut_during_an_index_rebuild_leaves_no_trusted_partial_index() {
    let (disk, mut log) = filled_log();
    let active = (disk.copy(), LOG_END_OFFSET);
    log.set_settings(TopicSettings { segment_ms: 1, ..TopicSettings::default() }.into());
    append(&mut log, &numbered(BATCHES));
    log.close().unwrap();
    for (disk, recovery_point) in [active, (disk, LOG_END_OFFSET.plus(1))] {
        recover(&disk, recovery_point).0.sync().unwrap();
        let files = ["timeindex", "txnindex"].map(|kind| path(Offset::ZERO, kind));
        let contents = |disk: &SimulatedDisk| files.each_ref().map(|file| disk.read(file).unwrap());
        for lost in &files {
            for changes in 0.. {
                let repaired = disk.copy();
                repaired.remove_file(lost).unwrap();
                repaired.sync_dir(Path::new("/data/t-0")).unwrap();
                repaired.cut_power_at(changes);
                repair(&repaired, recovery_point).sync().unwrap();
                if repaired.has_power() {
                    break;
                }
                for seed in 0..tier::short_or_long(2, 8) {
                    let left = repaired.after_power_cut(seed).unwrap();
                    repair(&left, recovery_point);
                    assert!(
                        contents(&left) == contents(&disk),
                        "{lost:?}, {changes} changes, seed {seed}"
                    );
                }
            }
        }
    }
}

/// Kafka writes no transaction index for such a segment.
#[test]
fn an_abort_without_records_is_no_sign_of_a_lost_index() {
    for has_records in [false, true] {
        let disk = SimulatedDisk::new();
        let mut log = open(&args(&disk));
        log.set_settings(TopicSettings { segment_ms: 1, ..TopicSettings::default() }.into());
        let sender = Sender { id: 9, epoch: 0, sequence: 0, transactional: true };
        append(&mut log, &batch(&[(b"v", NOW.get())], has_records.then_some(sender)));
        append(&mut log, &marker(9, 0, false, NOW.get() + 10));
        log.close().unwrap();
        disk.remove_file(&path(Offset::new(1), "txnindex")).unwrap();
        let log = open(&args(&disk));
        let aborted = log.view().aborted_between(Offset::ZERO, Offset::new(2)).unwrap();
        assert_eq!(aborted.len(), usize::from(has_records));
    }
}
