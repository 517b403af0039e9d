//! What an operator does to the queue and its topics, and which jobs that discards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use serde_json::{Value, json};

use super::{
    BACKGROUND_TIMEOUT, DEAD_LETTER_TOPIC, Entry, MARKER, QUEUE, QueueConfig, SETTLE_MS, Stage,
    TOPIC, send,
};
use crate::client::data::{self, Isolation, LATEST};
use crate::client::{Failure, admin, messages};
use crate::support::scheduling::Message;
use crate::trace;
use crate::world::World;

const ENABLED: &str = "errors.deadletterqueue.group.enable";
/// Longer than any `log.retention.check.interval.ms` that a seed draws.
const RETENTION_PASS_MS: i64 = 301_000;

pub fn create(world: &mut World, config: QueueConfig) {
    world.ledger.jobs.config = config;
    world.ledger.jobs.was_compacted = config.is_compacted;
    let policy = if config.is_compacted { "compact" } else { "delete" };
    let configs = [(ENABLED, "true"), ("cleanup.policy", policy), ("retention.ms", "-1")];
    admin::create_topic(&mut world.node, DEAD_LETTER_TOPIC, 1, &admin::configs(&configs)).unwrap();
    let configs = json!({
        "share.auto.offset.reset": if config.starts_at_earliest { "earliest" } else { "latest" },
        "share.delivery.count.limit": config.delivery_limit.to_string(),
        "errors.deadletterqueue.topic.name": DEAD_LETTER_TOPIC,
        "errors.deadletterqueue.copy.record.enable": config.copies_records.to_string(),
        "highwater.share.redelivery.backoff.ms": config.backoff_ms.to_string(),
        "highwater.share.redelivery.backoff.multiplier": "1",
        "highwater.share.redelivery.backoff.jitter": "0",
    });
    send(world, &format!("PATCH {QUEUE}/configs"), &json!({ "configs": configs }));
    create_source(world, 1);
}

/// The jobs of the old topic are discarded. Their pointers must not reach the new records.
pub fn recreate_topic(world: &mut World) {
    admin::delete_topic(&mut world.node, TOPIC).unwrap();
    world.ledger.jobs.open.clear();
    create_source(world, world.ledger.jobs.partitions.len());
}

fn create_source(world: &mut World, partitions: usize) {
    let configs = admin::configs(&[("retention.ms", "-1")]);
    admin::create_topic(&mut world.node, TOPIC, partitions, &configs).unwrap();
    world.ledger.jobs.partitions = vec![Vec::new(); partitions];
    let request = prepare_reset(world, "earliest");
    send(world, &format!("POST {QUEUE}/reset-offsets"), &request);
}

/// Discards the queued jobs, but no dead letter. It may be refused while some are not written yet.
pub fn reset_to_latest(world: &mut World) {
    let body = prepare_reset(world, "latest");
    let request = format!("POST {QUEUE}/reset-offsets");
    let reply = world.retry(|world| world.node.http(&request, Some(&body)));
    let queue = &mut world.ledger.jobs;
    let is_conflict = matches!(reply, Err(Failure::Gateway(409 | 40900..41000)));
    if is_conflict && !queue.given_up.is_empty() {
        return trace::cover("resets that dead letters have held up");
    }
    queue.open.retain(|_, stage| *stage == Stage::DeadLetter);
    queue.partitions.iter_mut().flatten().for_each(|entry| entry.is_finished = true);
    world.expect(request, reply);
}

/// A reset needs a group without locks. Returns the request.
fn prepare_reset(world: &mut World, to: &str) -> Value {
    world.advance_clock(SETTLE_MS);
    json!({ "topics": [{ "topic": TOPIC }], "to": to, "dry_run": false })
}

/// Discards the queued jobs and those that have only a pointer. A copy must still get its record,
/// and a delayed job must return.
pub fn expire(world: &mut World) {
    await_dead_letters(world);
    configure(world, TOPIC, "retention.ms", "1");
    world.advance_clock(RETENTION_PASS_MS);
    configure(world, TOPIC, "retention.ms", "-1");
    let queue = &mut world.ledger.jobs;
    queue.open.retain(|_, stage| match stage {
        Stage::Queued => false,
        Stage::Delayed => true,
        Stage::DeadLetter => queue.config.copies_records,
    });
}

/// Waits until each dead letter is written or has failed once, which makes it hold its record. The
/// clock jumps, so retention would otherwise overtake a write that has only just begun.
pub fn await_dead_letters(world: &mut World) {
    let deadline = Instant::now() + BACKGROUND_TIMEOUT;
    let mut earlier_failures = None;
    loop {
        let unwritten = count_unwritten(world);
        let counts = world.node.dead_letter_counts();
        // Attempts run in order, and at most one for each record has begun before this point.
        let have_all_failed = counts.waiting >= unwritten
            && counts.failures > *earlier_failures.get_or_insert(counts.failures + counts.waiting);
        if unwritten == 0 || have_all_failed {
            return;
        }
        assert!(Instant::now() < deadline, "{unwritten} dead letters are missing: {counts:?}");
        // Any change of a config ends the delay before the next attempt.
        let unused = world.next_id().to_string();
        configure(world, DEAD_LETTER_TOPIC, "file.delete.delay.ms", &unused);
    }
}

fn count_unwritten(world: &mut World) -> u64 {
    let letters = read(world, DEAD_LETTER_TOPIC, |_| 0).concat();
    let written = BTreeSet::from_iter(letters.iter().map(source));
    let mut unwritten = 0;
    for (partition, entries) in (0..).zip(&world.ledger.jobs.partitions) {
        for (offset, entry) in (0..).zip(entries).filter(|(_, entry)| entry.needs_dead_letter) {
            unwritten += u64::from(!written.contains(&[entry.job, partition, offset].map(Some)));
        }
    }
    unwritten
}

/// The job, partition and offset of a dead letter.
fn source(letter: &Message) -> [Option<i64>; 3] {
    let names = ["job", "__dlq.errors.partition", "__dlq.errors.offset"];
    names.map(|name| letter.header(name).and_then(|text| text.parse().ok()))
}

/// No record has two dead letters, and no job was redriven more often than it has one.
pub fn check_each_once(world: &mut World) {
    let mut records = BTreeSet::new();
    let mut letters_by_job = BTreeMap::<_, usize>::new();
    for letter in read(world, DEAD_LETTER_TOPIC, |_| 0).concat() {
        let record = (letter.header("__dlq.errors.topic.id"), source(&letter));
        assert!(records.insert(record), "a second dead letter: {:?}", letter.headers);
        *letters_by_job.entry(source(&letter)[0]).or_default() += 1;
    }
    for (job, redrives) in &world.ledger.jobs.redrives {
        let letters = letters_by_job.get(&Some(*job)).copied().unwrap_or(0);
        // The cleaner keeps only the last dead letter of a key.
        let may_be_compacted = world.ledger.jobs.was_compacted && job % 2 == 0;
        assert!(*redrives <= letters || may_be_compacted, "job {job} is redriven {redrives} times");
    }
}

pub fn enable_dead_letter_topic(world: &mut World, is_enabled: bool) {
    configure(world, DEAD_LETTER_TOPIC, ENABLED, &is_enabled.to_string());
}

/// The cleaner would have deleted a dead letter without a key.
pub fn end_compaction(world: &mut World) {
    if !std::mem::take(&mut world.ledger.jobs.config.is_compacted) {
        return;
    }
    for letter in read(world, DEAD_LETTER_TOPIC, |_| 0).iter().flatten() {
        assert!(letter.key.is_some(), "a compacted topic has taken {:?}", letter.headers);
    }
    configure(world, DEAD_LETTER_TOPIC, "cleanup.policy", "delete");
}

/// A redrive produces only jobs that the group has given up on, unchanged. Returns their number.
pub fn redrive(world: &mut World) -> usize {
    let request = format!("POST {QUEUE}/dead-letters/redrive");
    let response = send(world, &request, &json!({ "skip_lost": true }));
    trace::detail(&response);
    let ends = Vec::from_iter(world.ledger.jobs.partitions.iter().map(Vec::len));
    let appended = read(world, TOPIC, |index| ends[index] as i64);
    let log_ends = log_ends(world);
    let queue = &mut world.ledger.jobs;
    for ((entries, redriven), end) in queue.partitions.iter_mut().zip(&appended).zip(log_ends) {
        entries.resize(end as usize, MARKER);
        for message in redriven {
            let job = message.header("job").expect("the job's header").parse().unwrap();
            assert!(queue.given_up.contains(&job), "job {job} is redriven, but has never failed");
            let original = &queue.jobs[&job];
            let is_unchanged = message.key == original.key && message.value == original.value;
            assert!(is_unchanged, "job {job} is redriven with another key or value");
            entries[message.offset as usize] = Entry { job, ..Entry::default() };
            *queue.redrives.entry(job).or_default() += 1;
            queue.open.entry(job).and_modify(|stage| *stage = Stage::Queued);
            trace::cover("redriven jobs");
        }
    }
    let count = appended.iter().map(Vec::len).sum();
    assert_eq!(response["redriven"], count, "the redrive miscounts its records");
    count
}

fn log_ends(world: &mut World) -> Vec<i64> {
    let ends = world.request(("ListOffsets", TOPIC), |World { node, .. }| {
        let partitions = messages::partitions(node, TOPIC)?.into_iter();
        partitions
            .map(|at| data::list_offset(node, at, LATEST, Isolation::ReadUncommitted))
            .collect()
    });
    ends.unwrap()
}

/// Reads each partition from the offset that `from` gives for its index.
fn read(world: &mut World, topic: &'static str, from: impl Fn(usize) -> i64) -> Vec<Vec<Message>> {
    let read = world.request(("Fetch", topic), |World { node, .. }| {
        let partitions = messages::partitions(node, topic)?.into_iter();
        let isolation = Isolation::ReadUncommitted;
        partitions.map(|at| messages::read(node, at, from(at.index as usize), isolation)).collect()
    });
    read.unwrap()
}

fn configure(world: &mut World, topic: &str, key: &str, value: &str) {
    admin::alter_configs(&mut world.node, topic, &admin::configs(&[(key, value)])).unwrap();
}
