//! The state of every transaction, and of the clients that run them.

use std::collections::BTreeSet;

use crate::client::Producer;
use crate::client::coordinators::TRANSACTION_TIMEOUT_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Commit,
    Abort,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionNumber(usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// No commit was sent, so it may only be aborted.
    Open,
    /// A commit was sent and not acknowledged.
    InDoubt,
    Ended(Outcome),
}

#[derive(Clone, Debug, Default)]
pub struct Transactions(Vec<State>);

impl Transactions {
    pub fn begin(&mut self) -> TransactionNumber {
        self.0.push(State::Open);
        TransactionNumber(self.0.len() - 1)
    }

    pub fn send_commit(&mut self, number: TransactionNumber) {
        if self.0[number.0] == State::Open {
            self.0[number.0] = State::InDoubt;
        }
    }

    /// Records an outcome that the broker acknowledged or that served data implies. Atomicity
    /// requires all observations of a transaction to agree.
    #[track_caller]
    pub fn observe(&mut self, number: TransactionNumber, outcome: Outcome, evidence: &str) {
        let state = std::mem::replace(&mut self.0[number.0], State::Ended(outcome));
        let agrees = match state {
            State::Open => outcome == Outcome::Abort,
            State::InDoubt => true,
            State::Ended(known) => known == outcome,
        };
        assert!(agrees, "{evidence} shows {outcome:?} for {number:?}, which is {state:?}");
    }

    /// Whether data of this transaction is known to be committed. Non-transactional data (`None`)
    /// always is.
    pub fn is_committed(&self, number: Option<TransactionNumber>) -> bool {
        number.is_none_or(|number| self.0[number.0] == State::Ended(Outcome::Commit))
    }

    pub fn may_be_committed(&self, number: Option<TransactionNumber>) -> bool {
        self.is_committed(number) || number.is_some_and(|number| self.0[number.0] == State::InDoubt)
    }
}

#[derive(Clone, Debug, Default)]
pub struct TransactionalClient {
    /// Its transactions have no timeout, and its next instance completes them.
    pub is_two_phase: bool,
    /// The instance that wrote the current transaction, once it has crashed.
    pub prepared_by: Option<Producer>,
    /// `None` until InitProducerId has succeeded.
    pub producer: Option<Producer>,
    /// The current transaction, and when it began.
    pub current: Option<(TransactionNumber, i64)>,
    /// The outcome that EndTxn was sent with and that the client must retry.
    pub ending: Option<Outcome>,
    /// Topics that may still receive a marker for this transactional id.
    pub topics: BTreeSet<&'static str>,
}

impl TransactionalClient {
    /// The application crashes. With two-phase commit, it has prepared its transaction.
    pub fn crash(&mut self, transactions: &mut Transactions) {
        if self.is_two_phase && self.current.is_some() {
            self.prepared_by = self.prepared_by.or(self.producer);
            self.producer = None;
        } else {
            self.exit(transactions);
        }
    }

    /// The current transaction has ended, and `producer` runs the next one.
    pub fn complete(&mut self, producer: Producer) {
        self.producer = Some(producer);
        self.prepared_by = None;
        self.current = None;
        self.ending = None;
    }

    /// Whether the broker may have aborted the current transaction.
    pub fn may_have_timed_out(&self, now_ms: i64) -> bool {
        let is_late = |(_, began_ms)| now_ms - began_ms >= i64::from(TRANSACTION_TIMEOUT_MS);
        !self.is_two_phase && self.current.is_some_and(is_late)
    }

    /// The application exits, as it must after a failed send.
    pub fn exit(&mut self, transactions: &mut Transactions) {
        self.producer = None;
        self.prepared_by = None;
        self.ending = None;
        if let Some((number, _)) = self.current.take()
            && transactions.0[number.0] == State::Open
        {
            transactions.0[number.0] = State::Ended(Outcome::Abort);
        }
    }
}
