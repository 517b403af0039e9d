//! Restarts, crashes and failures of the disk.

use crate::ledger::Partition;
use crate::node::{Fault, Shutdown};
use crate::world::World;
use crate::{mixed_durability, oracles, trace};

/// Restarts a broker that has crashed or exited, as a supervisor does.
pub fn supervise(world: &mut World) {
    loop {
        if world.node.has_crashed() {
            restart(world, Shutdown::Kill, None);
        } else if world.node.wants_to_exit() {
            assert!(world.node.injected.io_error, "the broker exits without a fault");
            trace::cover("exits after an I/O error");
            restart(world, Shutdown::Clean, None);
        } else {
            return;
        }
    }
}

pub fn inject(world: &mut World, fault: Fault) {
    if matches!(fault, Fault::IoError { .. }) {
        world.ledger.all_partitions().for_each(Partition::forget_unsynced);
    }
    world.node.inject(fault);
}

pub fn heal(world: &mut World, shutdown: Shutdown) {
    if world.node.injected.io_error || has_held_batches(world) {
        restart(world, shutdown, None);
    } else {
        world.node.end_exhaustion();
        // A coordinator waits a second before it loads a failed shard again, and a request may wait
        // for that.
        world.advance_clock(1_000);
    }
}

/// Only a startup restores the journaled batches for which an earlier one had no space.
fn has_held_batches(world: &World) -> bool {
    let files = world.node.disk.all_files();
    files.iter().any(|path| path.to_string_lossy().contains("/highwater-journal.held."))
}

pub fn restart(world: &mut World, shutdown: Shutdown, fault: Option<Fault>) {
    shut_down(world, shutdown);
    if let Some(fault) = fault {
        if matches!(fault, Fault::IoError { .. }) {
            // Linux drops the pages that a failed sync of recovery could not write.
            mixed_durability::forget_unsynced(world);
        }
        inject(world, fault);
    }
    start(world);
}

/// Returns how the process actually ended.
pub fn shut_down(world: &mut World, shutdown: Shutdown) -> Shutdown {
    let had_io_error = world.node.injected.io_error;
    let shutdown = world.node.shut_down(shutdown);
    if shutdown == Shutdown::PowerCut || had_io_error {
        mixed_durability::forget_unsynced(world);
    } else if shutdown.is_clean() {
        world.ledger.all_partitions().for_each(|log| log.synced_end = log.end_min());
    }
    if shutdown == Shutdown::PowerCut {
        world.ledger.all_partitions().for_each(Partition::forget_unsynced);
    }
    world.ledger.restarted_since_doubt = true;
    shutdown
}

/// Only some startups are followed by a full audit, because an audit opens all logs and would hide
/// bugs that affect unopened ones.
pub fn start(world: &mut World) {
    mixed_durability::allow_lowered_commits(world);
    trace::cover("starts");
    if let Err(error) = world.node.start() {
        assert!(world.node.is_impaired(), "startup failed without a fault: {error}");
        trace::detail(format_args!("startup failed: {error}"));
        return restart(world, Shutdown::Kill, None);
    }
    if world.below(2) == 0 {
        oracles::audit(world);
    } else {
        oracles::check_topics(world);
    }
}
