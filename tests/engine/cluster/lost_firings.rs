//! Whichever part of a firing log is lost, no record fires again after a repair or an export.

use std::fs;
use std::path::PathBuf;

use highwater_records::builder::BatchTemplate;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::delivery::TIMERS;
use super::repair::exported;
use super::{Cluster, SHORT_LOG};
use crate::support::group_requests::text;
use crate::support::scheduling::{Message, encode};
use crate::tiering::node::Node;

const RECORDS: usize = 4;
const EVENT_KEY: &[u8] = b"\0\0HW";
const FOUND: &str = "timers-0: records that are in their targets, and will not fire again";

fn create(node: &Node, name: &str, configs: &[(&str, &str)]) {
    let config = |(key, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let topic = CreatableTopic::default()
        .with_name(text(name).into())
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(configs.iter().map(config).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    assert_eq!(node.call(7, &request).topics[0].error_code, 0);
}

fn schedule(node: &Node, messages: &[Message]) {
    let batch = encode(messages, BatchTemplate::default());
    assert_eq!(node.connect().produce("timers", batch).unwrap().error_code, 0);
}

fn fired(node: &Node) -> Vec<String> {
    let messages = node.connect().read_all("out", 0).unwrap();
    messages.into_iter().map(|message| message.value.unwrap()).collect()
}

/// Returns a leader that has fired each record in a round of its own.
fn after_firings(cluster: &Cluster, configs: &[(&str, &str)]) -> Node {
    let leader = cluster.start();
    create(&leader, "out", configs);
    create(&leader, "timers", &[&TIMERS, configs].concat());
    let record = |n| Message::after(1_000 * (n as i64 + 1), n);
    schedule(&leader, &Vec::from_iter((0..RECORDS).map(record)));
    for count in 1..=RECORDS {
        leader.clock.advance_ms(1_000);
        leader.wait_until("a record has fired", || fired(&leader).len() == count);
    }
    leader
}

/// Records fire in order, so any duplicate precedes a new one.
fn assert_no_duplicates(node: &Node, case: &str) {
    schedule(node, &[Message::after(20_000, "last")]);
    node.clock.advance_ms(60_000);
    node.wait_until("the last record has fired", || fired(node).contains(&"last".to_owned()));
    let mut values = fired(node);
    values.sort();
    assert!(values.windows(2).all(|pair| pair[0] != pair[1]), "{case}: {values:?}");
}

/// Loses each run of `at_once` objects that have events of the firing log, in a cluster of its own.
fn lose_each(stopped: fn() -> Cluster, objects: fn(&Cluster) -> Vec<PathBuf>, at_once: usize) {
    let has_event = |object: &PathBuf| {
        fs::read(object).unwrap().windows(EVENT_KEY.len()).any(|bytes| bytes == EVENT_KEY)
    };
    let mut with_lost_firings = 0;
    for number in 0.. {
        let cluster = stopped();
        let with_events = Vec::from_iter(objects(&cluster).into_iter().filter(has_event));
        let Some(lost) = with_events.chunks(at_once).nth(number) else { break };
        lost.iter().for_each(|object| fs::remove_file(object).unwrap());
        let export = exported(&cluster, &["--skip-damaged"]);
        let report = cluster.run(&["repair", "--execute", "--leave-undecided"]).unwrap();
        with_lost_firings += usize::from(report.contains(FOUND));
        assert_no_duplicates(&export, &report);
        assert_no_duplicates(&cluster.start(), &report);
    }
    assert!(with_lost_firings > 0);
}

#[test]
fn after_the_loss_of_an_intent_and_its_outcome() {
    let stopped = || {
        let cluster = Cluster::new(&[]);
        // No segment rolls, because a repair would find the events in an uploaded one.
        after_firings(&cluster, &[]).stop_without_summary();
        cluster
    };
    lose_each(stopped, Cluster::log_objects, 2);
}

#[test]
fn after_the_loss_of_a_segment() {
    let stopped = || {
        let cluster = Cluster::new(&[SHORT_LOG]);
        let leader = after_firings(&cluster, &[("internal.segment.bytes", "500")]);
        cluster.replace_after_uploads(leader).stop();
        cluster
    };
    lose_each(stopped, |cluster| cluster.objects("log/"), 1);
}
