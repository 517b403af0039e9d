//! Replays the requests that real clients sent to Kafka. Each must get a response that decodes in
//! the requested version.

use std::collections::BTreeSet;

use highwater_kafka::api_table::{APIS, Api};
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::protocol::Decodable;

use crate::broker::TestBroker;
use crate::captures::{self, Capture};
use crate::messages;
use crate::peer::{Peer, body_of};

const PRODUCE: i16 = 0;

/// Whether this is a Produce request with acks=0, which gets no response.
fn is_silent(capture: &Capture, api: &Api) -> bool {
    let client_id_len = i16::from_be_bytes([capture.request[8], capture.request[9]]) as usize;
    let head = 10 + client_id_len + usize::from(api.is_flexible(capture.version));
    let mut body = capture.request.slice(head..);
    capture.key == PRODUCE
        && ProduceRequest::decode(&mut body, capture.version).expect("decodes").acks == 0
}

#[tokio::test(flavor = "multi_thread")]
async fn every_captured_request_gets_a_decodable_response() {
    let broker = TestBroker::start().await;
    let mut covered = BTreeSet::new();
    for capture in captures::all() {
        let Some(api) = Api::find(capture.key) else { continue };
        if !api.versions.contains(&capture.version) || is_silent(&capture, api) {
            continue;
        }
        let what = format!("{} v{} of {}", api.name, capture.version, capture.client);
        let mut peer = Peer::connect(broker.address).await;
        peer.send_frame(&capture.request).await;
        let response = peer.frame().await.unwrap_or_else(|| panic!("{what}: closed"));
        let id = i32::from_be_bytes(*capture.request[4..].first_chunk().expect("an id"));
        let body = body_of(api, capture.version, id, &response);
        let decoded = messages::response(capture.key, capture.version, body).expect(&what);
        assert_eq!(decoded.rest, 0, "{what}: {}", decoded.text);
        covered.insert(capture.key);
    }
    let unseen: Vec<_> =
        APIS.iter().filter(|api| !covered.contains(&api.key)).map(|api| api.name).collect();
    // No captured client sends these.
    let broker_apis = ["OffsetForLeaderEpoch", "WriteTxnMarkers", "AlterReplicaLogDirs"];
    let controller_apis = ["AddRaftVoter", "RemoveRaftVoter", "UnregisterController"];
    let token_apis = ["RenewDelegationToken", "ExpireDelegationToken", "DescribeDelegationToken"];
    // `streams_groups::kafka` replays the streams group APIs.
    let unseen: Vec<_> = unseen.into_iter().filter(|api| !api.starts_with("Streams")).collect();
    let telemetry_apis = ["GetTelemetrySubscriptions", "PushTelemetry"];
    assert_eq!(unseen, [&broker_apis[..], &token_apis, &telemetry_apis, &controller_apis].concat());
    broker.stop().await;
}
