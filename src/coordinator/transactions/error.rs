//! The errors of the transaction coordinator.

use highwater_types::error_code::ErrorCode;

/// Each variant maps to one Kafka error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// INVALID_REQUEST.
    #[error("the request is invalid")]
    InvalidRequest,
    /// INVALID_TRANSACTION_TIMEOUT.
    #[error("the transaction timeout must be positive and at most transaction.max.timeout.ms")]
    InvalidTimeout,
    /// INVALID_PRODUCER_ID_MAPPING.
    #[error("the producer id is not assigned to this transactional id")]
    InvalidProducerIdMapping,
    /// PRODUCER_FENCED; INVALID_PRODUCER_EPOCH for the older versions of each API.
    #[error("the producer was fenced by a newer one with the same transactional id")]
    ProducerFenced,
    /// CONCURRENT_TRANSACTIONS.
    #[error("the previous transaction has not completed yet")]
    ConcurrentTransactions,
    /// INVALID_TXN_STATE.
    #[error("the operation is invalid in the transaction's current state")]
    InvalidState,
    /// TRANSACTION_ABORTABLE (KIP-890); INVALID_TXN_STATE for API versions that predate it.
    #[error("the partition is not part of the transaction, which can only be aborted")]
    Abortable,
    /// TRANSACTIONAL_ID_NOT_FOUND.
    #[error("transactional id not found")]
    NotFound,
    /// COORDINATOR_NOT_AVAILABLE.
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
