//! Chooses the replicas of partitions. A cluster makes no copies: the replicas are the order in
//! which brokers lead (see [`super::leaders`]).
//!
//! The goals are those of Kafka's `StripedReplicaPlacer`: the leader is live, and the other
//! replicas are spread over racks first and live brokers second. Where Kafka starts at a random
//! broker, this starts at the one with the fewest leaders, so that small topics are spread too.

use std::collections::HashMap;

use highwater_types::{BrokerId, PartitionIndex};

use super::image::{Image, PartitionState, Topic};
use super::leaders::{is_led_by_controller, is_user_topic};
use super::records::{MetadataRecord, PartitionChange};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub id: BrokerId,
    pub rack: Option<String>,
    pub is_live: bool,
}

impl Candidate {
    /// The registered brokers, ordered by id.
    pub(crate) fn all(image: &Image) -> Vec<Self> {
        let brokers = image.brokers.values();
        brokers
            .map(|broker| Self {
                id: broker.broker_id,
                rack: broker.rack.clone(),
                is_live: !broker.fenced,
            })
            .collect()
    }
}

/// Places partitions, and counts them for the next placement.
#[derive(Clone, Debug)]
pub struct ReplicaPlacer {
    /// Neighbours are in different racks, as far as possible. Ties go to the earlier broker.
    brokers: Vec<Load>,
    controller: Option<BrokerId>,
}

#[derive(Clone, Debug)]
struct Load {
    broker: Candidate,
    leaders: usize,
    replicas: usize,
    /// How many of this broker's partitions each other broker would take over.
    successors: HashMap<BrokerId, usize>,
}

impl ReplicaPlacer {
    /// For a single node, which ignores the registrations that other nodes have left.
    pub fn single(node: BrokerId) -> Self {
        Self::new(&[Candidate { id: node, rack: None, is_live: true }], None)
    }

    /// For a cluster. Visits all partitions.
    pub fn of(image: &Image) -> Self {
        Self::among(image, &Candidate::all(image))
    }

    fn among(image: &Image, brokers: &[Candidate]) -> Self {
        let mut placer = Self::new(brokers, image.controller());
        for topic in user_topics(image) {
            topic.partitions.iter().for_each(|state| placer.count(&state.replicas));
        }
        placer
    }

    fn new(brokers: &[Candidate], controller: Option<BrokerId>) -> Self {
        let load = |broker: &Candidate| Load {
            broker: broker.clone(),
            leaders: 0,
            replicas: 0,
            successors: HashMap::new(),
        };
        let mut loads: Vec<Load> = brokers.iter().map(load).collect();
        loads.sort_by_cached_key(|Load { broker, .. }| {
            let earlier =
                brokers.iter().filter(|other| other.rack == broker.rack && other.id < broker.id);
            (earlier.count(), broker.rack.clone())
        });
        Self { brokers: loads, controller }
    }

    /// The number of registered brokers, and so the highest replication factor.
    pub fn broker_count(&self) -> usize {
        self.brokers.len()
    }

    pub fn is_registered(&self, id: BrokerId) -> bool {
        self.position(id).is_some()
    }

    /// Returns the replicas of `count` new partitions of a topic that has `existing` ones. `factor`
    /// is capped at [`Self::broker_count`].
    pub fn place(
        &mut self,
        topic: &str,
        existing: &[PartitionState],
        count: usize,
        factor: usize,
    ) -> Vec<Vec<BrokerId>> {
        if let [only] = &self.brokers[..] {
            return vec![vec![only.broker.id]; count];
        }
        let mut in_topic: HashMap<BrokerId, usize> = HashMap::new();
        for leader in existing.iter().filter_map(|state| state.replicas.first()) {
            *in_topic.entry(*leader).or_default() += 1;
        }
        let controller = if is_led_by_controller(topic) { self.controller } else { None };
        let place_one = |_| {
            let leader = controller.or_else(|| self.next_leader(&in_topic));
            if let Some(id) = leader {
                *in_topic.entry(id).or_default() += 1;
            }
            let replicas = self.fill(Vec::from_iter(leader), factor);
            if is_user_topic(topic) {
                self.count(&replicas);
            }
            replicas
        };
        (0..count).map(place_one).collect()
    }

    pub fn count(&mut self, replicas: &[BrokerId]) {
        for (rank, id) in replicas.iter().enumerate() {
            let Some(position) = self.position(*id) else { continue };
            let load = &mut self.brokers[position];
            load.replicas += 1;
            if rank == 0 {
                load.leaders += 1;
                if let Some(successor) = replicas.get(1) {
                    *load.successors.entry(*successor).or_default() += 1;
                }
            }
        }
    }

    fn next_leader(&self, in_topic: &HashMap<BrokerId, usize>) -> Option<BrokerId> {
        let load = |load: &&Load| {
            (
                !load.broker.is_live,
                in_topic.get(&load.broker.id).copied().unwrap_or(0),
                load.leaders,
            )
        };
        self.brokers.iter().min_by_key(load).map(|load| load.broker.id)
    }

    /// Appends brokers until there are `factor` replicas, or no more brokers.
    fn fill(&self, mut replicas: Vec<BrokerId>, factor: usize) -> Vec<BrokerId> {
        while replicas.len() < factor
            && let Some(next) = self.next_replica(&replicas)
        {
            replicas.push(next);
        }
        replicas
    }

    fn next_replica(&self, replicas: &[BrokerId]) -> Option<BrokerId> {
        let chosen: Vec<usize> = replicas.iter().filter_map(|id| self.position(*id)).collect();
        let load = |load: &&Load| {
            let in_rack =
                chosen.iter().filter(|at| self.brokers[**at].broker.rack == load.broker.rack);
            // The second replica takes over, so a failed broker's partitions go to all others.
            let taken_over = match chosen[..] {
                [leader] => self.brokers[leader].successors.get(&load.broker.id).copied(),
                _ => None,
            };
            // Leaders are uneven in the middle of a round, and even out by themselves.
            let followed = load.replicas - load.leaders;
            (in_rack.count(), !load.broker.is_live, taken_over.unwrap_or(0), followed)
        };
        let (before, after) = self.brokers.split_at(chosen.last().copied().unwrap_or(0));
        let unused = after.iter().chain(before).filter(|load| !replicas.contains(&load.broker.id));
        unused.min_by_key(load).map(|load| load.broker.id)
    }

    fn position(&self, id: BrokerId) -> Option<usize> {
        self.brokers.iter().position(|load| load.broker.id == id)
    }
}

/// The topics that count towards the load of a broker, in no particular order.
pub(super) fn user_topics(image: &Image) -> impl Iterator<Item = &Topic> {
    let topics = image.topics.values().map(AsRef::as_ref);
    topics.filter(|topic: &&Topic| is_user_topic(topic.name.as_str()))
}

/// The record that gives an existing partition other replicas. The brokers then move its leader.
pub fn reassign(
    topic: &Topic,
    partition: PartitionIndex,
    replicas: Vec<BrokerId>,
) -> MetadataRecord {
    // The directories keep their positions unless they are set, so only added ones need the source
    // WAL.
    let grows = |state: &&PartitionState| replicas.len() > state.replicas.len();
    let leaderless =
        topic.partition(partition).filter(grows).filter(|state| state.source_wal().is_some());
    MetadataRecord::PartitionChange(PartitionChange {
        partition,
        topic_id: topic.id,
        directories: leaderless.map(|state| vec![state.directories[0]; replicas.len()]),
        isr: Some(replicas.clone()),
        replicas: Some(replicas),
        ..PartitionChange::default()
    })
}

/// The records that replace a fenced broker in all replica lists. Each partition keeps its leader,
/// and its replication factor if enough brokers remain.
pub(crate) fn replace_broker(image: &Image, removed: BrokerId) -> Vec<MetadataRecord> {
    let mut remaining = Candidate::all(image);
    remaining.retain(|broker| broker.id != removed);
    let mut placer = ReplicaPlacer::among(image, &remaining);
    let mut records = Vec::new();
    for (topic, index, state) in image.sorted_partitions() {
        if !state.replicas.contains(&removed) {
            continue;
        }
        let mut kept = state.replicas.clone();
        kept.retain(|id| *id != removed);
        if placer.is_registered(state.leader) && !kept.contains(&state.leader) {
            kept.insert(0, state.leader);
        }
        let replicas = placer.fill(kept, state.replicas.len());
        placer.count(&replicas);
        records.push(reassign(topic, index, replicas));
    }
    records
}

#[cfg(test)]
pub(super) mod tests;
