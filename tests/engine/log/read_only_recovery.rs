//! Recovery of a small log writes nothing unless an index or snapshot refers to lost batches.
//! Random power cuts are tested in `crash`.

use std::path::{Path, PathBuf};

use highwater_config::TopicSettings;
use highwater_env::{FileSystem, OpenMode};
use highwater_log::{Log, OpenLog, StartMode};
use highwater_types::{LeaderEpoch, Offset};

use crate::support::batches::{checked, one};
use crate::support::logs::{NOW, open, open_args};
use crate::support::simulated_disk::{DiskOp, SimulatedDisk};
use crate::support::strict_check::{Closed, check};

const DIRECTORY: &str = "/data/t-0";
const RECORDS: i64 = 5;

fn args(disk: &SimulatedDisk) -> OpenLog {
    let settings = TopicSettings { index_interval_bytes: 1, ..TopicSettings::default() };
    open_args(&disk.env(1), Path::new(DIRECTORY), settings)
}

fn path(base: i64, extension: &str) -> PathBuf {
    format!("{DIRECTORY}/{base:020}.{extension}").into()
}

fn write_log() -> (SimulatedDisk, Log) {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk));
    for record in 0..RECORDS {
        log.append(&checked(&one(100, NOW.get() + record)), LeaderEpoch::new(0), NOW).unwrap();
    }
    (disk, log)
}

/// Recovers the log and, like the broker, syncs it before it is served.
fn recover(disk: &SimulatedDisk, recovery_point: i64) -> Log {
    let start = StartMode::Unclean { recovery_point: Offset::new(recovery_point) };
    let mut log = open(&OpenLog { start, ..args(disk) });
    log.sync().unwrap();
    log
}

#[test]
fn recovery_at_the_recovery_point_writes_nothing_until_shutdown() {
    for end in [Log::sync, Log::close] {
        let (disk, mut log) = write_log();
        end(&mut log).unwrap();
        let changes = disk.count(DiskOp::Change);
        let mut log = recover(&disk, RECORDS);
        assert_eq!(disk.count(DiskOp::Change), changes);
        log.close().unwrap();
        for seed in 0..8 {
            check(&disk.crashed(seed), Path::new(DIRECTORY), Closed::Yes, Offset::ZERO);
        }
    }
}

#[test]
fn recovered_data_is_synced_before_it_is_served() {
    let (disk, _) = write_log();
    let files = disk.all_files();
    assert_eq!(recover(&disk, 0).recovery_point().get(), RECORDS);
    assert_eq!(disk.all_files(), files);
    for seed in 0..32 {
        assert_eq!(recover(&disk.crashed(seed), 0).view().log_end.get(), RECORDS, "seed {seed}");
    }
}

/// Simulates a power cut during shutdown that removed the last batch and left no torn tail.
#[test]
fn no_index_or_snapshot_refers_to_a_lost_batch_after_recovery() {
    let derived_files = [path(0, "index"), path(0, "timeindex"), path(RECORDS, "snapshot")];
    for survivor in &derived_files {
        let (disk, mut log) = write_log();
        log.close().unwrap();
        let file = disk.open(&path(0, "log"), OpenMode::Existing).unwrap();
        file.set_len(file.len().unwrap() - one(100, NOW.get()).len() as u64).unwrap();
        file.sync().unwrap();
        derived_files
            .iter()
            .filter(|file| *file != survivor)
            .for_each(|f| disk.remove_file(f).unwrap());
        disk.sync_dir(Path::new(DIRECTORY)).unwrap();
        recover(&disk, RECORDS - 1);
        for seed in 0..16 {
            check(&disk.crashed(seed), Path::new(DIRECTORY), Closed::No, Offset::ZERO);
        }
    }
}
