//! Builds the individual requests of a transactional producer.

use bytes::Bytes;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{ProducerEpoch, ProducerId, Timestamp};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest, FindCoordinatorResponse,
    InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, TransactionalId,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use crate::calls::{INIT_PRODUCER_ID, Session, produce_request};
use crate::member::text;
use crate::pipelining::topic_name;
use crate::txn_markers::WRITE_TXN_MARKERS;

const FIND_COORDINATOR: i16 = 10;
pub(crate) const ADD_PARTITIONS_TO_TXN: i16 = 24;
pub(crate) const ADD_OFFSETS_TO_TXN: i16 = 25;
pub(crate) const END_TXN: i16 = 26;

/// The FindCoordinator key type for transactional ids.
const TRANSACTION: i8 = 1;

/// A producer's transactional id, producer id and epoch.
pub(crate) struct Producer {
    pub(crate) transactional_id: TransactionalId,
    pub(crate) id: i64,
    pub(crate) epoch: i16,
}

impl Producer {
    /// Finds the coordinator and sends InitProducerId, which fences earlier producers with this id.
    pub(crate) async fn init(session: &mut Session, name: &str, timeout_ms: i32) -> Self {
        let find = FindCoordinatorRequest::default()
            .with_key_type(TRANSACTION)
            .with_coordinator_keys(vec![text(name)]);
        let found: FindCoordinatorResponse = session.call(FIND_COORDINATOR, 4, &find).await;
        assert_eq!(found.coordinators[0].error_code, 0);
        let transactional_id = TransactionalId(text(name));
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(transactional_id.clone()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        let initialized: InitProducerIdResponse = session.call(INIT_PRODUCER_ID, 5, &init).await;
        assert_eq!(initialized.error_code, 0);
        Self { transactional_id, id: initialized.producer_id.0, epoch: initialized.producer_epoch }
    }

    /// Builds an AddPartitionsToTxn request for versions up to 3.
    pub(crate) fn add(&self, topic: &str, partition: i32) -> AddPartitionsToTxnRequest {
        let added = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![partition]);
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id.clone())
            .with_v3_and_below_producer_id(self.id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![added])
    }

    /// Builds a Produce request with one record per timestamp and the base sequence `sequence`.
    pub(crate) fn produce(
        &self,
        (topic, partition): (&str, i32),
        sequence: i32,
        times: &[Timestamp],
    ) -> ProduceRequest {
        let mut batch = BatchBuilder::new(BatchTemplate {
            transactional: true,
            producer_id: ProducerId::new(self.id),
            producer_epoch: ProducerEpoch::new(self.epoch),
            base_sequence: sequence,
            ..BatchTemplate::default()
        });
        times.iter().for_each(|time| batch.append(*time, None, Some(b"value")));
        let records = Bytes::from(batch.build().expect("memory"));
        produce_request(topic, partition, Some(records))
            .with_transactional_id(Some(self.transactional_id.clone()))
    }

    pub(crate) fn end(&self, is_commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.transactional_id.clone())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(is_commit)
    }
}

/// Writes a commit marker to partition 0 of `topic` and returns the error code.
pub(crate) async fn write_commit_marker(
    session: &mut Session,
    topic: &str,
    id: i64,
    epoch: i16,
    coordinator_epoch: i32,
) -> i16 {
    let written = WritableTxnMarkerTopic::default()
        .with_name(topic_name(topic))
        .with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(id.into())
        .with_producer_epoch(epoch)
        .with_transaction_result(true)
        .with_coordinator_epoch(coordinator_epoch)
        .with_topics(vec![written]);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    let response: WriteTxnMarkersResponse = session.call(WRITE_TXN_MARKERS, 1, &request).await;
    response.markers[0].topics[0].partitions[0].error_code
}
