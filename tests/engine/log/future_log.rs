//! The future log of a partition that moves to another directory. It must match the source log
//! despite concurrent changes, and survive a power cut once complete.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_config::TopicSettings;
use highwater_env::{Env, FileSystem, ManualClock, OpenMode, SeededRandom};
use highwater_log::compaction::{Cancelled, Throttler};
use highwater_log::moving::{CopyError, FutureLog};
use highwater_log::{Log, OpenLog, StartMode};
use highwater_types::{LeaderEpoch, Offset};

use crate::support::batches::{Sender, batch, checked, marker};
use crate::support::logs::{NOW, open_args, read_all, topic_id};
use crate::support::simulated_disk::{SimulatedDisk, below};
use crate::support::strict_check::{Closed, check};
use crate::support::tier;

const SEEDS: u64 = 60;

fn source() -> PathBuf {
    PathBuf::from("/data/t-0")
}

fn target() -> PathBuf {
    PathBuf::from("/data/t-0.0123456789abcdef0123456789abcdef-future")
}

fn args(disk: &SimulatedDisk, directory: &Path, start: StartMode, log_start: Offset) -> OpenLog {
    let env = Env {
        clock: Arc::new(ManualClock::new(NOW)),
        random: Arc::new(SeededRandom::new(1)),
        files: Arc::new(disk.clone()),
    };
    let settings = TopicSettings {
        segment_bytes: 3_000,
        index_interval_bytes: 300,
        retention_bytes: 9_000,
        ..TopicSettings::default()
    };
    OpenLog { start, log_start, ..open_args(&env, directory, settings) }
}

fn sync(disk: &SimulatedDisk, log: &mut Log) {
    let Some(work) = log.take_sync_work() else { return };
    work.files.iter().for_each(|file| file.sync().unwrap());
    work.directories.iter().for_each(|path| disk.sync_dir(path).unwrap());
    log.mark_synced(&work);
}

/// Applies random operations to a log.
struct Writer {
    random: SeededRandom,
    sequences: BTreeMap<i64, i32>,
    epoch: i32,
}

impl Writer {
    fn step(&mut self, disk: &SimulatedDisk, log: &mut Log) {
        match below(&self.random, 16) {
            0..=7 => self.append(log, 5, false),
            8..=10 => self.append(log, 10, true),
            11 => {
                let commit = below(&self.random, 2) == 0;
                let bytes = marker(10, 0, commit, NOW.get());
                log.append(&checked(&bytes), LeaderEpoch::new(self.epoch), NOW).unwrap();
            }
            12 => sync(disk, log),
            13 => {
                let end = log.view().log_end;
                log.apply_retention(NOW, end).unwrap();
            }
            14 => self.epoch += 2,
            _ => {
                let to = below(&self.random, log.view().log_end.get() as usize + 1);
                log.raise_log_start_offset(Offset::new(to as i64));
            }
        }
    }

    fn append(&mut self, log: &mut Log, id: i64, transactional: bool) {
        let value = vec![b'v'; below(&self.random, 400)];
        let count = 1 + below(&self.random, 3);
        let sequence = self.sequences.entry(id).or_default();
        let sender = Sender { id, epoch: 0, sequence: *sequence, transactional };
        *sequence += count as i32;
        let bytes = batch(&vec![(value.as_slice(), NOW.get()); count], Some(sender));
        log.append(&checked(&bytes), LeaderEpoch::new(self.epoch), NOW).unwrap();
    }
}

/// A throttler that cancels the copy after a given number of steps.
#[derive(Debug)]
struct CancelAfter(std::sync::atomic::AtomicUsize);

impl CancelAfter {
    fn never() -> Self {
        Self(usize::MAX.into())
    }
}

impl Throttler for CancelAfter {
    fn go_on(&self, _bytes: u64) -> Result<(), Cancelled> {
        match self.0.fetch_sub(1, std::sync::atomic::Ordering::Relaxed) {
            0 => Err(Cancelled),
            _ => Ok(()),
        }
    }
}

/// Log start offset, log end offset, first open transaction, records and producer state.
type State = (Offset, Offset, Option<Offset>, Vec<u8>, String);

/// Captures the state that a log and its future log must share.
fn state(log: &Log) -> State {
    let view = log.view();
    let records = read_all(view, view.log_start);
    (
        view.log_start,
        view.log_end,
        view.first_open,
        records,
        format!("{:?}", log.active_producers()),
    )
}

fn files(disk: &SimulatedDisk, directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let listed = disk.list(directory).unwrap().into_iter();
    let kept = listed.filter(|entry| !entry.name.ends_with(".deleted"));
    kept.map(|entry| {
        let bytes = disk.read(&directory.join(&entry.name)).unwrap().unwrap();
        (entry.name, bytes)
    })
    .collect()
}

fn random_log(disk: &SimulatedDisk, seed: u64) -> (Writer, Log) {
    let mut writer =
        Writer { random: SeededRandom::new(seed), sequences: BTreeMap::new(), epoch: 0 };
    let mut log = Log::open(args(disk, &source(), StartMode::Clean, Offset::ZERO)).unwrap();
    for _ in 0..below(&writer.random, 60) {
        writer.step(disk, &mut log);
    }
    (writer, log)
}

fn shared(disk: &SimulatedDisk) -> Arc<dyn FileSystem> {
    Arc::new(disk.clone())
}

fn begin(disk: &SimulatedDisk) -> FutureLog {
    FutureLog::begin(&shared(disk), &target(), topic_id()).unwrap()
}

/// Runs several copy passes while the log keeps changing.
fn copy_concurrently(
    disk: &SimulatedDisk,
    copy: &mut FutureLog,
    writer: &mut Writer,
    log: &mut Log,
) {
    for _ in 0..1 + below(&writer.random, 4) {
        let seen = log.copy_source();
        for _ in 0..below(&writer.random, 12) {
            writer.step(disk, log);
        }
        copy.catch_up(&seen, &CancelAfter::never()).unwrap();
        if below(&writer.random, 3) == 0 {
            copy.sync().unwrap();
        }
    }
}

/// Builds a complete future log while the log keeps changing.
fn complete_future_log(disk: &SimulatedDisk, writer: &mut Writer, log: &mut Log) -> FutureLog {
    let mut copy = begin(disk);
    copy_concurrently(disk, &mut copy, writer, log);
    log.complete_future_log(&mut copy).unwrap();
    copy
}

/// Asserts that the future log, opened after a kill, has the state `kept`.
fn assert_opens_as(disk: &SimulatedDisk, kept: &State) {
    let start = StartMode::Unclean { recovery_point: kept.1 };
    let opened = Log::open(args(disk, &target(), start, kept.0)).unwrap();
    assert_eq!(state(&opened), *kept);
}

#[test]
fn a_completed_future_log_equals_the_source_and_replaces_it() {
    for seed in tier::seeds(SEEDS) {
        println!("seed {seed}");
        let disk = SimulatedDisk::new();
        let (mut writer, mut log) = random_log(&disk, seed);
        let copy = complete_future_log(&disk, &mut writer, &mut log);
        assert_eq!(copy.end(), log.view().log_end);
        let before = state(&log);
        let old_view = Arc::clone(log.view());

        log.relocate(&target().into(), || Ok(())).unwrap();
        log.finish_move();
        assert_eq!(log.recovery_point(), log.view().log_end);
        assert_eq!(state(&log), before);
        assert_eq!(read_all(&old_view, old_view.log_start), before.3, "an old view stays readable");
        // The log no longer depends on its old directory.
        for (name, _) in files(&disk, &source()) {
            disk.remove_file(&source().join(name)).unwrap();
        }
        for _ in 0..30 {
            writer.step(&disk, &mut log);
        }
        let after = state(&log);
        log.close().unwrap();
        let log_start = log.view().log_start;
        check(&disk, &target(), Closed::Yes, log_start);
        drop(log);
        let again = Log::open(args(&disk, &target(), StartMode::Clean, log_start)).unwrap();
        assert_eq!(state(&again), after);
    }
}

#[test]
fn indexes_snapshots_and_epochs_of_the_future_log_match_the_source() {
    for seed in tier::seeds(SEEDS) {
        println!("seed {seed}");
        let disk = SimulatedDisk::new();
        let (mut writer, mut log) = random_log(&disk, seed);
        complete_future_log(&disk, &mut writer, &mut log);
        // Closing the source flushes its in-memory index entries, so the future log's indexes are
        // prefixes of its own.
        let mut moved = files(&disk, &target());
        let kept = state(&log);
        log.close().unwrap();
        let mut original = files(&disk, &source());
        for name in ["partition.metadata", "leader-epoch-checkpoint"] {
            // A source log that was never written to may lack these files.
            if original.contains_key(name) {
                assert_eq!(moved.remove(name), original.remove(name), "{name}");
            }
        }
        for (name, bytes) in &moved {
            if name.ends_with(".log") || name.ends_with(".txnindex") || name.ends_with(".snapshot")
            {
                assert_eq!(Some(bytes), original.get(name), "{name}");
            } else if name.ends_with("index") {
                assert!(original[name].starts_with(bytes), "{name}");
            }
        }
        let logs = |all: &BTreeMap<String, Vec<u8>>| {
            all.keys().filter(|name| name.ends_with(".log")).cloned().collect::<Vec<_>>()
        };
        assert_eq!(logs(&moved), logs(&original));
        drop(log);
        assert_opens_as(&disk, &kept);
    }
}

#[test]
fn a_completed_future_log_survives_a_power_cut() {
    for seed in tier::seeds(SEEDS) {
        println!("seed {seed}");
        let disk = SimulatedDisk::new();
        let (mut writer, mut log) = random_log(&disk, seed);
        complete_future_log(&disk, &mut writer, &mut log);
        let kept = state(&log);
        for cut in 0..5 {
            assert_opens_as(&disk.crashed(seed * 31 + cut), &kept);
        }
    }
}

#[test]
fn an_interrupted_copy_is_completed_after_a_restart() {
    for seed in tier::seeds(SEEDS) {
        println!("seed {seed}");
        let disk = SimulatedDisk::new();
        let (mut writer, mut log) = random_log(&disk, seed);
        let mut copy = begin(&disk);
        let stop_after = below(&writer.random, 40);
        let stopped = copy.catch_up(&log.copy_source(), &CancelAfter(stop_after.into()));
        assert!(matches!(stopped, Ok(_) | Err(CopyError::Stopped)), "{stopped:?}");
        drop(copy);
        sync(&disk, &mut log);
        log.close().unwrap();
        let end = log.view().log_end;
        let log_start = log.view().log_start;
        drop(log);
        // Even seeds simulate a clean shutdown, odd seeds a power cut.
        let disk = if seed % 2 == 0 { disk } else { disk.crashed(seed) };
        let start = StartMode::Unclean { recovery_point: end };
        let mut log = Log::open(args(&disk, &source(), start, log_start)).unwrap();
        for _ in 0..below(&writer.random, 30) {
            writer.step(&disk, &mut log);
        }
        complete_future_log(&disk, &mut writer, &mut log);
        assert_opens_as(&disk, &state(&log));
        let names = files(&disk, &target()).into_keys();
        assert_eq!(
            names.filter(|name| name.contains(".cleaned")).count(),
            0,
            "nothing is left over"
        );
    }
}

#[test]
fn data_is_copied_again_after_a_failed_sync() {
    for seed in tier::seeds(SEEDS) {
        println!("seed {seed}");
        let disk = SimulatedDisk::new();
        let (mut writer, mut log) = random_log(&disk, seed);
        let active = disk
            .all_files()
            .into_iter()
            .filter(|path| path.extension() == Some("log".as_ref()))
            .max();
        let Some(active) = active.filter(|path| disk.read(path).unwrap() != Some(Vec::new()))
        else {
            continue;
        };
        let mut copy = begin(&disk);
        copy.catch_up(&log.copy_source(), &CancelAfter::never()).unwrap();
        disk.fail_next_sync(
            &target().join(active.with_extension("log.cleaned").file_name().unwrap()),
        );
        assert!(copy.sync().is_err());
        complete_future_log(&disk, &mut writer, &mut log);
        assert_opens_as(&disk.crashed(seed), &state(&log));
    }
}

#[test]
fn a_full_or_failing_target_leaves_the_source_unchanged() {
    for seed in tier::seeds(SEEDS) {
        println!("seed {seed}");
        let disk = SimulatedDisk::new();
        let (mut writer, mut log) = random_log(&disk, seed);
        let before = state(&log);
        let mut copy = begin(&disk);
        let full = seed % 2 == 0;
        if full {
            disk.set_capacity(disk.used_bytes() + below(&writer.random, 4_000));
        } else {
            disk.fail_after(below(&writer.random, 10));
        }
        let done = copy
            .catch_up(&log.copy_source(), &CancelAfter::never())
            .and_then(|_| log.complete_future_log(&mut copy));
        match done {
            Ok(()) => {}
            Err(CopyError::NoRoom) => assert!(full),
            Err(CopyError::Target(_)) => assert!(!full),
            Err(other) => panic!("{other:?}"),
        }
        assert_eq!(state(&log), before);
        if full {
            disk.set_capacity(usize::MAX);
            FutureLog::remove(&disk, &target()).unwrap();
            for _ in 0..10 {
                writer.step(&disk, &mut log);
            }
        }
    }
}

#[test]
fn a_future_log_keeps_the_marks_of_lost_segments_and_of_an_unfinished_round() {
    const MARKS: [&str; 2] = ["highwater-lost-offsets.v1.0.4", "highwater-cleaning.v1.7"];
    let disk = SimulatedDisk::new();
    let files: Arc<dyn FileSystem> = Arc::new(disk.clone());
    files.create_dir_all(Path::new("/data")).unwrap();
    let mut log = Log::open(args(&disk, &source(), StartMode::Clean, Offset::ZERO)).unwrap();
    for mark in MARKS {
        files.open(&source().join(mark), OpenMode::CreateOrTruncate).unwrap();
    }
    let mut copy = FutureLog::begin(&files, &target(), topic_id()).unwrap();
    log.complete_future_log(&mut copy).unwrap();
    for mark in MARKS {
        assert!(files.stat(&target().join(mark)).unwrap().is_some(), "{mark}");
    }
}
