//! Which objects are deleted, and when.

use std::fs;

use kafka_protocol::ResponseError::{InvalidConfig, OffsetOutOfRange};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteTopicsRequest};

use super::client::TIERED;
use super::node::{DELETE_DELAY_MS, HOUR_MS, Node, name_of};
use crate::support::group_requests::text;

/// Asserts that the log starts at `offset` now, and that the objects below it go after the delay.
#[track_caller]
fn assert_trimmed(mut node: Node, offset: i64, objects_left: &[i64]) {
    node.assert_whole_from(offset);
    assert_eq!(node.fetch(offset - 1).error_code, OffsetOutOfRange.code());
    assert_eq!(node.uploaded(), [0, 4, 8, 12]);
    node.settle_after(DELETE_DELAY_MS);
    assert_eq!(node.uploaded(), objects_left);
    node.restart();
    node.assert_whole_from(offset);
}

#[test]
fn retention_by_size_counts_and_deletes_remote_segments() {
    let node = Node::simulated().offloaded();
    node.alter(&[("retention.bytes", "1500")]);
    assert_trimmed(node, 8, &[8, 12]);
}

#[test]
fn retention_by_time_deletes_remote_segments() {
    let mut node = Node::simulated();
    node.create(TIERED);
    node.produce(12);
    node.settle_after(2 * HOUR_MS);
    node.produce(6);
    node.settle();
    node.alter(&[("retention.ms", "3600000")]);
    assert_trimmed(node, 12, &[12]);
}

#[test]
fn delete_records_deletes_the_objects_that_are_wholly_below_the_offset() {
    for (offset, objects_left) in [(9, &[8, 12][..]), (17, &[])] {
        let node = Node::simulated().offloaded();
        let topic = DeleteRecordsTopic::default()
            .with_name(text("t").into())
            .with_partitions(vec![DeleteRecordsPartition::default().with_offset(offset)]);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
        let response = node.call(2, &request.with_timeout_ms(60_000));
        assert_eq!(response.topics[0].partitions[0].low_watermark, offset);
        node.settle();
        assert_trimmed(node, offset, objects_left);
    }
}

#[test]
fn disabling_needs_consent_and_then_deletes_the_remote_segments() {
    let node = Node::simulated().offloaded();
    let disable = ("remote.storage.enable", "false");
    assert_eq!(node.try_alter(&[disable]), InvalidConfig.code());
    node.settle_after(DELETE_DELAY_MS);
    node.assert_whole_from(0);
    node.alter(&[disable, ("remote.log.delete.on.disable", "true")]);
    assert_trimmed(node, 16, &[]);
}

#[test]
fn disabling_waits_for_the_records_that_retention_must_keep() {
    let mut node = Node::simulated();
    node.create(TIERED);
    node.produce_in_transaction(7, 0..10);
    node.settle();
    assert_eq!(node.local(), [8]);
    node.alter(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
    node.settle_after(DELETE_DELAY_MS);
    assert_eq!(node.fetch(0).error_code, 0);
    node.end_transaction(7, true);
    node.settle_after(DELETE_DELAY_MS);
    assert_eq!(node.fetch(0).error_code, OffsetOutOfRange.code());
}

#[test]
fn deleting_a_topic_deletes_its_objects_but_not_those_of_its_successor() {
    for is_interrupted in [false, true] {
        let mut node = Node::simulated().offloaded();
        let old = node.objects();
        let request = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]);
        assert_eq!(node.call(5, &request.with_timeout_ms(60_000)).responses[0].error_code, 0);
        node.create(TIERED);
        node.produce(5);
        if is_interrupted {
            node.restart();
        }
        node.settle_after(DELETE_DELAY_MS);
        assert!(old.iter().all(|object| !object.exists()));
        assert_eq!(node.uploaded(), [0]);
        node.assert_whole_from(0);
    }
}

#[test]
fn orphans_are_swept_at_startup_and_daily_and_foreign_objects_are_kept() {
    let mut node = Node::simulated().offloaded();
    let object = node.objects().remove(0);
    let [epoch, base, manifest, id] = Vec::from_iter(name_of(&object).split('-'))[..] else {
        panic!("{object:?}")
    };
    let plant = |name: &str| fs::write(object.with_file_name(name), "planted").unwrap();
    plant(&format!("{epoch}-{base}-0000000000000001-{id}"));
    plant("notes.txt");
    let kept = node.objects();
    let sweeps: [fn(&mut Node); 2] = [Node::restart, |node| node.clock.advance_ms(24 * HOUR_MS)];
    for sweep in sweeps {
        plant(&format!("{epoch}-{base}-{manifest}-0000000000000001.seg"));
        plant(&format!("{epoch}-{base}-{manifest}-0000000000000002.seg#1"));
        sweep(&mut node);
        node.settle();
        assert_eq!(node.objects(), kept);
    }
    node.assert_whole_from(0);
}

#[test]
fn a_store_whose_url_looks_like_a_deleted_topic_is_kept() {
    let mut node = Node::simulated().offloaded();
    // Any 22 characters of this kind are a topic id.
    let inner = node.store().join("log/orders-cluster-staging");
    for name in ["meta/0000000000000004-0000000000000001", "0/cluster"] {
        fs::create_dir_all(inner.join(name).parent().unwrap()).unwrap();
        fs::write(inner.join(name), "planted").unwrap();
    }
    let kept = node.objects();
    let segment = kept.iter().find(|object| name_of(object).ends_with(".seg")).unwrap();
    fs::copy(segment, inner.join("0").join(name_of(segment))).unwrap();
    node.restart();
    node.settle_after(24 * HOUR_MS);
    assert_eq!(node.objects(), kept);
}
