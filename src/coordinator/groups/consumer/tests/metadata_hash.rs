//! Expected values were computed with hash4j 0.22, which Kafka 4.4 uses, from the same input as
//! `Utils.computeTopicHash`.

use std::sync::Arc;

use highwater_metadata::{Image, Topic};
use highwater_types::{TopicName, Uuid};

use crate::groups::consumer::metadata_hash::of_group;
use crate::groups::test_groups::partition;

fn topic(id: &str, name: &str, partitions: usize) -> Arc<Topic> {
    let id: Uuid = id.parse().expect("an id");
    let name = TopicName::new(name).expect("a name");
    let partitions = (0..partitions).map(|_| partition()).collect();
    Arc::new(Topic { id, name, partitions })
}

#[test]
fn metadata_hash_matches_kafkas() {
    let orders = topic("AAAAAAAAAAAAAAAAAAAAAQ", "orders", 3);
    let payments = topic("wT8s9fJ2QdWmW2Qj8yqT0g", "payments", 40);
    let hash = |topics: &[&Arc<Topic>]| of_group(&Image::default(), topics.iter().copied());
    assert_eq!(hash(&[&orders]), -2_718_304_761_464_552_938);
    assert_eq!(hash(&[&payments, &orders]), 2_908_430_743_859_795_958);
    assert_eq!(hash(&[]), 0);
}
