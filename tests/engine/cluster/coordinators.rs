//! The shards of the coordinators follow their partitions.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use highwater_kafka::ErrorCode;
use highwater_kafka_client::{Client, Cluster, ClusterOptions};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, FindCoordinatorRequest,
    HeartbeatRequest, JoinGroupRequest, ListGroupsRequest, OffsetCommitRequest, OffsetFetchRequest,
};

use super::placement::command;
use crate::support::cluster::{HANG_TIMEOUT, TestCluster};
use crate::support::group_requests::{commit_request, offset_of, text};

const OFFSETS: &str = "__consumer_offsets";
const ONE_SHARD: (&str, &str) = ("offsets.topic.num.partitions", "1");
const FIFTY_SHARDS: [(&str, &str); 2] =
    [("offsets.topic.num.partitions", "50"), ("transaction.state.log.num.partitions", "50")];

/// Broker 1 has the only shard of the group coordinator, and broker 2 is next.
fn start(count: i32) -> TestCluster {
    let mut cluster = TestCluster::start(count, &[ONE_SHARD]);
    cluster.create_topic("t", &[1], &[]);
    cluster.group_coordinator("g");
    cluster.place_shards(OFFSETS, &[1, 2]);
    cluster
}

fn commit(cluster: &TestCluster, broker: i32, group: &str, offset: i64) -> i16 {
    let request = commit_request(group, "t", vec![offset_of(0, offset)]);
    cluster.connect(broker).call(8, &request).unwrap().topics[0].partitions[0].error_code
}

fn fetch_request() -> OffsetFetchRequest {
    OffsetFetchRequest::default().with_group_id(text("g").into()).with_topics(None)
}

/// `None` if the broker has closed the connection.
fn fetch_code(cluster: &TestCluster, broker: i32) -> Option<i16> {
    cluster.connect(broker).call(7, &fetch_request()).ok().map(|response| response.error_code)
}

fn committed(cluster: &TestCluster) -> i64 {
    let response = cluster.connect_to_group("g").call(7, &fetch_request()).unwrap();
    response.topics[0].partitions[0].committed_offset
}

fn listed(cluster: &TestCluster, broker: i32) -> Vec<String> {
    let response = cluster.connect(broker).call(4, &ListGroupsRequest::default()).unwrap();
    assert_eq!(response.error_code, 0);
    let mut ids = Vec::from_iter(response.groups.iter().map(|group| group.group_id.to_string()));
    ids.sort_unstable();
    ids
}

/// The sorted numbers of partitions that the running brokers lead.
fn shares(cluster: &TestCluster, topic: &str) -> Vec<usize> {
    let image = cluster.image();
    let partitions = &image.topic(topic).unwrap().partitions;
    let count = |id| partitions.iter().filter(|state| state.leader.get() == id).count();
    let mut counts = Vec::from_iter(cluster.ids().into_iter().map(count));
    counts.sort_unstable();
    counts
}

/// Broker 2 is named for the shard of the fenced broker 1, and cannot adopt it until etcd is
/// released.
fn hold_failover(cluster: &TestCluster) {
    let wal = cluster.wal_of(2);
    cluster.etcd.hold_writes(move |key, _| key == wal);
    cluster.etcd.expire_lease_of(1);
    cluster.etcd.wait_until_holding();
}

#[test]
fn each_broker_serves_and_lists_the_groups_of_the_partitions_that_it_leads() {
    let mut cluster = TestCluster::start(3, &FIFTY_SHARDS);
    cluster.create_topic("t", &[1], &[]);
    // Kafka keeps these groups in these of its 50 partitions.
    for (group, shard) in [("g1", 42), ("my-group", 12), ("polygenelubricants", 0)] {
        assert_eq!(cluster.group_coordinator(group), cluster.leader(OFFSETS, shard));
    }
    assert_eq!(shares(&cluster, OFFSETS), [16, 17, 17]);
    let mut expected = BTreeMap::<_, Vec<_>>::new();
    for group in (10..40).map(|number| format!("g{number}")) {
        let coordinator = cluster.group_coordinator(&group);
        for broker in cluster.ids() {
            let code =
                if broker == coordinator { ErrorCode::None } else { ErrorCode::NotCoordinator };
            assert_eq!(commit(&cluster, broker, &group, 1), code.number());
        }
        expected.entry(coordinator).or_default().push(group);
    }
    assert_eq!(BTreeMap::from([1, 2, 3].map(|id| (id, listed(&cluster, id)))), expected);

    let keys = expected.values().map(|groups| text(&groups[0])).collect();
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
    let found = cluster.connect(3).call(4, &request).unwrap().coordinators;
    assert_eq!(Vec::from_iter(found.iter().map(|found| found.node_id.0)), [1, 2, 3]);
}

#[test]
fn a_new_broker_gets_its_share_of_the_shards_and_rebalance_restores_it() {
    let mut cluster = TestCluster::start(1, &FIFTY_SHARDS);
    cluster.group_coordinator("g");
    cluster.transaction_coordinator("id");
    (2..=3).for_each(|id| cluster.start_broker(id));
    for topic in [OFFSETS, "__transaction_state"] {
        assert!(shares(&cluster, topic).iter().all(|count| (16..=18).contains(count)));
    }
    (0..10).for_each(|shard| cluster.begin_reassignment(OFFSETS, shard, 1));
    cluster.settle();
    command(&cluster, 2, &["cluster", "rebalance"]);
    assert_eq!(shares(&cluster, OFFSETS), [16, 17, 17]);
    let status = command(&cluster, 3, &["cluster", "status", "--output", "json"]);
    let rows: Vec<serde_json::Value> = serde_json::from_str(&status).unwrap();
    let mut counts = Vec::from_iter(rows.iter().map(|row| row["shardCount"].as_i64().unwrap()));
    counts.sort_unstable();
    assert_eq!(counts, [33, 33, 34]);
}

#[test]
fn a_shard_that_comes_back_has_what_was_committed_meanwhile() {
    let mut cluster = start(2);
    for (offset, broker) in (1..).zip([1, 2, 1, 2]) {
        cluster.reassign(OFFSETS, 0, broker);
        if offset > 1 {
            assert_eq!(committed(&cluster), offset - 1);
        }
        assert_eq!(commit(&cluster, broker, "g", offset), 0);
        assert_eq!(commit(&cluster, 3 - broker, "g", 0), ErrorCode::NotCoordinator.number());
        assert_eq!((listed(&cluster, broker).len(), listed(&cluster, 3 - broker).len()), (1, 0));
    }
}

#[test]
fn a_request_during_a_hand_over_fails_only_when_the_next_coordinator_is_named() {
    let cluster = start(2);
    assert_eq!(commit(&cluster, 1, "g", 1), 0);
    cluster.hold_adoption(OFFSETS, 0, 2);
    let mut pending = cluster.connect(1);
    pending.send(8, &commit_request("g", "t", vec![offset_of(0, 2)])).unwrap();
    assert_eq!(cluster.group_coordinator("g"), 1);
    cluster.etcd.release();
    let response = pending.receive::<OffsetCommitRequest>(8).unwrap();
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NotCoordinator.number());
    assert_eq!((cluster.group_coordinator("g"), committed(&cluster)), (2, 1));
}

#[test]
fn a_member_that_waits_for_a_rebalance_is_told_when_its_shard_leaves() {
    let mut cluster = start(2);
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
    let join = JoinGroupRequest::default()
        .with_group_id(text("g").into())
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(600_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    let first = cluster.connect(1).call(3, &join).unwrap();
    let mut second = cluster.connect(1);
    second.send(3, &join).unwrap();
    let heartbeat = HeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(first.member_id)
        .with_generation_id(first.generation_id);
    cluster.wait_until("the second member waits", || {
        let code = cluster.connect(1).call(4, &heartbeat).unwrap().error_code;
        code == ErrorCode::RebalanceInProgress.number()
    });
    cluster.reassign(OFFSETS, 0, 2);
    let response = second.receive::<JoinGroupRequest>(3).unwrap();
    assert_eq!(response.error_code, ErrorCode::NotCoordinator.number());
}

#[test]
fn a_request_waits_while_the_next_coordinator_adopts_its_shard() {
    let cluster = start(2);
    assert_eq!(commit(&cluster, 1, "g", 7), 0);
    hold_failover(&cluster);
    let mut pending = cluster.connect(2);
    pending.send(7, &fetch_request()).unwrap();
    let mut listing = cluster.connect(2);
    listing.send(4, &ListGroupsRequest::default()).unwrap();
    assert_eq!(cluster.group_coordinator("g"), 2);
    cluster.etcd.release();
    let response = pending.receive::<OffsetFetchRequest>(7).unwrap();
    assert_eq!(response.topics[0].partitions[0].committed_offset, 7);
    assert_eq!(listing.receive::<ListGroupsRequest>(4).unwrap().groups.len(), 1);
}

#[test]
fn a_member_that_has_given_up_during_an_adoption_does_not_join() {
    let cluster = start(2);
    hold_failover(&cluster);
    let join = |member| {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text("g").into())
            .with_member_id(text(member))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![text("t").into()]))
            .with_topic_partitions(Some(Vec::new()))
    };
    let [mut gone, mut patient] = [2, 2].map(|id| cluster.connect(id));
    gone.send(1, &join("gone")).unwrap();
    patient.send(1, &join("patient")).unwrap();
    gone.shutdown_write().unwrap();
    assert!(gone.receive::<ConsumerGroupHeartbeatRequest>(1).is_err(), "the broker closes too");
    cluster.etcd.release();
    assert_eq!(patient.receive::<ConsumerGroupHeartbeatRequest>(1).unwrap().error_code, 0);
    let describe = ConsumerGroupDescribeRequest::default().with_group_ids(vec![text("g").into()]);
    let members = cluster.connect(2).call(1, &describe).unwrap().groups.remove(0).members;
    assert_eq!(Vec::from_iter(members.iter().map(|member| &*member.member_id)), ["patient"]);
}

/// librdkafka's `rd_kafka_err_action` retries an OffsetFetch after a disconnection, and not after
/// NOT_COORDINATOR.
#[test]
fn a_former_coordinator_makes_librdkafka_fetch_offsets_again() {
    let mut cluster = start(2);
    cluster.place_shards(OFFSETS, &[2]);
    assert_eq!([1, 2].map(|id| fetch_code(&cluster, id)), [None, Some(0)]);
    cluster.stop(1);
    let restarted_at = Instant::now();
    cluster.start_broker(1);
    cluster.wait_until("the former coordinator responds as Kafka does", || {
        fetch_code(&cluster, 1) == Some(ErrorCode::NotCoordinator.number())
    });
    assert!(restarted_at.elapsed() >= Duration::from_secs(5), "librdkafka had no time to move");
    cluster.running(2).broker().stop_groups();
    assert_eq!(fetch_code(&cluster, 2), None);
}

#[test]
fn a_shard_that_cannot_be_adopted_is_named_and_unavailable() {
    let cluster = start(2);
    assert_eq!(commit(&cluster, 1, "g", 7), 0);
    fs::remove_dir_all(cluster.store().join(cluster.wal_of(1))).unwrap();
    cluster.etcd.expire_lease_of(1);
    cluster.wait_until("it is fenced", || cluster.controller() == 2);
    assert_eq!(cluster.group_coordinator("g"), 2);
    let unavailable = ErrorCode::CoordinatorNotAvailable.number();
    assert_eq!(commit(&cluster, 2, "g", 8), unavailable);
    let listed = cluster.connect(2).call(4, &ListGroupsRequest::default()).unwrap();
    assert_eq!(listed.error_code, unavailable);
    let status = command(&cluster, 2, &["cluster", "status"]);
    assert!(status.ends_with("\n2 partitions without a leader\n"), "{status}");
}

/// A shard could go to a broker that has responded, from one that has not.
#[test]
fn a_list_of_all_shards_is_repeated_after_a_move_and_fails_while_they_keep_moving() {
    let mut cluster = start(2);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let bootstrap = cluster.running(1).bootstrap_servers();
    let mut list_with_moves = |moves: usize, timeout| {
        let options = ClusterOptions {
            memory: None,
            bootstrap: bootstrap.clone(),
            client_id: "test".to_owned(),
            timeout,
            security: Default::default(),
        };
        let mut calls = 0;
        let call = async |_: &mut Client| {
            calls += 1;
            if calls <= moves {
                let next = 3 - cluster.leader(OFFSETS, 0);
                let place = || cluster.place_shards(OFFSETS, &[next]);
                std::thread::scope(|scope| drop(scope.spawn(place)));
            }
            Ok(calls)
        };
        runtime.block_on(async {
            Cluster::connect(options).await?.on_every_coordinator(OFFSETS, call).await
        })
    };
    assert_eq!(list_with_moves(0, HANG_TIMEOUT).unwrap(), [(1, 1), (2, 2)]);
    assert_eq!(list_with_moves(1, HANG_TIMEOUT).unwrap(), [(1, 3), (2, 4)]);
    let error = list_with_moves(usize::MAX, Duration::from_secs(3)).unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::CoordinatorLoadInProgress), "{error}");
}
