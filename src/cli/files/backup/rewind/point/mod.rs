//! Finds the end of a log at a point in time.
//!
//! A log is in append order, so its contents at the restore point are a prefix. The evidence for
//! where that prefix ends, strongest first:
//!
//! - Broker timestamps (`LogAppendTime`, transaction markers, everything in a coordinator log) are
//!   append times. The prefix ends before the first such batch after the restore point, and
//!   includes the last one before it.
//! - A record existed if its transaction was decided.
//! - A record did not exist if the coordinator issued its producer epoch later. It must not be
//!   kept, because the restored coordinator issues that epoch again.
//! - A record existed if a group had committed past it. A group can commit any offset.
//! - Between these bounds only producer timestamps are available. The prefix ends where the fewest
//!   records contradict it: kept records with a later timestamp, and discarded records with an
//!   earlier one. With accurate clocks there are none; otherwise they are counted and reported.
//!
//! A marker that `repair` has written is no evidence. It has no time, or, from earlier releases,
//! the time of the repair and coordinator epoch 0. Coordinators also use that epoch, so such a
//! marker counts unless a later batch has an earlier broker timestamp.
//!
//! The timestamp of a batch is the largest timestamp of its records.

use std::collections::{BTreeMap, BTreeSet};

use highwater_config::TimestampType;
use highwater_metadata::log::rewind::CLOCK_TOLERANCE_MS;
use highwater_records::batch::BatchHeader;
use highwater_records::marker::read_marker;
use highwater_records::scan::StoredBatch;
use highwater_types::{Offset, ProducerEpoch, ProducerId, Timestamp, TransactionVersion};

use crate::backup::stored_log::LogPosition;

#[cfg(test)]
mod tests;

/// What is known about a log apart from its contents.
#[derive(Debug)]
pub(super) struct Evidence<'a> {
    pub at: Timestamp,
    /// Whether this is a coordinator log, which only the broker writes to.
    pub is_coordinator_log: bool,
    /// The highest offset that any group had committed at the restore point.
    pub committed: Offset,
    /// Producers whose transaction was decided but not yet complete at the restore point.
    pub decided: Option<&'a BTreeMap<ProducerId, Decision>>,
    /// Producers whose transaction was ongoing at the restore point.
    pub ongoing: Option<&'a BTreeMap<ProducerId, Ongoing>>,
    /// The highest epoch that the coordinator had issued for each producer id that it knew.
    pub issued_epochs: &'a BTreeMap<ProducerId, ProducerEpoch>,
}

/// A transaction in the `PrepareCommit` or `PrepareAbort` state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Decision {
    pub epoch: ProducerEpoch,
    /// The time of the decision. The transaction markers are not older.
    pub at: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ongoing {
    pub epoch: ProducerEpoch,
    pub version: TransactionVersion,
}

/// The broker's clock was set back across the restore point, which makes the point ambiguous.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ClockSetBack {
    pub before: Timestamp,
    pub after: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Truncation {
    /// The end of the last kept batch; `None` if no batch is kept.
    pub position: Option<LogPosition>,
    pub discarded: u64,
    /// Discarded records with a timestamp before the restore point that no stronger evidence
    /// refutes.
    pub discarded_earlier: u64,
    /// Kept records with a timestamp after the restore point that no stronger evidence refutes.
    pub kept_later: u64,
    /// The offset of the first discarded batch, if it is a marker without a time that may end
    /// either an ongoing transaction or its predecessor, which had the same epoch.
    pub ambiguous_marker: Option<Offset>,
}

/// Finds the truncation point from the batches of a log, which it is given in order.
#[derive(Debug)]
pub(super) struct TruncationFinder<'a> {
    evidence: Evidence<'a>,
    /// Producers whose decided transaction already has its marker. Their later batches belong to
    /// the next transaction.
    marked: BTreeSet<ProducerId>,
    /// The records so far with a timestamp before the restore point, minus those with one after it.
    score: i64,
    all: u64,
    earlier: u64,
    later: u64,
    best: Candidate,
    /// A marker after the restore point that a repair may have written, with the candidate that
    /// applies if its time is true.
    suspect: Option<(Timestamp, Candidate)>,
    /// A batch has had an epoch from after the restore point, and nothing has refuted that.
    follows_later_epoch: bool,
    /// No batch with a time has followed a marker without one that may end an ongoing transaction.
    follows_doubtful_marker: bool,
    /// The first broker timestamp after the restore point.
    first_late_timestamp: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Candidate {
    position: Option<LogPosition>,
    score: i64,
    all: u64,
    earlier: u64,
    later: u64,
    /// The part of `later` that is proven to have existed at the restore point.
    later_proven: u64,
    ambiguous_marker: Option<Offset>,
}

impl<'a> TruncationFinder<'a> {
    pub fn new(evidence: Evidence<'a>) -> Self {
        Self {
            evidence,
            marked: BTreeSet::new(),
            score: 0,
            all: 0,
            earlier: 0,
            later: 0,
            best: Candidate::default(),
            suspect: None,
            follows_later_epoch: false,
            follows_doubtful_marker: false,
            first_late_timestamp: None,
        }
    }

    /// Processes the next batch, which ends at `position`.
    pub fn observe(
        &mut self,
        position: LogPosition,
        batch: &StoredBatch<'_>,
    ) -> Result<(), ClockSetBack> {
        let time = self.time_of(batch);
        let at = self.evidence.at;
        let records = batch.header().map_or(1, |header| header.records_count.max(0).unsigned_abs());
        self.all += u64::from(records);
        let is_stamped = time != Timestamp::NONE && self.has_broker_timestamp(batch);
        if let Some(before) = self.first_late_timestamp {
            let is_back = self.evidence.is_coordinator_log
                && is_stamped
                && time <= at
                && before.get() - time.get() > CLOCK_TOLERANCE_MS;
            return if is_back { Err(ClockSetBack { before, after: time }) } else { Ok(()) };
        }
        if is_stamped && time > at {
            self.first_late_timestamp = Some(time);
            return Ok(());
        }
        if time > at {
            self.later += u64::from(records);
            self.score -= i64::from(records);
        } else if time > Timestamp::NONE {
            self.earlier += u64::from(records);
            self.score += i64::from(records);
        }
        let is_certain = self.is_of_decided_transaction(batch, time) || is_stamped;
        self.follows_later_epoch =
            !is_certain && (self.follows_later_epoch || self.has_later_epoch(batch));
        if self.follows_later_epoch {
            return Ok(());
        }
        if time != Timestamp::NONE {
            self.follows_doubtful_marker = false;
        }
        let is_proven = is_certain || batch.last_offset() < self.evidence.committed;
        if is_proven || self.is_best_end(batch, time) {
            let Self { score, all, earlier, later, .. } = *self;
            self.best = Candidate {
                position: Some(position),
                score,
                all,
                earlier,
                later,
                later_proven: if is_proven { later } else { self.best.later_proven },
                ambiguous_marker: None,
            };
        }
        Ok(())
    }

    pub fn finish(&self) -> Truncation {
        let best = self.suspect.map_or(self.best, |(_, before)| before);
        Truncation {
            position: best.position,
            discarded: self.all - best.all,
            discarded_earlier: self.earlier - best.earlier,
            kept_later: best.later - best.later_proven,
            ambiguous_marker: best.ambiguous_marker,
        }
    }

    /// The timestamp of the batch, or none for a suspect marker.
    fn time_of(&mut self, batch: &StoredBatch<'_>) -> Timestamp {
        let time = batch.max_timestamp();
        let is_stamped = time != Timestamp::NONE && self.has_broker_timestamp(batch);
        if !is_stamped || self.first_late_timestamp.is_some() {
            return time;
        }
        self.suspect.take_if(|(suspect, _)| suspect.get() - time.get() > CLOCK_TOLERANCE_MS);
        let marker = batch.header().and_then(|header| read_marker(&header, batch.bytes()));
        if time <= self.evidence.at || marker.is_none_or(|marker| marker.coordinator_epoch != 0) {
            return time;
        }
        self.suspect.get_or_insert((time, self.best));
        Timestamp::NONE
    }

    /// Whether the log should end after this batch, going by producer timestamps.
    fn is_best_end(&mut self, batch: &StoredBatch<'_>, time: Timestamp) -> bool {
        // A batch without records or without a timestamp is kept if the batch before it is.
        let follows = self.score == self.best.score
            && self.later == self.best.later
            && !self.follows_doubtful_marker;
        if let Some(ongoing) = self.ongoing_that_may_end(batch)
            && time == Timestamp::NONE
        {
            self.follows_doubtful_marker = true;
            if follows && ongoing.version != TransactionVersion::V2 {
                self.best.ambiguous_marker = Some(batch.last_offset());
            }
            return false;
        }
        follows || self.score > self.best.score
    }

    fn has_broker_timestamp(&self, batch: &StoredBatch<'_>) -> bool {
        self.evidence.is_coordinator_log || batch.header().is_some_and(|header| is_stamped(&header))
    }

    fn ongoing_that_may_end(&self, batch: &StoredBatch<'_>) -> Option<Ongoing> {
        let header = batch.header().filter(|header| header.is_control())?;
        let ongoing = self.evidence.ongoing?.get(&header.producer_id)?;
        (ongoing.epoch == header.producer_epoch).then_some(*ongoing)
    }

    fn has_later_epoch(&self, batch: &StoredBatch<'_>) -> bool {
        batch.header().filter(|header| header.is_transactional()).is_some_and(|header| {
            let issued = self.evidence.issued_epochs.get(&header.producer_id);
            issued.is_some_and(|issued| header.producer_epoch > *issued)
        })
    }

    fn is_of_decided_transaction(&mut self, batch: &StoredBatch<'_>, time: Timestamp) -> bool {
        let Some(header) = batch.header().filter(|header| header.is_transactional()) else {
            return false;
        };
        let id = header.producer_id;
        let Some(decision) = self.evidence.decided.and_then(|decided| decided.get(&id)) else {
            return false;
        };
        let is_earlier = (0..decision.at.get()).contains(&time.get());
        if header.is_control() && !is_earlier {
            self.marked.insert(id);
        }
        header.producer_epoch <= decision.epoch && !self.marked.contains(&id)
    }
}

/// Whether a broker has set the timestamp of a batch, in any log.
pub(super) fn is_stamped(header: &BatchHeader) -> bool {
    header.is_control() || header.timestamp_type() == TimestampType::LogAppendTime
}
