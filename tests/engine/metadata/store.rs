//! Model test of the metadata store across restarts and power cuts.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Barrier, Mutex};

use highwater_env::{Random, SeededRandom};
use highwater_metadata::{
    ChangeError, ConfigChange, ConfigResource, MetadataError, MetadataStore, NewTopic,
    OpenMetadata, TopicRef,
};
use highwater_storage::LogDirectory;
use highwater_types::{BrokerId, PartitionIndex, TopicId, TopicName};

use crate::support::simulated_disk::{SimulatedDisk, below};
use crate::support::tier;

const NODE: BrokerId = BrokerId::new(3);

fn try_open(disk: &SimulatedDisk, seed: u64, snapshot_after: u64) -> Result<MetadataStore, String> {
    let env = disk.env(seed);
    let directory = LogDirectory::open(&env, Path::new("/data"), NODE, None);
    let directory = directory.map_err(|e| e.to_string())?;
    let mut args = OpenMetadata::new(env, &directory, NODE);
    args.snapshot_after_bytes = snapshot_after;
    MetadataStore::open(args).map_err(|e| e.to_string())
}

/// The expected state: topics (id, partition count, config overrides), cluster defaults and the
/// next producer id.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    topics: BTreeMap<String, (TopicId, usize, BTreeMap<String, String>)>,
    defaults: BTreeMap<String, String>,
    producer_ids: i64,
}

#[derive(Clone, Debug)]
enum Change {
    Create {
        name: String,
        partitions: usize,
    },
    Delete {
        name: String,
    },
    AddPartitions {
        name: String,
    },
    /// Sets or deletes both a topic config and its cluster default in a single change.
    Configure {
        name: String,
        value: Option<String>,
    },
    ProducerIds,
}

const KEY: &str = "max.message.bytes";

impl Change {
    fn random(random: &SeededRandom) -> Self {
        let name = format!("topic-{}", below(random, 6));
        match below(random, 6) {
            0 | 1 => Self::Create { name, partitions: below(random, 4) + 1 },
            2 => Self::Delete { name },
            3 => Self::AddPartitions { name },
            4 => {
                let value = below(random, 3);
                Self::Configure { name, value: (value > 0).then(|| value.to_string()) }
            }
            _ => Self::ProducerIds,
        }
    }

    /// Applies the change to the store. Returns `false` if the store rejected it, as `model`
    /// predicts.
    fn apply(&self, store: &MetadataStore, model: &Model) -> Result<bool, ChangeError> {
        match (self.submit(store, model), self.is_valid(model)) {
            (Err(error @ ChangeError::Failed(MetadataError::Log(_))), _) => Err(error),
            (Ok(()), true) => Ok(true),
            (
                Err(ChangeError::Failed(
                    MetadataError::TopicExists(_) | MetadataError::UnknownTopic,
                )),
                false,
            ) => Ok(false),
            (result, _) => panic!("{self:?} gave {result:?} in {model:?}"),
        }
    }

    fn submit(&self, store: &MetadataStore, model: &Model) -> Result<(), ChangeError> {
        let topic_name = |name: &String| TopicName::new(name).unwrap();
        match self {
            Self::Create { name, partitions } => {
                let topic = NewTopic {
                    name: topic_name(name),
                    partitions: vec![vec![NODE]; *partitions],
                    configs: vec![("retention.ms".to_owned(), "5".to_owned())],
                };
                store.add_topics(vec![topic]).remove(0).map(|_| ())
            }
            Self::Delete { name } => {
                let by_id = model.topics.get(name).map(|(id, ..)| *id);
                let topic = match by_id.filter(|id| id.to_bytes()[0] % 2 == 0) {
                    Some(id) => TopicRef::Id(id),
                    None => TopicRef::Name(topic_name(name)),
                };
                store.delete_topics(vec![topic]).remove(0).map(|_| ()).map_err(Into::into)
            }
            Self::AddPartitions { name } => {
                let (id, count) = model.topics.get(name).map_or((TopicId::ZERO, 0), |t| (t.0, t.1));
                let present = PartitionIndex::new(count as i32);
                store.add_partitions(id, present, vec![vec![NODE]; 2])
            }
            Self::Configure { name, value } => {
                let change =
                    |resource| ConfigChange { resource, key: KEY.to_owned(), value: value.clone() };
                let topic = ConfigResource::Topic(topic_name(name));
                store.alter_configs(vec![change(ConfigResource::ClusterDefault), change(topic)])
            }
            Self::ProducerIds => {
                let block = store.allocate_producer_ids()?;
                assert_eq!((block.first.get(), block.count), (model.producer_ids, 1000));
                Ok(())
            }
        }
    }

    fn is_valid(&self, model: &Model) -> bool {
        match self {
            Self::Create { name, .. } => !model.topics.contains_key(name),
            Self::Delete { name } | Self::AddPartitions { name } | Self::Configure { name, .. } => {
                model.topics.contains_key(name)
            }
            Self::ProducerIds => true,
        }
    }
}

impl Model {
    fn of(store: &MetadataStore) -> Self {
        let image = store.image();
        let topics = image.topics.values().map(|topic| {
            let overrides = image.overrides(&ConfigResource::Topic(topic.name.clone()));
            let state = (topic.id, topic.partitions.len(), overrides.as_ref().clone());
            (topic.name.to_string(), state)
        });
        Self {
            topics: topics.collect(),
            defaults: image.overrides(&ConfigResource::ClusterDefault).as_ref().clone(),
            producer_ids: image.next_producer_id.get(),
        }
    }

    /// Returns the model after a valid change. The ids of new topics are taken from `actual`.
    fn after(&self, change: &Change, actual: &Self) -> Self {
        let mut model = self.clone();
        match change {
            Change::Create { name, partitions } => {
                let id = actual.topics.get(name).map_or(TopicId::ZERO, |topic| topic.0);
                let overrides = BTreeMap::from([("retention.ms".to_owned(), "5".to_owned())]);
                model.topics.insert(name.clone(), (id, *partitions, overrides));
            }
            Change::Delete { name } => {
                model.topics.remove(name);
            }
            Change::AddPartitions { name } => {
                model.topics.entry(name.clone()).and_modify(|topic| topic.1 += 2);
            }
            Change::Configure { name, value } => {
                let topic = model.topics.get_mut(name).expect("possible");
                for overrides in [&mut topic.2, &mut model.defaults] {
                    match value {
                        Some(value) => overrides.insert(KEY.to_owned(), value.clone()),
                        None => overrides.remove(KEY),
                    };
                }
            }
            Change::ProducerIds => model.producer_ids += 1000,
        }
        model
    }

    /// Applies a change and asserts that the store matches the model.
    fn step(&mut self, store: &MetadataStore, change: &Change) -> Result<(), ChangeError> {
        if change.apply(store, self)? {
            *self = self.after(change, &Self::of(store));
        }
        assert_eq!(Self::of(store), *self);
        Ok(())
    }
}

#[test]
fn the_store_matches_the_model_across_random_changes_and_restarts() {
    for seed in tier::seeds(30) {
        println!("seed {seed}");
        let random = SeededRandom::new(seed);
        let disk = SimulatedDisk::new();
        let mut model = Model::default();
        for run in 0..5 {
            let store = try_open(&disk, seed * 100 + run, 2000).unwrap();
            assert_eq!(Model::of(&store), model);
            for _ in 0..below(&random, 30) {
                model.step(&store, &Change::random(&random)).unwrap();
            }
            if below(&random, 2) == 0 {
                store.close().unwrap();
            }
        }
    }
}

#[test]
fn a_power_cut_loses_no_acknowledged_change() {
    for seed in tier::seeds(200) {
        println!("seed {seed}");
        let random = SeededRandom::new(seed);
        let mut disk = SimulatedDisk::new();
        let mut model = Model::default();
        for run in 0..4 {
            let store = try_open(&disk, seed * 100 + run, 1500).unwrap();
            assert_eq!(Model::of(&store), model, "run {run}");
            for _ in 0..below(&random, 12) {
                model.step(&store, &Change::random(&random)).unwrap();
            }
            if below(&random, 3) == 0 {
                store.write_auxiliary_files().unwrap();
            }
            disk = disk.crashed(random.next_u64());
        }
    }
}

/// The disk fails during startup or a change, and then the power is cut.
#[test]
fn a_disk_failure_stops_the_store_and_changes_stay_atomic() {
    for seed in tier::seeds(300) {
        println!("seed {seed}");
        let random = SeededRandom::new(seed);
        let disk = SimulatedDisk::new();
        disk.fail_after(below(&random, 60));
        let mut model = Model::default();
        let mut in_flight = None;
        if let Ok(store) = try_open(&disk, seed, 1500) {
            let mut changes = (0..100).map(|_| Change::random(&random));
            in_flight = changes.find(|change| model.step(&store, change).is_err());
            assert!(in_flight.is_some(), "the disk failed");
            assert_eq!(Model::of(&store), model, "a failed change must not be visible");
            let again = store.allocate_producer_ids();
            assert!(matches!(again, Err(MetadataError::Log(_))));
        }
        let left = disk.crashed(random.next_u64());
        let found = Model::of(&try_open(&left, seed + 1, 1500).unwrap());
        let completed = in_flight.filter(|change| change.is_valid(&model));
        let completed = completed.map(|change| model.after(&change, &found));
        assert!(found == model || Some(&found) == completed.as_ref(), "{found:?} after {model:?}");
    }
}

#[test]
fn adding_partitions_with_a_stale_count_is_rejected() {
    let disk = SimulatedDisk::new();
    let store = try_open(&disk, 1, u64::MAX).unwrap();
    let topic = NewTopic {
        name: TopicName::new("t").unwrap(),
        partitions: vec![vec![NODE]; 3],
        configs: Vec::new(),
    };
    let id = store.add_topics(vec![topic]).remove(0).unwrap();
    let stale = store.add_partitions(id, PartitionIndex::new(2), vec![vec![NODE]]);
    assert!(matches!(stale, Err(ChangeError::Failed(MetadataError::PartitionCountChanged(3)))));
    assert_eq!(store.image().partition_count, 3);
}

#[test]
fn concurrent_changes_are_all_applied_and_reach_listeners_in_order() {
    let disk = SimulatedDisk::new();
    let store = Arc::new(try_open(&disk, 1, u64::MAX).unwrap());
    let seen = Arc::new(Mutex::new(vec![store.image().end_offset]));
    store.subscribe({
        let seen = Arc::clone(&seen);
        Box::new(move |old, new| {
            let mut seen = seen.lock().unwrap();
            assert_eq!(seen.last(), Some(&old.end_offset));
            seen.push(new.end_offset);
        })
    });
    let barrier = Arc::new(Barrier::new(8));
    let threads: Vec<_> = (0..8)
        .map(|thread| {
            let store = Arc::clone(&store);
            let barrier = Arc::clone(&barrier);
            std::thread::spawn(move || {
                barrier.wait();
                for i in 0..20 {
                    let name = TopicName::new(&format!("t-{thread}-{i}")).unwrap();
                    let topic = NewTopic {
                        name: name.clone(),
                        partitions: vec![vec![NODE]],
                        configs: vec![],
                    };
                    let id = store.add_topics(vec![topic]).remove(0).unwrap();
                    assert_eq!(store.image().topic(name.as_str()).map(|t| t.id), Some(id));
                }
            })
        })
        .collect();
    threads.into_iter().for_each(|thread| thread.join().unwrap());
    assert_eq!(store.image().topics.len(), 160);
    assert!(seen.lock().unwrap().len() > 1);
    drop(store);
    assert_eq!(try_open(&disk, 2, u64::MAX).unwrap().image().topics.len(), 160);
}

#[test]
fn creating_a_thousand_partitions_takes_one_append() {
    let disk = SimulatedDisk::new();
    let store = try_open(&disk, 1, u64::MAX).unwrap();
    // Allow exactly one write and one sync.
    disk.fail_after(2);
    let name = TopicName::new("wide").unwrap();
    let topic = NewTopic { name, partitions: vec![vec![NODE]; 1000], configs: vec![] };
    store.add_topics(vec![topic]).remove(0).unwrap();
    assert_eq!(store.image().partition_count, 1000);
}

#[test]
fn a_closed_store_rejects_changes() {
    let disk = SimulatedDisk::new();
    let store = try_open(&disk, 1, u64::MAX).unwrap();
    store.close().unwrap();
    assert!(matches!(store.allocate_producer_ids(), Err(MetadataError::Log(_))));
}
