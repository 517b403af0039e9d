//! WriteTxnMarkers version 2, which carries the transaction version and which the generated codec
//! lacks.

use bytes::Bytes;
use highwater::kafka::codec::txn_markers::{self, TRANSACTION_VERSION_FROM, WritableMarker};
use highwater::kafka::wire::Writer;
use kafka_protocol::messages::WriteTxnMarkersResponse;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};

use crate::calls::Session;
use crate::lifted::WRITE_TXN_MARKERS;
use crate::messages::Decoded;
use crate::peer::api;
use crate::pipelining::topic_name;
use crate::recording::decoded;
use crate::records::batch;
use crate::topic_ids::re_encode;

/// Decodes a request that only the broker's own parser supports; `None` for other requests.
pub(crate) fn request(key: i16, version: i16, body: &Bytes) -> Option<Result<Decoded, String>> {
    let is_own = key == WRITE_TXN_MARKERS && version >= TRANSACTION_VERSION_FROM;
    is_own.then(|| {
        re_encode(body, |body| txn_markers::request(body, version), |markers| encode(markers))
    })
}

/// Encodes a request (Kafka's `WriteTxnMarkersRequest.json`).
fn encode(markers: &[WritableMarker]) -> Bytes {
    let mut out = Writer::new(64, true);
    let mut body = bytes::BytesMut::new();
    out.len(Some(markers.len()));
    for WritableMarker { marker, transaction_version } in markers {
        out.int64(marker.producer_id.0);
        out.int16(marker.producer_epoch);
        body.unsplit(out.split());
        body.extend_from_slice(&[u8::from(marker.transaction_result)]);
        out.len(Some(marker.topics.len()));
        for topic in &marker.topics {
            out.text(Some(&topic.name));
            out.len(Some(topic.partition_indexes.len()));
            topic.partition_indexes.iter().for_each(|index| out.int32(*index));
            out.tag_count(0);
        }
        out.int32(marker.coordinator_epoch);
        body.unsplit(out.split());
        body.extend_from_slice(&[*transaction_version]);
        out.tag_count(0);
    }
    out.tag_count(0);
    body.unsplit(out.split());
    body.freeze()
}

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
        let marker =
            WritableTxnMarker::default().with_producer_id(7.into()).with_topics(vec![topic]);
        let request =
            encode(&[WritableMarker { marker, transaction_version: version.cast_unsigned() }]);
        let response = session.peer.round_trip(api(WRITE_TXN_MARKERS), 2, &request).await.unwrap();
        let response: WriteTxnMarkersResponse = decoded(1, &response);
        let results = response.markers[0].topics[0].partitions.iter();
        let codes: Vec<_> = results.map(|result| result.error_code).collect();
        assert_eq!(codes, [code, UNKNOWN_TOPIC_OR_PARTITION], "version {version}");
    }
    let produced = session.produce("t", 0, batch(&[b"v"])).await;
    assert_eq!(produced.base_offset, 2, "two markers were written");
    session.broker.stop().await;
}
