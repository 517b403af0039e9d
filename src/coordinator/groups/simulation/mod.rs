//! A seeded simulation of one group coordinator that restarts, and clients that crash, stall and
//! retry.
//!
//! Clients follow their protocol: they start at the committed offsets, commit what they consume,
//! and learn only from responses. The network drops, delays and duplicates messages. After every
//! step the oracle checks that no committed offset decreases and that no partition is owned by two
//! current members. Once the faults stop, the group must converge in bounded time with an owner for
//! every partition.
//!
//! `HIGHWATER_SEED` repeats one run; `HIGHWATER_SEEDS` sets the number of runs.

mod classic_client;
mod client;
mod consumer_client;
mod oracle;
mod transactions;
mod transactions_model;

use std::collections::HashMap;

use self::classic_client::ClassicClient;
use self::client::Client;
use self::consumer_client::ConsumerClient;
use self::oracle::Oracle;
use super::test_groups::TestGroups;
use super::{GroupCommand, GroupReply, GroupSettings};
use crate::machine::Token;
use crate::test_schedule::{Schedule, seeds};

const TOPIC: &str = "orders";
const GROUP: &str = "g";
const PARTITIONS: i32 = 6;
const MEMBERS: usize = 5;
/// The simulated time with faults, and the time after that in which the group must converge.
const FAULTS_MS: u64 = 300_000;
const SETTLING_MS: u64 = 180_000;
const REQUEST_TIMEOUT_MS: u64 = 30_000;

/// The protocols that the clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mix {
    Classic,
    Consumer,
    Both,
}

#[test]
fn classic_groups_keep_their_invariants_under_faults() {
    run_seeds(Mix::Classic);
}

#[test]
fn consumer_groups_keep_their_invariants_under_faults() {
    run_seeds(Mix::Consumer);
}

#[test]
fn mixed_groups_keep_their_invariants_under_faults() {
    run_seeds(Mix::Both);
}

fn run_seeds(mix: Mix) {
    for seed in seeds(6) {
        println!("{mix:?}: HIGHWATER_SEED={seed}");
        Simulation::new(mix, seed).run();
    }
}

struct Simulation {
    schedule: Schedule<Event>,
    shard: TestGroups,
    mix: Mix,
    members: Vec<Member>,
    /// The sender of each request that the coordinator has not responded to.
    in_flight: HashMap<Token, Exchange>,
    oracle: Oracle,
}

/// A client process. After a crash its next incarnation starts without state.
struct Member {
    client: Box<dyn Client>,
    incarnation: u64,
    stalled_until_ms: u64,
    /// The request in flight.
    waits_for: Option<u64>,
    requests: u64,
}

/// Identifies one request of one incarnation of a member.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Exchange {
    member: usize,
    incarnation: u64,
    request: u64,
}

enum Event {
    Tick(usize),
    Arrives(Exchange, GroupCommand),
    Response(Exchange, GroupReply),
    Timeout(Exchange),
    Crash(usize),
    Stall(usize),
    /// The coordinator crashes and restarts.
    Restart,
}

impl Simulation {
    fn new(mix: Mix, seed: u64) -> Self {
        let mut shard = TestGroups::new(GroupSettings::default());
        let topic_id = shard.topic(TOPIC, usize::try_from(PARTITIONS).expect("positive"));
        let mut simulation = Self {
            schedule: Schedule::new(seed),
            shard,
            mix,
            members: Vec::new(),
            in_flight: HashMap::new(),
            oracle: Oracle::new(topic_id),
        };
        for index in 0..MEMBERS {
            let client = simulation.new_client(index, 0);
            simulation.members.push(Member {
                client,
                incarnation: 0,
                stalled_until_ms: 0,
                waits_for: None,
                requests: 0,
            });
            simulation.schedule.add_in(0, 5_000, Event::Tick(index));
        }
        simulation.schedule_next_faults();
        simulation
    }

    fn run(mut self) {
        self.run_until(FAULTS_MS);
        self.schedule.faulty = false;
        self.run_until(FAULTS_MS + SETTLING_MS);
        let owned: Vec<_> = self.members.iter().map(|member| member.client.owned()).collect();
        self.oracle.check_converged(&owned);
    }

    fn run_until(&mut self, end_ms: u64) {
        while let Some((step_ms, event)) = self.schedule.next_by(end_ms) {
            self.shard.advance_ms(step_ms);
            self.handle(event);
            self.collect_responses();
            let clients = self.members.iter().map(|member| member.client.as_ref());
            self.oracle.check(&mut self.shard, clients);
        }
        self.shard.advance_ms(self.schedule.pass_until(end_ms));
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Tick(index) => self.tick(index),
            Event::Arrives(exchange, request) => {
                let token = self.shard.send(request);
                self.in_flight.insert(token, exchange);
            }
            Event::Response(exchange, reply) => {
                if let Some(member) = self.waiting(exchange) {
                    member.waits_for = None;
                    member.client.on_response(reply);
                }
            }
            Event::Timeout(exchange) => {
                if let Some(member) = self.waiting(exchange) {
                    member.waits_for = None;
                    member.client.on_timeout();
                }
            }
            Event::Crash(index) => {
                let incarnation = self.members[index].incarnation + 1;
                let client = self.new_client(index, incarnation);
                let member = &mut self.members[index];
                member.client = client;
                member.incarnation = incarnation;
                member.waits_for = None;
                self.schedule_next_faults();
            }
            Event::Stall(index) => {
                self.members[index].stalled_until_ms =
                    self.schedule.now_ms + self.schedule.below(60_000);
                self.schedule_next_faults();
            }
            Event::Restart => {
                self.shard.restart();
                self.in_flight.clear();
                self.schedule_next_faults();
            }
        }
    }

    fn tick(&mut self, index: usize) {
        let now_ms = self.schedule.now_ms;
        let member = &mut self.members[index];
        if member.waits_for.is_none()
            && member.stalled_until_ms <= now_ms
            && let Some(request) = member.client.next(now_ms)
        {
            member.requests += 1;
            let exchange = Exchange {
                member: index,
                incarnation: member.incarnation,
                request: member.requests,
            };
            member.waits_for = Some(exchange.request);
            self.transmit(exchange, request);
        }
        self.schedule.add_in(50, 500, Event::Tick(index));
    }

    fn transmit(&mut self, exchange: Exchange, request: GroupCommand) {
        self.schedule.add_in(REQUEST_TIMEOUT_MS, 1, Event::Timeout(exchange));
        if self.schedule.one_in(20) {
            return;
        }
        if self.schedule.one_in(20) && self.members[exchange.member].client.may_repeat() {
            self.schedule.add_in(0, 100, Event::Arrives(exchange, request.clone()));
        }
        // Occasionally delay a request beyond a session timeout, so that it arrives from a fenced
        // member.
        let spread_ms = if self.schedule.one_in(20) { REQUEST_TIMEOUT_MS } else { 100 };
        self.schedule.add_in(0, spread_ms, Event::Arrives(exchange, request));
    }

    fn collect_responses(&mut self) {
        let mut tokens: Vec<Token> = self.in_flight.keys().copied().collect();
        tokens.sort_unstable();
        for token in tokens {
            let Some(reply) = self.shard.take(token) else { continue };
            let exchange = self.in_flight.remove(&token).expect("it is among the keys");
            if !self.schedule.one_in(20) {
                self.schedule.add_in(0, 100, Event::Response(exchange, reply));
            }
        }
    }

    /// The member, if it still awaits this request.
    fn waiting(&mut self, exchange: Exchange) -> Option<&mut Member> {
        let member = &mut self.members[exchange.member];
        let waits = member.incarnation == exchange.incarnation
            && member.waits_for == Some(exchange.request);
        waits.then_some(member)
    }

    fn new_client(&self, index: usize, incarnation: u64) -> Box<dyn Client> {
        // Every third client is a static member.
        let instance = (index % 3 == 2).then(|| format!("instance-{index}"));
        let name = format!("member-{index}-{incarnation}");
        let classic = match self.mix {
            Mix::Classic => true,
            Mix::Consumer => false,
            Mix::Both => (index as u64 + incarnation).is_multiple_of(2),
        };
        if classic {
            Box::new(ClassicClient::new(instance))
        } else {
            Box::new(ConsumerClient::new(name, instance, self.oracle.topic_id))
        }
    }

    fn schedule_next_faults(&mut self) {
        if !self.schedule.faulty || self.schedule.now_ms > FAULTS_MS {
            return;
        }
        let index = usize::try_from(self.schedule.below(MEMBERS as u64)).expect("small");
        let event = match self.schedule.below(4) {
            0 => Event::Restart,
            1 => Event::Stall(index),
            _ => Event::Crash(index),
        };
        self.schedule.add_in(1_000, 30_000, event);
    }
}
