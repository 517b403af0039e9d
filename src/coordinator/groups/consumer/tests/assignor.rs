//! The assignors: documented examples, and properties of every assignment.

use highwater_types::{TopicId, Uuid};
use proptest::prelude::*;

use crate::groups::consumer::assignor::{
    AssignedTopic, AssignmentSpec, Assignor, Racks, Subscriber, Subscriptions, assign,
};
use crate::groups::consumer::partitions::{Target, TopicIdPartition};

fn topic_id(index: usize) -> TopicId {
    Uuid::from_bytes((index as u128 + 1).to_be_bytes())
}

/// An assignor input, including each member's previous target assignment.
#[derive(Debug)]
struct Case {
    topics: Vec<u32>,
    instances: Vec<Option<&'static str>>,
    before: Vec<Target>,
    subscriptions: Subscriptions,
    racks: Option<Racks>,
}

impl Case {
    fn new(topics: &[u32], members: usize) -> Self {
        Self {
            topics: topics.to_vec(),
            instances: vec![None; members],
            before: vec![Target::new(); members],
            subscriptions: Subscriptions::Homogeneous,
            racks: None,
        }
    }

    fn assign(&self, assignor: Assignor) -> Vec<Target> {
        let topic = |(index, partitions): (usize, &u32)| AssignedTopic {
            id: topic_id(index),
            partitions: *partitions,
        };
        let members = self.instances.iter().zip(&self.before);
        assign(
            assignor,
            &AssignmentSpec {
                topics: self.topics.iter().enumerate().map(topic).collect(),
                members: members
                    .map(|(instance, target)| Subscriber { instance: *instance, target })
                    .collect(),
                racks: self.racks.clone(),
                subscriptions: match &self.subscriptions {
                    Subscriptions::Homogeneous => Subscriptions::Homogeneous,
                    Subscriptions::Heterogeneous(each) => {
                        Subscriptions::Heterogeneous(each.clone())
                    }
                },
            },
        )
    }
}

/// `0:1` is partition 1 of topic 0.
fn show(target: &Target) -> String {
    let show = |at: &TopicIdPartition| {
        let topic = u128::from_be_bytes(at.topic.to_bytes()) - 1;
        format!("{topic}:{}", at.partition)
    };
    target.iter().map(show).collect::<Vec<_>>().join(" ")
}

fn shown(targets: &[Target]) -> Vec<String> {
    targets.iter().map(show).collect()
}

#[test]
fn range_copartitions_topics_with_equal_partition_counts() {
    // The example in the documentation of Kafka's RangeAssignor.
    let targets = Case::new(&[3, 3], 2).assign(Assignor::Range);
    assert_eq!(shown(&targets), ["0:0 0:1 1:0 1:1", "0:2 1:2"]);
}

#[test]
fn range_orders_static_members_first_by_instance_id() {
    let mut case = Case::new(&[3, 3], 3);
    case.instances = vec![None, Some("i2"), Some("i1")];
    assert_eq!(shown(&case.assign(Assignor::Range)), ["0:2 1:2", "0:1 1:1", "0:0 1:0"]);
    // With new member ids in a different order, the instances keep their partitions.
    case.instances = vec![Some("i1"), None, Some("i2")];
    assert_eq!(shown(&case.assign(Assignor::Range)), ["0:0 1:0", "0:2 1:2", "0:1 1:1"]);
}

#[test]
fn range_divides_each_topic_among_its_subscribers() {
    let mut case = Case::new(&[4, 2, 3], 3);
    case.subscriptions = Subscriptions::Heterogeneous(vec![vec![0, 1], vec![2], vec![0, 2]]);
    let targets = case.assign(Assignor::Range);
    assert_eq!(shown(&targets), ["0:0 0:1 1:0 1:1", "2:0 2:1", "0:2 0:3 2:2"]);
}

#[test]
fn surplus_members_get_no_partitions() {
    for assignor in [Assignor::Range, Assignor::Uniform] {
        let targets = Case::new(&[2], 4).assign(assignor);
        assert_eq!(shown(&targets), ["0:0", "0:1", "", ""]);
    }
}

#[test]
fn uniform_moves_only_the_partitions_a_new_member_needs() {
    let mut case = Case::new(&[6], 2);
    case.before = case.assign(Assignor::Uniform);
    assert_eq!(shown(&case.before), ["0:0 0:1 0:2", "0:3 0:4 0:5"]);
    case.before.push(Target::new());
    case.instances.push(None);
    assert_eq!(shown(&case.assign(Assignor::Uniform)), ["0:0 0:1", "0:3 0:4", "0:2 0:5"]);
}

#[test]
fn uniform_leaves_the_extra_partition_with_its_owner() {
    let mut case = Case::new(&[3], 2);
    case.before = vec![vec![TopicIdPartition::new(topic_id(0), 0)], Target::new()];
    case.before[1].push(TopicIdPartition::new(topic_id(0), 1));
    case.before[1].push(TopicIdPartition::new(topic_id(0), 2));
    assert_eq!(case.assign(Assignor::Uniform), case.before);
}

#[test]
fn heterogeneous_subscriptions_are_balanced_across_topics() {
    // Kafka's example: with topics of 15 partitions, members 1 and 2 on the first, 2 and 3 on the
    // second.
    let mut case = Case::new(&[15, 15], 3);
    case.subscriptions = Subscriptions::Heterogeneous(vec![vec![0], vec![0, 1], vec![1]]);
    let loads: Vec<_> = case.assign(Assignor::Uniform).iter().map(Vec::len).collect();
    assert_eq!(loads.iter().sum::<usize>(), 30);
    assert!(loads.iter().all(|load| (9..=11).contains(load)), "{loads:?}");
}

/// Random inputs. Previous assignments may include deleted partitions and may overlap.
fn cases() -> impl Strategy<Value = Case> {
    let topics = prop::collection::vec(0_u32..12, 1..6);
    (topics, 1_usize..9).prop_flat_map(|(topics, members)| {
        let at = (0..topics.len() + 1, 0_i32..14);
        let held = prop::collection::vec(at, 0..20);
        let before = prop::collection::vec(held, members);
        let of_member = prop::collection::btree_set(0..topics.len(), 0..=topics.len());
        let each = prop::option::of(prop::collection::vec(of_member, members));
        (Just(topics), before, each).prop_map(|(topics, before, each)| {
            let target = |held: Vec<(usize, i32)>| {
                let mut target: Target = held
                    .into_iter()
                    .map(|(topic, partition)| TopicIdPartition::new(topic_id(topic), partition))
                    .collect();
                target.sort_unstable();
                target.dedup();
                target
            };
            let mut case = Case::new(&topics, before.len());
            case.before = before.into_iter().map(target).collect();
            case.subscriptions = each.map_or(Subscriptions::Homogeneous, |each| {
                Subscriptions::Heterogeneous(
                    each.into_iter().map(|set| set.into_iter().collect()).collect(),
                )
            });
            case
        })
    })
}

fn subscribes(case: &Case, member: usize, topic: usize) -> bool {
    match &case.subscriptions {
        Subscriptions::Homogeneous => true,
        Subscriptions::Heterogeneous(each) => each[member].contains(&topic),
    }
}

proptest! {
    #[test]
    fn every_subscribed_partition_is_assigned_to_exactly_one_subscriber(case in cases()) {
        for assignor in [Assignor::Uniform, Assignor::Range] {
            let targets = case.assign(assignor);
            let mut all: Vec<_> = targets.iter().flatten().copied().collect();
            all.sort_unstable();
            let mut wanted = Target::new();
            for (topic, partitions) in case.topics.iter().enumerate() {
                if (0..targets.len()).any(|member| subscribes(&case, member, topic)) {
                    let partitions = 0..i32::try_from(*partitions).expect("small");
                    wanted.extend(partitions.map(|at| TopicIdPartition::new(topic_id(topic), at)));
                }
            }
            prop_assert_eq!(all, wanted, "{:?}", assignor);
            for (member, target) in targets.iter().enumerate() {
                prop_assert!(target.is_sorted());
                for at in target {
                    let topic = u128::from_be_bytes(at.topic.to_bytes()) as usize - 1;
                    prop_assert!(subscribes(&case, member, topic));
                }
            }
        }
    }

    #[test]
    fn uniform_is_balanced_and_maximally_sticky(mut case in cases()) {
        case.subscriptions = Subscriptions::Homogeneous;
        let targets = case.assign(Assignor::Uniform);
        let loads: Vec<_> = targets.iter().map(Vec::len).collect();
        let min = loads.iter().min().expect("some");
        let max = loads.iter().max().expect("some");
        prop_assert!(max - min <= 1, "{:?}", loads);

        // The most that members could keep: their existing partitions that no earlier member had,
        // up to the minimum quota, plus one for each partition left over.
        let mut taken = std::collections::HashSet::new();
        let mut had = Vec::new();
        for target in &case.before {
            let exists = |at: &&TopicIdPartition| {
                let topic = u128::from_be_bytes(at.topic.to_bytes()) as usize - 1;
                let partitions = case.topics.get(topic).copied().unwrap_or(0);
                at.partition.get() < i32::try_from(partitions).expect("small")
            };
            had.push(target.iter().filter(exists).filter(|at| taken.insert(**at)).count());
        }
        let partitions: usize = case.topics.iter().map(|count| *count as usize).sum();
        let lower = partitions / had.len();
        let extra = partitions % had.len();
        let more = had.iter().filter(|count| **count > lower).count().min(extra);
        let best: usize = had.iter().map(|count| (*count).min(lower)).sum::<usize>() + more;
        let kept: usize = targets
            .iter()
            .zip(&case.before)
            .map(|(after, before)| after.iter().filter(|at| before.contains(at)).count())
            .sum();
        prop_assert!(kept >= best, "kept {} of {}", kept, best);
    }

    #[test]
    fn assignment_is_idempotent(mut case in cases()) {
        for assignor in [Assignor::Uniform, Assignor::Range] {
            case.before = case.assign(assignor);
            prop_assert_eq!(&case.assign(assignor), &case.before);
        }
    }

    #[test]
    fn no_single_move_improves_the_balance(case in cases()) {
        let targets = case.assign(Assignor::Uniform);
        for (donor, target) in targets.iter().enumerate() {
            for at in target {
                let topic = u128::from_be_bytes(at.topic.to_bytes()) as usize - 1;
                for (receiver, other) in targets.iter().enumerate() {
                    let can = donor != receiver && subscribes(&case, receiver, topic);
                    prop_assert!(!can || target.len() <= other.len() + 1, "{:?}", shown(&targets));
                }
            }
        }
    }
}

#[test]
fn uniform_handles_a_thousand_members_and_ten_thousand_partitions() {
    let mut case = Case::new(&[10_000], 1_000);
    for _ in 0..20 {
        case.before = case.assign(Assignor::Uniform);
        case.before.rotate_left(1);
        case.before[0].clear();
    }
    assert!(case.assign(Assignor::Uniform).iter().all(|target| target.len() == 10));
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(881),
        ..ProptestConfig::default()
    })]

    /// A rack reads its own partitions, as far as the shares of its members reach.
    #[test]
    fn racks_change_no_share_and_leave_the_fewest_partitions_remote(
        of_members in prop::collection::vec(prop::option::of(0..3_usize), 1..8),
        of_partitions in prop::collection::vec(
            prop::collection::vec(prop::option::of(0..3_usize), 0..12),
            1..4,
        ),
    ) {
        let sizes = Vec::from_iter(of_partitions.iter().map(|topic| topic.len() as u32));
        let mut case = Case::new(&sizes, of_members.len());
        let shares = Vec::from_iter(case.assign(Assignor::Uniform).iter().map(Vec::len));
        case.racks =
            Some(Racks { of_members: of_members.clone(), of_partitions: of_partitions.clone() });
        let targets = case.assign(Assignor::Uniform);
        prop_assert_eq!(&Vec::from_iter(targets.iter().map(Vec::len)), &shares);
        for rack in (0..3).map(Some) {
            let members = || (0..shares.len()).filter(|member| of_members[*member] == rack);
            let is_local = |at: &&TopicIdPartition| {
                let topic = (0..sizes.len()).find(|topic| topic_id(*topic) == at.topic).unwrap();
                of_partitions[topic][at.partition.get() as usize] == rack
            };
            let local = members().flat_map(|member| &targets[member]).filter(is_local).count();
            let led = of_partitions.iter().flatten().filter(|leader| **leader == rack).count();
            prop_assert_eq!(local, led.min(members().map(|member| shares[member]).sum()));
        }
        case.before = targets.clone();
        prop_assert_eq!(case.assign(Assignor::Uniform), targets);
    }
}
