//! Moves partitions away from the brokers with the most traffic.

use std::cmp::Reverse;
use std::collections::HashMap;

use highwater_storage::remote::wal::LogId;
use highwater_types::{BrokerId, PartitionIndex};

use super::led_by;
use crate::image::{Image, Topic};
use crate::records::MetadataRecord;
use crate::replicas::{Candidate, reassign, user_topics};

/// The bytes per second that are written to and read from each partition that has any.
pub type Traffic = HashMap<LogId, u64>;

/// What a broker weighs without traffic, so that a trickle moves nothing.
const IDLE_WEIGHT: u64 = 16 << 10;
/// In percent of the mean: a broker gives up partitions above the first, and takes them up to the
/// second. The difference keeps them from moving back and forth.
const OVERLOADED_PERCENT: u64 = 120;
const FILLED_PERCENT: u64 = 105;
/// A partition that fits nowhere still moves if its new broker stays within this share of the old
/// one's load.
const IMPROVED_PERCENT: u64 = 90;
/// Each move pauses a partition, and the next plan knows the effect of these.
const MOVES_MAX: usize = 256;

struct Led<'a> {
    topic: &'a Topic,
    index: PartitionIndex,
    replicas: &'a [BrokerId],
    weight: u64,
}

struct Load<'a> {
    broker: BrokerId,
    weight: u64,
    /// Those that it had at the start, and still has. The heaviest come first.
    partitions: Vec<Led<'a>>,
}

/// Returns the records that reassign partitions. One that its preferred broker does not lead is
/// left out, so that the restart of a broker causes no moves.
pub fn by_load(image: &Image, traffic: &Traffic) -> Vec<MetadataRecord> {
    let mut loads = loads(image, traffic);
    let total: u64 = loads.iter().map(|load| load.weight).sum();
    let mean = total.checked_div(loads.len() as u64).unwrap_or(0);
    let mut moves = Vec::new();
    for from in 0..loads.len() {
        if loads[from].weight > percent(mean, OVERLOADED_PERCENT) {
            moves.extend(shed(&mut loads, from, mean, |_| percent(mean, FILLED_PERCENT)));
        }
        let overloaded = percent(mean, OVERLOADED_PERCENT);
        moves.extend(shed(&mut loads, from, overloaded, |own| percent(own, IMPROVED_PERCENT)));
    }
    let brokers = Candidate::all(image);
    let record = |(led, to): (Led<'_>, BrokerId)| {
        reassign(led.topic, led.index, led_by(to, led.replicas, &brokers))
    };
    moves.into_iter().take(MOVES_MAX).map(record).collect()
}

/// The brokers that may get partitions, the heaviest first.
fn loads<'a>(image: &'a Image, traffic: &Traffic) -> Vec<Load<'a>> {
    let mut led: HashMap<BrokerId, Vec<Led<'a>>> = HashMap::new();
    for topic in user_topics(image) {
        for (index, state) in topic.indexed_partitions() {
            let bytes = traffic.get(&(topic.id, index)).copied().unwrap_or(0);
            // The limit keeps all sums in range, whatever a broker has reported.
            let weight = bytes.min(u32::MAX.into());
            if weight > 0 && state.replicas.first() == Some(&state.leader) {
                let partition = Led { topic, index, replicas: &state.replicas, weight };
                led.entry(state.leader).or_default().push(partition);
            }
        }
    }
    let staying =
        image.brokers.values().filter(|broker| !broker.fenced && !broker.in_controlled_shutdown);
    let mut loads = Vec::from_iter(staying.map(|broker| {
        let mut partitions = led.remove(&broker.broker_id).unwrap_or_default();
        partitions.sort_by_key(|led| (Reverse(led.weight), led.index, led.topic.id));
        let weight = IDLE_WEIGHT + partitions.iter().map(|led| led.weight).sum::<u64>();
        Load { broker: broker.broker_id, weight, partitions }
    }));
    loads.sort_by_key(|load| Reverse(load.weight));
    loads
}

/// Gives partitions to the lightest broker until `from` is down to `goal`. `limit` gets the load of
/// `from`, and returns the most that the other broker may have afterwards.
fn shed<'a>(
    loads: &mut [Load<'a>],
    from: usize,
    goal: u64,
    limit: impl Fn(u64) -> u64,
) -> Vec<(Led<'a>, BrokerId)> {
    let mut moves = Vec::new();
    let before = loads[from].weight;
    let partitions = std::mem::take(&mut loads[from].partitions);
    for led in partitions {
        let own = loads[from].weight;
        let lightest = (0..loads.len()).min_by_key(|other| loads[*other].weight).unwrap_or(from);
        let after = loads[lightest].weight + led.weight;
        // Beside one partition with nearly all the load, moving the quiet ones gains nothing.
        let is_negligible = led.weight * 100_000 < before;
        if own > goal && after < own && after <= limit(own) && !is_negligible {
            loads[from].weight -= led.weight;
            loads[lightest].weight = after;
            moves.push((led, loads[lightest].broker));
        } else {
            loads[from].partitions.push(led);
        }
    }
    moves
}

fn percent(weight: u64, percent: u64) -> u64 {
    weight / 100 * percent
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::records::PartitionChange;
    use crate::replicas::tests::{apply, cluster, ids, with_topic};

    const MIB: u64 = 1 << 20;

    /// Each partition is its broker and its traffic. Returns the number of moves, and the traffic
    /// of each of three brokers afterwards.
    fn balance(racks: &str, partitions: &[(i32, u64)]) -> (usize, [u64; 3]) {
        let replicas = partitions.iter().map(|(broker, _)| ids(&[*broker])).collect();
        let mut image = with_topic(cluster(racks), "t", replicas);
        let topic_id = image.topic("t").unwrap().id;
        let logs = (0..).map(|index| (topic_id, PartitionIndex::new(index)));
        let traffic = Traffic::from_iter(logs.zip(partitions.iter().map(|(_, bytes)| *bytes)));
        let mut moves = 0;
        for _round in 0..5 {
            let mut records = by_load(&image, &traffic);
            moves += records.len();
            for record in &mut records {
                let MetadataRecord::PartitionChange(change) = record else { unreachable!() };
                let leader = change.replicas.as_ref().unwrap()[0];
                *change = PartitionChange { leader: Some(leader), ..change.clone() };
            }
            image = apply(image, &records);
        }
        assert_eq!(by_load(&image, &traffic), [], "partitions keep moving");
        let mut loads = [0; 3];
        for (state, (_, bytes)) in image.topic("t").unwrap().partitions.iter().zip(partitions) {
            loads[state.leader.get() as usize - 1] += bytes;
        }
        (moves, loads)
    }

    #[test]
    fn only_a_broker_well_above_the_mean_gives_up_partitions() {
        let led = |counts: [usize; 3]| {
            Vec::from_iter((1..).zip(counts).flat_map(|(broker, count)| vec![(broker, MIB); count]))
        };
        assert_eq!(balance("abc", &led([11, 10, 9])).0, 0);
        assert_eq!(balance("abc", &led([14, 8, 8])), (4, [10 * MIB; 3]));
        assert_eq!(balance("abC", &led([14, 6, 0])), (4, [10 * MIB, 10 * MIB, 0]));
    }

    #[test]
    fn a_partition_with_most_of_the_traffic_stays() {
        assert_eq!(balance("abc", &[(1, 1_000 * MIB), (1, 0), (2, MIB), (3, 0)]).0, 0);
        assert_eq!(
            balance("abc", &[(1, 10 * MIB), (1, 10 * MIB), (2, 4 * MIB), (3, 4 * MIB)]).0,
            2
        );
    }

    #[test]
    fn partitions_with_little_or_no_traffic_stay() {
        assert_eq!(balance("abc", &[(1, 0); 30]).0, 0);
        assert_eq!(balance("abc", &[(1, 100); 30]).0, 0);
        assert_eq!(balance("abc", &[(1, 50_000), (1, 0), (1, 0), (2, 0), (3, 0)]).0, 0);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(41),
            ..ProptestConfig::default()
        })]

        #[test]
        fn no_broker_stays_a_quarter_above_the_mean(
            partitions in prop::collection::vec((prop_oneof![Just(1), 1..=3], MIB..10 * MIB), 40..80),
        ) {
            let (_, loads) = balance("abc", &partitions);
            let total: u64 = loads.iter().sum();
            prop_assert!(loads.iter().all(|load| load * 3 * 4 <= total * 5), "{loads:?}");
        }
    }
}
