//! The quorum, feature and logger APIs, compared with a recording of Apache Kafka 4.4.0
//! (`tests/golden/quorum/capture.py`).

use bytes::Bytes;
use highwater_app::{StartArgs, start};
use highwater_env::Env;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::*;

use crate::broker::TestBroker;
use crate::id_mapping::IdMapping;
use crate::member::text;
use crate::messages;
use crate::peer::{Peer, api, encoded};
use crate::recording::{self, Step, assert_no_step_differs, decoded, difference};
use crate::support::data_directories::DataDirectories;
use crate::support::settings::parse_settings;

const STEPS: &[u8] = include_bytes!("../golden/quorum/steps.jsonl.gz");

const API_VERSIONS: i16 = 18;
const DESCRIBE_CONFIGS: i16 = 32;
const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const DESCRIBE_QUORUM: i16 = 55;
const UPDATE_FEATURES: i16 = 57;
const UNREGISTER_BROKER: i16 = 64;
const ADD_RAFT_VOTER: i16 = 80;
const INVALID_REQUEST: i16 = 42;

#[tokio::test(flavor = "multi_thread")]
async fn responses_match_kafka() {
    let settings = [("node.id", "0"), ("highwater.cluster.id", "4L6g3nShT-eMCtK--X86sw")];
    let broker = TestBroker::start_with_flags(&settings).await;
    let mut peer = Peer::connect(broker.address).await;
    let mut ids = IdMapping::default();
    let mut differences = Vec::new();
    // Kafka supports metadata.version up to 33.
    ids.add(b"versions 7-33", b"versions 7-25");
    for step in recording::steps(STEPS) {
        let ours = peer.round_trip(api(step.key), step.version, &step.request).await;
        let ours = ours.expect(&step.name);
        if (&*step.name, step.version) == ("describe the quorum", 2) {
            let [theirs, ours] = [step.kafka_response(), &ours].map(voter_directory);
            ids.add(theirs.as_bytes(), ours.as_bytes());
        }
        // Kafka ignores allow_downgrade of version 0; see `levels_survive_a_restart`.
        let allows_downgrade = (step.key, step.version) == (UPDATE_FEATURES, 0)
            && decoded::<UpdateFeaturesRequest>(0, &step.request)
                .feature_updates
                .iter()
                .any(|update| update.allow_downgrade);
        let theirs = comparable(&step, ids.to_ours(step.kafka_response()));
        let ours = comparable(&step, ours);
        if theirs != ours && !allows_downgrade {
            differences.push(difference(&step, &theirs, &ours));
        }
    }
    broker.stop().await;
    assert_no_step_differs(&differences);
}

fn voter_directory(body: &Bytes) -> String {
    let response: DescribeQuorumResponse = decoded(2, body);
    let id = response.topics[0].partitions[0].current_voters[0].replica_directory_id;
    highwater_kafka::codec::id_from_wire(id).to_string()
}

/// Formats a response without offsets, times, ids, ports and the wording of logger errors.
fn comparable(step: &Step, body: Bytes) -> String {
    match step.key {
        DESCRIBE_QUORUM => {
            let mut response: DescribeQuorumResponse = decoded(step.version, &body);
            for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                for voter in &mut partition.current_voters {
                    voter.log_end_offset -= partition.high_watermark;
                    voter.last_fetch_timestamp = voter.last_fetch_timestamp.signum();
                    voter.last_caught_up_timestamp = voter.last_caught_up_timestamp.signum();
                    voter.replica_directory_id = Default::default();
                }
                partition.high_watermark = partition.high_watermark.signum();
            }
            let listeners = response.nodes.iter_mut().flat_map(|node| &mut node.listeners);
            listeners.for_each(|listener| listener.port = 0);
            format!("{response:#?}")
        }
        INCREMENTAL_ALTER_CONFIGS => {
            let response: IncrementalAlterConfigsResponse = decoded(step.version, &body);
            response.responses[0].error_code.to_string()
        }
        _ => messages::response(step.key, step.version, body).expect(&step.name).text,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_node_cannot_be_removed_or_joined() {
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    let unregister = UnregisterBrokerRequest::default().with_broker_id(BrokerId(1));
    let add = AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(2)
        .with_voter_directory_id(uuid::Uuid::from_u128(7));
    for (key, body, reason) in [
        (UNREGISTER_BROKER, encoded(&unregister, 0), "only node"),
        (ADD_RAFT_VOTER, encoded(&add, 0), "single node"),
    ] {
        let response = peer.round_trip(api(key), 0, &body).await.expect("a response");
        let response: UnregisterBrokerResponse = decoded(0, &response);
        assert_eq!(response.error_code, INVALID_REQUEST);
        assert!(response.error_message.expect("a message").contains(reason));
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_logger_passes_its_level_to_its_children_until_it_is_deleted() {
    const BROKER_LOGGER: i8 = 8;
    const SET: i8 = 0;
    const DELETE: i8 = 1;
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    for (operation, expected) in [(SET, "TRACE"), (DELETE, "INFO")] {
        let change = AlterableConfig::default()
            .with_name(text("highwater.log"))
            .with_config_operation(operation)
            .with_value(Some(text("TRACE")));
        let resource = AlterConfigsResource::default()
            .with_resource_type(BROKER_LOGGER)
            .with_resource_name(text("1"))
            .with_configs(vec![change]);
        let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        peer.round_trip(api(INCREMENTAL_ALTER_CONFIGS), 1, &encoded(&alter, 1)).await.unwrap();
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER_LOGGER)
            .with_resource_name(text("1"))
            .with_configuration_keys(Some(vec![text("highwater.log.recovery"), text("root")]));
        let describe = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let response = peer.round_trip(api(DESCRIBE_CONFIGS), 4, &encoded(&describe, 4)).await;
        let response: DescribeConfigsResponse = decoded(4, &response.unwrap());
        let levels: Vec<_> =
            response.results[0].configs.iter().map(|config| config.value.as_deref()).collect();
        assert_eq!(levels, [Some(expected), Some("INFO")]);
    }
    broker.stop().await;
}

/// Lowering writes a snapshot and raising does not, so the restarts read the levels from both.
#[tokio::test(flavor = "multi_thread")]
async fn levels_survive_a_restart() {
    let directory = DataDirectories::one();
    let path = directory.path().to_str().expect("UTF-8");
    let settings = [("log.dirs", path), ("listeners", "PLAINTEXT://127.0.0.1:0")];
    let mut expected = [1, 25, 2];
    let steps = [([0, 23, 0], true), ([1, 24, 1], false), ([1, 24, 1], false)];
    for (levels, allow_downgrade) in steps {
        let args = StartArgs { env: Env::system(), settings: parse_settings(&settings) };
        let running = start(args).await.expect("a broker");
        let mut peer = Peer::connect(running.addresses()[0]).await;
        assert_eq!(finalized(&mut peer).await, expected);
        let updates = FEATURES.into_iter().zip(levels).map(|(feature, level)| {
            FeatureUpdateKey::default()
                .with_feature(text(feature))
                .with_max_version_level(level)
                .with_allow_downgrade(allow_downgrade)
        });
        let request = UpdateFeaturesRequest::default().with_feature_updates(updates.collect());
        let response = peer.round_trip(api(UPDATE_FEATURES), 0, &encoded(&request, 0)).await;
        assert_eq!(decoded::<UpdateFeaturesResponse>(0, &response.unwrap()).error_code, 0);
        expected = levels;
        assert_eq!(finalized(&mut peer).await, expected);
        running.stop().await.expect("the logs close");
    }
}

const FEATURES: [&str; 3] = ["group.version", "metadata.version", "share.version"];

/// The levels of [`FEATURES`] according to ApiVersions.
async fn finalized(peer: &mut Peer) -> [i16; 3] {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"));
    let response = peer.round_trip(api(API_VERSIONS), 4, &encoded(&request, 4)).await;
    let features = decoded::<ApiVersionsResponse>(4, &response.unwrap()).finalized_features;
    FEATURES.map(|name| {
        let feature = features.iter().find(|feature| feature.name.as_str() == name);
        feature.map_or(0, |feature| feature.max_version_level)
    })
}
