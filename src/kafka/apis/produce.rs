//! Produce (0), versions 3-13. KIP-98, KIP-110, KIP-219, KIP-467, KIP-482, KIP-516, KIP-890,
//! KIP-951.
//!
//! With acks=0 there is no response, and an error closes the connection. Up to version 11, the
//! partitions of a transactional batch must already be part of the transaction. From version 12,
//! writing to a partition adds it (KIP-890).

use std::time::Duration;

use highwater_broker::session::{ProduceOptions, ProduceRequestError, Session, TopicRef};
use highwater_broker::{
    Acks, PartitionAppendError, ProduceError, ProduceTransaction, Produced, Step,
};
use highwater_coordinator::TransactionalId;
use highwater_coordinator::transactions::TransactionError;
use highwater_log::{AppendError, Appended, BatchRejection};
use highwater_security::acl::Operation;
use highwater_types::{Offset, PartitionIndex, TopicId, TransactionVersion};
use smallvec::SmallVec;

use super::shared::leader_hints::LeaderHints;
use super::shared::partition_errors;
use crate::codec::malformed;
use crate::codec::produce::{PartitionResponse, ProduceRequest, ProduceResponse};
use crate::request::{HandlerResult, RequestContext};
use crate::{Disconnect, ErrorCode, Outcome, Response};

/// The first version that may carry zstd batches.
const ZSTD_FROM: i16 = 7;

/// The first version with TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 11;

/// The first version that adds partitions to the transaction implicitly.
const TRANSACTION_V2_FROM: i16 = 12;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body = ProduceRequest::parse(request.body.clone(), request.version).map_err(malformed)?;
    let partitions = body.topics().flat_map(|topic| {
        let key = topic.topic;
        topic.partitions().map(move |partition| (key, partition.index))
    });
    // If a new partition rejected a producer's first batch and accepted its second, which may have
    // any sequence number, the two would be reordered.
    let Some(caught_up) = request.session.catch_up_with(partitions) else {
        return Ok(append(request, body));
    };
    Ok(Outcome::Serial(Box::pin(async move {
        match caught_up.await {
            Ok(()) => append(request, body),
            Err(deposed) => Outcome::Close(Disconnect(deposed.to_string())),
        }
    })))
}

fn append(request: RequestContext, body: ProduceRequest) -> Outcome {
    let step = match produce(&request, &body) {
        Ok(step) => step,
        Err(error) => return reject(&request, &body, &error),
    };
    match step {
        Step::Now(produced) => {
            let responder = Responder { request: &request, acks: body.acks };
            responder.encode(topics(&body), body.topics, body.partitions, &produced)
        }
        // The response needs only topics and partition indexes. Release the frame with its records
        // instead of holding it during disk I/O.
        later => {
            let requested = RequestedPartitions::of(&body);
            let acks = body.acks;
            drop(body);
            let request = RequestContext { body: bytes::Bytes::new(), ..request };
            respond_later(later, request, acks, requested)
        }
    }
}

fn produce(
    request: &RequestContext,
    body: &ProduceRequest,
) -> Result<Step<Produced>, ProduceRequestError> {
    let options = ProduceOptions {
        client_id: &request.client_id,
        acks: parse_acks(body.acks),
        timeout: Duration::from_millis(u64::try_from(body.timeout_ms).unwrap_or(0)),
        zstd_allowed: request.version >= ZSTD_FROM,
        transaction: transaction(request, body),
        partition_count: body.partitions,
    };
    let topics = body.topics().map(|topic| {
        let partitions = topic.partitions().map(|partition| {
            let records = partition.records.map(|records| body.share(records));
            (partition.index, records.unwrap_or_default())
        });
        (topic.topic, partitions)
    });
    request.session.produce(options, topics)
}

fn respond_later(
    step: Step<Produced>,
    request: RequestContext,
    acks: i16,
    requested: RequestedPartitions,
) -> Outcome {
    match step {
        Step::Now(produced) => {
            let responder = Responder { request: &request, acks };
            responder.encode(requested.topics(), requested.0.len(), produced.len(), &produced)
        }
        Step::Later(produced) => Outcome::Later(Box::pin(async move {
            let produced = produced.await;
            let responder = Responder { request: &request, acks };
            Ok(responder.response(requested.topics(), requested.0.len(), produced.len(), &produced))
        })),
        Step::Serial(effect) => Outcome::Serial(Box::pin(async move {
            respond_later(effect.await, request, acks, requested)
        })),
    }
}

fn parse_acks(acks: i16) -> Acks {
    match acks {
        0 => Acks::None,
        1 => Acks::Leader,
        -1 => Acks::All,
        _ => Acks::Undefined,
    }
}

fn transaction(request: &RequestContext, body: &ProduceRequest) -> Option<ProduceTransaction> {
    let is_v2 = request.version >= TRANSACTION_V2_FROM;
    let version = if is_v2 { TransactionVersion::V2 } else { TransactionVersion::V1 };
    body.transactional_id().map(|id| ProduceTransaction { id: TransactionalId::new(id), version })
}

/// The error code for a missing or denied partition. An unknown topic id has a code of its own.
fn unknown_partition_code(session: &Session, topic: TopicRef<'_>) -> ErrorCode {
    match topic {
        _ if !session.allows_topic(Operation::Write, topic) => ErrorCode::TopicAuthorizationFailed,
        TopicRef::Id(id) if !session.metadata().has_topic_id(id) => ErrorCode::UnknownTopicId,
        TopicRef::Id(_) | TopicRef::Name(_) => ErrorCode::UnknownTopicOrPartition,
    }
}

/// Fails every partition of the request with the same error.
fn reject(request: &RequestContext, body: &ProduceRequest, error: &ProduceRequestError) -> Outcome {
    let (code, message) = match error {
        ProduceRequestError::Corrupt(rejection) => {
            (ErrorCode::CorruptMessage, Some(rejection.to_string()))
        }
        ProduceRequestError::MissingTransactionalId => {
            (ErrorCode::TransactionalIdAuthorizationFailed, None)
        }
        ProduceRequestError::Denied(denied) => ((*denied).into(), None),
    };
    if body.acks == 0 {
        return Outcome::Close(Disconnect(format!("a Produce request with acks=0 failed: {code}")));
    }
    let mut response = ProduceResponse::new(request.version, body.topics, body.partitions);
    for topic in body.topics() {
        response.topic(topic.topic, topic.partitions);
        for partition in topic.partitions() {
            response.partition(&PartitionResponse {
                error_message: message.as_deref(),
                ..PartitionResponse::failed(partition.index, code)
            });
        }
    }
    Outcome::Ready(response.finish(0))
}

/// The topics and partitions of a request, without its records.
struct RequestedPartitions(SmallVec<[RequestedTopic; 1]>);

struct RequestedTopic {
    key: OwnedKey,
    partitions: SmallVec<[PartitionIndex; 4]>,
}

enum OwnedKey {
    Name(Box<str>),
    Id(TopicId),
}

impl RequestedPartitions {
    fn of(body: &ProduceRequest) -> Self {
        let requested = |topic: crate::codec::produce::TopicData<'_>| RequestedTopic {
            key: match topic.topic {
                TopicRef::Name(name) => OwnedKey::Name(name.into()),
                TopicRef::Id(id) => OwnedKey::Id(id),
            },
            partitions: topic.partitions().map(|partition| partition.index).collect(),
        };
        Self(body.topics().map(requested).collect())
    }

    fn topics(&self) -> impl Iterator<Item = (TopicRef<'_>, usize, PartitionIndices<'_>)> {
        self.0.iter().map(|topic| {
            let key = match &topic.key {
                OwnedKey::Name(name) => TopicRef::Name(name),
                OwnedKey::Id(id) => TopicRef::Id(*id),
            };
            let indices: PartitionIndices<'_> = Box::new(topic.partitions.iter().copied());
            (key, topic.partitions.len(), indices)
        })
    }
}

type PartitionIndices<'a> = Box<dyn Iterator<Item = PartitionIndex> + 'a>;

fn topics(
    body: &ProduceRequest,
) -> impl Iterator<Item = (TopicRef<'_>, usize, impl Iterator<Item = PartitionIndex>)> {
    body.topics().map(|topic| {
        (topic.topic, topic.partitions, topic.partitions().map(|partition| partition.index))
    })
}

struct Responder<'a> {
    request: &'a RequestContext,
    acks: i16,
}

impl Responder<'_> {
    fn encode<'t>(
        &self,
        topics: impl Iterator<Item = (TopicRef<'t>, usize, impl Iterator<Item = PartitionIndex>)>,
        topic_count: usize,
        partition_count: usize,
        produced: &Produced,
    ) -> Outcome {
        if self.acks != 0 {
            let response = self.response(topics, topic_count, partition_count, produced);
            return Outcome::Ready(response);
        }
        match produced.iter().find_map(|result| result.as_ref().err()) {
            Some(error) => {
                Outcome::Close(Disconnect(format!("a Produce request with acks=0 failed: {error}")))
            }
            None => Outcome::NoReply,
        }
    }

    fn response<'t>(
        &self,
        topics: impl Iterator<Item = (TopicRef<'t>, usize, impl Iterator<Item = PartitionIndex>)>,
        topic_count: usize,
        partition_count: usize,
        produced: &Produced,
    ) -> Response {
        let mut response = ProduceResponse::new(self.request.version, topic_count, partition_count);
        let mut results = produced.iter();
        let mut hints = LeaderHints::new(&self.request.session);
        for (key, partitions, indices) in topics {
            response.topic(key, partitions);
            for (index, result) in indices.zip(results.by_ref()) {
                match result {
                    Ok(appended) => response.partition(&success(index, appended)),
                    Err(error) => self.failure(&mut response, &mut hints, key, index, error),
                }
            }
        }
        response.finish_with_leaders(0, &hints.endpoints())
    }

    fn failure(
        &self,
        response: &mut ProduceResponse,
        hints: &mut LeaderHints<'_>,
        key: TopicRef<'_>,
        index: PartitionIndex,
        error: &ProduceError,
    ) {
        let session = &self.request.session;
        let code = match code(error, self.request.version) {
            ErrorCode::UnknownTopicOrPartition => unknown_partition_code(session, key),
            code => code,
        };
        let records: Vec<(i32, Option<&str>)> = record_errors(error)
            .iter()
            .map(|(position, reason)| (*position, Some(reason.as_str())))
            .collect();
        let message = has_message(error, code).then(|| error.to_string());
        let log_start = match session.log_start_offset_for_write(key, index) {
            Some(offset) if reports_log_start_offset(error) => offset,
            _ => Offset::NONE,
        };
        let has_moved = code == ErrorCode::NotLeaderOrFollower && session.leaders_can_move();
        response.partition(&PartitionResponse {
            current_leader: has_moved.then(|| hints.leader(key, index)).flatten(),
            record_errors: &records,
            error_message: message.as_deref(),
            log_start,
            ..PartitionResponse::failed(index, code)
        });
    }
}

fn success(index: PartitionIndex, appended: &Appended) -> PartitionResponse<'static> {
    PartitionResponse {
        base_offset: appended.base_offset,
        log_append_time: appended.log_append_time,
        log_start: appended.log_start,
        ..PartitionResponse::failed(index, ErrorCode::None)
    }
}

/// Kafka sets `error_message` only for record errors, for batches of several producers, and where
/// it substitutes a code that older clients can handle. Limits that Kafka does not have get a
/// message too.
fn has_message(error: &ProduceError, code: ErrorCode) -> bool {
    let is_translated = matches!(code, ErrorCode::InvalidTxnState | ErrorCode::NotEnoughReplicas);
    match error {
        ProduceError::Transaction(_) => is_translated,
        ProduceError::SeveralProducers
        | ProduceError::Append(PartitionAppendError::ReadOnly(_))
        | ProduceError::Rejected(BatchRejection::OverOwnLimit(_)) => true,
        ProduceError::Append(PartitionAppendError::Log(AppendError::NoRoom(_))) => true,
        _ => !record_errors(error).is_empty(),
    }
}

/// Kafka reports the log start offset if the log rejected the batch, except for a few errors. It
/// does not if the request failed before it reached the log
/// (`ReplicaManager.appendRecordsToLocalLog`).
fn reports_log_start_offset(error: &ProduceError) -> bool {
    match error {
        ProduceError::Rejected(rejection) => match rejection {
            BatchRejection::InvalidRecord { .. }
            | BatchRejection::InvalidTimestamp { .. }
            | BatchRejection::TargetDenied { .. }
            | BatchRejection::UnknownCodec(_) => true,
            BatchRejection::NotOneBatch(_)
            | BatchRejection::NoMemory
            | BatchRejection::Corrupt(_)
            | BatchRejection::TooLarge(_)
            | BatchRejection::OverOwnLimit(_)
            | BatchRejection::LargerThanSegment(_)
            | BatchRejection::UnsupportedCompression(_) => false,
        },
        ProduceError::Append(PartitionAppendError::Log(cause)) => {
            !matches!(cause, AppendError::NoRoom(_) | AppendError::Io(_))
        }
        ProduceError::Append(PartitionAppendError::ReadOnly(_)) => true,
        ProduceError::Append(
            PartitionAppendError::Retired
            | PartitionAppendError::Offline
            | PartitionAppendError::NotLeader(_),
        )
        | ProduceError::UnknownPartition
        | ProduceError::Open(_)
        | ProduceError::Transaction(_)
        | ProduceError::SeveralProducers
        | ProduceError::UndefinedAcks
        | ProduceError::InternalTopic
        | ProduceError::SyncFailed
        | ProduceError::TimedOut
        | ProduceError::LeadershipLost(_)
        | ProduceError::Unchecked(_)
        | ProduceError::NoLeader
        | ProduceError::LeaderFailed(_)
        | ProduceError::NotDurable
        | ProduceError::OutcomeUnknown(_) => false,
    }
}

fn record_errors(error: &ProduceError) -> &[(i32, String)] {
    match error {
        ProduceError::Rejected(
            BatchRejection::InvalidRecord { records, .. }
            | BatchRejection::InvalidTimestamp { records, .. }
            | BatchRejection::TargetDenied { records, .. },
        ) => records,
        _ => &[],
    }
}

fn code(error: &ProduceError, version: i16) -> ErrorCode {
    match error {
        ProduceError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        ProduceError::Rejected(rejection) => match rejection {
            BatchRejection::TargetDenied { .. } => ErrorCode::TopicAuthorizationFailed,
            BatchRejection::NoMemory => ErrorCode::KafkaStorageError,
            BatchRejection::Corrupt(_) => ErrorCode::CorruptMessage,
            BatchRejection::NotOneBatch(_) | BatchRejection::InvalidRecord { .. } => {
                ErrorCode::InvalidRecord
            }
            BatchRejection::InvalidTimestamp { .. } => ErrorCode::InvalidTimestamp,
            BatchRejection::TooLarge(_) | BatchRejection::OverOwnLimit(_) => {
                ErrorCode::MessageTooLarge
            }
            BatchRejection::LargerThanSegment(_) => ErrorCode::RecordListTooLarge,
            BatchRejection::UnsupportedCompression(_) | BatchRejection::UnknownCodec(_) => {
                ErrorCode::UnsupportedCompressionType
            }
        },
        ProduceError::Append(cause) => partition_errors::append_code(cause),
        ProduceError::Open(cause) => partition_errors::open_code(cause),
        ProduceError::LeadershipLost(_) | ProduceError::NoLeader | ProduceError::NotDurable => {
            ErrorCode::NotLeaderOrFollower
        }
        ProduceError::SyncFailed | ProduceError::Unchecked(_) | ProduceError::LeaderFailed(_) => {
            ErrorCode::KafkaStorageError
        }
        ProduceError::TimedOut | ProduceError::OutcomeUnknown(_) => ErrorCode::RequestTimedOut,
        ProduceError::Transaction(cause) => transaction_code(*cause, version),
        ProduceError::SeveralProducers => ErrorCode::InvalidProducerIdMapping,
        ProduceError::UndefinedAcks => ErrorCode::InvalidRequiredAcks,
        ProduceError::InternalTopic => ErrorCode::InvalidTopicException,
    }
}

/// Producers expect different codes here than from the coordinator. Transient errors become
/// NOT_ENOUGH_REPLICAS, which every producer retries without refreshing its metadata.
fn transaction_code(cause: TransactionError, version: i16) -> ErrorCode {
    match cause {
        TransactionError::InvalidRequest => ErrorCode::InvalidRequest,
        TransactionError::InvalidTimeout => ErrorCode::InvalidTransactionTimeout,
        TransactionError::InvalidProducerIdMapping => ErrorCode::InvalidProducerIdMapping,
        TransactionError::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        TransactionError::ConcurrentTransactions if version >= TRANSACTION_V2_FROM => {
            ErrorCode::ConcurrentTransactions
        }
        TransactionError::ConcurrentTransactions | TransactionError::NotAvailable => {
            ErrorCode::NotEnoughReplicas
        }
        TransactionError::Abortable if version >= ABORTABLE_FROM => ErrorCode::TransactionAbortable,
        TransactionError::Abortable | TransactionError::InvalidState => ErrorCode::InvalidTxnState,
        TransactionError::NotFound => ErrorCode::TransactionalIdNotFound,
    }
}
