//! Scheduled records, delays and dead letters whose partitions have different leaders.

use highwater_records::builder::BatchTemplate;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{DeleteRecordsRequest, IncrementalAlterConfigsRequest};
use uuid::Uuid;

use crate::support::cluster::TestCluster;
use crate::support::group_requests::text;
use crate::support::scheduling::{Message, encode};
use crate::support::share::{REJECT, ShareMember, acquired, start_at};

pub(super) const TIMERS: [(&str, &str); 2] =
    [("highwater.delivery.mode", "schedule"), ("highwater.delivery.target.topic", "out")];
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const REQUEST_TIMED_OUT: i16 = 7;
const INVALID_RECORD: i16 = 87;
const GROUP_RESOURCE: i8 = 32;

/// The records of one wave. They come due 10 ms apart, so a firing is nearly always in progress.
const WAVE: usize = 150;

fn values(cluster: &TestCluster, topic: &str) -> Vec<String> {
    cluster.read_all(topic, 0).into_iter().map(|message| message.value.unwrap()).collect()
}

fn wait_for_records(cluster: &TestCluster, topic: &str, count: usize) {
    cluster.wait_until("the records have arrived", || values(cluster, topic).len() >= count);
}

/// Runs each step in the middle of a wave of firings from `timers` into `out`.
fn assert_exactly_once(mut cluster: TestCluster, steps: &[fn(&mut TestCluster)]) {
    for (wave, step) in steps.iter().enumerate() {
        let record = |n| Message::after(n as i64 * 10, wave * WAVE + n);
        cluster.produce("timers", 0, &(0..WAVE).map(record).collect::<Vec<_>>());
        wait_for_records(&cluster, "out", wave * WAVE + 1);
        step(&mut cluster);
        wait_for_records(&cluster, "out", (wave + 1) * WAVE);
    }
    // Records fire in order, so any duplicate precedes this one.
    let last = steps.len() * WAVE;
    cluster.produce("timers", 0, &[Message::after(0, last)]);
    wait_for_records(&cluster, "out", last + 1);
    assert_eq!(values(&cluster, "out"), (0..=last).map(|n| n.to_string()).collect::<Vec<_>>());
}

fn start(source: i32, target: i32) -> TestCluster {
    let mut cluster = TestCluster::start(3, &[]);
    cluster.create_topic("out", &[target], &[]);
    cluster.create_topic("timers", &[source], &TIMERS);
    cluster
}

#[test]
fn records_fire_exactly_once_while_their_source_and_target_are_reassigned() {
    assert_exactly_once(
        start(2, 3),
        &[
            |cluster| cluster.reassign("out", 0, 1),
            |cluster| cluster.reassign("timers", 0, 1),
            |cluster| cluster.reassign("timers", 0, 2),
            |cluster| {
                cluster.begin_reassignment("out", 0, 2);
                cluster.reassign("timers", 0, 1);
            },
        ],
    );
}

#[test]
fn records_fire_exactly_once_through_failovers_of_their_source_and_target() {
    assert_exactly_once(
        start(2, 3),
        &[
            |cluster| cluster.crash(3),
            |cluster| cluster.start_broker(3),
            |cluster| cluster.crash(2),
            |cluster| cluster.start_broker(2),
        ],
    );
}

#[test]
fn the_hold_on_a_remote_target_ends_with_the_outcome() {
    let cluster = start(2, 3);
    cluster.produce("timers", 0, &[Message::after(0, "a")]);
    wait_for_records(&cluster, "out", 1);
    assert_eq!(delete_fired(&cluster, 30_000), Ok(1));
}

#[test]
fn the_new_leader_of_a_target_deletes_nothing_until_the_schedule_partitions_have_responded() {
    let mut cluster = start(2, 3);
    cluster.produce("timers", 0, &[Message::after(0, "a")]);
    wait_for_records(&cluster, "out", 1);
    // Neither broker can take the schedule partition.
    let wals = [2, 3].map(|id| cluster.wal_of(id));
    cluster
        .etcd
        .hold_writes(move |key, value| key == "lock" && wals.iter().any(|wal| value.contains(wal)));
    cluster.begin_reassignment("timers", 0, 3);
    cluster.wait_until("it is withheld", || !cluster.serves(2, "timers", 0));
    cluster.begin_reassignment("out", 0, 1);
    cluster.wait_until("the target has moved", || {
        cluster.leader("out", 0) == 1 && delete_fired(&cluster, 100) != Err(NOT_LEADER_OR_FOLLOWER)
    });
    assert_eq!(delete_fired(&cluster, 100), Err(REQUEST_TIMED_OUT));
    cluster.etcd.release();
    cluster.settle();
    assert_eq!(delete_fired(&cluster, 30_000), Ok(1));
}

/// Deletes all records of `out`, and returns its log start offset or the error code.
fn delete_fired(cluster: &TestCluster, timeout_ms: i32) -> Result<i64, i16> {
    let partitions = vec![DeleteRecordsPartition::default().with_offset(-1)];
    let topic = DeleteRecordsTopic::default().with_name(text("out").into());
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic.with_partitions(partitions)])
        .with_timeout_ms(timeout_ms);
    let response = cluster.connect_to_leader("out", 0).call(2, &request).unwrap();
    let result = &response.topics[0].partitions[0];
    if result.error_code == 0 { Ok(result.low_watermark) } else { Err(result.error_code) }
}

#[test]
fn a_missing_target_is_rejected_as_on_a_single_node() {
    let cluster = start(2, 3);
    for (header, value) in [("x-deliver-topic", "missing"), ("x-deliver-partition", "1")] {
        let batch = encode(&[Message::after(0, "a").with(header, value)], BatchTemplate::default());
        assert_eq!(cluster.connect(2).produce("timers", batch).unwrap().error_code, INVALID_RECORD);
    }
}

#[test]
fn a_delay_counts_from_the_append_also_on_a_broker_that_started_earlier() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("slow", &[1], &[("highwater.delivery.delay.ms", "3000")]);
    // Afterwards, both brokers have run for longer than the delay.
    cluster.produce("slow", 0, &[Message::new("first")]);
    wait_for_records(&cluster, "slow", 1);
    let before_append = std::time::Instant::now();
    cluster.produce("slow", 0, &[Message::new("second")]);
    cluster.reassign("slow", 0, 2);
    wait_for_records(&cluster, "slow", 2);
    // Timestamps are whole milliseconds.
    assert!(before_append.elapsed().as_millis() >= 2_998);
}

#[test]
fn dead_letters_reach_a_topic_on_another_broker_also_after_it_has_moved() {
    let mut cluster = TestCluster::start(3, &[]);
    cluster.create_topic("t", &[1], &[]);
    cluster.create_topic("dlq.g", &[2], &[("errors.deadletterqueue.group.enable", "true")]);
    send_dead_letters_to(&mut cluster, "dlq.g");
    cluster.produce("t", 0, &[Message::new("a"), Message::new("b")]);
    let request = start_at("g", "t", 0, 0);
    cluster.wait_until("the group has a start offset", || {
        let response = cluster.connect_to_group("g").call(0, &request).unwrap();
        response.error_code == 0 && response.responses[0].partitions[0].error_code == 0
    });
    let topic_id = Uuid::from_bytes(cluster.image().topic("t").unwrap().id.to_bytes());
    let mut member = ShareMember::new("g", "m", topic_id, 0);
    let mut connection = cluster.connect(1);
    let fetched = connection.call(1, &member.fetch(10, &[]).with_max_wait_ms(30_000)).unwrap();
    assert_eq!(acquired(&fetched.responses[0].partitions[0]), [(0..=1, 1)]);
    for offset in 0..2 {
        let response = connection.call(1, &member.acknowledge(&[(offset..=offset, REJECT)]));
        assert_eq!(response.unwrap().responses[0].partitions[0].error_code, 0);
        wait_for_records(&cluster, "dlq.g", offset as usize + 1);
        cluster.reassign("dlq.g", 0, 3);
    }
    assert_eq!(values(&cluster, "dlq.g"), ["a", "b"]);
}

fn send_dead_letters_to(cluster: &mut TestCluster, topic: &str) {
    let config = |(name, value): (&str, &str)| {
        let name = text(&format!("errors.deadletterqueue.{name}"));
        AlterableConfig::default().with_name(name).with_value(Some(text(value)))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(text("g"))
        .with_configs([("topic.name", topic), ("copy.record.enable", "true")].map(config).into());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(cluster.connect(1).call(1, &request).unwrap().responses[0].error_code, 0);
    cluster.settle();
}
