//! What Kafka's admin requests and the commands see of several brokers. Codes and messages are
//! those of Kafka's `ReplicationControlManager` and `KRaftMetadataCache`.

use std::io::{Read, Write};
use std::net::TcpStream;

use highwater_kafka::ErrorCode;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, DescribeClusterRequest,
    DescribeLogDirsRequest, ElectLeadersRequest, FindCoordinatorRequest,
    ListPartitionReassignmentsRequest, MetadataRequest,
};

use crate::support::cluster::TestCluster;
use crate::support::group_requests::text;
use crate::support::scheduling::Message;
use crate::tiering::commands::run;

type Outcome = (i16, Option<String>);

fn rejected(code: ErrorCode, message: &str) -> Outcome {
    (code.number(), Some(message.to_owned()))
}

fn create(
    cluster: &TestCluster,
    through: i32,
    name: &str,
    partitions: i32,
    factor: i16,
) -> Outcome {
    let topic = CreatableTopic::default()
        .with_name(text(name).into())
        .with_num_partitions(partitions)
        .with_replication_factor(factor);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let result = cluster.connect(through).call(7, &request).unwrap().topics.remove(0);
    (result.error_code, result.error_message.map(|message| message.to_string()))
}

fn partitions(cluster: &TestCluster, through: i32, topic: &str) -> Vec<MetadataResponsePartition> {
    let request = MetadataRequest::default().with_topics(None);
    let mut topics = cluster.connect(through).call(12, &request).unwrap().topics.into_iter();
    topics.find(|described| described.name == Some(text(topic).into())).unwrap().partitions
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

fn sorted_leaders(cluster: &TestCluster, topics: &[&str]) -> Vec<i32> {
    let all = topics.iter().flat_map(|topic| partitions(cluster, cluster.controller(), topic));
    let mut leaders: Vec<_> = all.map(|partition| partition.leader_id.0).collect();
    leaders.sort_unstable();
    leaders
}

pub(super) fn command(cluster: &TestCluster, through: i32, words: &[&str]) -> String {
    run(&[words, &["--broker", &cluster.running(through).bootstrap_servers()]].concat()).unwrap()
}

pub(super) fn gauge(cluster: &TestCluster, id: i32, name: &str) -> i64 {
    let mut stream = TcpStream::connect(cluster.running(id).http_address().unwrap()).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).unwrap();
    page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
}

#[test]
fn topics_are_spread_over_racks_and_brokers_whichever_broker_creates_them() {
    let mut cluster = TestCluster::start(0, &[("default.replication.factor", "2")]);
    for (id, rack) in (1..).zip(["a", "a", "b", "b"]) {
        cluster.settings.push(("broker.rack".to_owned(), rack.to_owned()));
        cluster.start_broker(id);
    }
    assert_eq!(create(&cluster, 3, "large", 8, -1), (0, None));
    assert_eq!(sorted_leaders(&cluster, &["large"]), [1, 1, 2, 2, 3, 3, 4, 4]);
    for partition in partitions(&cluster, 2, "large") {
        let in_rack_a = ids(&partition.replica_nodes).into_iter().filter(|id| *id <= 2).count();
        assert_eq!((in_rack_a, partition.replica_nodes.len()), (1, 2));
        assert_eq!(partition.isr_nodes, partition.replica_nodes);
    }
    let small = ["s1", "s2", "s3", "s4"];
    (1..).zip(small).for_each(|(id, name)| assert_eq!(create(&cluster, id, name, 1, 1).0, 0));
    assert_eq!(sorted_leaders(&cluster, &small), [1, 2, 3, 4]);
    let message = "Unable to replicate the partition 5 time(s): The target replication factor of 5 \
                   cannot be reached because only 4 broker(s) are registered or some brokers have \
                   all their log directories cordoned. To cap the factor at the number of \
                   brokers, set highwater.replication.factor.cap=true.";
    assert_eq!(
        create(&cluster, 2, "x", 1, 5),
        rejected(ErrorCode::InvalidReplicationFactor, message)
    );
}

#[test]
fn every_broker_names_the_same_brokers_and_coordinator_after_the_controller_fails() {
    let mut cluster = TestCluster::start(3, &[]);
    let find = FindCoordinatorRequest::default().with_key(text("group"));
    cluster.group_coordinator("group");
    cluster.place_shards("__consumer_offsets", &[1, 2, 3]);
    cluster.crash(1);
    for through in [2, 3] {
        let mut broker = cluster.connect(through);
        let metadata = broker.call(12, &MetadataRequest::default()).unwrap();
        let listed =
            metadata.brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port));
        let addresses = [2, 3].map(|id| cluster.running(id).bootstrap_servers());
        assert_eq!((listed.collect::<Vec<_>>(), metadata.controller_id.0), (addresses.to_vec(), 2));
        assert_eq!(broker.call(3, &find).unwrap().node_id.0, 2);
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
        let brokers = broker.call(2, &request).unwrap().brokers;
        let fenced: Vec<_> =
            brokers.iter().map(|broker| (broker.broker_id.0, broker.is_fenced)).collect();
        assert_eq!(fenced, [(2, false), (3, false), (1, true)]);
        for partition in partitions(&cluster, through, "__consumer_offsets") {
            assert_eq!((partition.leader_id.0, ids(&partition.replica_nodes)), (2, vec![1, 2, 3]));
            assert_eq!(
                (ids(&partition.isr_nodes), ids(&partition.offline_replicas)),
                (vec![2, 3], vec![1])
            );
        }
        let oldest = broker.call(0, &MetadataRequest::default().with_topics(Some(Vec::new())));
        let partition = oldest.unwrap().topics.remove(0).partitions.remove(0);
        let unavailable = ErrorCode::ReplicaNotAvailable.number();
        assert_eq!(
            (partition.error_code, ids(&partition.replica_nodes)),
            (unavailable, vec![2, 3])
        );
    }
}

#[test]
fn only_a_stopped_broker_can_be_unregistered_and_its_partitions_stay_where_they_are() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("t", &[2], &[]);
    cluster.produce("t", 0, &[Message::new("kept")]);
    let unregister = |cluster: &TestCluster| {
        let broker = cluster.running(1).bootstrap_servers();
        run(&["cluster", "unregister", "2", "--broker", &broker])
    };
    let elect = |cluster: &TestCluster| {
        let topic =
            TopicPartitions::default().with_topic(text("t").into()).with_partitions(vec![0]);
        let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]));
        let response = cluster.connect(1).call(2, &request).unwrap();
        response.replica_election_results[0].partition_result[0].error_code
    };
    assert!(unregister(&cluster).unwrap_err().contains("Broker 2 is running"));
    assert_eq!(elect(&cluster), ErrorCode::ElectionNotNeeded.number());
    cluster.stop(2);
    let stopped = partitions(&cluster, 1, "t").remove(0);
    assert_eq!((ids(&stopped.replica_nodes), ids(&stopped.isr_nodes)), (vec![2, 1], vec![1]));
    assert_eq!(elect(&cluster), ErrorCode::PreferredLeaderNotAvailable.number());
    assert_eq!(unregister(&cluster).unwrap(), "unregistered broker 2\n");
    let removed = partitions(&cluster, 1, "t").remove(0);
    assert_eq!(
        (ids(&removed.replica_nodes), removed.leader_epoch),
        (vec![1], stopped.leader_epoch)
    );
    assert!(unregister(&cluster).unwrap_err().ends_with("Broker ID 2 is not currently registered"));
    assert_eq!(cluster.read_all("t", 0).len(), 1);
}

#[test]
fn a_reassignment_is_validated_and_listed_until_the_leader_has_moved() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("t", &[1], &[]);
    let reassign = |index, replicas: Option<&[i32]>, may_change_factor| {
        let replicas = replicas.map(|ids| ids.iter().copied().map(BrokerId).collect());
        let partition =
            ReassignablePartition::default().with_partition_index(index).with_replicas(replicas);
        let topic = ReassignableTopic::default()
            .with_name(text("t").into())
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default()
            .with_allow_replication_factor_change(may_change_factor)
            .with_topics(vec![topic]);
        let result =
            cluster.connect(2).call(1, &request).unwrap().responses.remove(0).partitions.remove(0);
        (result.error_code, result.error_message.map(|message| message.to_string()))
    };
    let unknown =
        "The manual partition assignment includes broker 3, but no such broker is registered.";
    assert_eq!(
        reassign(0, Some(&[3]), true),
        rejected(ErrorCode::InvalidReplicaAssignment, unknown)
    );
    let missing = "Unable to find partition t:1.";
    assert_eq!(
        reassign(1, Some(&[2]), true),
        rejected(ErrorCode::UnknownTopicOrPartition, missing)
    );
    assert_eq!(reassign(0, Some(&[2, 1]), false).0, ErrorCode::InvalidReplicationFactor.number());
    assert_eq!(reassign(0, None, true).0, ErrorCode::NoReassignmentInProgress.number());
    assert_eq!(reassign(0, Some(&[2, 1]), true), (0, None));
    let list = ListPartitionReassignmentsRequest::default().with_topics(None);
    cluster.wait_until("none is listed", || {
        cluster.connect(1).call(0, &list).unwrap().topics.is_empty()
    });
    let moved = partitions(&cluster, 1, "t").remove(0);
    assert_eq!((moved.leader_id.0, ids(&moved.replica_nodes)), (2, vec![2, 1]));
}

#[test]
fn rebalance_evens_out_the_leaders_and_each_broker_reports_its_own() {
    let mut cluster = TestCluster::start(3, &[]);
    cluster.create_topic("t", &[1; 6], &[]);
    (0..6).for_each(|partition| _ = cluster.produce("t", partition, &[Message::new(partition)]));
    let dry_run = command(&cluster, 2, &["cluster", "rebalance", "--dry-run"]);
    assert!(dry_run.ends_with("would move 4 partitions\n"), "{dry_run}");
    assert_eq!(sorted_leaders(&cluster, &["t"]), [1; 6]);
    command(&cluster, 2, &["cluster", "rebalance"]);
    assert_eq!(sorted_leaders(&cluster, &["t"]), [1, 1, 2, 2, 3, 3]);
    assert_eq!(command(&cluster, 3, &["cluster", "rebalance"]), "the leaders are balanced\n");
    cluster.settle();
    let status = command(&cluster, 3, &["cluster", "status", "--output", "json"]);
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    for id in 1..=3 {
        let row = &status[id as usize - 1];
        assert_eq!(
            (row["leaderCount"].as_i64(), row["controller"].as_bool()),
            (Some(2), Some(id == 1))
        );
        let gauges = [
            "kafka_server_replicamanager_leadercount",
            "kafka_controller_kafkacontroller_activecontrollercount",
            "kafka_controller_kafkacontroller_offlinepartitionscount",
        ];
        assert_eq!(gauges.map(|name| gauge(&cluster, id, name)), [2, i64::from(id == 1), 0]);
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let directories = cluster.connect(id).call(4, &request).unwrap().results;
        assert_eq!(directories[0].topics[0].partitions.len(), 2);
    }
}

#[test]
fn commands_work_through_any_broker() {
    let cluster = TestCluster::start(3, &[]);
    command(
        &cluster,
        2,
        &["topic", "create", "t", "--partitions", "2", "--replication-factor", "3"],
    );
    command(&cluster, 3, &["topic", "add-partitions", "t", "--total", "3"]);
    assert_eq!(sorted_leaders(&cluster, &["t"]), [1, 2, 3]);
    (0..3).for_each(|partition| _ = cluster.produce("t", partition, &[Message::new(partition)]));
    let consumed = command(&cluster, 3, &["consume", "t", "--group", "g", "--max", "3"]);
    let mut values: Vec<_> = consumed.lines().collect();
    values.sort_unstable();
    assert_eq!(values, ["0", "1", "2"]);
    assert!(command(&cluster, 2, &["group", "list"]).lines().any(|line| line.starts_with("g ")));
    command(&cluster, 2, &["topic", "trim", "t", "--before", "end", "--execute"]);
    let described = command(&cluster, 3, &["topic", "describe", "t", "--output", "json"]);
    assert_eq!(described.matches("\"logStartOffset\": 1").count(), 3, "{described}");
    command(&cluster, 3, &["topic", "delete", "t"]);
    assert_eq!(command(&cluster, 2, &["topic", "list"]), "");
}
