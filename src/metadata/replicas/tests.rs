//! The goals and constraints are those in the documentation of Kafka's `StripedReplicaPlacer`.

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::{LeaderEpoch, Offset, Uuid};

use super::*;
use crate::ImageBuilder;
use crate::leaders::NO_LEADER;
use crate::records::{PartitionRecord, RegisterBroker, TopicRecord};

pub(crate) fn ids(numbers: &[i32]) -> Vec<BrokerId> {
    numbers.iter().copied().map(BrokerId::new).collect()
}

pub(crate) fn apply(image: Image, records: &[MetadataRecord]) -> Image {
    let mut builder = ImageBuilder::new(image);
    records.iter().for_each(|record| builder.apply(record).unwrap());
    builder.finish(Offset::new(0)).unwrap()
}

/// Brokers 1, 2 and so on, one per letter, which is its rack. Those in upper case are fenced.
pub(crate) fn cluster(racks: &str) -> Image {
    let register = |(rack, id): (char, i32)| {
        MetadataRecord::RegisterBroker(RegisterBroker {
            broker_id: BrokerId::new(id),
            is_migrating_zk_broker: false,
            incarnation_id: Uuid::ZERO,
            broker_epoch: id.into(),
            endpoints: Vec::new(),
            features: Vec::new(),
            rack: Some(rack.to_ascii_lowercase().to_string()),
            fenced: rack.is_ascii_uppercase(),
            in_controlled_shutdown: false,
            log_dirs: Vec::new(),
            cordoned_log_dirs: None,
        })
    };
    apply(Image::default(), &racks.chars().zip(1..).map(register).collect::<Vec<_>>())
}

pub(crate) fn with_topic(image: Image, name: &str, all: Vec<Vec<BrokerId>>) -> Image {
    let topic_id = Uuid::from_bytes((image.topics.len() as u128 + 1).to_le_bytes());
    let partition = |(replicas, index): (Vec<BrokerId>, i32)| {
        MetadataRecord::Partition(PartitionRecord {
            partition: PartitionIndex::new(index),
            topic_id,
            leader: replicas[0],
            isr: replicas.clone(),
            replicas,
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            leader_recovery_state: 0,
            leader_epoch: LeaderEpoch::new(0),
            partition_epoch: 0,
            directories: Vec::new(),
            eligible_leader_replicas: None,
            last_known_elr: None,
        })
    };
    let mut records = vec![MetadataRecord::Topic(TopicRecord { name: name.into(), topic_id })];
    records.extend(all.into_iter().zip(0..).map(partition));
    apply(image, &records)
}

pub(crate) fn replicas_of(image: &Image, topic: &str) -> Vec<Vec<BrokerId>> {
    image
        .topic(topic)
        .unwrap()
        .partitions
        .iter()
        .map(|partition| partition.replicas.clone())
        .collect()
}

/// How often each broker has this rank.
pub(crate) fn tally(all: &[Vec<BrokerId>], rank: usize) -> Vec<(i32, usize)> {
    let mut counts = BTreeMap::new();
    all.iter().for_each(|replicas| *counts.entry(replicas[rank].get()).or_default() += 1);
    counts.into_iter().collect()
}

fn place(image: &Image, count: usize, factor: usize) -> Vec<Vec<BrokerId>> {
    ReplicaPlacer::of(image).place("new", &[], count, factor)
}

#[test]
fn each_replica_is_in_another_rack_and_leaders_are_even() {
    let image = cluster("aabbcc");
    let placed = place(&image, 12, 3);
    for replicas in &placed {
        let racks: BTreeSet<_> = replicas.iter().map(|id| &image.brokers[id].rack).collect();
        assert_eq!(racks.len(), 3, "{replicas:?}");
    }
    assert_eq!(tally(&placed, 0), [1, 2, 3, 4, 5, 6].map(|id| (id, 2)));
}

#[test]
fn the_partitions_of_a_failed_broker_go_to_all_others() {
    let mut placed = place(&cluster("aaaa"), 24, 2);
    placed.retain(|replicas| replicas[0] == BrokerId::new(1));
    assert_eq!(tally(&placed, 1), [(2, 2), (3, 2), (4, 2)]);
}

#[test]
fn a_fenced_broker_never_leads_and_is_the_last_choice() {
    let placed = place(&cluster("aAa"), 4, 3);
    assert_eq!(tally(&placed, 0), [(1, 2), (3, 2)]);
    assert_eq!(tally(&placed, 2), [(2, 4)]);
}

#[test]
fn topics_with_one_partition_are_spread() {
    let mut image = cluster("aaa");
    let mut all = Vec::new();
    for number in 0..9 {
        let placed = place(&image, 1, 1);
        all.extend(placed.clone());
        image = with_topic(image, &format!("t{number}"), placed);
    }
    assert_eq!(tally(&all, 0), [(1, 3), (2, 3), (3, 3)]);
}

#[test]
fn added_partitions_even_out_their_topic() {
    let image = with_topic(cluster("aaa"), "other", vec![ids(&[3]); 10]);
    let image = with_topic(image, "t", vec![ids(&[1]), ids(&[2])]);
    let existing = &image.topic("t").unwrap().partitions;
    assert_eq!(ReplicaPlacer::of(&image).place("t", existing, 1, 1), [ids(&[3])]);
}

#[test]
fn the_controller_is_the_first_replica_of_its_topics_which_are_not_its_load() {
    let image = cluster("Aaa");
    let placed = ReplicaPlacer::of(&image).place("__gateway_transactions", &[], 50, 2);
    assert_eq!(tally(&placed, 0), [(2, 50)]);
    assert_eq!(place(&with_topic(image, "__gateway_transactions", placed), 1, 1), [ids(&[2])]);
}

#[test]
fn a_reassignment_keeps_the_source_wal_and_the_leader_epoch() {
    let image = with_topic(cluster("aaa"), "t", vec![ids(&[1, 2])]);
    let source_wal = Uuid::from_bytes([7; 16]);
    let index = PartitionIndex::new(0);
    let release = MetadataRecord::PartitionChange(PartitionChange {
        topic_id: image.topic("t").unwrap().id,
        leader: Some(NO_LEADER),
        directories: Some(vec![source_wal; 2]),
        ..PartitionChange::default()
    });
    let image = apply(image, &[release]);
    for replicas in [ids(&[3]), ids(&[3, 1]), ids(&[3, 2, 1])] {
        let record = reassign(image.topic("t").unwrap(), index, replicas.clone());
        let changed = apply(image.clone(), &[record]);
        let state = &changed.topic("t").unwrap().partitions[0];
        assert_eq!(state.directories, vec![source_wal; replicas.len()]);
        assert_eq!((&state.replicas, state.leader_epoch.get()), (&replicas, 1));
    }
}

#[test]
fn a_removed_broker_is_replaced_while_enough_brokers_remain() {
    let all = vec![ids(&[3]), ids(&[1, 3]), ids(&[1, 3, 2]), ids(&[2])];
    let image = with_topic(cluster("aaA"), "t", all);
    let adopt = MetadataRecord::PartitionChange(PartitionChange {
        topic_id: image.topic("t").unwrap().id,
        leader: Some(BrokerId::new(2)),
        ..PartitionChange::default()
    });
    let image = apply(image, &[adopt]);
    let records = replace_broker(&image, BrokerId::new(3));
    assert_eq!(records.len(), 3);
    let expected = [ids(&[2]), ids(&[1, 2]), ids(&[1, 2]), ids(&[2])];
    assert_eq!(replicas_of(&apply(image, &records), "t"), expected);
}
