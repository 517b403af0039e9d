//! Backs up a broker under load, restores the backups and verifies them with clients. The load
//! consists of transactions that commit offsets, a plain producer, a committing group and a
//! compacted topic.
//!
//! Transaction i writes i to every partition of a topic and commits offset i for a group; every
//! fourth transaction is aborted. In every partition, a restored broker must have exactly the
//! committed transactions up to the group's offset.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread;

use highwater_env::Disk;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer};
use rdkafka::{Offset, TopicPartitionList};
use tempfile::TempDir;

use crate::harness::{
    self, TIMEOUT, committed_offset, config, create_topic, free_address, group_client,
};
use crate::support::process::Process;
use crate::support::strict_check;
use crate::support::strict_check::Closed;
use crate::support::tier::short_or_long;
use crate::transactional::producers::{End, GROUP, Producer, SOURCE, V1};
use crate::transactional::reader::Reader;

const WHOLE: &str = "whole";
const PARTITIONS: i32 = 6;
const PLAIN: &str = "plain";
const PLAIN_GROUP: &str = "plain-group";
const COMPACTED: &str = "compacted";
const KEYS: i64 = 20;

fn backup_count() -> usize {
    short_or_long(2, 4)
}

/// Steps that each workload completes between two backups.
fn steps_between_backups() -> usize {
    short_or_long(6, 15)
}

/// The acknowledged progress of the workloads.
#[derive(Default)]
struct Acknowledged {
    transactions: AtomicI64,
    records: AtomicI64,
    /// Each round writes its number under every key.
    rounds: AtomicI64,
    stop: AtomicBool,
}

impl Acknowledged {
    fn is_running(&self) -> bool {
        !self.stop.load(Ordering::SeqCst)
    }
}

fn transactions(address: &str, state: &Acknowledged, done: &Sender<()>) {
    let mut producer = V1::init(address, "id");
    let mut number = 0;
    while state.is_running() {
        producer.begin();
        let end = if number % 4 == 3 { End::Abort } else { End::Commit };
        let value = if end == End::Commit {
            format!("{}", state.transactions.load(Ordering::SeqCst))
        } else {
            "aborted".to_owned()
        };
        for partition in 0..PARTITIONS {
            producer.send(WHOLE, partition, &value);
        }
        producer.flush();
        producer.send_offset(state.transactions.load(Ordering::SeqCst) + 1);
        producer.end(end).expect("it ends");
        state.transactions.fetch_add(i64::from(end == End::Commit), Ordering::SeqCst);
        number += 1;
        let _ = done.send(());
    }
}

fn records(address: &str, state: &Acknowledged, done: &Sender<()>) {
    let producer: ThreadedProducer<DefaultProducerContext> =
        config(address).create().expect("a producer");
    let group = group_client(address, PLAIN_GROUP);
    while state.is_running() {
        let next = state.records.load(Ordering::SeqCst);
        for value in next..next + 20 {
            harness::send(&producer, PLAIN, 0, &value.to_string());
        }
        producer.flush(TIMEOUT).expect("acknowledged");
        state.records.fetch_add(20, Ordering::SeqCst);
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(PLAIN, 0, Offset::Offset(next + 20)).expect("an offset");
        group.commit(&offsets, CommitMode::Sync).expect("it commits");
        let _ = done.send(());
    }
}

fn rounds(address: &str, state: &Acknowledged, done: &Sender<()>) {
    let producer: ThreadedProducer<DefaultProducerContext> =
        config(address).create().expect("a producer");
    while state.is_running() {
        let round = state.rounds.load(Ordering::SeqCst);
        let value = format!("{round:>20000}");
        for key in 0..KEYS {
            let key = key.to_string();
            let record = BaseRecord::to(COMPACTED).partition(0).key(&key).payload(&value);
            producer
                .send(record)
                .map_err(|(error, _)| error)
                .expect("space in the producer's queue");
        }
        producer.flush(TIMEOUT).expect("acknowledged");
        state.rounds.fetch_add(1, Ordering::SeqCst);
        let _ = done.send(());
    }
}

fn create_compacted(address: &str) {
    let admin: AdminClient<DefaultClientContext> = config(address).create().expect("a client");
    let topic = NewTopic::new(COMPACTED, 1, TopicReplication::Fixed(1))
        .set("cleanup.policy", "compact")
        .set("segment.bytes", "1048576")
        .set("min.cleanable.dirty.ratio", "0.01");
    let options = AdminOptions::new().request_timeout(Some(TIMEOUT));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let results = runtime.block_on(admin.create_topics([&topic], &options)).expect("a response");
    assert!(results.iter().all(Result::is_ok), "{results:?}");
}

fn highwater(arguments: &[&str]) {
    let ended =
        Command::new(env!("CARGO_BIN_EXE_highwater")).args(arguments).output().expect("runs");
    let output = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(ended.status.success(), "{arguments:?}: {output}");
    println!("{}", String::from_utf8_lossy(&ended.stdout));
}

/// A snapshot of [`Acknowledged`], with its time.
#[derive(Clone, Copy)]
struct Progress {
    at: u128,
    transactions: i64,
    records: i64,
    rounds: i64,
}

impl Progress {
    fn of(state: &Acknowledged) -> Self {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        Self {
            transactions: state.transactions.load(Ordering::SeqCst),
            records: state.records.load(Ordering::SeqCst),
            rounds: state.rounds.load(Ordering::SeqCst),
            at: since.expect("after 1970").as_millis(),
        }
    }
}

/// Runs all workloads against a new broker. Calls `step` with the call number each time that all of
/// them have made progress.
fn under_load(
    data: &Path,
    address: &str,
    settings: &[String],
    calls: usize,
    mut step: impl FnMut(usize, &Acknowledged),
) {
    let _broker = Process::launch(data, address, settings);
    create_topic(address, WHOLE, PARTITIONS);
    create_topic(address, SOURCE, 1);
    create_topic(address, PLAIN, 1);
    create_compacted(address);
    let state = Acknowledged::default();
    thread::scope(|scope| {
        let loads: [fn(&str, &Acknowledged, &Sender<()>); 3] = [transactions, records, rounds];
        let running: Vec<_> = loads
            .into_iter()
            .map(|load| {
                let (done, steps) = channel();
                let state = &state;
                scope.spawn(move || load(address, state, &done));
                steps
            })
            .collect();
        for number in 0..calls {
            for steps in &running {
                (0..steps_between_backups())
                    .for_each(|_| steps.recv_timeout(TIMEOUT).expect("a step"));
            }
            step(number, &state);
        }
        state.stop.store(true, Ordering::SeqCst);
    });
}

#[test]
fn a_backup_under_load_is_a_consistent_snapshot() {
    let root = TempDir::new().expect("a directory");
    let address = free_address();
    let data = root.path().join("data");
    let mut backups = Vec::new();
    let settings = ["log.cleaner.backoff.ms=50".to_owned()];
    under_load(&data, &address, &settings, backup_count(), |number, state| {
        let least = Progress::of(state);
        let archive = root.path().join(format!("{number}.tar.zst"));
        let archive = archive.to_str().expect("text");
        let data = data.to_str().expect("text");
        highwater(&["backup", archive, "--data-dir", data]);
        backups.push((archive.to_owned(), least));
    });
    for (archive, least) in &backups {
        let target = TempDir::new().expect("a directory");
        let directory = target.path().join("restored");
        highwater(&["restore", archive, "--data-dir", directory.to_str().expect("text")]);
        verify_restore(&directory, least);
    }
}

#[test]
fn a_backup_can_be_restored_to_any_earlier_point_in_time() {
    let root = TempDir::new().expect("a directory");
    let address = free_address();
    let first = root.path().join("1");
    let second = root.path().join("2");
    let directories = format!("log.dirs={},{}", first.display(), second.display());
    let settings = [directories, "log.cleaner.enable=false".to_owned()];
    let mut marks = Vec::new();
    let archive = root.path().join("a.tar.zst");
    let text = |path: &Path| path.to_str().expect("text").to_owned();
    let both =
        |a: &Path, b: &Path| ["--data-dir".to_owned(), text(a), "--data-dir".to_owned(), text(b)];
    under_load(&first, &address, &settings, backup_count(), |number, state| {
        marks.push(Progress::of(state));
        create_topic(&address, &format!("later-{number}"), 1);
        if number + 1 == backup_count() {
            let archive = text(&archive);
            let named = both(&first, &second);
            let named: Vec<&str> = named.iter().map(String::as_str).collect();
            highwater(&[&["backup", &archive][..], &named].concat());
        }
    });
    for (number, mark) in marks.iter().enumerate() {
        let target = TempDir::new().expect("a directory");
        let a = target.path().join("1");
        let b = target.path().join("2");
        let archive = text(&archive);
        let at = iso(mark.at);
        let named = both(&a, &b);
        let named: Vec<&str> = named.iter().map(String::as_str).collect();
        highwater(&[&["restore", &archive, "--at", &at][..], &named].concat());
        let directories = format!("log.dirs={},{}", a.display(), b.display());
        let (committed, records) = verify_restore_at(&a, &b, mark, &[directories], number);
        // One transaction and one batch may have been in flight.
        assert!(committed <= mark.transactions + 1, "{committed} of {}", mark.transactions);
        assert!(records <= mark.records + 20, "{records} of {}", mark.records);
    }
}

/// Formats a time as ISO 8601, independently of the product's code.
fn iso(millis: u128) -> String {
    let seconds = format!("@{}.{:03}", millis / 1000, millis % 1000);
    let output =
        Command::new("date").args(["-u", "-d", &seconds, "+%Y-%m-%dT%H:%M:%S.%3NZ"]).output();
    String::from_utf8(output.expect("date").stdout).expect("text").trim().to_owned()
}

/// Verifies a point-in-time restore: topics created before that time exist, and later ones do not.
fn verify_restore_at(
    first: &Path,
    second: &Path,
    mark: &Progress,
    settings: &[String],
    number: usize,
) -> (i64, i64) {
    let address = free_address();
    let mut broker = Process::launch(first, &address, settings);
    let client = group_client(&address, "none");
    let metadata = client.fetch_metadata(None, TIMEOUT).expect("metadata");
    let later: Vec<&str> = metadata
        .topics()
        .iter()
        .map(|topic| topic.name())
        .filter(|name| name.starts_with("later"))
        .collect();
    assert_eq!(later.len(), number, "{later:?}");
    let reader = Reader { address: &address };
    let found = verify_with_clients(&address, mark);
    verify_compacted_topic(&reader, mark);
    broker.stop();
    check_files(first);
    check_files(second);
    found
}

/// Verifies a restore: all acknowledged data exists, transactions are atomic, and committed offsets
/// are within their logs.
fn verify_restore(directory: &Path, least: &Progress) {
    let address = free_address();
    let mut broker = Process::launch(directory, &address, &[]);
    verify_with_clients(&address, least);
    verify_compacted_topic(&Reader { address: &address }, least);
    broker.stop();
    let checked = check_files(directory);
    assert!(checked >= PARTITIONS, "{checked} partitions");
}

/// Returns the numbers of transactions and of plain records.
fn verify_with_clients(address: &str, least: &Progress) -> (i64, i64) {
    // Abort the transaction that was open.
    drop(V1::init(address, "id"));
    let places: Vec<(&str, i32)> = (0..PARTITIONS).map(|partition| (WHOLE, partition)).collect();
    let reader = Reader { address };
    let log = reader.read(WHOLE, PARTITIONS, &places);
    let committed = committed_offset(&group_client(address, GROUP), SOURCE).expect("an offset");
    println!("{committed} transactions, {} before the backup", least.transactions);
    assert!(committed >= least.transactions, "{committed} of {}", least.transactions);
    let expected: Vec<String> = (0..committed).map(|number| number.to_string()).collect();
    for place in &places {
        let found = &log[&(place.0.to_owned(), place.1)];
        assert_eq!(found, &expected, "{place:?} with offset {committed}");
    }
    let records =
        reader.read(PLAIN, 1, &[(PLAIN, 0)]).remove(&(PLAIN.to_owned(), 0)).expect("some");
    let expected: Vec<String> = (0..records.len()).map(|number| number.to_string()).collect();
    assert_eq!(records, expected);
    let plain = committed_offset(&group_client(address, PLAIN_GROUP), PLAIN).expect("an offset");
    assert!(records.len() as i64 >= least.records.max(plain), "{plain}, {}", records.len());
    assert!(plain >= least.records - 20, "the newest commit before the backup: {plain}");
    (committed, records.len() as i64)
}

/// Verifies that the restored files are as Kafka would have written them. Returns the number of
/// partitions.
fn check_files(directory: &Path) -> i32 {
    highwater(&["dump", "--verify", directory.to_str().expect("text")]);
    let mut checked = 0;
    for entry in std::fs::read_dir(directory).expect("readable") {
        let path = entry.expect("readable").path();
        if path.is_dir() && !path.ends_with("__cluster_metadata-0") {
            strict_check::check(&Disk, &path, Closed::Yes, highwater_types::Offset::ZERO);
            checked += 1;
        }
    }
    checked
}

fn verify_compacted_topic(reader: &Reader<'_>, least: &Progress) {
    let log = reader.read(COMPACTED, 1, &[(COMPACTED, 0)]);
    let mut newest: BTreeMap<usize, i64> = BTreeMap::new();
    // Every round writes the keys in the same order, and compaction removes only older values.
    let values = &log[&(COMPACTED.to_owned(), 0)];
    for (at, value) in values.iter().rev().take(KEYS as usize).enumerate() {
        newest.insert(at, value.trim().parse().expect("a number"));
    }
    assert_eq!(newest.len(), KEYS as usize);
    assert!(
        newest.values().all(|round| *round >= least.rounds - 1),
        "{newest:?}, {}",
        least.rounds
    );
}
