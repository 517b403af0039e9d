//! Seeded runs of members, administrators, topic changes, failures, compaction and crashes.
//!
//! Always: a member is assigned only partitions that have state, and acknowledged progress is lost
//! only to an administrator's request. Once the faults stop: every request has a response, every
//! subscribed partition has a member, and no state is left that the group does not know.

use std::collections::BTreeSet;

use highwater_env::{Random, SeededRandom};

use super::*;
use crate::groups::share::state_partitions::partitions_of;
use crate::test_schedule::seeds;

const TOPICS: [&str; 3] = ["t", "u", "v"];
const STEPS: usize = 400;
const PROGRESS: Option<Offset> = Some(Offset::new(7));

struct Simulation {
    fixture: Fixture,
    random: SeededRandom,
    members: Vec<Member>,
    waiting: Vec<Token>,
    /// The partitions whose progress no administrator has asked to discard.
    progressed: BTreeSet<TopicIdPartition>,
}

#[test]
fn share_groups_stay_consistent_and_converge() {
    for seed in seeds(500) {
        println!("seed {seed}");
        let mut simulation = Simulation {
            fixture: Fixture::new(),
            random: SeededRandom::new(seed),
            members: (0..=seed % 5).map(|id| Member::new(&id.to_string(), &["t"])).collect(),
            waiting: Vec::new(),
            progressed: BTreeSet::new(),
        };
        (0..STEPS).for_each(|_| simulation.step());
        simulation.check_convergence();
    }
}

impl Simulation {
    fn below(&self, bound: usize) -> usize {
        usize::try_from(self.random.next_u64() % bound as u64).unwrap()
    }

    fn step(&mut self) {
        let member = self.below(self.members.len());
        let topic = TOPICS[self.below(TOPICS.len())];
        match self.below(40) {
            0..=13 => self.heartbeat(member),
            14..=21 => self.run_effect(),
            22..=24 => self.fixture.shard.advance_ms(self.below(3_000) as u64),
            25 => self.fixture.shard.advance_ms(45_000),
            26..=29 => self.fixture.leave(&mut self.members[member]),
            30 => {
                let topics = TOPICS
                    .into_iter()
                    .filter(|candidate| *candidate == topic || self.below(2) == 0);
                let topics = topics.collect();
                self.members[member].topics = topics;
                self.members[member].has_new_topics = true;
            }
            31..=32 => {
                let count =
                    self.fixture.shard.image.topic(topic).map_or(0, |topic| topic.partitions.len());
                self.fixture.topic(topic, count + 1);
            }
            33 => self.fixture.delete_topic(topic),
            34..=37 => self.administer(topic),
            _ => self.crash(),
        }
        let Fixture { shard, states } = &mut self.fixture;
        self.waiting.retain(|token| shard.take(*token).is_none());
        self.progressed.retain(|at| shard.image.topic_by_id(at.topic).is_some());
        assert!(self.progressed.iter().all(|at| states.get(at) == Some(&PROGRESS)));
    }

    fn heartbeat(&mut self, index: usize) {
        let before = self.members[index].clone();
        let is_lost = self.below(10) == 0;
        let member = &mut self.members[index];
        self.fixture.heartbeat(member);
        let Fixture { shard, states } = &mut self.fixture;
        for at in member.assigned.iter().filter(|at| shard.image.topic_by_id(at.topic).is_some()) {
            let state = states.get_mut(at).expect("an assigned partition has state");
            if self.waiting.is_empty() {
                *state = PROGRESS;
                self.progressed.insert(*at);
            }
        }
        if is_lost {
            // After a timeout, a client sends a full request.
            *member = Member { has_new_topics: true, ..before };
        }
    }

    fn run_effect(&mut self) {
        let Some(effect) = self.fixture.take_effect() else { return };
        let succeeded = self.below(5) > 0;
        self.fixture.change_states(&effect, if succeeded { usize::MAX } else { self.below(3) });
        self.fixture.report(effect, succeeded);
    }

    fn administer(&mut self, topic: &str) {
        let Some(topic) = self.fixture.shard.image.topic(topic).cloned() else { return };
        let request = match self.below(3) {
            0 => Administration::DeleteGroup,
            1 => Administration::DeleteOffsets(vec![topic.id]),
            _ => Administration::ResetOffsets(
                partitions_of(&topic).map(|at| (at, Some(Offset::ZERO))).collect(),
            ),
        };
        let deletes_group = matches!(request, Administration::DeleteGroup);
        let token = self.fixture.administer(request);
        // A request that is refused at once must discard nothing.
        if self.fixture.shard.take(token).is_none() {
            self.progressed.retain(|at| !deletes_group && at.topic != topic.id);
            self.waiting.push(token);
        }
    }

    fn crash(&mut self) {
        if let Some(effect) = self.fixture.take_effect() {
            self.fixture.change_states(&effect, self.below(4));
        }
        if self.below(2) == 0 {
            self.fixture.shard.log.compact();
        }
        self.waiting.clear();
        self.fixture.restart();
    }

    fn check_convergence(&mut self) {
        let Self { fixture, members, waiting, .. } = self;
        fixture.settle(members);
        fixture.settle(members);
        assert!(waiting.iter().all(|token| fixture.shard.take(*token).is_some()));
        let group = fixture.shard.hard.share.get(GROUP).expect("it has members");
        assert!(members.iter().all(|member| member.epoch == group.metadata.epoch));
        let subscribed = |member: &Member| -> BTreeSet<_> {
            let topics = member.topics.iter().filter_map(|name| fixture.shard.image.topic(name));
            topics.flat_map(|topic| partitions_of(topic)).collect()
        };
        let assigned: BTreeSet<_> =
            members.iter().flat_map(|member| member.assigned.clone()).collect();
        assert_eq!(assigned, members.iter().flat_map(subscribed).collect());
        for member in members.iter() {
            assert!(member.assigned.iter().all(|at| subscribed(member).contains(at)));
            assert_eq!(member.assigned.is_empty(), subscribed(member).is_empty());
        }
        assert_eq!(fixture.initialized(), fixture.states.keys().copied().collect::<Vec<_>>());
    }
}
