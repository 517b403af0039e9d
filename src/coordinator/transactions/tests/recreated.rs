//! A topic is deleted and created again while a transaction is open.

use highwater_metadata::Topic;
use highwater_types::{TopicName, TopicPartition};

use super::*;

fn create(coordinator: &mut TestCoordinator, name: &str) {
    let name = TopicName::new(name).unwrap();
    let topic = Topic { id: coordinator.new_uuid(), name: name.clone(), partitions: Vec::new() };
    Arc::make_mut(&mut coordinator.image.topics).insert(name, Arc::new(topic));
}

/// The partitions that get a marker if `t` is recreated and then `afterwards` runs.
fn marked(
    is_restarted: bool,
    afterwards: impl FnOnce(&mut TestCoordinator, ProducerIdAndEpoch),
) -> Vec<TopicPartition> {
    let mut coordinator = TestCoordinator::new(2);
    create(&mut coordinator, "kept");
    create(&mut coordinator, "t");
    let producer = coordinator.init("id", None).unwrap();
    coordinator.add("id", producer, &[at("kept", 0), at("t", 0), at("t", 1)], V1).unwrap();
    if is_restarted {
        coordinator.restart();
    }
    create(&mut coordinator, "t");
    afterwards(&mut coordinator, producer);
    coordinator.end("id", producer, Commit, V1).unwrap();
    coordinator.effects_emitted[0].partitions.clone()
}

#[test]
fn recreated_topic_gets_no_marker() {
    for is_restarted in [false, true] {
        assert_eq!(marked(is_restarted, |_, _| {}), [at("kept", 0)]);
    }
}

#[test]
fn used_partition_of_a_recreated_topic_gets_its_marker() {
    let added = marked(false, |coordinator, producer| {
        coordinator.add("id", producer, &[at("t", 1)], V2).unwrap()
    });
    let verified = marked(false, |coordinator, producer| {
        let requested =
            Partitions { id: "id".into(), producer, partitions: vec![at("t", 1)], version: V1 };
        coordinator.call(TransactionCommand::VerifyPartitions(requested));
    });
    assert_eq!(added, [at("kept", 0), at("t", 1)]);
    assert_eq!(verified, added);
}

#[test]
fn without_verification_every_partition_gets_its_marker() {
    let all = marked(false, |coordinator, _| {
        coordinator.machine.topic_ids.writes_are_verified = Arc::new(|| false)
    });
    assert_eq!(all.len(), 3, "the producer may have written to the new topic unverified");
}
