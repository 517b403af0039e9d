//! The assignments, subscriptions and addresses of Highwater's built-in client.

use highwater_kafka_client::assignment::{
    Assignor, assigned_partitions, encode_subscription, subscribed_topics,
};
use highwater_kafka_client::{PartitionKey, complete_address};
use highwater_types::PartitionIndex;
use proptest::prelude::*;

/// The output of Kafka 4.4's `ConsumerProtocol.serializeAssignment` for `t-0, t-2, u-1`:
/// version 3, null user data.
const KAFKA: &[u8] = b"\0\x03\0\0\0\x02\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x02\0\x01u\0\0\0\x01\0\0\0\x01\xff\xff\xff\xff";

fn partition(topic: &str, index: i32) -> (String, PartitionIndex) {
    (topic.to_owned(), PartitionIndex::new(index))
}

#[test]
fn partitions_are_parsed_and_user_data_is_ignored() {
    let expected = [partition("t", 0), partition("t", 2), partition("u", 1)];
    assert_eq!(assigned_partitions(KAFKA).unwrap(), expected);
    assert_eq!(assigned_partitions(b"").unwrap(), []);
}

#[test]
fn truncated_assignment_is_an_error() {
    let before_user_data = KAFKA.len() - 4;
    for len in 1..before_user_data {
        assert!(assigned_partitions(&KAFKA[..len]).is_err(), "{len} bytes");
    }
}

#[test]
fn count_larger_than_the_input_is_an_error() {
    let mut bytes = KAFKA.to_vec();
    bytes[2..6].copy_from_slice(&i32::MAX.to_be_bytes());
    assert!(assigned_partitions(&bytes).is_err());
    let mut bytes = KAFKA.to_vec();
    bytes[9..13].copy_from_slice(&(1_i32 << 30).to_be_bytes());
    assert!(assigned_partitions(&bytes).is_err());
}

fn assign(assignor: Assignor, members: &[&str], counts: &[usize]) -> Vec<String> {
    let topics = |list: &str| list.split(' ').map(str::to_owned).collect();
    let members = members.iter().enumerate();
    let members = members.map(|(id, list)| (format!("C{id}"), topics(list))).collect();
    let counts = counts.iter().enumerate().map(|(id, n)| (format!("t{id}"), *n)).collect();
    let names = |keys: Vec<PartitionKey>| {
        keys.iter().map(|(topic, p)| format!("{topic}p{p}")).collect::<Vec<_>>().join(" ")
    };
    assignor.assign(&members, &counts).into_values().map(names).collect()
}

/// The examples in the documentation of Kafka's two assignors.
#[test]
fn assignments_match_kafka() {
    assert_eq!(
        assign(Assignor::Range, &["t0 t1", "t0 t1"], &[3, 3]),
        ["t0p0 t0p1 t1p0 t1p1", "t0p2 t1p2"]
    );
    assert_eq!(
        assign(Assignor::RoundRobin, &["t0 t1", "t0 t1"], &[3, 3]),
        ["t0p0 t0p2 t1p1", "t0p1 t1p0 t1p2"]
    );
    assert_eq!(
        assign(Assignor::RoundRobin, &["t0", "t0 t1", "t0 t1 t2"], &[1, 2, 3]),
        ["t0p0", "t1p0", "t1p1 t2p0 t2p1 t2p2"]
    );
}

#[test]
fn surplus_members_and_topics_without_subscribers_get_nothing() {
    for assignor in Assignor::ALL {
        assert_eq!(assign(assignor, &["t0", "t0", "gone"], &[1, 4]), ["t0p0", "", ""]);
    }
}

proptest! {
    #[test]
    fn damaged_subscription_does_not_panic(at in 0..16_usize, byte: u8, len in 0..=16_usize) {
        let mut bytes = encode_subscription(&["t".to_owned(), "u".to_owned()]).to_vec();
        prop_assert_eq!(subscribed_topics(&bytes).unwrap().len(), 2);
        bytes[at] = byte;
        prop_assert!(subscribed_topics(&bytes[..len]).map_or(0, |topics| topics.len()) <= 5);
    }
}

#[test]
fn an_address_gets_the_host_or_the_port_that_it_lacks() {
    let completed = [":1", "kafka", "[::1]", "kafka:1", "[::1]:1"].map(complete_address);
    assert_eq!(completed, ["localhost:1", "kafka:9092", "[::1]:9092", "kafka:1", "[::1]:1"]);
}
