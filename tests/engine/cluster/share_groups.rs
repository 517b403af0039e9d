//! Share groups whose partitions, group coordinator and share coordinator are on different brokers.

use std::ops::RangeInclusive;

use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{
    DeleteRecordsRequest, DescribeShareGroupOffsetsRequest, IncrementalAlterConfigsRequest,
    ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse, ShareGroupHeartbeatRequest,
};
use uuid::Uuid;

use crate::support::cluster::TestCluster;
use crate::support::group_requests::text;
use crate::support::raw::Connection;
use crate::support::scheduling::Message;
use crate::support::share::{ACCEPT, REJECT, RELEASE, ShareMember, Verdict, acquired, start_at};

const SHARE_STATE: &str = "__share_group_state";

const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const NOT_COORDINATOR: i16 = 16;

/// Offsets with their delivery count.
type Acquired = Vec<(RangeInclusive<i64>, i16)>;

/// Broker 2 leads `t-0`, which has ten records, and the group `g` starts at the first. Broker 1 has
/// the share coordinator, and broker 3 the group coordinator.
fn start() -> TestCluster {
    let mut cluster = TestCluster::start(3, &[]);
    cluster.create_topic("t", &[2], &[]);
    cluster.produce("t", 0, &Vec::from_iter((0..10).map(Message::new)));
    configure_group(&mut cluster, "highwater.share.redelivery.backoff.ms", "0");
    reset(&mut cluster, 0);
    cluster.place_shards(SHARE_STATE, &[1]);
    cluster.place_shards("__consumer_offsets", &[3]);
    cluster
}

fn reset(cluster: &mut TestCluster, offset: i64) {
    let request = start_at("g", "t", 0, offset);
    let response = cluster.connect_to_group("g").call(0, &request).unwrap();
    assert_eq!(response.error_code, 0, "{response:?}");
    assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
    cluster.settle();
}

pub(super) fn configure_group(cluster: &mut TestCluster, key: &str, value: &str) {
    configure_on_controller(cluster, key, value);
    cluster.settle();
}

fn configure_on_controller(cluster: &TestCluster, key: &str, value: &str) {
    const GROUP: i8 = 32;
    let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default().with_resource_type(GROUP);
    let resource = resource.with_resource_name(text("g")).with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = cluster.connect(cluster.controller()).call(1, &request).unwrap();
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

pub(super) fn wait_for_long_poll(cluster: &TestCluster, broker: i32) {
    let waiting = &cluster.running(broker).broker().metrics.fetches_waiting;
    cluster.wait_until("a fetch waits", || waiting.get() > 0);
}

/// A member on its own connection to the leader of `t-0`.
struct Worker {
    connection: Connection,
    member: ShareMember,
}

impl Worker {
    fn new(cluster: &TestCluster, id: &str) -> Self {
        let topic_id = Uuid::from_bytes(cluster.image().topic("t").unwrap().id.to_bytes());
        let member = ShareMember::new("g", id, topic_id, 0);
        Self { connection: cluster.connect_to_leader("t", 0), member }
    }

    fn fetch(&mut self) -> Acquired {
        let response = self.connection.call(1, &self.member.fetch(100, &[])).unwrap();
        let partition = first_partition(&response);
        assert_eq!(partition.error_code, 0, "{partition:?}");
        acquired(&partition)
    }

    /// Returns the partition's error code.
    fn acknowledge(&mut self, verdicts: &[Verdict]) -> i16 {
        let response = self.connection.call(1, &self.member.acknowledge(verdicts)).unwrap();
        assert_eq!(response.error_code, 0, "{response:?}");
        response.responses[0].partitions[0].error_code
    }
}

fn first_partition(response: &ShareFetchResponse) -> PartitionData {
    assert_eq!(response.error_code, 0, "{response:?}");
    response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions)
        .next()
        .cloned()
        .unwrap_or_default()
}

/// Leaves 3 released, 4 and 7 to 9 locked, and the others finished.
fn work(cluster: &TestCluster) -> Worker {
    let mut worker = Worker::new(cluster, "first");
    assert_eq!(worker.fetch(), [(0..=9, 1)]);
    assert_eq!(worker.acknowledge(&[(0..=2, ACCEPT), (3..=3, RELEASE), (5..=6, ACCEPT)]), 0);
    worker
}

/// Finishes what [`work`] has left, after its locks were lost.
fn finish_work(cluster: &TestCluster) {
    let mut worker = Worker::new(cluster, "second");
    assert_eq!(worker.fetch(), [(3..=3, 2), (4..=4, 1), (7..=9, 1)]);
    assert_eq!(worker.acknowledge(&[(3..=4, ACCEPT), (7..=9, ACCEPT)]), 0);
    assert_eq!(worker.fetch(), []);
}

#[test]
fn a_reassignment_keeps_acknowledgements_and_redirects_the_members() {
    let mut cluster = start();
    let mut worker = work(&cluster);
    cluster.reassign("t", 0, 3);
    let address = cluster.running(3).addresses()[0];

    let response = worker.connection.call(1, &worker.member.fetch(100, &[])).unwrap();
    let partition = first_partition(&response);
    let node = &response.node_endpoints[0];
    assert_eq!(partition.error_code, NOT_LEADER_OR_FOLLOWER);
    assert_eq!(partition.current_leader.leader_id, 3);
    assert_eq!((node.node_id.0, node.port), (3, address.port().into()));

    let request = worker.member.acknowledge(&[(4..=4, ACCEPT)]);
    let response = worker.connection.call(1, &request).unwrap();
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, NOT_LEADER_OR_FOLLOWER);
    assert_eq!(partition.current_leader.leader_id, 3);
    assert_eq!(response.node_endpoints[0].port, i32::from(address.port()));

    finish_work(&cluster);
    // The first leader must not return to what it had in memory.
    cluster.reassign("t", 0, 2);
    cluster.produce("t", 0, &[Message::new(10)]);
    assert_eq!(Worker::new(&cluster, "third").fetch(), [(10..=10, 1)]);
}

#[test]
fn a_waiting_fetch_ends_when_its_partition_moves() {
    let mut cluster = start();
    let mut worker = Worker::new(&cluster, "first");
    assert_eq!(worker.fetch(), [(0..=9, 1)]);
    let request = worker.member.fetch(100, &[]).with_max_wait_ms(3_600_000);
    worker.connection.send(1, &request).unwrap();
    wait_for_long_poll(&cluster, 2);
    cluster.reassign("t", 0, 3);
    let response = worker.connection.receive::<ShareFetchRequest>(1).unwrap();
    assert_eq!(first_partition(&response).error_code, NOT_LEADER_OR_FOLLOWER);
}

#[test]
fn a_failover_of_the_leader_repeats_only_unfinished_records() {
    let mut cluster = start();
    let _worker = work(&cluster);
    cluster.crash(2);
    finish_work(&cluster);
}

#[test]
fn a_failover_of_the_share_coordinator_keeps_the_state_and_the_locks() {
    let mut cluster = start();
    cluster.reassign("t", 0, 3);
    let mut worker = work(&cluster);
    cluster.crash(1);
    assert_eq!(worker.acknowledge(&[(7..=8, ACCEPT)]), 0);
    cluster.crash(3);
    assert_eq!(Worker::new(&cluster, "second").fetch(), [(3..=3, 2), (4..=4, 1), (9..=9, 1)]);
}

#[test]
fn a_share_coordinator_that_comes_back_has_what_was_written_meanwhile() {
    let mut cluster = start();
    let mut worker = work(&cluster);
    for (broker, offset) in [(2, 7), (3, 8), (1, 9)] {
        cluster.place_shards(SHARE_STATE, &[broker]);
        assert_eq!(worker.acknowledge(&[(offset..=offset, ACCEPT)]), 0);
    }
    cluster.crash(2);
    assert_eq!(Worker::new(&cluster, "second").fetch(), [(3..=3, 2), (4..=4, 1)]);
}

#[test]
fn an_acknowledgement_follows_a_share_coordinator_that_is_being_handed_over() {
    let mut cluster =
        TestCluster::start(3, &[("share.coordinator.state.topic.num.partitions", "1")]);
    cluster.create_topic("t", &[2], &[]);
    cluster.produce("t", 0, &Vec::from_iter((0..10).map(Message::new)));
    configure_group(&mut cluster, "highwater.share.redelivery.backoff.ms", "0");
    reset(&mut cluster, 0);
    cluster.place_shards(SHARE_STATE, &[1]);
    let mut worker = work(&cluster);
    cluster.hold_adoption(SHARE_STATE, 0, 3);
    worker.connection.send(1, &worker.member.acknowledge(&[(7..=8, ACCEPT)])).unwrap();
    // This takes longer than the acknowledgement needs to reach broker 1.
    cluster.produce("t", 0, &[Message::new(10)]);
    cluster.etcd.release();
    let response = worker.connection.receive::<ShareAcknowledgeRequest>(1).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
    assert_eq!(worker.acknowledge(&[(9..=9, ACCEPT)]), 0, "the locks remain");
    cluster.crash(2);
    assert_eq!(Worker::new(&cluster, "second").fetch(), [(3..=3, 2), (4..=4, 1), (10..=10, 1)]);
}

#[test]
fn a_reset_reaches_a_leader_that_has_nothing_to_write() {
    let mut cluster = start();
    let mut worker = Worker::new(&cluster, "first");
    assert_eq!(worker.fetch(), [(0..=9, 1)]);
    assert_eq!(worker.acknowledge(&[(0..=9, ACCEPT)]), 0);
    reset(&mut cluster, 4);
    assert_eq!(worker.fetch(), [(4..=9, 1)]);
}

#[test]
fn the_first_fetch_starts_where_a_config_says_that_another_broker_has_just_set() {
    let mut cluster = TestCluster::start(3, &[]);
    cluster.create_topic("t", &[2], &[]);
    cluster.produce("t", 0, &Vec::from_iter((0..10).map(Message::new)));
    let join = ShareGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text("first"))
        .with_subscribed_topic_names(Some(vec![text("t").into()]));
    cluster.wait_until("the state of the share-partition is initialized", || {
        let response = cluster.connect_to_group("g").call(1, &join).unwrap();
        response.assignment.is_some_and(|assignment| !assignment.topic_partitions.is_empty())
    });
    cluster.place_shards(SHARE_STATE, &[3]);
    let mut worker = Worker::new(&cluster, "first");
    cluster.etcd.stall_watches();
    configure_on_controller(&cluster, "share.auto.offset.reset", "earliest");
    assert_eq!(worker.fetch(), [(0..=9, 1)]);
    // A planned stop would wait for brokers that do not notice it.
    cluster.crash_all();
}

#[test]
fn a_start_offset_beyond_the_log_is_truncated_by_the_leader() {
    let mut cluster = start();
    reset(&mut cluster, 50);
    let mut worker = Worker::new(&cluster, "first");
    let response = worker.connection.call(1, &worker.member.fetch(100, &[])).unwrap();
    assert_eq!(first_partition(&response).error_code, NOT_LEADER_OR_FOLLOWER);
    cluster.produce("t", 0, &[Message::new(10)]);
    assert_eq!(worker.fetch(), [(10..=10, 1)]);
}

#[test]
fn only_the_group_coordinator_describes_the_offsets_of_a_remote_partition() {
    let cluster = start();
    let _worker = work(&cluster);
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(text("g").into());
    let request = DescribeShareGroupOffsetsRequest::default();
    let request = request.with_groups(vec![group.with_topics(None)]);
    let describe = |broker| cluster.connect(broker).call(0, &request).unwrap().groups.remove(0);
    let partition = &describe(3).topics[0].partitions[0];
    assert_eq!((partition.error_code, partition.start_offset), (0, 3));
    assert_eq!(describe(2).error_code, NOT_COORDINATOR);
}

#[test]
fn a_waiting_dead_letter_holds_its_record_from_the_first_request_to_a_new_leader() {
    const POLICY_VIOLATION: i16 = 44;
    let mut cluster = start();
    configure_group(&mut cluster, "errors.deadletterqueue.topic.name", "dlq.t");
    let mut worker = Worker::new(&cluster, "first");
    assert_eq!(worker.fetch(), [(0..=9, 1)]);
    assert_eq!(worker.acknowledge(&[(0..=1, REJECT)]), 0);
    let partitions = vec![DeleteRecordsPartition::default().with_offset(10)];
    let topic = DeleteRecordsTopic::default().with_name(text("t").into());
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic.with_partitions(partitions)])
        .with_timeout_ms(30_000);
    for leader in [3, 1, 2] {
        let mut connection = cluster.connect(leader);
        cluster.begin_reassignment("t", 0, leader);
        let code = loop {
            match connection.call(2, &request).unwrap().topics[0].partitions[0].error_code {
                NOT_LEADER_OR_FOLLOWER => {}
                code => break code,
            }
        };
        assert_eq!(code, POLICY_VIOLATION, "at broker {leader}");
        cluster.settle();
    }
}

#[test]
fn a_new_leader_writes_missing_dead_letters_without_a_fetch() {
    let mut cluster = start();
    configure_group(&mut cluster, "errors.deadletterqueue.topic.name", "dlq.t");
    let mut worker = Worker::new(&cluster, "first");
    assert_eq!(worker.fetch(), [(0..=9, 1)]);
    assert_eq!(worker.acknowledge(&[(0..=1, REJECT)]), 0);
    cluster.reassign("t", 0, 3);
    cluster.create_topic("dlq.t", &[3], &[("errors.deadletterqueue.group.enable", "true")]);
    cluster.wait_until("the dead letters are written", || cluster.read_all("dlq.t", 0).len() == 2);
}

#[test]
fn a_new_leader_skips_the_dead_letters_that_another_broker_already_has() {
    let mut cluster = start();
    configure_group(&mut cluster, "errors.deadletterqueue.topic.name", "dlq.other");
    let mut worker = Worker::new(&cluster, "first");
    assert_eq!(worker.fetch(), [(0..=9, 1)]);
    assert_eq!(worker.acknowledge(&[(0..=1, REJECT)]), 0);
    let configs = [
        ("errors.deadletterqueue.group.enable", "true"),
        ("message.timestamp.type", "LogAppendTime"),
    ];
    cluster.create_topic("dlq.t", &[1], &configs);
    let written = Message::new(0)
        .with("__dlq.errors.group", "g")
        .with("__dlq.errors.topic.id", cluster.image().topic("t").unwrap().id)
        .with("__dlq.errors.partition", 0)
        .with("__dlq.errors.offset", 0);
    cluster.produce("dlq.t", 0, &[written]);
    cluster.reassign("t", 0, 3);
    configure_group(&mut cluster, "errors.deadletterqueue.topic.name", "dlq.t");
    cluster.wait_until("a dead letter is written", || cluster.read_all("dlq.t", 0).len() > 1);
    let values = cluster.read_all("dlq.t", 0).into_iter().map(|letter| letter.value.unwrap());
    assert_eq!(Vec::from_iter(values), ["0", "1"]);
}
