//! Unusual requests that no client sends. The expected responses are those of Apache Kafka 4.4.0,
//! including its surprising fields.

use highwater_config::BrokerSettings;
use highwater_kafka::codec::id_to_wire;
use highwater_types::{Timestamp, Uuid};
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignableTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::*;

use crate::calls::{FETCH, PRODUCE, Session};
use crate::member::text;
use crate::peer::{Peer, api};
use crate::pipelining::topic_name;
use crate::records::batch;
use crate::support::data_directories::DataDirectories;
use crate::transactional::{ADD_PARTITIONS_TO_TXN, Producer, write_commit_marker};

const METADATA: i16 = 3;
const ALTER_CONFIGS: i16 = 33;
const ALTER_PARTITION_REASSIGNMENTS: i16 = 45;
const OFFSET_DELETE: i16 = 47;

const UNKNOWN_SERVER_ERROR: i16 = -1;
const NONE: i16 = 0;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const INVALID_REQUEST: i16 = 42;
const INVALID_PRODUCER_EPOCH: i16 = 47;
const TRANSACTION_COORDINATOR_FENCED: i16 = 52;
const OPERATION_NOT_ATTEMPTED: i16 = 55;
const GROUP_ID_NOT_FOUND: i16 = 69;

const TOPIC: i8 = 2;

/// The broker's id.
const NODE: i32 = 1;

/// The first Fetch version whose error responses identify the current leader.
const LEADER_FROM: i16 = 16;

#[tokio::test(flavor = "multi_thread")]
async fn alter_configs_rejects_duplicate_keys() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let value = |value: &str| {
        AlterableConfig::default().with_name(text("retention.ms")).with_value(Some(text(value)))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("t"))
        .with_configs(vec![value("1000"), value("2000")]);
    let request = AlterConfigsRequest::default().with_resources(vec![resource]);
    let response: AlterConfigsResponse = session.call(ALTER_CONFIGS, 2, &request).await;
    let result = &response.responses[0];
    assert_eq!(result.error_code, INVALID_REQUEST);
    assert_eq!(result.error_message, Some(text("Error due to duplicate config keys")));
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reassignment_without_topics_returns_default_response_fields() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let nothing_of_t = ReassignableTopic::default().with_name(topic_name("t"));
    for (topics, may_change, message) in
        [(vec![], true, Some(text(""))), (vec![nothing_of_t], false, None)]
    {
        let request = AlterPartitionReassignmentsRequest::default()
            .with_allow_replication_factor_change(false)
            .with_topics(topics);
        let response: AlterPartitionReassignmentsResponse =
            session.call(ALTER_PARTITION_REASSIGNMENTS, 1, &request).await;
        assert_eq!((response.error_code, response.error_message), (NONE, message));
        assert_eq!(response.allow_replication_factor_change, may_change);
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn null_metadata_topics_or_names_are_invalid_in_old_versions() {
    let mut session = Session::start().await;
    let nameless = MetadataRequestTopic::default().with_name(None);
    let one = MetadataRequest::default().with_topics(Some(vec![nameless]));
    // A null array (v0), and an array with one null name in the classic (v1) and compact (v9)
    // encodings. The v9 request has all flags off and no tagged fields.
    let bodies: [(i16, &[u8]); 3] =
        [(0, &[0xff; 4]), (1, &[0, 0, 0, 1, 0xff, 0xff]), (9, &[2, 0, 0, 0, 0, 0, 0])];
    for (version, body) in bodies {
        let mut peer = Peer::connect(session.broker.address).await;
        assert!(peer.round_trip(api(METADATA), version, body).await.is_none(), "v{version}");
    }
    for version in [10, 11] {
        let response: MetadataResponse = session.call(METADATA, version, &one).await;
        let topic = &response.topics[0];
        assert_eq!(
            (topic.error_code, topic.name.as_deref().map(|name| &**name)),
            (INVALID_REQUEST, Some(""))
        );
        assert!(response.brokers.is_empty() && response.cluster_id.is_none());
        assert_eq!(response.controller_id.0, -1);
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_without_name_and_id_fails_the_request_unless_another_has_an_id() {
    let mut session = Session::start().await;
    let id = session.create("t", 1, &[]).await;
    let by_id = || {
        MetadataRequestTopic::default()
            .with_name(None)
            .with_topic_id(id_to_wire(Uuid::from_bytes(id)))
    };
    let nameless = || MetadataRequestTopic::default().with_name(None);
    let by_name = || MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    let failed = [("", UNKNOWN_SERVER_ERROR), ("t", UNKNOWN_SERVER_ERROR)];
    let cases = [
        (vec![nameless()], &failed[..1]),
        (vec![nameless(), by_name()], &failed[..]),
        (vec![nameless(), by_id()], &[("t", NONE)][..]),
        (vec![by_id(), by_name()], &[("t", NONE)][..]),
    ];
    for version in [12, 13] {
        for (topics, expected) in &cases {
            let request = MetadataRequest::default().with_topics(Some(topics.clone()));
            let response: MetadataResponse = session.call(METADATA, version, &request).await;
            let result = response.topics.iter().map(|topic| {
                (topic.name.as_ref().map_or("", |name| name.as_str()), topic.error_code)
            });
            assert_eq!(result.collect::<Vec<_>>(), *expected, "v{version}");
            let top_level_error = if version == 12 { NONE } else { expected[0].1 };
            assert_eq!(response.error_code, top_level_error, "v{version}");
        }
    }
    session.broker.stop().await;
}

/// The topics of a request, each with its partitions.
type RequestedTopics<'a> = &'a [(&'a str, &'a [i32])];

/// The topics of a response, each with the index and error code of its partitions.
type TopicResults = Vec<(String, Vec<(i32, i16)>)>;

fn topic_results(topics: &[(&str, &[(i32, i16)])]) -> TopicResults {
    topics.iter().map(|(name, result)| ((*name).to_owned(), result.to_vec())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_delete_omits_existing_topics_without_partitions() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    commit_offset(&mut session, "g").await;
    let cases: [(&str, RequestedTopics<'_>, i16, TopicResults); 4] = [
        ("g", &[("t", &[]), ("u", &[])], NONE, topic_results(&[("u", &[])])),
        (
            "g",
            &[("t", &[]), ("u", &[0])],
            NONE,
            topic_results(&[("u", &[(0, UNKNOWN_TOPIC_OR_PARTITION)])]),
        ),
        (
            "g",
            &[("t", &[0, 5])],
            NONE,
            topic_results(&[("t", &[(0, NONE), (5, UNKNOWN_TOPIC_OR_PARTITION)])]),
        ),
        ("none", &[("t", &[0]), ("u", &[0])], GROUP_ID_NOT_FOUND, vec![]),
    ];
    for (group, requested, code, expected) in cases {
        let partition =
            |index: &i32| OffsetDeleteRequestPartition::default().with_partition_index(*index);
        let topic = |(name, indices): &(&str, &[i32])| {
            OffsetDeleteRequestTopic::default()
                .with_name(topic_name(name))
                .with_partitions(indices.iter().map(partition).collect())
        };
        let request = OffsetDeleteRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_topics(requested.iter().map(topic).collect());
        let response: OffsetDeleteResponse = session.call(OFFSET_DELETE, 0, &request).await;
        let result = response.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|result| (result.partition_index, result.error_code));
            (topic.name.to_string(), partitions.collect())
        });
        assert_eq!(
            (response.error_code, result.collect::<TopicResults>()),
            (code, expected),
            "{requested:?}"
        );
    }
    session.broker.stop().await;
}

async fn commit_offset(session: &mut Session, group: &str) {
    use kafka_protocol::messages::offset_commit_request::{
        OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    };
    const OFFSET_COMMIT: i16 = 8;
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(1);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let response: OffsetCommitResponse = session.call(OFFSET_COMMIT, 8, &request).await;
    assert_eq!(response.topics[0].partitions[0].error_code, NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn add_partitions_echoes_empty_topics_unless_verifying_or_a_partition_is_unknown() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let producer = Producer::init(&mut session, "x", 60_000).await;
    let missing = (0, UNKNOWN_TOPIC_OR_PARTITION);
    let cases: [(RequestedTopics<'_>, TopicResults, TopicResults); 5] = [
        (&[("t", &[])], topic_results(&[("t", &[])]), vec![]),
        (&[("t", &[]), ("u", &[])], topic_results(&[("t", &[]), ("u", &[])]), vec![]),
        (
            &[("t", &[]), ("u", &[0])],
            topic_results(&[("u", &[missing])]),
            topic_results(&[("u", &[missing])]),
        ),
        (
            &[("t", &[0]), ("u", &[])],
            topic_results(&[("t", &[(0, NONE)]), ("u", &[])]),
            topic_results(&[("t", &[(0, NONE)])]),
        ),
        (
            &[("t", &[0]), ("u", &[0])],
            topic_results(&[("t", &[(0, OPERATION_NOT_ATTEMPTED)]), ("u", &[missing])]),
            topic_results(&[("t", &[(0, OPERATION_NOT_ATTEMPTED)]), ("u", &[missing])]),
        ),
    ];
    for (requested, added, verified) in cases {
        for (verify_only, expected) in [(false, added), (true, verified)] {
            let result = add(&mut session, &producer, requested, verify_only).await;
            assert_eq!(result, expected, "{requested:?} {verify_only}");
        }
    }
    session.broker.stop().await;
}

async fn add(
    session: &mut Session,
    producer: &Producer,
    requested: RequestedTopics<'_>,
    verify_only: bool,
) -> TopicResults {
    let topic = |(name, indices): &(&str, &[i32])| {
        AddPartitionsToTxnTopic::default()
            .with_name(topic_name(name))
            .with_partitions(indices.to_vec())
    };
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(producer.transactional_id.clone())
        .with_producer_id(producer.id.into())
        .with_producer_epoch(producer.epoch)
        .with_verify_only(verify_only)
        .with_topics(requested.iter().map(topic).collect());
    let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
    let response: AddPartitionsToTxnResponse =
        session.call(ADD_PARTITIONS_TO_TXN, 4, &request).await;
    let topics = response.results_by_transaction[0].topic_results.iter().map(|topic| {
        let partitions = topic.results_by_partition.iter();
        let result = partitions.map(|result| (result.partition_index, result.partition_error_code));
        (topic.name.to_string(), result.collect())
    });
    topics.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn markers_with_invalid_ids_or_epochs_are_rejected_for_unknown_producers() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    session.create("__consumer_offsets", 1, &[]).await;
    // Producer id, producer epoch, coordinator epoch, expected error.
    let cases = [
        (11, -2, 0, INVALID_PRODUCER_EPOCH),
        (12, i16::MIN, 0, INVALID_PRODUCER_EPOCH),
        (13, 0, -2, TRANSACTION_COORDINATOR_FENCED),
        (14, -1, 0, UNKNOWN_SERVER_ERROR),
        (-1, 0, 0, UNKNOWN_SERVER_ERROR),
        (15, 0, -1, NONE),
    ];
    for topic in ["t", "__consumer_offsets"] {
        for (id, epoch, coordinator_epoch, code) in cases {
            let result =
                write_commit_marker(&mut session, topic, id, epoch, coordinator_epoch).await;
            assert_eq!(result, code, "{topic} {id} {epoch} {coordinator_epoch}");
        }
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fetch_checks_session_then_partition_then_isolation_level() {
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let cases = [
        ("t", 987, 3, FETCH_SESSION_ID_NOT_FOUND, None),
        ("u", 0, -1, NONE, Some(UNKNOWN_TOPIC_OR_PARTITION)),
        ("t", 0, -1, UNKNOWN_SERVER_ERROR, Some(UNKNOWN_SERVER_ERROR)),
    ];
    for (topic, session_id, session_epoch, code, partition_code) in cases {
        let topic = FetchTopic::default()
            .with_topic(topic_name(topic))
            .with_partitions(vec![FetchPartition::default()]);
        let request = FetchRequest::default()
            .with_isolation_level(17)
            .with_session_id(session_id)
            .with_session_epoch(session_epoch)
            .with_topics(vec![topic]);
        let response: FetchResponse = session.call(FETCH, 12, &request).await;
        let result = response.responses.first().map(|topic| topic.partitions[0].error_code);
        assert_eq!((response.error_code, result), (code, partition_code));
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fetch_treats_every_negative_leader_epoch_as_absent() {
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    let mut session = Session::start().await;
    session.create("unwritten", 1, &[]).await;
    session.create("written", 1, &[]).await;
    session.produce("written", 0, batch(&[b"a"])).await;
    let epochs = [(-2, -1), (i32::MIN, -1), (-1, -2), (-1, i32::MIN)];
    let of = |name, end| epochs.map(|(current, last)| (name, end, current, last));
    for (name, end, current, last_fetched) in [of("unwritten", 0), of("written", 1)].concat() {
        let partition = FetchPartition::default()
            .with_current_leader_epoch(current)
            .with_fetch_offset(end)
            .with_last_fetched_epoch(last_fetched);
        let topic =
            FetchTopic::default().with_topic(topic_name(name)).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_session_epoch(-1).with_topics(vec![topic]);
        let response: FetchResponse = session.call(FETCH, 12, &request).await;
        let result = &response.responses[0].partitions[0];
        let result = (result.error_code, result.high_watermark, result.diverging_epoch.epoch);
        assert_eq!(result, (NONE, end, -1), "{name} {current} {last_fetched}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_replica_is_rejected_after_the_epoch_check_and_before_the_offset_check() {
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
    const NOT_LEADER_OR_FOLLOWER: i16 = 6;
    const UNKNOWN_LEADER_EPOCH: i16 = 75;
    let mut session = Session::start().await;
    let id = session.create("t", 1, &[]).await;
    // Partition, leader epoch, offset, expected error.
    let cases = [
        (0, -1, 0, NOT_LEADER_OR_FOLLOWER),
        (0, -1, 9, NOT_LEADER_OR_FOLLOWER),
        (0, 0, 0, UNKNOWN_LEADER_EPOCH),
        (0, 1, 0, UNKNOWN_LEADER_EPOCH),
        (7, -1, 0, UNKNOWN_TOPIC_OR_PARTITION),
    ];
    for (version, replica_id, is_written) in
        [(9, 0, false), (12, 5, false), (14, 1, true), (15, 0, true), (18, 5, true)]
    {
        if is_written {
            session.produce("t", 0, batch(&[b"a"])).await;
        }
        for (index, epoch, offset, code) in cases {
            let partition = FetchPartition::default()
                .with_partition(index)
                .with_current_leader_epoch(epoch)
                .with_fetch_offset(offset);
            let mut topic = FetchTopic::default().with_partitions(vec![partition]);
            if version < 13 {
                topic.topic = topic_name("t");
            } else {
                topic.topic_id = id_to_wire(Uuid::from_bytes(id));
            }
            let mut request = FetchRequest::default()
                .with_max_wait_ms(60_000)
                .with_min_bytes(1)
                .with_session_epoch(-1)
                .with_topics(vec![topic]);
            if version < 15 {
                request.replica_id = replica_id.into();
            } else {
                request.replica_state = ReplicaState::default().with_replica_id(replica_id.into());
            }
            let response: FetchResponse = session.call(FETCH, version, &request).await;
            let result = &response.responses[0].partitions[0];
            let expected = (code, -1);
            assert_eq!((result.error_code, result.high_watermark), expected, "v{version} {epoch}");
            let leader = &result.current_leader;
            let is_included = version >= LEADER_FROM && code == NOT_LEADER_OR_FOLLOWER;
            let expected = if is_included { (NODE, 0) } else { (-1, -1) };
            assert_eq!((leader.leader_id.0, leader.leader_epoch), expected, "v{version} {epoch}");
            assert_eq!(response.node_endpoints, [], "v{version} {epoch}");
        }
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_fetch_returns_the_leader_and_for_consumers_its_endpoint() {
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
    const FENCED_LEADER_EPOCH: i16 = 74;
    const CONSUMER: i32 = -1;
    let directory = DataDirectories::one();
    let configure = |settings: &mut BrokerSettings| {
        settings.log_dirs = vec![directory.path().to_owned()];
        settings.metadata_log_dir = directory.path().to_owned();
        settings.broker_rack = Some("here".to_owned());
    };
    let mut session = Session::start_with(configure).await;
    let id = session.create("t", 1, &[]).await;
    session.broker.stop().await;
    let mut session = Session::start_with(configure).await;
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let known: MetadataResponse = session.call(METADATA, 12, &request).await;
    let epoch = known.topics[0].partitions[0].leader_epoch;
    assert!(epoch > 0, "the restart bumps the leader epoch: {epoch}");
    let port = i32::from(session.broker.address.port());
    for (version, reader) in [(15, CONSUMER), (16, CONSUMER), (17, CONSUMER), (15, 3), (17, 3)] {
        let partition = FetchPartition::default().with_current_leader_epoch(0);
        let topic = FetchTopic::default()
            .with_topic_id(id_to_wire(Uuid::from_bytes(id)))
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_session_epoch(-1)
            .with_replica_state(ReplicaState::default().with_replica_id(reader.into()))
            .with_topics(vec![topic]);
        let response: FetchResponse = session.call(FETCH, version, &request).await;
        let result = &response.responses[0].partitions[0];
        assert_eq!(result.error_code, FENCED_LEADER_EPOCH);
        let leader = (result.current_leader.leader_id.0, result.current_leader.leader_epoch);
        let is_included = version >= LEADER_FROM;
        assert_eq!(
            leader,
            if is_included { (NODE, epoch) } else { (-1, -1) },
            "v{version} {reader}"
        );
        let endpoints = response
            .node_endpoints
            .iter()
            .map(|node| (node.node_id.0, node.host.as_str(), node.port, node.rack.as_deref()));
        let is_included = is_included && reader == CONSUMER;
        let expected = is_included.then_some((NODE, "127.0.0.1", port, Some("here")));
        assert_eq!(endpoints.collect::<Vec<_>>(), Vec::from_iter(expected), "v{version} {reader}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn list_offsets_applies_read_committed_only_to_consumers() {
    use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    const LIST_OFFSETS: i16 = 2;
    const READ_COMMITTED: i8 = 1;
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let producer = Producer::init(&mut session, "x", 60_000).await;
    let open = producer.produce(("t", 0), 0, &[Timestamp::new(0)]);
    let written: ProduceResponse = session.call(PRODUCE, 12, &open).await;
    assert_eq!(written.responses[0].partition_responses[0].error_code, NONE);
    for (replica_id, level, code, offset) in [
        (-1, READ_COMMITTED, NONE, 0),
        (-2, READ_COMMITTED, NONE, 1),
        (-3, READ_COMMITTED, NONE, 1),
        (5, READ_COMMITTED, NONE, 1),
        (-1, 0, NONE, 1),
        (5, 17, UNKNOWN_SERVER_ERROR, -1),
    ] {
        let latest = ListOffsetsPartition::default().with_timestamp(-1);
        let topic =
            ListOffsetsTopic::default().with_name(topic_name("t")).with_partitions(vec![latest]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(replica_id.into())
            .with_isolation_level(level)
            .with_topics(vec![topic]);
        let response: ListOffsetsResponse = session.call(LIST_OFFSETS, 7, &request).await;
        let result = &response.topics[0].partitions[0];
        assert_eq!((result.error_code, result.offset), (code, offset), "{replica_id} {level}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn create_topics_rejects_a_replication_factor_with_a_manual_assignment() {
    use kafka_protocol::messages::create_topics_request::{
        CreatableReplicaAssignment, CreatableTopic,
    };
    const CREATE_TOPICS: i16 = 19;
    let mut session = Session::start().await;
    for replication_factor in [i16::MIN, -2, 0, 1, 3] {
        let assignment = CreatableReplicaAssignment::default().with_broker_ids(vec![0.into()]);
        let topic = CreatableTopic::default()
            .with_name(topic_name("t"))
            .with_num_partitions(-1)
            .with_replication_factor(replication_factor)
            .with_assignments(vec![assignment]);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let response: CreateTopicsResponse = session.call(CREATE_TOPICS, 4, &request).await;
        assert_eq!(response.topics[0].error_code, INVALID_REQUEST, "{replication_factor}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn alter_replica_log_dirs_checks_name_length_then_directory_then_topic() {
    use kafka_protocol::messages::alter_replica_log_dirs_request::{
        AlterReplicaLogDir, AlterReplicaLogDirTopic,
    };
    const ALTER_REPLICA_LOG_DIRS: i16 = 34;
    const INVALID_TOPIC_EXCEPTION: i16 = 17;
    const LOG_DIR_NOT_FOUND: i16 = 57;
    let mut data = String::new();
    let mut session = Session::start_with(|settings| {
        data = settings.log_dirs[0].to_str().expect("a path").to_owned();
    })
    .await;
    let long = "l".repeat(252);
    let cases = [
        (long.as_str(), "/nowhere", INVALID_TOPIC_EXCEPTION),
        (&long, &data, INVALID_TOPIC_EXCEPTION),
        ("a/b", "/nowhere", LOG_DIR_NOT_FOUND),
        ("a/b", &data, UNKNOWN_TOPIC_OR_PARTITION),
        ("x", "/nowhere", LOG_DIR_NOT_FOUND),
        ("x", &data, UNKNOWN_TOPIC_OR_PARTITION),
    ];
    for (topic, path, code) in cases {
        let moved = AlterReplicaLogDirTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![0]);
        let dir = AlterReplicaLogDir::default().with_path(text(path)).with_topics(vec![moved]);
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
        let response: AlterReplicaLogDirsResponse =
            session.call(ALTER_REPLICA_LOG_DIRS, 2, &request).await;
        assert_eq!(response.results[0].partitions[0].error_code, code, "{topic} {path}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_regex_is_validated_after_group_and_member() {
    const CONSUMER_GROUP_HEARTBEAT: i16 = 68;
    const UNKNOWN_MEMBER_ID: i16 = 25;
    const FENCED_MEMBER_EPOCH: i16 = 110;
    const INVALID_REGULAR_EXPRESSION: i16 = 128;
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let heartbeat = |group: &str, member: &str, epoch: i32, pattern: Option<&str>| {
        let joins = epoch == 0;
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_member_id(text(member))
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(if joins { 60_000 } else { -1 })
            .with_subscribed_topic_names(joins.then(|| vec![topic_name("t")]))
            .with_subscribed_topic_regex(pattern.map(text))
            .with_topic_partitions(joins.then(Vec::new))
    };
    let cases = [
        ("g", "m", 0, None, NONE),
        ("none", "m", 1, Some("("), GROUP_ID_NOT_FOUND),
        ("g", "m", 9, Some("("), FENCED_MEMBER_EPOCH),
        ("g", "another", 1, Some("("), UNKNOWN_MEMBER_ID),
        ("g", "another", 0, Some("("), INVALID_REGULAR_EXPRESSION),
        ("none", "m", 0, Some("("), INVALID_REGULAR_EXPRESSION),
    ];
    for (group, member, epoch, pattern, code) in cases {
        let request = heartbeat(group, member, epoch, pattern);
        let response: ConsumerGroupHeartbeatResponse =
            session.call(CONSUMER_GROUP_HEARTBEAT, 1, &request).await;
        assert_eq!(response.error_code, code, "{group} {member} {epoch}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_marker_uses_the_timestamp_type_of_its_topic() {
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    const ATTRIBUTES_LOW_BYTE: usize = 22;
    let mut session = Session::start().await;
    // The transactional and control flags, plus 0x08 for `LogAppendTime`.
    for (topic, timestamp_type, attributes) in
        [("created", "CreateTime", 0x30), ("appended", "LogAppendTime", 0x38)]
    {
        session.create(topic, 1, &[("message.timestamp.type", timestamp_type)]).await;
        assert_eq!(write_commit_marker(&mut session, topic, 7, 0, 0).await, NONE);
        let partition = FetchPartition::default().with_partition_max_bytes(1000);
        let requested =
            FetchTopic::default().with_topic(topic_name(topic)).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_session_epoch(-1).with_topics(vec![requested]);
        let response: FetchResponse = session.call(FETCH, 12, &request).await;
        let records = response.responses[0].partitions[0].records.as_ref().expect("a marker");
        assert_eq!(records[ATTRIBUTES_LOW_BYTE], attributes, "{topic}");
        let crc = crc32c::crc32c(&records[ATTRIBUTES_LOW_BYTE - 1..]);
        assert_eq!(records[17..21], crc.to_be_bytes(), "{topic}");
    }
    session.broker.stop().await;
}
