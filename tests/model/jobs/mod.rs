//! A job queue over REST, with back-off, dead letters and redrives.
//!
//! Every job is finally accepted, through its dead letter if necessary, unless an operator has
//! discarded it. `worker` checks each delivery, and `operator` each redrive.

mod operator;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use highwater_config::Codec;
use highwater_env::SeededRandom;
use highwater_records::builder::BatchTemplate;
use highwater_records::compress::Compression;
use serde_json::Value;

pub use self::worker::Verdict;
use crate::client::{TopicPartition, admin, messages};
use crate::node::Shutdown;
use crate::operations::Operation;
use crate::support::scheduling::Message;
use crate::support::simulated_disk::below;
use crate::world::World;

/// With this budget, a response has room for only some records of a large batch.
pub const MEMORY_MIB: usize = 4;
const LARGE_JOB_BYTES: usize = 48 << 10;
const LARGE_BATCH_JOBS: usize = 8;

const TOPIC: &str = "jobs";
const DEAD_LETTER_TOPIC: &str = "dlq.jobs";
const QUEUE: &str = "/api/v1/queues/workers";

const STEPS: usize = 50;
/// Longer than any lock and back-off.
const SETTLE_MS: i64 = 100_000;
/// Background work that takes this long is hanging.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub enum Step {
    Create(QueueConfig),
    /// The partition is taken modulo the partition count.
    Produce(usize),
    /// A compressed batch that is small on the disk and large in a response.
    ProduceLarge(usize),
    /// Also produces to it, before the group has fetched from it.
    AddPartition,
    AddDeadLetterPartition,
    /// One receive, with a drawn verdict for each record.
    Work,
    /// Receives until nothing is available.
    WorkOff(Verdict),
    EnableDeadLetterTopic(bool),
    EndCompaction,
    AwaitDeadLetters,
    Redrive,
    ResetToLatest,
    /// Lets retention delete whatever it may from the source topic.
    Expire,
    RecreateTopic,
    /// Removes every obstacle, and requires that all jobs get accepted.
    Drain,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct QueueConfig {
    pub starts_at_earliest: bool,
    pub delivery_limit: i64,
    pub backoff_ms: i64,
    /// Otherwise dead letters are pointers.
    pub copies_records: bool,
    /// The dead-letter topic is compacted, until [`Step::EndCompaction`].
    pub is_compacted: bool,
}

/// The queue's part of the ledger.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    config: QueueConfig,
    /// The records of each partition of the source topic, by offset.
    partitions: Vec<Vec<Entry>>,
    /// What each job was produced as, by its id.
    jobs: BTreeMap<i64, Message>,
    /// The jobs that must still be accepted.
    open: BTreeMap<i64, Stage>,
    /// The jobs that may have a dead letter.
    given_up: BTreeSet<i64>,
    was_compacted: bool,
    /// How often each job has been redriven.
    redrives: BTreeMap<i64, usize>,
}

/// An offset in the source topic: a new job, a redriven one, or the marker of a redrive.
#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    job: i64,
    deliveries: i64,
    is_finished: bool,
    /// The broker has confirmed that it gave up on the record.
    needs_dead_letter: bool,
    /// The end of its back-off.
    due_ms: i64,
}

const MARKER: Entry =
    Entry { job: -1, deliveries: 0, is_finished: true, needs_dead_letter: false, due_ms: 0 };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Queued,
    /// A worker has released it with a delay, so retention must keep it.
    Delayed,
    /// The broker has confirmed that it gave up, and no redrive has produced the job since.
    DeadLetter,
}

pub fn generate(seed: u64) -> Vec<Operation> {
    let random = SeededRandom::new(seed.rotate_left(13));
    let draw = |bound| below(&random, bound);
    let config = QueueConfig {
        starts_at_earliest: draw(3) == 0,
        delivery_limit: [2, 3, 5][draw(3)],
        backoff_ms: [0, 10_000, 60_000][draw(3)],
        copies_records: draw(2) == 0,
        is_compacted: draw(3) == 0,
    };
    let operation = |_| match draw(40) {
        0..8 => Operation::Job(Step::Produce(draw(12))),
        8 => Operation::Job(Step::ProduceLarge(draw(12))),
        9 | 10 => Operation::Job(Step::AddPartition),
        11 => Operation::Job(Step::AddDeadLetterPartition),
        12..22 => Operation::Job(Step::Work),
        22 => Operation::Job(Step::WorkOff([Verdict::Release, Verdict::Reject][draw(2)])),
        23..26 => Operation::Job(Step::EnableDeadLetterTopic(draw(3) == 0)),
        26 => Operation::Job(Step::EndCompaction),
        27..30 => Operation::Job(Step::Redrive),
        30 => Operation::Job(Step::ResetToLatest),
        31 => Operation::Job(Step::Expire),
        32 => Operation::Job(Step::RecreateTopic),
        33..37 => Operation::AdvanceClock([1_000, 20_000, SETTLE_MS][draw(3)]),
        _ => {
            Operation::Restart([Shutdown::Clean, Shutdown::Kill, Shutdown::PowerCut][draw(3)], None)
        }
    };
    let mut operations = vec![Operation::Job(Step::Create(config))];
    operations.extend((0..STEPS).map(operation));
    operations.push(Operation::Job(Step::Drain));
    operations
}

pub fn apply(world: &mut World, step: Step) {
    match step {
        Step::Create(config) => operator::create(world, config),
        Step::Produce(partition) => produce(world, partition, 1, 1),
        Step::ProduceLarge(partition) => {
            produce(world, partition, LARGE_BATCH_JOBS, LARGE_JOB_BYTES);
        }
        Step::AddPartition => {
            admin::add_partition(&mut world.node, TOPIC).unwrap();
            let index = world.ledger.jobs.partitions.len();
            world.ledger.jobs.partitions.push(Vec::new());
            produce(world, index, 1, 1);
        }
        Step::AddDeadLetterPartition => {
            admin::add_partition(&mut world.node, DEAD_LETTER_TOPIC).unwrap();
        }
        Step::Work => drop(worker::work(world, &Verdict::MIXED)),
        Step::WorkOff(verdict) => while worker::work(world, &[verdict]) > 0 {},
        Step::EnableDeadLetterTopic(is_enabled) => {
            operator::enable_dead_letter_topic(world, is_enabled);
        }
        Step::EndCompaction => operator::end_compaction(world),
        Step::AwaitDeadLetters => operator::await_dead_letters(world),
        Step::Redrive => drop(operator::redrive(world)),
        Step::ResetToLatest => operator::reset_to_latest(world),
        Step::Expire => operator::expire(world),
        Step::RecreateTopic => operator::recreate_topic(world),
        Step::Drain => drain(world),
    }
}

/// Every other job has a key, which no other job has.
fn produce(world: &mut World, partition: usize, count: usize, value_bytes: usize) {
    let timestamp = world.node.now_ms();
    let ids = Vec::from_iter((0..count).map(|_| world.next_id()));
    let message = |id: &i64| Message {
        timestamp,
        key: (id % 2 == 0).then(|| id.to_string().into()),
        ..Message::new(id.to_string() + &"x".repeat(value_bytes)).with("job", id)
    };
    let jobs = Vec::from_iter(ids.iter().map(message));
    let index = partition % world.ledger.jobs.partitions.len();
    let to = TopicPartition { topic: TOPIC, index: index as i32 };
    let codec = if count > 1 { Codec::Zstd } else { Codec::None };
    let template =
        BatchTemplate { compression: Compression::default_of(codec), ..BatchTemplate::default() };
    let offset = world
        .request(("Produce", to), |world| messages::produce(&mut world.node, to, &jobs, template));
    let queue = &mut world.ledger.jobs;
    assert_eq!(offset, Some(queue.partitions[index].len() as i64), "{to:?} has other records");
    for (job, message) in ids.into_iter().zip(jobs) {
        queue.partitions[index].push(Entry { job, ..Entry::default() });
        queue.open.insert(job, Stage::Queued);
        queue.jobs.insert(job, message);
    }
}

/// Dead letters are written in the background, so this repeats until nothing is open.
fn drain(world: &mut World) {
    operator::end_compaction(world);
    operator::enable_dead_letter_topic(world, true);
    let deadline = Instant::now() + BACKGROUND_TIMEOUT;
    while !world.ledger.jobs.open.is_empty() {
        assert!(Instant::now() < deadline, "these jobs are lost: {:?}", world.ledger.jobs.open);
        if worker::work(world, &[Verdict::Accept]) == 0 && operator::redrive(world) == 0 {
            world.advance_clock(SETTLE_MS);
        }
    }
    operator::check_each_once(world);
}

fn send(world: &mut World, request: &str, body: &Value) -> Value {
    world.request(request, |world| world.node.http(request, Some(body))).unwrap()
}
