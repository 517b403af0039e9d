//! Replays invalid group requests recorded against Apache Kafka 4.4.0
//! (`tests/golden/refusals/Capture.java`). The responses and the resulting group state must match
//! field by field.
//!
//! The recording covers out-of-range fields and member ids that are foreign, expired or unknown, in
//! every state of both group protocols. It also has members that use the other protocol's APIs, and
//! malformed subscriptions.

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use crate::broker::TestBroker;
use crate::deduplication::deduplicate;
use crate::id_mapping::IdMapping;
use crate::peer::{Peer, api, request};
use crate::recording::{self, Step, assert_no_step_differs, decoded, difference};

const STEPS: &[u8] = include_bytes!("../golden/refusals/steps.jsonl.gz");

/// The settings of the recorded Kafka that are visible in its responses.
const SETTINGS: [(&str, &str); 6] = [
    ("node.id", "0"),
    ("auto.create.topics.enable", "false"),
    ("offsets.topic.num.partitions", "1"),
    ("group.consumer.min.assignment.interval.ms", "0"),
    ("group.consumer.assignment.interval.ms", "0"),
    // Not a Kafka setting: it spares the replay 6,000 syncs.
    ("highwater.durability", "os"),
];

/// Steps that differ deliberately. Kafka creates a group on the first JoinGroup and keeps it,
/// empty, even if it rejects the request. Highwater does not create the group.
const REJECTED_JOIN_STEPS: [&str; 2] =
    ["a join that was refused leaves no group", "groups of joins that were refused"];

const CORRELATION_ID: i32 = 0x0707_0707;

const CONSUMER_GROUP_HEARTBEAT: i16 = 68;
const UNKNOWN_MEMBER_ID: i16 = 25;
const GROUP_ID_NOT_FOUND: i16 = 69;

/// How a step is executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    /// Send the request and wait for the response.
    Call,
    /// Send the request on a new connection without waiting for the response.
    Send,
    /// Repeat the request until it gets the recorded response.
    Until,
}

fn event(step: &Step) -> Event {
    match step.line["event"].as_str() {
        Some("ask") => Event::Call,
        Some("send") => Event::Send,
        Some("until") => Event::Until,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_to_invalid_group_requests_match_kafka() {
    // The clock stands still, so no session expires however long the replay takes.
    let (broker, _clock) = TestBroker::start_on_manual_clock(&SETTINGS).await;
    let mut peer = Peer::connect(broker.address).await;
    let mut waiting = Vec::new();
    let mut ids = IdMapping::default();
    let mut differences = Vec::new();
    let steps = recording::steps(STEPS);
    assert!(steps.len() > 6_000, "the recording is complete");
    let is_supported = |step: &&Step| api(step.key).versions.contains(&step.version);
    for step in steps.iter().filter(is_supported) {
        let body = ids.to_ours(&step.request);
        let api = api(step.key);
        let event = event(step);
        if event == Event::Send {
            let mut other = Peer::connect(broker.address).await;
            other.send_frame(&request(api, step.version, CORRELATION_ID, &body)).await;
            waiting.push(other);
            continue;
        }
        let theirs = step.kafka_response();
        let ours = loop {
            let response = peer.round_trip(api, step.version, &body).await;
            let response = response.unwrap_or_else(|| panic!("{}: closed", step.name));
            if event == Event::Call || response == ids.to_ours(theirs) {
                break response;
            }
        };
        learn_ids(&mut ids, step, &ours);
        if REJECTED_JOIN_STEPS.contains(&step.name.as_str()) {
            assert_eq!(first_error(step, &ours), GROUP_ID_NOT_FOUND, "{}", step.name);
            continue;
        }
        if finds_a_classic_group(step, theirs) {
            assert_eq!(first_error(step, &ours), UNKNOWN_MEMBER_ID, "{}", step.name);
            continue;
        }
        let theirs = deduplicate(step.key, step.version, ids.to_ours(theirs));
        let theirs = comparable(step.key, step.version, theirs);
        let ours = comparable(step.key, step.version, ours);
        if theirs != ours {
            differences.push(difference(step, &theirs, &ours));
        }
    }
    broker.stop().await;
    assert_no_step_differs(&differences);
}

/// Maps the topic ids and broker-generated member ids in Kafka's response to ours.
fn learn_ids(ids: &mut IdMapping, step: &Step, ours: &Bytes) {
    for (theirs, ours) in
        generated_ids(step, step.kafka_response()).iter().zip(generated_ids(step, ours))
    {
        if !theirs.is_empty() && !ours.is_empty() {
            ids.add(theirs, &ours);
        }
    }
}

fn generated_ids(step: &Step, response: &Bytes) -> Vec<Vec<u8>> {
    match step.key {
        11 => {
            vec![decoded::<JoinGroupResponse>(step.version, response).member_id.as_bytes().to_vec()]
        }
        19 => {
            let created: CreateTopicsResponse = decoded(step.version, response);
            created.topics.iter().map(|topic| topic.topic_id.as_bytes().to_vec()).collect()
        }
        68 => {
            let joined: ConsumerGroupHeartbeatResponse = decoded(step.version, response);
            joined.member_id.iter().map(|id| id.as_bytes().to_vec()).collect()
        }
        _ => Vec::new(),
    }
}

/// Formats a response without the parts that may differ: the order of unordered elements, and error
/// message texts.
fn comparable(key: i16, version: i16, body: Bytes) -> String {
    match key {
        8 => format!("{:#?}", committed(decoded(version, &body))),
        9 => format!("{:#?}", fetched(decoded(version, &body))),
        10 => format!("{:#?}", coordinators(decoded(version, &body))),
        11 => format!("{:#?}", decoded::<JoinGroupResponse>(version, &body)),
        12 => format!("{:#?}", decoded::<HeartbeatResponse>(version, &body)),
        13 => format!("{:#?}", decoded::<LeaveGroupResponse>(version, &body)),
        14 => format!("{:#?}", decoded::<SyncGroupResponse>(version, &body)),
        15 => format!("{:#?}", described(decoded(version, &body))),
        16 => format!("{:#?}", listed(decoded(version, &body))),
        19 => format!("{:#?}", created(decoded(version, &body))),
        32 => format!("{:#?}", configs(decoded(version, &body))),
        42 => format!("{:#?}", deleted(decoded(version, &body))),
        44 => format!("{:#?}", decoded::<IncrementalAlterConfigsResponse>(version, &body)),
        47 => format!("{:#?}", offsets_deleted(decoded(version, &body))),
        68 => format!("{:#?}", heartbeat(decoded(version, &body))),
        69 => format!("{:#?}", described_consumers(decoded(version, &body))),
        other => panic!("API {other} is not recorded"),
    }
}

fn created(mut response: CreateTopicsResponse) -> CreateTopicsResponse {
    response.topics.iter_mut().for_each(|topic| topic.configs = None);
    response
}

fn coordinators(mut response: FindCoordinatorResponse) -> FindCoordinatorResponse {
    response.port = response.port.signum();
    response.error_message = response.error_message.map(|_| placeholder_text());
    for found in &mut response.coordinators {
        found.port = found.port.signum();
        found.error_message = found.error_message.take().map(|_| placeholder_text());
    }
    response
}

fn committed(mut response: OffsetCommitResponse) -> OffsetCommitResponse {
    response.topics.sort_by_key(|topic| (topic.name.clone(), topic.topic_id));
    for topic in &mut response.topics {
        topic.partitions.sort_by_key(|p| (p.partition_index, p.error_code));
    }
    response
}

fn offsets_deleted(mut response: OffsetDeleteResponse) -> OffsetDeleteResponse {
    response.topics.sort_by_key(|topic| topic.name.clone());
    response
        .topics
        .iter_mut()
        .for_each(|topic| topic.partitions.sort_by_key(|p| p.partition_index));
    response
}

fn fetched(mut response: OffsetFetchResponse) -> OffsetFetchResponse {
    response.topics.sort_by_key(|topic| topic.name.clone());
    response
        .topics
        .iter_mut()
        .for_each(|topic| topic.partitions.sort_by_key(|p| p.partition_index));
    for group in &mut response.groups {
        group.topics.sort_by_key(|topic| (topic.name.clone(), topic.topic_id));
        group
            .topics
            .iter_mut()
            .for_each(|topic| topic.partitions.sort_by_key(|p| p.partition_index));
    }
    response
}

fn described(mut response: DescribeGroupsResponse) -> DescribeGroupsResponse {
    response.groups.iter_mut().for_each(|group| group.members.sort_by_key(|m| m.member_id.clone()));
    response
}

fn described_consumers(
    mut response: ConsumerGroupDescribeResponse,
) -> ConsumerGroupDescribeResponse {
    for group in &mut response.groups {
        group.members.sort_by_key(|member| member.member_id.clone());
        group.members.iter_mut().for_each(|member| member.subscribed_topic_names.sort());
    }
    response
}

fn listed(mut response: ListGroupsResponse) -> ListGroupsResponse {
    response.groups.sort_by_key(|group| group.group_id.clone());
    response
}

fn deleted(mut response: DeleteGroupsResponse) -> DeleteGroupsResponse {
    response.results.sort_by_key(|result| result.group_id.clone());
    response
}

fn configs(mut response: DescribeConfigsResponse) -> DescribeConfigsResponse {
    response
        .results
        .iter_mut()
        .for_each(|resource| resource.configs.sort_by_key(|c| c.name.clone()));
    response
}

/// Only the presence of an error message is compared.
fn heartbeat(mut response: ConsumerGroupHeartbeatResponse) -> ConsumerGroupHeartbeatResponse {
    response.error_message = response.error_message.map(|_| placeholder_text());
    response
}

/// Whether the step is a ConsumerGroupHeartbeat for a classic group. Kafka returns
/// GROUP_ID_NOT_FOUND, which is fatal for its own client. Highwater returns UNKNOWN_MEMBER_ID, so
/// that a former member rejoins. The `simple` groups only have offsets and never had members.
fn finds_a_classic_group(step: &Step, theirs: &Bytes) -> bool {
    if step.key != CONSUMER_GROUP_HEARTBEAT {
        return false;
    }
    let heartbeat_request: ConsumerGroupHeartbeatRequest = decoded(step.version, &step.request);
    let theirs: ConsumerGroupHeartbeatResponse = decoded(step.version, theirs);
    let is_classic = |text: StrBytes| text.ends_with("is not a consumer group.");
    heartbeat_request.member_epoch > 0
        && !heartbeat_request.group_id.starts_with("simple")
        && theirs.error_message.is_some_and(is_classic)
}

fn placeholder_text() -> StrBytes {
    StrBytes::from_static_str("words")
}

/// The error code of a response, or of its first group.
fn first_error(step: &Step, response: &Bytes) -> i16 {
    match step.key {
        15 => decoded::<DescribeGroupsResponse>(step.version, response).groups[0].error_code,
        42 => decoded::<DeleteGroupsResponse>(step.version, response).results[0].error_code,
        CONSUMER_GROUP_HEARTBEAT => {
            decoded::<ConsumerGroupHeartbeatResponse>(step.version, response).error_code
        }
        other => panic!("API {other} is not expected to differ"),
    }
}
