//! The error of every API of the gateway, and its forms in HTTP and gRPC.

use std::fmt::Display;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use highwater_broker::session::{Denied, ProduceRequestError};
use highwater_broker::{PartitionAppendError, ProduceError};
use highwater_coordinator::transactions::TransactionError;
use highwater_log::{AppendError, BatchRejection};
use highwater_types::{Offset, PartitionIndex, WrongUnit};
use serde::Serialize;
use tonic::{Code, Status};
use utoipa::ToSchema;

/// A message can quote the request, so it is truncated.
const MESSAGE_BYTES_MAX: usize = 4096;

/// A gRPC status is a header, in which a byte can take three. Clients accept 8 KiB of headers.
const STATUS_MESSAGE_BYTES_MAX: usize = 2048;

/// An error in Confluent's format.
#[derive(Clone, Debug, Serialize, ToSchema, thiserror::Error)]
#[error("{message}")]
#[schema(as = Error)]
pub struct ApiError {
    /// The HTTP status, which two more digits may follow.
    pub error_code: u32,
    pub message: String,
    /// If a record cannot be read, the offset at which reading can continue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_offset: Option<i64>,
}

impl ApiError {
    pub fn new(error_code: u32, message: impl Display) -> Self {
        let mut message = message.to_string();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Self { error_code, message, next_offset: None }
    }

    pub(crate) fn unknown_topic(topic: &str) -> Self {
        Self::new(40401, format_args!("Topic {topic} not found."))
    }

    pub fn unknown_partition(topic: &str, partition: PartitionIndex) -> Self {
        Self::new(40402, format_args!("Partition {partition} of topic {topic} not found."))
    }

    pub fn no_memory() -> Self {
        Self::new(503, "the memory budget is exhausted (highwater.memory.bytes); try again")
    }

    /// Tells a reader how to get past what it cannot read.
    pub fn continuing_at(self, offset: Offset) -> Self {
        Self { next_offset: Some(offset.get()), ..self }
    }

    pub fn status(&self) -> StatusCode {
        let status = if self.error_code < 1000 { self.error_code } else { self.error_code / 100 };
        let status = u16::try_from(status).ok().and_then(|code| StatusCode::from_u16(code).ok());
        status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    /// For work that needs state which only the coordinator of its group may have.
    pub fn group_moved() -> Self {
        Self::new(503, "the group has moved to another broker; try again")
    }

    pub fn grpc_code(&self) -> Code {
        match self.status().as_u16() {
            401 => Code::Unauthenticated,
            403 => Code::PermissionDenied,
            404 => Code::NotFound,
            405 | 501 => Code::Unimplemented,
            408 | 504 => Code::DeadlineExceeded,
            409 => Code::FailedPrecondition,
            413 | 429 => Code::ResourceExhausted,
            416 => Code::OutOfRange,
            400..=499 => Code::InvalidArgument,
            503 => Code::Unavailable,
            _ => Code::Internal,
        }
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("numbers and a string are valid JSON")
    }

    /// Whether the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        matches!(self.status().as_u16(), 408 | 429 | 503 | 504)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let body = self.to_json();
        let content_type = [(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))];
        let retry = self.is_retriable().then_some([(header::RETRY_AFTER, "1")]);
        (self.status(), content_type, retry, body).into_response()
    }
}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Self {
        let length = error.message.floor_char_boundary(STATUS_MESSAGE_BYTES_MAX);
        Self::new(error.grpc_code(), &error.message[..length])
    }
}

impl From<Denied> for ApiError {
    fn from(denied: Denied) -> Self {
        Self::new(40301, denied)
    }
}

impl From<WrongUnit> for ApiError {
    fn from(error: WrongUnit) -> Self {
        Self::new(422, error)
    }
}

impl From<TransactionError> for ApiError {
    fn from(error: TransactionError) -> Self {
        use TransactionError::*;
        let code = match error {
            InvalidRequest | InvalidTimeout => 422,
            NotFound => 404,
            InvalidProducerIdMapping | ProducerFenced | InvalidState | Abortable => 409,
            ConcurrentTransactions | NotAvailable => 503,
        };
        Self::new(code, error)
    }
}

impl From<ProduceRequestError> for ApiError {
    fn from(error: ProduceRequestError) -> Self {
        match error {
            ProduceRequestError::Denied(denied) => denied.into(),
            ProduceRequestError::Corrupt(rejection) => Self::new(500, rejection),
            ProduceRequestError::MissingTransactionalId => Self::new(500, "no transactional id"),
        }
    }
}

impl From<ProduceError> for ApiError {
    fn from(error: ProduceError) -> Self {
        let code = match &error {
            ProduceError::Transaction(cause) => return (*cause).into(),
            ProduceError::UnknownPartition => 40402,
            ProduceError::InternalTopic => 40301,
            // Kafka's text wraps the cause in the notation of a Java object.
            ProduceError::Rejected(BatchRejection::InvalidRecord { records, .. })
                if !records.is_empty() =>
            {
                return Self::new(422, &records[0].1);
            }
            ProduceError::Rejected(rejection) => code_of_rejection(rejection),
            ProduceError::Append(cause) => code_of_append(cause),
            ProduceError::Open(_)
            | ProduceError::SyncFailed
            | ProduceError::LeadershipLost(_)
            | ProduceError::Unchecked(_)
            | ProduceError::NoLeader
            | ProduceError::LeaderFailed(_)
            | ProduceError::NotDurable => 503,
            ProduceError::TimedOut | ProduceError::OutcomeUnknown(_) => 504,
            ProduceError::SeveralProducers | ProduceError::UndefinedAcks => 500,
        };
        Self::new(code, error)
    }
}

fn code_of_rejection(rejection: &BatchRejection) -> u32 {
    use BatchRejection::*;
    match rejection {
        TooLarge(_) | OverOwnLimit(_) | LargerThanSegment(_) => 413,
        TargetDenied { .. } => 40301,
        InvalidRecord { .. } | InvalidTimestamp { .. } => 422,
        NoMemory => 503,
        // The gateway built the batch.
        Corrupt(_) | NotOneBatch(_) | UnsupportedCompression(_) | UnknownCodec(_) => 500,
    }
}

fn code_of_append(error: &PartitionAppendError) -> u32 {
    use AppendError::*;
    match error {
        PartitionAppendError::Retired => 40402,
        PartitionAppendError::ReadOnly(_) => 403,
        PartitionAppendError::Offline
        | PartitionAppendError::NotLeader(_)
        | PartitionAppendError::Log(NoRoom(_) | Io(_)) => 503,
        PartitionAppendError::Log(
            OutOfOrderSequence(_)
            | InvalidProducerEpoch(_)
            | InvalidTransactionState(_)
            | CoordinatorFenced(_),
        ) => 409,
    }
}
