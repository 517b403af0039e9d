//! Damage that the checksums of the store's objects do not show, because it came before them.

use std::fs;

use super::{Cluster, SHORT_LOG, force_summary, is_summary};
use crate::support::contents::snapshot_directory;
use crate::tiering::node::Node;

/// The kinds of sections in `src/storage/remote/wal/format.rs`.
const LOG_STATE: u8 = 5;
const BATCHES: u8 = 6;

/// A successor whose open transaction from offset 2 is only in uploaded segments, and whose last
/// record is untiered.
fn leader_with_open_transaction(cluster: &Cluster) -> Node {
    let mut first = cluster.start();
    first.create(&[]);
    first.produce(2);
    first.produce_in_transaction(7, 0..10);
    let mut leader = cluster.replace_after_uploads(first);
    assert!(leader.boundaries()[0] > 2, "the transaction began in a remote segment");
    leader.produce(1);
    leader
}

fn assert_intact(mut node: Node) {
    assert_eq!(node.fetch(0).last_stable_offset, 2);
    node.end_transaction(7, true);
    assert_eq!(node.read(0)[..13], node.produced[..13]);
}

#[test]
fn a_damaged_file_in_the_cache_never_replaces_its_copy_in_the_store() {
    let damages: [fn(&mut Vec<u8>); 2] = [|bytes| *bytes.last_mut().unwrap() ^= 1, Vec::clear];
    for extension in [".snapshot", ".log", ".index", "leader-epoch-checkpoint", "highwater-tier"] {
        for damage in damages {
            let cluster = Cluster::new(&[SHORT_LOG]);
            let leader = leader_with_open_transaction(&cluster);
            for (name, bytes) in snapshot_directory(&leader.data()) {
                let is_target = name.contains("/t-0/") && name.contains(extension);
                if let Some((mut bytes, _)) =
                    bytes.filter(|(bytes, _)| is_target && !bytes.is_empty())
                {
                    damage(&mut bytes);
                    fs::write(leader.data().join(name), bytes).unwrap();
                }
            }
            // The broker either does not need the file, or leaves the cluster.
            force_summary(&leader);
            assert_intact(cluster.replace(&leader));
        }
    }
}

#[test]
fn a_log_that_would_not_open_is_not_adopted() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let first = leader_with_open_transaction(&cluster);
    let mut leader = cluster.replace(&first);
    let image = leader.broker().metadata.image();
    let topic = image.topic("t").unwrap().id.to_bytes();
    // The log of the first leader is swept at some time. This one must stay.
    let wal = image.brokers.values().find(|broker| !broker.fenced).unwrap().wal();
    leader.stop();
    let summaries = cluster.objects(&wal.to_string()).into_iter().filter(|path| is_summary(path));
    let summaries =
        Vec::from_iter(summaries.filter_map(|path| Some((fs::read(&path).ok()?, path))));
    // The manifest starts after the log, three offsets and its own length.
    let manifest = 20 + 24 + 4;
    let format = manifest;
    let topic_id = manifest + 12;
    let local_start = manifest + 32;
    let last = usize::MAX;
    let damages = [format, topic_id, local_start + 1, last].map(|at| (LOG_STATE, at));
    for (kind, at) in damages.into_iter().chain([(BATCHES, last)]) {
        for (intact, path) in &summaries {
            let mut bytes = intact.clone();
            flip_bit(&mut bytes, kind, topic, at);
            fs::write(path, bytes).unwrap();
        }
        let image = cluster.start().broker().metadata.image();
        assert_eq!(image.topic("t").unwrap().partitions[0].leader.get(), -1, "{kind} at {at}");
    }
    summaries.iter().for_each(|(intact, path)| fs::write(path, intact).unwrap());
    assert_intact(cluster.replace(&leader));
}

/// Changes byte `at`, or the last one, in the sections of a kind and a topic. Their checksums stay
/// valid.
fn flip_bit(object: &mut [u8], kind: u8, topic: [u8; 16], at: usize) {
    let mut start = 8;
    while start < object.len() {
        let len = u32::from_be_bytes(object[start + 1..start + 5].try_into().unwrap()) as usize;
        let body = start + 5..start + 5 + len;
        if object[start] == kind && object[body.clone()].starts_with(&topic) {
            object[body.start + at.min(len - 1)] ^= 1;
            let checksum = crc32c::crc32c(&object[start..body.end]);
            object[body.end..body.end + 4].copy_from_slice(&checksum.to_be_bytes());
        }
        start = body.end + 4;
    }
}
