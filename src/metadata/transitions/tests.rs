use std::collections::BTreeMap;

use highwater_types::Uuid;

use super::*;
use crate::leaders::LiveBrokers;
use crate::records::{PartitionRecord, TopicRecord};
use crate::replicas::ReplicaPlacer;

const BROKERS: i32 = 100;
const PARTITIONS_PER_TOPIC: usize = 1_000;

fn join(image: &Image, id: i32, term: u64) -> Image {
    let node = Node {
        id: BrokerId::new(id),
        metadata_directory: DirectoryId::ZERO,
        log_directories: Vec::new(),
        rack: Some(format!("rack-{}", id % 4)),
        endpoints: Vec::new(),
    };
    applied(image, &register(image, &node, WalId { term, random: id as u64 }))
}

fn with_topics(image: &Image, count: u128) -> Image {
    let mut placer = ReplicaPlacer::of(image);
    let mut records = Vec::new();
    for number in 1..=count {
        let name = format!("t{number}");
        let topic_id = Uuid::from_bytes(number.to_le_bytes());
        let placed = placer.place(&name, &[], PARTITIONS_PER_TOPIC, 1);
        records.push(MetadataRecord::Topic(TopicRecord { name, topic_id }));
        records.extend(placed.into_iter().zip(0..).map(|(replicas, index)| {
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
                directories: vec![DirectoryId::ZERO],
                eligible_leader_replicas: None,
                last_known_elr: None,
            })
        }));
    }
    applied(image, &records)
}

/// Lets the brokers adopt what they should. Returns the number of adoptions too.
fn converge(image: Image) -> (Image, usize) {
    let live = LiveBrokers::of(&image);
    let mut adoptions = BTreeMap::<_, Vec<_>>::new();
    for (topic, index, state) in image.sorted_partitions() {
        let desired = live.desired_leader(topic.name.as_str(), index, &state.replicas).unwrap();
        if state.leader != desired {
            adoptions.entry(desired).or_default().push(((topic.id, index), state.leader_epoch));
        }
    }
    let wal_of = |id| image.broker(id).unwrap().wal();
    let records =
        adoptions.into_iter().flat_map(|(id, logs)| adopt(&image, wal_of(id), logs.into_iter()));
    let records = Vec::from_iter(records);
    (applied(&image, &records), records.len())
}

fn leader_counts(image: &Image) -> BTreeMap<BrokerId, usize> {
    let mut counts = BTreeMap::new();
    image
        .sorted_partitions()
        .for_each(|(_, _, state)| *counts.entry(state.leader).or_default() += 1);
    counts
}

/// The long form has 1,000,000 partitions.
#[test]
fn a_failure_among_a_hundred_brokers_moves_only_its_partitions_and_spreads_them() {
    let is_long = std::env::var_os("LONG_TESTS").is_some_and(|value| value != "0");
    let topics = if is_long { 1_000 } else { 20 };
    let brokers = (1..=BROKERS).fold(empty_cluster(), |image, id| join(&image, id, 1));
    let image = with_topics(&brokers, topics);
    let share = image.partition_count / BROKERS as usize;
    let even = leader_counts(&image);
    assert!(even.len() == BROKERS as usize && even.values().all(|count| *count == share));

    let failed = image.broker(BrokerId::new(1)).unwrap();
    let fenced = applied(&image, &fence(&image, &[failed.wal()]));
    let orphans = fenced.sorted_partitions().filter(|(_, _, state)| state.leader == NO_LEADER);
    assert!(orphans.map(|(_, _, state)| state.source_wal()).eq(vec![Some(failed.wal()); share]));
    let (adopted, moves) = converge(fenced);
    assert_eq!(moves, share);
    let counts = leader_counts(&adopted);
    assert!(!counts.contains_key(&NO_LEADER) && !counts.contains_key(&failed.broker_id));
    assert!(counts.values().all(|count| *count <= share + share / 10), "{counts:?}");

    let (returned, moves) = converge(join(&adopted, 1, 2));
    assert_eq!((moves, leader_counts(&returned)), (share, even));
}

#[test]
fn a_broker_that_stops_keeps_partitions_only_if_all_others_stop_too() {
    let brokers = (1..=3).fold(empty_cluster(), |image, id| join(&image, id, 1));
    let stop = |image: &Image, id| {
        applied(image, &begin_shutdown(image, image.broker(BrokerId::new(id)).unwrap().wal()))
    };
    let leaders = |image: &Image| Vec::from_iter(leader_counts(image).keys().map(|id| id.get()));
    let (image, _) = converge(stop(&with_topics(&brokers, 1), 1));
    assert_eq!((leaders(&image), image.controller()), (vec![2, 3], Some(BrokerId::new(1))));
    let (image, _) = converge(stop(&image, 2));
    assert_eq!(leaders(&image), [3]);
    let (image, _) = converge(stop(&image, 3));
    assert_eq!(leaders(&image), [1, 2, 3]);
}

#[test]
fn the_cluster_version_is_raised_only_if_all_running_brokers_support_it() {
    let mut image = (1..=3).fold(empty_cluster(), |image, id| join(&image, id, 1));
    assert_eq!(cluster_version::of(&image), 3, "the first registration raises it");
    assert!(cluster_version::check_change(&image, 4).unwrap_err().contains("1, 2, 3"));
    let old = Arc::make_mut(&mut image.brokers).get_mut(&BrokerId::new(2)).unwrap();
    Arc::make_mut(old).features.clear();
    let wal = old.wal();
    assert!(cluster_version::check_change(&image, 3).unwrap_err().contains("version: 2."));
    let image = applied(&image, &fence(&image, &[wal]));
    assert_eq!(cluster_version::check_change(&image, 3), Ok(()));
    assert!(cluster_version::check_change(&image, 2).is_err());
    let (_, exported) = into_single_node(&image, DirectoryId::ZERO);
    assert!(!exported.features.contains_key(cluster_version::FEATURE));
}
