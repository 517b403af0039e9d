//! Validates a producer's batch or transaction marker against the producer state before an append
//! (Kafka's `ProducerAppendInfo` and `UnifiedLog.analyzeAndValidateProducerState`). Nothing here
//! modifies the state.
//!
//! A client batch is checked, in order, for being a duplicate, its producer epoch, its transaction
//! being open or verified, its sequence number, and not being a non-transactional write within an
//! open transaction. A marker is checked for its producer epoch, then its coordinator epoch.

use highwater_env::Mistake;
use highwater_records::batch::BatchHeader;
use highwater_records::marker::{EndMarker, read_marker};
use highwater_types::{Offset, ProducerEpoch, TransactionVersion};

use super::verification::VerificationEntry;
use super::{ProducerState, ProducerStateEntry, RecentBatch};
use crate::error::AppendError;
use crate::validation::{Admission, Origin, ValidatedBatch};

/// Kafka's `RecordBatch.NO_SEQUENCE`.
const NO_SEQUENCE: i32 = -1;

/// The highest producer epoch, which the end of a transaction cannot bump.
const MAX_EPOCH: ProducerEpoch = ProducerEpoch::new(i16::MAX);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendCheck {
    New,
    /// A retry of this batch, which is already in the log.
    Duplicate(RecentBatch),
}

impl ProducerState {
    /// Checks whether `batch`, which has a producer id, may be appended at offset `at`.
    pub(crate) fn check(
        &self,
        batch: &ValidatedBatch<'_>,
        at: Offset,
    ) -> Result<AppendCheck, AppendError> {
        let header = &batch.header;
        match batch.origin {
            Origin::Marker(version) => {
                let marker = read_marker(header, &batch.bytes);
                self.check_marker(header, marker, version, at)?;
            }
            _ if header.is_control() => {}
            Origin::Coordinator => {
                let current = self.get_or_unknown(header.producer_id);
                current.check_epoch(header, at)?;
                current.check_transaction(header, at)?;
            }
            Origin::Client(admission) => return self.check_client(header, admission, at),
        }
        Ok(AppendCheck::New)
    }

    fn check_client(
        &self,
        header: &BatchHeader,
        admission: Admission,
        at: Offset,
    ) -> Result<AppendCheck, AppendError> {
        let current = self.get_or_unknown(header.producer_id);
        if let Some(duplicate) = current.find_duplicate(header) {
            return Ok(AppendCheck::Duplicate(duplicate));
        }
        // The epoch is checked first: a fenced producer can recover from this error, but not from
        // the ones below.
        current.check_epoch(header, at)?;
        if header.is_transactional() {
            self.check_transaction_verified(header, &current, admission, at)?;
        }
        if let Some(verification) = self.verifications.get(header.producer_id) {
            verification.check_sequence(header, &current, at)?;
        }
        current.check_sequence(header, at)?;
        current.check_transaction(header, at)?;
        Ok(AppendCheck::New)
    }

    /// Checks that a transactional batch belongs to a transaction that the coordinator will end.
    fn check_transaction_verified(
        &self,
        header: &BatchHeader,
        current: &ProducerStateEntry,
        admission: Admission,
        at: Offset,
    ) -> Result<(), AppendError> {
        if current.is_in_transaction(header.producer_epoch) {
            return Ok(());
        }
        let verification = self.verifications.get(header.producer_id);
        let is_verified = match admission {
            Admission::Open => false,
            Admission::Joined(guard) => {
                verification.is_some_and(|verification| verification.guard == guard)
            }
            Admission::Unverified => true,
        };
        if is_verified {
            return Ok(());
        }
        Err(AppendError::InvalidTransactionState(format!(
            "The transaction of producer {} is not open at offset {at}",
            header.producer_id
        )))
    }

    fn check_marker(
        &self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
        version: TransactionVersion,
        at: Offset,
    ) -> Result<(), AppendError> {
        let current = self.get_or_unknown(header.producer_id);
        current.check_marker_epoch(header, version, at)?;
        let Some(marker) = marker else { return Ok(()) };
        if Mistake::MarkerWithoutCoordinatorEpoch.is_planted()
            || marker.coordinator_epoch >= current.coordinator_epoch
        {
            return Ok(());
        }
        Err(AppendError::CoordinatorFenced(format!(
            "Invalid coordinator epoch for producer {} at offset {at}: {} (zombie), {} (current)",
            header.producer_id, marker.coordinator_epoch, current.coordinator_epoch
        )))
    }
}

impl ProducerStateEntry {
    fn find_duplicate(&self, header: &BatchHeader) -> Option<RecentBatch> {
        if header.producer_epoch != self.epoch {
            return None;
        }
        let first = header.base_sequence;
        let last = header.last_sequence();
        let same =
            |batch: &&RecentBatch| batch.last_sequence == last && batch.first_sequence() == first;
        self.recent_batches.iter().find(same).copied()
    }

    fn check_epoch(&self, header: &BatchHeader, at: Offset) -> Result<(), AppendError> {
        if header.producer_epoch >= self.epoch {
            return Ok(());
        }
        Err(self.stale_epoch(header, "smaller than", at))
    }

    /// In transaction version 1 a marker has the epoch of the records. In version 2 it has a higher
    /// one, so that a delayed marker cannot end the next transaction. A retried version 2 marker
    /// has the current epoch, and is accepted only if no transaction is open.
    fn check_marker_epoch(
        &self,
        header: &BatchHeader,
        version: TransactionVersion,
        at: Offset,
    ) -> Result<(), AppendError> {
        let is_higher = header.producer_epoch > self.epoch;
        let is_same = header.producer_epoch == self.epoch;
        let has_ended =
            self.transaction_first_offset.is_none() || header.producer_epoch == MAX_EPOCH;
        match version {
            TransactionVersion::V1 if is_higher || is_same => Ok(()),
            TransactionVersion::V1 => Err(self.stale_epoch(header, "smaller than", at)),
            TransactionVersion::V2 if is_higher || is_same && has_ended => Ok(()),
            TransactionVersion::V2 => Err(self.stale_epoch(header, "not above", at)),
        }
    }

    fn stale_epoch(&self, header: &BatchHeader, relation: &str, at: Offset) -> AppendError {
        AppendError::InvalidProducerEpoch(format!(
            "Epoch of producer {} at offset {at} is {}, which is {relation} the last seen epoch {}",
            header.producer_id, header.producer_epoch, self.epoch
        ))
    }

    fn check_sequence(&self, header: &BatchHeader, at: Offset) -> Result<(), AppendError> {
        if self.has_unknown_sequence() {
            return Ok(());
        }
        let first = header.base_sequence;
        if header.producer_epoch != self.epoch {
            if first == 0 {
                return Ok(());
            }
            return Err(AppendError::OutOfOrderSequence(format!(
                "Invalid sequence number for new epoch of producer {} at offset {at}: {} (request epoch), {first} \
                 (seq. number), {} (current producer epoch)",
                header.producer_id, header.producer_epoch, self.epoch
            )));
        }
        // After a marker has bumped the epoch, the sequence restarts at 0.
        let last = self.recent_batches.last().map_or(NO_SEQUENCE, |batch| batch.last_sequence);
        if first == last.wrapping_add(1) & i32::MAX {
            return Ok(());
        }
        Err(AppendError::OutOfOrderSequence(format!(
            "Out of order sequence number for producer {} at offset {at}: {first} (incoming seq. number), {last} \
             (current end sequence number)",
            header.producer_id
        )))
    }

    /// True if any sequence is possible: the producer has not had an epoch yet, or only a
    /// compacted, empty marker of it remains.
    fn has_unknown_sequence(&self) -> bool {
        self.epoch == ProducerEpoch::NONE
            || (self.recent_batches.is_empty() && self.coordinator_epoch < 0)
    }

    fn check_transaction(&self, header: &BatchHeader, at: Offset) -> Result<(), AppendError> {
        if self.transaction_first_offset.is_none() || header.is_transactional() {
            return Ok(());
        }
        Err(AppendError::InvalidTransactionState(format!(
            "Expected transactional write from producer {} at offset {at}",
            header.producer_id
        )))
    }
}

impl VerificationEntry {
    /// In transaction version 2 every transaction starts at sequence 0, so a producer without state
    /// must too.
    fn check_sequence(
        &self,
        header: &BatchHeader,
        current: &ProducerStateEntry,
        at: Offset,
    ) -> Result<(), AppendError> {
        let first = header.base_sequence;
        let expected = match self.version {
            TransactionVersion::V2 if first != 0 && current.recent_batches.is_empty() => 0,
            _ if first > self.lowest_sequence => self.lowest_sequence,
            _ => return Ok(()),
        };
        Err(AppendError::OutOfOrderSequence(format!(
            "Out of order sequence number for producer {} at offset {at}: {first} (incoming seq. number), {expected} \
             (expected first of the transaction)",
            header.producer_id
        )))
    }
}
