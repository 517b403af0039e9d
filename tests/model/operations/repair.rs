//! `highwater check` and `highwater repair` on a damaged disk. A dry run changes nothing. After a
//! repair, even one interrupted by a power cut, the broker serves everything except what the chosen
//! strategy discards, returns no errors and reuses no offset.

use std::path::PathBuf;
use std::sync::Arc;

use highwater_cli::CommandLine;
use highwater_env::FileSystem;

use super::damage::Victim;
use super::{faults, write_everywhere};
use crate::node::{LOG_DIRS, Shutdown};
use crate::support::simulated_disk::SimulatedDisk;
use crate::world::World;
use crate::{oracles, trace};

/// The broker is stopped before and after.
pub fn run(world: &mut World, victim: Victim) {
    let before = contents(&world.node.disk);
    command(&world.node.disk, &[]).expect("a dry run of repair");
    assert!(contents(&world.node.disk) == before, "a dry run of repair changed the disk");

    let choice = choose(world, victim);
    let flags: Vec<&str> = choice.split(' ').chain(["--leave-undecided", "--execute"]).collect();
    world.node.disk.cut_power_at(world.below(60));
    command(&world.node.disk, &flags).expect("a repair");
    let was_interrupted = world.node.has_crashed();
    // The command must have synced what it did.
    world.node.disk = match world.node.disk.after_power_cut(world.below(1 << 30) as u64) {
        Some(interrupted) => interrupted,
        None => world.node.disk.crashed(world.below(1 << 30) as u64),
    };
    if was_interrupted {
        trace::cover("interrupted repairs");
        command(&world.node.disk, &flags).expect("a repeated repair");
    }

    trace::cover("repairs");
    check(world).expect("a check after a repair");
    world.unreported_damage = None;
    crate::mixed_durability::allow_lowered_commits(world);
    world.node.start().expect("a start after a repair");
    // The ledger cannot determine what remains of an internal log without one of its batches.
    if !matches!(victim, Victim::InternalLog) {
        oracles::audit(world);
        write_everywhere(world);
        faults::restart(world, Shutdown::PowerCut, None);
        oracles::audit(world);
    }
    faults::shut_down(world, Shutdown::Kill);
}

/// Runs `highwater check`; `Err` corresponds to exit code 1. Its verdict depends on whether the
/// machine has rebooted, which only the simulated disk knows.
pub fn check(world: &World) -> Result<(), String> {
    let authorizer = format!("authorizer.class.name={}", crate::access::AUTHORIZER);
    run_on(&world.node.disk.copy(), "check", &["--set", &authorizer])
}

/// Picks the repair flags and records in the ledger which offsets they discard.
fn choose(world: &mut World, victim: Victim) -> String {
    let truncates = world.below(3) == 0;
    let (Victim::Log(at) | Victim::Directory(at)) = victim else {
        return "--drop-damaged --recreate".to_owned();
    };
    let partition = world.ledger.partition(at);
    // A repair may skip offsets to be sure that it reuses none.
    partition.end_max = None;
    if matches!(victim, Victim::Directory(_)) {
        let safe_offset = partition.end_min() + 1_000;
        partition.damaged = 0..safe_offset;
        format!("--recreate --partition {at:?} --next-offset {safe_offset}")
    } else if truncates {
        partition.damaged.end = partition.damaged.end.max(partition.end_min());
        "--truncate --recreate".to_owned()
    } else {
        "--drop-damaged --recreate".to_owned()
    }
}

fn command(disk: &SimulatedDisk, flags: &[&str]) -> Result<(), String> {
    run_on(disk, "repair", flags)
}

fn run_on(disk: &SimulatedDisk, name: &str, flags: &[&str]) -> Result<(), String> {
    let line = [&["highwater", name][..], &LOG_DIRS, flags].concat();
    let command = CommandLine::try_parse_from(&line).unwrap().command.unwrap();
    let mut output = Vec::new();
    let outcome = command.run_on_disk(Arc::new(disk.clone()), &mut output);
    let output = String::from_utf8(output).unwrap();
    trace::detail(format_args!("highwater {name} {flags:?}: {outcome:?}\n{}", output.trim_end()));
    outcome.map_err(|error| error.to_string())
}

fn contents(disk: &SimulatedDisk) -> Vec<(PathBuf, Option<Vec<u8>>)> {
    disk.all_files().into_iter().map(|path| (path.clone(), disk.read(&path).unwrap())).collect()
}
