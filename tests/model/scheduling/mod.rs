//! Delay topics and schedule topics: their operations, their part of the ledger, and their oracles.
//!
//! They use three topics of their own, and are mixed into the operations of a seed, so they meet
//! all its faults, restarts and restores.

mod delays;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_env::SeededRandom;
use highwater_records::builder::BatchTemplate;
use highwater_types::{ProducerEpoch, ProducerId};
use kafka_protocol::ResponseError;

pub use self::delays::DELAYS_MS;
use self::delays::Delays;
use crate::client::coordinators::{self, Session};
use crate::client::data::{self, Acks, Isolation};
use crate::client::{Failure, Reply, TopicPartition, TransactionalId, admin, messages};
use crate::ledger::Outcome;
use crate::node::{Fault, LOG_DIRS, Shutdown};
use crate::operations::Operation;
use crate::support::scheduling::{Message, encode};
use crate::support::simulated_disk::below;
use crate::trace;
use crate::world::World;

/// Gets the schedules with an id, which is unique only within a partition.
const TIMERS: TopicPartition = TopicPartition { topic: "timers", index: 0 };
const FIRED: &str = "fired";
const TOPICS: [&str; 3] = [TIMERS.topic, FIRED, delays::TOPIC];
const RETENTION_MS: i64 = 10_000;
const PRODUCER: TransactionalId = TransactionalId { name: "scheduling", uses_version_2: false };

#[derive(Clone, Copy, Debug)]
pub enum Step {
    CreateTopics,
    /// A delay in milliseconds, and an id.
    Schedule(i64, Option<usize>),
    ScheduleInTransaction(i64, Outcome),
    Cancel(usize),
    ProduceDelayed,
    /// In milliseconds.
    ChangeDelay(i64),
    AddPartition(&'static str),
    /// Advances the clock by this many milliseconds, and waits for what comes due.
    Fire(i64),
    /// Moves the schedule partition to this log directory.
    Move(usize),
}

/// The records by their value.
#[derive(Clone, Debug, Default)]
pub struct Deliveries {
    is_in_use: bool,
    scheduled: BTreeMap<i64, Scheduled>,
    /// What each partition of the target has served, in order.
    fired: Vec<Vec<i64>>,
    pub delays: Delays,
}

#[derive(Clone, Copy, Debug)]
struct Scheduled {
    sent_ms: i64,
    due_ms: i64,
    id: Option<usize>,
    fires: Fires,
    /// Its commit marker may be written after its due time, so it may fire out of order.
    is_transactional: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fires {
    Never,
    Maybe,
    Surely,
}

/// Puts steps between `operations`. Damage is left out, because its oracles know only the topics of
/// the main ledger. Crashes are aimed at firings, which would otherwise rarely be hit.
pub fn interleave(seed: u64, operations: Vec<Operation>) -> Vec<Operation> {
    let random = SeededRandom::new(seed);
    // A separate stream, so that the regression seeds keep their other steps.
    let for_changes = SeededRandom::new(!seed);
    let draw = |bound| below(&random, bound);
    let delay_ms = || [0, 500, 5_000, 20_000, 100_000, 2_000_000][draw(6)];
    let mut mixed = vec![Operation::Delivery(Step::CreateTopics)];
    for operation in
        operations.into_iter().filter(|operation| !matches!(operation, Operation::Damage(..)))
    {
        mixed.push(operation);
        let step = match draw(16) {
            0..4 => Step::Schedule(delay_ms(), None),
            4..7 => Step::Schedule(delay_ms(), Some(draw(3))),
            7 => {
                Step::ScheduleInTransaction(delay_ms(), [Outcome::Commit, Outcome::Abort][draw(2)])
            }
            8 => Step::Cancel(draw(3)),
            9 | 10 => Step::ProduceDelayed,
            11 => Step::Move(draw(2)),
            12 | 13 => Step::Fire(delay_ms()),
            _ => {
                let shutdown = [Shutdown::Kill, Shutdown::PowerCut][draw(2)];
                mixed.push(Operation::Heal(shutdown));
                mixed.push(Operation::Delivery(Step::Schedule(500, None)));
                mixed.push(Operation::Inject(Fault::Crash { after: draw(12), shutdown }));
                Step::Fire(500)
            }
        };
        mixed.push(Operation::Delivery(step));
        mixed.extend(draw_change(&for_changes).map(Operation::Delivery));
    }
    mixed
}

fn draw_change(random: &SeededRandom) -> Option<Step> {
    match below(random, 30) {
        0 | 1 => Some(Step::AddPartition(TOPICS[below(random, TOPICS.len())])),
        2..5 => Some(Step::ChangeDelay(DELAYS_MS[below(random, DELAYS_MS.len())])),
        _ => None,
    }
}

pub fn apply(world: &mut World, step: Step) -> Option<()> {
    match step {
        Step::CreateTopics => create_topics(world),
        Step::Schedule(delay_ms, id) => {
            world.request(step, |world| send(world, Some(delay_ms), id))
        }
        Step::Cancel(id) => world.request(step, |world| send(world, None, Some(id))),
        Step::ScheduleInTransaction(delay_ms, outcome) => {
            send_in_transaction(world, delay_ms, outcome)
        }
        Step::ProduceDelayed => world.request(step, delays::send),
        Step::ChangeDelay(delay_ms) => delays::change(world, delay_ms),
        Step::AddPartition(topic) => {
            world.request(step, |world| match admin::add_partition(&mut world.node, topic) {
                // Partitions are not added while ids are pending.
                Err(Failure::Error(ResponseError::PolicyViolation)) if topic == TIMERS.topic => {
                    Ok(())
                }
                reply => reply,
            })
        }
        Step::Fire(step_ms) => {
            world.advance_clock(step_ms);
            audit(world)
        }
        Step::Move(to) => world
            .request(step, |world| admin::move_partition(&mut world.node, TIMERS, LOG_DIRS[to])),
    }
}

pub fn audit(world: &mut World) -> Option<()> {
    if !world.ledger.deliveries.is_in_use {
        return None;
    }
    delays::audit(world)?;
    let now_ms = world.node.now_ms();
    world.request("the due records are fired", |world| {
        // The manual clock wakes no timer, so an append has to.
        for at in messages::partitions(&mut world.node, TIMERS.topic)? {
            produce(world, at, Message::cancel("none"))?;
        }
        let served = read(world, FIRED)?;
        let ledger = &mut world.ledger.deliveries;
        ledger.check_fired(&served);
        let is_missing = |(value, record): (&i64, &Scheduled)| {
            record.fires == Fires::Surely
                && record.due_ms <= now_ms
                && !ledger.fired.iter().any(|log| log.contains(value))
        };
        // This error makes the client try again, also under a fault.
        let not_yet = Failure::Error(ResponseError::CoordinatorLoadInProgress);
        let missing = ledger.scheduled.iter().find(|entry| is_missing(*entry));
        missing.map_or(Ok(()), |missing| {
            trace::detail(format_args!("not fired yet: {missing:?}"));
            Err(not_yet)
        })
    })
}

impl Deliveries {
    /// Whether a record has come due, so that retention may have deleted it.
    pub fn may_have_fired(&self, now_ms: i64) -> bool {
        self.scheduled.values().any(|record| record.due_ms <= now_ms)
    }

    /// For the ledger of a restore point. A record that was cancelled or replaced since may have
    /// been deleted, and then no archive has a trace of it (`docs/operations/backup.md`).
    pub fn carry_over(&mut self, now: &Self, now_ms: i64) {
        self.delays.carry_over(&now.delays, now_ms);
        for (value, record) in &mut self.scheduled {
            let was_cancelled = now.scheduled[value].fires < record.fires;
            if was_cancelled && now_ms - record.sent_ms >= RETENTION_MS {
                record.fires = record.fires.min(Fires::Maybe);
            }
        }
    }

    /// `served` has the records of each target partition.
    fn check_fired(&mut self, served: &[Vec<Message>]) {
        let values =
            Vec::from_iter(served.iter().map(|log| Vec::from_iter(log.iter().map(value_of))));
        for (index, earlier) in self.fired.iter().enumerate() {
            assert!(values[index].starts_with(earlier), "{values:?} has lost some of {earlier:?}");
        }
        let all = values.concat();
        assert_eq!(BTreeSet::from_iter(&all).len(), all.len(), "a duplicate in {values:?}");
        for log in served {
            let mut previous_due_ms = BTreeMap::new();
            for message in log {
                let record = self.scheduled[&value_of(message)];
                let may_fire = record.fires != Fires::Never;
                assert!(may_fire, "{message:?} was cancelled, replaced or aborted");
                assert!(message.timestamp >= record.due_ms, "{message:?} is early: {record:?}");
                if !record.is_transactional {
                    let source = message.header("x-scheduled-partition");
                    let previous = previous_due_ms.insert(source, record.due_ms);
                    assert!(previous <= Some(record.due_ms), "{message:?} is out of order");
                }
            }
        }
        let known = self.fired.concat().len();
        (known..all.len()).for_each(|_| trace::cover("scheduled records fired"));
        self.fired = values;
    }
}

fn create_topics(world: &mut World) -> Option<()> {
    let retention_ms = RETENTION_MS.to_string();
    let timers = [
        ("highwater.delivery.mode", "schedule"),
        ("highwater.delivery.target.topic", FIRED),
        ("retention.ms", &retention_ms),
    ];
    for (topic, own) in [(FIRED, &[("retention.ms", "-1")][..]), (TIMERS.topic, &timers)] {
        let configs = admin::configs(&[own, &[("internal.segment.bytes", "600")]].concat());
        admin::create_topic(&mut world.node, topic, 1, &configs).unwrap();
    }
    delays::create_topic(world);
    world.ledger.deliveries.is_in_use = true;
    Some(())
}

/// Schedules a record, or without a delay cancels one.
fn send(world: &mut World, delay_ms: Option<i64>, id: Option<usize>) -> Reply<()> {
    let value = world.next_id();
    let now_ms = world.node.now_ms();
    let message =
        delay_ms.map_or_else(Message::default, |delay_ms| Message::after(delay_ms, value));
    let partitions = messages::partitions(&mut world.node, TIMERS.topic)?;
    let sent = produce(
        world,
        if id.is_some() { TIMERS } else { partitions[value as usize % partitions.len()] },
        id.iter().fold(message, |message, id| message.with("x-schedule-id", id)),
    );
    let scheduled = &mut world.ledger.deliveries.scheduled;
    for earlier in scheduled.values_mut().filter(|earlier| id.is_some() && earlier.id == id) {
        let is_in_time = sent.is_ok() && earlier.due_ms > now_ms;
        earlier.fires = earlier.fires.min(if is_in_time { Fires::Never } else { Fires::Maybe });
    }
    if let Some(delay_ms) = delay_ms {
        let fires = if sent.is_ok() { Fires::Surely } else { Fires::Maybe };
        scheduled.insert(
            value,
            Scheduled {
                sent_ms: now_ms,
                due_ms: now_ms + delay_ms,
                id,
                fires,
                is_transactional: false,
            },
        );
    }
    sent
}

fn send_in_transaction(world: &mut World, delay_ms: i64, outcome: Outcome) -> Option<()> {
    let producer = world.request("InitProducerId", |world| {
        coordinators::init_producer(&mut world.node, Some(PRODUCER))
    })?;
    let session = Session { id: PRODUCER, producer };
    let value = world.next_id();
    world.request("AddPartitionsToTxn", |world| {
        coordinators::add_partition(&mut world.node, session, TIMERS)
    })?;
    let sent_ms = world.node.now_ms();
    let due_ms = sent_ms + delay_ms;
    let expect = |world: &mut World, fires| {
        let record = Scheduled { sent_ms, due_ms, id: None, fires, is_transactional: true };
        world.ledger.deliveries.scheduled.insert(value, record);
    };
    expect(world, Fires::Never);
    let template = BatchTemplate {
        transactional: true,
        producer_id: ProducerId::new(producer.id),
        producer_epoch: ProducerEpoch::new(producer.epoch),
        base_sequence: 0,
        ..BatchTemplate::default()
    };
    let batch = Bytes::from(encode(&[Message::new(value).with("x-deliver-at", due_ms)], template));
    world.request("Produce", |world| {
        data::produce(&mut world.node, TIMERS, batch.clone(), Acks::All, Some(PRODUCER))
    })?;
    let [in_doubt, ended] =
        if outcome == Outcome::Commit { [Fires::Maybe, Fires::Surely] } else { [Fires::Never; 2] };
    expect(world, in_doubt);
    world.request("EndTxn", |world| {
        coordinators::end_transaction(&mut world.node, session, outcome)
    })?;
    expect(world, ended);
    Some(())
}

fn produce(world: &mut World, to: TopicPartition, message: Message) -> Reply<()> {
    messages::produce(&mut world.node, to, &[message], BatchTemplate::default()).map(drop)
}

/// Reads each partition of a topic, with either isolation level.
fn read(world: &mut World, topic: &'static str) -> Reply<Vec<Vec<Message>>> {
    let isolation = [Isolation::ReadUncommitted, Isolation::ReadCommitted][world.below(2)];
    let partitions = messages::partitions(&mut world.node, topic)?.into_iter();
    partitions.map(|at| messages::read(&mut world.node, at, 0, isolation)).collect()
}

fn value_of(message: &Message) -> i64 {
    message.value.as_ref().unwrap().parse().unwrap()
}
