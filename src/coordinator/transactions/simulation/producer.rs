//! A simulated transactional producer that behaves like the client libraries.

use std::collections::{BTreeSet, HashMap};

use highwater_env::{Random, SeededRandom};
use highwater_types::{ProducerIdAndEpoch, TransactionResult, TransactionVersion};

use super::super::{InitProducer, TransactionCommand, TransactionError, TransactionReply};
use super::oracle::{KnownOutcome, Oracle, ProducerView};
use super::partition::Write;
use super::{PARTITIONS, TIMEOUT_MS, name_of};
use crate::transactions::test_coordinator::{add, end};

/// One incarnation of a producer, from its start to its crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Incarnation {
    pub(super) program: usize,
    pub(super) number: u64,
}

#[derive(Clone, Debug)]
pub(super) enum Request {
    Coordinator(TransactionCommand),
    /// InitProducerId for two-phase commit, which keeps an ongoing transaction.
    Keep(InitProducer),
    Write(Writing),
}

/// A produce request with one record.
#[derive(Clone, Debug)]
pub(super) struct Writing {
    pub(super) id: String,
    pub(super) version: TransactionVersion,
    pub(super) partition: usize,
    pub(super) write: Write,
}

#[derive(Debug)]
pub(super) enum Response {
    Coordinator(TransactionReply),
    Kept { me: ProducerIdAndEpoch, ongoing: Option<ProducerIdAndEpoch> },
    Written(Result<(), WriteError>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteError {
    Fenced,
    OutOfOrder,
    Rejected(TransactionError),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Must send InitProducerId.
    Initializing,
    Idle,
    /// Sends its records one at a time.
    Writing,
    Ending(TransactionResult),
    /// Ends a predecessor's transaction as the database says.
    Recovering(TransactionResult),
    /// Aborts after an error. A version 1 producer then bumps its epoch, because in-flight writes
    /// may still arrive.
    Failing,
}

pub(super) struct Producer {
    pub(super) incarnation: Incarnation,
    pub(super) id: String,
    pub(super) version: TransactionVersion,
    pub(super) is_two_phase: bool,
    phase: Phase,
    me: Option<ProducerIdAndEpoch>,
    /// The next sequence number by partition.
    sequences: HashMap<usize, i32>,
    transaction: Transaction,
}

#[derive(Debug, Default)]
struct Transaction {
    number: u64,
    /// The partition of each record, in order.
    plan: Vec<usize>,
    /// The number of acknowledged records.
    done: usize,
    /// The partitions added with AddPartitionsToTxn, under version 1.
    added: BTreeSet<usize>,
}

impl Producer {
    pub(super) fn new(
        incarnation: Incarnation,
        id: &str,
        version: TransactionVersion,
        is_two_phase: bool,
    ) -> Self {
        Self {
            incarnation,
            id: id.to_owned(),
            version,
            is_two_phase,
            phase: Phase::Initializing,
            me: None,
            sequences: HashMap::new(),
            transaction: Transaction::default(),
        }
    }

    /// The next request. `number` identifies a new transaction; none is started if `stops` is set.
    pub(super) fn next(
        &mut self,
        random: &SeededRandom,
        number: u64,
        oracle: &mut Oracle,
        stops: bool,
    ) -> Option<Request> {
        let Some(me) = self.me.filter(|_| self.phase != Phase::Initializing) else {
            return (!stops || self.me.is_some() || self.is_two_phase).then(|| self.begin());
        };
        if self.phase == Phase::Idle {
            if stops {
                return None;
            }
            self.plan(random, number, oracle);
        }
        match self.phase {
            Phase::Ending(outcome) | Phase::Recovering(outcome) => Some(self.end(me, outcome)),
            Phase::Failing => Some(self.end(me, TransactionResult::Abort)),
            _ => Some(self.write(me, random, oracle)),
        }
    }

    fn begin(&self) -> Request {
        let id = self.id.as_str().into();
        let init = InitProducer {
            id,
            timeout_ms: TIMEOUT_MS,
            current: self.me,
            version: 4,
            two_phase: Default::default(),
        };
        match self.is_two_phase {
            true => Request::Keep(init),
            false => Request::Coordinator(TransactionCommand::InitProducer(init)),
        }
    }

    /// Fences the predecessor in the database, and reads what it has committed there.
    fn recover(&mut self, ongoing: Option<ProducerIdAndEpoch>, oracle: &mut Oracle) {
        let row = oracle.database.entry(self.id.clone()).or_default();
        row.owner = Some(self.incarnation);
        self.phase = match ongoing {
            None => Phase::Idle,
            Some(_) if ongoing == row.committed => {
                oracle.recovered_commits += 1;
                Phase::Recovering(TransactionResult::Commit)
            }
            Some(_) => Phase::Recovering(TransactionResult::Abort),
        };
    }

    fn plan(&mut self, random: &SeededRandom, number: u64, oracle: &mut Oracle) {
        // Version 1 cannot end an empty transaction.
        let least = if self.version == TransactionVersion::V1 { 1 } else { 0 };
        let records = least + random.next_u64() % 4;
        let plan = (0..records).map(|_| {
            usize::try_from(random.next_u64() % PARTITIONS as u64).expect("few partitions")
        });
        self.transaction = Transaction { number, plan: plan.collect(), ..Transaction::default() };
        let seen = ProducerView { outcome: KnownOutcome::Aborted, written: HashMap::new() };
        oracle.transactions.insert(number, seen);
        self.phase = Phase::Writing;
    }

    /// The next AddPartitionsToTxn, produce or EndTxn request.
    fn write(
        &mut self,
        me: ProducerIdAndEpoch,
        random: &SeededRandom,
        oracle: &mut Oracle,
    ) -> Request {
        let Transaction { number, plan, done, added } = &self.transaction;
        let Some(partition) = plan.get(*done).copied() else {
            // An empty transaction can only be aborted.
            let mut commits = !plan.is_empty() && !random.next_u64().is_multiple_of(4);
            let mut known = KnownOutcome::Unknown;
            if let Some(row) = oracle.database.get_mut(&self.id) {
                commits &= row.owner == Some(self.incarnation);
                row.committed = if commits { Some(me) } else { row.committed };
                known = KnownOutcome::Committed;
            }
            if commits {
                oracle.transactions.get_mut(number).expect("it was planned").outcome = known;
            }
            let outcome =
                if commits { TransactionResult::Commit } else { TransactionResult::Abort };
            self.phase = Phase::Ending(outcome);
            return self.end(me, outcome);
        };
        if self.version == TransactionVersion::V1 && !added.contains(&partition) {
            return Request::Coordinator(add(&self.id, me, &[name_of(partition)], self.version));
        }
        let sequence = self.sequences.get(&partition).copied().unwrap_or(0);
        Request::Write(Writing {
            id: self.id.clone(),
            version: self.version,
            partition,
            write: Write { producer: me, sequence, transaction: *number },
        })
    }

    fn end(&self, me: ProducerIdAndEpoch, outcome: TransactionResult) -> Request {
        Request::Coordinator(end(&self.id, me, outcome, self.version))
    }

    /// Handles a response. Returns false if the producer must restart.
    pub(super) fn on_response(&mut self, response: Response, oracle: &mut Oracle) -> bool {
        match response {
            Response::Coordinator(TransactionReply::InitProducer(Ok(me))) => {
                self.become_producer(me);
                self.phase = Phase::Idle;
            }
            Response::Kept { me, ongoing } => {
                self.become_producer(me);
                self.recover(ongoing, oracle);
            }
            Response::Coordinator(TransactionReply::AddPartitions(Ok(()))) => {
                let Transaction { plan, done, added, .. } = &mut self.transaction;
                added.insert(plan[*done]);
            }
            Response::Coordinator(TransactionReply::End(Ok(me))) => self.ended(me, oracle),
            Response::Coordinator(TransactionReply::InitProducer(Err(error)))
            | Response::Coordinator(TransactionReply::AddPartitions(Err(error)))
            | Response::Coordinator(TransactionReply::End(Err(error)))
            | Response::Written(Err(WriteError::Rejected(error))) => return self.on_error(error),
            Response::Written(Ok(())) => self.written(oracle),
            // The transaction was aborted. Reinitialize, which fails if a competitor has fenced
            // this producer.
            Response::Written(Err(WriteError::Fenced))
                if self.version == TransactionVersion::V2 =>
            {
                self.phase = Phase::Initializing;
            }
            Response::Written(Err(WriteError::Fenced | WriteError::OutOfOrder)) => {
                self.phase = Phase::Failing;
            }
            Response::Coordinator(other) => panic!("{other:?}"),
        }
        true
    }

    fn become_producer(&mut self, me: ProducerIdAndEpoch) {
        if self.me != Some(me) {
            self.sequences.clear();
        }
        self.me = Some(me);
    }

    fn written(&mut self, oracle: &mut Oracle) {
        let Transaction { number, plan, done, .. } = &mut self.transaction;
        let partition = plan[*done];
        *done += 1;
        *self.sequences.entry(partition).or_default() += 1;
        let seen = oracle.transactions.get_mut(number).expect("it was planned");
        *seen.written.entry(partition).or_default() += 1;
    }

    fn ended(&mut self, me: ProducerIdAndEpoch, oracle: &mut Oracle) {
        let seen = oracle.transactions.get_mut(&self.transaction.number);
        if self.phase == Phase::Ending(TransactionResult::Commit) {
            seen.expect("it was planned").outcome = KnownOutcome::Committed;
        }
        let raises = self.phase == Phase::Failing && self.version == TransactionVersion::V1;
        self.become_producer(me);
        self.phase = if raises { Phase::Initializing } else { Phase::Idle };
    }

    fn on_error(&mut self, error: TransactionError) -> bool {
        match error {
            TransactionError::ConcurrentTransactions | TransactionError::NotAvailable => true,
            TransactionError::Abortable if self.phase == Phase::Writing => {
                self.phase = Phase::Failing;
                true
            }
            _ => false,
        }
    }
}
