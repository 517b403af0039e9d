//! An outdated copy of a tiered partition, after its log directory is lost.

use std::fs;

use highwater_broker::Lookup;
use highwater_types::PartitionIndex;
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use tempfile::TempDir;

use super::client::{EARLIEST, TIERED};
use super::node::{DELETE_DELAY_MS, Node};
use crate::broker::moved_by_hand::copy_directory;
use crate::support::group_requests::text;
use crate::support::scheduling::decode;

/// Copies `t-0` when it has ten records, lets `change` run, and loses the disk.
fn with_outdated_copy(change: fn(&mut Node)) -> Node {
    let mut node = Node::stopped(TempDir::new().unwrap(), None);
    let [copy, disk] = ["copy", "disk"].map(|name| node.root.path().join(name));
    let directories = format!("{},{}", disk.display(), node.data().display());
    let metadata = node.data().display().to_string();
    let store = node.store_url();
    let settings =
        [("log.dirs", &*directories), ("metadata.log.dir", &metadata), ("highwater.store", &store)];
    node.start_with(&settings).unwrap();
    // The first partition goes to the metadata directory.
    let first = MetadataRequestTopic::default().with_name(Some(text("first").into()));
    node.call(12, &MetadataRequest::default().with_topics(Some(vec![first])));
    node.create(TIERED);
    node.produce(10);
    node.settle();
    copy_directory(&disk.join("t-0"), &copy);
    change(&mut node);
    node.stop();

    fs::remove_dir_all(&disk).unwrap();
    fs::rename(copy, node.data().join("t-0")).unwrap();
    let refusal = node.start_with(&settings).unwrap_err();
    let (_, id) = refusal.split_once("highwater.lost.directory.ids=").expect(&refusal);
    node.start_with(&[&settings[..], &[("highwater.lost.directory.ids", id)]].concat()).unwrap();
    node.settle_after(DELETE_DELAY_MS);
    node
}

fn offsets(node: &Node) -> Vec<i64> {
    let batches = node.read(node.list_offset(EARLIEST)).concat();
    decode(&batches).0.iter().map(|message| message.offset).collect()
}

#[test]
fn a_current_copy_keeps_its_local_records() {
    assert_eq!(offsets(&with_outdated_copy(|_| {})), Vec::from_iter(0..10));
}

#[test]
fn the_segments_that_were_uploaded_later_are_served() {
    let node = with_outdated_copy(|node| {
        node.produce(8);
        node.settle();
    });
    assert_eq!(offsets(&node), Vec::from_iter(0..16));
}

#[test]
fn the_segments_that_were_deleted_later_are_not_requested() {
    let node = with_outdated_copy(|node| {
        node.produce(8);
        node.settle();
        node.alter(&[("retention.bytes", "1500")]);
        node.settle();
        node.settle_after(DELETE_DELAY_MS);
        node.alter(&[("retention.bytes", "-1")]);
        assert_eq!(node.uploaded(), [8, 12]);
    });
    assert_eq!(offsets(&node), Vec::from_iter(8..16));
}

#[test]
fn a_later_segment_without_a_valid_trailer_keeps_the_copy_offline_and_is_not_swept() {
    let node = with_outdated_copy(|node| {
        node.produce(8);
        node.settle();
        let newest = node.objects().pop().unwrap();
        let mut bytes = fs::read(&newest).unwrap();
        *bytes.iter_mut().nth_back(20).unwrap() ^= 1;
        fs::write(newest, bytes).unwrap();
    });
    let Lookup::Closed(closed) = node.broker().partitions.find_by_name("t", PartitionIndex::new(0))
    else {
        panic!("the copy is served");
    };
    let refusal = closed.ensure_open().map(drop).unwrap_err().to_string();
    assert!(refusal.contains("do not fit this copy"), "{refusal}");
    assert_eq!(node.uploaded(), [0, 4, 8, 12]);
}
