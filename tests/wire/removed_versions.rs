//! The API versions that Kafka 4 removed, compared with a recording of Apache Kafka 3.9.1
//! (`tests/golden/removed-versions/capture.py`).

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use highwater_env::{Random, SeededRandom};
use highwater_kafka::api_table::{APIS, Api};
use kafka_protocol::messages::{ApiVersionsResponse, DescribeLogDirsResponse};

use crate::broker::TestBroker;
use crate::peer::{Peer, api};
use crate::recording::{self, Step, assert_no_step_differs, decoded, difference};
use crate::support::isolation::is_isolated;
use crate::synthetic;

const STEPS: &[u8] = include_bytes!("../golden/removed-versions/steps.jsonl.gz");

const FETCH: i16 = 1;
const OFFSET_COMMIT: i16 = 8;
const OFFSET_FETCH: i16 = 9;
const API_VERSIONS: i16 = 18;
const DESCRIBE_LOG_DIRS: i16 = 35;

async fn start() -> TestBroker {
    let settings = [("node.id", "0"), ("highwater.legacy.api.versions", "true")];
    TestBroker::start_with_flags(&settings).await
}

/// The removed versions of all APIs except Produce and Fetch.
fn removed_versions() -> impl Iterator<Item = (&'static Api, i16)> {
    let apis = APIS.iter().filter(|api| api.key > FETCH && !(76..=79).contains(&api.key));
    apis.flat_map(|api| (0..*api.versions.start()).map(move |version| (api, version)))
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_match_kafka_3_9() {
    let broker = start().await;
    let mut peer = Peer::connect(broker.address).await;
    let mut differences = Vec::new();
    for step in recording::steps(STEPS) {
        let ours = peer.round_trip(api(step.key), step.version, &step.request).await;
        let ours = comparable(&step, &ours.expect(&step.name));
        let theirs = comparable(&step, &expected(&step));
        if theirs != ours {
            differences.push(difference(&step, &theirs, &ours));
        }
    }
    broker.stop().await;
    assert_no_step_differs(&differences);
}

/// Kafka's response, except where Highwater differs on purpose.
fn expected(step: &Step) -> Bytes {
    let mut body = step.kafka_response().to_vec();
    let len = body.len();
    match step.name.as_str() {
        // Kafka 3.9 never sets is_default.
        "describe segment.ms" => body[len - 2] = 1,
        // Kafka compares the time with that of the empty file. Highwater returns offset 0.
        "1 offsets of an empty log: long ago" | "10 offsets of an empty log: long ago" => {
            body[len - 1] = 1;
            body.extend(0_i64.to_be_bytes());
        }
        _ => {}
    }
    body.into()
}

fn comparable(step: &Step, body: &Bytes) -> String {
    if step.key != DESCRIBE_LOG_DIRS {
        return format!("{body:?}");
    }
    // Version 1 has the same layout. The path differs.
    let response: DescribeLogDirsResponse = decoded(1, body);
    format!("{:#?}", response.results[0].topics)
}

/// Kafka 3.9 needs ZooKeeper for version 0, so the expected bytes are those of its version 1.
#[tokio::test(flavor = "multi_thread")]
async fn version_0_commits_and_fetches_the_offsets_of_the_group() {
    let steps = recording::steps(STEPS);
    let step = |name: &str| steps.iter().find(|step| step.name == name).expect(name);
    let broker = start().await;
    let mut peer = Peer::connect(broker.address).await;
    let create = step("create");
    peer.round_trip(api(create.key), create.version, &create.request).await.expect("created");
    let commit = b"\0\x05group\0\0\0\x01\0\x03old\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\x05\0\x04note";
    let committed = peer.round_trip(api(OFFSET_COMMIT), 0, commit).await;
    assert_eq!(committed, step("commit").response);
    let fetch = step("fetch the commit");
    assert_eq!(peer.round_trip(api(OFFSET_FETCH), 0, &fetch.request).await, fetch.response);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_api_but_fetch_is_advertised_from_version_0_and_old_fetches_are_refused() {
    let broker = start().await;
    let mut peer = Peer::connect(broker.address).await;
    let response = peer.round_trip(api(API_VERSIONS), 0, &[]).await.expect("a response");
    for listed in decoded::<ApiVersionsResponse>(0, &response).api_keys {
        let oldest = match listed.api_key {
            FETCH => 4,
            // The share group APIs, whose version 0 was a preview.
            76..=79 => 1,
            _ => 0,
        };
        assert_eq!(listed.min_version, oldest, "{listed:?}");
    }
    for (key, version) in [(0, 2), (FETCH, 3), (OFFSET_COMMIT, -1)] {
        let mut peer = Peer::connect(broker.address).await;
        assert_eq!(peer.round_trip(api(key), version, &[0; 64]).await, None);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_guard_and_the_translation_agree_on_every_layout() {
    let broker = start().await;
    for (api, version) in removed_versions() {
        let what = format!("{} v{version}", api.name);
        let body = synthetic::body(api, version);
        let call = async |body: &[u8]| {
            Peer::connect(broker.address).await.round_trip(api, version, body).await
        };
        assert!(call(&body).await.is_some(), "{what}");
        assert_eq!(call(&body[..body.len() - 1]).await, None, "{what}");
        for body in synthetic::bodies_with_a_huge_count(api, version) {
            assert_eq!(call(&body).await, None, "{what}");
        }
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mutated_requests_never_panic() {
    static HAS_PANICKED: AtomicBool = AtomicBool::new(false);
    if !is_isolated() {
        return;
    }
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        HAS_PANICKED.store(true, Ordering::Relaxed);
        report(panic);
    }));
    let broker = start().await;
    let random = SeededRandom::new(896);
    let below = |end: usize| random.next_u64() as usize % end;
    // Produce is left out, because it has no response with acks=0.
    for step in recording::steps(STEPS).into_iter().filter(|step| step.key > FETCH) {
        for _ in 0..10 {
            let mut body = step.request.to_vec();
            body[below(step.request.len())] = [0, 1, 0x80, 0xff][below(4)];
            Peer::connect(broker.address)
                .await
                .round_trip(api(step.key), step.version, &body)
                .await;
        }
    }
    assert!(!HAS_PANICKED.load(Ordering::Relaxed));
    broker.stop().await;
}
