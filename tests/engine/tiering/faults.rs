//! Outages of the store, a full disk, damaged files and power cuts.

use std::fs;
use std::path::PathBuf;

use highwater_env::{FileSystem, OpenMode};
use highwater_metadata::{ConfigChange, ConfigResource};
use highwater_types::TopicName;
use kafka_protocol::ResponseError::KafkaStorageError;

use super::client::{Configs, TIERED};
use super::node::{DELETE_DELAY_MS, Node, name_of};
use crate::faults::file_kinds::{DAMAGES, Damage, Source, assert_covers};
use crate::support::scheduling::decode;
use crate::support::tier::sweep_stride;

#[test]
fn an_outage_fails_only_remote_reads_drops_nothing_and_ends_by_itself() {
    let mut node = Node::simulated().offloaded();
    node.begin_outage();
    node.produce(8);
    node.settle_after(DELETE_DELAY_MS);
    for offset in [0, 15] {
        assert_eq!(node.fetch(offset).error_code, KafkaStorageError.code());
    }
    assert_eq!(node.read(16), node.produced[16..]);
    assert_eq!((node.boundaries(), node.local()), ([16, 15, 16], vec![16, 20, 24]));
    assert!(node.readiness().starts_with("HTTP/1.1 200"));

    node.end_outage();
    node.settle();
    assert_eq!((node.uploaded(), node.local()), (vec![0, 4, 8, 12, 16, 20], vec![24]));
    node.assert_whole_from(0);
}

#[test]
fn a_restored_object_is_served_again_without_a_restart() {
    // The base offset and the length of the first batch, and one of its records.
    for position in [6, 10, 100] {
        let node = Node::simulated().offloaded();
        let is_first = |path: &PathBuf| name_of(path).contains("-00000000000000000000-");
        let object = node.objects().into_iter().find(is_first).unwrap();
        let intact = fs::read(&object).unwrap();
        let mut damaged = intact.clone();
        damaged[position] ^= 0x40;
        fs::write(&object, damaged).unwrap();
        let served = node.fetch(0).records.unwrap_or_default();
        assert!(served.is_empty(), "{position}");

        fs::write(&object, intact).unwrap();
        node.assert_whole_from(0);
    }
}

#[test]
fn offloading_frees_a_disk_that_has_filled_during_an_outage() {
    let mut node = Node::simulated().offloaded();
    node.begin_outage();
    node.produce(16);
    node.settle_after(DELETE_DELAY_MS);
    // The simulated disk ignores reservations. Mirrored files may have bytes after their content.
    let disk = node.disk().clone();
    let state = [0, 1].map(|copy| node.data().join(format!("highwater-store.{copy}")));
    for path in node.files("highwater-tier").iter().chain(&state) {
        let file = disk.open(path, OpenMode::Existing).unwrap();
        file.set_len(file.len().unwrap() + (8 << 10)).unwrap();
    }
    disk.set_capacity(0);

    node.end_outage();
    node.settle();
    assert_eq!(node.local(), [32]);
    disk.set_capacity(usize::MAX);
    node.produce(1);
    node.assert_whole_from(0);
}

#[test]
fn a_damaged_segment_and_those_after_it_are_not_uploaded() {
    let node = Node::simulated().filled(&[]);
    node.disk().flip_bit(&node.files(".log")[2], 300, 0);
    node.alter(TIERED);
    assert_eq!((node.uploaded(), node.local()), (vec![0, 4], vec![8, 12, 16]));
    let readiness = node.readiness();
    assert!(readiness.contains("t-0: the segment 8 is damaged"), "{readiness}");
}

#[test]
fn one_lost_or_damaged_copy_of_the_manifest_or_of_the_store_state_is_harmless() {
    let mut original = Node::simulated().offloaded();
    original.stop();
    let copies_of = |node: &Node| {
        let mut copies = node.files("highwater-tier");
        copies.extend([0, 1].map(|copy| node.data().join(format!("highwater-store.{copy}"))));
        copies
    };
    let mut files = original.disk().all_files();
    files.retain(|file| file.starts_with(original.data()));
    assert_covers(Source::Tiering, &files);
    // A file that cannot be opened may be the newer copy.
    let damages = DAMAGES.into_iter().filter(|damage| *damage < Damage::Directory);
    for (copy, damage) in damages.flat_map(|damage| (0..4).map(move |copy| (copy, damage))) {
        let mut node = original.copy();
        let path = &copies_of(&node)[copy];
        println!("{} {damage:?}", path.display());
        damage.inflict(node.disk(), path);
        node.start();
        node.settle_after(DELETE_DELAY_MS);
        node.assert_whole_from(0);
    }
}

#[test]
fn startup_without_the_store_of_a_tiered_topic_is_refused() {
    let mut node = Node::simulated().offloaded();
    node.stop();
    let refusal = node.start_with(&[]).unwrap_err();
    assert!(refusal.contains(&node.store_url()) && refusal.contains("is not set"), "{refusal}");
    node.start();
    node.assert_whole_from(0);
}

/// Sets `configs` in copies of `original`, and cuts the power at each disk change that this and
/// `work` cause. `verify` gets the restarted node.
fn sweep_power_cuts(
    mut original: Node,
    configs: Configs<'_>,
    work: impl Fn(&Node),
    verify: impl Fn(&Node),
) {
    original.stop();
    let change = |(key, value): &(&str, &str)| ConfigChange {
        resource: ConfigResource::Topic(TopicName::new("t").unwrap()),
        key: (*key).to_owned(),
        value: Some((*value).to_owned()),
    };
    for at in (0..).step_by(sweep_stride()) {
        println!("power cut at change {at}");
        let mut node = original.copy().started();
        node.assert_whole_from(0);
        node.disk().fail_after_power_cut();
        node.disk().cut_power_at(at);
        if node.broker().metadata.alter_configs(configs.iter().map(change).collect()).is_ok() {
            node.broker().background.apply_image();
            work(&node);
        }
        let is_last = node.disk().has_power();
        let _ = node.try_stop();
        let seed = at as u64;
        node.disk = node.disk().after_power_cut(seed).or_else(|| Some(node.disk().crashed(seed)));
        node.start();
        verify(&node);
        if is_last {
            return assert!(at > 30, "too few disk changes: {at}");
        }
    }
}

#[test]
fn a_power_cut_at_any_step_of_uploading_and_offloading_loses_nothing() {
    sweep_power_cuts(Node::simulated().filled(&[]), TIERED, Node::settle, |node| {
        node.assert_whole_from(0);
        node.alter(TIERED);
        assert_eq!((node.uploaded(), node.local()), (vec![0, 4, 8, 12], vec![16]));
        node.assert_whole_from(0);
    });
}

#[test]
fn a_power_cut_at_any_step_of_a_tiered_compaction_loses_nothing() {
    let limits = [("local.retention.bytes", "1500"), ("file.delete.delay.ms", "0")];
    let original = Node::simulated().filled(&[&TIERED[..1], &limits].concat());
    assert_eq!(original.boundaries(), [8, 15, 16]);
    let all = decode(&original.produced.concat()).0;
    let compact = [("cleanup.policy", "compact")];
    let clean = |node: &Node| {
        node.wait_for_cleaner(16);
        node.settle();
    };
    sweep_power_cuts(original, &compact, clean, |node| {
        let left = node.messages();
        assert!(
            left.ends_with(&all[13..]) && left.iter().all(|record| all.contains(record)),
            "{left:?}"
        );
        node.alter(&compact);
        clean(node);
        assert_eq!(node.messages(), all[13..]);
        let uploaded = node.uploaded();
        assert!(uploaded.is_sorted_by(|a, b| a < b), "replaced objects are left: {uploaded:?}");
    });
}
