//! Tests topic validation against synthetic metadata images. Kafka's responses are recorded in
//! `tests/golden/admin` and compared over the wire; these tests cover what a recording cannot show.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_config::{self as config, BrokerSettings, PropertiesFile, Sources};
use highwater_metadata::replicas::ReplicaPlacer;
use highwater_metadata::{CollisionIndex, Image, PartitionState, Topic};
use highwater_types::{BrokerId, LeaderEpoch, PartitionIndex, TopicId, TopicName, Uuid};

use super::assignment::{Assignment, InvalidAssignment};
use super::create::{self, CreationRules};
use super::create_partitions::{CreatePartitionsError, NewPartitions};
use super::delete::{self, DeleteTopicError, TopicToDelete};
use super::{
    BATCH_RECORDS_MAX, CreateTopicError, TopicSpec, assignment, auto_create, create_partitions,
};

const NODE: BrokerId = BrokerId::new(1);

fn partition() -> PartitionState {
    PartitionState {
        replicas: vec![NODE],
        isr: vec![NODE],
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        leader: NODE,
        leader_recovery_state: 0,
        leader_epoch: LeaderEpoch::new(0),
        partition_epoch: 0,
        directories: Vec::new(),
        eligible_leader_replicas: Vec::new(),
        last_known_elr: Vec::new(),
    }
}

fn id(number: u8) -> TopicId {
    Uuid::from_bytes([number; 16])
}

/// An image whose topics have one partition each, and the ids 1, 2 and so on.
fn image(names: &[&str]) -> Image {
    let topic = |(name, number): (&&str, u8)| {
        let name = TopicName::new(name).unwrap();
        Arc::new(Topic { id: id(number), name, partitions: vec![partition()] })
    };
    let topics: Vec<Arc<Topic>> = names.iter().zip(1..).map(topic).collect();
    let by_name: HashMap<_, _> = topics.iter().map(|t| (t.name.clone(), Arc::clone(t))).collect();
    let by_id: HashMap<_, _> = topics.iter().map(|t| (t.id, Arc::clone(t))).collect();
    Image { topics: Arc::new(by_name), topics_by_id: Arc::new(by_id), ..Image::default() }
}

fn plan(image: &Image, specs: Vec<TopicSpec>) -> Vec<(String, Option<CreateTopicError>)> {
    let settings = Arc::new(BrokerSettings { node_id: NODE, ..BrokerSettings::default() });
    let collisions = CollisionIndex::from_image(image);
    let planned = create::plan(
        &CreationRules::of(&settings, image, &collisions),
        &mut ReplicaPlacer::single(NODE),
        specs,
    );
    planned.into_iter().map(|topic| (topic.name, topic.result.err())).collect()
}

fn spec(name: &str, partitions: i32) -> TopicSpec {
    TopicSpec { partitions, ..TopicSpec::with_defaults(name) }
}

#[test]
fn outcomes_are_in_request_order() {
    let specs = ["c", "a", "c", "b", "a"].map(TopicSpec::with_defaults).to_vec();
    let outcomes = plan(&image(&[]), specs);
    let names: Vec<&str> = outcomes.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["c", "a", "b"]);
    assert!(matches!(outcomes[0].1, Some(CreateTopicError::Duplicate)));
    assert!(matches!(outcomes[1].1, Some(CreateTopicError::Duplicate)));
    assert!(outcomes[2].1.is_none());
}

#[test]
fn duplicate_and_prohibited_topics_do_not_count_towards_the_partitions_of_a_request() {
    let huge = ["twice", "twice", "__cluster_metadata"].map(|name| spec(name, i32::MAX));
    let outcomes = plan(&image(&[]), [vec![spec("small", 1)], huge.to_vec()].concat());
    assert!(outcomes[0].1.is_none());
}

#[test]
fn creating_two_billion_partitions_is_rejected_before_allocating() {
    let small = ["small", "twice", "twice", "__cluster_metadata"].map(|name| spec(name, 1));
    let outcomes = plan(&image(&[]), [vec![spec("huge", i32::MAX)], small.to_vec()].concat());
    assert!(
        outcomes
            .iter()
            .all(|(_, error)| matches!(error, Some(CreateTopicError::TooManyPartitions)))
    );
}

#[test]
fn the_record_limit_applies_in_addition_to_the_partition_limit() {
    let most = i32::try_from(BATCH_RECORDS_MAX).unwrap();
    let outcomes = plan(&image(&[]), vec![spec("just", most - 1)]);
    assert!(outcomes[0].1.is_none());
    let outcomes = plan(&image(&[]), vec![spec("over", most)]);
    assert!(matches!(outcomes[0].1, Some(CreateTopicError::TooManyRecords)));
}

#[test]
fn names_collide_only_with_existing_topics() {
    let outcomes = plan(
        &image(&["a.b", "c"]),
        vec![spec("a_b", 1), spec("a.b", 1), spec("c", 1), spec("x.y", 1), spec("x_y", 1)],
    );
    assert!(matches!(outcomes[0].1, Some(CreateTopicError::Collides { .. })));
    assert!(matches!(outcomes[1].1, Some(CreateTopicError::Exists(_))));
    assert!(matches!(outcomes[2].1, Some(CreateTopicError::Exists(_))));
    assert!(outcomes[3].1.is_none() && outcomes[4].1.is_none());
}

#[test]
fn internal_topics_have_no_more_replicas_than_brokers() {
    // With a properties file, the factors have Kafka's default of 3.
    let file = Some(PropertiesFile { path: "server.properties".into(), bytes: Vec::new() });
    let sources = Sources { file, host_name: "host".to_owned(), ..Sources::default() };
    let settings = config::load(sources).unwrap().settings;
    for name in ["__consumer_offsets", "__transaction_state", "__share_group_state"] {
        assert_eq!(auto_create::spec(&settings, name, 5).unwrap().replication_factor, 3);
        let spec = auto_create::spec(&settings, name, 1).unwrap();
        assert_eq!((spec.replication_factor, spec.partitions), (1, 50));
        let outcomes = plan(&image(&[]), vec![spec]);
        assert!(outcomes[0].1.is_none(), "{name}: {:?}", outcomes[0].1);
    }
    assert!(auto_create::spec(&settings, "orders", 1).is_none());
}

#[test]
fn assignments_must_cover_each_partition_once() {
    let assign = |partition: i32, replicas: &[i32]| Assignment {
        partition: PartitionIndex::new(partition),
        replicas: replicas.iter().copied().map(BrokerId::new).collect(),
    };
    let place = |all: &[Assignment]| assignment::by_index(&ReplicaPlacer::single(NODE), all);
    let swapped = place(&[assign(1, &[1]), assign(0, &[1])]).unwrap();
    assert_eq!(swapped, vec![vec![NODE], vec![NODE]]);
    let twice = InvalidAssignment::PartitionTwice(PartitionIndex::new(0));
    assert_eq!(place(&[assign(0, &[1]), assign(0, &[1])]), Err(twice));
    assert_eq!(place(&[assign(-1, &[1])]), Err(InvalidAssignment::Gap));
    assert_eq!(place(&[assign(i32::MAX, &[1])]), Err(InvalidAssignment::Gap));
}

fn plan_deletion(
    image: &Image,
    topics: &[(Option<&str>, TopicId)],
) -> Vec<(Option<String>, TopicId, String)> {
    let topics =
        topics.iter().map(|&(name, id)| TopicToDelete { name: name.map(str::to_owned), id });
    let planned = delete::plan(image, topics.collect());
    let describe = |result: Result<(), highwater_metadata::ChangeError<DeleteTopicError>>| {
        result.err().map_or("deleted".to_owned(), |e| e.to_string())
    };
    planned.into_iter().map(|topic| (topic.name, topic.id, describe(topic.result))).collect()
}

#[test]
fn a_topic_listed_by_name_and_by_id_gets_one_error_and_is_not_deleted() {
    let image = image(&["a", "b"]);
    let outcomes =
        plan_deletion(&image, &[(None, id(1)), (Some("a"), Uuid::ZERO), (Some("b"), Uuid::ZERO)]);
    let expected = "The provided topic name maps to an ID that was already supplied.";
    assert_eq!(outcomes[0], (Some("a".to_owned()), id(1), expected.to_owned()));
    assert_eq!(outcomes[1], (Some("b".to_owned()), id(2), "deleted".to_owned()));
    assert_eq!(outcomes.len(), 2);
}

#[test]
fn duplicate_or_unknown_ids_delete_nothing() {
    let outcomes = plan_deletion(&image(&["a"]), &[(None, id(1)), (None, id(9)), (None, id(1))]);
    assert_eq!(outcomes[0], (None, id(1), "Duplicate topic id.".to_owned()));
    assert_eq!(outcomes[1].2, DeleteTopicError::UnknownId.to_string());
    assert_eq!(outcomes.len(), 2);
}

#[test]
fn adding_two_billion_partitions_is_rejected_before_allocating() {
    let grow =
        |name: &str, count| NewPartitions { name: name.to_owned(), count, assignments: None };
    let outcomes = create_partitions::plan(
        &image(&["a"]),
        &mut ReplicaPlacer::single(NODE),
        vec![grow("a", i32::MAX), grow("b", i32::MAX)],
    );
    assert!(
        outcomes.iter().all(|(_, r)| matches!(r, Err(CreatePartitionsError::TooManyPartitions)))
    );
    let outcomes = create_partitions::plan(
        &image(&["a"]),
        &mut ReplicaPlacer::single(NODE),
        vec![grow("b", i32::MAX), grow("a", 2)],
    );
    assert!(matches!(outcomes[0].1, Err(CreatePartitionsError::UnknownTopic)));
    assert!(outcomes[1].1.is_ok());
}
