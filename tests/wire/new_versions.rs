//! Replays requests recorded against Apache Kafka 4.4.0 (`tests/golden/versions/Capture.java`) in
//! versions that are new or that few clients use. The responses must match.

use bytes::Bytes;
use kafka_protocol::messages::{
    CreateTopicsResponse, DeleteGroupsResponse, DescribeClusterResponse, DescribeLogDirsResponse,
    FindCoordinatorResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::broker::TestBroker;
use crate::deduplication::deduplicate;
use crate::id_mapping::IdMapping;
use crate::messages;
use crate::peer::{Peer, api};
use crate::recording::{self, Step, assert_no_step_differs, decoded, difference};

const STEPS: &[u8] = include_bytes!("../golden/versions/steps.jsonl.gz");

const FIND_COORDINATOR: i16 = 10;
const API_VERSIONS: i16 = 18;
const CREATE_TOPICS: i16 = 19;
const DESCRIBE_LOG_DIRS: i16 = 35;
const DELETE_GROUPS: i16 = 42;
const DESCRIBE_CLUSTER: i16 = 60;
const CONSUMER_GROUP_HEARTBEAT: i16 = 68;

#[tokio::test(flavor = "multi_thread")]
async fn responses_in_new_versions_match_kafka() {
    let broker = TestBroker::start_with_flags(&[("node.id", "0")]).await;
    let mut peer = Peer::connect(broker.address).await;
    let mut ids = IdMapping::default();
    let mut compared = 0;
    let mut differences = Vec::new();
    for step in recording::steps(STEPS) {
        let api = api(step.key);
        let response = peer.round_trip(api, step.version, &ids.to_ours(&step.request)).await;
        let response = response.unwrap_or_else(|| panic!("{}: closed", step.name));
        learn_ids(&mut ids, &step, &response);
        let theirs = deduplicate(step.key, step.version, ids.to_ours(step.kafka_response()));
        let theirs = comparable(&step, theirs);
        let ours = comparable(&step, response);
        compared += usize::from(ours.is_some());
        if theirs != ours {
            let text = Option::unwrap_or_default;
            differences.push(difference(&step, &text(theirs), &text(ours)));
        }
    }
    broker.stop().await;
    assert!(compared > 60, "the recording is complete: {compared}");
    assert_no_step_differs(&differences);
}

/// Maps Kafka's cluster id and topic id to ours.
fn learn_ids(ids: &mut IdMapping, step: &Step, ours: &Bytes) {
    let theirs = step.kafka_response();
    match step.key {
        DESCRIBE_CLUSTER => {
            let id = |body| decoded::<DescribeClusterResponse>(2, body).cluster_id;
            ids.add(id(theirs).as_bytes(), id(ours).as_bytes());
        }
        CREATE_TOPICS => {
            let id = |body| decoded::<CreateTopicsResponse>(7, body).topics[0].topic_id;
            ids.add(id(theirs).as_bytes(), id(ours).as_bytes());
        }
        _ => {}
    }
}

/// Formats a response without the parts that may differ: addresses, the lists of APIs and features,
/// and the order of groups (hash table order in Kafka). Returns `None` for setup steps.
fn comparable(step: &Step, body: Bytes) -> Option<String> {
    let setting_up = [CREATE_TOPICS, DESCRIBE_CLUSTER, CONSUMER_GROUP_HEARTBEAT];
    if setting_up.contains(&step.key) || step.name.starts_with("make ") {
        return None;
    }
    match step.key {
        API_VERSIONS if body.starts_with(&[0, 0]) => Some("versions".to_owned()),
        FIND_COORDINATOR => Some(format!("{:#?}", coordinators(step.version, &body))),
        DELETE_GROUPS => {
            let mut deleted: DeleteGroupsResponse = decoded(step.version, &body);
            deleted.results.sort_by_key(|result| result.group_id.clone());
            Some(format!("{deleted:#?}"))
        }
        DESCRIBE_LOG_DIRS => {
            let mut described: DescribeLogDirsResponse = decoded(step.version, &body);
            for dir in &mut described.results {
                dir.log_dir = StrBytes::default();
                // These depend on the disk.
                assert!(dir.total_bytes >= dir.usable_bytes && dir.usable_bytes > 0);
                dir.total_bytes = 0;
                dir.usable_bytes = 0;
            }
            Some(format!("{described:#?}"))
        }
        _ => Some(text_of(step, body)),
    }
}

fn text_of(step: &Step, body: Bytes) -> String {
    let decoded = messages::response(step.key, step.version, body.clone()).expect(&step.name);
    assert_eq!((decoded.rest, &decoded.encoded), (0, &body), "{}", step.name);
    decoded.text
}

fn coordinators(version: i16, body: &Bytes) -> FindCoordinatorResponse {
    let mut response: FindCoordinatorResponse = decoded(version, body);
    for coordinator in response.coordinators.iter_mut().filter(|found| found.port > 0) {
        coordinator.host = StrBytes::default();
        coordinator.port = 0;
    }
    response
}
