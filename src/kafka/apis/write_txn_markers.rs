//! WriteTxnMarkers (27), versions 1-2. KIP-98, KIP-664, KIP-890.
//!
//! Sent by brokers, and by tools that abort hanging transactions. The transaction coordinator is
//! not involved. Deviation: there is one result per marker; Kafka has one per producer.

use highwater_broker::session::{Denied, MetadataView, TxnRequester};
use highwater_broker::{WriteMarker, WriteMarkerError};
use highwater_coordinator::groups::MarkerError;
use highwater_types::{
    PartitionIndex, TopicName, TopicPartition, TransactionMarker, TransactionResult,
    TransactionVersion,
};
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use super::shared::{duplicates, partition_errors, transactions};
use crate::request::{HandlerResult, RequestContext};
use crate::{ErrorCode, Outcome, codec};

/// Kafka's `TransactionVersion.TV_UNKNOWN`. Its log rejects such a marker with an internal error.
const UNKNOWN_VERSION: i8 = -1;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let version = request.version;
    let mut markers = request.decode::<WriteTxnMarkersRequest>()?.markers;
    for marker in &mut markers {
        let topics = &mut marker.topics;
        duplicates::merge_topics(topics, |t| t.name.clone(), |t| &mut t.partition_indexes, |i| *i);
    }
    // Kafka omits markers without partitions from the response.
    markers.retain(|marker| marker.topics.iter().any(|t| !t.partition_indexes.is_empty()));
    let written = request.session.write_txn_markers(markers.iter().map(to_write_marker).collect());
    Ok(Outcome::Serial(Box::pin(async move {
        let written = match written {
            Ok(written) => Ok(written.await),
            Err(denied) => Err(denied),
        };
        codec::respond(&response(markers, written, &request.session.metadata()), version)
    })))
}

fn to_write_marker(marker: &WritableTxnMarker) -> WriteMarker {
    let is_commit = marker.transaction_result;
    let is_version_2 = marker.transaction_version >= 2;
    let has_version = marker.transaction_version != UNKNOWN_VERSION;
    WriteMarker {
        marker: TransactionMarker {
            producer: transactions::producer(marker.producer_id.0, marker.producer_epoch),
            outcome: if is_commit { TransactionResult::Commit } else { TransactionResult::Abort },
            coordinator_epoch: marker.coordinator_epoch,
            version: if is_version_2 { TransactionVersion::V2 } else { TransactionVersion::V1 },
        },
        partitions: if has_version { partitions(marker) } else { Vec::new() },
    }
}

/// The partitions whose topic name is valid. The others are reported as unknown.
fn partitions(marker: &WritableTxnMarker) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for topic in &marker.topics {
        let Ok(name) = TopicName::new(&topic.name) else { continue };
        partitions.extend(topic.partition_indexes.iter().map(|index| TopicPartition {
            topic: name.clone(),
            partition: PartitionIndex::new(*index),
        }));
    }
    partitions
}

fn response(
    markers: Vec<WritableTxnMarker>,
    written: Result<Vec<Vec<Result<(), WriteMarkerError>>>, Denied>,
    metadata: &MetadataView,
) -> WriteTxnMarkersResponse {
    let denied = written.as_ref().err().map(|denied| ErrorCode::from(*denied));
    let mut written = written.unwrap_or_default().into_iter();
    let results = markers.into_iter().map(|marker| {
        let mut written = written.next().unwrap_or_default().into_iter();
        let producer = marker.producer_id;
        let has_version = marker.transaction_version != UNKNOWN_VERSION;
        let topics = marker.topics.into_iter().map(|topic| {
            let is_valid = TopicName::new(&topic.name).is_ok();
            let partitions = topic.partition_indexes.iter().map(|index| {
                let result = if is_valid { written.next() } else { None };
                let is_valid_marker =
                    has_version && !matches!(result, Some(Err(WriteMarkerError::NoProducer)));
                let code = match denied {
                    Some(denied) => denied,
                    None if is_valid_marker => code(result),
                    None => code_of_invalid_marker(metadata, &topic.name, *index),
                };
                WritableTxnMarkerPartitionResult::default()
                    .with_partition_index(*index)
                    .with_error_code(code.number())
            });
            WritableTxnMarkerTopicResult::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        WritableTxnMarkerResult::default().with_topics(topics.collect()).with_producer_id(producer)
    });
    WriteTxnMarkersResponse::default().with_markers(results.collect())
}

/// Kafka looks up the partition before it appends.
fn code_of_invalid_marker(metadata: &MetadataView, topic: &str, index: i32) -> ErrorCode {
    let index = PartitionIndex::new(index);
    match metadata.partition_for_transaction(topic, index, TxnRequester::Broker) {
        Ok(_) => ErrorCode::UnknownServerError,
        Err(_) => ErrorCode::UnknownTopicOrPartition,
    }
}

fn code(result: Option<Result<(), WriteMarkerError>>) -> ErrorCode {
    let error = match &result {
        Some(Ok(())) => return ErrorCode::None,
        Some(Err(error)) => error,
        None => return ErrorCode::UnknownTopicOrPartition,
    };
    match error {
        WriteMarkerError::Gone => ErrorCode::UnknownTopicOrPartition,
        WriteMarkerError::NoProducer => ErrorCode::UnknownServerError,
        WriteMarkerError::Open(error) => partition_errors::open_code(error),
        WriteMarkerError::Offline => ErrorCode::KafkaStorageError,
        WriteMarkerError::Append(refusal) => partition_errors::append_code(refusal),
        WriteMarkerError::Refused(MarkerError::ProducerEpoch) => ErrorCode::InvalidProducerEpoch,
        WriteMarkerError::Refused(MarkerError::CoordinatorFenced) => {
            ErrorCode::TransactionCoordinatorFenced
        }
        WriteMarkerError::Shard(_) | WriteMarkerError::NotLeader => ErrorCode::NotLeaderOrFollower,
    }
}
