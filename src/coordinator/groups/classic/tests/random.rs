//! A property test in which members join, leave, crash, stall and retry while the coordinator
//! restarts.
//!
//! Each simulated consumer follows the client side of the protocol. Between restarts the generation
//! never decreases, each generation has one leader and one protocol, and no assignment goes to two
//! members. Once the faults stop, the group becomes stable within a bounded number of steps.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

const CLIENTS: usize = 6;
/// Allows for two rounds of a rebalance timeout (60 s) followed by a dead member's session timeout
/// (10 s).
const CONVERGENCE_SECONDS_MAX: usize = 150;

/// The client-side state of a consumer.
#[derive(Clone, Debug)]
struct Client {
    consumer: Consumer,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    /// Not started, or crashed.
    Gone,
    /// About to send JoinGroup.
    Joins,
    WaitsToJoin(Token),
    /// About to send SyncGroup.
    Syncs,
    WaitsToSync(Token),
    Works,
}

/// A step or fault of the simulation.
#[derive(Clone, Copy, Debug)]
enum Event {
    Step(usize),
    Start(usize),
    Leave(usize),
    /// Crashes the client, which loses its member id.
    Crash(usize),
    /// Resends the last request and reads only the newer response.
    Repeat(usize),
    /// Sends requests with a wrong generation or member id.
    SendInvalid(usize, i32),
    Pass(u16),
    Restart,
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let client = || 0..CLIENTS;
    let event = prop_oneof![
        12 => client().prop_map(Event::Step),
        3 => client().prop_map(Event::Start),
        1 => client().prop_map(Event::Leave),
        1 => client().prop_map(Event::Crash),
        1 => client().prop_map(Event::Repeat),
        1 => (client(), -2..20i32).prop_map(|(at, generation)| Event::SendInvalid(at, generation)),
        3 => (0..4_000u16).prop_map(Event::Pass),
        1 => Just(Event::Restart),
    ];
    proptest::collection::vec(event, 1..120)
}

struct World {
    fixture: Fixture,
    clients: Vec<Client>,
    /// The leader and protocol reported to members, by coordinator run and generation.
    reported: BTreeMap<(usize, i32), (String, String)>,
    /// The owner of each assignment, by coordinator run and generation.
    parts: BTreeMap<(usize, i32, String), String>,
    run: usize,
    generation: i32,
}

impl World {
    fn new(delay_ms: i32) -> Self {
        let settings = GroupSettings {
            group_initial_rebalance_delay_ms: delay_ms,
            ..GroupSettings::default()
        };
        let client = |at: usize| {
            // All members support both protocols, because a restart keeps only the selected one.
            let protocols = [&["range", "sticky"], &["sticky", "range"]][at % 2];
            let instance = ["a", "b"].get(at).copied();
            let version = [9, 9, 3, 8, 9, 0][at];
            let instance = instance.filter(|_| version >= 5);
            let consumer = Consumer { instance, version, ..Consumer::with_protocols(protocols) };
            Client { consumer, phase: Phase::Gone }
        };
        Self {
            fixture: Fixture::with(settings),
            clients: (0..CLIENTS).map(client).collect(),
            reported: BTreeMap::new(),
            parts: BTreeMap::new(),
            run: 0,
            generation: 0,
        }
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Step(at) => self.step(at),
            Event::Start(at) if self.clients[at].phase == Phase::Gone => {
                self.clients[at].phase = Phase::Joins;
            }
            Event::Start(_) => {}
            Event::Leave(at) => self.leave(at),
            Event::Crash(at) => self.crash(at),
            Event::Repeat(at) => self.repeat(at),
            Event::SendInvalid(at, generation) => self.send_invalid(at, generation),
            Event::Pass(ms) => self.fixture.shard.advance_ms(u64::from(ms)),
            Event::Restart => self.restart(),
        }
        self.check();
    }

    fn step(&mut self, at: usize) {
        let Client { consumer, phase } = self.clients[at].clone();
        match phase {
            Phase::Gone => {}
            Phase::Joins => {
                let token = self.fixture.join(&consumer);
                self.clients[at].phase = Phase::WaitsToJoin(token);
                self.poll_join(at, token);
            }
            Phase::WaitsToJoin(token) => self.poll_join(at, token),
            Phase::Syncs => self.sync(at),
            Phase::WaitsToSync(token) => self.poll_sync(at, token),
            Phase::Works => {
                let outcome = self.fixture.heartbeat(&consumer);
                self.handle_error(at, outcome);
            }
        }
    }

    fn poll_join(&mut self, at: usize, token: Token) {
        let Some(response) = self.fixture.try_join_response(token) else { return };
        let client = &mut self.clients[at];
        if response.error_code == 0 {
            client.consumer.member_id = response.member_id.to_string();
            client.consumer.generation = response.generation_id;
            client.phase = Phase::Syncs;
            self.note_generation(&response);
        } else if response.error_code == ErrorCode::MemberIdRequired.number() {
            client.consumer.member_id = response.member_id.to_string();
            client.phase = Phase::Joins;
        } else {
            self.handle_error(at, Err(error(response.error_code)));
        }
    }

    fn note_generation(&mut self, response: &JoinGroupResponse) {
        let key = (self.run, response.generation_id);
        let protocol = response.protocol_name.as_deref().expect("a protocol").to_owned();
        let leads = response.leader == response.member_id;
        let known = self.reported.entry(key).or_insert_with(|| (String::new(), protocol.clone()));
        assert_eq!(known.1, protocol, "one protocol in generation {key:?}");
        if leads && !response.skip_assignment {
            let is_first = known.0.is_empty() || known.0 == *response.leader;
            assert!(is_first, "one leader in generation {key:?}");
            known.0 = response.leader.to_string();
        }
    }

    fn sync(&mut self, at: usize) {
        let consumer = self.clients[at].consumer.clone();
        // Act as the leader: give every member a distinct assignment.
        let members = self.fixture.shard.machine.classic.get(GROUP);
        let ids = members.map(|group| group.member_ids()).unwrap_or_default();
        let parts: Vec<(&str, &str)> = ids.iter().map(|id| (id.as_str(), id.as_str())).collect();
        let mut request = sync_request(&consumer, &parts);
        request.protocol_name = None;
        let token = self.fixture.send_sync(request);
        self.clients[at].phase = Phase::WaitsToSync(token);
        self.poll_sync(at, token);
    }

    fn poll_sync(&mut self, at: usize, token: Token) {
        let Some(response) = self.fixture.try_sync_response(token) else { return };
        if response.error_code != 0 {
            return self.handle_error(at, Err(error(response.error_code)));
        }
        let client = &mut self.clients[at];
        client.phase = Phase::Works;
        let part = String::from_utf8(response.assignment.to_vec()).expect("as it was given");
        let instance = client.consumer.instance;
        let owner = instance.map_or(client.consumer.member_id.clone(), str::to_owned);
        let key = (self.run, client.consumer.generation, part);
        let known = self.parts.entry(key.clone()).or_insert_with(|| owner.clone());
        assert!(key.2.is_empty() || *known == owner, "{key:?} belongs to {known} and {owner}");
    }

    /// Reacts to an error code as a client does.
    fn handle_error(&mut self, at: usize, outcome: Result<(), ErrorCode>) {
        let client = &mut self.clients[at];
        match outcome {
            Ok(()) => {}
            Err(ErrorCode::RebalanceInProgress) => client.phase = Phase::Joins,
            Err(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) => {
                client.consumer.member_id.clear();
                client.phase = Phase::Joins;
            }
            // Fatal for the client; the application must start a new one.
            Err(ErrorCode::FencedInstanceId) => {
                client.consumer.member_id.clear();
                client.phase = Phase::Gone;
            }
            Err(other) => panic!("{other:?} for {client:?}"),
        }
    }

    fn leave(&mut self, at: usize) {
        let consumer = self.clients[at].consumer.clone();
        if consumer.member_id.is_empty() {
            return;
        }
        self.fixture.leave_one(&consumer);
        self.clients[at].phase = Phase::Gone;
        self.clients[at].consumer.member_id.clear();
    }

    fn crash(&mut self, at: usize) {
        self.clients[at].phase = Phase::Gone;
        self.clients[at].consumer.member_id.clear();
        self.clients[at].consumer.generation = -1;
    }

    fn repeat(&mut self, at: usize) {
        match self.clients[at].phase {
            Phase::WaitsToJoin(_) if !self.clients[at].consumer.member_id.is_empty() => {
                self.clients[at].phase = Phase::Joins;
                self.step(at);
            }
            Phase::WaitsToSync(_) => self.sync(at),
            _ => {}
        }
    }

    fn send_invalid(&mut self, at: usize, generation: i32) {
        let invalid = Consumer { generation, ..self.clients[at].consumer.clone() };
        let _ = self.fixture.heartbeat(&invalid);
        let unknown_member = invalid.as_member("stranger");
        assert!(self.fixture.heartbeat(&unknown_member).is_err());
        let token = self.fixture.join(&unknown_member);
        assert_ne!(self.fixture.join_response(token).error_code, 0);
    }

    fn restart(&mut self) {
        self.fixture.shard.restart();
        self.run += 1;
        self.generation = 0;
        for client in &mut self.clients {
            // Connections were closed, so clients resend their outstanding requests.
            client.phase = match client.phase {
                Phase::WaitsToJoin(_) => Phase::Joins,
                Phase::WaitsToSync(_) => Phase::Syncs,
                other => other,
            };
        }
    }

    fn check(&mut self) {
        let Some(group) = self.fixture.shard.machine.classic.get(GROUP) else { return };
        assert!(group.generation >= self.generation, "the generation must not decrease");
        self.generation = group.generation;
        let joining = group.members().filter(|(_, member)| member.is_awaiting_join()).count();
        assert_eq!(group.num_awaiting_join(), joining);
        assert_eq!(group.leader.is_none(), group.members().len() == 0);
        assert!(group.leader.iter().all(|leader| group.has_member(leader.as_str())));
        assert!(group.pending_sync_members.iter().all(|id| group.has_member(id.as_str())));
        assert!(group.pending.iter().all(|id| !group.has_member(id.as_str())));
        assert_eq!(
            group.state == crate::groups::classic::group::State::Empty,
            group.is_empty_without_members()
        );
        for (id, member) in group.members() {
            let known =
                member.instance.as_ref().map(|instance| group.static_member(instance.as_str()));
            assert!(known.is_none_or(|known| known == Some(id)), "an instance has one member");
        }
    }

    /// Steps all live clients without faults until the group is stable or the time limit is
    /// reached.
    fn converge(&mut self) {
        for _ in 0..CONVERGENCE_SECONDS_MAX {
            for at in 0..CLIENTS {
                self.step(at);
            }
            self.fixture.shard.advance_ms(1_000);
            self.check();
            if self.has_converged() {
                return;
            }
        }
    }

    /// True if the group consists of exactly the live clients, all in the newest generation.
    fn has_converged(&self) -> bool {
        let alive: Vec<&Client> =
            self.clients.iter().filter(|client| client.phase != Phase::Gone).collect();
        let works = |client: &&Client| {
            client.phase == Phase::Works && client.consumer.generation == self.generation
        };
        let state = self.fixture.state();
        let is_right_state = match alive.is_empty() {
            true => state == "Empty" || state == "Dead",
            false => state == "Stable",
        };
        is_right_state && alive.iter().all(works) && self.fixture.size() == alive.len()
    }
}

impl super::super::ClassicGroup {
    /// True if the group is `Empty` and has no members.
    fn is_empty_without_members(&self) -> bool {
        self.members().len() == 0 && self.state == crate::groups::classic::group::State::Empty
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn group_stabilizes_after_random_faults(events in events(), delay_ms in prop_oneof![Just(0), Just(3_000)]) {
        let mut world = World::new(delay_ms);
        for event in events {
            world.apply(event);
        }
        world.converge();
        prop_assert!(world.has_converged(), "{} {:#?}", world.fixture.state(), world.clients);
    }
}
