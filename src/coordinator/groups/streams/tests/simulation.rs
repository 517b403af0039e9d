//! Seeded runs of members, lost responses, topic changes, compaction and crashes.
//!
//! Always: among the members that the coordinator knows, no task is active twice, no process has a
//! task twice, and a replay of the log gives the same group. Once the faults stop: the group
//! becomes stable with every task and standby running, and after its deletion no memory is left.

use std::collections::HashSet;

use highwater_env::{Random, SeededRandom};

use super::*;
use crate::test_schedule::seeds;

const STEPS: usize = 300;

struct Simulation {
    fixture: Fixture,
    random: SeededRandom,
    members: Vec<Member>,
    incarnations: usize,
}

#[test]
fn tasks_never_run_twice_and_the_group_converges() {
    for seed in seeds(300) {
        println!("seed {seed}");
        let settings =
            StreamsSettings { standby_replicas: seed as usize % 3, ..streams_defaults() };
        let member = |index: u64| Member {
            instance: (index % 3 == 2).then(|| format!("instance-{index}")),
            ..Member::new(&index.to_string(), &(index % (1 + seed % 4)).to_string())
        };
        let mut simulation = Simulation {
            fixture: Fixture::new(settings, 3),
            random: SeededRandom::new(seed),
            members: (0..=seed % 7).map(member).collect(),
            incarnations: 0,
        };
        for _ in 0..STEPS {
            simulation.step();
            simulation.check_exclusion();
        }
        simulation.check_convergence();
    }
}

impl Simulation {
    fn below(&self, bound: usize) -> usize {
        self.random.next_u64() as usize % bound
    }

    fn step(&mut self) {
        let index = self.below(self.members.len());
        match self.below(100) {
            0..55 => self.heartbeat(index),
            55..75 => self.members[index].finish_revocation(),
            75..80 => {
                // The response is lost, so the next request is a full one.
                self.fixture.send(self.members[index].request());
                self.members[index].must_report = true;
            }
            80..90 => self.fixture.shard.advance_ms(self.below(5_000) as u64),
            90 => self.fixture.shard.advance_ms(self.below(60_000) as u64),
            91..95 => self.restart_member(index),
            95 => self.change_topics(),
            _ => self.restart_coordinator(),
        }
    }

    fn heartbeat(&mut self, index: usize) {
        let reply = self.fixture.send(self.members[index].request());
        self.members[index].receive(&reply.response);
        for topic in reply.missing_topics.iter() {
            self.fixture.set_topic(&topic.name, topic.partitions as usize);
        }
    }

    /// The member leaves or crashes, and starts again under a new id.
    fn restart_member(&mut self, index: usize) {
        let member = &self.members[index];
        if self.below(3) > 0 {
            let member_epoch = if member.instance.is_some() { STATIC_LEAVE_EPOCH } else { -1 };
            self.fixture.send(HeartbeatRequest {
                member_epoch,
                topology: None,
                ..member.request()
            });
        }
        self.incarnations += 1;
        self.members[index].id = format!("{index}.{}", self.incarnations);
        self.members[index].drop_tasks();
    }

    /// Deletes the internal topics, and resizes or deletes the source.
    fn change_topics(&mut self) {
        self.fixture.set_topic("in", self.below(6));
        self.fixture.set_topic("repartition", 0);
        self.fixture.set_topic("changelog", 0);
    }

    fn restart_coordinator(&mut self) {
        if self.below(2) == 0 {
            self.fixture.shard.log.compact();
        }
        let before = std::mem::take(&mut self.fixture.shard.hard.streams);
        self.fixture.restart();
        let after = &self.fixture.shard.hard.streams;
        assert_eq!((after.get(GROUP), after.bytes()), (before.get(GROUP), before.bytes()));
    }

    fn check_exclusion(&self) {
        let Some(group) = self.fixture.shard.hard.streams.get(GROUP) else { return };
        let mut active = HashSet::new();
        let mut users = HashMap::new();
        for member in
            self.members.iter().filter(|member| group.members.contains_key(member.id.as_str()))
        {
            for (role, task, _) in member.running.iter() {
                assert!(role != Role::Active || active.insert(task), "{task:?} is active twice");
                let user = *users.entry((&member.process, task)).or_insert(&member.id);
                assert_eq!(user, &member.id, "{task:?} is twice in one process");
            }
        }
    }

    fn check_convergence(&mut self) {
        self.change_topics();
        self.fixture.set_topic("in", 5);
        for _ in 0..30 {
            for index in 0..self.members.len() {
                self.heartbeat(index);
                self.members[index].finish_revocation();
                self.check_exclusion();
            }
            self.fixture.shard.advance_ms(5_000);
        }
        assert_eq!(self.fixture.group().state(), GroupState::Stable);
        let processes: HashSet<_> = self.members.iter().map(|member| &member.process).collect();
        let shard = &self.fixture.shard;
        let settings = shard.machine.streams.settings.resolve(&shard.image, GROUP);
        let standbys = 5 * settings.standby_replicas.min(processes.len() - 1);
        let running = |role| self.members.iter().map(|member| member.count(role)).sum::<usize>();
        assert_eq!((running(Role::Active), running(Role::Standby)), (10, standbys));

        self.fixture.shard.advance_ms(45_000);
        assert_eq!(self.fixture.group().state(), GroupState::Empty);
        self.fixture.shard.turn(|_, turn| delete(turn, &GROUP.into()));
        self.fixture.shard.log.compact();
        assert_eq!((self.fixture.state_bytes(), self.fixture.shard.log.len()), (0, 0));
    }
}
