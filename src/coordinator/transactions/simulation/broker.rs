//! The simulated broker: a coordinator and partitions whose logs sync with a delay, marker writes
//! that proceed one partition at a time, and transaction verification.

use std::collections::{BTreeMap, VecDeque};

use highwater_env::{Random, SeededRandom};
use highwater_types::{TopicPartition, TransactionVersion};

use super::oracle::Oracle;
use super::partition::{AppendResult, Partition};
use super::producer::{Request, Response, WriteError, Writing};
use super::{Exchange, PARTITIONS, name_of, number_of};
use crate::TransactionalId;
use crate::machine::Token;
use crate::transactions::test_coordinator::{TestCoordinator, producer};
use crate::transactions::{
    InitProducer, Partitions, Transaction, TransactionCommand, TransactionReply, TransactionState,
    TwoPhase, WriteMarkers,
};

pub(super) struct Broker {
    /// The number of crashes so far.
    pub(super) incarnation: u64,
    pub(super) partitions: Vec<Partition>,
    shard: TestCoordinator,
    /// The durable length of the coordinator's log.
    synced: usize,
    /// The sender of each command that the coordinator has not responded to.
    in_flight: BTreeMap<Token, Requester>,
    /// Responses and effects, each held until the coordinator's log is synced to the given length.
    held: VecDeque<(usize, Held)>,
    /// Produce acknowledgements, each held until its partition is synced to the given length.
    acks: Vec<(usize, usize, Exchange)>,
    /// The marker write in progress for each transactional id, with at most one queued after it.
    marker_writes: BTreeMap<TransactionalId, MarkerWrite>,
    released: Vec<Released>,
}

pub(super) struct Released {
    pub(super) exchange: Exchange,
    pub(super) response: Response,
}

enum Requester {
    Program(Exchange),
    /// A producer that keeps the ongoing transaction of this id.
    Keeper(Exchange, TransactionalId),
    /// A partition that is verifying a write.
    Partition(Exchange, Writing, u64),
}

enum Held {
    Reply(Requester, TransactionReply),
    Kept(Exchange, Response),
    MarkerWrite(WriteMarkers),
}

struct MarkerWrite {
    request: WriteMarkers,
    /// The number of partitions whose marker is durable.
    done: usize,
    /// If the next partition's marker is written but not synced: the log length to wait for.
    awaited_sync: Option<usize>,
    next: Option<WriteMarkers>,
}

impl Broker {
    pub(super) fn new(level: i16) -> Self {
        Self {
            incarnation: 0,
            partitions: (0..PARTITIONS).map(|_| Partition::default()).collect(),
            shard: TestCoordinator::new(level),
            synced: 0,
            in_flight: BTreeMap::new(),
            held: VecDeque::new(),
            acks: Vec::new(),
            marker_writes: BTreeMap::new(),
            released: Vec::new(),
        }
    }

    /// Gives the ids `t0`, `t1` and so on an epoch at which their producer id is soon replaced.
    pub(super) fn start_near_epoch_exhaustion(&mut self, ids: usize) {
        for number in (0..).take(ids) {
            let producer = producer(number.into(), i16::MAX - 2 - number);
            self.shard.put(
                &format!("t{number}"),
                Transaction { producer, ..Transaction::new(producer.id) },
            );
        }
        self.synced = self.shard.log.len();
    }

    pub(super) fn advance_ms(&mut self, step_ms: u64) {
        self.shard.advance_ms(step_ms);
        self.collect();
    }

    pub(super) fn released(&mut self) -> Vec<Released> {
        std::mem::take(&mut self.released)
    }

    /// True if no transaction is ongoing or prepared.
    pub(super) fn is_idle(&self) -> bool {
        let is_idle =
            |state: TransactionState| state != TransactionState::Ongoing && !state.is_ending();
        self.shard.hard.active().all(|(_, known)| is_idle(known.state))
    }

    pub(super) fn arrives(&mut self, exchange: Exchange, request: Request, oracle: &Oracle) {
        match request {
            Request::Coordinator(command) => {
                self.call_coordinator(Requester::Program(exchange), command)
            }
            Request::Keep(init) => {
                let two_phase = TwoPhase { is_enabled: true, keeps_prepared: true };
                let requester = Requester::Keeper(exchange, init.id.clone());
                let command = TransactionCommand::InitProducer(InitProducer { two_phase, ..init });
                self.call_coordinator(requester, command);
            }
            Request::Write(writing) => self.write(exchange, writing, None, oracle),
        }
    }

    fn call_coordinator(&mut self, requester: Requester, command: TransactionCommand) {
        let token = self.shard.send(command);
        self.in_flight.insert(token, requester);
        self.collect();
    }

    fn write(&mut self, exchange: Exchange, writing: Writing, guard: Option<u64>, oracle: &Oracle) {
        let log = &mut self.partitions[writing.partition];
        let error = match log.append(writing.write, guard) {
            AppendResult::Appended => {
                oracle.appended(writing.write.producer);
                return self.acks.push((writing.partition, log.log.len(), exchange));
            }
            AppendResult::Duplicate => {
                return self.acks.push((writing.partition, log.log.len(), exchange));
            }
            AppendResult::NeedsVerification(guard) => return self.verify(exchange, writing, guard),
            AppendResult::Fenced => WriteError::Fenced,
            AppendResult::OutOfOrder => WriteError::OutOfOrder,
        };
        self.released.push(Released { exchange, response: Response::Written(Err(error)) });
    }

    fn verify(&mut self, exchange: Exchange, writing: Writing, guard: u64) {
        let requested = Partitions {
            id: writing.id.as_str().into(),
            producer: writing.write.producer,
            partitions: vec![name_of(writing.partition)],
            version: writing.version,
        };
        let command = match writing.version {
            TransactionVersion::V1 => TransactionCommand::VerifyPartitions(requested),
            TransactionVersion::V2 => TransactionCommand::AddPartitions(requested),
        };
        self.call_coordinator(Requester::Partition(exchange, writing, guard), command);
    }

    /// Collects the coordinator's output, which is held until its current log end is durable.
    fn collect(&mut self) {
        let end = self.shard.log.len();
        let tokens: Vec<_> = self.in_flight.keys().copied().collect();
        for token in tokens {
            let Some(reply) = self.shard.take(token) else { continue };
            let requester = self.in_flight.remove(&token).expect("it is among the keys");
            let held = match (requester, reply) {
                (Requester::Keeper(exchange, id), TransactionReply::InitProducer(Ok(me))) => {
                    let known = self.shard.get(id.as_str());
                    let ongoing =
                        (known.state == TransactionState::Ongoing).then_some(known.producer);
                    Held::Kept(exchange, Response::Kept { me, ongoing })
                }
                (requester, reply) => Held::Reply(requester, reply),
            };
            self.held.push_back((end, held));
        }
        let marker_writes =
            self.shard.effects_emitted.drain(..).map(|write| (end, Held::MarkerWrite(write)));
        self.held.extend(marker_writes);
    }

    /// Syncs some logs, releases what waited for them, and advances marker writes.
    pub(super) fn work(&mut self, random: &SeededRandom, faulty: bool, oracle: &Oracle) {
        let one_in = |odds: u64| random.next_u64().is_multiple_of(odds);
        if one_in(2) {
            self.synced = self.shard.log.len();
        }
        for partition in &mut self.partitions {
            if one_in(2) {
                partition.synced = partition.log.len();
            }
        }
        while let Some((_, held)) = self.held.pop_front_if(|(end, _)| *end <= self.synced) {
            self.release(held, oracle);
        }
        let partitions = &self.partitions;
        for (_, _, exchange) in
            self.acks.extract_if(.., |(partition, end, _)| partitions[*partition].synced >= *end)
        {
            self.released.push(Released { exchange, response: Response::Written(Ok(())) });
        }
        let ids: Vec<_> = self.marker_writes.keys().cloned().collect();
        for id in ids {
            // Simulate a failed marker write, which is retried later.
            if !(faulty && one_in(5)) {
                self.advance_markers(&id, one_in(3));
            }
        }
    }

    fn release(&mut self, held: Held, oracle: &Oracle) {
        match held {
            Held::MarkerWrite(requested) => match self.marker_writes.get_mut(&requested.id) {
                Some(in_progress) => in_progress.next = Some(requested),
                None => {
                    let id = requested.id.clone();
                    let write =
                        MarkerWrite { request: requested, done: 0, awaited_sync: None, next: None };
                    self.marker_writes.insert(id, write);
                }
            },
            Held::Kept(exchange, response) => self.released.push(Released { exchange, response }),
            Held::Reply(Requester::Program(exchange) | Requester::Keeper(exchange, _), reply) => {
                self.released.push(Released { exchange, response: Response::Coordinator(reply) });
            }
            Held::Reply(Requester::Partition(exchange, writing, guard), reply) => {
                let verdict = match reply {
                    TransactionReply::AddPartitions(verdict) => verdict,
                    TransactionReply::VerifyPartitions(verdicts) => verdicts[0],
                    other => panic!("{other:?}"),
                };
                match verdict {
                    Ok(()) => self.write(exchange, writing, Some(guard), oracle),
                    Err(error) => {
                        let response = Response::Written(Err(WriteError::Rejected(error)));
                        self.released.push(Released { exchange, response });
                    }
                }
            }
        }
    }

    fn advance_markers(&mut self, id: &TransactionalId, reports: bool) {
        let Some(write) = self.marker_writes.get_mut(id) else { return };
        let WriteMarkers { producer, outcome, version, partitions, .. } = &write.request;
        if let Some(partition) = partitions.get(write.done) {
            let log = &mut self.partitions[number_of(partition)];
            match write.awaited_sync {
                // A rejected marker means that a newer epoch has already ended the transaction.
                None => {
                    log.write_marker(*producer, *outcome, *version);
                    write.awaited_sync = Some(log.log.len());
                    return;
                }
                Some(end) if log.synced < end => return,
                Some(_) => {}
            }
            write.done += 1;
            write.awaited_sync = None;
        }
        let requested = write.request.clone();
        let is_done = write.done == partitions.len();
        let written: Vec<TopicPartition> = requested.partitions[..write.done].to_vec();
        if is_done || reports {
            self.shard.report(&requested, written);
            self.collect();
        }
        if is_done
            && let Some(MarkerWrite { next: Some(requested), .. }) = self.marker_writes.remove(id)
        {
            let next = MarkerWrite { request: requested, done: 0, awaited_sync: None, next: None };
            self.marker_writes.insert(id.clone(), next);
        }
    }

    /// Crashes and restarts the broker. A random prefix of each log's unsynced entries survives.
    pub(super) fn crash(&mut self, random: &SeededRandom) {
        let survivors = |unsynced: usize| {
            let count = random.next_u64() % (unsynced as u64 + 1);
            usize::try_from(count).expect("it is not above a length")
        };
        let unsynced = self.shard.log.len() - self.synced;
        self.shard.log.truncate(self.synced + survivors(unsynced));
        self.synced = self.shard.log.len();
        for partition in &mut self.partitions {
            let unsynced = partition.log.len() - partition.synced;
            partition.crash(survivors(unsynced));
        }
        self.acks.clear();
        self.held.clear();
        self.marker_writes.clear();
        self.released.clear();
        self.incarnation += 1;
        self.reload();
    }

    /// Reloads the coordinator while marker writes continue. Pending requests get no response.
    pub(super) fn reload(&mut self) {
        self.in_flight.clear();
        self.shard.restart();
        self.collect();
    }
}
