//! A primary and its standby, which change places. Both are killed and lose power, also in the
//! middle of an append, a promotion or a truncation.
//!
//! The primary syncs what it acknowledges, so it keeps one history. A failover cuts that history at
//! the ends of the standby's logs.

mod drill;
mod oracles;
mod side;
mod writes;

use std::collections::BTreeMap;

use highwater_env::SeededRandom;

use self::side::Side;
use crate::client::TopicPartition;
use crate::node::{Fault, Shutdown};
use crate::settings::Profile;
use crate::support::simulated_disk::below;
use crate::trace;

const STEPS: usize = 60;
const PLAIN: TopicPartition = TopicPartition { topic: "plain", index: 0 };
const SECOND: TopicPartition = TopicPartition { topic: "plain", index: 1 };
const COMPACTED: TopicPartition = TopicPartition { topic: "compacted", index: 0 };
const TIMERS: TopicPartition = TopicPartition { topic: "timers", index: 0 };
const FIRED: TopicPartition = TopicPartition { topic: "fired", index: 0 };
const PARTITIONS: [TopicPartition; 5] = [PLAIN, SECOND, COMPACTED, TIMERS, FIRED];
const GROUP: &str = "group";

#[derive(Clone, Copy, Debug)]
enum Step {
    Write(writes::Write),
    /// In milliseconds, on both sides.
    AdvanceClock(i64),
    /// Nothing more reaches the standby until the next audit or restart.
    Disconnect,
    Restart(Role, Shutdown),
    /// A crash after this many changes of the disk.
    Crash(Role, usize, Shutdown),
    Audit,
    Switch(Switch),
    /// The standby is promoted, takes records of its own, and then mirrors again.
    Drill(drill::Change),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Primary,
    Standby,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Switch {
    Cutover,
    Failover,
}

struct Pair {
    primary: Side,
    standby: Side,
    /// The acknowledged records of the history, by their offset.
    acknowledged: BTreeMap<TopicPartition, BTreeMap<i64, writes::Written>>,
    /// The acknowledged commit of the group in [`PLAIN`], unless another one is in doubt.
    committed: Option<i64>,
    writer: writes::Writer,
    random: SeededRandom,
}

pub fn run(seed: u64, profile: Profile) {
    let mut pair = Pair::start(seed, profile);
    for index in 0..STEPS {
        let step = pair.draw();
        trace::line(format!("{index}: {step:?}"));
        pair.apply(step);
        pair.restart_crashed();
        assert!(trace::first_panic().is_none(), "a thread of a broker panicked");
    }
    trace::line("faults end".to_owned());
    pair.apply(Step::Switch([Switch::Cutover, Switch::Failover][pair.below(2)]));
    pair.check_firings();
    pair.audit();
}

impl Pair {
    fn start(seed: u64, profile: Profile) -> Self {
        let [mut primary, mut standby] = [seed, !seed].map(|seed| Side::new(seed, profile));
        primary.start();
        writes::create_topics(&mut primary.node);
        standby.mirror(&primary);
        standby.start();
        let mut pair = Self {
            primary,
            standby,
            acknowledged: PARTITIONS.into_iter().map(|name| (name, BTreeMap::new())).collect(),
            committed: None,
            writer: writes::Writer::default(),
            random: SeededRandom::new(seed.rotate_left(11)),
        };
        pair.audit();
        pair
    }

    fn below(&self, bound: usize) -> usize {
        below(&self.random, bound)
    }

    fn draw_shutdown(&self) -> Shutdown {
        [Shutdown::Kill, Shutdown::PowerCut, Shutdown::PowerCut][self.below(3)]
    }

    fn draw(&self) -> Step {
        let role = [Role::Primary, Role::Standby, Role::Standby][self.below(3)];
        match self.below(60) {
            0..36 => Step::Write(writes::Write::draw(&self.random)),
            36 | 37 => Step::Drill(drill::Change::ALL[self.below(drill::Change::ALL.len())]),
            38..44 => Step::AdvanceClock([500, 5_000, 60_000][self.below(3)]),
            44..46 => Step::Disconnect,
            46 => Step::Restart(role, Shutdown::Clean),
            47..50 => Step::Restart(role, self.draw_shutdown()),
            50..56 => Step::Crash(role, self.below(25), self.draw_shutdown()),
            56 | 57 => Step::Audit,
            58 => Step::Switch(Switch::Failover),
            _ => Step::Switch([Switch::Cutover, Switch::Failover][self.below(2)]),
        }
    }

    fn side(&mut self, role: Role) -> &mut Side {
        match role {
            Role::Primary => &mut self.primary,
            Role::Standby => &mut self.standby,
        }
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Write(write) => self.write(write),
            Step::AdvanceClock(step_ms) => self.advance_clock(step_ms),
            Step::Disconnect => self.primary.disconnect(),
            Step::Restart(role, shutdown) => self.restart(role, shutdown),
            Step::Crash(role, after, shutdown) => {
                self.side(role).node.inject(Fault::Crash { after, shutdown });
            }
            Step::Audit => self.audit(),
            Step::Switch(switch) => self.switch(switch),
            Step::Drill(change) => self.drill(change),
        }
    }

    fn advance_clock(&mut self, step_ms: i64) {
        self.primary.node.advance_clock(step_ms);
        self.standby.node.advance_clock(step_ms);
    }

    /// The standby is checked as it has recovered, before it can fetch again.
    fn restart(&mut self, role: Role, shutdown: Shutdown) {
        if role == Role::Primary {
            return self.primary.restart(shutdown);
        }
        let served = self.standby.high_watermarks();
        self.heal(Role::Primary);
        self.primary.disconnect();
        self.standby.restart(shutdown);
        self.check_prefix(&served);
        self.primary.connect();
    }

    fn restart_crashed(&mut self) {
        for role in [Role::Primary, Role::Standby] {
            if self.side(role).node.has_crashed() {
                self.restart(role, Shutdown::Kill);
            }
        }
    }

    /// Removes a crash that is still to come.
    fn heal(&mut self, role: Role) {
        if self.side(role).node.has_disk_fault() {
            self.restart(role, self.draw_shutdown());
        }
    }

    fn audit(&mut self) {
        self.heal(Role::Standby);
        self.heal(Role::Primary);
        self.primary.connect();
        self.check_acknowledged();
        self.await_equality();
    }

    fn switch(&mut self, switch: Switch) {
        self.heal(Role::Standby);
        self.heal(Role::Primary);
        let command = match switch {
            Switch::Cutover => {
                self.end_transaction_for_cutover();
                self.primary.connect();
                "stop"
            }
            Switch::Failover => {
                self.primary.disconnect();
                self.committed = None;
                "stop --force"
            }
        };
        let kept = self.standby.high_watermarks();
        self.run_with_crashes(command);
        std::mem::swap(&mut self.primary, &mut self.standby);
        self.writer = self.writer.successor();
        if switch == Switch::Failover {
            self.forget_lost(&kept);
        }
        self.check_acknowledged();
        self.check_commit();
        self.standby.mirror(&self.primary);
        self.standby.restart(self.draw_shutdown());
        for _ in 0..self.below(4) {
            self.write(writes::Write::draw(&self.random));
        }
        self.run_with_crashes("start --truncate");
        trace::cover(if switch == Switch::Cutover { "cutovers" } else { "failovers" });
    }

    /// Repeats a command on the standby until no crash has interrupted it.
    fn run_with_crashes(&mut self, command: &str) {
        for _ in 0..self.below(4) {
            let after = self.below([10, 40, 120][self.below(3)]);
            self.standby.node.inject(Fault::Crash { after, shutdown: self.draw_shutdown() });
            let outcome = self.standby.try_command(command);
            trace::detail(format_args!("{command} with a crash after {after}: {outcome:?}"));
            if self.standby.node.has_crashed() {
                trace::cover("crashes in a command of the mirror");
            } else {
                outcome.unwrap();
            }
            self.standby.restart(self.draw_shutdown());
            self.standby.await_promotions();
        }
        let output = self.standby.try_command(command).unwrap();
        trace::detail(output);
    }
}
