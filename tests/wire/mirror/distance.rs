//! Sources that are far away, slow or partly silent.

use std::time::Duration;

use highwater::testing::Fault;
use highwater_kafka_client::{Client, Connect};
use kafka_protocol::messages::ApiKey;

use super::link::Link;
use super::node::{Node, Settings, TIMEOUT, run, wait_for};
use crate::support::batches;
use crate::support::requests::produce_batch;

/// More than one request takes.
const GROUPS: usize = 150;
const PARTITIONS: i32 = 130;
/// Far below both counts, and far above the few that a command needs of any API.
const ROUND_TRIPS_MAX: usize = 40;

fn wide_source(link: &Link, settings: Settings) -> Node {
    let advertised = format!("PLAINTEXT://{}", link.address());
    let own = [("advertised.listeners", advertised.as_str()), ("highwater.durability", "os")];
    let source = Node::start(&[settings, &own].concat());
    link.connect(source.addresses()[0]);
    source.run(&format!("topic create t --partitions {PARTITIONS} --set retention.ms=-1"));
    let mut connection = source.connect();
    for partition in 0..PARTITIONS {
        // Every other batch is too large to be compared in a fetch of many partitions.
        let value = vec![0; if partition % 2 == 0 { 1 } else { 10_000 }];
        let batch = batches::batch(&[(&value, 1_700_000_000_000)], None);
        let response = connection.call(9, &produce_batch("t", partition, batch)).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
    for group in 0..GROUPS {
        source.commit(&format!("g{group}"), "t", (1, -1, ""));
    }
    source
}

#[track_caller]
fn assert_few(mut round_trips: Vec<(ApiKey, usize)>, ignored: &[ApiKey]) {
    round_trips.retain(|(key, _)| !ignored.contains(key));
    assert!(!round_trips.is_empty());
    assert!(round_trips.iter().all(|(_, count)| *count <= ROUND_TRIPS_MAX), "{round_trips:?}");
}

#[test]
fn the_round_trips_of_the_commands_do_not_grow_with_groups_or_partitions() {
    // Kafka 2.1 takes one group in a request.
    for release in [&[][..], &[("highwater.advertised.release", "2.1")]] {
        let link = Link::new();
        let source = wide_source(&link, release);
        let rarely =
            [("mirror.metadata.refresh.interval.ms", "600000"), ("highwater.durability", "os")];
        let mirror = Node::mirror_of(&link.address(), "", &rarely);
        wait_for(
            || mirror.describe()["partitions"].as_array().unwrap().clone(),
            |rows| !rows.is_empty() && rows.iter().all(|row| row["destinationOffset"] == 1),
        );
        // An idle mirror polls for records.
        assert_few(link.count(|| mirror.run("mirror stop")), &[ApiKey::Fetch]);
        for group in 0..GROUPS {
            assert_eq!(mirror.committed(&format!("g{group}"), "t").unwrap().offset, 1);
        }
        source.run("group delete g0");
        assert_few(link.count(|| mirror.run("mirror start")), &[]);
        mirror.stop().unwrap();
        let files = mirror.files.path().display();
        let copy = format!(
            "mirror copy --mirror-config {files}/source.properties --data-dir {files}/copy"
        );
        assert_few(link.count(|| run(&copy).unwrap()), &[ApiKey::Fetch]);
    }
}

#[tokio::test]
async fn a_response_that_keeps_arriving_may_take_longer_than_the_timeout() {
    let timeout = Duration::from_secs(4);
    let source = tokio::task::spawn_blocking(|| Node::start(&[])).await.unwrap();
    let link = Link::new();
    link.connect(source.addresses()[0]);
    // The response to ApiVersions has more than 500 bytes.
    link.limit_rate(100);
    let address = link.address();
    Client::connect(Connect { address: &address, client_id: "test", timeout }).await.unwrap();
    tokio::task::spawn_blocking(|| drop(source)).await.unwrap();
}

#[test]
fn topics_do_not_wait_for_a_coordinator_and_a_refusal_names_what_was_slow() {
    let source = Node::with_topic();
    source.commit("g", "t", (0, -1, ""));
    let held = source.inject(Fault::delay(10 * TIMEOUT).api("OffsetFetch").always()).unwrap();
    let mirror = source.mirror();
    wait_for(|| source.fault(held).unwrap().fired, |fired| *fired > 0);
    source.run("topic create later");
    source.produce("later", &["a"]);
    mirror.await_end("later", 1);
    assert_eq!(source.fault(held).unwrap().fired, 1, "the first request has timed out");
    mirror.assert_refuses("mirror stop --wait 0s", &["while reading the committed offsets"]);
    source.clear_faults();
}

#[cfg(feature = "store")]
#[test]
fn the_other_brokers_are_asked_if_the_only_one_in_the_file_goes_silent() {
    let source = highwater::testing::TestCluster::builder().topic("t", 1).start_cluster(2).unwrap();
    source.move_leader("t", 0, 2).unwrap();
    let [other, silent] = [1, 2].map(|id| source.broker(id).unwrap().address().to_string());
    let mirror = Node::mirror_of(&silent, "", &[]);
    produce_once_led(&silent);
    // A request that is not a fetch would have its whole timeout, so the startup must be over.
    mirror.await_end("t", 1);
    source.isolate(2).unwrap();
    produce_once_led(&other);
    mirror.await_end("t", 2);
}

#[cfg(feature = "store")]
fn produce_once_led(broker: &str) {
    let mut connection = crate::support::raw::Connection::open(broker, TIMEOUT).unwrap();
    wait_for(
        || connection.produce("t", batches::one(1, 1_700_000_000_000)).unwrap().error_code,
        |code| *code == 0,
    );
}
