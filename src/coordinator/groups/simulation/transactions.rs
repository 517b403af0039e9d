//! A seeded simulation of transactional offset commits: one group coordinator shard, faulty
//! producers, and a correct model of the transaction coordinator.
//!
//! Producers of both transaction versions commit offsets for several groups, interleaved with plain
//! commits and deletions. The network drops, delays and duplicates messages, and the shard
//! restarts, sometimes after compaction. Requests of a version 1 producer stay in order, as on one
//! connection, because only version 2 protects against reordering.
//!
//! After every step the fetched offsets must match the log: an uncommitted offset is never visible,
//! and an acknowledged one is present once its transaction commits.

use std::collections::HashMap;

use highwater_env::Random;
use highwater_types::error_code::ErrorCode;
use highwater_types::{ProducerIdAndEpoch, TransactionMarker, TransactionVersion};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{GroupId, TopicName, TxnOffsetCommitRequest};

use super::TOPIC;
use super::client::{call, text};
use super::transactions_model::{Coordinator, Oracle};
use crate::groups::test_groups::{TestGroups, error_of};
use crate::groups::{GroupCommand, GroupEffect, GroupReply, GroupSettings};
use crate::machine::{Token, TransactionResult};
use crate::test_schedule::{Schedule, seeds};

pub(super) const GROUPS: [&str; 2] = ["g", "h"];
pub(super) const PARTITIONS: i32 = 3;
const PRODUCERS: usize = 4;
/// The simulated time with faults, and the time after that in which every transaction must end.
const FAULTS_MS: u64 = 120_000;
const SETTLING_MS: u64 = 30_000;
const REQUEST_TIMEOUT_MS: u64 = 2_000;

#[test]
fn transactional_offset_commits_are_atomic_under_faults() {
    for seed in seeds(6) {
        println!("HIGHWATER_SEED={seed}");
        Simulation::new(seed).run();
    }
}

struct Simulation {
    schedule: Schedule<Event>,
    shard: TestGroups,
    /// True once no new transaction may start.
    is_over: bool,
    /// The number of requests that producers have sent.
    exchanges: u64,
    producers: Vec<Producer>,
    coordinator: Coordinator,
    /// The sender of each command that the shard has not responded to.
    sender: HashMap<Token, Sender>,
    oracle: Oracle,
}

/// A producer process. After a crash it restarts with a new epoch.
struct Producer {
    identity: ProducerIdAndEpoch,
    version: TransactionVersion,
    phase: Phase,
    /// The request in flight.
    waits_for: Option<u64>,
    /// The latest arrival time of its last request.
    last_arrival_ms: u64,
}

enum Phase {
    /// Sends InitProducerId.
    Init,
    /// Starts its next transaction.
    Idle,
    /// Has `to_go` commits left to send. An unacknowledged commit is resent.
    Open { to_go: u64, last: Option<TxnOffsetCommitRequest> },
    /// About to abort its transaction.
    Abort,
    /// Waits for its transaction to complete.
    Ending,
}

#[derive(Clone)]
enum Sender {
    Commit { producer: usize, exchange: u64 },
    Marker(TransactionMarker),
    Other,
}

enum Event {
    Tick(usize),
    Arrives(Sender, Box<GroupCommand>),
    Response(usize, u64, Vec<i16>),
    Timeout(usize, u64),
    /// The transaction coordinator sends a marker, unless it was already acknowledged.
    SendMarker(TransactionMarker),
    Crash(usize),
    /// The shard crashes and is reloaded.
    Restart,
    /// Another client commits non-transactionally, or deletes offsets.
    Bystander,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut shard = TestGroups::new(GroupSettings::default());
        shard.topic(TOPIC, usize::try_from(PARTITIONS).expect("positive"));
        let mut simulation = Self {
            schedule: Schedule::new(seed),
            shard,
            is_over: false,
            exchanges: 0,
            producers: Vec::new(),
            coordinator: Coordinator::default(),
            sender: HashMap::new(),
            oracle: Oracle::default(),
        };
        for index in 0..PRODUCERS {
            simulation.producers.push(Producer {
                identity: ProducerIdAndEpoch::NONE,
                version: [TransactionVersion::V1, TransactionVersion::V2][index % 2],
                phase: Phase::Init,
                waits_for: None,
                last_arrival_ms: 0,
            });
            simulation.schedule.add_in(0, 1_000, Event::Tick(index));
        }
        for event in [Event::Restart, Event::Bystander, Event::Crash(0), Event::Crash(1)] {
            simulation.schedule.add_in(1_000, 5_000, event);
        }
        simulation
    }

    fn run(mut self) {
        self.run_until(FAULTS_MS);
        self.schedule.faulty = false;
        self.run_until(FAULTS_MS + SETTLING_MS);
        let ended = [TransactionResult::Commit, TransactionResult::Abort]
            .map(|outcome| self.oracle.ended(outcome));
        assert!(ended[0] > 50 && ended[1] > 10, "too few were committed and aborted: {ended:?}");
        self.end_open_transactions();
    }

    fn run_until(&mut self, end_ms: u64) {
        while let Some((step_ms, event)) = self.schedule.next_by(end_ms) {
            self.shard.advance_ms(step_ms);
            self.handle(event);
            self.oracle.observe(&mut self.shard);
            self.run_effects();
            self.collect_responses();
        }
        self.shard.advance_ms(self.schedule.pass_until(end_ms));
    }

    fn end_open_transactions(&mut self) {
        self.schedule.retain(|event| !matches!(event, Event::Bystander));
        for producer in &mut self.producers {
            producer.phase = Phase::Init;
        }
        self.is_over = true;
        self.run_until(FAULTS_MS + 2 * SETTLING_MS);
        self.oracle.assert_nothing_hangs();
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Tick(index) => self.tick(index),
            Event::Arrives(sender, command) => {
                let token = self.shard.send(*command);
                self.sender.insert(token, sender);
            }
            Event::Response(index, exchange, codes) => self.on_response(index, exchange, &codes),
            Event::Timeout(index, exchange) => {
                let gives_up = self.schedule.below(2) == 0;
                let producer = &mut self.producers[index];
                if producer.waits_for == Some(exchange) {
                    producer.waits_for = None;
                    if gives_up && let Phase::Open { .. } = producer.phase {
                        producer.phase = Phase::Abort;
                    }
                }
            }
            Event::SendMarker(marker) => self.send_marker(marker),
            Event::Crash(index) => {
                self.producers[index].phase = Phase::Init;
                self.producers[index].waits_for = None;
                self.again(Event::Crash((index + 1) % PRODUCERS));
            }
            Event::Restart => {
                if self.schedule.below(2) == 0 {
                    self.oracle.compact(&mut self.shard);
                }
                self.shard.restart();
                self.sender.clear();
                self.again(Event::Restart);
            }
            Event::Bystander => {
                let command = self.oracle.bystander(self.schedule.random.next_u64());
                let token = self.shard.send(command);
                self.sender.insert(token, Sender::Other);
                self.schedule.add_in(50, 500, Event::Bystander);
            }
        }
    }

    fn again(&mut self, event: Event) {
        if self.schedule.now_ms < FAULTS_MS {
            self.schedule.add_in(500, 5_000, event);
        }
    }

    fn tick(&mut self, index: usize) {
        if self.producers[index].waits_for.is_none() {
            self.step(index);
        }
        self.schedule.add_in(5, 100, Event::Tick(index));
    }

    fn step(&mut self, index: usize) {
        let requests = 1 + self.schedule.below(3);
        let producer = &mut self.producers[index];
        let name = index;
        match &mut producer.phase {
            Phase::Init => {
                let (identity, marker) = self.coordinator.init(name, producer.version);
                let former = producer.identity;
                if let Some(identity) = identity {
                    producer.identity = identity;
                    producer.phase = Phase::Idle;
                }
                self.ends(former, marker, TransactionResult::Abort);
            }
            Phase::Idle if self.is_over => {}
            Phase::Idle => {
                if self.coordinator.begin(name, producer.identity, producer.version) {
                    producer.phase = Phase::Open { to_go: requests, last: None };
                }
            }
            // A version 1 producer ends its transaction only when it has no request in flight.
            Phase::Open { to_go: 0, .. } | Phase::Abort
                if producer.last_arrival_ms > self.schedule.now_ms => {}
            Phase::Open { to_go: 0, .. } if !self.schedule.random.next_u64().is_multiple_of(3) => {
                self.end(index, TransactionResult::Commit);
            }
            Phase::Open { to_go: 0, .. } | Phase::Abort => {
                self.end(index, TransactionResult::Abort)
            }
            Phase::Open { .. } => self.send_commit(index),
            Phase::Ending => {
                if let Some(identity) = self.coordinator.ended(name) {
                    producer.identity = identity;
                    producer.phase = Phase::Idle;
                }
            }
        }
    }

    fn end(&mut self, index: usize, outcome: TransactionResult) {
        let producer = &mut self.producers[index];
        producer.phase = Phase::Ending;
        let marker = self.coordinator.end(index, producer.version, outcome);
        let identity = producer.identity;
        self.ends(identity, marker, outcome);
    }

    fn ends(
        &mut self,
        of: ProducerIdAndEpoch,
        marker: Option<TransactionMarker>,
        outcome: TransactionResult,
    ) {
        match marker {
            Some(marker) => {
                self.oracle.decided(of.id, outcome);
                self.schedule.add_in(0, 100, Event::SendMarker(marker));
            }
            // The shard is not part of the transaction, so none of its offsets may ever appear.
            None => self.oracle.decided(of.id, TransactionResult::Abort),
        }
    }

    fn send_commit(&mut self, index: usize) {
        let number = self.schedule.random.next_u64();
        let producer = &mut self.producers[index];
        let Phase::Open { last, .. } = &mut producer.phase else { return };
        let request = last
            .get_or_insert_with(|| {
                let group = GROUPS[usize::try_from(number % 2).expect("small")];
                let partitions = (0..PARTITIONS).filter(|at| (number >> (2 + at)) & 1 == 1);
                let partitions: Vec<_> =
                    partitions.chain([i32::try_from(number % 3).expect("small")]).collect();
                let offset = self.oracle.next_offset(producer.identity);
                request(index, producer.identity, group, &partitions, offset)
            })
            .clone();
        self.exchanges += 1;
        let exchange = self.exchanges;
        producer.waits_for = Some(exchange);
        let version = match producer.version {
            TransactionVersion::V1 => 3,
            TransactionVersion::V2 => 5,
        };
        let sender = Sender::Commit { producer: index, exchange };
        let command = GroupCommand::CommitInTransaction(call(version, request));
        self.transmit(index, sender, command);
        self.schedule.add_in(REQUEST_TIMEOUT_MS, 1, Event::Timeout(index, exchange));
    }

    fn transmit(&mut self, index: usize, sender: Sender, command: GroupCommand) {
        if self.schedule.one_in(20) {
            return;
        }
        if self.producers[index].version == TransactionVersion::V2 {
            if self.schedule.one_in(10) {
                let late = Event::Arrives(sender.clone(), Box::new(command.clone()));
                self.schedule.add_in(0, 3 * REQUEST_TIMEOUT_MS, late);
            }
            return self.schedule.add_in(0, 100, Event::Arrives(sender, Box::new(command)));
        }
        // One connection: requests stay in order and arrive before the producer continues.
        let line_ms = self.producers[index].last_arrival_ms.saturating_sub(self.schedule.now_ms);
        let delay_ms = line_ms + self.schedule.below(100);
        self.producers[index].last_arrival_ms = self.schedule.now_ms + delay_ms + 1;
        self.schedule.add_in(delay_ms, 1, Event::Arrives(sender, Box::new(command)));
    }

    fn on_response(&mut self, index: usize, exchange: u64, codes: &[i16]) {
        let producer = &mut self.producers[index];
        if producer.waits_for != Some(exchange) {
            return;
        }
        producer.waits_for = None;
        let Phase::Open { to_go, last } = &mut producer.phase else { return };
        match error_of(codes[0]) {
            None => {
                let request = last.take().expect("a commit is in flight");
                *to_go -= 1;
                self.oracle.acknowledged(&request);
            }
            Some(ErrorCode::CoordinatorNotAvailable | ErrorCode::ConcurrentTransactions) => {}
            Some(ErrorCode::InvalidProducerEpoch) => producer.phase = Phase::Init,
            Some(ErrorCode::InvalidTxnState | ErrorCode::TransactionAbortable) => {
                producer.phase = Phase::Abort;
            }
            Some(error) => panic!("a conforming producer received {error:?}"),
        }
    }

    fn send_marker(&mut self, marker: TransactionMarker) {
        if self.coordinator.is_ending(&marker) {
            if !self.schedule.one_in(10) {
                let command = Box::new(GroupCommand::EndTransaction(marker));
                self.schedule.add_in(0, 100, Event::Arrives(Sender::Marker(marker), command));
            }
            self.schedule.add_in(REQUEST_TIMEOUT_MS, 500, Event::SendMarker(marker));
        }
    }

    fn run_effects(&mut self) {
        for effect in std::mem::take(&mut self.shard.effects_emitted) {
            let GroupEffect::VerifyTransaction(sender) = effect else { panic!("{effect:?}") };
            let verdict = self.coordinator.verify(&sender);
            let command = Box::new(GroupCommand::TransactionVerified {
                effect_id: sender.effect_id,
                producer: sender.producer.id,
                verdict,
            });
            let spread_ms = if self.schedule.one_in(10) { 3 * REQUEST_TIMEOUT_MS } else { 50 };
            self.schedule.add_in(0, spread_ms, Event::Arrives(Sender::Other, command));
        }
    }

    fn collect_responses(&mut self) {
        let mut tokens: Vec<Token> = self.sender.keys().copied().collect();
        tokens.sort_unstable();
        for token in tokens {
            let Some(reply) = self.shard.take(token) else { continue };
            let sender = self.sender.remove(&token).expect("it is among the keys");
            let is_lost = self.schedule.one_in(20);
            match (sender, reply) {
                (Sender::Marker(marker), GroupReply::EndTransaction(taken)) => {
                    assert!(taken.is_ok() || !self.coordinator.is_ending(&marker), "{marker:?}");
                    if !is_lost {
                        self.coordinator.marked(&marker);
                    }
                }
                (
                    Sender::Commit { producer, exchange },
                    GroupReply::CommitInTransaction(response),
                ) if !is_lost => {
                    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                    let codes = partitions.map(|partition| partition.error_code).collect();
                    self.schedule.add_in(0, 100, Event::Response(producer, exchange, codes));
                }
                _ => {}
            }
        }
    }
}

fn request(
    name: usize,
    producer: ProducerIdAndEpoch,
    group: &'static str,
    partitions: &[i32],
    offset: i64,
) -> TxnOffsetCommitRequest {
    let unique: std::collections::BTreeSet<_> = partitions.iter().copied().collect();
    let partition = |at| {
        TxnOffsetCommitRequestPartition::default()
            .with_partition_index(at)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text("")))
    };
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(TopicName(text(TOPIC)))
        .with_partitions(unique.into_iter().map(partition).collect());
    TxnOffsetCommitRequest::default()
        .with_transactional_id(text(&format!("tx-{name}")).into())
        .with_group_id(GroupId(text(group)))
        .with_producer_id(producer.id.get().into())
        .with_producer_epoch(producer.epoch.get())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic])
}
