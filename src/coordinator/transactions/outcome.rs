//! Finds in `__transaction_state` how a transaction ended that a partition still has open, because
//! its marker or its coordinator's records were lost.
//!
//! The current state of a transactional id does not suffice, so this reads its history. In
//! transaction version 2 the epoch identifies the transaction. In version 1 it is the first one
//! with the partition that ended after the producer's previous marker there. That holds only if no
//! record in between is missing, so a gap that compaction or a repair has left causes doubt.

use highwater_types::{
    ProducerIdAndEpoch, Timestamp, TopicPartition, TransactionResult, TransactionVersion,
};

use super::init_producer_id::NO_TIMEOUT_MS;
use super::{Transaction, TransactionState};

/// A transaction that is open in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutcomeQuery {
    /// The producer of its records.
    pub producer: ProducerIdAndEpoch,
    pub partition: TopicPartition,
    /// The timestamp of its last batch, which its producer has chosen. It can only cause doubt.
    pub last_timestamp: Timestamp,
    /// The time of the producer's previous marker in the partition, by the coordinator's clock:
    /// [`Timestamp::NONE`] if there is none, and `None` if that is unknown.
    pub previous_marker: Option<Timestamp>,
}

/// What the coordinator's log says about a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordedOutcome {
    Ended(TransactionResult),
    /// The producer's transaction is ongoing, or its markers are being written.
    Pending,
    /// The producer is known, and did not end such a transaction.
    NeverEnded,
    /// No record names the producer.
    UnknownProducer,
    /// The records that would tell are missing, or an external system decides.
    InDoubt,
}

/// Follows the records of one producer, in log order.
#[derive(Clone, Debug)]
pub struct OutcomeSearch {
    query: OutcomeQuery,
    /// The producer's previous record.
    last: Option<Transaction>,
    /// No record of the wanted transaction can have been missed.
    is_anchored: bool,
    /// The outcome of the wanted transaction, from its prepare record.
    prepared: Option<TransactionResult>,
    result: Option<RecordedOutcome>,
}

impl OutcomeQuery {
    /// True if the coordinator will send the partition a marker, given its `current` state.
    pub fn is_covered_by(&self, current: &Transaction) -> bool {
        let bumps = i32::from(current.producer.epoch.get()) - i32::from(self.producer.epoch.get());
        current.producer.id == self.producer.id
            && (bumps == 0 || bumps == 1 && current.state.is_ending())
            && current.contains(&self.partition)
    }
}

impl OutcomeSearch {
    pub fn new(query: OutcomeQuery) -> Self {
        Self { query, last: None, is_anchored: false, prepared: None, result: None }
    }

    /// Takes the next record whose `producer.id` or `previous_id` is that of the query.
    /// `follows_gap` says that records of the log are missing since the previous one.
    pub fn visit(&mut self, record: &Transaction, follows_gap: bool) {
        if self.result.is_some() {
            return;
        }
        // The coordinator wrote this after reverting to the previous record, as at the log's end.
        let is_reverted = self.last.as_ref().is_some_and(|last| record.retires(last));
        self.is_anchored &= !follows_gap || is_reverted;
        self.result = match self.prepared {
            Some(outcome) => Some(RecordedOutcome::Ended(outcome)),
            None => self.examine(record, follows_gap),
        };
        self.last = Some(record.clone());
    }

    /// Returns the result at the end of the log. Records that are missing after the producer's last
    /// one do not count: the coordinator has reverted to that one too.
    pub fn finish(&self) -> RecordedOutcome {
        let Some(last) = &self.last else { return RecordedOutcome::UnknownProducer };
        // An ongoing transaction that lacks the partition will send it no marker.
        let is_ongoing = self.is_ongoing(last)
            && last.contains(&self.query.partition)
            && (self.is_anchored || is_version_2(last));
        match self.result {
            Some(result) => result,
            None if self.prepared.is_some() || is_ongoing => RecordedOutcome::Pending,
            None => self.without_ending(),
        }
    }

    fn examine(&mut self, record: &Transaction, follows_gap: bool) -> Option<RecordedOutcome> {
        let bumps = self.epoch_bumps(record);
        if let Some(outcome) = outcome_of(record) {
            match self.is_wanted_ending(record, follows_gap) {
                None => return Some(RecordedOutcome::InDoubt),
                Some(false) => {}
                Some(true) if record.state.is_ending() => {
                    self.prepared = Some(outcome);
                    return None;
                }
                Some(true) => return Some(RecordedOutcome::Ended(outcome)),
            }
        }
        if bumps > 0 {
            return Some(self.without_ending());
        }
        let starts_epoch = record.state == TransactionState::Empty
            || record.state != TransactionState::Ongoing && is_version_2(record);
        self.is_anchored |= bumps < 0 || starts_epoch;
        if let Some(marker) = self.query.previous_marker
            && !follows_gap
            && self.last.as_ref().is_some_and(|last| self.precedes_marker(last, marker))
        {
            // The marker of a transaction lies between its prepare and complete records. One that
            // an operator has written lies elsewhere, and identifies nothing.
            self.is_anchored = marker <= record.last_update;
        }
        None
    }

    /// True for the prepare record of an earlier transaction in the same epoch and partition.
    fn precedes_marker(&self, record: &Transaction, marker: Timestamp) -> bool {
        record.state.is_ending()
            && !is_version_2(record)
            && record.producer == self.query.producer
            && record.contains(&self.query.partition)
            && record.start < marker
            && record.last_update <= marker
    }

    /// Whether a prepare or complete record ends the wanted transaction; `None` if that is unknown.
    fn is_wanted_ending(&self, record: &Transaction, follows_gap: bool) -> Option<bool> {
        let is_next_epoch = self.epoch_bumps(record) == 1;
        let ongoing = self.last.as_ref().filter(|last| self.is_ongoing(last));
        if ongoing.is_some_and(is_version_2) && (is_next_epoch || !follows_gap) {
            return Some(true);
        }
        // An abort in version 2 may also be the coordinator's, of a transaction in version 1.
        let is_commit = outcome_of(record) == Some(TransactionResult::Commit);
        if is_version_2(record) && is_next_epoch && is_commit {
            return Some(true);
        }
        if ongoing.is_none() || !record.contains(&self.query.partition) {
            return Some(false);
        }
        let marker = self.query.previous_marker?;
        if record.last_update > marker {
            // Without a marker, the transaction may be that of an earlier topic of the same name.
            let is_too_early =
                marker == Timestamp::NONE && record.last_update < self.query.last_timestamp;
            return (self.is_anchored && !is_too_early).then_some(true);
        }
        // Within one millisecond, either may have come first.
        (record.start < marker).then_some(false)
    }

    fn without_ending(&self) -> RecordedOutcome {
        let is_two_phase = self.last.as_ref().is_some_and(|last| last.timeout_ms == NO_TIMEOUT_MS);
        match self.is_anchored && !is_two_phase {
            true => RecordedOutcome::NeverEnded,
            false => RecordedOutcome::InDoubt,
        }
    }

    fn is_ongoing(&self, record: &Transaction) -> bool {
        record.state == TransactionState::Ongoing && record.producer == self.query.producer
    }

    /// How far the record's epoch is above that of the query. A new producer id follows them all.
    fn epoch_bumps(&self, record: &Transaction) -> i32 {
        let wanted = self.query.producer;
        match record.producer.id == wanted.id {
            true => i32::from(record.producer.epoch.get()) - i32::from(wanted.epoch.get()),
            false => i32::MAX,
        }
    }
}

fn is_version_2(record: &Transaction) -> bool {
    record.version == TransactionVersion::V2
}

fn outcome_of(record: &Transaction) -> Option<TransactionResult> {
    use TransactionState as S;
    match record.state {
        S::PrepareCommit | S::CompleteCommit => Some(TransactionResult::Commit),
        S::PrepareAbort | S::CompleteAbort => Some(TransactionResult::Abort),
        S::Empty | S::Ongoing | S::Dead | S::PrepareEpochFence => None,
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::{PartitionIndex, ProducerEpoch, ProducerId, TopicName};

    use super::*;
    use RecordedOutcome::{Ended, InDoubt, NeverEnded, Pending, UnknownProducer};
    use TransactionResult::{Abort, Commit};
    use TransactionVersion::{V1, V2};

    const ID: ProducerId = ProducerId::new(7);
    const NO_MARKER: Option<i64> = Some(-1);

    fn partition(index: i32) -> TopicPartition {
        TopicPartition {
            topic: TopicName::new("t").unwrap(),
            partition: PartitionIndex::new(index),
        }
    }

    /// The records of a producer that was initialized with epoch 0, then ran a transaction for each
    /// entry. Record number `n` has the time `10 * n`.
    fn history(
        version: TransactionVersion,
        transactions: &[(i32, TransactionResult)],
    ) -> Vec<Transaction> {
        let initialized =
            Transaction::new(ID).with_next_epoch(ProducerEpoch::NONE, Timestamp::new(0));
        let mut records = vec![initialized];
        for (index, outcome) in transactions {
            let time = |later| Timestamp::new(10 * (records.len() as i64 + later));
            let idle = records.last().unwrap();
            let ongoing = idle.with_partitions(&[partition(*index)], version, time(0));
            let prepared = ongoing.prepared(*outcome, version, None, time(1));
            let completed = prepared.completed(time(2));
            records.extend([ongoing, prepared, completed]);
        }
        records
    }

    /// Searches for the transaction of `epoch` in partition 0, in the records that are `kept`.
    fn search(
        records: &[Transaction],
        kept: impl IntoIterator<Item = usize>,
        epoch: i16,
        previous_marker: Option<i64>,
    ) -> RecordedOutcome {
        let mut search = OutcomeSearch::new(OutcomeQuery {
            producer: ProducerIdAndEpoch { id: ID, epoch: ProducerEpoch::new(epoch) },
            partition: partition(0),
            last_timestamp: Timestamp::new(15),
            previous_marker: previous_marker.map(Timestamp::new),
        });
        let mut next = 0;
        for number in kept {
            search.visit(&records[number], number != next);
            next = number + 1;
        }
        search.finish()
    }

    #[test]
    fn in_version_2_the_epoch_identifies_the_transaction() {
        let records = history(V2, &[(0, Commit), (0, Abort), (0, Commit)]);
        let expected = [Ended(Commit), Ended(Abort), Ended(Commit), NeverEnded];
        for (epoch, expected) in (0..).zip(expected) {
            assert_eq!(search(&records, 0..10, epoch, None), expected, "epoch {epoch}");
        }
        assert_eq!(search(&records, [9], 2, None), Ended(Commit));
        assert_eq!(search(&records, [9], 0, None), InDoubt, "compaction has removed the commit");
        assert_eq!(search(&records, [], 0, None), UnknownProducer);
    }

    #[test]
    fn in_version_1_the_previous_marker_identifies_the_transaction() {
        let records = history(V1, &[(0, Commit), (1, Commit), (0, Abort), (0, Commit)]);
        for (marker, expected) in [
            (NO_MARKER, Ended(Commit)),
            (Some(20), Ended(Abort)),
            (Some(85), Ended(Commit)),
            (Some(115), NeverEnded),
            (Some(500), InDoubt),
            (None, InDoubt),
        ] {
            assert_eq!(search(&records, 0..13, 0, marker), expected, "{marker:?}");
        }
    }

    #[test]
    fn a_transaction_that_is_not_complete_is_left_to_its_coordinator() {
        for version in [V1, V2] {
            let records = history(version, &[(0, Commit)]);
            assert_eq!(search(&records, 0..1, 0, NO_MARKER), NeverEnded);
            assert_eq!(search(&records, 0..2, 0, NO_MARKER), Pending);
            assert_eq!(search(&records, 0..3, 0, NO_MARKER), Pending);
        }
    }

    #[test]
    fn an_ongoing_transaction_that_lacks_the_partition_does_not_end_its_records() {
        for version in [V1, V2] {
            let records = history(version, &[(1, Commit)]);
            assert_eq!(search(&records, 0..2, 0, NO_MARKER), NeverEnded, "{version:?}");
        }
    }

    #[test]
    fn a_forgotten_two_phase_transaction_is_in_doubt() {
        let mut records = history(V2, &[]);
        records[0].timeout_ms = NO_TIMEOUT_MS;
        assert_eq!(search(&records, [0], 0, NO_MARKER), InDoubt);
    }

    /// The last record stays, as it does in compaction.
    #[test]
    fn no_set_of_missing_records_changes_an_outcome() {
        for version in [V1, V2] {
            for outcomes in
                [[Commit, Abort, Commit], [Abort, Commit, Abort], [Abort, Abort, Commit]]
            {
                let records = history(version, &outcomes.map(|outcome| (0, outcome)));
                for (number, outcome) in (0..).zip(outcomes) {
                    let epoch = if version == V2 { number } else { 0 };
                    let marker = if number == 0 { -1 } else { 30 * i64::from(number) - 5 };
                    for mask in 0..1 << 9 {
                        let kept = (0..10).filter(|record| *record == 9 || mask >> record & 1 == 1);
                        let found = search(&records, kept, epoch, Some(marker));
                        let is_right = found == Ended(outcome) || found == InDoubt;
                        assert!(
                            is_right,
                            "{version:?} {outcomes:?} {number} {mask:09b}: {found:?}"
                        );
                    }
                }
            }
        }
    }
}
