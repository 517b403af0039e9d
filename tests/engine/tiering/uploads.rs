//! When segments are uploaded and leave the local disk, and the compaction of a tiered topic.

use highwater_records::builder::BatchTemplate;

use super::node::{DELETE_DELAY_MS, HOUR_MS, Node};
use crate::support::scheduling::Message;

const ENABLE: (&str, &str) = ("remote.storage.enable", "true");

#[test]
fn local_retention_by_time_drops_only_the_local_copies_of_old_segments() {
    let mut node = Node::simulated();
    node.create(&[ENABLE]);
    node.produce(8);
    node.settle_after(2 * HOUR_MS);
    node.produce(10);
    node.settle();
    assert_eq!(node.local(), [0, 4, 8, 12, 16], "the default frees no disk space");
    node.alter(&[("local.retention.ms", "3600000")]);
    assert_eq!((node.uploaded(), node.local()), (vec![0, 4, 8, 12], vec![8, 12, 16]));
    node.assert_whole_from(0);
}

#[test]
fn copy_lag_by_time_delays_uploads() {
    let node = Node::simulated().filled(&[ENABLE, ("remote.copy.lag.ms", "3600000")]);
    node.settle_after(HOUR_MS - 60_000);
    assert_eq!(node.boundaries(), [0, -1, 0]);
    assert!(node.objects().is_empty());
    node.settle_after(60_000);
    assert_eq!(node.uploaded(), [0, 4, 8, 12]);
}

#[test]
fn copy_lag_by_size_delays_uploads() {
    let lag = [ENABLE, ("remote.copy.lag.ms", "-1"), ("remote.copy.lag.bytes", "1500")];
    let mut node = Node::simulated().filled(&lag);
    assert_eq!(node.uploaded(), [0, 4]);
    node.produce(4);
    node.settle();
    assert_eq!(node.uploaded(), [0, 4, 8]);
}

#[test]
fn disabling_copies_stops_uploads_and_keeps_remote_segments_readable() {
    let mut node = Node::simulated().offloaded();
    node.alter(&[("remote.log.copy.disable", "true"), ("local.retention.bytes", "-2")]);
    node.produce(8);
    node.restart();
    node.settle_after(DELETE_DELAY_MS);
    assert_eq!((node.uploaded(), node.local()), (vec![0, 4, 8, 12], vec![16, 20, 24]));
    node.assert_whole_from(0);
    node.alter(&[("remote.log.copy.disable", "false")]);
    assert_eq!(node.uploaded(), [0, 4, 8, 12, 16, 20]);
}

#[test]
fn compaction_keeps_the_last_values_and_removes_tombstones_after_their_retention() {
    let mut node = Node::simulated();
    node.create(&[ENABLE, ("delete.retention.ms", "3600000")]);
    // The tombstone has the size of the other batches, and deletes a key in another segment.
    let key = Some(vec![b'x'; 102]);
    node.send(Message { key: key.clone(), ..Message::new("") }, BatchTemplate::default());
    node.produce(5);
    node.send(Message { key, ..Message::default() }, BatchTemplate::default());
    node.produce(11);
    node.settle();
    let before = node.messages();
    let replaced = node.objects();
    assert_eq!((node.uploaded(), before[6].value.as_deref()), (vec![0, 4, 8, 12], None));

    node.alter(&[("cleanup.policy", "compact")]);
    node.wait_for_cleaner(16);
    let expected = [&before[6..7], &before[13..]].concat();
    assert_eq!(node.messages(), expected);
    node.settle_after(DELETE_DELAY_MS);
    assert!(node.objects().iter().all(|object| !replaced.contains(object)));
    assert_eq!(node.local(), [16], "the output is only in the store");
    node.restart();
    assert_eq!(node.messages(), expected);

    node.settle_after(HOUR_MS);
    node.produce(4);
    node.settle();
    node.wait_for_cleaner(20);
    let offsets = Vec::from_iter(node.messages().iter().map(|message| message.offset));
    assert_eq!(offsets, [17, 18, 19, 20, 21]);
}
