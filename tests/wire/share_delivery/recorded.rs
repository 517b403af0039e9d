//! Replays the requests of `tests/golden/share_delivery/capture.py`. Apart from the text of error
//! messages, the responses must be Kafka's.

use super::*;
use crate::recording::{self, assert_no_step_differs, decoded, difference};

const CREATE_TOPICS: i16 = 19;

#[tokio::test(flavor = "multi_thread")]
async fn responses_are_kafkas() {
    let flags = [("log.retention.ms", "-1"), ("highwater.defaults", "kafka")];
    let broker = TestBroker::start_with_flags(&flags).await;
    let mut peer = Peer::connect(broker.address).await;
    let mut topic_ids = [Uuid::max(); 2];
    let mut differences = Vec::new();
    for step in recording::steps(include_bytes!("../../golden/share_delivery/steps.jsonl.gz")) {
        let localized = |body: &Bytes| replace(body, topic_ids);
        let response =
            peer.round_trip(api(step.key), step.version, &localized(&step.request)).await;
        let responses = [localized(step.kafka_response()), response.expect("a response")];
        let [theirs, ours] = match step.key {
            SHARE_FETCH => responses.map(|body| describe_fetch(&body)),
            SHARE_ACKNOWLEDGE => responses.map(|body| describe_acknowledge(body, step.version)),
            CREATE_TOPICS => {
                let id = |body| decoded::<CreateTopicsResponse>(7, &body).topics[0].topic_id;
                topic_ids = responses.map(id);
                continue;
            }
            _ => continue,
        };
        // Kafka with an authorizer fails these whole requests with UNKNOWN_SERVER_ERROR.
        if step.name.ends_with("unknown topic") {
            assert!(ours.contains("error_code: 100,"), "{ours}");
        } else if theirs != ours {
            differences.push(difference(&step, &theirs, &ours));
        }
    }
    assert_no_step_differs(&differences);
    broker.stop().await;
}

fn replace(body: &[u8], [from, to]: [Uuid; 2]) -> Bytes {
    let mut body = body.to_vec();
    for at in 0..body.len() {
        if body[at..].starts_with(from.as_bytes()) {
            body[at..at + 16].copy_from_slice(to.as_bytes());
        }
    }
    body.into()
}

fn describe_fetch(body: &Bytes) -> String {
    let mut response: ShareFetchResponse = decoded(1, body);
    response.error_message = None;
    for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.error_message = None;
        partition.acknowledge_error_message = None;
    }
    format!("{response:#?}")
}

fn describe_acknowledge(body: Bytes, version: i16) -> String {
    let mut response: ShareAcknowledgeResponse = decoded(version, &body);
    response.error_message = None;
    for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.error_message = None;
    }
    format!("{response:#?}")
}
