//! Repeats two cleanings that Apache Kafka performed. The result must have the same batches,
//! records, offsets, segments and indexes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_config::{CleanupPolicy, Codec, TopicSettings};
use highwater_env::{ByteBudget, Env, ManualClock};
use highwater_log::compaction::{
    Cancelled, CleanerState, CleaningLimits, KeyMapLimits, Round, Throttler, assess,
};
use highwater_log::{Log, OpenLog};
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::reader::RecordReader;
use highwater_records::scan::{StoredBatch, scan};
use highwater_types::{Offset, Timestamp};

use crate::support::golden;
use crate::support::logs::open_args;

/// Applies to all topics except the `-kept` ones, which retain their tombstones and markers.
const DELETE_RETENTION_MS: i64 = 5;
const LONG_RETENTION_MS: i64 = 360_000_000_000;
const TOPICS: [&str; 8] = [
    "codecs",
    "append-time",
    "tombstones",
    "tombstones-kept",
    "transactions",
    "transactions-kept",
    "producers",
    "last-word",
];

#[derive(Debug)]
struct Unthrottled;

impl Throttler for Unthrottled {
    fn go_on(&self, _bytes: u64) -> Result<(), Cancelled> {
        Ok(())
    }
}

/// One cleaning: the log directory before it, and Kafka's result.
struct Cleaning {
    before: PathBuf,
    after: PathBuf,
    topic: &'static str,
}

impl Cleaning {
    fn partition(&self, side: &Path) -> PathBuf {
        side.join(format!("{}-0", self.topic))
    }

    fn delete_retention_ms(&self) -> i64 {
        if self.topic.ends_with("-kept") { LONG_RETENTION_MS } else { DELETE_RETENTION_MS }
    }

    fn settings(&self) -> TopicSettings {
        TopicSettings {
            cleanup_policy: CleanupPolicy { compact: true, delete: false },
            segment_bytes: 1_500,
            segment_index_bytes: 65_532,
            index_interval_bytes: 300,
            min_cleanable_dirty_ratio: 0.01,
            delete_retention_ms: self.delete_retention_ms(),
            ..TopicSettings::default()
        }
    }

    /// The time of Kafka's cleaning, derived from the delete horizons that it added.
    fn time(&self) -> Timestamp {
        let horizons = |side: &Path| {
            let files = files(&self.partition(side), ".log");
            let horizons = files.values().flat_map(|bytes| horizons(bytes)).collect::<Vec<_>>();
            horizons.into_iter().max()
        };
        let new = horizons(&self.after).filter(|new| Some(*new) > horizons(&self.before));
        // If it added none, use a time after all existing horizons.
        new.map_or(Timestamp::new(4_000_000_000_000), |horizon| {
            Timestamp::new(horizon.get() - self.delete_retention_ms())
        })
    }

    fn open(&self) -> Log {
        let clock = Arc::new(ManualClock::new(self.time()));
        let env = Env { clock, ..Env::system() };
        let directory = self.partition(&self.before);
        let metadata = std::fs::read_to_string(directory.join("partition.metadata")).unwrap();
        let args = OpenLog {
            topic_id: metadata.rsplit(' ').next().unwrap().parse().expect("a topic id"),
            // Kafka's setting. With the default, producers with old records expire when the log is
            // opened.
            producer_id_expiration_ms: i32::MAX.into(),
            ..open_args(&env, &directory, self.settings())
        };
        Log::open(args).expect("Kafka's directory opens")
    }

    /// Runs one round over all segments before the active one.
    fn run(&self) -> Log {
        let mut log = self.open();
        let state = CleanerState {
            checkpoint: cleaned_to(&self.before, self.topic),
            settled: log.view().log_end,
            now: self.time(),
        };
        let assessment = assess(log.view(), &self.settings(), &state).unwrap();
        assert!(assessment.is_due(&self.settings()), "{}", self.topic);
        let keys = KeyMapLimits { bytes_max: 1 << 20, load_factor: 0.9 };
        let limits = CleaningLimits { keys, buffer_bytes: 64 << 10 };
        let budget = ByteBudget::new(64 << 20);
        let source = log.cleaning_source();
        let mut round =
            Round::begin(source, assessment.range, limits, &budget, &Unthrottled).unwrap();
        while let Some(replacement) = round.next(&Unthrottled).unwrap() {
            log.replace(&replacement, self.time()).unwrap();
        }
        assert_eq!(Some(round.end()), cleaned_to(&self.after, self.topic), "{}", self.topic);
        log.take_removal(Timestamp::new(i64::MAX)).run().unwrap();
        log
    }

    fn compare(&self) {
        let log = self.run();
        let active = format!("{:020}", log.active_base_offset().get());
        let sealed = |side: &Path, suffix: &str| -> BTreeMap<String, Vec<u8>> {
            let mut files = files(&self.partition(side), suffix);
            files.retain(|name, bytes| {
                !name.starts_with(&active) && (suffix == ".log" || !bytes.is_empty())
            });
            files
        };
        let ours = sealed(&self.before, ".log");
        let kafkas = sealed(&self.after, ".log");
        let names = |files: &BTreeMap<String, Vec<u8>>| files.keys().cloned().collect::<Vec<_>>();
        assert_eq!(names(&ours), names(&kafkas), "{}", self.topic);
        for (name, kafkas) in &kafkas {
            compare_segments(&ours[name], kafkas, &format!("{} {name}", self.topic));
        }
        for suffix in [".index", ".timeindex", ".txnindex"] {
            // Index positions depend on compressed sizes, which differ between codec
            // implementations.
            if self.topic == "codecs" || suffix == ".index" && ours != kafkas {
                continue;
            }
            assert_eq!(sealed(&self.before, suffix), sealed(&self.after, suffix), "{}", self.topic);
        }
    }
}

fn files(directory: &Path, suffix: &str) -> BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let named = entries.map(|path| (path.file_name().unwrap().to_str().unwrap().to_owned(), path));
    let wanted = named.filter(|(name, _)| name.ends_with(suffix));
    wanted.map(|(name, path)| (name, std::fs::read(path).unwrap())).collect()
}

fn horizons(segment: &[u8]) -> impl Iterator<Item = Timestamp> {
    scan(segment).filter_map(|(_, batch)| batch.header()?.delete_horizon())
}

fn cleaned_to(side: &Path, topic: &str) -> Option<Offset> {
    let text = std::fs::read_to_string(side.join("cleaner-offset-checkpoint")).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("{topic} 0 ")))?;
    Some(Offset::new(line.parse().unwrap()))
}

/// Compares batch headers and records, and the bytes of uncompressed batches.
fn compare_segments(ours: &[u8], kafkas: &[u8], name: &str) {
    let ours: Vec<_> = scan(ours).collect();
    let kafkas: Vec<_> = scan(kafkas).collect();
    let headers = |batches: &[(usize, StoredBatch<'_>)]| {
        batches.iter().map(|(_, batch)| comparable(batch)).collect::<Vec<_>>()
    };
    assert_eq!(headers(&ours), headers(&kafkas), "{name}: batches");
    for ((_, ours), (_, kafkas)) in ours.iter().zip(&kafkas) {
        let at = format!("{name}: batch at {}", kafkas.header().unwrap().base_offset);
        ours.verify().unwrap_or_else(|damage| panic!("{at}: {damage}"));
        assert_eq!(records(ours), records(kafkas), "{at}");
        if kafkas.header().unwrap().codec().unwrap() == Codec::None {
            assert_eq!(ours.bytes(), kafkas.bytes(), "{at}: bytes");
        }
    }
}

/// The header without its length and CRC, which depend on the codec implementation.
fn comparable(batch: &StoredBatch<'_>) -> BatchHeader {
    BatchHeader { batch_length: 0, crc: 0, ..batch.header().expect("magic 2") }
}

fn records(batch: &StoredBatch<'_>) -> Vec<String> {
    let header = batch.header().unwrap();
    let mut reader = RecordReader::new(&header, &batch.bytes()[HEADER_LEN..], 1 << 20).unwrap();
    let mut records = Vec::new();
    while let Some(record) = reader.next() {
        let record = record.unwrap();
        records.push(format!(
            "{} {} {:?} {:?} {:?}",
            record.offset(&header),
            record.timestamp(&header),
            record.key,
            record.value,
            record.headers.iter().collect::<Vec<_>>()
        ));
    }
    records
}

fn compare(before: &str, after: &str) {
    let root = golden::unpack("compaction", "data.tar.gz");
    for topic in TOPICS {
        let [before, after] = [before, after].map(|side| root.path().join(side));
        Cleaning { before, after, topic }.compare();
    }
}

#[test]
fn the_first_cleaning_matches_kafka() {
    compare("in", "once");
}

/// Tombstones and markers that got a delete horizon in the first cleaning are now removed.
#[test]
fn a_second_cleaning_after_the_delete_horizon_matches_kafka() {
    compare("in2", "twice");
}

#[test]
fn aborted_records_supersede_nothing_when_their_indexes_are_lost() {
    let root = golden::unpack("compaction", "data.tar.gz");
    for topic in ["transactions", "transactions-kept"] {
        let [before, after] = ["in", "once"].map(|side| root.path().join(side));
        let cleaning = Cleaning { before, after, topic };
        let directory = cleaning.partition(&cleaning.before);
        let indexes = files(&directory, ".txnindex");
        assert!(!indexes.is_empty());
        indexes.keys().for_each(|name| std::fs::remove_file(directory.join(name)).unwrap());
        cleaning.compare();
    }
}
