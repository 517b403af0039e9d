//! AddPartitionsToTxn (24), versions 0-5. KIP-98, KIP-482, KIP-588, KIP-890.
//!
//! Up to version 3, a client sends one transaction. From version 4, a broker sends several and can
//! request verification only. Those requests follow the rules of transaction version 2. Kafka
//! advertises them to clients as well.

use highwater_broker::BoxFuture;
use highwater_broker::session::{
    MetadataView, Session, TxnPartition, TxnPartitionError, TxnPartitions, TxnRequester,
};
use highwater_security::acl::{Operation, Resource};
use highwater_types::PartitionIndex;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use super::shared::transactions::{self, SupportedCodes};
use super::shared::{denials, duplicates};
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;
use crate::{ErrorCode, codec};

/// The first version with several transactions.
const BATCHED_FROM: i16 = 4;
const FENCED_FROM: i16 = 2;
/// TRANSACTION_ABORTABLE results only from verification, and every version that can verify has the
/// code.
const ABORTABLE_FROM: i16 = BATCHED_FROM;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: AddPartitionsToTxnRequest = request.decode()?;
    let RequestContext { version, session, .. } = request;
    if version >= BATCHED_FROM
        && let Err(denied) = session.authorize(Operation::ClusterAction, Resource::CLUSTER)
    {
        let response = AddPartitionsToTxnResponse::default().with_error_code(denials::code(denied));
        return Ok(codec::respond(&response, version));
    }
    let transactions =
        if version < BATCHED_FROM { vec![single_transaction(body)] } else { body.transactions };
    let metadata = session.metadata();
    let mut pending = Vec::with_capacity(transactions.len());
    for transaction in transactions {
        let codes = add(&session, &metadata, &transaction, version);
        pending.push((transaction, codes));
    }
    Ok(coordinators::later(version, async move {
        let mut results = Vec::with_capacity(pending.len());
        for (transaction, codes) in pending {
            results.push(result(transaction, codes.await));
        }
        response(results, version)
    }))
}

/// Converts the fields of versions 0-3 into a transaction entry.
fn single_transaction(body: AddPartitionsToTxnRequest) -> AddPartitionsToTxnTransaction {
    AddPartitionsToTxnTransaction::default()
        .with_transactional_id(body.v3_and_below_transactional_id)
        .with_producer_id(body.v3_and_below_producer_id)
        .with_producer_epoch(body.v3_and_below_producer_epoch)
        .with_topics(body.v3_and_below_topics)
}

/// Yields the error code of each partition, in request order. Any command for the coordinator is
/// queued before this returns.
fn add(
    session: &Session,
    metadata: &MetadataView,
    transaction: &AddPartitionsToTxnTransaction,
    version: i16,
) -> BoxFuture<Vec<ErrorCode>> {
    let is_batched = version >= BATCHED_FROM;
    let requester = if is_batched { TxnRequester::Broker } else { TxnRequester::Client };
    if let Err(denied) = session.authorize_txn(&transaction.transactional_id, requester) {
        let count = transaction.topics.iter().map(|topic| topic.partitions.len()).sum();
        return Box::pin(std::future::ready(vec![denied.into(); count]));
    }
    let found = lookup(metadata, &transaction.topics, requester);
    let count = found.len();
    if found.iter().any(Result::is_err) {
        // If any partition is invalid, none is added.
        let codes = found.iter().map(|found| match found {
            Ok(_) => ErrorCode::OperationNotAttempted,
            Err(code) => *code,
        });
        return Box::pin(std::future::ready(codes.collect()));
    }
    let id = (&**transaction.transactional_id).into();
    let partitions = TxnPartitions {
        id,
        producer: transactions::producer(transaction.producer_id.0, transaction.producer_epoch),
        partitions: found.into_iter().flatten().collect(),
        requester,
    };
    let codes = SupportedCodes::for_version(version, FENCED_FROM, ABORTABLE_FROM);
    if is_batched && transaction.verify_only {
        return verify(session, partitions, codes);
    }
    let added = session.add_partitions_to_txn(partitions);
    Box::pin(
        async move { vec![codes.translate(added.await).err().unwrap_or(ErrorCode::None); count] },
    )
}

fn lookup(
    metadata: &MetadataView,
    topics: &[AddPartitionsToTxnTopic],
    requester: TxnRequester,
) -> Vec<Result<TxnPartition, ErrorCode>> {
    let code = |error| match error {
        TxnPartitionError::InternalTopic | TxnPartitionError::Denied => {
            ErrorCode::TopicAuthorizationFailed
        }
        TxnPartitionError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
    };
    let mut found = Vec::new();
    for topic in topics {
        found.extend(topic.partitions.iter().map(|&index| {
            let partition = PartitionIndex::new(index);
            metadata.partition_for_transaction(&topic.name, partition, requester).map_err(code)
        }));
    }
    found
}

fn verify(
    session: &Session,
    partitions: TxnPartitions,
    codes: SupportedCodes,
) -> BoxFuture<Vec<ErrorCode>> {
    let count = partitions.partitions.len();
    let verified = session.verify_txn_partitions(partitions);
    Box::pin(async move {
        match codes.translate(verified.await) {
            Ok(results) => {
                let code = |result: Result<(), _>| {
                    result.err().map_or(ErrorCode::None, |error| codes.code(error))
                };
                results.into_iter().map(code).collect()
            }
            Err(code) => vec![code; count],
        }
    })
}

fn result(
    transaction: AddPartitionsToTxnTransaction,
    codes: Vec<ErrorCode>,
) -> AddPartitionsToTxnResult {
    let is_by_partition = transaction.verify_only || codes.iter().any(is_lookup_error);
    let mut codes = codes.into_iter();
    let topics = transaction.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().zip(codes.by_ref());
        let partitions = partitions.map(|(index, code)| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(index)
                .with_partition_error_code(code.number())
        });
        AddPartitionsToTxnTopicResult::default()
            .with_results_by_partition(partitions.collect())
            .with_name(topic.name)
    });
    let mut topics: Vec<_> = topics.collect();
    // Kafka builds these results from a map of partitions, and the others from the request.
    if is_by_partition {
        topics.retain(|topic| !topic.results_by_partition.is_empty());
        duplicates::merge_topics(
            &mut topics,
            |topic| topic.name.clone(),
            |topic| &mut topic.results_by_partition,
            |partition| partition.partition_index,
        );
    }
    AddPartitionsToTxnResult::default()
        .with_topic_results(topics)
        .with_transactional_id(transaction.transactional_id)
}

/// Whether `code` results from a failed [`lookup`]. These codes never occur together with others.
fn is_lookup_error(code: &ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TopicAuthorizationFailed
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::OperationNotAttempted
    )
}

fn response(results: Vec<AddPartitionsToTxnResult>, version: i16) -> AddPartitionsToTxnResponse {
    let response = AddPartitionsToTxnResponse::default();
    if version >= BATCHED_FROM {
        return response.with_results_by_transaction(results);
    }
    let topics = results.into_iter().flat_map(|result| result.topic_results);
    response.with_results_by_topic_v3_and_below(topics.collect())
}
