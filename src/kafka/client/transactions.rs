//! Admin requests that list, describe and abort transactions, and describe producers.

use highwater_kafka::codec::{self, topic_name};
use highwater_types::{
    Offset, PartitionIndex, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp,
    TransactionMarker, TransactionResult,
};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, ProducerState};
use kafka_protocol::messages::describe_transactions_response::TransactionState as Described;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, ListTransactionsRequest,
    TransactionalId, WriteTxnMarkersRequest,
};

use super::cluster::merge;
use super::{Client, ClientError, Cluster, Coordinated, Route};

const LIST_TRANSACTIONS_VERSION: i16 = 2;
/// The first version that filters by duration (KIP-994).
const DURATION_FROM: i16 = 1;
/// The first version that filters by pattern (KIP-1152).
const PATTERN_FROM: i16 = 2;
const DESCRIBE_TRANSACTIONS_VERSION: i16 = 0;
const DESCRIBE_PRODUCERS_VERSION: i16 = 0;
const WRITE_TXN_MARKERS_VERSION: i16 = 1;

/// The filter of a ListTransactions request. The default matches all transactions.
#[derive(Clone, Debug, Default)]
pub struct TransactionFilter {
    /// Kafka's names of the states to match; empty matches all.
    pub states: Vec<String>,
    /// The producer ids to match; empty matches all.
    pub producers: Vec<ProducerId>,
    /// Matches transactions that have been open for longer than this many milliseconds.
    pub longer_than_ms: Option<i64>,
    /// A regular expression that must match the whole transactional id.
    pub pattern: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedTransaction {
    pub id: String,
    pub producer: ProducerId,
    /// The state, such as `Ongoing`.
    pub state: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionDescription {
    pub id: String,
    /// The state, such as `Ongoing`.
    pub state: String,
    pub producer: ProducerIdAndEpoch,
    pub timeout_ms: i32,
    /// The start time of the current or most recent transaction, if any.
    pub start: Option<Timestamp>,
    /// The partitions of the current transaction.
    pub partitions: Vec<(String, PartitionIndex)>,
}

/// The state of a producer in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer: ProducerIdAndEpoch,
    pub last_sequence: i32,
    /// The timestamp of its last batch.
    pub last_timestamp: Timestamp,
    /// The coordinator epoch of its last transaction marker, or -1 if there is none.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction, if any.
    pub transaction_start: Option<Offset>,
}

impl Cluster {
    /// Lists the transactions of all brokers, sorted by transactional id.
    pub async fn list_transactions(
        &mut self,
        filter: &TransactionFilter,
    ) -> Result<Vec<ListedTransaction>, ClientError> {
        let list = async |client: &mut Client| client.list_transactions(filter).await;
        let lists = self.on_every_coordinator("__transaction_state", list).await?;
        Ok(merge(lists, |listed| &listed.id))
    }

    /// Describes the transaction of a transactional id. Fails with TRANSACTIONAL_ID_NOT_FOUND if
    /// the id is unknown.
    pub async fn describe_transaction(
        &mut self,
        id: &str,
    ) -> Result<TransactionDescription, ClientError> {
        let request = DescribeTransactionsRequest::default()
            .with_transactional_ids(vec![TransactionalId(codec::text(id))]);
        self.on(Route::Coordinator(Coordinated::Transactions(id)), async |client| {
            let response = client.connection.call(&request, DESCRIBE_TRANSACTIONS_VERSION).await?;
            let described = client
                .connection
                .require(response.transaction_states.first(), "transactional id")?;
            ClientError::check(described.error_code, None, || format!("transactional id {id}"))?;
            Ok(description(described))
        })
        .await
    }

    /// Lists the active producers of a partition, sorted by producer id.
    pub async fn describe_producers(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<Vec<ActiveProducer>, ClientError> {
        let requested = TopicRequest::default()
            .with_name(topic_name(topic))
            .with_partition_indexes(vec![partition.get()]);
        let request = DescribeProducersRequest::default().with_topics(vec![requested]);
        self.on(Route::Leader(topic, partition), async |client| {
            let response = client.connection.call(&request, DESCRIBE_PRODUCERS_VERSION).await?;
            let found = response.topics.first().and_then(|topic| topic.partitions.first());
            let described = client.connection.require(found, "partition")?;
            let message = described.error_message.as_deref();
            ClientError::check(described.error_code, message, || format!("{topic}-{partition}"))?;
            Ok(active_producers(described))
        })
        .await
    }

    /// Writes a transaction marker to one partition, bypassing the coordinator.
    pub async fn write_marker(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        marker: &TransactionMarker,
    ) -> Result<(), ClientError> {
        let written = WritableTxnMarkerTopic::default()
            .with_name(topic_name(topic))
            .with_partition_indexes(vec![partition.get()]);
        let written = WritableTxnMarker::default()
            .with_producer_id(marker.producer.id.get().into())
            .with_producer_epoch(marker.producer.epoch.get())
            .with_transaction_result(marker.outcome == TransactionResult::Commit)
            .with_topics(vec![written])
            .with_coordinator_epoch(marker.coordinator_epoch);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![written]);
        self.on(Route::Leader(topic, partition), async |client| {
            let response = client.connection.call(&request, WRITE_TXN_MARKERS_VERSION).await?;
            let topics = response.markers.first().and_then(|marker| marker.topics.first());
            let result = client
                .connection
                .require(topics.and_then(|topic| topic.partitions.first()), "partition")?;
            ClientError::check(result.error_code, None, || format!("{topic}-{partition}"))
        })
        .await
    }
}

impl Client {
    async fn list_transactions(
        &mut self,
        filter: &TransactionFilter,
    ) -> Result<Vec<ListedTransaction>, ClientError> {
        let version = self
            .connection
            .negotiate_version::<ListTransactionsRequest>(LIST_TRANSACTIONS_VERSION)?;
        if version < DURATION_FROM && filter.longer_than_ms.is_some() {
            return Err(ClientError::Unsupported { api: "ListTransactions with a duration" });
        }
        if version < PATTERN_FROM && filter.pattern.is_some() {
            return Err(ClientError::Unsupported { api: "ListTransactions with a pattern" });
        }
        let request = ListTransactionsRequest::default()
            .with_state_filters(filter.states.iter().map(|state| codec::text(state)).collect())
            .with_producer_id_filters(filter.producers.iter().map(|id| id.get().into()).collect())
            .with_duration_filter(filter.longer_than_ms.unwrap_or(-1))
            .with_transactional_id_pattern(filter.pattern.as_deref().map(codec::text));
        let response = self.connection.call(&request, version).await?;
        ClientError::check(response.error_code, None, || "listing transactions".to_owned())?;
        let listed = response.transaction_states.iter().map(|listed| ListedTransaction {
            id: listed.transactional_id.to_string(),
            producer: ProducerId::new(listed.producer_id.0),
            state: listed.transaction_state.to_string(),
        });
        Ok(listed.collect())
    }
}

fn description(described: &Described) -> TransactionDescription {
    let partitions = described.topics.iter().flat_map(|topic| {
        let indexes = topic.partitions.iter().copied();
        indexes.map(|index| (topic.topic.to_string(), PartitionIndex::new(index)))
    });
    let mut partitions: Vec<_> = partitions.collect();
    partitions.sort();
    let start = described.transaction_start_time_ms;
    TransactionDescription {
        id: described.transactional_id.to_string(),
        state: described.transaction_state.to_string(),
        producer: ProducerIdAndEpoch {
            id: ProducerId::new(described.producer_id.0),
            epoch: ProducerEpoch::new(described.producer_epoch),
        },
        timeout_ms: described.transaction_timeout_ms,
        start: (start >= 0).then(|| Timestamp::new(start)),
        partitions,
    }
}

fn active_producers(described: &PartitionResponse) -> Vec<ActiveProducer> {
    let mut producers: Vec<_> = described.active_producers.iter().map(active_producer).collect();
    producers.sort_by_key(|active| active.producer.id);
    producers
}

fn active_producer(state: &ProducerState) -> ActiveProducer {
    // This response encodes the epoch in 32 bits; everywhere else it has 16.
    let epoch = i16::try_from(state.producer_epoch).map_or(ProducerEpoch::NONE, ProducerEpoch::new);
    let start = state.current_txn_start_offset;
    ActiveProducer {
        producer: ProducerIdAndEpoch { id: ProducerId::new(state.producer_id.0), epoch },
        last_sequence: state.last_sequence,
        last_timestamp: Timestamp::new(state.last_timestamp),
        coordinator_epoch: state.coordinator_epoch,
        transaction_start: (start >= 0).then(|| Offset::new(start)),
    }
}
