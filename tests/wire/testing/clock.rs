//! Advancing the clock of a test broker.

use std::time::Duration;

use highwater::testing::{TestBroker, Topic};
use kafka_protocol::messages::{ApiVersionsRequest, JoinGroupResponse};
use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::producer::{FutureProducer, Producer};
use rdkafka::{Offset, TopicPartitionList};

use super::{TIMEOUT, config, consumer, producer, send, values, with_orders};
use crate::member::Member;
use crate::support::raw::Connection;

const UNKNOWN_MEMBER_ID: i16 = 25;
const DAY: Duration = Duration::from_hours(24);

#[tokio::test]
async fn retention_has_been_applied_when_the_advance_returns() {
    // Shorter than the interval between retention checks.
    let topic = Topic::new("orders", 1).set("retention.ms", 120_000);
    let broker = TestBroker::builder().topic_with(topic).start().unwrap();
    send(&producer(broker.bootstrap_servers()), "orders", "old").await.unwrap();
    let consumer = consumer(broker.bootstrap_servers());
    let offsets = || consumer.fetch_watermarks("orders", 0, TIMEOUT).unwrap();

    broker.advance_clock(Duration::from_secs(1));
    assert_eq!(offsets(), (0, 1));
    broker.advance_clock(Duration::from_secs(120));
    assert_eq!(offsets(), (1, 1));
}

#[tokio::test]
async fn a_restart_applies_the_retention_that_came_due_while_the_broker_was_down() {
    for end in [TestBroker::stop, TestBroker::crash] {
        let broker = with_orders();
        send(&producer(broker.bootstrap_servers()), "orders", "old").await.unwrap();
        end(&broker).unwrap();
        broker.advance_clock(8 * DAY);
        broker.restart().unwrap();
        let offsets = consumer(broker.bootstrap_servers()).fetch_watermarks("orders", 0, TIMEOUT);
        assert_eq!(offsets.unwrap(), (1, 1));
    }
}

#[tokio::test]
async fn a_waiting_rebalance_ends_when_the_silent_member_times_out() {
    let broker = TestBroker::start();
    let mut silent = Member::new(broker.addresses()[0], "readers", 5).await;
    silent.join().await;
    silent.await_join().await;
    let mut waiting = Member::new(broker.addresses()[0], "readers", 5).await;
    waiting.join().await;
    silent.heartbeat_until_rebalance().await;

    broker.advance_clock(DAY);
    let joined: JoinGroupResponse = waiting.await_join().await;
    assert_eq!((joined.error_code, joined.members.len()), (0, 1));
    assert_eq!(silent.heartbeat().await, UNKNOWN_MEMBER_ID);
}

#[tokio::test]
async fn an_open_transaction_is_aborted_at_its_timeout() {
    let broker = with_orders();
    let address = broker.bootstrap_servers();
    let open: FutureProducer = config(address).set("transactional.id", "open").create().unwrap();
    open.init_transactions(TIMEOUT).unwrap();
    open.begin_transaction().unwrap();
    send(&open, "orders", "uncommitted").await.unwrap();
    send(&producer(address), "orders", "plain").await.unwrap();

    // librdkafka's transaction.timeout.ms is one minute.
    broker.advance_clock(Duration::from_secs(61));
    assert!(open.commit_transaction(TIMEOUT).is_err());
    assert_eq!(values(address, "orders"), ["plain"]);
}

#[test]
fn committed_offsets_expire_after_a_retention_of_seven_days_even_across_a_restart() {
    let builder = TestBroker::builder().topic("orders", 1);
    let broker = builder.set("offsets.retention.minutes", 10_080).start().unwrap();
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("orders", 0, Offset::Offset(5)).unwrap();
    consumer(broker.bootstrap_servers()).commit(&offsets, CommitMode::Sync).unwrap();
    let committed = || {
        let found =
            consumer(broker.bootstrap_servers()).committed_offsets(offsets.clone(), TIMEOUT);
        found.unwrap().elements()[0].offset()
    };

    broker.advance_clock(6 * DAY);
    broker.restart().unwrap();
    assert_eq!(committed(), Offset::Offset(5));
    broker.advance_clock(DAY);
    assert_eq!(committed(), Offset::Invalid);
}

#[test]
fn an_advance_does_not_close_idle_connections() {
    let broker = TestBroker::start();
    let mut connection = Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap();
    for step in [DAY, Duration::MAX, Duration::MAX] {
        (0..3).for_each(|_| broker.advance_clock(step));
        assert_eq!(connection.call(0, &ApiVersionsRequest::default()).unwrap().error_code, 0);
    }
}
