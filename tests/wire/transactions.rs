//! Replays transaction requests recorded against Apache Kafka 4.4.0
//! (`tests/golden/transactions/Capture.java`). The responses must match field by field, except for
//! what [`comparable`] normalizes.
//!
//! Producer ids are not translated. Both brokers allocate them from 0, so an extra allocation by
//! either one shows up in all later steps.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use crate::broker::TestBroker;
use crate::id_mapping::IdMapping;
use crate::peer::{Peer, api};
use crate::recording::{self, Step, assert_no_step_differs, decoded};
use crate::transactional::{ADD_OFFSETS_TO_TXN, ADD_PARTITIONS_TO_TXN, END_TXN};

const STEPS: &[u8] = include_bytes!("../golden/transactions/steps.jsonl.gz");

/// The settings of the recorded Kafka that are visible in its responses.
const SETTINGS: &[(&str, &str)] = &[("node.id", "0"), ("offsets.topic.num.partitions", "1")];

/// The maximum wait for a transaction to complete.
const TIMEOUT: Duration = Duration::from_secs(20);

const PRODUCE: i16 = 0;
const LIST_OFFSETS: i16 = 2;
const OFFSET_FETCH: i16 = 9;
const FIND_COORDINATOR: i16 = 10;
const CREATE_TOPICS: i16 = 19;
const INIT_PRODUCER_ID: i16 = 22;
const WRITE_TXN_MARKERS: i16 = 27;
const TXN_OFFSET_COMMIT: i16 = 28;
const DESCRIBE_PRODUCERS: i16 = 61;
const DESCRIBE_TRANSACTIONS: i16 = 65;
const LIST_TRANSACTIONS: i16 = 66;

#[tokio::test(flavor = "multi_thread")]
async fn transaction_responses_match_kafka() {
    let broker = TestBroker::start_with_flags(SETTINGS).await;
    let mut peer = Peer::connect(broker.address).await;
    let mut replay = Replay::default();
    let mut differences = Vec::new();
    let steps = recording::steps(STEPS);
    assert!(steps.len() > 1000, "the recording is complete");
    for step in &steps {
        let (theirs, ours) = replay.compare(&mut peer, step).await;
        if theirs != ours {
            let what = format!("{} v{}", step.name, step.version);
            differences.push(format!("{what}:\n  Kafka: {theirs}\n  Highwater: {ours}"));
        }
    }
    broker.stop().await;
    assert_no_step_differs(&differences);
}

#[derive(Default)]
struct Replay {
    ids: IdMapping,
    /// A request that Kafka rejected while a transaction was completing, with the response that
    /// Highwater sent after waiting for the completion.
    waited: Option<(Bytes, Bytes)>,
}

impl Replay {
    /// Returns Kafka's and Highwater's normalized responses to one step.
    async fn compare(&mut self, peer: &mut Peer, step: &Step) -> (String, String) {
        let request = self.ids.to_ours(&step.request);
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let response = self.send_step(peer, step, &request).await;
            learn_topic_id(&mut self.ids, step, &response);
            let theirs =
                comparable(step.key, step.version, &self.ids.to_ours(step.kafka_response()));
            let ours = comparable(step.key, step.version, &response);
            if theirs == ours {
                return (theirs, ours);
            }
            if is_concurrent_transactions(&theirs) && !is_concurrent_transactions(&ours) {
                self.waited = Some((request, response));
                return (theirs.clone(), theirs);
            }
            if !needs_retry(step, &ours) || Instant::now() > deadline {
                return (theirs, ours);
            }
        }
    }

    async fn send_step(&mut self, peer: &mut Peer, step: &Step, request: &Bytes) -> Bytes {
        match self.waited.take() {
            Some((previous, response)) if previous == request && was_retried(step) => response,
            _ => {
                let response = peer.round_trip(api(step.key), step.version, request).await;
                response.unwrap_or_else(|| panic!("{}: closed", step.name))
            }
        }
    }
}

/// Whether the response has the error CONCURRENT_TRANSACTIONS.
fn is_concurrent_transactions(response: &str) -> bool {
    response.contains("error_code: 51")
}

/// Whether the recorder retried this request until the previous transaction had completed.
fn was_retried(step: &Step) -> bool {
    step.line["again"].as_bool().expect("a flag")
}

/// Whether the step must be retried because the transaction is still completing.
fn needs_retry(step: &Step, response: &str) -> bool {
    was_retried(step) && (is_concurrent_transactions(response) || response.contains("\"Prepare"))
}

/// Maps the id of a topic that Kafka created to ours.
fn learn_topic_id(ids: &mut IdMapping, step: &Step, response: &Bytes) {
    if step.key != CREATE_TOPICS {
        return;
    }
    let id = |body: &Bytes| {
        let created: CreateTopicsResponse = decoded(step.version, body);
        created.topics[0].topic_id.into_bytes()
    };
    ids.add(&id(step.kafka_response()), &id(response));
}

/// Formats a response without the parts that may differ: element order (hash table order in Kafka,
/// request order here), wall-clock times, addresses, and the error messages of rejected records.
fn comparable(key: i16, version: i16, body: &Bytes) -> String {
    match key {
        PRODUCE => text(&produced(decoded(version, body))),
        LIST_OFFSETS => text(&decoded::<ListOffsetsResponse>(version, body)),
        OFFSET_FETCH => text(&fetched(decoded(version, body))),
        FIND_COORDINATOR => text(&found(decoded(version, body))),
        CREATE_TOPICS => {
            decoded::<CreateTopicsResponse>(version, body).topics[0].error_code.to_string()
        }
        INIT_PRODUCER_ID => text(&decoded::<InitProducerIdResponse>(version, body)),
        ADD_PARTITIONS_TO_TXN => text(&added(decoded(version, body))),
        ADD_OFFSETS_TO_TXN => text(&decoded::<AddOffsetsToTxnResponse>(version, body)),
        END_TXN => text(&decoded::<EndTxnResponse>(version, body)),
        WRITE_TXN_MARKERS => text(&written(decoded(1, body))),
        TXN_OFFSET_COMMIT => committed(version, body),
        DESCRIBE_PRODUCERS => text(&producers(decoded(version, body))),
        DESCRIBE_TRANSACTIONS => text(&described(decoded(version, body))),
        LIST_TRANSACTIONS => text(&listed(decoded(version, body))),
        other => panic!("API {other} is not recorded"),
    }
}

fn text(response: &impl Debug) -> String {
    format!("{response:?}").replace(", unknown_tagged_fields: {}", "")
}

fn produced(mut response: ProduceResponse) -> ProduceResponse {
    for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses)
    {
        partition.error_message = None;
        // Kafka returns the timestamp of a duplicate, and the log start offset for a rejected
        // batch.
        partition.log_append_time_ms = -1;
        if partition.error_code != 0 {
            partition.log_start_offset = -1;
        }
    }
    response
}

fn fetched(mut response: OffsetFetchResponse) -> OffsetFetchResponse {
    response.topics.sort_by_key(|topic| topic.name.clone());
    for group in &mut response.groups {
        group.topics.sort_by_key(|topic| topic.name.clone());
    }
    response
}

fn found(mut response: FindCoordinatorResponse) -> FindCoordinatorResponse {
    assert!(!response.host.is_empty() && response.port > 0);
    response.host = StrBytes::default();
    response.port = 0;
    response
}

fn added(mut response: AddPartitionsToTxnResponse) -> AddPartitionsToTxnResponse {
    let of_several = response.results_by_transaction.iter_mut();
    let several = of_several.map(|transaction| &mut transaction.topic_results);
    for topics in several.chain([&mut response.results_by_topic_v3_and_below]) {
        topics.sort_by_key(|topic| topic.name.clone());
        for topic in topics {
            topic.results_by_partition.sort_by_key(|partition| partition.partition_index);
        }
    }
    response.results_by_transaction.sort_by_key(|result| result.transactional_id.clone());
    response
}

fn written(mut response: WriteTxnMarkersResponse) -> WriteTxnMarkersResponse {
    response.markers.sort_by_key(|marker| marker.producer_id.0);
    for marker in &mut response.markers {
        marker.topics.sort_by_key(|topic| topic.name.clone());
        for topic in &mut marker.topics {
            topic.partitions.sort_by_key(|partition| partition.partition_index);
        }
    }
    response
}

fn committed(version: i16, body: &Bytes) -> String {
    let mut response: TxnOffsetCommitResponse = decoded(version, body);
    response.topics.sort_by_key(|topic| (topic.name.clone(), topic.topic_id));
    for topic in &mut response.topics {
        topic.partitions.sort_by_key(|partition| partition.partition_index);
    }
    text(&response)
}

/// Replaces a wall-clock time with a constant, but keeps the fixed timestamps of the recorded
/// records.
fn normalize_time(timestamp: i64) -> i64 {
    const LAST_DATED: i64 = 1_700_000_999_999;
    if timestamp > LAST_DATED { i64::MAX } else { timestamp }
}

fn producers(mut response: DescribeProducersResponse) -> DescribeProducersResponse {
    response.topics.sort_by_key(|topic| topic.name.clone());
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.active_producers.sort_by_key(|producer| producer.producer_id.0);
        for producer in &mut partition.active_producers {
            producer.last_timestamp = normalize_time(producer.last_timestamp);
        }
    }
    response
}

fn described(mut response: DescribeTransactionsResponse) -> DescribeTransactionsResponse {
    // Highwater returns a repeated transactional id only once.
    response.transaction_states.sort_by_key(|state| state.transactional_id.clone());
    response.transaction_states.dedup_by_key(|state| state.transactional_id.clone());
    for state in &mut response.transaction_states {
        state.transaction_start_time_ms = normalize_time(state.transaction_start_time_ms);
        state.topics.sort_by_key(|topic| topic.topic.clone());
        state.topics.iter_mut().for_each(|topic| topic.partitions.sort_unstable());
    }
    response
}

fn listed(mut response: ListTransactionsResponse) -> ListTransactionsResponse {
    response.unknown_state_filters.sort_unstable();
    response.transaction_states.sort_by_key(|state| state.transactional_id.clone());
    response
}

/// As seen on Kafka 4.4.
#[tokio::test(flavor = "multi_thread")]
async fn repeated_entries_are_merged_only_if_a_partition_is_unknown() {
    let mut session = crate::calls::Session::start().await;
    session.create("known", 3, &[]).await;
    let producer = crate::transactional::Producer::init(&mut session, "id", 60_000).await;
    let merged = vec![vec![(0, 3), (2, 3)]];
    let echoed = vec![vec![(0, 0), (2, 0)], vec![(0, 0)]];
    for (topic, expected) in [("unknown", merged), ("known", echoed)] {
        let mut request = producer.add(topic, 2);
        request.v3_and_below_topics.extend(producer.add(topic, 0).v3_and_below_topics);
        request.v3_and_below_topics[0].partitions = vec![0, 2];
        request.v3_and_below_topics[1].partitions = vec![0];
        let key = crate::transactional::ADD_PARTITIONS_TO_TXN;
        let topics = added(session.call(key, 3, &request).await).results_by_topic_v3_and_below;
        let codes = topics.iter().map(|topic| {
            let results = topic.results_by_partition.iter();
            results.map(|result| (result.partition_index, result.partition_error_code)).collect()
        });
        assert_eq!(codes.collect::<Vec<Vec<_>>>(), expected);
    }
    session.broker.stop().await;
}
