//! The commands, responses, errors and effects of the transaction coordinator.

use std::time::Duration;

use highwater_types::error_code::ErrorCode;
use highwater_types::{
    ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TopicPartition, TransactionResult,
    TransactionVersion, Uuid,
};

use super::{TransactionState, TwoPhase};
use crate::TransactionalId;
use crate::pattern::Pattern;
use crate::request::commands;

commands! {
    #[derive(Clone, Debug)]
    enum TransactionCommand -> TransactionReply {
        InitProducer(crate::transactions::InitProducer)
            -> Result<ProducerIdAndEpoch, TransactionError>,
        /// AddPartitionsToTxn, AddOffsetsToTxn, or the first write to a partition under transaction
        /// version 2. Adds all partitions or none.
        AddPartitions(Partitions) -> Result<(), TransactionError>,
        /// The first write to a partition under transaction version 1: verifies that the partitions
        /// are in the open transaction. Returns one result per partition, in request order.
        VerifyPartitions(Partitions) -> Vec<Result<(), TransactionError>>,
        /// Returns the producer id and epoch for the next transaction; unchanged under transaction
        /// version 1.
        End(crate::transactions::End) -> Result<ProducerIdAndEpoch, TransactionError>,
        /// The markers of a [`WriteMarkers`] effect are durable in these partitions, or the
        /// partitions were deleted.
        MarkersWritten {
            id: TransactionalId,
            effect_id: Uuid,
            /// Some or all of the effect's partitions.
            partitions: Vec<TopicPartition>,
        },
        Describe(TransactionalId) -> Result<TransactionDescription, TransactionError>,
        /// Lists every ongoing or prepared transaction of this shard, for metrics.
        Overview -> Vec<TransactionOverview>,
    }
}

#[derive(Clone, Debug)]
pub struct InitProducer {
    /// The transactional id, which must not be empty.
    pub id: TransactionalId,
    /// The transaction timeout, measured from the first write of a transaction.
    pub timeout_ms: i32,
    /// The producer's current id and epoch, if it is recovering from an error (KIP-360).
    pub current: Option<ProducerIdAndEpoch>,
    /// The API version of the request, on which some responses depend.
    pub version: i16,
    pub two_phase: TwoPhase,
}

#[derive(Clone, Debug)]
pub struct Partitions {
    pub id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub partitions: Vec<TopicPartition>,
    pub version: TransactionVersion,
}

#[derive(Clone, Debug)]
pub struct End {
    pub id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub outcome: TransactionResult,
    /// The transaction version that the request uses: 2 for EndTxn v5 and later.
    pub version: TransactionVersion,
}

#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// Empty matches all states.
    pub states: Vec<TransactionState>,
    /// Empty matches all producer ids.
    pub producers: Vec<ProducerId>,
    /// Matches transactions that started longer ago than this.
    pub longer_than: Option<Duration>,
    /// Must match the whole transactional id (v2, KIP-1152).
    pub pattern: Option<Pattern>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionDescription {
    pub state: TransactionState,
    pub timeout_ms: i32,
    /// The start of the latest transaction, open or not; -1 before the first one.
    pub start: Timestamp,
    pub producer: ProducerIdAndEpoch,
    pub partitions: Vec<TopicPartition>,
}

/// A snapshot of a transaction for metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionOverview {
    pub id: TransactionalId,
    /// `Ongoing`, `PrepareCommit` or `PrepareAbort`.
    pub state: TransactionState,
    pub start: Timestamp,
    pub epoch: ProducerEpoch,
}

/// Work that the transaction coordinator delegates to the broker.
#[derive(Clone, Debug)]
pub enum TransactionEffect {
    /// Writes transaction markers. The broker retries until it can report
    /// [`TransactionCommand::MarkersWritten`].
    WriteMarkers(WriteMarkers),
}

#[derive(Clone, Debug)]
pub struct WriteMarkers {
    pub id: TransactionalId,
    /// The id of this effect, which the result must echo. A reloaded shard emits new effects for
    /// its prepared transactions and ignores the results of older ones.
    pub effect_id: Uuid,
    pub producer: ProducerIdAndEpoch,
    pub outcome: TransactionResult,
    pub version: TransactionVersion,
    pub partitions: Vec<TopicPartition>,
}

/// Each variant maps to one Kafka error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    #[error("the request is invalid")]
    InvalidRequest,
    #[error("the transaction timeout must be positive and at most transaction.max.timeout.ms")]
    InvalidTimeout,
    #[error("the producer id is not assigned to this transactional id")]
    InvalidProducerIdMapping,
    /// PRODUCER_FENCED; INVALID_PRODUCER_EPOCH for the older versions of each API.
    #[error("the producer was fenced by a newer one with the same transactional id")]
    ProducerFenced,
    #[error("the previous transaction has not completed yet")]
    ConcurrentTransactions,
    #[error("the operation is invalid in the transaction's current state")]
    InvalidState,
    /// TRANSACTION_ABORTABLE (KIP-890); INVALID_TXN_STATE for API versions that predate it.
    #[error("the partition is not part of the transaction, which can only be aborted")]
    Abortable,
    #[error("transactional id not found")]
    NotFound,
    #[error("the transaction coordinator is not available")]
    NotAvailable,
}

/// The codes in requests between brokers. Any other stands for [`TransactionError::NotAvailable`].
const CODES: [(TransactionError, ErrorCode); 8] = [
    (TransactionError::InvalidRequest, ErrorCode::InvalidRequest),
    (TransactionError::InvalidTimeout, ErrorCode::InvalidTransactionTimeout),
    (TransactionError::InvalidProducerIdMapping, ErrorCode::InvalidProducerIdMapping),
    (TransactionError::ProducerFenced, ErrorCode::ProducerFenced),
    (TransactionError::ConcurrentTransactions, ErrorCode::ConcurrentTransactions),
    (TransactionError::InvalidState, ErrorCode::InvalidTxnState),
    (TransactionError::Abortable, ErrorCode::TransactionAbortable),
    (TransactionError::NotFound, ErrorCode::TransactionalIdNotFound),
];

impl TransactionError {
    pub fn to_error_code(self) -> ErrorCode {
        let entry = CODES.iter().find(|(error, _)| *error == self);
        entry.map_or(ErrorCode::CoordinatorNotAvailable, |(_, code)| *code)
    }

    /// The inverse of [`Self::to_error_code`].
    pub fn check_error_code(code: ErrorCode) -> Result<(), Self> {
        if !code.is_error() {
            return Ok(());
        }
        let entry = CODES.iter().find(|(_, known)| *known == code);
        Err(entry.map_or(Self::NotAvailable, |(error, _)| *error))
    }
}
