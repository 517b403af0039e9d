//! Power cuts, full disks and failed disks: synced data is kept, and no partial write is visible.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_config::{Durability, TopicSettings};
use highwater_env::{FileSystem, Random, SeededRandom};
use highwater_log::{AppendError, Log, OpenLog, StartMode};
use highwater_records::batch::BatchHeader;
use highwater_records::scan::scan;
use highwater_types::{LeaderEpoch, Offset};

use crate::support::batches::{Sender, batch, checked, marker, one};
use crate::support::logs::{NOW, bytes_of, limit, open_args, read_all};
use crate::support::simulated_disk::{SimulatedDisk, below};
use crate::support::strict_check::{Closed, check};
use crate::support::tier;

const RUNS: u64 = 4;
const STEPS: usize = 40;
const SEEDS: u64 = 200;
/// Regression seeds: the power is cut between a roll and the sync of the sealed segment's files,
/// with the recovery point at the roll.
const CUT_AT_ROLL_SEEDS: [u64; 3] = [263, 389, 653];
/// Regression seeds: segments expire before their producer state is synced.
const EARLY_EXPIRY_SEEDS: [u64; 2] = [204, 2867];
/// The id of the idempotent, non-transactional producer.
const PRODUCER: i64 = 5;
/// The ids of the transactional producers.
const TRANSACTIONAL: [i64; 3] = [10, 11, 12];

fn directory() -> PathBuf {
    PathBuf::from("/data/t-0")
}

fn args(disk: &SimulatedDisk, seed: u64, start: StartMode, log_start: Offset) -> OpenLog {
    let settings = TopicSettings {
        segment_bytes: 3_000,
        index_interval_bytes: 300,
        retention_bytes: 9_000,
        ..TopicSettings::default()
    };
    OpenLog { start, log_start, ..open_args(&disk.env(seed), &directory(), settings) }
}

/// The expected state of the log.
struct Model {
    random: SeededRandom,
    /// The base offset, end offset and stored bytes of every batch.
    appended: Vec<(Offset, Offset, Vec<u8>)>,
    /// Everything below this offset was synced.
    synced: Offset,
    /// The last checkpointed recovery point.
    recovery_point: Offset,
    /// The last checkpointed log start offset.
    log_start: Offset,
    /// The highest log start offset ever reached. Leader epochs below it may be lost even if a
    /// power cut brings their records back.
    deleted_to: Offset,
    now_ms: i64,
}

impl Model {
    fn new(seed: u64) -> Self {
        Self {
            random: SeededRandom::new(seed),
            appended: Vec::new(),
            synced: Offset::ZERO,
            recovery_point: Offset::ZERO,
            log_start: Offset::ZERO,
            deleted_to: Offset::ZERO,
            now_ms: NOW.get(),
        }
    }

    fn step(&mut self, log: &mut Log, epoch: LeaderEpoch) {
        match below(&self.random, 20) {
            0..=6 => self.append(log, epoch, (PRODUCER, false)),
            7..=9 => {
                let id = TRANSACTIONAL[below(&self.random, TRANSACTIONAL.len())];
                self.append(log, epoch, (id, true));
            }
            10 | 11 => self.end_transaction(log, epoch),
            12..=15 => self.sync(log),
            16 => self.sync_half(log),
            17 => {
                log.apply_retention(NOW, self.synced).expect("the disk works");
            }
            18 => {
                let to = below(&self.random, log.view().log_end.get() as usize + 1);
                log.raise_log_start_offset(Offset::new(to as i64).min(self.synced));
            }
            _ => self.checkpoint(log),
        }
    }

    fn checkpoint(&mut self, log: &mut Log) {
        if log.wants_interim_snapshot() {
            log.take_interim_snapshot();
        }
        self.recovery_point = log.recovery_point();
        self.log_start = log.view().log_start.max(self.log_start);
    }

    fn append(&mut self, log: &mut Log, epoch: LeaderEpoch, (id, transactional): (i64, bool)) {
        let count = 1 + below(&self.random, 3);
        self.now_ms += below(&self.random, 5) as i64 - 1;
        let value = vec![b'v'; below(&self.random, 400)];
        let values = vec![(value.as_slice(), self.now_ms); count];
        let sender = Sender { id, epoch: 0, sequence: self.next_sequence(id), transactional };
        self.append_bytes(log, epoch, &batch(&values, Some(sender)));
    }

    /// Writes a marker for a random producer, which ends its transaction if one is open.
    fn end_transaction(&mut self, log: &mut Log, epoch: LeaderEpoch) {
        let id = TRANSACTIONAL[below(&self.random, TRANSACTIONAL.len())];
        let commit = below(&self.random, 2) == 0;
        self.append_bytes(log, epoch, &marker(id, 0, commit, self.now_ms));
    }

    fn append_bytes(&mut self, log: &mut Log, epoch: LeaderEpoch, bytes: &[u8]) {
        let appended = log.append(&checked(bytes), epoch, NOW).expect("the disk works");
        assert!(!appended.duplicate);
        let view = log.view();
        let stored = view.read_tail(appended.base_offset, limit(view.log_end, 1 << 20));
        let stored = bytes_of(&stored.expect("in range").expect("just written"));
        self.appended.push((appended.base_offset, appended.end_offset, stored));
    }

    /// Returns the headers of a producer's data batches.
    fn sent_by(&self, id: i64) -> impl DoubleEndedIterator<Item = BatchHeader> {
        let headers = self.appended.iter().filter_map(|(_, _, bytes)| BatchHeader::parse(bytes));
        headers.filter(move |header| header.producer_id.get() == id && !header.is_control())
    }

    fn next_sequence(&self, id: i64) -> i32 {
        self.sent_by(id).map(|header| header.records_count).sum()
    }

    fn sync(&mut self, log: &mut Log) {
        let Some(work) = log.take_sync_work() else { return };
        work.files.iter().for_each(|file| file.sync().expect("the disk works"));
        for directory in &work.directories {
            self.files(log).sync_dir(directory).expect("the disk works");
        }
        log.mark_synced(&work);
        self.synced = work.end;
    }

    /// Syncs the pending files in two parts, split at random.
    fn sync_half(&mut self, log: &mut Log) {
        let Some(work) = log.take_sync_work() else { return };
        let half = below(&self.random, work.files.len() + 1);
        work.files[..half].iter().for_each(|file| file.sync().expect("the disk works"));
        // Nothing can intervene before the rest is synced, because only one thread syncs a log.
        work.files[half..].iter().for_each(|file| file.sync().expect("the disk works"));
        for directory in &work.directories {
            self.files(log).sync_dir(directory).expect("the disk works");
        }
        log.mark_synced(&work);
        self.synced = work.end;
    }

    fn files(&self, log: &Log) -> Arc<dyn FileSystem> {
        log.file_system()
    }

    /// Asserts that the recovered log is a prefix of what was appended and includes everything
    /// synced.
    fn check(&mut self, log: &Log, seed: u64) {
        let view = log.view();
        assert!(view.log_end >= self.synced, "seed {seed}: {} < {}", view.log_end, self.synced);
        let last = self.appended.last().map_or(Offset::ZERO, |(_, end, _)| *end);
        assert!(view.log_end <= last.max(self.log_start), "seed {seed}");
        let kept = read_all(view, view.log_start);
        let mut expected = Vec::new();
        let first = scan(&kept).next().map(|(_, batch)| batch.header().expect("v2").base_offset);
        self.appended.retain(|(_, end, _)| *end <= view.log_end);
        for (base, _, bytes) in &self.appended {
            if first.is_some_and(|first| *base >= first) {
                expected.extend_from_slice(bytes);
            }
        }
        let offsets = |bytes: &[u8]| {
            let batches = scan(bytes).map(|(_, batch)| batch.header().expect("v2"));
            batches.map(|header| header.base_offset.get()).collect::<Vec<_>>()
        };
        let found = offsets(&kept);
        let wanted = offsets(&expected);
        assert_eq!(found, wanted, "seed {seed}: from {} to {}", view.log_start, view.log_end);
        assert!(kept == expected, "seed {seed}: the log is not what was appended");
        self.synced = self.synced.min(view.log_end);
        self.check_transactions(log, seed);
    }

    /// Asserts that the open and aborted transactions match the surviving batches.
    fn check_transactions(&self, log: &Log, seed: u64) {
        let view = log.view();
        let mut open = BTreeMap::new();
        let mut aborted = Vec::new();
        for (base, _, bytes) in &self.appended {
            let header = BatchHeader::parse(bytes).expect("v2");
            if !header.is_control() {
                if header.is_transactional() {
                    open.entry(header.producer_id).or_insert(*base);
                }
            } else if let Some(first) = open.remove(&header.producer_id)
                && bytes[bytes.len() - 9] == 0
                && *base >= view.log_start
            {
                aborted.push((header.producer_id, first));
            }
        }
        let first_open = open.values().min().map(|first| *first.max(&view.log_start));
        assert_eq!(view.first_open, first_open, "seed {seed}");
        let found = view.aborted_between(view.log_start, view.log_end).expect("readable");
        let found: Vec<_> = found.iter().map(|one| (one.producer_id, one.first_offset)).collect();
        assert_eq!(found, aborted, "seed {seed}");
    }

    /// Asserts that the producer's last batch is still detected as a duplicate.
    fn check_producer(&self, log: &mut Log, epoch: LeaderEpoch, seed: u64) {
        let Some(newest) = self.sent_by(PRODUCER).next_back() else { return };
        let mut appended = self.appended.iter();
        let (base, _, stored) = appended
            .find(|(base, ..)| *base == newest.base_offset)
            .expect("the batch was appended");
        let again = log.append(&checked(stored), epoch, NOW).expect("a duplicate");
        assert!(again.duplicate && again.base_offset == *base, "seed {seed}");
    }
}

/// Runs a log several times, ending each run with a power cut.
fn run_and_crash(seed: u64) {
    let mut disk = SimulatedDisk::new();
    let mut model = Model::new(seed);
    let mut start = StartMode::Clean;
    for run in 0..RUNS {
        let epoch = LeaderEpoch::new(run as i32);
        let mut log = Log::open(args(&disk, seed, start, model.log_start))
            .unwrap_or_else(|error| panic!("seed {seed}, run {run}: {error}"));
        model.check(&log, seed);
        model.check_producer(&mut log, epoch, seed);
        if run > 0 {
            model.sync(&mut log);
            check(&disk, &directory(), Closed::No, log.view().log_start.max(model.deleted_to));
        }
        for _ in 0..below(&model.random, STEPS) {
            model.step(&mut log, epoch);
        }
        model.deleted_to = model.deleted_to.max(log.view().log_start);
        disk = disk.crashed(model.random.next_u64());
        start = StartMode::Unclean { recovery_point: model.recovery_point };
    }
}

fn seeds() -> Range<u64> {
    match std::env::var("HIGHWATER_SEEDS") {
        Ok(count) => 0..count.parse().expect("HIGHWATER_SEEDS is a number"),
        Err(_) => tier::seeds(SEEDS),
    }
}

#[test]
fn a_power_cut_loses_nothing_that_was_synced() {
    for seed in seeds().chain(CUT_AT_ROLL_SEEDS).chain(EARLY_EXPIRY_SEEDS) {
        run_and_crash(seed);
    }
}

/// Checkpoints and idles the log every few steps, and cuts the power again after each recovery.
#[test]
fn recovery_from_the_middle_of_a_segment_matches_a_full_recovery() {
    let epoch = LeaderEpoch::new(0);
    for seed in seeds() {
        let mut disk = SimulatedDisk::new();
        let mut model = Model::new(seed);
        let durability = if seed % 4 == 0 { Durability::Os } else { Durability::Fsync };
        let settings = TopicSettings {
            segment_bytes: 12_000,
            index_interval_bytes: 300,
            durability,
            ..TopicSettings::default()
        };
        let recover = |disk: &SimulatedDisk, model: &Model| {
            let start = StartMode::Unclean { recovery_point: model.recovery_point };
            let args = args(disk, seed, start, model.log_start);
            Log::open(OpenLog { settings: Arc::new(settings.clone()), ..args })
                .expect("the log opens")
        };
        for _ in 0..2 * RUNS {
            recover(&disk, &model);
            disk = disk.crashed(model.random.next_u64());
            let mut log = recover(&disk, &model);
            model.check(&log, seed);
            model.check_producer(&mut log, epoch, seed);
            model.sync(&mut log);
            check(&disk, &directory(), Closed::No, log.view().log_start.max(model.deleted_to));
            for step in 0..below(&model.random, STEPS) {
                model.step(&mut log, epoch);
                if step % 3 == 0 {
                    model.checkpoint(&mut log);
                    log.release_idle();
                }
            }
            model.deleted_to = model.deleted_to.max(log.view().log_start);
            disk = disk.crashed(model.random.next_u64());
        }
    }
}

/// Uses short runs without transactions, so that recovery mostly leaves the last segment's indexes
/// and snapshot unwritten.
#[test]
fn kills_shutdowns_and_power_cuts_in_any_order_leave_no_stale_files() {
    let epoch = LeaderEpoch::new(0);
    for seed in seeds() {
        let mut disk = SimulatedDisk::new();
        let mut model = Model::new(seed);
        for _ in 0..4 * RUNS {
            let start = StartMode::Unclean { recovery_point: model.recovery_point };
            let mut log = Log::open(args(&disk, seed, start, Offset::ZERO)).expect("the log opens");
            model.check(&log, seed);
            model.check_producer(&mut log, epoch, seed);
            model.sync(&mut log);
            check(&disk, &directory(), Closed::No, Offset::ZERO);
            // Append at least once, because the directory of an unwritten log need not be on disk.
            for _ in 0..below(&model.random, 4).max(usize::from(model.appended.is_empty())) {
                model.append(&mut log, epoch, (PRODUCER, false));
            }
            match below(&model.random, 4) {
                0 => model.checkpoint(&mut log),
                1 => disk = disk.crashed(model.random.next_u64()),
                _ => {
                    disk.cut_power_at(below(&model.random, 16));
                    log.close().expect("the disk works");
                    if let Some(left) = disk.after_power_cut(model.random.next_u64()) {
                        disk = left;
                        continue;
                    }
                    model.synced = log.view().log_end;
                    model.recovery_point = log.recovery_point();
                    disk = disk.crashed(model.random.next_u64());
                    check(&disk, &directory(), Closed::Yes, Offset::ZERO);
                }
            }
        }
    }
}

#[test]
fn a_full_disk_refuses_appends_and_nothing_else() {
    for limit_bytes in (900..6_000).step_by(137) {
        let disk = SimulatedDisk::new();
        let mut log =
            Log::open(args(&disk, 1, StartMode::Clean, Offset::ZERO)).expect("the disk works");
        let mut kept = Vec::new();
        disk.set_capacity(limit_bytes);
        let mut refused = 0;
        for round in 0..40 {
            let bytes = one(200, NOW.get() + round);
            match log.append(&checked(&bytes), LeaderEpoch::new(0), NOW) {
                Ok(appended) => kept.push(appended.base_offset),
                Err(AppendError::NoRoom(_)) => refused += 1,
                Err(other) => panic!("{other}"),
            }
            // Free some space from time to time.
            if refused > 3 {
                disk.set_capacity(disk.used_bytes() + limit_bytes);
                refused = 0;
            }
        }
        assert!(kept.len() > 10, "{limit_bytes}");
        assert_eq!(log.view().log_end, Offset::new(kept.len() as i64), "{limit_bytes}");
        let before = read_all(log.view(), Offset::ZERO);
        assert_eq!(scan(&before).count(), kept.len());
        disk.set_capacity(usize::MAX);
        log.close().expect("space is free again");
        check(&disk, &directory(), Closed::Yes, Offset::ZERO);
        let log = Log::open(args(&disk, 1, StartMode::Clean, Offset::ZERO)).expect("opens");
        assert!(read_all(log.view(), Offset::ZERO) == before);
    }
}

#[test]
fn a_full_disk_rejects_an_abort_marker_that_cannot_be_indexed() {
    for free in 0..400 {
        let disk = SimulatedDisk::new();
        let mut log =
            Log::open(args(&disk, 1, StartMode::Clean, Offset::ZERO)).expect("the disk works");
        let sender = Sender { id: 10, epoch: 0, sequence: 0, transactional: true };
        let bytes = batch(&[(&[b'v'; 50], NOW.get())], Some(sender));
        log.append(&checked(&bytes), LeaderEpoch::new(0), NOW).expect("space is free");
        disk.set_capacity(disk.used_bytes() + free);
        let abort = marker(10, 0, false, NOW.get());
        let tried = log.append(&checked(&abort), LeaderEpoch::new(0), NOW);
        let first_open = tried.is_err().then_some(Offset::ZERO);
        assert!(matches!(tried, Ok(_) | Err(AppendError::NoRoom(_))), "{free}: {tried:?}");
        assert_eq!(log.view().first_open, first_open, "{free}");
        disk.set_capacity(usize::MAX);
        if first_open.is_some() {
            log.append(&checked(&abort), LeaderEpoch::new(0), NOW).expect("space is free again");
        }
        let aborted = log.view().aborted_between(Offset::ZERO, Offset::new(2)).expect("readable");
        assert_eq!(aborted.len(), 1, "{free}");
    }
}

#[test]
fn a_failed_disk_rejects_appends_but_serves_reads() {
    for healthy in 0..60 {
        let disk = SimulatedDisk::new();
        let mut log =
            Log::open(args(&disk, 1, StartMode::Clean, Offset::ZERO)).expect("nothing is written");
        disk.fail_after(healthy);
        let mut appended = 0;
        let error = loop {
            match log.append(&checked(&one(200, NOW.get())), LeaderEpoch::new(0), NOW) {
                Ok(_) => appended += 1,
                Err(error) => break error,
            }
        };
        assert!(matches!(error, AppendError::Io(_)), "{error}");
        assert_eq!(log.view().log_end, Offset::new(appended));
        assert_eq!(scan(&read_all(log.view(), Offset::ZERO)).count(), appended as usize);
        // Appends keep failing even when the disk works again.
        disk.fail_after(usize::MAX);
        let again = log.append(&checked(&one(200, NOW.get())), LeaderEpoch::new(0), NOW);
        assert!(matches!(again, Err(AppendError::Io(_))));
        assert!(log.close().is_err(), "a clean shutdown must not be claimed");
    }
}

#[test]
fn recovery_truncates_even_without_space_to_save_the_tail() {
    let (disk, whole) = without_the_second_of_three();
    disk.set_capacity(disk.used_bytes());
    let start = StartMode::Unclean { recovery_point: Offset::ZERO };
    let log = Log::open(args(&disk, 1, start, Offset::ZERO)).expect("opens");
    assert_eq!(log.view().log_end, Offset::new(1));
    assert!(read_all(log.view(), Offset::ZERO) == whole[..whole.len() / 3]);
}

/// Returns a log of three equal batches whose second was lost in a power cut, and its original
/// bytes.
fn without_the_second_of_three() -> (SimulatedDisk, Vec<u8>) {
    let disk = SimulatedDisk::new();
    let mut log = Log::open(args(&disk, 1, StartMode::Clean, Offset::ZERO)).expect("opens");
    for _ in 0..3 {
        log.append(&checked(&one(50, NOW.get())), LeaderEpoch::new(0), NOW).expect("appends");
    }
    let whole = read_all(log.view(), Offset::ZERO);
    drop(log);
    let path = directory().join("00000000000000000000.log");
    let file = disk.open(&path, highwater_env::OpenMode::Existing).expect("the file exists");
    let third = whole.len() / 3;
    file.write_all_at(&vec![0; third], third as u64).expect("the disk works");
    (disk, whole)
}

#[test]
fn recovery_saves_the_truncated_tail_to_a_file() {
    let (disk, whole) = without_the_second_of_three();
    let third = whole.len() / 3;
    let start = StartMode::Unclean { recovery_point: Offset::ZERO };
    let log = Log::open(args(&disk, 1, start, Offset::ZERO)).expect("opens");
    assert_eq!(log.view().log_end, Offset::new(1));
    let name = format!("/data/highwater-cut.t-0.00000000000000000000.{third}");
    let saved = disk.read(Path::new(&name)).expect("readable").expect("the file exists");
    assert_eq!(saved.len(), whole.len() - third);
    assert_eq!(saved[third..], whole[2 * third..]);
}
