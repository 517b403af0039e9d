//! Transactions and lag when the coordinators and the partitions are on different brokers.

use std::time::Duration;

use bytes::{Buf, BytesMut};
use highwater_records::builder::BatchTemplate;
use highwater_types::{ProducerEpoch, ProducerId};
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, DeleteTopicsRequest, DescribeProducersRequest, EndTxnRequest,
    InitProducerIdRequest, WriteTxnMarkersRequest,
};
use kafka_protocol::protocol::Encodable;

use crate::support::cluster::{HANG_TIMEOUT, TestCluster};
use crate::support::group_requests::{commit_request, offset_of, text};
use crate::support::raw::Connection;
use crate::support::requests::produce_batch;
use crate::support::scheduling::{Message, decode, encode, fetch_at};
use crate::support::share::start_at;
use crate::support::tier;
use crate::tiering::client::send;
use crate::tiering::node::Node;

const TRANSACTION_STATE: &str = "__transaction_state";
/// The shard of the transactional id: Java's hash code of "id" is 3355.
const SHARD: i32 = 1;

const NOT_LEADER: i16 = 6;
const NOT_COORDINATOR: i16 = 16;
const INVALID_PRODUCER_EPOCH: i16 = 47;
const TRANSACTION_ABORTABLE: i16 = 120;
/// A coordinator is loading or unavailable, or the previous transaction is still ending.
const RETRIABLE: [i16; 4] = [14, 15, 19, 51];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Version {
    One,
    Two,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Outcome {
    Commit,
    Abort,
}

/// Writes to the first three partitions of `t`.
#[derive(Clone)]
pub(super) struct Producer {
    version: Version,
    id: i64,
    epoch: i16,
    sequences: [i32; 3],
}

/// Repeats a request as a client does, and returns its final error code.
fn retry_transient(cluster: &TestCluster, mut request: impl FnMut() -> i16) -> i16 {
    let mut code = 0;
    cluster.wait_until("the response is final", || {
        code = request();
        !RETRIABLE.contains(&code)
    });
    code
}

/// Broker 1 has the transaction coordinator, and then broker 2. Broker 3 has the group coordinator.
pub(super) fn start(settings: &[(&str, &str)]) -> TestCluster {
    let mut cluster = TestCluster::start(3, settings);
    cluster.create_topic("t", &[1, 2, 3], &[]);
    cluster.transaction_coordinator("id");
    cluster.place_shards(TRANSACTION_STATE, &[1, 2]);
    cluster.group_coordinator("g");
    cluster.place_shards("__consumer_offsets", &[3]);
    cluster
}

fn coordinator(cluster: &TestCluster) -> Connection {
    cluster.connect(cluster.transaction_coordinator("id"))
}

fn init_request() -> InitProducerIdRequest {
    let request = InitProducerIdRequest::default().with_transaction_timeout_ms(600_000);
    request.with_transactional_id(Some(text("id").into()))
}

/// A new instance of the producer ends its open transaction.
pub(super) fn abort_open(node: &Node) {
    node.wait_until("the producer is initialized", || {
        node.call(4, &init_request()).error_code == 0
    });
}

fn partitions(indexes: &[i32]) -> Vec<AddPartitionsToTxnTopic> {
    let topic = AddPartitionsToTxnTopic::default().with_name(text("t").into());
    vec![topic.with_partitions(indexes.to_vec())]
}

impl Producer {
    pub(super) fn init(cluster: &TestCluster, version: Version) -> Self {
        let mut producer = Self { version, id: -1, epoch: -1, sequences: [0; 3] };
        let code = retry_transient(cluster, || {
            let response = coordinator(cluster).call(4, &init_request()).unwrap();
            producer.id = response.producer_id.0;
            producer.epoch = response.producer_epoch;
            response.error_code
        });
        assert_eq!(code, 0);
        producer
    }

    /// Uses version 6 of InitProducerId, which the codec library lacks.
    fn init_two_phase(cluster: &TestCluster, keeps_prepared: bool) -> Self {
        let mut body = BytesMut::new();
        init_request().encode(&mut body, 5).unwrap();
        let body = [&body[..body.len() - 1], &[1, u8::from(keeps_prepared), 0]].concat();
        let mut producer = Self { version: Version::Two, id: -1, epoch: -1, sequences: [0; 3] };
        let code = retry_transient(cluster, || {
            let mut response = coordinator(cluster).call_raw(22, 6, &body).unwrap();
            let _throttle_ms = response.get_i32();
            let code = response.get_i16();
            producer.id = response.get_i64();
            producer.epoch = response.get_i16();
            code
        });
        assert_eq!(code, 0);
        producer
    }

    fn add(&self, cluster: &TestCluster, indexes: &[i32]) {
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text("id").into())
            .with_v3_and_below_producer_id(self.id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(partitions(indexes));
        let code = retry_transient(cluster, || {
            let response = coordinator(cluster).call(3, &request).unwrap();
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        assert_eq!(code, 0);
    }

    fn send(&mut self, cluster: &TestCluster, partition: i32, value: &str) -> i16 {
        let template = BatchTemplate {
            transactional: true,
            producer_id: ProducerId::new(self.id),
            producer_epoch: ProducerEpoch::new(self.epoch),
            base_sequence: self.sequences[partition as usize],
            ..BatchTemplate::default()
        };
        let request = produce_batch("t", partition, encode(&[Message::new(value)], template))
            .with_transactional_id(Some(text("id").into()));
        let version = if self.version == Version::Two { 12 } else { 11 };
        let code = retry_transient(cluster, || {
            let response = cluster.connect_to_leader("t", partition).call(version, &request);
            response.unwrap().responses[0].partition_responses[0].error_code
        });
        self.sequences[partition as usize] += i32::from(code == 0);
        code
    }

    pub(super) fn write(&mut self, cluster: &TestCluster, value: &str) {
        if self.version == Version::One {
            self.add(cluster, &[0, 1, 2]);
        }
        assert_eq!([0, 1, 2].map(|partition| self.send(cluster, partition, value)), [0; 3]);
    }

    pub(super) fn end(&mut self, cluster: &TestCluster, outcome: Outcome) {
        let request = EndTxnRequest::default()
            .with_transactional_id(text("id").into())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(outcome == Outcome::Commit);
        let version = if self.version == Version::Two { 5 } else { 4 };
        let code = retry_transient(cluster, || {
            let response = coordinator(cluster).call(version, &request).unwrap();
            if self.version == Version::Two && response.error_code == 0 {
                self.id = response.producer_id.0;
                self.epoch = response.producer_epoch;
                self.sequences = [0; 3];
            }
            response.error_code
        });
        assert_eq!(code, 0);
    }
}

/// What a read_committed consumer gets, or `None` while a transaction is open. Each transaction has
/// one record in the partition.
fn committed(cluster: &TestCluster, partition: i32) -> Option<Vec<String>> {
    committed_through(cluster.connect_to_leader("t", partition), partition)
}

pub(super) fn committed_through(mut connection: Connection, partition: i32) -> Option<Vec<String>> {
    let mut values = Vec::new();
    let mut offset = 0;
    loop {
        let request = fetch_at("t", partition, offset, Duration::ZERO).with_isolation_level(1);
        let data = connection.call(12, &request).unwrap().responses.remove(0).partitions.remove(0);
        assert_eq!(data.error_code, 0);
        let (messages, Some(next)) = decode(&data.records.unwrap_or_default()) else {
            return (offset == data.high_watermark).then_some(values);
        };
        let aborted = data.aborted_transactions.unwrap_or_default();
        let is_committed =
            |message: &Message| aborted.iter().all(|txn| txn.first_offset != message.offset);
        values
            .extend(messages.into_iter().filter(is_committed).filter_map(|message| message.value));
        offset = next;
    }
}

#[track_caller]
fn assert_committed(cluster: &TestCluster, expected: &[&str]) {
    for partition in 0..3 {
        cluster.wait_until("the marker is written", || committed(cluster, partition).is_some());
        assert_eq!(committed(cluster, partition).unwrap(), expected, "in partition {partition}");
    }
}

#[test]
fn transactions_over_three_brokers_commit_and_abort() {
    for version in [Version::One, Version::Two] {
        let cluster = start(&[]);
        let mut producer = Producer::init(&cluster, version);
        for (value, outcome) in
            [("a", Outcome::Commit), ("b", Outcome::Abort), ("c", Outcome::Commit)]
        {
            producer.write(&cluster, value);
            assert_eq!(committed(&cluster, 2), None);
            producer.end(&cluster, outcome);
        }
        assert_committed(&cluster, &["a", "c"]);
    }
}

const CHANGES: [fn(&mut TestCluster); 6] = [
    |cluster| cluster.place_shards(TRANSACTION_STATE, &[3]),
    |cluster| [3, 1].into_iter().for_each(|id| cluster.place_shards(TRANSACTION_STATE, &[id])),
    |cluster| cluster.reassign("t", 1, 3),
    |cluster| cluster.crash(3),
    |cluster| cluster.crash(1),
    |cluster| cluster.stop(1),
];

#[test]
fn an_open_transaction_ends_after_its_partitions_or_its_coordinator_have_moved() {
    for (version, change) in tier::pairs(&[Version::One, Version::Two], &CHANGES) {
        let mut cluster = start(&[]);
        let mut producer = Producer::init(&cluster, version);
        producer.write(&cluster, "a");
        change(&mut cluster);
        assert_eq!([0, 1, 2].map(|partition| committed(&cluster, partition)), [None, None, None]);
        producer.end(&cluster, Outcome::Commit);
        producer.write(&cluster, "b");
        producer.end(&cluster, Outcome::Abort);
        assert_committed(&cluster, &["a"]);
    }
}

#[test]
fn markers_wait_for_a_partition_that_is_being_handed_over_and_outlive_their_coordinator() {
    for (version, is_coordinator_lost) in
        [(Version::One, false), (Version::One, true), (Version::Two, true)]
    {
        let mut cluster = start(&[]);
        let mut producer = Producer::init(&cluster, version);
        producer.write(&cluster, "a");
        cluster.hold_adoption("t", 1, 3);
        producer.end(&cluster, Outcome::Commit);
        cluster.wait_until("the other markers are written", || committed(&cluster, 0).is_some());
        if is_coordinator_lost {
            cluster.etcd.expire_lease_of(1);
            cluster.wait_until("it is fenced", || cluster.controller() != 1);
            cluster.etcd.release();
            cluster.crash(1);
        } else {
            cluster.etcd.release();
            cluster.settle();
        }
        producer.write(&cluster, "b");
        producer.end(&cluster, Outcome::Abort);
        assert_committed(&cluster, &["a"]);
    }
}

#[test]
fn a_leader_verifies_a_transaction_with_its_coordinator() {
    let cluster = start(&[]);
    let mut producer = Producer::init(&cluster, Version::One);
    producer.add(&cluster, &[1]);
    assert_eq!(
        [1, 2].map(|broker| producer.send(&cluster, broker, "a")),
        [0, TRANSACTION_ABORTABLE]
    );

    let mut successor = Producer::init(&cluster, Version::Two);
    for version in [Version::One, Version::Two] {
        let mut fenced = Producer { version, ..producer.clone() };
        assert_eq!(
            [1, 2].map(|broker| fenced.send(&cluster, broker, "b")),
            [INVALID_PRODUCER_EPOCH; 2]
        );
    }
    successor.write(&cluster, "c");
    successor.end(&cluster, Outcome::Commit);
    assert_committed(&cluster, &["c"]);
}

#[test]
fn a_transaction_ends_although_its_topic_was_deleted_and_created_on_other_brokers() {
    let mut cluster = start(&[]);
    let mut producer = Producer::init(&cluster, Version::One);
    let delete = |cluster: &TestCluster| {
        let request = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]);
        assert_eq!(cluster.connect(1).call(5, &request).unwrap().responses[0].error_code, 0);
    };
    producer.write(&cluster, "a");
    delete(&cluster);
    cluster.create_topic("t", &[2, 3, 1], &[]);
    producer.sequences = [0; 3];
    producer.write(&cluster, "b");
    producer.end(&cluster, Outcome::Commit);
    assert_committed(&cluster, &["b"]);

    producer.write(&cluster, "c");
    delete(&cluster);
    producer.end(&cluster, Outcome::Commit);
    // This waits until the transaction is complete.
    assert!(Producer::init(&cluster, Version::One).epoch > producer.epoch);
}

#[test]
fn a_prepared_transaction_is_kept_and_committed_by_the_next_coordinator() {
    let mut cluster = start(&[
        ("transaction.two.phase.commit.enable", "true"),
        ("unstable.api.versions.enable", "true"),
    ]);
    Producer::init_two_phase(&cluster, false).write(&cluster, "a");
    cluster.crash(1);
    let mut recovered = Producer::init_two_phase(&cluster, true);
    assert_eq!(committed(&cluster, 2), None);
    recovered.end(&cluster, Outcome::Commit);
    assert_committed(&cluster, &["a"]);
}

#[test]
fn a_new_leader_lists_a_transaction_that_no_coordinator_knows_and_leaves_it_open() {
    let mut cluster = start(&[("transaction.partition.verification.enable", "false")]);
    let mut producer = Producer::init(&cluster, Version::One);
    assert_eq!(producer.send(&cluster, 1, "a"), 0);
    cluster.reassign(TRANSACTION_STATE, 0, 2);
    cluster.reassign("t", 1, 3);
    wait_until_in_doubt(&cluster, 3, "t-1");
    assert_eq!(committed(&cluster, 1), None);
}

/// Returns all notes of the broker.
fn wait_until_in_doubt(cluster: &TestCluster, broker: i32, partition: &str) -> String {
    let notes = || cluster.running(broker).broker().health.notes_summary().unwrap_or_default();
    let note = format!("in {partition}: open since offset 0, and its outcome is unknown");
    cluster.wait_until("the transaction is listed", || notes().contains(&note));
    notes()
}

#[test]
fn a_transaction_that_ends_while_its_coordinator_is_asked_is_not_listed() {
    let mut cluster = start(&[("transaction.partition.verification.enable", "false")]);
    let mut producer = Producer::init(&cluster, Version::One);
    producer.add(&cluster, &[2]);
    assert_eq!(producer.send(&cluster, 2, "a"), 0);
    // A coordinator responds to the new leader only when none of its shards is moving.
    cluster.hold_adoption(TRANSACTION_STATE, 1 - SHARD, 2);
    cluster.begin_reassignment("t", 2, 1);
    cluster.wait_until("it has moved", || cluster.serves(1, "t", 2));
    producer.end(&cluster, Outcome::Commit);
    producer.add(&cluster, &[2]);
    producer.end(&cluster, Outcome::Abort);
    producer.add(&cluster, &[0]);
    cluster.etcd.release();
    cluster.settle();

    // A broker checks its transactions in order.
    assert_eq!(producer.send(&cluster, 1, "b"), 0);
    cluster.reassign("t", 1, 1);
    let notes = wait_until_in_doubt(&cluster, 1, "t-1");
    assert!(!notes.contains("in t-2"), "{notes}");
}

#[test]
fn a_follower_describes_the_producers_as_its_leader_does() {
    let cluster = start(&[]);
    cluster.set_replicas("t", 1, &[2, 3]);
    let mut producer = Producer::init(&cluster, Version::One);
    producer.write(&cluster, "a");
    let topic = TopicRequest::default().with_name(text("t").into());
    let request = DescribeProducersRequest::default()
        .with_topics(vec![topic.with_partition_indexes(vec![0, 1, 2])]);
    let describe = |id| cluster.connect(id).call(0, &request).unwrap().topics.remove(0).partitions;
    let leader = describe(2);
    let follower = describe(3);
    let codes: Vec<_> = follower.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [NOT_LEADER, 0, 0]);
    let [open] = &follower[1].active_producers[..] else { panic!("{follower:?}") };
    assert_eq!((open.producer_id.0, open.current_txn_start_offset), (producer.id, 0));
    assert_eq!(follower[1], leader[1]);
    assert_eq!(describe(1)[1].error_code, NOT_LEADER);
}

#[test]
fn only_the_leader_or_the_coordinator_serves_the_requests_of_tools() {
    let cluster = start(&[]);
    let mut producer = Producer::init(&cluster, Version::One);
    producer.write(&cluster, "a");
    let topic = TopicRequest::default().with_name(text("t").into()).with_partition_indexes(vec![1]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let described = [1, 2].map(|id| {
        let partition = &cluster.connect(id).call(0, &request).unwrap().topics[0].partitions[0];
        (partition.error_code, partition.active_producers.len())
    });
    assert_eq!(described, [(NOT_LEADER, 0), (0, 1)]);

    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(text("id").into())
        .with_producer_id(producer.id.into())
        .with_producer_epoch(producer.epoch)
        .with_verify_only(true)
        .with_topics(partitions(&[1]));
    let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
    let verified = [1, 2].map(|id| {
        let result = &cluster.connect(id).call(4, &request).unwrap().results_by_transaction[0];
        result.topic_results[0].results_by_partition[0].partition_error_code
    });
    assert_eq!(verified, [0, NOT_COORDINATOR]);
    assert_eq!(cluster.connect(2).call(4, &init_request()).unwrap().error_code, NOT_COORDINATOR);

    let abort = |id: i32, topic: &str| {
        let topic = WritableTxnMarkerTopic::default().with_name(text(topic).into());
        let marker = WritableTxnMarker::default()
            .with_producer_id(producer.id.into())
            .with_producer_epoch(producer.epoch)
            .with_topics(vec![topic.with_partition_indexes(vec![1])]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        cluster.connect(id).call(1, &request).unwrap().markers[0].topics[0].partitions[0].error_code
    };
    assert_eq!([abort(1, "t"), abort(2, "__consumer_offsets")], [NOT_LEADER; 2]);
    assert_eq!((abort(2, "t"), committed(&cluster, 1)), (0, Some(Vec::new())));
}

#[test]
fn the_coordinator_of_a_group_reports_its_lag_in_the_partitions_of_all_brokers() {
    let mut cluster = start(&[]);
    for partition in 0..3 {
        let message = Message { timestamp: 1_000, ..Message::new("a") };
        cluster.produce("t", partition, &vec![message; 2 + partition as usize]);
        let commit = commit_request("g", "t", vec![offset_of(partition, 1)]);
        let commit =
            || cluster.connect(3).call(8, &commit).unwrap().topics[0].partitions[0].error_code;
        assert_eq!(retry_transient(&cluster, commit), 0);
        let reset =
            || cluster.connect(3).call(0, &start_at("s", "t", partition, 1)).unwrap().error_code;
        assert_eq!(retry_transient(&cluster, reset), 0);
    }
    for change in [|_: &mut TestCluster| (), |cluster: &mut TestCluster| cluster.crash(3)] {
        change(&mut cluster);
        let values = |name: &str| series(&cluster, name);
        cluster.wait_until("all links are up", || {
            values("kafka_consumergroup_lag").len() == 3 && values("highwater_share_lag").len() == 3
        });
        assert_eq!(values("kafka_consumergroup_lag"), [1.0, 2.0, 3.0]);
        assert_eq!(values("highwater_share_lag"), [1.0, 2.0, 3.0]);
        let ages = values("highwater_consumergroup_lag_seconds");
        assert!(
            ages.len() == 3 && ages.iter().all(|age| *age > HANG_TIMEOUT.as_secs_f64()),
            "{ages:?}"
        );
    }
}

/// The values of a metric on all brokers.
fn series(cluster: &TestCluster, name: &str) -> Vec<f64> {
    let request = b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n";
    let scrape = |id| send(cluster.running(id).http_address().unwrap(), request);
    let pages = cluster.ids().into_iter().map(|id| std::io::read_to_string(scrape(id)).unwrap());
    let pages: String = pages.collect();
    let lines = pages.lines().filter(|line| line.starts_with(&format!("{name}{{")));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect()
}

/// Waits until broker 1 has reached the leader of `t-0`.
pub fn wait_for_link(cluster: &mut TestCluster) {
    cluster.group_coordinator("g");
    cluster.place_shards("__consumer_offsets", &[1]);
    let commit = commit_request("g", "t", vec![offset_of(0, 0)]);
    let response = cluster.connect(1).call(8, &commit).unwrap();
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    cluster.wait_until("it has the lag", || !series(cluster, "kafka_consumergroup_lag").is_empty());
}
