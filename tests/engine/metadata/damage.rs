//! The metadata log with holes, failed syncs and resource exhaustion.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{FileSystem, OpenMode};
use highwater_metadata::log::rewind::{RewindError, rewind};
use highwater_metadata::log::{AppendError, MetadataLog};
use highwater_metadata::records::{MetadataRecord, Versioned};
use highwater_metadata::{MetadataLocation, NodeIdentity, ValidatedLog, log as metadata_log};
use highwater_types::{BrokerId, LeaderEpoch, Timestamp};

use crate::support::simulated_disk::{DiskOp, Fault, SimulatedDisk};

const DIRECTORY: &str = "/data/__cluster_metadata-0";
const EMFILE: i32 = 24;
const ENOSPC: i32 = 28;

fn log() -> PathBuf {
    format!("{DIRECTORY}/{:020}.log", 0).into()
}

fn resume(disk: &SimulatedDisk) -> MetadataLog {
    let loaded = metadata_log::load(disk, Path::new(DIRECTORY), "").unwrap();
    MetadataLog::resume(Arc::new(disk.clone()), DIRECTORY.into(), loaded, LeaderEpoch::new(1))
        .unwrap()
}

/// Appends `batches` single-record batches in one write.
fn append(journal: &mut MetadataLog, batches: usize, time: i64) -> Result<(), AppendError> {
    let mut writer = journal.writer(Timestamp::new(time));
    let value = Versioned { version: 0, record: MetadataRecord::NoOp }.encode();
    (0..batches).for_each(|_| writer.data(std::slice::from_ref(&value)));
    journal.append(&writer, Timestamp::new(time))
}

/// Returns the log end offset at which startup would resume, or the startup error.
fn load_end_offset(disk: &SimulatedDisk) -> Result<i64, String> {
    let serving = NodeIdentity {
        node_id: BrokerId::new(1),
        metadata_directory: None,
        log_directories: vec![None],
    };
    let found =
        MetadataLocation { directory: "/data".into(), cluster_id: None, serving, partition: None };
    let validated = ValidatedLog::read(disk, &found).map_err(|error| error.to_string())?;
    Ok(validated.image().end_offset.get())
}

fn overwrite(disk: &SimulatedDisk, position: u64, bytes: &[u8]) {
    disk.open(&log(), OpenMode::Existing).unwrap().write_all_at(bytes, position).unwrap();
}

/// The disk after a crash between the write of an append and its acknowledgement.
fn interrupted(before: SimulatedDisk, after: &SimulatedDisk) -> SimulatedDisk {
    overwrite(&before, 0, &after.read(&log()).unwrap().unwrap());
    before
}

#[test]
fn a_flipped_bit_in_the_last_acknowledged_append_is_not_a_torn_tail() {
    let disk = SimulatedDisk::new();
    let mut journal = resume(&disk);
    append(&mut journal, 1, 1).unwrap();
    let start = disk.read(&log()).unwrap().unwrap().len();
    append(&mut journal, 1, 2).unwrap();
    // The leader epoch, at bytes 12 to 15, is outside the checksum and does not change the records.
    for position in (0..start).filter(|position| !(12..16).contains(position)) {
        let damaged = disk.copy();
        damaged.flip_bit(&log(), start + position, 0);
        assert!(load_end_offset(&damaged).is_err(), "byte {position}");
    }
}

#[test]
fn a_hole_is_a_torn_tail_only_in_the_last_append() {
    let disk = SimulatedDisk::new();
    let mut journal = resume(&disk);
    append(&mut journal, 1, 1).unwrap();
    let batch_bytes = disk.read(&log()).unwrap().unwrap().len();
    let before_append = disk.copy();
    append(&mut journal, 30, 2).unwrap();
    let later = disk.copy();
    append(&mut resume(&later), 1, 3).unwrap();
    let disk = interrupted(before_append, &disk);
    for disk in [&disk, &later] {
        overwrite(disk, 512, &[0; 512]);
    }
    let message = load_end_offset(&later).unwrap_err();
    assert!(message.contains("valid batches follow") && message.contains("repair"), "{message}");

    let kept = 512 / batch_bytes;
    assert_eq!(load_end_offset(&disk), Ok(kept as i64));
    let before = disk.read(&log()).unwrap().unwrap();
    resume(&disk);
    let copy = format!("/data/highwater-cut.__cluster_metadata-0.{:020}.{}", 0, kept * batch_bytes);
    assert_eq!(disk.read(Path::new(&copy)).unwrap().unwrap(), before[kept * batch_bytes..]);
}

#[test]
fn a_torn_tail_is_rejected_after_a_clean_shutdown() {
    let disk = SimulatedDisk::new();
    append(&mut resume(&disk), 3, 1).unwrap();
    let mark = disk.open(Path::new("/data/.kafka_cleanshutdown"), OpenMode::CreateNew).unwrap();
    mark.write_all_at(br#"{"version":0,"brokerEpoch":2}"#, 0).unwrap();
    assert_eq!(load_end_offset(&disk), Ok(3));
    let file = disk.open(&log(), OpenMode::Existing).unwrap();
    file.set_len(file.len().unwrap() - 1).unwrap();
    assert!(load_end_offset(&disk).unwrap_err().contains("shut down cleanly"));
}

#[test]
fn startup_ignores_pages_left_in_the_cache_by_a_failed_sync() {
    let disk = SimulatedDisk::new();
    let mut journal = resume(&disk);
    append(&mut journal, 1, 1).unwrap();
    let mut unsynced = journal.writer(Timestamp::new(2));
    unsynced.data(&[Versioned { version: 0, record: MetadataRecord::NoOp }.encode()]);
    let file = disk.open(&log(), OpenMode::Existing).unwrap();
    file.write_all_at(unsynced.bytes(), file.len().unwrap()).unwrap();
    disk.fail_next_sync(&log());
    file.sync().unwrap_err();
    assert_eq!(load_end_offset(&disk.restarted()), Ok(1));
}

#[test]
fn enospc_during_a_sync_fails_only_that_append() {
    let disk = SimulatedDisk::new();
    let mut journal = resume(&disk);
    disk.inject_fault(Some(Fault { op: DiskOp::Sync, after: 0, persistent: false, errno: ENOSPC }));
    assert!(matches!(append(&mut journal, 3, 1), Err(AppendError::NoRoom(_))));
    append(&mut journal, 1, 2).unwrap();
    assert_eq!(load_end_offset(&disk.crashed(1)), Ok(1));
}

#[test]
fn emfile_during_a_roll_leaves_a_loadable_log() {
    for after in 0..2 {
        let disk = SimulatedDisk::new();
        let mut journal = resume(&disk);
        append(&mut journal, 1, 1).unwrap();
        disk.inject_fault(Some(Fault { op: DiskOp::Open, after, persistent: true, errno: EMFILE }));
        journal.roll_after_snapshot().unwrap_err();
        disk.inject_fault(None);
        append(&mut journal, 1, 2).unwrap();
        for seed in 0..8 {
            assert_eq!(load_end_offset(&disk.crashed(seed)), Ok(2), "{after}, seed {seed}");
        }
    }
}

#[test]
fn a_rewind_is_exact_or_refused_whichever_deleted_files_a_power_cut_brings_back() {
    let (disk, directory) = (SimulatedDisk::new(), Path::new(DIRECTORY));
    let mut journal = resume(&disk);
    let mut deleted = Vec::new();
    // The log ends at offset `time` from `time` on.
    for time in 1..=6 {
        append(&mut journal, 1, time).unwrap();
        if time == 2 || time == 4 {
            let image = metadata_log::load(&disk, directory, "").unwrap().image;
            journal.write_snapshot(&image, Timestamp::new(time)).unwrap();
            let before = disk.copy();
            journal.roll_after_snapshot().unwrap();
            let gone = before.all_files().into_iter().filter(|p| !disk.all_files().contains(p));
            deleted = gone.map(|path| (before.read(&path).unwrap().unwrap(), path)).collect();
        }
    }
    assert_eq!(deleted.len(), 2, "a snapshot and a segment");
    for back in [&[], &deleted[..1], &deleted[1..], &deleted[..]] {
        let earliest = if back.len() == 2 { 2 } else { 4 };
        for at in 1..=6 {
            let disk = disk.copy();
            for (bytes, path) in back {
                let file = disk.open(path, OpenMode::CreateOrTruncate).unwrap();
                file.write_all_at(bytes, 0).unwrap();
            }
            match rewind(&disk, directory, "", Timestamp::new(at)) {
                Ok(rewound) => assert_eq!(rewound.image.end_offset.get(), at),
                Err(RewindError::TooEarly { from }) => {
                    assert!(at < earliest && from.get() > at, "{at} is refused: {from:?}");
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
}
