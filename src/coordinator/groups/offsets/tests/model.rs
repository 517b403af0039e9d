//! A property test that compares random commits, deletions, restarts and expiration with a simple
//! model.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

const TOPICS: [&str; 3] = ["a", "b", "c"];
const GROUPS: [&str; 3] = ["x", "y", "z"];
const RETENTION_MS: u64 = 24 * HOUR_MS;

#[derive(Clone, Debug)]
enum Step {
    Commit { group: usize, topic: usize, partition: i32, offset: i64 },
    DeleteOffset { group: usize, topic: usize, partition: i32 },
    DeleteGroup { group: usize },
    CreateTopic { topic: usize },
    DeleteTopic { topic: usize },
    Restart,
    Wait { ms: u64 },
}

fn step() -> impl Strategy<Value = Step> {
    let group = 0..GROUPS.len();
    let topic = 0..TOPICS.len();
    let partition = 0..3_i32;
    let place = (group.clone(), topic.clone(), partition);
    prop_oneof![
        8 => (place.clone(), 0..1_000_i64).prop_map(|((group, topic, partition), offset)| {
            Step::Commit { group, topic, partition, offset }
        }),
        2 => place.prop_map(|(group, topic, partition)| {
            Step::DeleteOffset { group, topic, partition }
        }),
        1 => group.prop_map(|group| Step::DeleteGroup { group }),
        3 => topic.clone().prop_map(|topic| Step::CreateTopic { topic }),
        1 => topic.prop_map(|topic| Step::DeleteTopic { topic }),
        1 => Just(Step::Restart),
        2 => (0..RETENTION_MS).prop_map(|ms| Step::Wait { ms }),
    ]
}

/// The expected state.
#[derive(Default)]
struct Model {
    now_ms: u64,
    next_check_ms: u64,
    topics: BTreeSet<usize>,
    /// The offset and commit time by group, topic and partition.
    offsets: BTreeMap<(usize, usize, i32), (i64, u64)>,
}

impl Model {
    fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        while self.next_check_ms <= self.now_ms {
            let check = self.next_check_ms;
            self.offsets.retain(|_, (_, committed)| check - *committed < RETENTION_MS);
            self.next_check_ms += HOUR_MS;
        }
    }
}

fn take(shard: &mut TestGroups, model: &mut Model, step: &Step) {
    match *step {
        Step::Commit { group, topic, partition, offset } if model.topics.contains(&topic) => {
            commit_simple(shard, GROUPS[group], TOPICS[topic], partition, offset);
            model.offsets.insert((group, topic, partition), (offset, model.now_ms));
        }
        // The handler rejects a commit for an unknown topic before it reaches the shard.
        Step::Commit { .. } => {}
        Step::DeleteOffset { group, topic, partition } => {
            let known = model.offsets.keys().any(|(known, _, _)| *known == group);
            let (code, _) = delete(shard, GROUPS[group], TOPICS[topic], &[partition]);
            assert_eq!(code, if known { 0 } else { 69 });
            model.offsets.remove(&(group, topic, partition));
        }
        Step::DeleteGroup { group } => {
            delete_group(shard, GROUPS[group]);
            model.offsets.retain(|(known, _, _), _| *known != group);
        }
        Step::CreateTopic { topic } => {
            shard.topic(TOPICS[topic], 3);
            model.topics.insert(topic);
        }
        Step::DeleteTopic { topic } if model.topics.remove(&topic) => {
            shard.delete_topic(TOPICS[topic]);
            model.offsets.retain(|(_, known, _), _| *known != topic);
        }
        Step::DeleteTopic { .. } => {}
        Step::Restart => {
            shard.restart();
            model.next_check_ms = model.now_ms + HOUR_MS;
        }
        Step::Wait { ms } => {
            shard.advance_ms(ms);
            model.wait(ms);
        }
    }
}

fn compare(shard: &mut TestGroups, model: &Model) {
    for (group, name) in GROUPS.iter().enumerate() {
        let offsets = model.offsets.iter().filter(|((known, _, _), _)| *known == group);
        let expected: Vec<_> = offsets
            .map(|((_, topic, partition), (offset, _))| {
                (TOPICS[*topic].to_owned(), *partition, *offset)
            })
            .collect();
        assert_eq!(fetch_all(shard, name), expected, "{name}");
    }
    let groups: BTreeSet<usize> = model.offsets.keys().map(|(group, _, _)| *group).collect();
    assert_eq!(list(shard, &[], &[]).len(), groups.len());
    assert_eq!(shard.log.compacted().len(), model.offsets.len());
}

proptest! {
    #[test]
    fn offsets_match_the_model_after_random_operations(
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let mut shard = shard();
        let mut model = Model { next_check_ms: HOUR_MS, ..Model::default() };
        for step in &steps {
            take(&mut shard, &mut model, step);
            compare(&mut shard, &model);
        }
    }
}
