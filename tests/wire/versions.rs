//! Every supported version of every API over a socket, and the handling of unsupported ones.

use bytes::Bytes;
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, ProduceRequest};
use kafka_protocol::protocol::{Decodable, StrBytes};

use crate::broker::TestBroker;
use crate::messages;
use crate::peer::{Peer, api, body_of, encoded, request};
use crate::synthetic::{self, versions};

const API_VERSIONS: i16 = 18;

#[tokio::test(flavor = "multi_thread")]
async fn every_version_of_every_api_gets_a_well_formed_response() {
    let broker = TestBroker::start().await;
    for (api, version) in versions() {
        let what = format!("{} v{version}", api.name);
        let body = match api.key {
            // An all-zero body would mean acks=0, which gets no response.
            0 => encoded(&ProduceRequest::default().with_acks(1), version).into(),
            _ => synthetic::empty(api, version),
        };
        let mut peer = Peer::connect(broker.address).await;
        let response =
            peer.round_trip(api, version, &body).await.unwrap_or_else(|| panic!("{what}: closed"));
        let decoded = messages::response(api.key, version, response.clone()).expect(&what);
        assert_eq!(decoded.rest, 0, "{what}: {}", decoded.text);
        assert_eq!(decoded.encoded, response, "{what}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_versions_close_the_connection() {
    let broker = TestBroker::start().await;
    for supported in highwater_kafka::api_table::APIS {
        for version in [supported.versions.start() - 1, supported.versions.end() + 1, i16::MAX, -2]
        {
            if supported.key == API_VERSIONS || supported.versions.contains(&version) {
                continue;
            }
            let mut peer = Peer::connect(broker.address).await;
            peer.send_frame(&request(supported, version, 1, &[0; 64])).await;
            peer.closed().await;
        }
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_api_keys_close_the_connection() {
    let broker = TestBroker::start().await;
    for key in [4_i16, 5, 6, 7, 52, 58, 1000, i16::MAX, -1, i16::MIN] {
        let mut peer = Peer::connect(broker.address).await;
        let head = [&key.to_be_bytes()[..], &[0, 0, 0, 0, 0, 1, 0xff, 0xff]].concat();
        peer.send_frame(&head).await;
        peer.closed().await;
    }
    broker.stop().await;
}

async fn call_api_versions(
    peer: &mut Peer,
    version: i16,
    name: &str,
    software: &str,
) -> ApiVersionsResponse {
    let mut versions_request = ApiVersionsRequest::default();
    if version >= 3 {
        versions_request = versions_request
            .with_client_software_name(StrBytes::from_string(name.to_owned()))
            .with_client_software_version(StrBytes::from_string(software.to_owned()));
    }
    let body =
        peer.round_trip(api(API_VERSIONS), version, &encoded(&versions_request, version)).await;
    decode(body.expect("a response"), version)
}

fn decode(mut body: Bytes, version: i16) -> ApiVersionsResponse {
    let response = ApiVersionsResponse::decode(&mut body, version).expect("decodes");
    assert!(body.is_empty());
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn advertised_versions_match_the_supported_ones_with_produce_from_0() {
    let broker = TestBroker::start().await;
    for version in 0..=4 {
        let mut peer = Peer::connect(broker.address).await;
        let response = call_api_versions(&mut peer, version, "test", "1.0").await;
        assert_eq!(response.error_code, 0);
        let listed: Vec<_> = response
            .api_keys
            .iter()
            .map(|api| (api.api_key, api.min_version, api.max_version))
            .collect();
        assert!(
            listed.contains(&(0, 0, 13)),
            "librdkafka before 2.11.1 needs Produce v0: {listed:?}"
        );
        // The telemetry APIs are advertised only while a subscription exists.
        let apis = highwater_kafka::api_table::APIS.iter();
        let supported = apis.filter(|api| !matches!(api.key, 71 | 72)).map(|api| {
            let first = if api.key == 0 { 0 } else { *api.versions.start() };
            (api.key, first, *api.versions.end())
        });
        assert_eq!(listed, supported.collect::<Vec<_>>());
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_api_versions_versions_get_a_version_0_response() {
    let broker = TestBroker::start().await;
    for version in [6, 99, i16::MAX, -1, i16::MIN] {
        let mut peer = Peer::connect(broker.address).await;
        peer.send_frame(&request(api(API_VERSIONS), version, 7, &[0xff; 20])).await;
        let response = peer.frame().await.expect("a response");
        let response = decode(body_of(api(API_VERSIONS), 0, 7, &response), 0);
        assert_eq!(response.error_code, 35, "v{version}");
        assert_eq!(response.api_keys.len(), 1);
        let own = &response.api_keys[0];
        assert_eq!((own.api_key, own.min_version, own.max_version), (API_VERSIONS, 0, 5));
        // The client retries with a supported version on the same connection.
        assert_eq!(call_api_versions(&mut peer, 4, "test", "1.0").await.error_code, 0);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn client_names_that_kafka_refuses_are_invalid_requests() {
    const INVALID_REQUEST: i16 = 42;
    let broker = TestBroker::start().await;
    for (name, software) in
        [("", "1.0"), ("test", ""), ("te st", "1.0"), ("-a", "1.0"), ("a", "1_0")]
    {
        let mut peer = Peer::connect(broker.address).await;
        let response = call_api_versions(&mut peer, 3, name, software).await;
        assert_eq!(response.error_code, INVALID_REQUEST, "{name:?} {software:?}");
        // Clients then retry with version 0 on the same connection.
        assert_eq!(call_api_versions(&mut peer, 0, "", "").await.error_code, 0);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn supported_and_finalized_features_are_reported_as_in_kafka() {
    let broker = TestBroker::start().await;
    for version in 3..=4 {
        let mut peer = Peer::connect(broker.address).await;
        let response = call_api_versions(&mut peer, version, "test", "1.0").await;
        let supported: Vec<_> = response
            .supported_features
            .iter()
            .map(|feature| (feature.name.as_str(), feature.min_version, feature.max_version))
            .collect();
        // Features with a minimum level of 0 are listed only from version 4.
        let all = [
            ("group.version", 0, 1),
            ("kraft.version", 0, 1),
            ("metadata.version", 7, 25),
            ("share.version", 0, 2),
            ("streams.version", 0, 1),
            ("transaction.version", 0, 2),
        ];
        let listed = if version >= 4 { &all[..] } else { &all[2..3] };
        assert_eq!(supported, listed, "v{version}");
        let finalized: Vec<_> = response
            .finalized_features
            .iter()
            .map(|feature| (feature.name.as_str(), feature.max_version_level))
            .collect();
        let expected = [
            ("group.version", 1),
            ("kraft.version", 1),
            ("metadata.version", 25),
            ("share.version", 2),
            ("streams.version", 1),
            ("transaction.version", 2),
        ];
        assert_eq!(finalized, expected, "v{version}");
        assert!(response.finalized_features_epoch >= 0, "clients ignore a negative epoch");
    }
    broker.stop().await;
}
