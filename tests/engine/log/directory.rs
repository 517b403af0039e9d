//! A partition directory and its `partition.metadata`. No crash or power cut may leave a directory
//! that Kafka would treat as a stray.

use std::path::{Path, PathBuf};

use highwater_config::TopicSettings;
use highwater_env::{FileSystem, write_atomically};
use highwater_log::{Log, OpenError, OpenLog, StartMode};
use highwater_storage::DirectoryName;
use highwater_types::{LeaderEpoch, Offset, Uuid};

use crate::support::batches::{checked, one};
use crate::support::logs::{NOW, open, open_args, topic_id};
use crate::support::simulated_disk::SimulatedDisk;

const EPOCH: LeaderEpoch = LeaderEpoch::new(3);
/// The `partition.metadata` that Kafka writes for the topic id of these tests.
const METADATA: &[u8] = b"version: 0\ntopic_id: BwcHBwcHBwcHBwcHBwcHBw";

/// The `leader-epoch-checkpoint` that Kafka writes for an epoch that starts at offset 0.
const EPOCHS: &[u8] = b"0\n1\n3 0\n";

fn directory() -> PathBuf {
    PathBuf::from("/data/t-0")
}

fn metadata() -> PathBuf {
    directory().join("partition.metadata")
}

fn args(disk: &SimulatedDisk) -> OpenLog {
    let start = StartMode::Unclean { recovery_point: Offset::ZERO };
    OpenLog { start, ..open_args(&disk.env(1), &directory(), TopicSettings::default()) }
}

fn epochs() -> PathBuf {
    directory().join("leader-epoch-checkpoint")
}

/// The arguments that a broker passes: it knows the leader epoch before the first append.
fn args_with_epoch(disk: &SimulatedDisk) -> OpenLog {
    OpenLog { leader_epoch: Some(EPOCH), ..args(disk) }
}

fn append(log: &mut Log) {
    log.append(&checked(&one(1, NOW.get())), EPOCH, NOW).expect("appended");
}

fn sync(log: &mut Log, disk: &SimulatedDisk) {
    let work = log.take_sync_work().expect("something was appended");
    work.files.iter().for_each(|file| file.sync().unwrap());
    work.directories.iter().for_each(|path| disk.sync_dir(path).unwrap());
    log.mark_synced(&work);
}

/// Lists the entries of the log directory.
fn names(disk: &SimulatedDisk) -> Vec<String> {
    disk.list(Path::new("/data")).unwrap().into_iter().map(|entry| entry.name).collect()
}

#[test]
fn a_crash_during_creation_leaves_no_partition_directory_without_a_topic_id() {
    let mut failed = 0;
    for step in 0.. {
        let disk = SimulatedDisk::new();
        disk.fail_after(step);
        let opened = Log::open(args_with_epoch(&disk));
        for name in names(&disk) {
            match DirectoryName::parse(&name) {
                DirectoryName::Partition(_) => {
                    assert_eq!(disk.read(&metadata()).unwrap().unwrap(), METADATA);
                    assert_eq!(disk.read(&epochs()).unwrap().unwrap(), EPOCHS);
                }
                DirectoryName::Delete => {}
                other => panic!("{name} is {other:?}"),
            }
        }
        if opened.is_ok() {
            break;
        }
        failed += 1;
    }
    assert!(failed >= 4, "writing and syncing the files can fail");
}

#[test]
fn a_prepared_log_has_a_durable_topic_id_and_leader_epoch() {
    for seed in 0..200 {
        println!("seed {seed}");
        let disk = SimulatedDisk::new();
        let mut log = open(&args_with_epoch(&disk));
        assert!(!log.is_prepared(EPOCH), "the directory entry is not synced yet");
        log.prepare(EPOCH).unwrap();
        assert!(log.is_prepared(EPOCH));
        let after = disk.crashed(seed);
        assert_eq!(after.read(&metadata()).unwrap().as_deref(), Some(METADATA));
        assert_eq!(after.read(&epochs()).unwrap().as_deref(), Some(EPOCHS));
        append(&mut log);
        assert_eq!(log.view().log_end, Offset::new(1));
    }
}

#[test]
fn an_epoch_without_records_is_dropped_from_the_checkpoint() {
    let disk = SimulatedDisk::new();
    let mut log = open(&OpenLog { leader_epoch: Some(LeaderEpoch::new(2)), ..args(&disk) });
    append(&mut log);
    assert_eq!(disk.read(&epochs()).unwrap().as_deref(), Some(EPOCHS));
}

#[test]
fn a_synced_record_survives_a_power_cut_in_a_directory_from_a_previous_run() {
    for args in [args, args_with_epoch] {
        for seed in 0..200 {
            println!("seed {seed}");
            let disk = SimulatedDisk::new();
            // The directory was created by a previous run that crashed before its first append.
            drop(open(&args(&disk)));
            let mut log = open(&args(&disk));
            append(&mut log);
            sync(&mut log, &disk);
            let after = disk.crashed(seed);
            assert_eq!(after.read(&metadata()).unwrap().as_deref(), Some(METADATA));
            assert_eq!(after.read(&epochs()).unwrap().as_deref(), Some(EPOCHS));
            assert_eq!(open(&args(&after)).view().log_end, Offset::new(1));
        }
    }
}

#[test]
fn missing_or_torn_partition_metadata_is_durably_rewritten_on_open() {
    for left in [None, Some(&b""[..]), Some(&METADATA[..30]), Some(&[0; 33])] {
        for records in [0, 2] {
            let disk = SimulatedDisk::new();
            let mut log = open(&args(&disk));
            for _ in 0..records {
                append(&mut log);
                sync(&mut log, &disk);
            }
            drop(log);
            match left {
                None => disk.remove_file(&metadata()).unwrap(),
                Some(bytes) => write_atomically(&disk, &metadata(), bytes).unwrap(),
            }
            disk.sync_dir(&directory()).unwrap();
            disk.sync_dir(Path::new("/data")).unwrap();
            let log = open(&args(&disk));
            assert_eq!(log.view().log_end, Offset::new(records));
            for seed in 0..20 {
                let after = disk.crashed(seed);
                let found = after.read(&metadata()).unwrap();
                assert_eq!(found.as_deref(), Some(METADATA), "{left:?}, {records} records");
            }
        }
    }
}

#[test]
fn a_log_opens_on_a_full_disk_without_partition_metadata() {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk));
    append(&mut log);
    sync(&mut log, &disk);
    log.close().unwrap();
    disk.remove_file(&metadata()).unwrap();
    disk.set_capacity(disk.used_bytes());
    // Skip recovery, which would also need disk space for indexes.
    let mut log = open(&OpenLog { start: StartMode::Clean, ..args(&disk) });
    assert_eq!(log.view().log_end, Offset::new(1));
    assert_eq!(disk.read(&metadata()).unwrap(), None);
    disk.set_capacity(1 << 20);
    append(&mut log);
    assert_eq!(disk.read(&metadata()).unwrap().as_deref(), Some(METADATA));
}

#[test]
fn a_directory_of_another_topic_is_refused_and_keeps_its_file() {
    let disk = SimulatedDisk::new();
    let other = Uuid::from_bytes([8; 16]);
    drop(open(&OpenLog { topic_id: other, ..args(&disk) }));
    let before = disk.read(&metadata()).unwrap();
    let refused = Log::open(args(&disk)).unwrap_err();
    assert!(matches!(refused, OpenError::OtherTopic { found, .. } if found == other), "{refused}");
    assert_ne!(topic_id(), other);
    assert_eq!(disk.read(&metadata()).unwrap(), before);
}
