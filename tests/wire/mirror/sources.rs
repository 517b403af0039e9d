//! What Apache Kafka may do as a source, although a healthy, current one rarely does.

use bytes::Bytes;
use highwater::testing::{ErrorCode, Fault};
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse};
use kafka_protocol::protocol::{Decodable, Encodable};

use super::contents::{list_offset, topics};
use super::node::{Node, wait_for};
use crate::support::relay::Relay;

const RELEASE: &str = "highwater.advertised.release";

#[test]
fn a_topic_that_gains_an_id_goes_on_and_fails_once_that_id_changes() {
    let source = Node::start(&[(RELEASE, "2.1")]);
    source.run("topic create t");
    source.run("topic create other");
    source.produce("t", &["before"]);
    let mirror = source.mirror();
    mirror.await_end("t", 1);
    let source = source.restart_with(&[(RELEASE, "3.9")]);
    source.produce("t", &["after"]);
    mirror.restart_with_file(&source, "");
    mirror.await_end("t", 2);
    let listed = topics(&mut source.connect());
    let listed = listed.iter().find(|topic| topic.name.as_ref().unwrap().as_str() == "t").unwrap();
    let id = highwater_kafka::codec::id_from_wire(listed.topic_id).to_string();
    mirror.run("mirror stop");
    mirror.run("mirror start");
    let topic =
        highwater_metadata::ConfigResource::Topic(highwater_types::TopicName::new("t").unwrap());
    let stored = mirror.internals().unwrap().metadata.image().overrides(&topic);
    assert_eq!(stored["highwater.mirror.source.topic.id"], id);
    mirror.stop().unwrap();
    source.run("topic delete t");
    source.run("topic create t");
    mirror.restart().unwrap();
    mirror.await_error("t", "FAILED", "created again");
    assert_eq!(mirror.values("t"), ["before", "after"]);
}

#[test]
fn offset_out_of_range_within_the_log_is_retried() {
    let source = Node::with_topic();
    let mirror = source.mirror();
    for end in 1..=2 {
        let failure = Fault::error(ErrorCode::OffsetOutOfRange).api("Fetch").topic("t").always();
        source.inject(failure).unwrap();
        mirror.await_error("t", "MIRRORING", "range");
        source.produce("t", &["a"]);
        source.clear_faults();
        mirror.await_end("t", end);
    }
    mirror.run("mirror stop");
}

/// Its topic `t` has a record at offset 0, and ends at 5.
fn source_with_gap(policy: &str) -> Node {
    let source = Node::start(&[("log.cleaner.enable", "false")]);
    source.run("topic create t --set cleanup.policy=compact");
    source.produce("t", &["a=1"]);
    source.stop().unwrap();
    std::fs::write(source.data_dir().join(format!("t-0/{:020}.log", 5)), []).unwrap();
    std::fs::write(source.data_dir().join("t-0/highwater-cleaning.v1.5"), []).unwrap();
    std::fs::remove_file(source.data_dir().join(".kafka_cleanshutdown")).unwrap();
    source.restart().unwrap();
    assert_eq!(list_offset(&mut source.connect(), "t", 0, -1, 0), 5);
    source.run(&format!("topic alter t --set cleanup.policy={policy}"));
    source.run("topic create other");
    source.commit("g", "other", (0, -1, ""));
    source
}

#[test]
fn a_compacted_log_may_end_in_a_gap() {
    for durability in ["fsync", "os"] {
        let source = source_with_gap("compact");
        let settings = [("highwater.durability", durability)];
        let mirror = Node::mirror_of(source.bootstrap_servers(), "", &settings);
        mirror.await_commit("g", "other", 0);
        mirror.await_end("t", 5);
        mirror.crash_and_restart();
        mirror.run("mirror stop");
        mirror.run("mirror start");
        source.produce("t", &["b=1"]);
        mirror.await_end("t", 6);
        mirror.crash_and_restart();
        assert_eq!(mirror.values("t"), ["a=1", "b=1"]);
    }
}

#[test]
fn an_empty_response_for_another_topic_is_no_gap_and_is_named() {
    let source = source_with_gap("delete");
    let mirror = source.mirror();
    let note = "committed offsets wait for the records of t-0";
    wait_for(|| mirror.describe()["notes"].to_string(), |notes| notes.contains(note));
    mirror.assert_refuses("mirror stop --wait 2s", &["t-0: it ends at offset 1"]);
}

/// Removes an API from an ApiVersions response of version 3.
fn hide(api: ApiKey, response: &mut Vec<u8>) {
    const HEADER_BYTES: usize = 4;
    let mut body = Bytes::from(response.split_off(HEADER_BYTES));
    let mut versions = ApiVersionsResponse::decode(&mut body, 3).unwrap();
    versions.api_keys.retain(|listed| listed.api_key != api as i16);
    versions.encode(response, 3).unwrap();
}

#[test]
fn the_error_for_an_api_that_the_source_lacks_names_the_way_out() {
    for (api, key, line) in [
        (ApiKey::DescribeAcls, "acls.include", "acls.include="),
        (ApiKey::DescribeConfigs, "topic.properties.exclude", "topic.properties.exclude=.*"),
    ] {
        let source = Node::with_topic();
        source.produce("t", &["a"]);
        let relay = Relay::new();
        relay.connect(source.addresses()[0], move |key, response| {
            if key == ApiKey::ApiVersions as i16 {
                hide(api, response);
            }
            true
        });
        let address = relay.address().to_string();
        Node::mirror_of(&address, "", &[]).await_error("t", "MIRRORING", key);
        Node::mirror_of(&address, line, &[]).await_end("t", 1);
    }
}

#[test]
fn the_configs_of_groups_that_kafka_4_0_cannot_list_are_copied() {
    let source = Node::start(&[(RELEASE, "4.0")]);
    source.run("topic create t");
    source.commit("g", "t", (0, -1, ""));
    source.run("queue alter g --set share.auto.offset.reset=earliest");
    let mirror = source.mirror();
    wait_for(|| mirror.run("queue configs g --set-only"), |text| text.contains("earliest"));
}

#[test]
fn a_group_with_an_empty_id_is_copied_and_can_be_listed() {
    let source = Node::with_topic();
    source.commit("", "t", (0, -1, ""));
    let mirror = source.mirror();
    mirror.run("mirror stop");
    assert_eq!(mirror.committed("", "t").unwrap().offset, 0);
    mirror.run("group list");
}
