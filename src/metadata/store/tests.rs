use std::path::Path;

use highwater_types::{BrokerId, LeaderEpoch, PartitionIndex, ProducerId, TopicName};

use highwater_env::ByteBudget;

use super::*;
use crate::{Addition, ChangeError, ConfigChange, ConfigResource, NewTopic};

const NODE: BrokerId = BrokerId::new(1);

struct Node {
    _directory: LogDirectory,
    store: MetadataStore,
}

fn open(path: &Path) -> Node {
    let env = Env::system();
    let directory = LogDirectory::open(&env, path, NODE, None).unwrap();
    let store = MetadataStore::open(OpenMetadata::new(env, &directory, NODE)).unwrap();
    Node { _directory: directory, store }
}

fn topic(name: &str, partitions: usize) -> NewTopic {
    NewTopic {
        name: TopicName::new(name).unwrap(),
        partitions: vec![vec![NODE]; partitions],
        configs: vec![("retention.ms".to_owned(), "1000".to_owned())],
    }
}

#[test]
fn a_fresh_directory_has_the_levels_of_kafka_4_0() {
    let root = tempfile::tempdir().unwrap();
    let node = open(root.path());
    let features = node.store.image().finalized_features();
    let expected = [
        ("group.version", 1),
        ("kraft.version", 1),
        ("metadata.version", 25),
        ("transaction.version", 2),
    ];
    assert!(features.iter().map(|(name, level)| (name.as_str(), *level)).eq(expected));
}

#[test]
fn changes_survive_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let node = open(root.path());
    let created = node.store.add_topics(vec![topic("a", 3), topic("b", 1), topic("a", 1)]);
    let [Ok(a), Ok(b), Err(ChangeError::Failed(MetadataError::TopicExists(_)))] = created[..]
    else {
        panic!("{created:?}")
    };
    node.store.delete_topics(vec![TopicRef::Id(b)]).remove(0).unwrap();
    node.store.add_partitions(a, PartitionIndex::new(3), vec![vec![NODE]; 2]).unwrap();
    let block = node.store.allocate_producer_ids().unwrap();
    assert_eq!(block, ProducerIdBlock { first: ProducerId::new(0), count: 1000 });
    let before = node.store.image();
    assert_eq!(before.partition_count, 5);
    drop(node);
    let node = open(root.path());
    let image = node.store.image();
    let a = image.topic("a").unwrap();
    assert_eq!(a.partitions.len(), 5);
    assert_eq!(a.partitions[0].leader_epoch, LeaderEpoch::new(1));
    assert_eq!(a.partitions[4].leader, NODE);
    assert!(image.topic("b").is_none());
    assert_eq!(image.partition_count, 5);
    let overrides = image.overrides(&ConfigResource::Topic(a.name.clone()));
    assert_eq!(overrides.get("retention.ms").map(String::as_str), Some("1000"));
    assert_eq!(node.store.allocate_producer_ids().unwrap().first, ProducerId::new(1000));
}

const BUDGET_BYTES: usize = 1 << 20;

fn group_config(group: usize, value: Option<&str>) -> Vec<ConfigChange> {
    vec![ConfigChange {
        resource: ConfigResource::Group(format!("{group:020000}")),
        key: "consumer.session.timeout.ms".to_owned(),
        value: value.map(str::to_owned),
    }]
}

#[test]
fn dynamic_configs_stop_growing_at_their_limit_but_can_be_changed_and_deleted() {
    let root = tempfile::tempdir().unwrap();
    let Node { store, _directory } = open(root.path());
    store.limit_size(&ByteBudget::new(BUDGET_BYTES), |_| false);
    let set = |group, value| store.alter_configs(group_config(group, value));
    let stored = (0..100).take_while(|group| set(*group, Some("50000")).is_ok()).count();
    assert!(stored > 0 && stored * 20_000 <= BUDGET_BYTES / 2, "{stored} groups");
    let error = set(stored, Some("50000")).unwrap_err().to_string();
    assert!(error.contains("group configs") && error.contains("highwater.memory.bytes"));
    assert_eq!(store.image().configs.len(), stored);

    store.add_topics(vec![topic("with-a-config", 1)]).remove(0).unwrap();
    set(0, Some("60000")).unwrap();
    set(0, None).unwrap();
    set(stored, Some("50000")).unwrap();
}

#[test]
fn topics_and_partitions_stop_growing_at_their_limit_except_for_exempt_topics() {
    let root = tempfile::tempdir().unwrap();
    let Node { store, _directory } = open(root.path());
    store.limit_size(&ByteBudget::new(BUDGET_BYTES), |name| name == "internal");
    let create = |name, partitions| store.add_topics(vec![topic(name, partitions)]).remove(0);
    let first = create("first", 60).unwrap();
    assert!(create("second", 60).unwrap_err().to_string().contains("topics and partitions"));
    let added = vec![vec![NODE]; 60];
    let grown = store.add_partitions(first, PartitionIndex::new(60), added);
    assert!(matches!(grown, Err(ChangeError::OverLimit(_))), "{grown:?}");
    assert_eq!(store.image().partition_count, 60);

    store.delete_topics(vec![TopicRef::Id(first)]).remove(0).unwrap();
    create("second", 60).unwrap();
    create("internal", 60).unwrap();
}

#[test]
fn the_budget_is_charged_for_stored_and_new_metadata_until_it_is_deleted() {
    let root = tempfile::tempdir().unwrap();
    let Node { store, _directory } = open(root.path());
    let stored = store.add_topics(vec![topic("stored", 20)]).remove(0).unwrap();
    let budget = ByteBudget::new(BUDGET_BYTES);
    store.limit_size(&budget, |_| false);
    let stored_bytes = budget.used_bytes();
    assert!(stored_bytes > 20 * 5_000, "{stored_bytes}");
    store.alter_configs(group_config(0, Some("50000"))).unwrap();
    assert!(budget.used_bytes() > stored_bytes + 20_000);
    store.alter_configs(group_config(0, None)).unwrap();
    assert_eq!(budget.used_bytes(), stored_bytes);
    store.delete_topics(vec![TopicRef::Id(stored)]).remove(0).unwrap();
    assert!(budget.used_bytes() < 2_000, "{}", budget.used_bytes());
}

#[test]
fn stored_partitions_beyond_the_budget_leave_room_for_a_config() {
    let root = tempfile::tempdir().unwrap();
    let Node { store, _directory } = open(root.path());
    store.add_topics(vec![topic("stored", 5_000)]).remove(0).unwrap();
    store.limit_size(&ByteBudget::new(8 * BUDGET_BYTES), |_| false);
    store.add_topics(vec![topic("new", 1)]).remove(0).unwrap_err();
    store.alter_configs(group_config(0, Some("50000"))).unwrap();
}

#[test]
fn a_change_that_shrinks_the_configs_passes_above_the_limit() {
    let root = tempfile::tempdir().unwrap();
    let Node { store, _directory } = open(root.path());
    let change = |key: &str, value: Option<String>| ConfigChange {
        resource: ConfigResource::ClusterDefault,
        key: key.to_owned(),
        value,
    };
    store.alter_configs(vec![change("large", Some("x".repeat(1000)))]).unwrap();
    store.limit_size(&ByteBudget::new(100), |_| false);
    let small = change("small", Some("x".to_owned()));
    assert!(store.alter_configs(vec![small.clone()]).is_err());
    store.alter_configs(vec![change("large", None), small]).unwrap();
}

#[test]
fn a_dry_run_counts_its_own_changes_and_leaves_the_limit_unused() {
    let root = tempfile::tempdir().unwrap();
    let Node { store, _directory } = open(root.path());
    store.limit_size(&ByteBudget::new(BUDGET_BYTES), |name| name == "internal");
    let mut dry_run = store.dry_run();
    dry_run.admit(Addition::Topics(&[topic("first", 60)])).unwrap();
    dry_run.admit(Addition::Partitions(60)).unwrap_err();
    dry_run.admit(Addition::Partitions(10)).unwrap();
    dry_run.admit(Addition::Topics(&[topic("internal", 60)])).unwrap();
    store.add_topics(vec![topic("first", 60)]).remove(0).unwrap();
    store.dry_run().admit(Addition::Partitions(60)).unwrap_err();
}
