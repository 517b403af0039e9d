//! Replays the requests that group members sent to Kafka. The responses must match Kafka's byte for
//! byte.
//!
//! A client's captures are sorted by API, so they are reordered to follow a member's lifecycle:
//! join, sync, fetch offsets, heartbeat, commit, fetch offsets again, leave. Kafka's member ids and
//! topic ids are translated to those generated here, and so is the coordinator's port.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_kafka::api_table::Api;
use kafka_protocol::messages::{JoinGroupResponse, MetadataResponse, OffsetFetchResponse};
use kafka_protocol::protocol::Decodable;

use crate::calls::Session;
use crate::captures::{self, Capture};
use crate::id_mapping::IdMapping;
use crate::peer::Peer;

const METADATA: i16 = 3;
const OFFSET_FETCH: i16 = 9;
const FIND_COORDINATOR: i16 = 10;
const JOIN_GROUP: i16 = 11;
const LIST_GROUPS: i16 = 16;

/// Selects OffsetCommit (8) to DescribeGroups (15). ListGroups would include the groups of other
/// clients, and only sarama's first commits were captured.
fn is_compared(capture: &Capture) -> bool {
    let api = Api::find(capture.key);
    (8..LIST_GROUPS).contains(&capture.key)
        && api.is_some_and(|api| api.versions.contains(&capture.version))
        && !(capture.key == OFFSET_FETCH
            && capture.client == "sarama"
            && returns_an_offset(capture))
}

/// The position of a request in a member's lifecycle.
fn order(capture: &Capture) -> usize {
    const LIFECYCLE: [i16; 8] = [10, 11, 14, 9, 12, 8, 13, 15];
    if capture.key == OFFSET_FETCH && returns_an_offset(capture) {
        return LIFECYCLE.len();
    }
    LIFECYCLE.iter().position(|key| *key == capture.key).expect("a request of a member")
}

fn returns_an_offset(capture: &Capture) -> bool {
    let mut body = body(capture, capture.response.as_ref().expect("a response"));
    let response = OffsetFetchResponse::decode(&mut body, capture.version).expect("decodes");
    let alone = response.topics.iter().flat_map(|topic| &topic.partitions);
    let groups = response.groups.iter().flat_map(|group| &group.topics);
    let several = groups.flat_map(|topic| &topic.partitions);
    alone.map(|p| p.committed_offset).chain(several.map(|p| p.committed_offset)).any(|o| o >= 0)
}

/// Strips the header from a response frame.
fn body(capture: &Capture, frame: &Bytes) -> Bytes {
    let api = Api::find(capture.key).expect("a supported API");
    frame.slice(4 + usize::from(api.has_tagged_response_header(capture.version))..)
}

/// Returns the names and ids of the topics in the client's Metadata responses.
fn topics(captures: &[Capture]) -> Vec<(String, [u8; 16])> {
    let mut topics = Vec::new();
    for capture in captures.iter().filter(|c| c.key == METADATA) {
        let Some(response) = &capture.response else { continue };
        let mut body = body(capture, response);
        let metadata = MetadataResponse::decode(&mut body, capture.version).expect("decodes");
        for topic in metadata.topics.iter().filter(|topic| topic.error_code == 0) {
            let name = topic.name.as_ref().map(|name| name.to_string()).expect("a name");
            match topics.iter_mut().find(|(known, _): &&mut (String, _)| *known == name) {
                Some((_, id)) if *id == [0; 16] => *id = topic.topic_id.into_bytes(),
                Some(_) => {}
                None => topics.push((name, topic.topic_id.into_bytes())),
            }
        }
    }
    topics
}

async fn replay(captures: &[Capture]) -> BTreeSet<(i16, i16)> {
    let mut session = Session::start().await;
    let mut translation = IdMapping::default();
    for (name, id) in topics(captures) {
        if !name.starts_with("__") {
            translation.add(&id, &session.create(&name, 4, &[]).await);
        }
    }
    let port = i32::from(session.broker.address.port()).to_be_bytes();
    let mut compared = BTreeSet::new();
    let mut requests: Vec<_> = captures.iter().filter(|capture| is_compared(capture)).collect();
    requests.sort_by_key(|capture| order(capture));
    for capture in requests {
        let what = format!("{} v{} of {}", capture.key, capture.version, capture.client);
        let mut peer = Peer::connect(session.broker.address).await;
        peer.send_frame(&translation.to_ours(&capture.request)).await;
        let response = peer.frame().await.unwrap_or_else(|| panic!("{what}: closed"));
        let theirs = capture.response.clone().expect("a response");
        match capture.key {
            FIND_COORDINATOR => {
                let at = theirs.windows(4).position(|four| four == KAFKA_PORT).expect("a port");
                assert_eq!(response[at..at + 4], port, "{what}");
                let theirs = [&theirs[..at], &port[..], &theirs[at + 4..]].concat();
                assert_eq!(response, theirs, "{what}");
            }
            JOIN_GROUP => learn_member_id(&mut translation, capture, &theirs, &response),
            _ => {}
        }
        if capture.key != FIND_COORDINATOR {
            assert_eq!(response, translation.to_ours(&theirs), "{what}");
        }
        compared.insert((capture.key, capture.version));
    }
    session.broker.stop().await;
    compared
}

const KAFKA_PORT: [u8; 4] = 19_392_i32.to_be_bytes();

/// Maps the member id that Kafka assigned to the one assigned here.
fn learn_member_id(translation: &mut IdMapping, capture: &Capture, theirs: &Bytes, ours: &Bytes) {
    let id = |frame: &Bytes| {
        let mut body = body(capture, frame);
        let response = JoinGroupResponse::decode(&mut body, capture.version).expect("decodes");
        response.member_id
    };
    translation.add(id(theirs).as_bytes(), id(ours).as_bytes());
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_to_group_members_match_kafka() {
    let mut compared = BTreeSet::new();
    // The other clients joined several groups, or one group repeatedly, and were only partly
    // captured.
    for client in
        ["aiokafka", "franz-go", "kafkajs", "platformatic-kafka", "sarama", "segmentio-kafka-go"]
    {
        let captures: Vec<_> =
            captures::all().into_iter().filter(|capture| capture.client == client).collect();
        compared.extend(replay(&captures).await);
    }
    assert!(compared.len() > 30, "{compared:?}");
}
