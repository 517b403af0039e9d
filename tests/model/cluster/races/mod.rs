//! Interleavings that are too rare for random faults. Each race pauses a broker at one step of the
//! protocol, lets something else happen, and lets it continue. The writers, the audit and the
//! assertions of the brokers judge the result.

mod commands;
mod handover;
mod markers;
mod outages;
mod stage;
mod sweeps;
mod writing;

use std::fmt;

use self::stage::Stage;
use super::Step;
use crate::node::Shutdown;
use crate::operations::Operation;
use crate::trace;
use crate::world::World;

/// Summaries and compactions follow each other quickly, and what they replace is deleted at once.
pub const SETTINGS: [(&str, &str); 4] = [
    ("highwater.wal.store", ""),
    ("log.cleaner.backoff.ms", "0"),
    ("highwater.wal.replay.bytes", "4096"),
    ("log.segment.delete.delay.ms", "0"),
];

const PER_SEED: usize = 3;

/// A script returns `None` if the brokers have not reached the state that it needs.
#[derive(Clone, Copy)]
pub struct Race {
    name: &'static str,
    script: fn(&mut Stage<'_>) -> Option<()>,
}

macro_rules! races {
    ($($module:ident::$script:ident,)*) => {
        &[$(Race { name: stringify!($script), script: $module::$script },)*]
    };
}

const ALL: &[Race] = races! {
    writing::slow_summaries,
    handover::slow_release,
    sweeps::late_registration,
    writing::overtaken_object,
    handover::two_adopters,
    commands::lost_etcd,
    markers::marker_on_a_replaced_link,
    writing::summary_of_a_fenced_broker,
    handover::restart_before_fencing,
    outages::unreadable_metadata,
    sweeps::sweep_of_a_released_log,
    handover::retry_of_a_backfill,
    commands::export_during_a_summary,
    markers::marker_of_a_dead_coordinator,
    sweeps::sweep_during_compaction,
    outages::unanswered_deletions,
    commands::check_during_a_handover,
    sweeps::sweep_of_an_unknown_topic,
    outages::expired_credentials,
    commands::newcomer_without_the_marker,
    sweeps::registration_during_a_sweep,
    outages::unreadable_delay_topic,
    markers::marker_for_an_earlier_leader_epoch,
    handover::release_during_compaction,
    sweeps::sweep_during_an_adoption,
    outages::failover_behind_the_lock,
    outages::move_behind_uploads,
    commands::export_through_an_outage,
    outages::failover_behind_a_stalled_log,
    handover::late_adopter,
    handover::slow_reference,
    handover::return_before_a_summary,
    handover::crash_during_a_planned_stop,
    sweeps::merges_of_two_leaders,
    commands::export_of_running_brokers,
    writing::stalled_wal_store,
    markers::marker_of_a_former_coordinator,
    writing::adopter_without_the_wal_store,
    outages::return_behind_uploads,
    outages::retried_failover_behind_uploads,
};

impl Race {
    pub fn named(name: &str) -> Self {
        *ALL.iter().find(|race| race.name == name).unwrap_or_else(|| panic!("no race {name}"))
    }

    /// Consecutive turns have all races between them.
    pub fn of_turn(turn: u64) -> Vec<Self> {
        let first = turn as usize * PER_SEED % ALL.len();
        ALL.iter().copied().cycle().skip(first).take(PER_SEED).collect()
    }
}

impl fmt::Debug for Race {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

pub fn operations(seed: u64, races: &[Race]) -> Vec<Operation> {
    let mut all = vec![Operation::Cluster(Step::StartWriters(seed))];
    all.extend(races.iter().map(|race| Operation::Cluster(Step::Race(*race))));
    all.push(Operation::Restart(Shutdown::PowerCut, None));
    all.push(Operation::Cluster(Step::CheckWriters));
    all
}

pub fn run(world: &mut World, race: Race) -> Option<()> {
    super::settle(world)?;
    let mut stage = Stage::new(world);
    match (race.script)(&mut stage) {
        Some(()) => trace::cover(race.name),
        None => trace::cover("races that did not come about"),
    }
    stage.finish();
    Some(())
}
