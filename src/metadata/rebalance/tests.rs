use proptest::prelude::*;

use super::*;
use crate::replicas::tests::{apply, cluster, ids, replicas_of, tally, with_topic};

fn plan_for(racks: &str, topics: &[Vec<Vec<BrokerId>>]) -> Vec<Move> {
    let topics: Vec<_> =
        topics.iter().map(|topic| topic.iter().map(Vec::as_slice).collect()).collect();
    plan(&Candidate::all(&cluster(racks)), &topics)
}

fn is_even(counts: &[usize]) -> bool {
    counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1
}

fn totals(counts: &[Vec<usize>]) -> Vec<usize> {
    (0..4).map(|broker| counts.iter().map(|topic| topic[broker]).sum()).collect()
}

/// Tries every even distribution of the topics from `chosen.len()` on, for four brokers.
fn fewest_moves(counts: &[Vec<usize>], chosen: &[Vec<usize>]) -> Option<usize> {
    let Some(topic) = counts.get(chosen.len()) else {
        let pairs = counts.iter().flatten().zip(chosen.iter().flatten());
        return is_even(&totals(chosen)).then(|| pairs.map(|(a, b)| a.saturating_sub(*b)).sum());
    };
    let sum: usize = topic.iter().sum();
    let masks = (0..16_usize).filter(|mask| mask.count_ones() as usize == sum % 4);
    let targets = masks.map(|mask| (0..4).map(|at| sum / 4 + (mask >> at & 1)).collect());
    targets.filter_map(|target| fewest_moves(counts, &[chosen, &[target]].concat())).min()
}

proptest! {
    #[test]
    fn a_plan_is_even_and_as_short_as_an_exhaustive_search_finds(
        counts in prop::collection::vec(prop::collection::vec(0..4_usize, 4), 1..6),
    ) {
        let partitions = |topic: &Vec<usize>| {
            topic.iter().zip(1..).flat_map(|(count, id)| vec![ids(&[id]); *count]).collect()
        };
        let topics: Vec<Vec<_>> = counts.iter().map(partitions).collect();
        let moves = plan_for("aaaa", &topics);
        let mut after = counts.clone();
        for Move { topic, partition, replicas } in &moves {
            let from = topics[*topic][partition.get() as usize][0];
            after[*topic][from.get() as usize - 1] -= 1;
            after[*topic][replicas[0].get() as usize - 1] += 1;
        }
        prop_assert!(after.iter().all(|counts| is_even(counts)) && is_even(&totals(&after)), "{after:?}");
        prop_assert_eq!(Some(moves.len()), fewest_moves(&counts, &[]));
    }
}

#[test]
fn a_new_leader_replaces_the_replica_in_its_rack() {
    let brokers = Candidate::all(&cluster("abbc"));
    let led_by = |leader| led_by(BrokerId::new(leader), &ids(&[1, 2]), &brokers);
    assert_eq!([led_by(2), led_by(3), led_by(4)], [ids(&[2, 1]), ids(&[3, 1]), ids(&[4, 2])]);
}

#[test]
fn the_partitions_of_a_fenced_broker_stay_and_it_gets_none() {
    let moves = plan_for("aAa", &[vec![ids(&[2]), ids(&[2]), ids(&[1]), ids(&[1])]]);
    assert_eq!(moves, [Move { topic: 0, partition: PartitionIndex::new(2), replicas: ids(&[3]) }]);
}

#[test]
fn a_newcomer_gets_its_share_of_each_topic_and_of_the_small_topics() {
    let striped = |count| (0..count).map(|index| ids(&[1 + index % 2])).collect::<Vec<_>>();
    let mut image = with_topic(cluster("aaa"), "large", striped(12));
    image = with_topic(image, "__gateway_transactions", vec![ids(&[1]); 50]);
    for (number, replicas) in striped(6).into_iter().enumerate() {
        image = with_topic(image, &format!("small{number}"), vec![replicas]);
    }
    let records = give_share(&image, BrokerId::new(3));
    assert_eq!(records.len(), 6);
    let image = apply(image, &records);
    assert_eq!(tally(&replicas_of(&image, "large"), 0), [(1, 4), (2, 4), (3, 4)]);
    let small: Vec<_> =
        (0..6).flat_map(|number| replicas_of(&image, &format!("small{number}"))).collect();
    assert_eq!(tally(&small, 0), [(1, 2), (2, 2), (3, 2)]);
}

#[test]
fn nothing_moves_between_the_brokers_that_were_there() {
    let image = with_topic(cluster("aaa"), "t", vec![ids(&[1]); 6]);
    let image = apply(image.clone(), &give_share(&image, BrokerId::new(3)));
    let leaders: Vec<_> = tally(&replicas_of(&image, "t"), 0).iter().map(|entry| entry.0).collect();
    assert_eq!(leaders, [1, 3]);
}
