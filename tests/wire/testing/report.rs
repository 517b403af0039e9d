//! The report of what groups have skipped and repeated, with librdkafka and with single requests.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use highwater::testing::{
    ErrorCode, Fault, FindingKind, NewRecord, Report, TestBroker, TestCluster, Topic,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    CreateTopicsRequest, FetchRequest, IncrementalAlterConfigsRequest, MetadataRequest,
    OffsetFetchRequest, ShareGroupHeartbeatRequest, create_topics_request::CreatableTopic,
};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, FutureProducer, FutureRecord, Producer};
use rdkafka::{Message, Offset, TopicPartitionList};

use super::{TIMEOUT, config, consumer, coordinator, producer, send, with_orders};
use crate::support::group_requests::{commit_request, offset_of, text};
use crate::support::raw::Connection;
use crate::support::share::{self, ShareMember};

/// Delivered, repeated, skipped, and committed without being delivered.
fn counts(report: &Report, group: &str) -> [u64; 4] {
    let found = report.groups.iter().find(|found| found.group == group).expect(group);
    [found.delivered, found.repeated, found.skipped, found.committed_undelivered]
}

fn findings(cluster: &TestCluster) -> Vec<(FindingKind, u64)> {
    cluster.report().findings.iter().map(|found| (found.kind, found.count)).collect()
}

/// Writes each record in a batch of its own.
fn write(cluster: &TestCluster, count: usize) {
    (0..count).for_each(|_| drop(cluster.produce("orders", ["v"]).unwrap()));
}

/// A consumer of `orders-0` that sends only what it is told to. All have the same client id.
struct Reader {
    group: &'static str,
    connection: Connection,
}

impl Reader {
    fn new(cluster: &TestCluster, group: &'static str) -> Self {
        let broker = cluster.broker(coordinator(cluster, 0, group)).unwrap();
        Self { group, connection: Connection::open(broker.address(), TIMEOUT).unwrap() }
    }

    fn committed(&mut self) -> i64 {
        let topic = OffsetFetchRequestTopic::default().with_name(text("orders").into());
        let request = OffsetFetchRequest::default()
            .with_group_id(text(self.group).into())
            .with_topics(Some(vec![topic.with_partition_indexes(vec![0])]));
        self.connection.call(7, &request).unwrap().topics[0].partitions[0].committed_offset
    }

    /// Gets one batch at most, and returns the error code.
    fn fetch(&mut self, offset: i64) -> i16 {
        let partition = FetchPartition::default().with_fetch_offset(offset);
        let topic = FetchTopic::default().with_topic(text("orders").into());
        let topic = topic.with_partitions(vec![partition.with_partition_max_bytes(1)]);
        let response = self.connection.call(12, &FetchRequest::default().with_topics(vec![topic]));
        response.unwrap().responses[0].partitions[0].error_code
    }

    fn commit(&mut self, offset: i64) {
        let request = commit_request(self.group, "orders", vec![offset_of(0, offset)]);
        assert_eq!(
            self.connection.call(8, &request).unwrap().topics[0].partitions[0].error_code,
            0
        );
    }
}

fn subscriber(cluster: &TestCluster, group: &str, reset: &str) -> BaseConsumer {
    let mut config = config(cluster.bootstrap_servers());
    config.extend(cluster.client_settings().librdkafka_consumer());
    config.set("group.id", group).set("auto.offset.reset", reset);
    let consumer: BaseConsumer = config.set("enable.auto.commit", "false").create().unwrap();
    consumer.subscribe(&["orders"]).unwrap();
    consumer
}

fn next_offset(consumer: &BaseConsumer) -> i64 {
    consumer.iter().find_map(Result::ok).unwrap().offset()
}

#[test]
fn any_walk_through_a_partition_is_counted_as_a_list_of_offsets_counts_it() {
    const RECORDS: i64 = 12;
    let steps = prop::collection::vec((any::<bool>(), 0..=RECORDS), 1..12);
    let random = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let checked = TestRunner::new_with_rng(Config::with_cases(30), random).run(&steps, |steps| {
        let broker = TestBroker::builder().as_version("4.4").topic("orders", 1).start().unwrap();
        write(&broker, RECORDS as usize);
        let mut reader = Reader::new(&broker, "g");
        reader.commit(0);
        reader.committed();
        reader.fetch(0);
        let (mut delivered, mut reached) = (vec![0], 1);
        for (is_commit, offset) in steps {
            reached = reached.max(offset);
            if is_commit {
                reader.commit(offset);
            } else if reader.fetch(offset) == 0 && offset < RECORDS {
                delivered.push(offset);
            }
        }
        let distinct = BTreeSet::from_iter(&delivered);
        let lost = (0..reached).filter(|offset| !distinct.contains(offset)).count();
        let report = broker.report();
        let expected = [distinct.len(), delivered.len() - distinct.len()].map(|count| count as u64);
        prop_assert_eq!(&counts(&report, "g")[..2], &expected[..]);
        prop_assert_eq!(report.lost(), lost as u64);
        Ok(())
    });
    checked.unwrap();
}

#[test]
fn each_way_of_passing_records_has_its_cause() {
    type Walk = fn(&TestBroker, &mut Reader);
    let cases: [(Walk, [u64; 4], &str); 4] = [
        (|_, reader| _ = reader.fetch(4), [0, 0, 4, 0], "auto.offset.reset=latest"),
        (|_, reader| _ = [reader.fetch(0), reader.fetch(3)], [2, 0, 2, 0], "sought past"),
        (|_, reader| _ = (reader.fetch(0), reader.commit(3)), [1, 0, 0, 2], "offset 1 to 2"),
        (
            |broker, reader| {
                reader.fetch(0);
                broker.advance_clock(Duration::from_hours(8 * 24));
                assert_eq!(reader.fetch(1), ErrorCode::OffsetOutOfRange.number());
                reader.fetch(4);
            },
            [1, 0, 3, 0],
            "deleted before",
        ),
    ];
    for (walk, expected, cause) in cases {
        let broker = with_orders();
        write(&broker, 4);
        let mut reader = Reader::new(&broker, "g");
        assert_eq!(reader.committed(), -1);
        walk(&broker, &mut reader);
        reader.commit(0);
        broker.crash().unwrap();
        let report = broker.report();
        assert_eq!(counts(&report, "g"), expected, "{report}");
        assert!(report.to_string().contains(cause), "{report}");
    }
}

#[test]
fn a_fetch_session_delivers_a_partition_whose_first_fetch_has_failed() {
    let cluster = TestBroker::builder().topic("orders", 1).start_cluster(2).unwrap();
    write(&cluster, 1);
    let mut reader = Reader::new(&cluster, "g");
    reader.committed();
    cluster.move_leader("orders", 0, 1).unwrap();
    let mut fetcher = Connection::open(cluster.broker(2).unwrap().address(), TIMEOUT).unwrap();
    let partition = FetchPartition::default().with_partition_max_bytes(1000);
    let topic = FetchTopic::default().with_topic(text("orders").into());
    let topics = vec![topic.with_partitions(vec![partition])];
    let full = FetchRequest::default().with_session_epoch(0).with_topics(topics);
    let refused = fetcher.call(12, &full).unwrap();
    let code = refused.responses[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::NotLeaderOrFollower.number());
    cluster.move_leader("orders", 0, 2).unwrap();
    let next = FetchRequest::default().with_session_id(refused.session_id).with_session_epoch(1);
    let served = fetcher.call(12, &next).unwrap();
    assert!(served.responses[0].partitions[0].records.as_ref().is_some_and(|all| !all.is_empty()));
    assert_eq!(counts(&cluster.report(), "g"), [1, 0, 0, 0]);
}

#[test]
fn a_group_that_commits_through_another_client_has_lost_only_what_nobody_got() {
    let broker = with_orders();
    write(&broker, 3);
    let mut config = config(broker.bootstrap_servers());
    let committer: BaseConsumer = config.set("group.id", "g").create().unwrap();
    let mut reader = Reader::new(&broker, "g");
    reader.fetch(0);
    reader.fetch(1);
    let mut end = TopicPartitionList::new();
    end.add_partition_offset("orders", 0, Offset::Offset(3)).unwrap();
    committer.commit(&end, CommitMode::Sync).unwrap();
    assert_eq!(broker.report().lost(), 1);
}

#[test]
fn a_group_without_offsets_does_not_take_the_connection_of_one_that_seeks() {
    let broker = with_orders();
    write(&broker, 3);
    let mut idle = Reader::new(&broker, "idle");
    idle.committed();
    idle.fetch(0);
    idle.committed();
    let mut first = Reader::new(&broker, "g");
    first.commit(0);
    first.committed();
    first.fetch(0);
    let mut second = Reader::new(&broker, "g");
    first.commit(1);
    second.committed();
    for offset in 0..3 {
        second.fetch(offset);
    }
    second.commit(3);
    assert_eq!(broker.report().lost(), 0, "{}", broker.report());
}

/// Reads `count` records as a consumer that is not in a group, with librdkafka's default id.
fn peek(cluster: &TestCluster, offset: i64, count: usize) {
    let consumer = consumer(cluster.bootstrap_servers());
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset("orders", 0, Offset::Offset(offset)).unwrap();
    consumer.assign(&partitions).unwrap();
    assert_eq!(consumer.iter().filter_map(Result::ok).take(count).count(), count);
}

/// Joins, reads `count` records, commits them and leaves.
fn read_and_leave(cluster: &TestCluster, group: &str, count: usize) {
    let consumer = subscriber(cluster, group, "earliest");
    let last = consumer.iter().filter_map(Result::ok).nth(count - 1).unwrap();
    consumer.commit_message(&last, CommitMode::Sync).unwrap();
}

#[test]
fn nobody_else_reads_on_behalf_of_a_group_that_has_left() {
    type Other = fn(&TestCluster);
    let others: [Other; 4] = [
        |_| {},
        |cluster| peek(cluster, 0, 5),
        |cluster| peek(cluster, 2, 3),
        |cluster| read_and_leave(cluster, "other", 5),
    ];
    for (case, other) in others.into_iter().enumerate() {
        let broker = with_orders();
        write(&broker, 2);
        read_and_leave(&broker, "g", 2);
        write(&broker, 3);
        other(&broker);
        broker.advance_clock(Duration::from_hours(8 * 24));
        write(&broker, 1);
        read_and_leave(&broker, "g", 1);
        assert_eq!(counts(&broker.report(), "g"), [3, 0, 3, 0], "{case}: {}", broker.report());
    }
}

#[test]
fn a_lookup_of_the_lag_and_a_peek_at_the_end_are_no_seek() {
    let broker = with_orders();
    write(&broker, 1);
    read_and_leave(&broker, "g", 1);
    write(&broker, 3);
    let monitor: BaseConsumer =
        config(broker.bootstrap_servers()).set("group.id", "g").create().unwrap();
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition("orders", 0);
    monitor.committed_offsets(partitions, TIMEOUT).unwrap();
    peek(&broker, 3, 1);
    assert_eq!(counts(&broker.report(), "g"), [1, 0, 0, 0], "{}", broker.report());
    let mut unused = Reader::new(&broker, "unused");
    unused.committed();
    Reader::new(&broker, "unused").fetch(4);
    assert_eq!(broker.report().lost(), 0, "{}", broker.report());
}

#[test]
fn a_record_of_an_idempotent_producer_counts_although_its_response_was_lost() {
    let broker = with_orders();
    let lose = Fault::error(ErrorCode::RequestTimedOut).api("Produce").after_effect();
    broker.inject(lose).unwrap();
    let retry = broker.inject(Fault::hold().api("Produce")).unwrap();
    let producer = producer(broker.bootstrap_servers());
    let _delivery = producer.send_result(FutureRecord::<(), _>::to("orders").payload("v")).unwrap();
    broker.wait_until_fired(retry, 1, TIMEOUT).unwrap();
    Reader::new(&broker, "g").commit(0);
    assert_eq!(broker.report().groups[0].acknowledged, 1);
}

#[test]
fn a_group_that_never_asks_for_its_offsets_is_named() {
    let broker = with_orders();
    let join = kafka_protocol::messages::ConsumerGroupHeartbeatRequest::default();
    Reader::new(&broker, "g").connection.call(1, &join.with_group_id(text("g").into())).unwrap();
    assert_eq!(findings(&broker), [(FindingKind::UnfollowedGroup, 0)]);
}

#[test]
fn groups_that_cannot_be_told_apart_are_accused_of_nothing() {
    let broker = with_orders();
    write(&broker, 1);
    let mut readers = ["a", "b"].map(|group| Reader::new(&broker, group));
    readers.iter_mut().for_each(|reader| _ = reader.committed());
    for reader in &mut readers {
        reader.fetch(0);
        reader.commit(1);
    }
    let report = broker.report();
    assert_eq!([counts(&report, "a"), counts(&report, "b")], [[0; 4]; 2], "{report}");
    assert_eq!(findings(&broker), [(FindingKind::SharedClientId, 0)]);
}

#[test]
fn librdkafka_groups_with_one_client_id_have_their_own_skips_and_repeats() {
    for cluster in [None, Some(2)].map(|n| TestBroker::builder().topic("orders", 1).launch(n)) {
        let cluster = cluster.unwrap();
        write(&cluster, 3);
        let first = subscriber(&cluster, "all", "earliest");
        assert_eq!([(); 3].map(|()| next_offset(&first)), [0, 1, 2]);
        let mut one = TopicPartitionList::new();
        one.add_partition_offset("orders", 0, Offset::Offset(1)).unwrap();
        first.commit(&one, CommitMode::Sync).unwrap();
        drop(first);
        let second = subscriber(&cluster, "all", "earliest");
        assert_eq!([(); 2].map(|()| next_offset(&second)), [1, 2]);
        drop(second);

        let late = subscriber(&cluster, "late", "latest");
        let started = Instant::now();
        while cluster.report().lost() == 0 {
            assert!(started.elapsed() < TIMEOUT, "{}", cluster.report());
            assert!(late.poll(Duration::from_millis(10)).is_none());
        }
        let report = cluster.report();
        assert_eq!([counts(&report, "all"), counts(&report, "late")], [[3, 2, 0, 0], [0, 0, 3, 0]]);
        assert!(report.to_string().contains("resumed at its committed offset"), "{report}");
    }
}

#[tokio::test]
async fn only_committed_transactions_have_acknowledged_records() {
    let broker = with_orders();
    let producer: FutureProducer =
        config(broker.bootstrap_servers()).set("transactional.id", "t").create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    for end in [FutureProducer::abort_transaction, FutureProducer::commit_transaction] {
        producer.begin_transaction().unwrap();
        send(&producer, "orders", "v").await.unwrap();
        end(&producer, TIMEOUT).unwrap();
    }
    producer.begin_transaction().unwrap();
    let open = send(&producer, "orders", "open").await.unwrap();
    Reader::new(&broker, "g").commit(open + 1);
    let report = broker.report();
    assert_eq!((report.groups[0].acknowledged, counts(&report, "g")), (1, [0, 0, 0, 1]));
    let offsets = broker.records("orders", 1, TIMEOUT).unwrap().into_iter().map(|one| one.offset);
    assert_eq!(Vec::from_iter(offsets), [2]);
}

#[tokio::test]
async fn a_retry_is_a_repeat_only_without_idempotence_and_equal_records_are_none() {
    let broker = with_orders();
    let lose = Fault::error(ErrorCode::RequestTimedOut).api("Produce").after_effect();
    let plain: FutureProducer = config(broker.bootstrap_servers()).create().unwrap();
    broker.inject(lose.clone()).unwrap();
    send(&producer(broker.bootstrap_servers()), "orders", "a").await.unwrap();
    broker.inject(Fault::delay(Duration::ZERO).api("Produce").after_effect()).unwrap();
    let now = broker.records("orders", 1, TIMEOUT).unwrap()[0].timestamp;
    for _ in 0..2 {
        let equal = FutureRecord::<(), _>::to("orders").payload("b").timestamp(now);
        plain.send(equal, TIMEOUT).await.unwrap();
    }
    assert_eq!(findings(&broker), []);
    broker.inject(lose.times(2)).unwrap();
    send(&plain, "orders", "c").await.unwrap();
    assert_eq!(findings(&broker), [(FindingKind::DuplicateWrites, 2)]);
    assert_eq!(broker.records("orders", 0, TIMEOUT).unwrap().len(), 6);
}

#[tokio::test]
async fn split_keys_backfills_and_unfired_faults_are_found() {
    let broker = TestBroker::builder().topic("orders", 2).start().unwrap();
    let producer: FutureProducer =
        config(broker.bootstrap_servers()).set("compression.type", "zstd").create().unwrap();
    let value = "v".repeat(1000);
    for (key, partition) in [("a", 0), ("b", 0), ("a", 1), ("a", 0), ("b", 0)] {
        let record = FutureRecord::to("orders").key(key).payload(&value).partition(partition);
        producer.send(record, TIMEOUT).await.unwrap();
    }
    let old = FutureRecord::<(), _>::to("orders").payload("old").timestamp(1);
    producer.send(old, TIMEOUT).await.unwrap();
    broker.inject(Fault::disconnect().topic("ordres")).unwrap();
    use FindingKind::{SavedByDefault, SplitKeys, UnfiredFault};
    assert_eq!(findings(&broker), [(SplitKeys, 1), (SavedByDefault, 1), (UnfiredFault, 0)]);
    assert!(broker.report().to_string().contains("there is no topic \"ordres\""));
}

#[test]
fn a_run_that_outgrows_its_share_of_the_memory_has_an_incomplete_report() {
    let builder = TestBroker::builder().set("highwater.memory.bytes", "16MiB");
    let broker = builder.topic("orders", 1).start().unwrap();
    assert_eq!(broker.report().strict_failure(), None);
    let producer: BaseProducer =
        config(broker.bootstrap_servers()).set("batch.num.messages", "10").create().unwrap();
    for key in 0..50_000_u32 {
        producer.send(BaseRecord::to("orders").key(&key.to_be_bytes()).payload("v")).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
    assert_eq!(findings(&broker), [(FindingKind::Incomplete, 0)]);
    assert!(broker.report().strict_failure().is_some());
}

#[test]
fn a_start_that_only_our_default_has_chosen_is_named() {
    for (defaults, start, saved) in [("safe", 0, 1), ("kafka", -1, 0)] {
        let builder = TestBroker::builder().set("highwater.defaults", defaults);
        let broker = builder.start().unwrap();
        let mut reader = Reader::new(&broker, "g");
        let join = kafka_protocol::messages::ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text("g").into())
            .with_member_id(text("member"))
            .with_rebalance_timeout_ms(1000)
            .with_subscribed_topic_names(Some(vec![text("orders").into()]))
            .with_topic_partitions(Some(Vec::new()));
        assert_eq!(reader.connection.call(1, &join).unwrap().error_code, 0);
        let topic = CreatableTopic::default().with_name(text("orders").into());
        let topic = topic.with_num_partitions(1).with_replication_factor(1);
        reader
            .connection
            .call(7, &CreateTopicsRequest::default().with_topics(vec![topic]))
            .unwrap();
        write(&broker, 1);
        assert_eq!(reader.committed(), start);
        reader.fetch(0);
        let expected = vec![(FindingKind::SavedByDefault, 1); saved];
        assert_eq!(findings(&broker), expected, "{defaults}");
    }
}

/// A member of the group `q`, which reads `orders-0`.
fn share_member(broker: &TestBroker) -> (Connection, ShareMember) {
    let mut connection = Reader::new(broker, "q").connection;
    let join = ShareGroupHeartbeatRequest::default()
        .with_group_id(text("q").into())
        .with_member_id(text("member"))
        .with_subscribed_topic_names(Some(vec![text("orders").into()]));
    assert_eq!(connection.call(1, &join).unwrap().error_code, 0);
    let topics = connection.call(12, &MetadataRequest::default().with_topics(None)).unwrap().topics;
    let orders = topics.iter().find(|topic| topic.name.as_ref().unwrap().as_str() == "orders");
    (connection, ShareMember::new("q", "member", orders.unwrap().topic_id, 0))
}

#[test]
fn a_share_group_does_not_skip_what_compaction_has_replaced() {
    let compacted = Topic::new("orders", 1).set("cleanup.policy", "compact");
    let broker = TestBroker::builder().topic_with(compacted).start().unwrap();
    for key in ["a", "b", "a", "c", "c"] {
        broker.produce("orders", [NewRecord::keyed(key, "v")]).unwrap();
    }
    broker.compact("orders").unwrap();
    let earliest = AlterableConfig::default()
        .with_name(text("share.auto.offset.reset"))
        .with_value(Some(text("earliest")));
    let group = AlterConfigsResource::default().with_resource_type(32);
    let group = group.with_resource_name(text("q")).with_configs(vec![earliest]);
    let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![group]);
    let altered = Reader::new(&broker, "q").connection.call(1, &alter).unwrap();
    assert_eq!(altered.responses[0].error_code, 0);
    let (mut connection, mut member) = share_member(&broker);
    let started = Instant::now();
    while broker.wait_until_consumed("q", "orders", Duration::ZERO).is_err() {
        assert!(started.elapsed() < TIMEOUT, "{}", broker.report());
        let fetched = connection.call(1, &member.fetch(10, &[])).unwrap().responses;
        for partition in fetched.iter().flat_map(|topic| &topic.partitions) {
            for acquired in &partition.acquired_records {
                let offsets = acquired.first_offset..=acquired.last_offset;
                connection.call(1, &member.acknowledge(&[(offsets, share::ACCEPT)])).unwrap();
            }
        }
    }
    assert_eq!(broker.report().lost(), 0, "{}", broker.report());
}

#[test]
fn a_share_group_has_skips_repeats_and_dead_letters() {
    let broker = with_orders();
    write(&broker, 2);
    let (mut connection, mut member) = share_member(&broker);
    while broker.report().lost() == 0 {
        connection.call(1, &member.fetch(1, &[])).unwrap();
    }
    broker.produce("orders", [NewRecord::keyed("k", "v")]).unwrap();
    for verdict in [share::RELEASE, share::REJECT] {
        // A released record waits for its back-off.
        broker.advance_clock(Duration::from_secs(10));
        while connection.call(1, &member.fetch(1, &[])).unwrap().responses.iter().all(|topic| {
            topic.partitions.iter().all(|partition| share::acquired(partition).is_empty())
        }) {}
        connection.call(1, &member.acknowledge(&[(2..=2, verdict)])).unwrap();
    }
    broker.wait_until_consumed_at_least("q", "orders", 3, TIMEOUT).unwrap();
    assert_eq!(counts(&broker.report(), "q"), [1, 1, 2, 0]);
    assert_eq!(findings(&broker), [(FindingKind::SavedByDefault, 1)]);
}
