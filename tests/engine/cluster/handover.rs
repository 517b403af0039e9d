//! Partitions that move between running brokers, and metadata that they change at the same time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use highwater_records::builder::BatchTemplate;
use highwater_types::{ProducerEpoch, ProducerId};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, InitProducerIdRequest, MetadataRequest,
};

use super::SHORT_LOG;
use crate::support::cluster::{HANG_TIMEOUT, TestCluster};
use crate::support::group_requests::text;
use crate::support::raw::Connection;
use crate::support::scheduling::{Message, encode};
use crate::tiering::commands::{run, word};

pub(super) const NOT_LEADER: i16 = 6;

const TOPIC_ALREADY_EXISTS: i16 = 36;

pub(super) fn numbers(range: std::ops::Range<usize>) -> Vec<Message> {
    range.map(|number| Message::new(format!("{number:0200}"))).collect()
}

#[track_caller]
pub(super) fn assert_has_numbers(cluster: &TestCluster, partition: i32, count: usize) {
    let values =
        |messages: Vec<Message>| Vec::from_iter(messages.into_iter().map(|message| message.value));
    assert_eq!(values(cluster.read_all("t", partition)), values(numbers(0..count)));
}

#[test]
fn partitions_keep_their_records_however_they_change_leaders() {
    let changes: [fn(&mut TestCluster); 9] = [
        |cluster| cluster.reassign("t", 0, 2),
        |cluster| cluster.reassign("t", 0, 1),
        |cluster| cluster.crash(2),
        |cluster| cluster.start_broker(2),
        |cluster| cluster.crash(1),
        |cluster| cluster.stop(3),
        |cluster| cluster.start_broker(4),
        |cluster| cluster.start_broker(1),
        |cluster| cluster.stop(2),
    ];
    let short = [SHORT_LOG, ("log.segment.delete.delay.ms", "0")];
    for settings in [&[][..], &short] {
        let mut cluster = TestCluster::start(3, settings);
        cluster.create_topic("t", &[1, 2, 3, 2], &[]);
        for (round, change) in changes.into_iter().enumerate() {
            for (partition, message) in (0..3).flat_map(|partition| {
                numbers(round * 9..round * 9 + 9)
                    .into_iter()
                    .map(move |message| (partition, message))
            }) {
                cluster.produce("t", partition, &[message]);
            }
            change(&mut cluster);
            (0..3).for_each(|partition| assert_has_numbers(&cluster, partition, round * 9 + 9));
            assert_has_numbers(&cluster, 3, 0);
        }
    }
}

#[test]
fn an_idempotent_producer_has_no_gap_or_duplicate_while_its_partition_moves() {
    let mut cluster = TestCluster::start(3, &[SHORT_LOG]);
    cluster.create_topic("t", &[1], &[]);
    let addresses = Vec::from_iter((1..=3).map(|id| cluster.running(id).bootstrap_servers()));
    let is_done = AtomicBool::new(false);
    let produce = || {
        let mut brokers: Vec<_> = addresses
            .iter()
            .map(|address| Connection::open(address, HANG_TIMEOUT).unwrap())
            .collect();
        let producer_id = ProducerId::new(7);
        let producer_epoch = ProducerEpoch::new(0);
        let mut next = 0;
        while !is_done.load(Ordering::Acquire) {
            let template = BatchTemplate {
                producer_id,
                producer_epoch,
                base_sequence: next as i32,
                ..Default::default()
            };
            let batch = encode(&numbers(next..next + 1), template);
            // Every broker gets the batch, so a new leader also gets retries.
            let results: Vec<_> = brokers
                .iter_mut()
                .map(|broker| broker.produce("t", batch.clone()).unwrap())
                .collect();
            assert!(
                results
                    .iter()
                    .all(|result| (result.error_code, result.base_offset) == (0, next as i64)
                        || result.error_code == 6),
                "{results:?}"
            );
            next += usize::from(results.iter().any(|result| result.error_code == 0));
        }
        next
    };
    let count = thread::scope(|scope| {
        let producer = scope.spawn(produce);
        [2, 3, 1, 3, 2, 1, 2, 1].into_iter().for_each(|leader| cluster.reassign("t", 0, leader));
        is_done.store(true, Ordering::Release);
        producer.join().unwrap()
    });
    assert!(count > 0);
    assert_has_numbers(&cluster, 0, count);
}

#[test]
fn a_withheld_partition_survives_the_crash_of_its_leader_and_of_its_adopter() {
    for victim in [2, 3] {
        let mut cluster = TestCluster::start(3, &[]);
        cluster.create_topic("t", &[2], &[]);
        cluster.produce("t", 0, &numbers(0..5));
        cluster.hold_adoption("t", 0, 3);
        cluster.etcd.expire_lease_of(victim);
        cluster.wait_until("it is fenced", || {
            cluster.image().brokers.values().any(|broker| broker.fenced)
        });
        cluster.etcd.release();
        cluster.crash(victim);
        assert_has_numbers(&cluster, 0, 5);
    }
}

#[test]
fn concurrent_changes_through_all_brokers_take_effect_once() {
    let mut cluster = TestCluster::start(3, &[]);
    let create = |mut connection: Connection| {
        let mut create = |number: usize| {
            let topic = CreatableTopic::default().with_name(text(&format!("t{number}")).into());
            let topics = vec![topic.with_num_partitions(1).with_replication_factor(1)];
            connection.call(7, &CreateTopicsRequest::default().with_topics(topics)).unwrap().topics
                [0]
            .error_code
        };
        // More than one snapshot interval of the metadata log.
        let codes = Vec::from_iter((0..70).map(&mut create));
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        (codes, connection.call(4, &request).unwrap().producer_id.0)
    };
    let results = thread::scope(|scope| {
        let connections = [1, 2, 3].map(|id| cluster.connect(id));
        connections
            .map(|connection| scope.spawn(move || create(connection)))
            .map(|thread| thread.join().unwrap())
    });
    for number in 0..70 {
        let mut codes = results.each_ref().map(|(codes, _)| codes[number]);
        codes.sort_unstable();
        assert_eq!(codes, [0, TOPIC_ALREADY_EXISTS, TOPIC_ALREADY_EXISTS]);
    }
    let [a, b, c] = results.map(|(_, producer_id)| producer_id);
    assert!(a != b && b != c && a != c, "{a} {b} {c}");
    cluster.start_broker(4);
    let all = MetadataRequest::default().with_topics(None);
    assert_eq!(cluster.connect(4).call(12, &all).unwrap().topics.len(), 70);
}

#[test]
fn a_change_whose_broker_has_lost_the_lock_is_not_committed() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("t", &[1], &[]);
    cluster.etcd.hold_next_write("state");
    let request = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]);
    let mut connection = cluster.connect(2);
    connection.send(5, &request).unwrap();
    cluster.etcd.wait_until_holding();
    cluster.etcd.delete("lock");
    cluster.begin_reassignment("t", 0, 2);
    cluster.etcd.release();
    let response = connection.receive::<DeleteTopicsRequest>(5);
    assert!(!response.is_ok_and(|response| response.responses[0].error_code == 0));
    cluster.crash(2);
    assert_has_numbers(&cluster, 0, 0);
}

#[test]
fn a_topic_that_another_broker_deletes_and_creates_again_is_empty() {
    let mut cluster = TestCluster::start(2, &[]);
    for count in [5, 2] {
        cluster.create_topic("t", &[2], &[]);
        assert_eq!(cluster.produce("t", 0, &numbers(0..count)), 0);
        assert_has_numbers(&cluster, 0, count);
        let request = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]);
        assert_eq!(cluster.connect(1).call(5, &request).unwrap().responses[0].error_code, 0);
    }
}

#[test]
fn several_stopped_brokers_are_exported_and_recovered() {
    let mut cluster = TestCluster::start(3, &[]);
    cluster.create_topic("t", &[1, 2, 3], &[]);
    (0..3).for_each(|partition| _ = cluster.produce("t", partition, &numbers(0..4)));
    let settings = cluster.location().map(|(key, value)| format!("--set={key}={value}"));
    let command =
        |words: &[&str]| run(&[&["cluster"], words, &[&settings[0], &settings[1]]].concat());
    let mut node = super::empty_node();
    cluster.crash_all();
    command(&["export", word(&node.data())]).unwrap();
    node.start_with(&[]).unwrap();
    (0..3).for_each(|partition| {
        assert_eq!(node.connect().read_all("t", partition).unwrap().len(), 4)
    });

    cluster.etcd.restore(&Default::default());
    command(&["recover", "--brokers-are-stopped"]).unwrap();
    cluster.start_broker(2);
    (0..3).for_each(|partition| assert_has_numbers(&cluster, partition, 4));
}

/// Sends the batch `number` of an idempotent producer, and returns the error code.
pub(super) fn send_batch(connection: &mut Connection, number: usize) -> i16 {
    let template = BatchTemplate {
        producer_id: ProducerId::new(7),
        producer_epoch: ProducerEpoch::new(0),
        base_sequence: number as i32,
        ..Default::default()
    };
    connection.produce("t", encode(&numbers(number..number + 1), template)).unwrap().error_code
}

#[test]
fn a_new_leader_refuses_the_batches_that_follow_one_that_it_refused() {
    const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
    // The log knows the producer only if the previous leader has stored a batch.
    for stored in [0, 2] {
        let mut cluster = TestCluster::start(2, &[]);
        cluster.create_topic("t", &[1], &[]);
        let mut previous_leader = cluster.connect(1);
        (0..stored).for_each(|number| assert_eq!(send_batch(&mut previous_leader, number), 0));
        let mut new_leader = cluster.connect(2);
        (0..3).for_each(|number| assert_eq!(send_batch(&mut new_leader, number), NOT_LEADER));
        cluster.reassign("t", 0, 2);
        (3..5).for_each(|number| assert_eq!(send_batch(&mut new_leader, number), NOT_LEADER));
        (0..7).for_each(|number| assert_eq!(send_batch(&mut new_leader, number), 0, "{number}"));
        assert_eq!(send_batch(&mut new_leader, 8), OUT_OF_ORDER_SEQUENCE_NUMBER);
        assert_has_numbers(&cluster, 0, 7);
    }
}
