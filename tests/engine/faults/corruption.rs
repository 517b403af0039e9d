//! Damages each file of a data directory in each way, after a clean shutdown and after a kill, and
//! each file of the journal after a power cut, and starts a broker on it.
//!
//! The broker must not panic or hang, and must name the file if anything is lost. Data in other
//! files must remain readable and writable. Only damage to the metadata log or to files in the root
//! of the log directory may prevent startup.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Acks, DeleteRecords, FetchError, OffsetQuery};
use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_env::{FileSystem, ManualClock, OpenMode};
use highwater_log::Isolation;
use highwater_records::builder::BatchTemplate;
use highwater_records::scan;
use highwater_types::{Offset, TransactionResult, TransactionVersion};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};

use super::file_kinds::{DAMAGES, Damage, Source, assert_covers};
use super::panics;
use crate::captured_log::CapturedLog;
use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, LONG_TIMEOUT, Node, now, only, values_in};
use crate::support::faulty_files::Faults;
use crate::support::group_requests::{call, commit_request, offset_of, text};
use crate::support::isolation::is_isolated;
use crate::support::logs::bytes_of;
use crate::support::scheduling::{Message, encode};
use crate::support::simulated_disk::SimulatedDisk;
use crate::support::tier;
use crate::support::transactions::Producer;

/// A hang guard, far longer than any step takes.
const TIMEOUT: Duration = Duration::from_secs(60);
const SEGMENTS: (&str, &str) = ("internal.segment.bytes", "400");
const CLEAN_SHUTDOWN_MARKER: &str = ".kafka_cleanshutdown";

/// Which directory a file is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Location {
    /// The log directory itself.
    Root,
    Metadata,
    /// The partition `t-0`, which has transactions.
    Partition,
    /// The partition `other-0`, which shows that damage does not spread. Its files are damaged in
    /// turn too.
    Other,
    /// The partition `timers-0`, of a schedule topic.
    Timers,
    Offsets,
    Transactions,
}

impl Location {
    fn of(root: &Path, file: &Path) -> Self {
        let inside = file.strip_prefix(root).expect("below the log directory").to_str().unwrap();
        match inside.split_once('/').map(|(directory, _)| directory) {
            None => Self::Root,
            Some("__cluster_metadata-0") => Self::Metadata,
            Some("t-0") => Self::Partition,
            Some("other-0") => Self::Other,
            Some("timers-0") => Self::Timers,
            Some(name) if name.starts_with("__consumer_offsets-") => Self::Offsets,
            Some(name) if name.starts_with("__transaction_state-") => Self::Transactions,
            Some(name) => panic!("unexpected directory {name}"),
        }
    }
}

/// Everything that clients can read from the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Served {
    topics: BTreeMap<&'static str, Result<Consumed, FetchError>>,
    committed: Option<i64>,
}

/// The result of reading a partition with `read_committed`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Consumed {
    /// Values by offset, from batches with a valid CRC.
    records: BTreeMap<i64, String>,
    /// First offsets of aborted transactions.
    aborted: BTreeSet<i64>,
}

impl Served {
    async fn of(run: &BrokerRun) -> Self {
        let mut topics = BTreeMap::new();
        for topic in ["t", "other"] {
            topics.insert(topic, consume(run, topic).await);
        }
        Self { topics, committed: committed(run).await }
    }

    /// Summarizes how this differs from the undamaged state.
    fn difference(&self, intact: &Self) -> String {
        let mut words = Vec::new();
        for (topic, found) in &self.topics {
            match (found, &intact.topics[topic]) {
                (found, expected) if found == expected => {}
                (Ok(found), Ok(expected)) => {
                    let left = found.records.len();
                    let all = expected.records.len();
                    words.push(format!("{topic}: {left} of {all} records"));
                }
                (found, _) => words.push(format!("{topic}: {found:?}")),
            }
        }
        if self.committed != intact.committed {
            words.push(format!("committed: {:?}", self.committed));
        }
        words.join(", ")
    }
}

/// Reads a partition from its log start offset until no more batches are returned.
async fn consume(run: &BrokerRun, topic: &str) -> Result<Consumed, FetchError> {
    let mut consumed = Consumed::default();
    let mut from = 0;
    loop {
        let request = run.fetch_of(topic, 0, from);
        let response = run.fetch_as(Isolation::ReadCommitted, request, None).finish().await;
        let fetched = match only(response) {
            Err(FetchError::OutOfRange) if from == 0 => {
                from = start_of(run, topic).await;
                continue;
            }
            other => other?,
        };
        let bytes = bytes_of(&fetched.records);
        let mut next = from;
        for (_, stored) in scan::scan(&bytes) {
            next = next.max(stored.last_offset().get() + 1);
            let is_data = stored.header().is_some_and(|header| !header.is_control());
            if is_data && stored.verify().is_ok() {
                consumed.records.extend(values_in(stored.bytes()));
            }
        }
        let aborted = fetched.aborted.unwrap_or_default().into_iter();
        consumed.aborted.extend(aborted.map(|one| one.first_offset.get()));
        if next == from {
            return Ok(consumed);
        }
        from = next;
    }
}

async fn start_of(run: &BrokerRun, topic: &str) -> i64 {
    only(run.list(topic, OffsetQuery::Earliest).finish().await)
        .map_or(0, |listed| listed.offset.get())
}

/// The offset of the group `g` in `other-0`; `None` if the group cannot be served.
pub async fn committed(run: &BrokerRun) -> Option<i64> {
    let topic = OffsetFetchRequestTopics::default()
        .with_name(text("other").into())
        .with_partition_indexes(vec![0]);
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(text("g").into())
        .with_member_epoch(-1)
        .with_topics(Some(vec![topic]));
    let command = GroupCommand::FetchOffsets { version: 9, group, require_stable: false };
    let Ok(GroupReply::FetchOffsets(response)) = run.group_call("g", command).await else {
        return None;
    };
    let partition = &response.topics.first()?.partitions[0];
    (partition.error_code == 0).then_some(partition.committed_offset)
}

/// Creates a cleanly shut down directory with every kind of file.
async fn populate(node: &mut Node, clock: &ManualClock) -> SimulatedDisk {
    let disk = SimulatedDisk::new();
    node.faults = Arc::new(Faults::of(Arc::new(disk.clone())));
    let run = node.start();
    for topic in ["t", "other"] {
        run.create(topic, 1, &[SEGMENTS]);
    }
    let mut producer = Producer::init(&run, "p", TransactionVersion::V2).await;
    for outcome in [TransactionResult::Abort, TransactionResult::Commit, TransactionResult::Abort] {
        for _ in 0..2 {
            producer.send(&run).await.unwrap();
        }
        producer.end(&run, outcome).await;
    }
    for n in 0..4 {
        for topic in ["t", "other"] {
            run.send_value(topic, &format!("{topic} {n}")).await;
        }
    }
    let request = commit_request("g", "other", vec![offset_of(0, 2)]);
    let command = GroupCommand::CommitOffsets(call(8, request));
    run.group_call("g", command).await.unwrap();
    add_timers(&run, clock).await;
    run.stop().await;
    // The cleaner never ran, so write its checkpoint by hand.
    let checkpoint = node.path().join("cleaner-offset-checkpoint");
    let file = disk.open(&checkpoint, OpenMode::CreateOrTruncate).unwrap();
    file.write_all_at(b"0\n1\nother 0 1\n", 0).unwrap();
    disk
}

/// Adds a partition with a log start offset above 0 and a schedule index.
async fn add_timers(run: &BrokerRun, clock: &ManualClock) {
    let target = ("highwater.delivery.target.topic", "other");
    run.create("timers", 1, &[("highwater.delivery.mode", "schedule"), target]);
    for message in [Message::cancel("deleted"), Message::after(3_600_000, "pending")] {
        let records = encode(&[Message { timestamp: now(), ..message }], BatchTemplate::default());
        run.send("timers", 0, Acks::All, &records).await.unwrap();
    }
    for step_ms in [0, 60_000] {
        clock.advance_ms(step_ms);
        let broker = Arc::clone(&run.broker);
        tokio::task::spawn_blocking(move || broker.run_expiration()).await.unwrap();
    }
    let delete = DeleteRecords { partition: run.find("timers", 0), before: Offset::new(1) };
    only(run.broker.data_plane.delete_records(vec![delete], LONG_TIMEOUT).finish().await).unwrap();
}

/// Returns a disk on which only the journal has the records, and the same after a startup without
/// the directory of `other-0`, and after one without space.
async fn after_power_cut(node: &mut Node) -> [SimulatedDisk; 3] {
    let disk = SimulatedDisk::new();
    node.faults = Arc::new(Faults::of(Arc::new(disk.clone())));
    node.create_synced_logs(&["t", "other"], 1).await;
    let run = node.start();
    for topic in ["t", "other"] {
        // The middle of each file is then not in its last block, where damage looks like a tear.
        for n in 0..4 {
            run.send_value(topic, &n.to_string().repeat(5_000)).await;
        }
    }
    run.crash().await;
    let root = node.path().to_owned();
    for topic in ["t", "other"] {
        Damage::Empty.inflict(&disk, &root.join(format!("{topic}-0/{:020}.log", 0)));
    }
    disk.write_back_all();

    let held = disk.copy();
    let away = root.with_extension("away");
    held.rename(&root.join("other-0"), &away).unwrap();
    node.faults = Arc::new(Faults::of(Arc::new(held.clone())));
    node.start().crash().await;
    held.rename(&away, &root.join("other-0")).unwrap();

    let deferred = disk.copy();
    // This stands in for the space that a real metadata log has preallocated.
    deferred.set_capacity(deferred.used_bytes() + 10_000);
    node.faults = Arc::new(Faults::of(Arc::new(deferred.clone())));
    node.start().crash().await;
    deferred.set_capacity(usize::MAX);
    [disk, held, deferred]
}

/// One combination of file, damage and kind of shutdown.
struct Case<'a> {
    root: &'a Path,
    file: &'a Path,
    place: Location,
    damage: Damage,
    killed: bool,
    violations: Vec<String>,
}

impl fmt::Display for Case<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.strip_prefix(self.root).unwrap().display();
        let stop = if self.killed { " after a kill" } else { "" };
        write!(f, "{file} {:?}{stop}", self.damage)
    }
}

impl Case<'_> {
    /// Returns a copy of the disk with this case's damage.
    fn disk(&self, intact: &SimulatedDisk) -> SimulatedDisk {
        let disk = intact.copy();
        self.damage.inflict(&disk, self.file);
        if self.killed {
            disk.remove_if_there(&self.root.join(CLEAN_SHUTDOWN_MARKER)).unwrap();
        }
        disk
    }

    fn require(&mut self, holds: bool, message: impl fmt::Display) {
        if !holds {
            self.violations.push(format!("{self}: {message}"));
        }
    }

    /// Whether `output` names this file or its partition.
    fn is_named(&self, output: &str) -> bool {
        let name = self.file.file_name().unwrap().to_str().unwrap();
        // A missing journal file cannot be named with its length.
        let name = name.split(".bytes-").next().unwrap();
        let directory = self.file.parent().unwrap().file_name().unwrap().to_str().unwrap();
        output.contains(name) || (self.place != Location::Root && output.contains(directory))
    }

    /// Whether the damaged file belongs to `topic`.
    fn is_in(&self, topic: &str) -> bool {
        self.place == if topic == "t" { Location::Partition } else { Location::Other }
    }

    /// Starts a broker on the damaged disk, checks it, and returns a summary of the outcome.
    async fn run_case(&mut self, node: &Node, intact: &Served) -> String {
        let log = CapturedLog::from_now();
        let run = match node.try_open() {
            Ok(run) => run,
            Err(error) => return self.refused(&error.to_string()),
        };
        let served =
            tokio::time::timeout(TIMEOUT, Served::of(&run)).await.expect("the broker responds");
        self.compare(intact, &served);
        let output = log.lines_with(&[
            self.root.to_str().unwrap(),
            "=t-0 ",
            "=other-0 ",
            "__consumer_offsets-",
            "__transaction_state-",
        ]);
        let is_reported = served == *intact || self.is_named(&output);
        self.require(is_reported, format!("the loss is not logged: {output}"));
        tokio::time::timeout(TIMEOUT, self.check_writes(&run)).await.expect("the broker responds");
        tokio::time::timeout(TIMEOUT, run.stop()).await.expect("the broker shuts down");
        if served == *intact { "intact".to_owned() } else { served.difference(intact) }
    }

    fn refused(&mut self, error: &str) -> String {
        let may_be = matches!(self.place, Location::Root | Location::Metadata);
        self.require(may_be, format!("startup failed: {error}"));
        self.require(self.is_named(error), format!("the error does not name the file: {error}"));
        format!("refused: {error}")
    }

    /// Checks that no other data is lost and that no wrong data is served.
    fn compare(&mut self, intact: &Served, served: &Served) {
        // A metadata log that lost its tail has lost topics.
        let is_metadata = self.place == Location::Metadata;
        for (topic, found) in &served.topics {
            let expected = intact.topics[topic].as_ref().expect("readable before the damage");
            let is_excused = self.is_in(topic) || is_metadata;
            self.require(
                is_excused || found.as_ref() == Ok(expected),
                format!("{topic}: {found:?}"),
            );
            let Ok(found) = found else { continue };
            let is_right = |(at, value)| expected.records.get(at) == Some(value);
            self.require(
                found.records.iter().all(is_right),
                format!("{topic} is wrong: {found:?}"),
            );
            let is_there = |first: &&i64| found.records.contains_key(first);
            let lost = expected.aborted.difference(&found.aborted).find(is_there);
            self.require(lost.is_none(), format!("aborted records appear committed: {found:?}"));
        }
        let is_excused = is_metadata || self.place == Location::Offsets;
        let is_committed = served.committed == intact.committed;
        self.require(is_excused || is_committed, format!("committed: {:?}", served.committed));
    }

    /// Checks that a new topic and the undamaged topics accept writes.
    async fn check_writes(&mut self, run: &BrokerRun) {
        run.create("new", 1, &[]);
        run.send_value("new", "as if nothing had happened").await;
        for topic in ["t", "other"] {
            let sent = run.send(topic, 0, Acks::All, &batch(&[(b"more", now())], None)).await;
            let is_excused = self.is_in(topic) || self.place == Location::Metadata;
            self.require(sent.is_ok() || is_excused, format!("{topic}: {sent:?}"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_is_reported_and_affects_only_its_own_data() {
    if !is_isolated() {
        return;
    }
    let (mut node, clock) = Node::with_manual_clock();
    let disk = populate(&mut node, &clock).await;
    let intact = served_from(&mut node, &disk).await;
    assert_eq!(intact.committed, Some(2));
    let aborted = intact.topics["t"].as_ref().map(|consumed| consumed.aborted.len());
    assert_eq!(aborted, Ok(2), "{intact:?}");
    let files = files_of(&node, &disk);
    assert_covers(Source::Shutdown, &files);
    let damages = DAMAGES.into_iter().flat_map(|damage| [(damage, false), (damage, true)]);
    let cases = files.iter().flat_map(|file| damages.clone().map(move |damage| (file, damage)));
    let cases = cases.step_by(tier::sweep_stride());
    let violations = sweep(&mut node, &disk, &intact, cases.collect()).await;
    assert!(violations.is_empty(), "{} violations:\n{}", violations.len(), violations.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_of_the_journal_loses_no_record_silently() {
    if !is_isolated() {
        return;
    }
    let mut node = Node::new();
    let mut all_files = Vec::new();
    let mut violations = Vec::new();
    for disk in after_power_cut(&mut node).await {
        let intact = served_from(&mut node, &disk).await;
        assert!(intact.topics.values().all(|topic| topic.as_ref().unwrap().records.len() == 4));
        let files = files_of(&node, &disk);
        let is_named = |file: &Path, part| file.to_str().unwrap().contains(part);
        let journal = files.iter().filter(|file| is_named(file, "/highwater-journal"));
        let cases = journal.flat_map(|file| DAMAGES.map(|damage| (file, (damage, false))));
        // Removing a held file is how an operator gives up its records.
        let cases = cases
            .filter(|(file, (damage, _))| *damage != Damage::Missing || !is_named(file, ".held."));
        violations.extend(sweep(&mut node, &disk, &intact, cases.collect()).await);
        all_files.extend(files);
    }
    assert_covers(Source::PowerCut, &all_files);
    assert!(violations.is_empty(), "{} violations:\n{}", violations.len(), violations.join("\n"));
}

async fn served_from(node: &mut Node, disk: &SimulatedDisk) -> Served {
    node.faults = Arc::new(Faults::of(Arc::new(disk.copy())));
    let run = node.start();
    let served = Served::of(&run).await;
    run.crash().await;
    served
}

fn files_of(node: &Node, disk: &SimulatedDisk) -> Vec<PathBuf> {
    disk.all_files().into_iter().filter(|file| file.starts_with(node.path())).collect()
}

/// Runs each case on a copy of `disk`, and returns the violations.
async fn sweep(
    node: &mut Node,
    disk: &SimulatedDisk,
    intact: &Served,
    cases: Vec<(&PathBuf, (Damage, bool))>,
) -> Vec<String> {
    let panics = panics::watch();
    let root = node.path().to_owned();
    let mut violations = Vec::new();
    for (file, (damage, killed)) in cases {
        let place = Location::of(&root, file);
        let mut case = Case { root: &root, file, place, damage, killed, violations: Vec::new() };
        node.faults = Arc::new(Faults::of(Arc::new(case.disk(disk))));
        let outcome = case.run_case(node, intact).await;
        println!("{case}: {outcome}");
        panics.assert_quiet(&case.to_string());
        violations.append(&mut case.violations);
    }
    violations
}
