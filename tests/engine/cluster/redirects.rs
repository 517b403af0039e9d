//! What a client gets from a broker that does not lead its partition (KIP-320, KIP-951).

use bytes::Bytes;
use highwater_kafka::ErrorCode;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    BrokerId, DeleteRecordsRequest, DescribeProducersRequest, FetchRequest, ListOffsetsRequest,
};

use crate::support::cluster::{HANG_TIMEOUT, TestCluster};
use crate::support::group_requests::text;
use crate::support::requests::{fetch_request, produce_request};
use crate::support::scheduling::{Message, fetch_at};

const NOT_LEADER: i16 = ErrorCode::NotLeaderOrFollower.number();

#[test]
fn the_previous_leader_names_the_new_one() {
    let mut cluster = TestCluster::start(3, &[]);
    cluster.create_topic("t", &[1, 1], &[]);
    cluster.produce("t", 0, &[Message::new("first")]);
    cluster.reassign("t", 0, 2);
    cluster.reassign("t", 1, 3);
    let topic = cluster.image().topic("t").unwrap().clone();
    let mut old = cluster.connect(1);
    let epoch = topic.partitions[0].leader_epoch.get();
    let port = |id| (id, i32::from(cluster.running(id).addresses()[0].port()));

    let produced = old.call(11, &produce_request("t", 0, Bytes::from("x"))).unwrap();
    let result = &produced.responses[0].partition_responses[0];
    let leader = (result.current_leader.leader_id.0, result.current_leader.leader_epoch);
    assert_eq!((result.error_code, leader), (NOT_LEADER, (2, epoch)));
    assert!(
        produced
            .node_endpoints
            .iter()
            .map(|endpoint| (endpoint.node_id.0, endpoint.port))
            .eq([port(2)])
    );

    let mut fetch = fetch_request("t", 2);
    fetch.topics[0].topic = Default::default();
    fetch.topics[0].topic_id = uuid::Uuid::from_bytes(topic.id.to_bytes());
    let fetched = old.call(16, &fetch).unwrap();
    let results = fetched.responses[0].partitions.iter();
    let results: Vec<_> =
        results.map(|result| (result.error_code, result.current_leader.leader_id.0)).collect();
    assert_eq!(results, [(NOT_LEADER, 2), (NOT_LEADER, 3)]);
    assert!(
        fetched
            .node_endpoints
            .iter()
            .map(|endpoint| (endpoint.node_id.0, endpoint.port))
            .eq([port(2), port(3)])
    );

    let mut list_offsets = |claimed| {
        let partition = ListOffsetsPartition::default().with_current_leader_epoch(claimed);
        let topic = ListOffsetsTopic::default()
            .with_name(text("t").into())
            .with_partitions(vec![partition]);
        let request =
            ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        old.call(7, &request).unwrap().topics[0].partitions[0].error_code
    };
    assert_eq!(list_offsets(epoch), NOT_LEADER);
    assert_eq!(list_offsets(epoch + 1), ErrorCode::UnknownLeaderEpoch.number());

    let topic = DeleteRecordsTopic::default()
        .with_name(text("t").into())
        .with_partitions(vec![DeleteRecordsPartition::default()]);
    let deleted = old.call(2, &DeleteRecordsRequest::default().with_topics(vec![topic])).unwrap();
    assert_eq!(deleted.topics[0].partitions[0].error_code, NOT_LEADER);
    let topic = TopicRequest::default().with_name(text("t").into()).with_partition_indexes(vec![0]);
    let described =
        old.call(0, &DescribeProducersRequest::default().with_topics(vec![topic])).unwrap();
    assert_eq!(described.topics[0].partitions[0].error_code, NOT_LEADER);
}

/// Partition 0 has a log, and partition 1 has never been written to.
#[test]
fn a_waiting_fetch_and_an_idle_session_learn_of_a_move_and_of_the_return() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("t", &[1, 1], &[]);
    cluster.produce("t", 0, &[Message::new("first")]);
    for (partition, end) in [(0, 1), (1, 0)] {
        let mut waiting = cluster.connect(1);
        let mut in_session = cluster.connect(1);
        let fetch = fetch_at("t", partition, end, 2 * HANG_TIMEOUT);
        waiting.send(12, &fetch).unwrap();
        let session = in_session
            .call(12, &fetch.with_max_wait_ms(0).with_session_epoch(0))
            .unwrap()
            .session_id;
        let mut poll = |epoch| {
            let request =
                FetchRequest::default().with_session_id(session).with_session_epoch(epoch);
            let topics = in_session.call(12, &request).unwrap().responses.into_iter();
            topics
                .flat_map(|topic| topic.partitions)
                .map(|partition| (partition.error_code, partition.high_watermark))
                .collect::<Vec<_>>()
        };
        assert_eq!(poll(1), []);
        cluster.reassign("t", partition, 2);
        let woken = waiting.receive::<FetchRequest>(12).unwrap();
        assert_eq!(woken.responses[0].partitions[0].error_code, NOT_LEADER);
        assert_eq!(poll(2), [(NOT_LEADER, -1)]);
        cluster.produce("t", partition, &[Message::new("elsewhere")]);
        cluster.reassign("t", partition, 1);
        assert_eq!(poll(3), [(0, end + 1)]);
    }
}
