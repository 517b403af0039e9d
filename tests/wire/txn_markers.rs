//! WriteTxnMarkers version 2, which carries the transaction version.

use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::calls::Session;
use crate::pipelining::topic_name;
use crate::records::batch;

pub(crate) const WRITE_TXN_MARKERS: i16 = 27;

/// The right results are those of Kafka's `ProducerAppendInfo.appendEndTxnMarker`.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_marker_of_the_unknown_transaction_version_is_rejected() {
    const UNKNOWN_SERVER_ERROR: i16 = -1;
    const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    for (version, code) in [(-1_i8, UNKNOWN_SERVER_ERROR), (-2, 0), (0, 0)] {
        let topic = WritableTxnMarkerTopic::default()
            .with_name(topic_name("t"))
            .with_partition_indexes(vec![0, 1]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(7.into())
            .with_topics(vec![topic])
            .with_transaction_version(version);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let response: WriteTxnMarkersResponse = session.call(WRITE_TXN_MARKERS, 2, &request).await;
        let results = response.markers[0].topics[0].partitions.iter();
        let codes: Vec<_> = results.map(|result| result.error_code).collect();
        assert_eq!(codes, [code, UNKNOWN_TOPIC_OR_PARTITION], "version {version}");
    }
    let produced = session.produce("t", 0, batch(&[b"v"])).await;
    assert_eq!(produced.base_offset, 2, "two markers were written");
    session.broker.stop().await;
}
