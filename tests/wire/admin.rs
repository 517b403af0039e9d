//! Replays admin requests recorded against Apache Kafka 4.4.0 (`tests/golden/admin/Capture.java`).
//! The responses must match field by field, except for what [`comparable`] normalizes.

use std::collections::HashMap;

use bytes::Bytes;
use highwater_config::{BrokerSettings, PropertiesFile, Sources, load};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use crate::broker::TestBroker;
use crate::id_mapping::IdMapping;
use crate::peer::{Peer, api};
use crate::recording::{self, Step, assert_no_step_differs, decoded, difference};

const STEPS: &[u8] = include_bytes!("../golden/admin/steps.jsonl.gz");

/// The settings of the recorded Kafka that are visible in its responses.
const PROPERTIES: &str = "
process.roles=broker,controller
node.id=0
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
advertised.listeners=PLAINTEXT://127.0.0.1:9092
controller.listener.names=CONTROLLER
num.partitions=2
offsets.topic.replication.factor=1
log.retention.check.interval.ms=5000
";

fn settings() -> BrokerSettings {
    let file = PropertiesFile { path: "server.properties".into(), bytes: PROPERTIES.into() };
    load(Sources { file: Some(file), ..Sources::default() }).expect("settings").settings
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_responses_match_kafka() {
    let broker = TestBroker::start_from(settings(), |_| {}).await;
    let mut peer = Peer::connect(broker.address).await;
    let mut ids = IdMapping::default();
    let mut differences = Vec::new();
    let steps = recording::steps(STEPS);
    assert!(steps.len() > 200, "the recording is complete");
    for step in &steps {
        let request = ids.to_ours(&step.request);
        let response = peer.round_trip(api(step.key), step.version, &request).await;
        let response = response.unwrap_or_else(|| panic!("{}: closed", step.name));
        learn_topic_ids(&mut ids, step, &response);
        let theirs = comparable(step.key, step.version, ids.to_ours(step.kafka_response()));
        let ours = comparable(step.key, step.version, response);
        if theirs != ours {
            differences.push(difference(step, &theirs, &ours));
        }
    }
    broker.stop().await;
    assert_no_step_differs(&differences);
}

/// Maps Kafka's topic ids to ours by topic name.
fn learn_topic_ids(ids: &mut IdMapping, step: &Step, response: &Bytes) {
    // Older CreateTopics versions do not return the id; Metadata does.
    let topic_ids = match (step.key, step.version) {
        (19, 7..) => created_ids,
        (3, 10..) => metadata_ids,
        _ => return,
    };
    let ours = topic_ids(step.version, response);
    for (name, id) in topic_ids(step.version, step.kafka_response()) {
        match ours.get(&name) {
            Some(ours) if *ours != [0; 16] => ids.add(&id, ours),
            _ => {}
        }
    }
}

fn created_ids(version: i16, body: &Bytes) -> HashMap<String, [u8; 16]> {
    let created: CreateTopicsResponse = decoded(version, body);
    created.topics.iter().map(|t| (t.name.to_string(), t.topic_id.into_bytes())).collect()
}

fn metadata_ids(version: i16, body: &Bytes) -> HashMap<String, [u8; 16]> {
    let metadata: MetadataResponse = decoded(version, body);
    let named = metadata
        .topics
        .iter()
        .filter_map(|t| Some((t.name.as_ref()?.to_string(), t.topic_id.into_bytes())));
    named.collect()
}

/// Formats a response without the parts that may differ: element order (hash table order in Kafka,
/// request order here), addresses, the cluster id, `highwater.*` configs and advice to set one,
/// documentation text and disk space.
fn comparable(key: i16, version: i16, body: Bytes) -> String {
    match key {
        3 => format!("{:#?}", metadata(decoded(version, &body))),
        19 => format!("{:#?}", created(decoded(version, &body))),
        20 => format!("{:#?}", deleted(decoded(version, &body))),
        32 => format!("{:#?}", configs(decoded(version, &body))),
        33 => format!("{:#?}", decoded::<AlterConfigsResponse>(version, &body)),
        35 => format!("{:#?}", log_dirs(decoded(version, &body))),
        37 => format!("{:#?}", created_partitions(decoded(version, &body))),
        43 => format!("{:#?}", elected(decoded(version, &body))),
        44 => format!("{:#?}", decoded::<IncrementalAlterConfigsResponse>(version, &body)),
        46 => format!("{:#?}", decoded::<ListPartitionReassignmentsResponse>(version, &body)),
        60 => format!("{:#?}", cluster(decoded(version, &body))),
        75 => format!("{:#?}", decoded::<DescribeTopicPartitionsResponse>(version, &body)),
        other => panic!("API {other} is not recorded"),
    }
}

fn metadata(mut response: MetadataResponse) -> MetadataResponse {
    response.topics.sort_by_key(|topic| (topic.name.clone(), topic.topic_id));
    for topic in &mut response.topics {
        topic.partitions.sort_by_key(|partition| partition.partition_index);
    }
    for broker in &mut response.brokers {
        assert!(!broker.host.is_empty() && broker.port > 0);
        broker.host = StrBytes::default();
        broker.port = 0;
    }
    response.cluster_id = response.cluster_id.map(|_| StrBytes::default());
    response
}

fn cluster(mut response: DescribeClusterResponse) -> DescribeClusterResponse {
    for broker in &mut response.brokers {
        assert!(!broker.host.is_empty() && broker.port > 0);
        broker.host = StrBytes::default();
        broker.port = 0;
    }
    response.cluster_id = if response.cluster_id.is_empty() {
        response.cluster_id
    } else {
        StrBytes::from_static_str("some")
    };
    response
}

fn is_highwater_config(name: &str) -> bool {
    name.starts_with("highwater.")
}

fn created(mut response: CreateTopicsResponse) -> CreateTopicsResponse {
    const ADVICE: &str =
        " To cap the factor at the number of brokers, set highwater.replication.factor.cap=true.";
    response.topics.sort_by_key(|topic| topic.name.clone());
    for topic in &mut response.topics {
        if let Some(message) = &mut topic.error_message {
            *message = StrBytes::from_string(message.replace(ADVICE, ""));
        }
        topic
            .configs
            .iter_mut()
            .for_each(|configs| configs.retain(|config| !is_highwater_config(&config.name)));
    }
    response
}

fn deleted(mut response: DeleteTopicsResponse) -> DeleteTopicsResponse {
    response.responses.sort_by_key(|topic| (topic.name.clone(), topic.topic_id));
    response
}

fn created_partitions(mut response: CreatePartitionsResponse) -> CreatePartitionsResponse {
    response.results.sort_by_key(|topic| topic.name.clone());
    response
}

fn elected(mut response: ElectLeadersResponse) -> ElectLeadersResponse {
    response.replica_election_results.sort_by_key(|topic| topic.topic.clone());
    response
}

fn configs(mut response: DescribeConfigsResponse) -> DescribeConfigsResponse {
    for resource in &mut response.results {
        resource.configs.retain(|config| !is_highwater_config(&config.name));
        resource.configs.sort_by_key(|config| config.name.clone());
        for config in &mut resource.configs {
            let words = |text: &StrBytes| {
                StrBytes::from_static_str(if text.is_empty() { "" } else { "words" })
            };
            config.documentation = config.documentation.as_ref().map(words);
            if config.name.as_str() == "advertised.listeners" {
                config.value = None;
            }
        }
    }
    response
}

fn log_dirs(mut response: DescribeLogDirsResponse) -> DescribeLogDirsResponse {
    for directory in &mut response.results {
        assert!(directory.log_dir.starts_with('/'));
        directory.log_dir = StrBytes::default();
        directory.total_bytes = directory.total_bytes.signum();
        directory.usable_bytes = directory.usable_bytes.signum();
        directory.topics.sort_by_key(|topic| topic.name.clone());
        for topic in &mut directory.topics {
            topic.partitions.sort_by_key(|partition| partition.partition_index);
        }
    }
    response
}
