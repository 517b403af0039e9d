//! Evens out the number of partitions that each live broker leads, by changing replica lists.
//! `load` evens out their traffic instead.
//!
//! A partition counts for its first replica. One whose first replica is not live is left alone,
//! since that broker takes it back when it returns. The topics of the coordinators are evened out
//! apart from the others, so that a shard never stands in for a partition with records.

mod load;
mod targets;
#[cfg(test)]
mod tests;

use highwater_types::{BrokerId, PartitionIndex};

pub use self::load::{Traffic, by_load};
use super::image::{Image, Topic};
use super::leaders::is_coordinator_topic;
use super::records::MetadataRecord;
use super::replicas::{Candidate, reassign, user_topics};

/// The replicas of each partition of a topic.
pub type TopicReplicas<'a> = Vec<&'a [BrokerId]>;

/// A number of leaders for each topic and live broker.
type Counts = Vec<Vec<usize>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// An index into the planner's topics.
    pub topic: usize,
    pub partition: PartitionIndex,
    pub replicas: Vec<BrokerId>,
}

/// Returns the fewest moves after which the leader counts of the live brokers differ by at most
/// one, within each topic and overall. No move reduces the number of racks of a partition.
pub fn plan(brokers: &[Candidate], topics: &[TopicReplicas<'_>]) -> Vec<Move> {
    moves_towards(brokers, topics, targets::even)
}

/// Returns the records that give a new broker its share of the leaders, within each topic and
/// overall. No partition moves between the other brokers. `newcomer` must be live in `image`.
pub(crate) fn give_share(image: &Image, newcomer: BrokerId) -> Vec<MetadataRecord> {
    let live = live(&Candidate::all(image));
    let Some(newcomer) = live.iter().position(|id| *id == newcomer) else { return Vec::new() };
    let share = |counts: &Counts| targets::share(counts, newcomer);
    let mut records = records_towards(image, user_topics(image).collect(), share);
    records.extend(records_towards(image, coordinator_topics(image), share));
    records
}

/// Returns the records that give each live broker an equal share of the coordinators' shards.
pub(crate) fn spread_shards(image: &Image) -> Vec<MetadataRecord> {
    records_towards(image, coordinator_topics(image), targets::even)
}

fn coordinator_topics(image: &Image) -> Vec<&Topic> {
    let topics = image.topics.values().map(AsRef::as_ref);
    topics.filter(|topic: &&Topic| is_coordinator_topic(topic.name.as_str())).collect()
}

fn records_towards(
    image: &Image,
    mut topics: Vec<&Topic>,
    targets: impl FnOnce(&Counts) -> Counts,
) -> Vec<MetadataRecord> {
    topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    let replicas: Vec<TopicReplicas<'_>> = (topics.iter())
        .map(|topic| topic.partitions.iter().map(|state| &state.replicas[..]).collect())
        .collect();
    moves_towards(&Candidate::all(image), &replicas, targets)
        .into_iter()
        .map(|planned| reassign(topics[planned.topic], planned.partition, planned.replicas))
        .collect()
}

fn live(brokers: &[Candidate]) -> Vec<BrokerId> {
    brokers.iter().filter(|broker| broker.is_live).map(|broker| broker.id).collect()
}

fn moves_towards(
    brokers: &[Candidate],
    topics: &[TopicReplicas<'_>],
    targets: impl FnOnce(&Counts) -> Counts,
) -> Vec<Move> {
    let live = live(brokers);
    if live.is_empty() || topics.is_empty() {
        return Vec::new();
    }
    let leader = |replicas: &[BrokerId]| live.iter().position(|id| Some(id) == replicas.first());
    let count = |topic: &TopicReplicas<'_>| {
        let mut counts = vec![0; live.len()];
        topic.iter().filter_map(|replicas| leader(replicas)).for_each(|at| counts[at] += 1);
        counts
    };
    let counts: Counts = topics.iter().map(count).collect();
    let targets = targets(&counts);
    let mut moves = Vec::new();
    for (topic, (mut counts, targets)) in counts.into_iter().zip(targets).enumerate() {
        for (replicas, partition) in topics[topic].iter().zip((0..).map(PartitionIndex::new)) {
            let Some(from) = leader(replicas).filter(|at| counts[*at] > targets[*at]) else {
                continue;
            };
            let to = (0..live.len()).find(|at| counts[*at] < targets[*at]);
            let to = to.expect("a topic's targets add up to its leaders");
            counts[from] -= 1;
            counts[to] += 1;
            moves.push(Move { topic, partition, replicas: led_by(live[to], replicas, brokers) });
        }
    }
    moves
}

/// Puts `leader` first. If it is not a replica yet, it replaces one in its rack, or else the
/// previous leader.
fn led_by(leader: BrokerId, replicas: &[BrokerId], brokers: &[Candidate]) -> Vec<BrokerId> {
    let rack =
        |id: BrokerId| brokers.iter().find(|broker| broker.id == id).map(|broker| &broker.rack);
    let replaced = (replicas.iter().position(|id| *id == leader))
        .or_else(|| replicas.iter().position(|id| rack(*id) == rack(leader)));
    let mut replicas = replicas.to_vec();
    replicas.remove(replaced.unwrap_or(0));
    replicas.insert(0, leader);
    replicas
}
