//! A property test in which members join, leave, crash, stall, lose responses and change
//! subscriptions, while topics change and the coordinator restarts.
//!
//! Each simulated consumer follows the client side of the protocol: one heartbeat at a time, and a
//! full heartbeat after a lost response. No partition is ever owned by two members. Once the faults
//! stop, the group converges within a bounded number of heartbeats, every partition has an owner,
//! and the load is balanced.

use proptest::prelude::*;
use proptest::test_runner::FileFailurePersistence;

use super::*;
use crate::groups::test_groups::error_of;

const CLIENTS: usize = 6;
const TOPICS: [&str; 3] = ["t0", "t1", "t2"];
/// The possible subscriptions: topic names and a regular expression.
const SUBSCRIPTIONS: [(&[&str], Option<&str>); 5] = [
    (&["t0", "t1", "t2"], None),
    (&["t0"], None),
    (&["t1", "t2"], None),
    (&[], Some("t.*")),
    (&["t0"], Some("t[12]")),
];
/// Heartbeat rounds of 5 s: enough for a session timeout, then a new target, revocation and
/// assignment.
const CONVERGENCE_ROUNDS_MAX: usize = 10 + 6;

/// The client-side state of a consumer.
#[derive(Debug)]
struct Simulated {
    consumer: Consumer,
    is_up: bool,
    /// The last assignment received. The client may own more until it has revoked.
    assigned_last: BTreeSet<(TopicId, i32)>,
    /// A response was lost, so the next heartbeat must be a full one.
    needs_full_heartbeat: bool,
    /// The number of times that the client was started.
    starts: usize,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    /// A heartbeat, sent before or after revoking partitions.
    Heartbeat(usize, Revoke),
    /// A heartbeat whose response is lost.
    HeartbeatWithLostResponse(usize),
    Start(usize),
    Leave(usize),
    /// Leaves temporarily if the member is static, and crashes otherwise.
    Pause(usize),
    Crash(usize),
    Subscribe(usize, usize),
    Grow(usize),
    Delete(usize),
    Pass(u16),
    Restart,
    /// Compacts the log and restarts the coordinator.
    CompactAndRestart,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Revoke {
    First,
    Later,
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let client = || 0..CLIENTS;
    let topic = || 0..TOPICS.len();
    let event = prop_oneof![
        14 => client().prop_map(|at| Event::Heartbeat(at, Revoke::First)),
        6 => client().prop_map(|at| Event::Heartbeat(at, Revoke::Later)),
        2 => client().prop_map(Event::HeartbeatWithLostResponse),
        5 => client().prop_map(Event::Start),
        1 => client().prop_map(Event::Leave),
        1 => client().prop_map(Event::Pause),
        1 => client().prop_map(Event::Crash),
        1 => (client(), 0..SUBSCRIPTIONS.len()).prop_map(|(at, to)| Event::Subscribe(at, to)),
        1 => topic().prop_map(Event::Grow),
        1 => topic().prop_map(Event::Delete),
        2 => (0..20_000_u16).prop_map(Event::Pass),
        1 => Just(Event::Restart),
        1 => Just(Event::CompactAndRestart),
    ];
    prop::collection::vec(event, 1..150)
}

struct World {
    fixture: Fixture,
    clients: Vec<Simulated>,
}

impl World {
    /// The first half of the clients are static members.
    fn new(interval_ms: i32, subscription: usize) -> Self {
        let settings = GroupSettings {
            consumer_assignment_interval_ms: interval_ms,
            ..GroupSettings::default()
        };
        let mut fixture = Fixture::with(settings);
        for name in TOPICS {
            fixture.shard.topic(name, 3);
        }
        let instances = ["i0", "i1", "i2"];
        let client = |index: usize| Simulated {
            consumer: Consumer {
                instance: instances.get(index).copied(),
                ..subscribed(&format!("c{index}"), subscription)
            },
            is_up: false,
            assigned_last: BTreeSet::new(),
            needs_full_heartbeat: false,
            starts: 0,
        };
        Self { fixture, clients: (0..CLIENTS).map(client).collect() }
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Heartbeat(at, revoke) => self.heartbeat(at, revoke),
            Event::HeartbeatWithLostResponse(at) => {
                if let Some(request) = self.request(at) {
                    self.fixture.send(request);
                    self.clients[at].needs_full_heartbeat = true;
                }
            }
            Event::Start(at) => self.start(at),
            Event::Leave(at) => self.leave(at, -1),
            Event::Pause(at) if self.clients[at].consumer.instance.is_some() => self.leave(at, -2),
            Event::Pause(at) | Event::Crash(at) => self.clients[at].is_up = false,
            Event::Subscribe(at, to) => {
                let client = &mut self.clients[at];
                let wanted = subscribed("", to);
                client.consumer.topics = wanted.topics;
                client.consumer.pattern = wanted.pattern;
                client.needs_full_heartbeat = true;
            }
            Event::Grow(at) => self.grow(TOPICS[at]),
            Event::Delete(at) => {
                if self.fixture.shard.image.topic(TOPICS[at]).is_some() {
                    self.next_metadata();
                    self.fixture.shard.delete_topic(TOPICS[at]);
                }
            }
            Event::Pass(ms) => self.fixture.shard.advance_ms(u64::from(ms)),
            Event::Restart => self.fixture.shard.restart(),
            Event::CompactAndRestart => {
                self.fixture.shard.log.compact();
                self.fixture.shard.restart();
            }
        }
        self.check();
    }

    fn next_metadata(&mut self) {
        let image = &mut self.fixture.shard.image;
        image.end_offset = highwater_types::Offset::new(image.end_offset.get() + 1);
    }

    fn grow(&mut self, name: &str) {
        self.next_metadata();
        let partitions =
            self.fixture.shard.image.topic(name).map_or(0, |topic| topic.partitions.len());
        if partitions < 8 {
            self.fixture.shard.topic(name, partitions + 1);
        }
    }

    /// Each start uses a new member id, like a new process.
    fn start(&mut self, at: usize) {
        let client = &mut self.clients[at];
        if !client.is_up {
            client.starts += 1;
            client.consumer.id = format!("c{at}-{}", client.starts);
            client.is_up = true;
            self.begin(at);
            self.heartbeat(at, Revoke::First);
        }
    }

    fn begin(&mut self, at: usize) {
        let client = &mut self.clients[at];
        client.consumer.epoch = 0;
        client.consumer.owned.clear();
        client.assigned_last.clear();
        client.needs_full_heartbeat = true;
    }

    fn leave(&mut self, at: usize, epoch: i32) {
        let client = &mut self.clients[at];
        if client.is_up {
            client.is_up = false;
            client.consumer.owned.clear();
            let request = Consumer { epoch, ..client.consumer.clone() }.delta();
            self.fixture.send(request);
        }
    }

    fn request(&self, at: usize) -> Option<ConsumerGroupHeartbeatRequest> {
        let client = &self.clients[at];
        let is_full = client.needs_full_heartbeat || client.consumer.epoch == 0;
        let consumer = &client.consumer;
        client.is_up.then(|| if is_full { consumer.full() } else { consumer.owning() })
    }

    fn heartbeat(&mut self, at: usize, revoke: Revoke) {
        if revoke == Revoke::First {
            let Simulated { consumer, assigned_last, .. } = &mut self.clients[at];
            consumer.owned.retain(|partition| assigned_last.contains(partition));
        }
        let Some(request) = self.request(at) else { return };
        let response = self.fixture.send(request);
        match error_of(response.error_code) {
            None => self.apply_response(at, &response),
            Some(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId) => self.begin(at),
            // The group does not exist, or the instance id is still in use: retry the join.
            Some(
                ErrorCode::GroupIdNotFound
                | ErrorCode::UnreleasedInstanceId
                | ErrorCode::FencedInstanceId,
            ) => self.begin(at),
            other => panic!("{other:?}"),
        }
    }

    /// Takes new partitions immediately. Revocation happens before a later heartbeat.
    fn apply_response(&mut self, at: usize, response: &ConsumerGroupHeartbeatResponse) {
        let client = &mut self.clients[at];
        client.needs_full_heartbeat = false;
        client.consumer.epoch = response.member_epoch;
        if let Some(assigned) = assigned(response) {
            client.consumer.owned.extend(&assigned);
            client.assigned_last = assigned;
        }
    }

    /// Asserts that no partition is owned by two members.
    fn check(&self) {
        let mut owners = std::collections::BTreeMap::new();
        for client in &self.clients {
            let consumer = &client.consumer;
            if client.is_up && self.fixture.is_member(&consumer.id) {
                for partition in &consumer.owned {
                    let other = owners.insert(*partition, &consumer.id);
                    assert_eq!(other, None, "{partition:?} is owned by {} too", consumer.id);
                }
            }
        }
    }

    /// Runs heartbeats without faults, and asserts that the group converges.
    fn converge(&mut self) {
        for _ in 0..CONVERGENCE_ROUNDS_MAX {
            self.fixture.shard.advance_ms(5_000);
            for at in 0..CLIENTS {
                self.heartbeat(at, Revoke::First);
                self.check();
            }
        }
        let written = self.fixture.log_len();
        for at in 0..CLIENTS {
            self.heartbeat(at, Revoke::First);
        }
        assert_eq!(self.fixture.log_len(), written, "{:?}", self.fixture.written(written));
        self.check_converged();
    }

    fn check_converged(&self) {
        let up: Vec<_> = self.clients.iter().filter(|client| client.is_up).collect();
        if up.is_empty() {
            return;
        }
        assert_eq!(self.fixture.group().state(), "Stable");
        assert_eq!(self.fixture.group().members().len(), up.len());
        let owned: BTreeSet<_> =
            up.iter().flat_map(|client| client.consumer.owned.clone()).collect();
        let mut wanted = BTreeSet::new();
        for topic in self.fixture.shard.image.topics.values() {
            if self.fixture.group().is_subscribed(&topic.name) {
                let partitions = 0..i32::try_from(topic.partitions.len()).expect("few");
                wanted.extend(partitions.map(|at| (topic.id, at)));
            }
        }
        assert_eq!(owned, wanted, "every partition has an owner");
        let loads = || up.iter().map(|client| client.consumer.owned.len());
        let min = loads().min().unwrap_or(0);
        let max = loads().max().unwrap_or(0);
        if self.fixture.group().is_homogeneous() {
            assert!(max - min <= 1, "{min} to {max}");
        }
    }
}

fn subscribed(id: &str, to: usize) -> Consumer {
    let (names, pattern) = SUBSCRIPTIONS[to];
    Consumer {
        topics: Some(names.to_vec()),
        pattern: Some(pattern.unwrap_or("")),
        ..Consumer::new(id, &[])
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300,
        max_shrink_iters: 20_000,
        failure_persistence: Some(Box::new(FileFailurePersistence::WithSource("regressions"))),
        ..ProptestConfig::default()
    })]
    #[test]
    fn partitions_have_one_owner_and_groups_converge_after_random_faults(
        interval_ms in prop_oneof![Just(0), Just(1_000)],
        subscription in 0..SUBSCRIPTIONS.len(),
        events in events(),
    ) {
        let mut world = World::new(interval_ms, subscription);
        for event in events {
            world.apply(event);
        }
        world.converge();
    }
}
