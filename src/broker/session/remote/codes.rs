//! The errors of a leader on the wire. Code 0 is success, and the others must never change.

use std::io;

use highwater_coordinator::transactions::TransactionError;
use highwater_log::{AppendError, BatchRejection};

use crate::{DeleteRecordsError, FetchError, PartitionAppendError, ProduceError, UnknownOutcome};

/// An error without fields. Its code is its position in the list, from 1.
pub(super) trait Coded: Copy + PartialEq + 'static {
    const ALL: &'static [Self];
    /// Stands for a code of a later version.
    const OTHER: Self;

    fn code(self) -> i8 {
        let found = (1..).zip(Self::ALL).find(|(_, error)| **error == self);
        found.map_or(i8::MAX, |(code, _)| code)
    }

    fn check(code: i8) -> Result<(), Self> {
        let found = (1..).zip(Self::ALL).find(|(number, _)| *number == code);
        if code == 0 { Ok(()) } else { Err(found.map_or(Self::OTHER, |(_, error)| *error)) }
    }
}

impl Coded for FetchError {
    const ALL: &'static [Self] = &[
        Self::UnknownPartition,
        Self::OutOfRange,
        Self::FencedLeaderEpoch,
        Self::UnknownLeaderEpoch,
        Self::NotLeader,
        Self::Storage,
        Self::Corrupt,
        Self::UnknownReplica,
    ];
    const OTHER: Self = Self::Storage;
}

impl Coded for DeleteRecordsError {
    const ALL: &'static [Self] = &[
        Self::UnknownPartition,
        Self::InternalTopic,
        Self::Policy,
        Self::OutOfRange,
        Self::Storage,
        Self::TimedOut,
        Self::NotLeader,
        Self::PendingSchedule,
        Self::Held,
        Self::WaitingDeadLetter,
    ];
    const OTHER: Self = Self::Storage;
}

impl Coded for TransactionError {
    const ALL: &'static [Self] = &[
        Self::InvalidRequest,
        Self::InvalidTimeout,
        Self::InvalidProducerIdMapping,
        Self::ProducerFenced,
        Self::ConcurrentTransactions,
        Self::InvalidState,
        Self::Abortable,
        Self::NotFound,
        Self::NotAvailable,
    ];
    const OTHER: Self = Self::NotAvailable;
}

/// Returns the code and the message. That of a [`TransactionError`] is its own code, negated. The
/// list of invalid records is left out, since the gateway reports the first reason only.
pub(super) fn encode_produce_error(error: ProduceError) -> (i8, String) {
    match error {
        ProduceError::Transaction(cause) => (-cause.code(), String::new()),
        ProduceError::Rejected(rejection) => match rejection {
            BatchRejection::Corrupt(message) => (1, message),
            BatchRejection::NotOneBatch(message) => (2, message),
            BatchRejection::InvalidRecord { reason, .. } => (3, reason),
            BatchRejection::InvalidTimestamp { reason, .. } => (4, reason),
            BatchRejection::TooLarge(message) => (5, message),
            BatchRejection::OverOwnLimit(_) => (5, rejection.to_string()),
            BatchRejection::LargerThanSegment(message) => (6, message),
            BatchRejection::UnsupportedCompression(message) => (7, message),
            BatchRejection::UnknownCodec(message) => (8, message),
            BatchRejection::NoMemory => (9, String::new()),
            BatchRejection::TargetDenied { reason, .. } => (16, reason),
        },
        ProduceError::Append(PartitionAppendError::Log(cause)) => match cause {
            AppendError::OutOfOrderSequence(message) => (10, message),
            AppendError::InvalidProducerEpoch(message) => (11, message),
            AppendError::InvalidTransactionState(message) => (12, message),
            AppendError::CoordinatorFenced(message) => (13, message),
            AppendError::NoRoom(cause) => (14, cause.to_string()),
            AppendError::Io(cause) => (15, cause.to_string()),
        },
        ProduceError::UnknownPartition
        | ProduceError::Open(_)
        | ProduceError::Append(
            PartitionAppendError::Retired
            | PartitionAppendError::Offline
            | PartitionAppendError::ReadOnly(_)
            | PartitionAppendError::NotLeader(_),
        )
        | ProduceError::SeveralProducers
        | ProduceError::UndefinedAcks
        | ProduceError::InternalTopic
        | ProduceError::SyncFailed
        | ProduceError::Unchecked(_)
        | ProduceError::NoLeader
        | ProduceError::LeaderFailed(_)
        | ProduceError::NotDurable => (15, error.to_string()),
        ProduceError::TimedOut
        | ProduceError::LeadershipLost(_)
        | ProduceError::OutcomeUnknown(_) => (17, error.to_string()),
    }
}

pub(super) fn decode_produce_error(code: i8, message: String) -> ProduceError {
    let of_log = |cause| PartitionAppendError::Log(cause).into();
    match code {
        ..=0 => TransactionError::check(code.saturating_neg()).err().unwrap_or(Coded::OTHER).into(),
        1 => BatchRejection::Corrupt(message).into(),
        2 => BatchRejection::NotOneBatch(message).into(),
        3 => BatchRejection::InvalidRecord { reason: message, records: Vec::new() }.into(),
        4 => BatchRejection::InvalidTimestamp { reason: message, records: Vec::new() }.into(),
        5 => BatchRejection::TooLarge(message).into(),
        6 => BatchRejection::LargerThanSegment(message).into(),
        7 => BatchRejection::UnsupportedCompression(message).into(),
        8 => BatchRejection::UnknownCodec(message).into(),
        9 => BatchRejection::NoMemory.into(),
        10 => of_log(AppendError::OutOfOrderSequence(message)),
        11 => of_log(AppendError::InvalidProducerEpoch(message)),
        12 => of_log(AppendError::InvalidTransactionState(message)),
        13 => of_log(AppendError::CoordinatorFenced(message)),
        14 => of_log(AppendError::NoRoom(io::Error::other(message))),
        16 => BatchRejection::TargetDenied { reason: message, records: Vec::new() }.into(),
        // A leader does not wait for durability in the request that appends.
        17 => UnknownOutcome::AppendPending.into(),
        _ => ProduceError::LeaderFailed(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_produce_error_keeps_its_kind_and_message() {
        for code in (-9..=16).filter(|code| *code != 0) {
            let message = if code < 0 || code == 9 { "" } else { "why" };
            let error = decode_produce_error(code, message.to_owned());
            assert_eq!(encode_produce_error(error), (code, message.to_owned()));
        }
    }

    #[test]
    fn an_unknown_outcome_stays_unknown() {
        let (code, message) = encode_produce_error(UnknownOutcome::AppendPending.into());
        assert!(matches!(decode_produce_error(code, message), ProduceError::OutcomeUnknown(_)));
    }

    #[test]
    fn an_unknown_code_is_a_retriable_error() {
        assert_eq!(FetchError::check(0), Ok(()));
        assert_eq!(FetchError::check(2), Err(FetchError::OutOfRange));
        assert_eq!(FetchError::check(100), Err(FetchError::Storage));
        assert_eq!(encode_produce_error(decode_produce_error(i8::MIN, String::new())).0, -9);
    }
}
