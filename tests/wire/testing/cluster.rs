//! `TestCluster`, as seen by librdkafka.

use std::net::TcpStream;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use highwater::testing::{BrokerState, ControlError, ErrorCode, Fault, TestCluster, Topic};
use kafka_protocol::messages::{FetchRequest, HeartbeatRequest, MetadataRequest};
use rdkafka::Offset;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{FutureProducer, Producer};

use super::{TIMEOUT, config, coordinator, producer, send, values};
use crate::support::raw::Connection;
use crate::support::tier::short_or_long;

fn with_orders() -> TestCluster {
    let orders = Topic::new("orders", 3).replication_factor(3);
    TestCluster::builder().topic_with(orders).start_cluster(3).unwrap()
}

/// The live brokers and the leader of `orders-0`, as one broker reports them.
fn reported_by(cluster: &TestCluster, id: i32) -> (Vec<i32>, i32) {
    let mut connection = Connection::open(cluster.broker(id).unwrap().address(), TIMEOUT).unwrap();
    let response = connection.call(9, &MetadataRequest::default().with_topics(None)).unwrap();
    let orders = response.topics.iter().find(|topic| topic.name.as_ref().unwrap().0 == *"orders");
    let mut brokers = Vec::from_iter(response.brokers.iter().map(|broker| broker.node_id.0));
    brokers.sort_unstable();
    (brokers, orders.unwrap().partitions[0].leader_id.0)
}

#[test]
fn the_partitions_of_a_new_topic_are_spread() {
    let cluster = with_orders();
    let mut leaders = [0, 1, 2].map(|partition| cluster.leader("orders", partition).unwrap());
    leaders.sort_unstable();
    assert_eq!((leaders, cluster.controller()), ([1, 2, 3], Some(1)));
    assert_eq!(cluster.bootstrap_servers().split(',').count(), 3);
}

#[tokio::test]
async fn a_first_commit_covers_the_empty_partitions_of_other_brokers() {
    let cluster = with_orders();
    send(&producer(cluster.bootstrap_servers()), "orders", "first").await.unwrap();
    let mut config = config(cluster.bootstrap_servers());
    config.set("group.id", "g").set("enable.auto.commit", "false");
    let member: BaseConsumer = config.set("auto.offset.reset", "earliest").create().unwrap();
    member.subscribe(&["orders"]).unwrap();
    let first = member.iter().next().unwrap().unwrap();
    member.commit_message(&first, CommitMode::Sync).unwrap();
    let committed = member.committed(TIMEOUT).unwrap();
    let offsets =
        [0, 1, 2].map(|index| committed.find_partition("orders", index).unwrap().offset());
    assert_eq!(offsets, [1, 0, 0].map(Offset::Offset));
}

#[tokio::test]
async fn many_clusters_in_one_process_share_nothing() {
    highwater_env::raise_descriptor_limit().unwrap();
    let clusters = Vec::from_iter((0..short_or_long(2, 50)).map(|_| with_orders()));
    for (number, cluster) in clusters.iter().enumerate() {
        send(&producer(cluster.bootstrap_servers()), "orders", &number.to_string()).await.unwrap();
    }
    for (number, cluster) in clusters.iter().enumerate() {
        assert_eq!(values(cluster.bootstrap_servers(), "orders"), [number.to_string()]);
    }
}

#[tokio::test]
async fn records_survive_every_way_of_losing_their_leader() {
    type Control = fn(&TestCluster, i32) -> Result<(), ControlError>;
    let cluster = with_orders();
    let controls: [(Control, Control); 4] = [
        (TestCluster::stop, TestCluster::restart),
        (TestCluster::crash, TestCluster::restart),
        (TestCluster::isolate, TestCluster::heal),
        (TestCluster::isolate, TestCluster::restart),
    ];
    let producer = producer(cluster.bootstrap_servers());
    let mut sent = Vec::new();
    for (id, (lose, regain)) in [1, 2, 3, 1].into_iter().zip(controls) {
        cluster.move_leader("orders", 0, id).unwrap();
        sent.push(send(&producer, "orders", &sent.len().to_string()).await.unwrap().to_string());
        lose(&cluster, id).unwrap();
        let others = Vec::from_iter((1..=3).filter(|other| *other != id));
        for other in &others {
            let (live, leader) = reported_by(&cluster, *other);
            assert!(live == others && others.contains(&leader), "{live:?}, led by {leader}");
        }
        assert_eq!(values(cluster.broker(others[0]).unwrap().address(), "orders"), sent);
        regain(&cluster, id).unwrap();
        assert_eq!(reported_by(&cluster, others[0]), (vec![1, 2, 3], id));
    }
}

#[tokio::test]
async fn a_cluster_returns_after_all_brokers_have_crashed() {
    let cluster = with_orders();
    send(&producer(cluster.bootstrap_servers()), "orders", "kept").await.unwrap();
    (1..=3).for_each(|id| cluster.crash(id).unwrap());
    assert!(cluster.brokers().iter().all(|broker| TcpStream::connect(broker.address()).is_err()));
    assert!(matches!(cluster.leader("orders", 0), Err(ControlError::NoneRunning)));
    cluster.restart(2).unwrap();
    assert_eq!(values(cluster.broker(2).unwrap().address(), "orders"), ["kept"]);
}

#[test]
fn an_isolated_broker_accepts_connections_and_responds_to_nothing() {
    let cluster = with_orders();
    cluster.isolate(2).unwrap();
    let broker = cluster.broker(2).unwrap();
    assert_eq!(broker.state(), BrokerState::Isolated);
    let connect = |timeout| Connection::open(broker.address(), timeout).unwrap();
    let briefly = Duration::from_millis(200);
    assert!(connect(briefly).call(9, &MetadataRequest::default()).is_err());
    assert!(connect(briefly).call(11, &FetchRequest::default()).is_err());
    assert!(connect(briefly).call(4, &HeartbeatRequest::default()).is_err());
    cluster.heal(2).unwrap();
    assert!(connect(TIMEOUT).call(11, &FetchRequest::default()).is_ok());
}

#[tokio::test]
async fn a_transaction_outlasts_its_coordinator() {
    let cluster = with_orders();
    let mut config = config(cluster.bootstrap_servers());
    let producer: FutureProducer = config.set("transactional.id", "t").create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    send(&producer, "orders", "committed").await.unwrap();
    let crashed = coordinator(&cluster, 1, "t");
    cluster.crash(crashed).unwrap();
    producer.commit_transaction(TIMEOUT).unwrap();
    // The next transaction begins only after the markers of this one.
    producer.begin_transaction().unwrap();
    send(&producer, "orders", "open").await.unwrap();
    let survivor = cluster.broker(crashed % 3 + 1).unwrap();
    assert_eq!(values(survivor.address(), "orders"), ["committed"]);
}

#[tokio::test]
async fn a_fault_for_one_broker_spares_the_others() {
    let cluster = with_orders();
    cluster.move_leader("orders", 0, 2).unwrap();
    let refusal = || Fault::error(ErrorCode::NotEnoughReplicas).api("Produce");
    let faults =
        [Fault::count().api("Produce").topic("orders"), refusal().broker(3), refusal().broker(2)];
    let ids = faults.map(|fault| cluster.inject(fault).unwrap());
    send(&producer(cluster.bootstrap_servers()), "orders", "a").await.unwrap();
    assert_eq!(ids.map(|id| cluster.fault(id).unwrap().fired), [2, 0, 1]);
    assert!(cluster.inject(refusal().broker(4)).is_err());
}

#[tokio::test]
async fn a_clock_advance_applies_retention_on_every_broker() {
    let cluster = with_orders();
    cluster.move_leader("orders", 0, 3).unwrap();
    send(&producer(cluster.bootstrap_servers()), "orders", "old").await.unwrap();
    cluster.advance_clock(Duration::from_hours(8 * 24));
    assert_eq!(values(cluster.bootstrap_servers(), "orders"), [""; 0]);
}

#[test]
fn a_cluster_refuses_the_settings_that_it_chooses_itself() {
    for key in ["node.id", "highwater.etcd", "highwater.store"] {
        let error = TestCluster::builder().set(key, "1").start_cluster(2).unwrap_err();
        assert!(error.to_string().contains(key), "{error}");
    }
    for brokers in [0, 33] {
        assert!(TestCluster::builder().start_cluster(brokers).is_err());
    }
}

#[test]
fn a_cluster_ends_while_any_broker_starts_or_stops() {
    for (id, awaited) in
        (1..=3).flat_map(|id| [(id, BrokerState::Running), (id, BrokerState::Stopped)])
    {
        let cluster = Arc::new(with_orders());
        let (changed, changes) = mpsc::channel();
        let shared = Arc::clone(&cluster);
        thread::spawn(move || {
            while shared.stop(id).is_ok() && changed.send(BrokerState::Stopped).is_ok() {
                let _ = shared.restart(id).map(|()| changed.send(BrokerState::Running));
            }
        });
        assert!(changes.iter().any(|state| state == awaited));
        let (discarded, has_ended) = mpsc::channel();
        thread::spawn(move || {
            cluster.discard_brokers();
            discarded.send(cluster.controller())
        });
        assert_eq!(has_ended.recv_timeout(TIMEOUT), Ok(None), "broker {id}");
    }
}
