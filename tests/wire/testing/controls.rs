//! The controls that a single node and a cluster have alike.

use std::time::Duration;

use highwater::testing::{
    ControlError, ErrorCode, NewRecord, RequestFilter, TestBroker, TestBrokerBuilder, TestCluster,
    Topic,
};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    ApiVersionsRequest, ConsumerGroupHeartbeatRequest, CreateTopicsRequest, DescribeConfigsRequest,
    ShareGroupHeartbeatRequest,
};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, StreamConsumer};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};

use super::{TIMEOUT, config, coordinator, producer, send, values};
use crate::support::group_requests::{commit_request, offset_of, text};
use crate::support::raw::Connection;
use crate::support::share;

fn node_and_cluster(builder: &TestBrokerBuilder) -> [TestCluster; 2] {
    [None, Some(2)].map(|brokers| builder.clone().launch(brokers).unwrap())
}

#[tokio::test]
async fn compaction_includes_the_active_segment_and_survives_a_crash() {
    let prices = Topic::new("prices", 1).set("cleanup.policy", "compact");
    for cluster in node_and_cluster(&TestBroker::builder().topic_with(prices).topic("plain", 1)) {
        let producer = producer(cluster.bootstrap_servers());
        let rounds =
            [([("a", "1"), ("b", "2"), ("a", "3")], ["2", "3"]), ([("b", "4"); 3], ["3", "4"])];
        for (records, expected) in rounds {
            for (key, value) in records {
                let record = FutureRecord::to("prices").key(key).payload(value);
                producer.send(record, TIMEOUT).await.unwrap();
            }
            cluster.compact("prices").unwrap();
            assert_eq!(values(cluster.bootstrap_servers(), "prices"), expected);
            let leader = cluster.leader("prices", 0).unwrap();
            cluster.crash(leader).unwrap();
            cluster.restart(leader).unwrap();
            assert_eq!(values(cluster.bootstrap_servers(), "prices"), expected, "after a crash");
        }
        producer.send(FutureRecord::<_, ()>::to("prices").key("a"), TIMEOUT).await.unwrap();
        producer.send(FutureRecord::to("prices").key("b").payload("5"), TIMEOUT).await.unwrap();
        cluster.compact("prices").unwrap();
        cluster.advance_clock(Duration::from_hours(25));
        cluster.compact("prices").unwrap();
        assert_eq!(values(cluster.bootstrap_servers(), "prices"), ["5"]);
        assert!(matches!(cluster.compact("plain"), Err(ControlError::NotCompacted(_))));
    }
}

#[tokio::test]
async fn a_group_has_lag_until_it_commits_and_markers_do_not_count() {
    for cluster in node_and_cluster(&TestBroker::builder().topic("orders", 2)) {
        let mut config = config(cluster.bootstrap_servers());
        let producer: FutureProducer =
            config.clone().set("transactional.id", "t").create().unwrap();
        producer.init_transactions(TIMEOUT).unwrap();
        for end in [FutureProducer::commit_transaction, FutureProducer::abort_transaction] {
            producer.begin_transaction().unwrap();
            send(&producer, "orders", "a").await.unwrap();
            end(&producer, TIMEOUT).unwrap();
        }
        config.set("group.id", "g").set("auto.offset.reset", "earliest");
        let consumer: StreamConsumer = config.set("enable.auto.commit", "false").create().unwrap();
        consumer.subscribe(&["orders"]).unwrap();
        let record = consumer.recv().await.unwrap();
        cluster.wait_until_stable("g", 1, TIMEOUT).unwrap();
        let too_few = cluster.wait_until_stable("g", 2, Duration::ZERO).unwrap_err().to_string();
        assert!(too_few.contains("Stable with 1 member"), "{too_few}");
        let lag = cluster.wait_until_consumed("g", "orders", Duration::ZERO).unwrap_err();
        assert!(lag.to_string().contains("lag in orders-0"), "{lag}");
        consumer.commit_message(&record, CommitMode::Async).unwrap();
        cluster.wait_until_consumed("g", "orders", TIMEOUT).unwrap();
    }
}

#[tokio::test]
async fn a_queue_has_lag_until_it_has_finished_every_record() {
    for cluster in node_and_cluster(&TestBroker::builder().topic("jobs", 1)) {
        send(&producer(cluster.bootstrap_servers()), "jobs", "a").await.unwrap();
        assert!(cluster.wait_until_consumed("q", "jobs", Duration::ZERO).is_err());
        let broker = cluster.broker(coordinator(&cluster, 0, "q")).unwrap();
        let mut connection = Connection::open(broker.address(), TIMEOUT).unwrap();
        assert_eq!(connection.call(0, &share::start_at("q", "jobs", 0, 1)).unwrap().error_code, 0);
        cluster.wait_until_consumed("q", "jobs", TIMEOUT).unwrap();
        let join = ShareGroupHeartbeatRequest::default()
            .with_group_id(text("q").into())
            .with_member_id(text("member"))
            .with_subscribed_topic_names(Some(vec![text("jobs").into()]));
        assert_eq!(connection.call(1, &join).unwrap().error_code, 0);
        cluster.wait_until_stable("q", 1, TIMEOUT).unwrap();
        assert!(cluster.wait_until_stable("q", 0, Duration::ZERO).is_err());
    }
}

#[test]
fn a_wait_for_consumption_needs_its_number_of_records() {
    let broker = TestBroker::builder().topic("orders", 1).start().unwrap();
    let wait =
        |records| broker.wait_until_consumed_at_least("g", "orders", records, Duration::ZERO);
    let empty = broker.wait_until_consumed("g", "orders", Duration::ZERO).unwrap_err().to_string();
    assert!(empty.contains("has 0 of 1 records") && wait(0).is_ok(), "{empty}");
    broker.produce("orders", ["a", "b"]).unwrap();
    coordinator(&broker, 0, "g");
    let mut connection = Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap();
    connection.call(8, &commit_request("g", "orders", vec![offset_of(0, 2)])).unwrap();
    assert_eq!([1, 2, 3].map(|records| wait(records).is_ok()), [true, true, false]);
    broker.advance_clock(Duration::from_hours(8 * 24));
    let misspelt = broker.wait_until_consumed("h", "orders", Duration::ZERO).unwrap_err();
    assert!(misspelt.to_string().contains("\"h\" has no offset in orders"), "{misspelt}");
}

#[test]
fn offsets_that_compaction_has_emptied_are_no_lag() {
    let topic = Topic::new("orders", 1).set("cleanup.policy", "compact");
    let builder = TestBroker::builder().topic_with(topic.set("delete.retention.ms", 1));
    let broker = builder.start().unwrap();
    let tombstone = NewRecord { value: None, ..NewRecord::keyed("b", "") };
    broker.produce("orders", [NewRecord::keyed("a", "v"), tombstone]).unwrap();
    coordinator(&broker, 0, "g");
    let mut connection = Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap();
    connection.call(8, &commit_request("g", "orders", vec![offset_of(0, 1)])).unwrap();
    broker.compact("orders").unwrap();
    assert!(broker.wait_until_consumed("g", "orders", Duration::ZERO).is_err());
    broker.advance_clock(Duration::from_secs(10));
    broker.compact("orders").unwrap();
    broker.wait_until_consumed("g", "orders", Duration::ZERO).unwrap();
}

#[test]
fn produced_records_come_back_whole_also_if_they_fill_several_batches() {
    let small = Topic::new("orders", 2).set("max.message.bytes", 1000);
    for cluster in node_and_cluster(&TestBroker::builder().topic_with(small)) {
        let headers = vec![("trace".to_owned(), Some(vec![0xff])), ("null".to_owned(), None)];
        let odd =
            NewRecord { headers, partition: Some(1), timestamp: Some(5), ..Default::default() };
        let value = "v".repeat(400);
        let records = [odd.clone()].into_iter().chain([value.as_str(); 5].map(NewRecord::from));
        let places = cluster.produce("orders", records).unwrap();
        assert_eq!(places, [(1, 0), (0, 0), (0, 1), (0, 2), (0, 3), (0, 4)]);
        assert_eq!(values(cluster.bootstrap_servers(), "orders"), [value.as_str(); 5]);
        let last = cluster.records("orders", 6, TIMEOUT).unwrap().remove(5);
        assert_eq!((last.timestamp, last.value, last.headers), (5, None, odd.headers));
        assert!(cluster.records("orders", 7, Duration::ZERO).is_err());
        let too_large = cluster.produce("orders", ["v".repeat(1000).as_str()]);
        assert!(matches!(too_large, Err(ControlError::Rejected(..))), "{too_large:?}");
    }
}

#[test]
fn one_member_expires_and_the_other_keeps_its_id() {
    let broker = TestBroker::builder().topic("orders", 2).start().unwrap();
    for protocol in ["classic", "consumer"] {
        let _consumers = ["healthy", "dying"].map(|id| {
            let mut config = config(broker.bootstrap_servers());
            config.set("group.id", protocol).set("group.protocol", protocol).set("client.id", id);
            if protocol == "classic" {
                config.extend(broker.client_settings().librdkafka_consumer());
            }
            Polling::start(config.create().unwrap())
        });
        broker.wait_until_stable(protocol, 2, TIMEOUT).unwrap();
        let was_removed = |id: &str| {
            let filter = RequestFilter {
                client_id: Some(id.into()),
                group: Some(protocol.into()),
                ..Default::default()
            };
            broker
                .requests(&filter)
                .iter()
                .any(|request| request.error == Some("UNKNOWN_MEMBER_ID"))
        };
        broker.expire_member(protocol, "dying").unwrap();
        while !was_removed("dying") {
            std::thread::yield_now();
        }
        broker.wait_until_stable(protocol, 2, TIMEOUT).unwrap();
        assert!(!was_removed("healthy"), "{protocol}");
        let unknown = broker.expire_member(protocol, "nobody");
        assert!(matches!(unknown, Err(ControlError::UnknownMember { .. })), "{unknown:?}");
    }
}

/// A consumer of `orders` that polls until it is dropped.
struct Polling {
    _stop: std::sync::mpsc::Sender<()>,
}

impl Polling {
    fn start(consumer: BaseConsumer) -> Self {
        let (stop, stopped) = std::sync::mpsc::channel();
        consumer.subscribe(&["orders"]).unwrap();
        std::thread::spawn(move || {
            while stopped.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty) {
                consumer.poll(Duration::from_millis(10));
            }
        });
        Self { _stop: stop }
    }
}

#[test]
fn the_defaults_of_a_test_broker_are_shown_as_defaults_and_yield_to_a_minimum() {
    const TOPIC: i8 = 2;
    const DEFAULT_CONFIG: i8 = 5;
    let builder = TestBroker::builder().set("group.consumer.min.heartbeat.interval.ms", 500);
    let broker = builder.topic("orders", 1).start().unwrap();
    let orders = DescribeConfigsResource::default().with_resource_type(TOPIC);
    let orders = orders.with_resource_name(text("orders")).with_configuration_keys(None);
    let mut connection = Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap();
    let request = DescribeConfigsRequest::default().with_resources(vec![orders]);
    let configs = connection.call(4, &request).unwrap().results.remove(0).configs;
    let durability = configs.iter().find(|config| config.name.as_str() == "highwater.durability");
    assert_eq!(durability.unwrap().value.as_deref(), Some("os"));
    assert!(configs.iter().all(|config| config.config_source == DEFAULT_CONFIG), "{configs:?}");
}

#[test]
fn a_member_that_a_jump_of_the_clock_has_removed_is_told_to_join_again() {
    let broker = TestBroker::builder().topic("orders", 1).start().unwrap();
    let mut connection = Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap();
    let heartbeat = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text("member"));
    let join = heartbeat
        .clone()
        .with_rebalance_timeout_ms(1000)
        .with_subscribed_topic_names(Some(vec![text("orders").into()]))
        .with_topic_partitions(Some(Vec::new()));
    let heartbeat = heartbeat.with_member_epoch(connection.call(1, &join).unwrap().member_epoch);
    let stranger = heartbeat.clone().with_group_id(text("unknown").into());
    let not_found = ErrorCode::GroupIdNotFound.number();
    assert_eq!(connection.call(1, &stranger).unwrap().error_code, not_found);
    // The first jump ends the session, and the second one deletes the empty group.
    for _ in 0..3 {
        broker.advance_clock(Duration::from_hours(1));
        let response = connection.call(1, &heartbeat).unwrap();
        assert_eq!(response.error_code, ErrorCode::UnknownMemberId.number());
    }
    assert_eq!(connection.call(1, &join).unwrap().error_code, 0);
}

/// The versions are those of Kafka's protocol guide for each release.
#[tokio::test]
async fn only_the_versions_of_a_release_are_advertised() {
    const PRODUCE: i16 = 0;
    const FETCH: i16 = 1;
    const CONSUMER_GROUP_HEARTBEAT: i16 = 68;
    let cases = [
        ("2.1", [Some(7), Some(10), None]),
        ("2.8", [Some(9), Some(12), None]),
        ("4.0", [Some(12), Some(17), Some(1)]),
    ];
    for (release, expected) in cases {
        let broker = TestBroker::builder().as_version(release).topic("orders", 1).start().unwrap();
        let address = broker.bootstrap_servers();
        let mut connection = Connection::open(address, TIMEOUT).unwrap();
        let apis = connection.call(0, &ApiVersionsRequest::default()).unwrap().api_keys;
        let newest = |key| apis.iter().find(|api| api.api_key == key).map(|api| api.max_version);
        assert_eq!([PRODUCE, FETCH, CONSUMER_GROUP_HEARTBEAT].map(newest), expected, "{release}");
        send(&producer(address), "orders", "a").await.unwrap();
        assert_eq!(values(address, "orders"), ["a"]);
    }
    assert!(TestBroker::builder().as_version("2.9").start().is_err());
}

#[test]
fn a_setting_caps_the_replication_factor_and_the_refusal_names_it() {
    const SETTING: &str = "highwater.replication.factor.cap";
    let create = |cluster: &TestCluster| {
        let topic = CreatableTopic::default().with_name(text("t").into());
        let topic = topic.with_num_partitions(1).with_replication_factor(3);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let mut connection = Connection::open(cluster.brokers()[0].address(), TIMEOUT).unwrap();
        connection.call(7, &request).unwrap().topics.remove(0)
    };
    for cluster in node_and_cluster(&TestBroker::builder()) {
        assert!(create(&cluster).error_message.unwrap().contains(SETTING));
    }
    let capped = node_and_cluster(&TestBroker::builder().set(SETTING, true));
    assert_eq!(capped.map(|cluster| create(&cluster).replication_factor), [1, 2]);
}
