//! Requests that name a topic with an empty partition list. For most APIs, Kafka omits such a topic
//! from the response if it exists.

use kafka_protocol::messages::delete_records_request::DeleteRecordsTopic;
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::calls::{DELETE_RECORDS, Session};
use crate::pipelining::topic_name;
use crate::txn_markers::WRITE_TXN_MARKERS;

const TXN_OFFSET_COMMIT: i16 = 28;
const UNKNOWN_SERVER_ERROR: i16 = -1;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;

#[tokio::test(flavor = "multi_thread")]
async fn existing_topics_without_partitions_are_omitted_from_the_response() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let topic = DeleteRecordsTopic::default().with_name(topic_name("t"));
    let delete = DeleteRecordsRequest::default().with_topics(vec![topic]);
    let deleted: DeleteRecordsResponse = session.call(DELETE_RECORDS, 2, &delete).await;
    assert!(deleted.topics.is_empty());
    for (name, is_named) in [("t", false), ("missing", true)] {
        let topic = TxnOffsetCommitRequestTopic::default().with_name(topic_name(name));
        let commit = TxnOffsetCommitRequest::default()
            .with_group_id(StrBytes::from_static_str("g").into())
            .with_topics(vec![topic]);
        let response: TxnOffsetCommitResponse = session.call(TXN_OFFSET_COMMIT, 3, &commit).await;
        assert_eq!(!response.topics.is_empty(), is_named, "{name}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn markers_need_partitions_and_a_valid_producer_id() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let marker = |producer: i64, partitions: Vec<i32>| {
        let topic = WritableTxnMarkerTopic::default()
            .with_name(topic_name("t"))
            .with_partition_indexes(partitions);
        WritableTxnMarker::default().with_producer_id(producer.into()).with_topics(vec![topic])
    };
    let request = WriteTxnMarkersRequest::default()
        .with_markers(vec![marker(5, vec![]), marker(-1, vec![0, 1])]);
    let response: WriteTxnMarkersResponse = session.call(WRITE_TXN_MARKERS, 1, &request).await;
    assert_eq!(response.markers.len(), 1, "the marker without partitions is omitted");
    let codes =
        Vec::from_iter(response.markers[0].topics[0].partitions.iter().map(|p| p.error_code));
    assert_eq!(codes, [UNKNOWN_SERVER_ERROR, UNKNOWN_TOPIC_OR_PARTITION]);
    session.broker.stop().await;
}
