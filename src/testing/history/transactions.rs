//! The records and offsets of open transactions, which count only once they are committed.

use std::collections::HashMap;
use std::ops::Range;

use super::exchange::{Commit, Exchange, Partition};
use super::reads::Reads;
use super::writes::{Batch, Writes};

/// By transactional id.
#[derive(Debug, Default)]
pub(super) struct Transactions(HashMap<String, Transaction>);

#[derive(Debug, Default)]
pub(super) struct Transaction {
    /// The producer id and epoch. An abort that no request shows, as after a timeout, changes them.
    producer: (i64, i64),
    batches: Vec<(Partition, Range<i64>)>,
    commits: Vec<Commit>,
}

impl Transactions {
    pub(super) fn add_batch(&mut self, id: &str, batch: &Batch) {
        let batches = &mut self.open(id, batch.producer).batches;
        batches.push((batch.partition.clone(), batch.offsets.clone()));
    }

    /// For TxnOffsetCommit.
    pub(super) fn add_commits(&mut self, exchange: &Exchange) {
        let commits = exchange.commits();
        if let Some((id, producer)) = sender(exchange)
            && !commits.is_empty()
        {
            self.open(id, producer).commits.extend(commits);
        }
    }

    /// For EndTxn. Returns the transaction if it is committed.
    pub(super) fn end(&mut self, exchange: &Exchange) -> Option<Transaction> {
        let (id, producer) = sender(exchange)?;
        // A retry of the previous EndTxn must not end the transaction of the next epoch.
        if exchange.response.as_ref()?.root.has_error() || self.0.get(id)?.producer != producer {
            return None;
        }
        let transaction = self.0.remove(id)?;
        (exchange.request.root.number("committed") == Some(1)).then_some(transaction)
    }

    fn open(&mut self, id: &str, producer: (i64, i64)) -> &mut Transaction {
        let transaction = self.0.entry(id.to_owned()).or_default();
        if transaction.producer != producer {
            *transaction = Transaction { producer, ..Transaction::default() };
        }
        transaction
    }

    pub(super) fn bytes(&self) -> usize {
        let each = self.0.iter().map(|(id, open)| {
            let lists = size_of_val(&open.batches[..]) + size_of_val(&open.commits[..]);
            id.len() + 2 * (size_of::<Transaction>() + lists)
        });
        each.sum()
    }
}

impl Transaction {
    pub(super) fn apply(self, writes: &mut Writes, reads: &mut Reads) {
        for (partition, offsets) in self.batches {
            writes.acknowledge(partition, offsets);
        }
        for commit in self.commits {
            reads.commit(commit);
        }
    }
}

fn sender<'a>(exchange: &Exchange<'a>) -> Option<(&'a str, (i64, i64))> {
    let request = &exchange.request.root;
    let producer = (request.number("producer_id")?, request.number("producer_epoch")?);
    Some((request.text("transactional_id")?, producer))
}
