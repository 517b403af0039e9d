//! A seeded simulation of one transaction coordinator, a few partitions, and transactional
//! producers, some of which compete for one transactional id.
//!
//! The network drops, delays and duplicates messages. Producers crash; the broker crashes and loses
//! unsynced entries, independently in each log; and the coordinator is reloaded while markers are
//! being written. `oracle` checks the invariants after every step and on the final logs.
//!
//! Under transaction version 1, a coordinator request that is overtaken by a later one can end or
//! start the wrong transaction. Only connection order prevents this (KIP-890 fixes it), so the
//! network keeps those requests in order.
//!
//! With two-phase commit, a database decides each commit, and the transaction must be committed
//! even if its producer crashes right afterwards.
//!
//! `HIGHWATER_SEED` repeats one run; `HIGHWATER_SEEDS` sets the number of runs.

mod broker;
mod oracle;
mod partition;
mod producer;

use highwater_types::{TopicPartition, TransactionVersion};

use self::broker::{Broker, Released};
use self::oracle::{KnownOutcome, Oracle};
use self::producer::{Incarnation, Producer, Request, Response};
use super::TransactionReply;
use super::test_coordinator::at;
use crate::test_schedule::{Schedule, seeds};

const PARTITIONS: usize = 4;
const PRODUCERS: usize = 6;
/// Fewer than the producers, so that some compete for an id.
const IDS: usize = 4;
const TIMEOUT_MS: i32 = 10_000;
/// The simulated time with faults, and the time after that in which every transaction must end.
const FAULTS_MS: u64 = 120_000;
const SETTLING_MS: u64 = 60_000;
const REQUEST_TIMEOUT_MS: u64 = 3_000;

/// The transaction versions that the producers use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mix {
    V1,
    V2,
    Both,
    /// Version 2, in a two-phase commit with a database.
    TwoPhase,
}

#[test]
fn transactions_of_version_1_are_atomic_under_faults() {
    run_seeds(Mix::V1);
}

#[test]
fn transactions_of_version_2_are_atomic_under_faults() {
    run_seeds(Mix::V2);
}

#[test]
fn transactions_of_both_versions_are_atomic_under_faults() {
    run_seeds(Mix::Both);
}

#[test]
fn two_phase_transactions_have_the_outcome_that_the_database_decided() {
    run_seeds(Mix::TwoPhase);
}

fn run_seeds(mix: Mix) {
    for seed in seeds(4) {
        println!("{mix:?}: HIGHWATER_SEED={seed}");
        Simulation::new(mix, seed).run();
    }
}

struct Simulation {
    schedule: Schedule<Event>,
    broker: Broker,
    next_transaction: u64,
    producers: Vec<Running>,
    oracle: Oracle,
}

/// A producer and its connection.
struct Running {
    program: Producer,
    /// The request in flight.
    waits_for: Option<u64>,
    requests: u64,
    stalled_until_ms: u64,
    /// The arrival time of the last request on its connection, which later requests cannot precede.
    last_arrival_ms: u64,
}

/// Identifies one request of one incarnation of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Exchange {
    incarnation: Incarnation,
    request: u64,
}

/// The topic partition for a partition number.
fn name_of(partition: usize) -> TopicPartition {
    at("data", i32::try_from(partition).expect("few partitions"))
}

/// The inverse of [`name_of`].
fn number_of(partition: &TopicPartition) -> usize {
    usize::try_from(partition.partition.get()).expect("numbered from 0")
}

enum Event {
    Tick(usize),
    Arrives(Exchange, Request),
    Response(Exchange, Response),
    /// A request times out and will be retried.
    Timeout(Exchange),
    Crash(usize),
    Stall(usize),
    Restart,
    /// The coordinator is reloaded, as after a failed append.
    Reload,
    /// The given incarnation of the broker syncs logs and writes markers.
    Work(u64),
}

impl Simulation {
    fn new(mix: Mix, seed: u64) -> Self {
        let producers = (0..PRODUCERS).map(|index| {
            let version = match mix {
                Mix::V1 => TransactionVersion::V1,
                Mix::V2 | Mix::TwoPhase => TransactionVersion::V2,
                Mix::Both if index % 2 == 0 => TransactionVersion::V1,
                Mix::Both => TransactionVersion::V2,
            };
            let incarnation = Incarnation { program: index, number: 0 };
            Running {
                program: Producer::new(
                    incarnation,
                    &format!("t{}", index % IDS),
                    version,
                    mix == Mix::TwoPhase,
                ),
                waits_for: None,
                requests: 0,
                stalled_until_ms: 0,
                last_arrival_ms: 0,
            }
        });
        let mut simulation = Self {
            broker: Broker::new(if mix == Mix::V1 { 0 } else { 2 }),
            producers: producers.collect(),
            schedule: Schedule::new(seed),
            next_transaction: 0,
            oracle: Oracle::default(),
        };
        if mix == Mix::TwoPhase {
            simulation.broker.start_near_epoch_exhaustion(IDS);
        }
        (0..PRODUCERS).for_each(|index| simulation.schedule.add_in(0, 1_000, Event::Tick(index)));
        simulation.schedule.add_in(0, 10, Event::Work(0));
        (0..3).for_each(|_| simulation.schedule_next_fault());
        simulation
    }

    fn run(mut self) {
        self.run_until(FAULTS_MS);
        self.schedule.faulty = false;
        // Some producers crash permanently, so the coordinator must abort their transactions. Those
        // in a two-phase commit have no timeout, so their producers restart to complete them.
        (0..PRODUCERS).step_by(2).for_each(|index| self.restart_producer(index));
        self.broker.crash(&self.schedule.random);
        self.schedule.add_in(0, 10, Event::Work(self.broker.incarnation));
        self.run_until(FAULTS_MS + SETTLING_MS);
        self.oracle.check_end(&self.broker.partitions);
        let committed = self
            .oracle
            .transactions
            .values()
            .filter(|transaction| transaction.outcome == KnownOutcome::Committed);
        assert!(committed.count() > 50, "too few transactions committed for a meaningful run");
        let is_two_phase = self.producers[0].program.is_two_phase;
        assert!(
            !is_two_phase || self.oracle.recovered_commits > 0,
            "no kept transaction was committed"
        );
        // Every transactional id must be idle, also after a restart.
        self.broker.crash(&self.schedule.random);
        assert!(self.broker.is_idle());
    }

    fn run_until(&mut self, end_ms: u64) {
        while let Some((step_ms, event)) = self.schedule.next_by(end_ms) {
            self.broker.advance_ms(step_ms);
            self.handle(event);
            self.release();
        }
        self.schedule.pass_until(end_ms);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Tick(index) => self.tick(index),
            Event::Arrives(exchange, request) => {
                self.broker.arrives(exchange, request, &self.oracle);
            }
            Event::Response(exchange, response) => self.on_response(exchange, response),
            Event::Timeout(exchange) => {
                if let Some(running) = self.waiting(exchange) {
                    running.waits_for = None;
                }
            }
            Event::Crash(index) => {
                self.restart_producer(index);
                self.schedule_next_fault();
            }
            Event::Stall(index) => {
                self.producers[index].stalled_until_ms =
                    self.schedule.now_ms + self.schedule.below(30_000);
                self.schedule_next_fault();
            }
            Event::Restart => {
                self.broker.crash(&self.schedule.random);
                self.schedule.add_in(0, 10, Event::Work(self.broker.incarnation));
                self.schedule_next_fault();
            }
            Event::Reload => {
                self.broker.reload();
                self.schedule_next_fault();
            }
            Event::Work(incarnation) if incarnation == self.broker.incarnation => {
                self.broker.work(&self.schedule.random, self.schedule.faulty, &self.oracle);
                self.schedule.add_in(1, 10, Event::Work(incarnation));
            }
            Event::Work(_) => {}
        }
    }

    fn tick(&mut self, index: usize) {
        let stops = !self.schedule.faulty;
        let running = &mut self.producers[index];
        if running.waits_for.is_none() && running.stalled_until_ms <= self.schedule.now_ms {
            let random = &self.schedule.random;
            let number = self.next_transaction;
            if let Some(request) = running.program.next(random, number, &mut self.oracle, stops) {
                running.requests += 1;
                let exchange = Exchange {
                    incarnation: running.program.incarnation,
                    request: running.requests,
                };
                running.waits_for = Some(exchange.request);
                self.next_transaction += 1;
                self.transmit(exchange, request);
            }
        }
        self.schedule.add_in(1, 30, Event::Tick(index));
    }

    fn transmit(&mut self, exchange: Exchange, request: Request) {
        self.schedule.add_in(REQUEST_TIMEOUT_MS, 1, Event::Timeout(exchange));
        if self.schedule.one_in(30) {
            return;
        }
        let version = self.producers[exchange.incarnation.program].program.version;
        let keeps_order =
            version == TransactionVersion::V1 && matches!(request, Request::Coordinator(_));
        let delay_ms = self.schedule.below(20);
        let running = &mut self.producers[exchange.incarnation.program];
        let at_ms = (self.schedule.now_ms + delay_ms).max(running.last_arrival_ms);
        running.last_arrival_ms = at_ms;
        if !keeps_order && self.schedule.one_in(10) {
            // Deliver a duplicate, possibly long after the original.
            let spread_ms = if self.schedule.one_in(2) { 100 } else { 2 * REQUEST_TIMEOUT_MS };
            self.schedule.add_in(0, spread_ms, Event::Arrives(exchange, request.clone()));
        }
        if !keeps_order && self.schedule.one_in(50) {
            return self.schedule.add_in(
                0,
                2 * REQUEST_TIMEOUT_MS,
                Event::Arrives(exchange, request),
            );
        }
        self.schedule.add_at(at_ms, Event::Arrives(exchange, request));
    }

    fn on_response(&mut self, exchange: Exchange, response: Response) {
        let index = exchange.incarnation.program;
        let Some(running) = self.waiting(exchange) else { return };
        running.waits_for = None;
        if !self.producers[index].program.on_response(response, &mut self.oracle) {
            self.restart_producer(index);
            self.producers[index].stalled_until_ms =
                self.schedule.now_ms + self.schedule.below(2_000);
        }
    }

    fn restart_producer(&mut self, index: usize) {
        let running = &mut self.producers[index];
        let Incarnation { program, number } = running.program.incarnation;
        let incarnation = Incarnation { program, number: number + 1 };
        let Producer { id, version, is_two_phase, .. } = &running.program;
        running.program = Producer::new(incarnation, id, *version, *is_two_phase);
        running.waits_for = None;
    }

    /// Transmits the responses whose writes are durable.
    fn release(&mut self) {
        for Released { exchange, response } in self.broker.released() {
            let begins =
                matches!(&response, Response::Coordinator(TransactionReply::InitProducer(_)));
            // The writer of a kept transaction is fenced in its partitions only by the markers.
            if let Response::Kept { me: identity, .. }
            | Response::Coordinator(
                TransactionReply::InitProducer(Ok(identity)) | TransactionReply::End(Ok(identity)),
            ) = &response
            {
                self.oracle.given(*identity, exchange.incarnation);
                if begins {
                    self.oracle.began(*identity);
                }
            }
            if !self.schedule.one_in(30) {
                self.schedule.add_in(0, 20, Event::Response(exchange, response));
            }
        }
    }

    /// The producer, if it still awaits this request.
    fn waiting(&mut self, exchange: Exchange) -> Option<&mut Running> {
        let running = &mut self.producers[exchange.incarnation.program];
        let waits = running.program.incarnation == exchange.incarnation
            && running.waits_for == Some(exchange.request);
        waits.then_some(running)
    }

    fn schedule_next_fault(&mut self) {
        let index = usize::try_from(self.schedule.below(PRODUCERS as u64)).expect("small");
        let event = match self.schedule.below(6) {
            0 | 1 => Event::Restart,
            2 => Event::Reload,
            3 => Event::Stall(index),
            _ => Event::Crash(index),
        };
        if self.schedule.now_ms + 10_000 < FAULTS_MS {
            self.schedule.add_in(10, 6_000, event);
        }
    }
}
