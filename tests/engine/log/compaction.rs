//! Model test of compaction: random records, tombstones and transactions, key maps that are too
//! small, clock jumps, restarts, and a power cut at every step of a round.
//!
//! Invariants: offsets never change, remaining records are unmodified, the latest record of each
//! key survives, aborted data is never delivered, and producer state is preserved.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_config::{CleanupPolicy, Codec, TopicSettings};
use highwater_env::{
    ByteBudget, Clock, Env, FileSystem, ManualClock, OpenMode, Random, SeededRandom,
};
use highwater_log::compaction::{
    Cancelled, CleanError, CleanerState, CleaningLimits, KeyMapLimits, Round, Throttler, assess,
};
use highwater_log::{Isolation, Log, LogView, OpenLog, StartMode};
use highwater_records::batch::HEADER_LEN;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::compress::Compression;
use highwater_records::reader::RecordReader;
use highwater_records::scan::scan;
use highwater_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

use crate::support::batches::{checked, marker};
use crate::support::consumer::consume;
use crate::support::logs::{NOW, open_args, read_all};
use crate::support::simulated_disk::{SimulatedDisk, below};
use crate::support::strict_check::{Closed, check};
use crate::support::tier;

const SEEDS: u64 = 30;
const STEPS: usize = 90;
const KEYS: usize = 9;
/// Producer 0 is idempotent; the others are transactional.
const PRODUCERS: usize = 3;
const DELETE_RETENTION_MS: i64 = 1_000;
/// The size of a key map slot. Some seeds use fewer slots than there are keys.
const SLOT_BYTES: usize = 24;

#[derive(Debug)]
struct Unthrottled;

impl Throttler for Unthrottled {
    fn go_on(&self, _bytes: u64) -> Result<(), Cancelled> {
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Visibility {
    /// Non-transactional or committed.
    Visible,
    Open,
    Aborted,
}

#[derive(Clone, Debug)]
struct ModelRecord {
    key: String,
    value: Option<String>,
    timestamp: i64,
    visibility: Visibility,
    producer: Option<usize>,
    /// The times of the first round that may have set its delete horizon and of the first that
    /// certainly did.
    first_tried: Option<i64>,
    first_done: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct ModelProducer {
    sequence: i32,
    transaction: Option<i64>,
}

struct Model {
    seed: u64,
    random: SeededRandom,
    clock: Arc<ManualClock>,
    disk: SimulatedDisk,
    settings: TopicSettings,
    map_slots: usize,
    written: BTreeMap<i64, ModelRecord>,
    /// Maps each record's offset to that of its transaction marker, once written.
    markers: BTreeMap<i64, i64>,
    producing: [ModelProducer; PRODUCERS],
    /// An old view, and the bytes that it returned when it was taken.
    reader: Option<(Arc<LogView>, Vec<u8>)>,
    checkpoint: Option<Offset>,
    synced: Offset,
    epoch: i32,
}

fn directory() -> PathBuf {
    PathBuf::from("/data/t-0")
}

impl Model {
    fn new(seed: u64) -> Self {
        let random = SeededRandom::new(seed);
        let delete = below(&random, 4) == 0;
        let settings = TopicSettings {
            cleanup_policy: CleanupPolicy { compact: true, delete },
            segment_bytes: 500 + 300 * below(&random, 4) as i32,
            index_interval_bytes: 150,
            delete_retention_ms: DELETE_RETENTION_MS,
            min_cleanable_dirty_ratio: 0.0,
            retention_bytes: 12_000,
            retention_ms: -1,
            ..TopicSettings::default()
        };
        Self {
            seed,
            clock: Arc::new(ManualClock::new(NOW)),
            disk: SimulatedDisk::new(),
            settings,
            map_slots: [7, 40, 2_000][below(&random, 3)],
            written: BTreeMap::new(),
            markers: BTreeMap::new(),
            producing: Default::default(),
            reader: None,
            checkpoint: None,
            synced: Offset::ZERO,
            epoch: 0,
            random,
        }
    }

    fn below(&self, bound: usize) -> usize {
        below(&self.random, bound)
    }

    fn now(&self) -> i64 {
        self.clock.wall().get()
    }

    fn args(&self, start: StartMode, log_start: Offset) -> OpenLog {
        let env = Env {
            clock: Arc::clone(&self.clock) as Arc<dyn Clock>,
            random: Arc::new(SeededRandom::new(self.seed)),
            files: Arc::new(self.disk.clone()),
        };
        let args = open_args(&env, &directory(), self.settings.clone());
        let cleaned_to = self.checkpoint.unwrap_or(Offset::ZERO);
        OpenLog { start, log_start, cleaned_to, producer_id_expiration_ms: i64::MAX, ..args }
    }

    /// Takes a view, or re-reads the one taken earlier. Cleaning and file removal in between must
    /// not change its contents.
    fn read(&mut self, log: &Log) {
        match self.reader.take() {
            Some((view, expected)) => {
                let read = read_all(&view, view.log_start);
                assert!(read == expected, "seed {}: an older view reads something else", self.seed);
            }
            None => {
                let view = Arc::clone(log.view());
                let bytes = read_all(&view, view.log_start);
                self.reader = Some((view, bytes));
            }
        }
    }

    fn step(&mut self, log: &mut Log) {
        match self.below(24) {
            20..=21 => self.read(log),
            0..=6 => self.append(log, None),
            7..=10 => self.append(log, Some(self.below(PRODUCERS))),
            11..=13 => self.end_transaction(log),
            14 => self.clock.advance_ms(self.below(800) as i64),
            15..=16 => self.sync(log),
            17 => {
                let left =
                    log.take_removal(Timestamp::new(i64::MAX)).run().expect("the disk works");
                assert!(left.is_none() || self.reader.is_some(), "seed {}: {left:?}", self.seed);
            }
            18 if self.settings.cleanup_policy.delete => {
                log.apply_retention(self.clock.wall(), self.synced).expect("the disk works");
            }
            _ => {
                self.sync(log);
                self.clean(log).unwrap_or_else(|error| panic!("seed {}: {error}", self.seed));
            }
        }
    }

    fn append(&mut self, log: &mut Log, producer: Option<usize>) {
        let codec = [Codec::None, Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd]
            [self.below(6)];
        let producing = producer.map(|producer| (producer, self.producing[producer]));
        let mut builder = BatchBuilder::new(BatchTemplate {
            compression: Compression::default_of(codec),
            transactional: producer.is_some_and(|producer| producer > 0),
            producer_id: ProducerId::new(producer.map_or(-1, |producer| producer as i64)),
            producer_epoch: ProducerEpoch::new(if producer.is_some() { 0 } else { -1 }),
            base_sequence: producing.map_or(-1, |(_, producing)| producing.sequence),
            ..BatchTemplate::default()
        });
        let base = log.view().log_end.get();
        let count = 1 + self.below(4);
        for offset in base..base + count as i64 {
            let record = ModelRecord {
                key: format!("key-{}", self.below(KEYS)),
                value: (self.below(5) > 0)
                    .then(|| format!("{offset}-{}", "v".repeat(self.below(60)))),
                timestamp: self.now() + self.below(5) as i64 - 2,
                visibility: if producer.is_some_and(|p| p > 0) {
                    Visibility::Open
                } else {
                    Visibility::Visible
                },
                producer,
                first_tried: None,
                first_done: None,
            };
            let value = record.value.as_deref().map(str::as_bytes);
            builder.append(Timestamp::new(record.timestamp), Some(record.key.as_bytes()), value);
            self.written.insert(offset, record);
        }
        let bytes = builder.build().expect("small");
        let epoch = LeaderEpoch::new(self.epoch);
        let active_base = log.active_base_offset();
        let appended = log
            .append(&checked(&bytes), epoch, self.clock.wall())
            .unwrap_or_else(|error| panic!("seed {}: producer {producer:?}: {error}", self.seed));
        assert_eq!((appended.base_offset.get(), appended.duplicate), (base, false));
        if let Some(producer) = producer {
            let producing = &mut self.producing[producer];
            producing.sequence += count as i32;
            if producer > 0 {
                producing.transaction.get_or_insert(base);
            }
        }
        self.sync_sealed(log, active_base);
    }

    fn end_transaction(&mut self, log: &mut Log) {
        let producer = 1 + self.below(PRODUCERS - 1);
        let Some(first) = self.producing[producer].transaction.take() else { return };
        let commit = self.below(2) == 0;
        let bytes = marker(producer as i64, 0, commit, self.now());
        let epoch = LeaderEpoch::new(self.epoch);
        let active_base = log.active_base_offset();
        let appended = log.append(&checked(&bytes), epoch, self.clock.wall()).expect("fits");
        for (offset, record) in self.written.range_mut(first..) {
            if record.producer == Some(producer) && record.visibility == Visibility::Open {
                record.visibility = if commit { Visibility::Visible } else { Visibility::Aborted };
                self.markers.insert(*offset, appended.base_offset.get());
            }
        }
        self.sync_sealed(log, active_base);
    }

    /// Syncs after a roll. A hole left in a sealed segment by a power cut would be
    /// indistinguishable from cleaning.
    fn sync_sealed(&mut self, log: &mut Log, active_base: Offset) {
        if log.active_base_offset() != active_base {
            self.sync(log);
        }
    }

    fn sync(&mut self, log: &mut Log) {
        let Some(work) = log.take_sync_work() else { return };
        work.files.iter().for_each(|file| file.sync().expect("the disk works"));
        for directory in &work.directories {
            log.file_system().sync_dir(directory).expect("the disk works");
        }
        log.mark_synced(&work);
        self.synced = work.end;
    }

    fn limits(&self) -> CleaningLimits {
        let keys = KeyMapLimits { bytes_max: self.map_slots * SLOT_BYTES, load_factor: 0.9 };
        CleaningLimits { keys, buffer_bytes: 200 }
    }

    /// Runs one cleaning round as the broker does.
    fn clean(&mut self, log: &mut Log) -> Result<(), CleanError> {
        let settled = log.view().first_open.unwrap_or(self.synced).min(self.synced);
        let state = CleanerState { checkpoint: self.checkpoint, settled, now: self.clock.wall() };
        let assessment = assess(log.view(), &self.settings, &state).expect("readable");
        if !assessment.is_due(&self.settings) {
            return Ok(());
        }
        let now = self.now();
        let tried = self.written.range_mut(..assessment.range.to.get());
        tried.for_each(|(_, record)| _ = record.first_tried.get_or_insert(now));
        let budget = ByteBudget::new(1 << 20);
        let source = log.cleaning_source();
        let mut round =
            Round::begin(source, assessment.range, self.limits(), &budget, &Unthrottled)?;
        assert!(round.end() > assessment.range.from, "seed {}: no progress", self.seed);
        while let Some(replacement) = round.next(&Unthrottled)? {
            log.replace(&replacement, self.clock.wall()).expect("nothing was deleted");
        }
        self.sync(log);
        self.checkpoint = Some(round.end());
        self.check_clean(log, round.end().get());
        let done = self.written.range_mut(..round.end().get());
        done.for_each(|(_, record)| _ = record.first_done.get_or_insert(now));
        Ok(())
    }

    /// Returns the offsets of the remaining records and asserts that each is unmodified.
    fn remaining_offsets(&self, log: &Log) -> Vec<i64> {
        let seed = self.seed;
        let mut left = Vec::new();
        for (_, batch) in scan(&read_all(log.view(), log.view().log_start)) {
            let header = batch.header().expect("magic 2");
            if header.is_control() {
                continue;
            }
            let records = &batch.bytes()[HEADER_LEN..];
            let mut reader = RecordReader::new(&header, records, 1 << 20).expect("readable");
            while let Some(record) = reader.next() {
                let record = record.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
                let offset = record.offset(&header).get();
                let written = &self.written[&offset];
                let key = record.key.map(|key| String::from_utf8(key.to_vec()).unwrap());
                let value = record.value.map(|value| String::from_utf8(value.to_vec()).unwrap());
                assert_eq!(key.as_ref(), Some(&written.key), "seed {seed}: {offset}");
                assert_eq!(value, written.value, "seed {seed}: {offset}");
                let timestamp = record.timestamp(&header).get();
                assert_eq!(timestamp, written.timestamp, "seed {seed}: {offset}");
                left.push(offset);
            }
        }
        assert!(left.is_sorted_by(|a, b| a < b), "seed {seed}: {left:?}");
        left
    }

    /// Returns the offset of the latest non-aborted record of each key below `end`.
    fn newest(&self, end: i64) -> BTreeMap<&str, i64> {
        let good = self
            .written
            .range(..end)
            .filter(|(_, record)| record.visibility != Visibility::Aborted);
        good.map(|(offset, record)| (record.key.as_str(), *offset)).collect()
    }

    /// Checks the invariants that hold at all times.
    fn check(&self, log: &Log) {
        let view = log.view();
        let seed = self.seed;
        let left = self.remaining_offsets(log);
        let log_start = view.log_start.get();
        for (key, offset) in self.newest(i64::MAX) {
            let record = &self.written[&offset];
            let may_be_gone = record.value.is_none()
                && record.first_tried.is_some_and(|at| self.now() >= at + DELETE_RETENTION_MS);
            let there = left.binary_search(&offset).is_ok();
            assert!(
                there || may_be_gone || offset < log_start,
                "seed {seed}: the newest of {key} at {offset} is gone: {record:?}"
            );
        }
        self.check_transactions(log, &left);
        check(&self.disk, &directory(), Closed::No, view.log_start);
    }

    fn check_transactions(&self, log: &Log, left: &[i64]) {
        let view = log.view();
        let seed = self.seed;
        let seen = consume(view, Isolation::ReadCommitted).offsets;
        let stable = view.first_open.unwrap_or(view.log_end).get();
        let expected: Vec<i64> = left
            .iter()
            .copied()
            .filter(|offset| *offset < stable && *offset >= view.log_start.get())
            .filter(|offset| self.written[offset].visibility == Visibility::Visible)
            .collect();
        assert_eq!(seen, expected, "seed {seed}: what a read_committed consumer sees");
        let bytes = read_all(view, view.log_start);
        let control: Vec<i64> = scan(&bytes)
            .filter_map(|(_, batch)| batch.header().filter(|h| h.is_control()))
            .filter(|header| header.records_count > 0)
            .map(|header| header.base_offset.get())
            .collect();
        for offset in
            left.iter().filter(|offset| self.written[offset].visibility != Visibility::Open)
        {
            let Some(marker) = self.markers.get(offset) else { continue };
            assert!(control.contains(marker), "seed {seed}: {offset} lost its marker {marker}");
        }
    }

    /// Checks the result of a completed round.
    fn check_clean(&self, log: &Log, end: i64) {
        let seed = self.seed;
        let now = self.now();
        let newest = self.newest(end);
        for offset in self.remaining_offsets(log).into_iter().take_while(|offset| *offset < end) {
            let record = &self.written[&offset];
            assert_eq!(newest.get(record.key.as_str()), Some(&offset), "seed {seed}: {record:?}");
            let expired = record.value.is_none()
                && record.first_done.is_some_and(|at| now >= at + DELETE_RETENTION_MS);
            assert!(!expired, "seed {seed}: the tombstone at {offset} is still there: {record:?}");
        }
    }

    /// Reopens the log after a clean shutdown, a kill or a power cut.
    fn restart(&mut self, mut log: Log) -> Log {
        self.reader = None;
        let log_start = log.view().log_start;
        let start = match self.below(3) {
            0 => {
                log.close().expect("closes");
                self.synced = log.view().log_end;
                check(&self.disk, &directory(), Closed::Yes, log_start);
                StartMode::Clean
            }
            1 => StartMode::Unclean { recovery_point: Offset::ZERO },
            _ => {
                self.disk = self.disk.crashed(self.random.next_u64());
                StartMode::Unclean { recovery_point: Offset::ZERO }
            }
        };
        drop(log);
        self.reopen(start, log_start)
    }

    fn reopen(&mut self, start: StartMode, log_start: Offset) -> Log {
        self.epoch += 1;
        let args = self.args(start, log_start);
        let mut log = Log::open(args).unwrap_or_else(|e| panic!("seed {}: {e}", self.seed));
        let end = log.view().log_end;
        assert!(end >= self.synced, "seed {}: {end} < {}", self.seed, self.synced);
        self.sync(&mut log);
        self.synced = end;
        self.forget_from(end.get());
        self.check_producers(&log);
        log
    }

    /// Removes from the model everything from `end` on, which was never synced and is lost.
    fn forget_from(&mut self, end: i64) {
        self.written.split_off(&end);
        for offset in self
            .markers
            .extract_if(.., |_, marker| *marker >= end)
            .map(|(o, _)| o)
            .collect::<Vec<_>>()
        {
            if let Some(record) = self.written.get_mut(&offset) {
                record.visibility = Visibility::Open;
            }
        }
        for producer in 0..PRODUCERS {
            let of_producer = self.written.iter().filter(|(_, r)| r.producer == Some(producer));
            let sequence = of_producer.clone().count() as i32;
            let mut open = of_producer.filter(|(_, record)| record.visibility == Visibility::Open);
            let transaction = open.next().map(|(offset, _)| *offset);
            // Records that were cleaned away are still counted in the model.
            self.producing[producer] = ModelProducer { sequence, transaction };
        }
    }

    /// Checks that every producer keeps its last sequence, whatever the cleaner has removed.
    fn check_producers(&self, log: &Log) {
        let known = log.active_producers();
        for (id, producing) in self.producing.iter().enumerate() {
            let Some(known) = known.iter().find(|known| known.id.get() == id as i64) else {
                assert_eq!(producing.sequence, 0, "seed {}: producer {id} is forgotten", self.seed);
                continue;
            };
            assert_eq!(known.last_sequence, producing.sequence - 1, "seed {}: {id}", self.seed);
            let transaction = known.transaction_start.map(Offset::get);
            assert_eq!(transaction, producing.transaction, "seed {}: {id}", self.seed);
        }
    }
}

#[test]
fn a_compacted_log_matches_its_model() {
    for seed in tier::seeds(SEEDS) {
        let mut model = Model::new(seed);
        let mut log = Log::open(model.args(StartMode::Clean, Offset::ZERO)).expect("opens");
        for _ in 0..STEPS {
            if model.below(15) == 0 {
                log = model.restart(log);
            }
            model.step(&mut log);
            model.check(&log);
        }
        log.close().expect("closes");
        check(&model.disk, &directory(), Closed::Yes, log.view().log_start);
    }
}

/// Returns a fully synced log with dirty segments.
fn dirty(seed: u64) -> (Model, Log) {
    let mut model = Model::new(seed);
    model.settings.cleanup_policy.delete = false;
    let mut log = Log::open(model.args(StartMode::Clean, Offset::ZERO)).expect("opens");
    for round in 0..60 {
        match model.below(3) {
            0 => model.append(&mut log, None),
            1 => model.append(&mut log, Some(model.below(PRODUCERS))),
            _ => model.end_transaction(&mut log),
        }
        model.clock.advance_ms(20);
        if round % 25 == 24 {
            model.sync(&mut log);
            model.clean(&mut log).expect("the disk works");
        }
    }
    model.sync(&mut log);
    (model, log)
}

#[test]
fn a_power_cut_at_any_step_of_a_round_leaves_the_log_whole() {
    const ROUNDS: u64 = 3;
    const CRASHES: u64 = 4;
    let mut all_operations = 0;
    println!("seeds 0..{ROUNDS}, {CRASHES} crashes at each operation");
    for seed in 0..ROUNDS {
        let mut operations = 0;
        loop {
            let mut finished = false;
            for crash in 0..CRASHES {
                let (mut model, mut log) = dirty(seed);
                model.disk.fail_after(operations);
                finished = clean_until_failure(&mut model, &mut log);
                let log_start = log.view().log_start;
                drop(log);
                model.disk = model.disk.crashed(seed * 1_000_003 + operations as u64 * 31 + crash);
                let start = StartMode::Unclean { recovery_point: Offset::ZERO };
                let mut log = model.reopen(start, log_start);
                model.check(&log);
                model.clean(&mut log).expect("the disk works again");
                model.check(&log);
            }
            if finished {
                break;
            }
            operations += tier::sweep_stride();
        }
        all_operations += operations;
    }
    assert!(all_operations > 60, "the rounds wrote too little: {all_operations} operations");
}

/// Kafka's recovery points lag its cleaner by up to a minute, and the cleanup policy may have
/// changed since.
#[test]
fn cleaner_gaps_are_not_data_loss_after_a_policy_change() {
    const SEEDS: u64 = 20;
    for seed in tier::seeds(SEEDS) {
        let (mut model, mut log) = dirty(seed);
        model.clean(&mut log).expect("the disk works");
        let log_start = log.view().log_start;
        let log_end = log.view().log_end;
        drop(log);
        model.settings.cleanup_policy = CleanupPolicy { compact: false, delete: true };
        let log = model.reopen(StartMode::Unclean { recovery_point: Offset::ZERO }, log_start);
        assert_eq!(log.view().log_end, log_end, "seed {seed}");
        model.check(&log);
    }
}

/// Runs a round on a disk that fails partway. Returns whether the round completed first.
fn clean_until_failure(model: &mut Model, log: &mut Log) -> bool {
    let settled = log.view().first_open.unwrap_or(model.synced);
    let checkpoint = model.checkpoint;
    let now = model.clock.wall();
    let state = CleanerState { checkpoint, settled, now };
    let assessment = assess(log.view(), &model.settings, &state).expect("readable");
    assert!(assessment.is_due(&model.settings));
    let tried = model.written.range_mut(..assessment.range.to.get());
    tried.for_each(|(_, record)| _ = record.first_tried.get_or_insert(now.get()));
    let budget = ByteBudget::new(1 << 20);
    let source = log.cleaning_source();
    let limits = model.limits();
    let Ok(mut round) = Round::begin(source, assessment.range, limits, &budget, &Unthrottled)
    else {
        return false;
    };
    loop {
        match round.next(&Unthrottled) {
            Ok(Some(replacement)) => {
                log.replace(&replacement, now).expect("renames work");
            }
            Ok(None) => return true,
            Err(_) => return false,
        }
    }
}

#[test]
fn a_cleaned_segment_keeps_the_modification_time_of_its_last_source() {
    let (mut model, mut log) = dirty(0);
    let sealed = log.active_base_offset();
    let mut ages = BTreeMap::new();
    for (number, base) in (1..).zip(log_files(&model.disk)) {
        let path = directory().join(format!("{base:020}.log"));
        let file = model.disk.open(&path, OpenMode::ReadOnly).expect("the path exists");
        ages.insert(base, NOW.get() + number);
        file.set_modified(Timestamp::new(NOW.get() + number)).expect("the disk works");
    }
    assert!(ages.len() > 3, "{ages:?}");
    model.checkpoint = None;
    model.clean(&mut log).expect("the disk works");
    let left: Vec<i64> = log_files(&model.disk).filter(|base| *base < sealed.get()).collect();
    assert!(left.len() < ages.len() - 1, "segments were merged: {left:?} of {ages:?}");
    for (number, base) in left.iter().enumerate() {
        let next = left.get(number + 1).copied().unwrap_or(sealed.get());
        let last = ages.range(..next).next_back().expect("one at or below").1;
        let path = directory().join(format!("{base:020}.log"));
        let stat = model.disk.stat(&path).expect("readable").expect("the path exists");
        assert_eq!(stat.modified.get(), *last, "{base}");
    }
}

/// Lists the base offsets of the segments on disk.
fn log_files(disk: &SimulatedDisk) -> impl Iterator<Item = i64> {
    let names =
        disk.list(&directory()).expect("the path exists").into_iter().map(|entry| entry.name);
    names.filter_map(|name| name.strip_suffix(".log")?.parse().ok())
}

#[test]
fn a_cleaner_checkpoint_outside_the_log_is_ignored() {
    let (mut model, mut log) = dirty(0);
    log.raise_log_start_offset(Offset::new(7));
    let end = log.view().log_end.get();
    let dirty_from = |checkpoint: i64| {
        let checkpoint = Some(Offset::new(checkpoint));
        let state = CleanerState { checkpoint, settled: model.synced, now: model.clock.wall() };
        let assessment = assess(log.view(), &model.settings, &state).expect("readable");
        (assessment.range.from.get(), assessment.checkpoint_invalid)
    };
    assert_eq!([6, end + 1].map(dirty_from), [(7, true); 2], "below the start, above the end");
    assert_eq!([7, end].map(dirty_from), [(7, false), (end, false)]);
    model.checkpoint = Some(Offset::new(end + 1));
    model.clean(&mut log).expect("cleaning restarts at the log start offset");
}
