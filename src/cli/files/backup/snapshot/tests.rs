//! Runs both passes on real files, with appends before, between and after them.

#![allow(clippy::disallowed_methods, reason = "real files")]

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_coordinator::transactions::{
    Transaction, TransactionRecord, TransactionState, ValueFormat, encode,
};
use highwater_env::{Clock, File, ManualClock, Random, SeededRandom};
use highwater_log::build_marker;
use highwater_records::batch::set_offset_and_epoch;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, TransactionMarker,
    TransactionResult, TransactionVersion,
};
use tempfile::TempDir;

use super::*;

const TOPICS: [&str; 3] = ["a-0", "b-0", "c-0"];
const GROUPS: &str = "__consumer_offsets-3";

/// A log directory that the test writes to as a broker would.
struct Node {
    directory: TempDir,
    clock: Arc<ManualClock>,
    env: Env,
    roots: LogDirs,
    /// The base offset of the active segment and the log end offset of each log.
    ends: BTreeMap<String, (i64, i64)>,
}

impl Node {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let clock = Arc::new(ManualClock::new(Timestamp::new(1000)));
        let env = Env { clock: clock.clone(), ..Env::system() };
        let paths = vec![directory.path().to_owned()];
        let roots = LogDirs { paths, identities: Vec::new(), metadata_index: 0 };
        Self { directory, clock, env, roots, ends: BTreeMap::new() }
    }

    fn tick(&self) {
        self.clock.advance_ms(1);
    }

    fn segment(&self, log: &str, base: i64) -> PathBuf {
        self.directory.path().join(format!("{log}/{base:020}.log"))
    }

    fn write(&self, log: &str, base: i64, bytes: &[u8]) {
        fs::create_dir_all(self.directory.path().join(log)).unwrap();
        let file = fs::OpenOptions::new().create(true).append(true).open(self.segment(log, base));
        file.unwrap().write_all(bytes).unwrap();
    }

    /// Appends a batch of one record and returns its offset.
    fn append(&mut self, log: &str, mut batch: Vec<u8>) -> i64 {
        let (base, end) = self.ends.get(log).copied().unwrap_or_default();
        set_offset_and_epoch(&mut batch, Offset::new(end), LeaderEpoch::new(0));
        self.write(log, base, &batch);
        self.ends.insert(log.to_owned(), (base, end + 1));
        end
    }

    fn append_plain(&mut self, log: &str) -> i64 {
        self.append(log, batch(BatchTemplate::default(), self.clock.wall(), b"k", b"v"))
    }

    fn roll(&mut self, log: &str) {
        let Some((base, end)) = self.ends.get_mut(log) else { return };
        *base = *end;
        let base = *base;
        self.write(log, base, &[]);
    }

    fn first_pass(&self) -> FirstPass {
        FirstPass::run(&self.env, &self.roots, |name| name == "compacted-0").unwrap()
    }

    /// The offsets that the snapshot includes, by log.
    fn snapshot(
        &self,
        measured: &FirstPass,
        at: Timestamp,
    ) -> Result<SnapshotOffsets, AttemptError> {
        let mut snapshotter = Snapshotter::new(&self.env, &self.roots);
        snapshotter.kinds.compacted.insert("compacted-0".to_owned());
        snapshotter.kinds.dead_letters.insert("dlq-0".to_owned());
        let logs = snapshotter.pin(measured, &mut PinBudget::new(2, 1000))?;
        let offsets = |log: PinnedLog| {
            let mut offsets = Vec::new();
            log.for_each_batch(|_, _, batch| offsets.push(batch.last_offset().get())).unwrap();
            (log.name, offsets)
        };
        Ok(snapshotter
            .truncate_to_snapshot(measured, logs, at)?
            .logs
            .into_iter()
            .map(offsets)
            .collect())
    }
}

type SnapshotOffsets = BTreeMap<String, Vec<i64>>;

fn batch(template: BatchTemplate, time: Timestamp, key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(template);
    builder.append(time, Some(key), Some(value));
    builder.build().unwrap()
}

/// The offsets at which the batches of one transaction were appended.
#[derive(Clone, Debug, Default)]
struct History {
    added: BTreeMap<&'static str, i64>,
    data: BTreeMap<&'static str, i64>,
    decided: Option<i64>,
    markers: BTreeMap<&'static str, i64>,
    completed: Option<i64>,
}

/// A transactional producer with its coordinator; each step is one append.
struct Producer {
    state: Transaction,
    transactions: Vec<History>,
}

impl Producer {
    fn new(id: i64, version: TransactionVersion) -> Self {
        let state = Transaction {
            producer: ProducerIdAndEpoch { id: ProducerId::new(id), epoch: ProducerEpoch::new(0) },
            previous_id: ProducerId::NONE,
            next_id: ProducerId::NONE,
            next_epoch: ProducerEpoch::NONE,
            last_epoch: ProducerEpoch::NONE,
            timeout_ms: 1000,
            state: TransactionState::Empty,
            partitions: Arc::default(),
            last_update: Timestamp::NONE,
            start: Timestamp::NONE,
            version,
        };
        Self { state, transactions: vec![History::default()] }
    }

    fn coordinator(&self) -> String {
        format!("__transaction_state-{}", self.state.producer.id.get() % 2)
    }

    fn record(&mut self, node: &mut Node, state: TransactionState) -> i64 {
        let now = node.clock.wall();
        self.state.state = state;
        self.state.last_update = now;
        let id = self.state.producer.id.to_string().as_str().into();
        let value = Some((self.state.clone(), ValueFormat::V1));
        let encoded = encode(&TransactionRecord { id, value });
        let batch = batch(BatchTemplate::default(), now, &encoded.key, &encoded.value.unwrap());
        node.append(&self.coordinator(), batch)
    }

    fn step(&mut self, node: &mut Node, random: &SeededRandom) {
        let mut history = self.transactions.pop().unwrap();
        let log = TOPICS[random.next_u64() as usize % TOPICS.len()];
        let unwritten = history.added.keys().find(|log| !history.data.contains_key(*log)).copied();
        let unmarked =
            history.added.keys().find(|log| !history.markers.contains_key(*log)).copied();
        let ProducerIdAndEpoch { id, epoch } = self.state.producer;
        match (history.decided, unwritten, unmarked) {
            (None, Some(log), _) => {
                let plain = BatchTemplate::default();
                let template = BatchTemplate {
                    transactional: true,
                    producer_id: id,
                    producer_epoch: epoch,
                    ..plain
                };
                // Producer timestamps must not affect the snapshot.
                let time = Timestamp::new(random.next_u64() as i64 & 0xffff);
                history.data.insert(log, node.append(log, batch(template, time, b"k", b"v")));
            }
            (None, None, _) if !history.added.contains_key(log) => {
                if history.added.is_empty() {
                    self.state.start = node.clock.wall();
                }
                let names = history.added.keys().chain([&log]);
                let partitions = names.filter_map(|name| DirectoryName::parse(name).partition());
                let mut partitions: Vec<_> = partitions.collect();
                partitions.sort();
                self.state.partitions = partitions.into();
                history.added.insert(log, self.record(node, TransactionState::Ongoing));
            }
            (None, None, _) => {
                let raised = i16::from(self.state.version == TransactionVersion::V2);
                self.state.producer.epoch = ProducerEpoch::new(epoch.get() + raised);
                history.decided = Some(self.record(node, TransactionState::PrepareCommit));
            }
            (Some(_), _, Some(log)) => {
                let Transaction { producer, version, .. } = self.state;
                let outcome = TransactionResult::Commit;
                let marker = TransactionMarker { producer, outcome, coordinator_epoch: 0, version };
                let marker = build_marker(&marker, node.clock.wall()).unwrap();
                history.markers.insert(log, node.append(log, marker));
            }
            (Some(_), _, None) => {
                self.state.partitions = Arc::default();
                history.completed = Some(self.record(node, TransactionState::CompleteCommit));
                self.transactions.push(std::mem::take(&mut history));
            }
        }
        self.transactions.push(history);
    }

    /// Asserts that the snapshot includes everything its batches depend on.
    fn assert_consistent(&self, included: &SnapshotOffsets) {
        let has =
            |log: &str, offset: &i64| included.get(log).is_some_and(|all| all.contains(offset));
        let knows = |offset: Option<i64>| offset.is_some_and(|at| has(&self.coordinator(), &at));
        for history in &self.transactions {
            for (log, offset) in &history.data {
                assert!(
                    !has(log, offset) || knows(Some(history.added[log])),
                    "the transaction would hang"
                );
                assert!(has(log, offset) || !knows(history.decided), "committed but incomplete");
            }
            for (log, offset) in &history.markers {
                assert!(!has(log, offset) || knows(history.decided), "a marker without decision");
                assert!(has(log, offset) || !knows(history.completed), "a marker is lost");
            }
        }
    }
}

/// A workload of version 1 and version 2 transactions, plain records with offset commits, and
/// segment rolls.
struct Workload {
    producers: Vec<Producer>,
    /// The log, the offset of a record, and the offset of the commit record that points past it.
    commits: Vec<(&'static str, i64, i64)>,
    random: SeededRandom,
    /// On average, the clock ticks once in this many steps.
    steps_per_tick: u64,
}

impl Workload {
    fn run(&mut self, node: &mut Node) {
        for _ in 0..self.random.next_u64() % 40 {
            let log = TOPICS[self.random.next_u64() as usize % TOPICS.len()];
            match self.random.next_u64() as usize % 16 {
                0 => self.commits.push((log, node.append_plain(log), node.append_plain(GROUPS))),
                1 => node.roll(log),
                draw => {
                    let at = draw % self.producers.len();
                    self.producers[at].step(node, &self.random);
                }
            }
            if self.random.next_u64().is_multiple_of(self.steps_per_tick) {
                node.tick();
            }
        }
    }
}

#[test]
fn snapshot_during_transactions_is_consistent_and_complete() {
    const SEEDS: u64 = 200;
    let mut repeated = 0;
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let version =
            |id| if id % 3 == 2 { TransactionVersion::V2 } else { TransactionVersion::V1 };
        let mut load = Workload {
            producers: (0..=seed as i64 % 4).map(|id| Producer::new(id, version(id))).collect(),
            commits: Vec::new(),
            random: SeededRandom::new(seed),
            steps_per_tick: 1 + seed % 7,
        };
        let mut node = Node::new();
        load.run(&mut node);
        let measured = node.first_pass();
        load.run(&mut node);
        let at = node.clock.wall();
        let ends = node.ends.clone();
        node.tick();
        load.run(&mut node);
        let Ok(included) = node.snapshot(&measured, at) else {
            repeated += 1;
            continue;
        };
        load.producers.iter().for_each(|producer| producer.assert_consistent(&included));
        for (log, record, commit) in load.commits {
            assert!(included[log].contains(&record) || !included[GROUPS].contains(&commit));
        }
        for (log, (_, end)) in ends {
            assert!(included[&log].starts_with(&Vec::from_iter(0..end)), "{log}");
        }
    }
    assert!(repeated < SEEDS / 10, "{repeated} attempts had to be retried");
}

#[test]
fn batch_written_during_a_pass_is_complete_or_omitted() {
    let mut node = Node::new();
    node.append_plain("a-0");
    let mut second = batch(BatchTemplate::default(), Timestamp::new(1), b"k", &[7; 200]);
    set_offset_and_epoch(&mut second, Offset::new(1), LeaderEpoch::new(0));
    node.write("a-0", 0, &second[..100]);
    let measured = node.first_pass();
    node.write("a-0", 0, &[&second[100..], &second[..100]].concat());
    let mut snapshotter = Snapshotter::new(&node.env, &node.roots);
    let logs = snapshotter.pin(&measured, &mut PinBudget::new(1, 0)).unwrap();
    let moment = snapshotter.truncate_to_snapshot(&measured, logs, node.clock.wall()).unwrap();
    let segment = &moment.logs[0].segments[0];
    assert_eq!(segment.bytes, segment.file.len().unwrap() - 100);
}

#[test]
fn compaction_past_the_snapshot_time_forces_a_retry() {
    let mut node = Node::new();
    node.append_plain(GROUPS);
    node.roll(GROUPS);
    let measured = node.first_pass();
    let at = node.clock.wall();
    node.tick();
    node.append_plain(GROUPS);
    node.roll(GROUPS);
    assert_eq!(node.snapshot(&measured, at).unwrap()[GROUPS], [0]);
    fs::rename(node.segment(GROUPS, 1), node.segment(GROUPS, 0)).unwrap();
    assert!(matches!(node.snapshot(&measured, at), Err(AttemptError::Retry { .. })));
}

#[test]
fn snapshot_is_complete_at_every_step_of_a_segment_swap() {
    let mut node = Node::new();
    for _ in 0..3 {
        node.append_plain("compacted-0");
        node.roll("compacted-0");
    }
    let path =
        |base, suffix| crate::backup::with_suffix(&node.segment("compacted-0", base), suffix);
    fs::copy(path(1, ""), path(0, ".cleaned")).unwrap();
    let offsets =
        || node.snapshot(&node.first_pass(), node.clock.wall()).unwrap().remove("compacted-0");
    assert_eq!(offsets(), Some(vec![0, 1, 2]));
    for (base, from, to) in
        [(0, ".cleaned", ".swap"), (0, "", ".deleted"), (1, "", ".deleted"), (0, ".swap", "")]
    {
        fs::rename(path(base, from), path(base, to)).unwrap();
        assert_eq!(offsets(), Some(vec![1, 2]), "after {base}{from} became {base}{to}");
    }
}

#[test]
fn broker_clock_ahead_of_the_local_clock_is_detected() {
    let mut node = Node::new();
    let measured = node.first_pass();
    let at = node.clock.wall();
    node.append(GROUPS, batch(BatchTemplate::default(), Timestamp::new(9000), b"k", b"v"));
    let Err(AttemptError::Retry { reason, .. }) = node.snapshot(&measured, at) else {
        panic!("expected a retry")
    };
    assert!(reason.contains("clock"));
}

#[test]
fn dead_letters_from_after_the_snapshot_time_are_omitted() {
    let letter = |time| {
        let mut builder = BatchBuilder::new(BatchTemplate::default());
        let headers = [(&b"__dlq.errors.group"[..], Some(&b"g"[..]))];
        builder.append_with_headers(time, None, None, headers);
        builder.build().unwrap()
    };
    let mut node = Node::new();
    node.append_plain("dlq-0");
    let measured = node.first_pass();
    let at = node.clock.wall();
    node.append("dlq-0", letter(at));
    node.tick();
    node.append_plain("dlq-0");
    // A client has written this one, with a clock that is ahead.
    node.append("dlq-0", letter(Timestamp::new(9000)));
    node.append("dlq-0", letter(node.clock.wall()));
    node.append("retries-0", letter(node.clock.wall()));
    let included = node.snapshot(&measured, at).unwrap();
    assert_eq!(included["dlq-0"], [0, 1, 2, 3]);
    assert_eq!(included["retries-0"], [0], "only a client writes to this topic");
}
