//! `highwater backup` while the broker runs, and `highwater restore` to replace its disk.

use std::collections::BTreeSet;

use super::faults;
use crate::disk_image::DiskImage;
use crate::ledger::Ledger;
use crate::node::Shutdown;
use crate::support::simulated_disk::SimulatedDisk;
use crate::trace;
use crate::world::World;

pub fn back_up(world: &mut World) {
    let Some(restored) = copy_disk(world, &[]) else { return };
    world.backup = Some((restored.expect("a restore"), world.ledger.clone()));
}

/// Restores the last backup, taking one first if there is none.
pub fn restore(world: &mut World) {
    if world.backup.is_none() {
        back_up(world);
    }
    let Some((disk, ledger)) = world.backup.take() else { return };
    trace::cover("restores");
    replace_disk(world, disk, ledger);
}

/// Takes a backup, unless there is a fault, and restores it to a new disk with `flags`.
pub fn copy_disk(world: &World, flags: &[&str]) -> Option<Result<SimulatedDisk, String>> {
    let disk = world.node.disk.copy();
    let source = DiskImage::export(&disk);
    if world.may_fail() || is_inside_a_move(&disk) {
        return None;
    }
    let archive = source.path("/backup.tar.zst").display().to_string();
    source.run(&["backup", &archive, "--level", "1"], Some("--data-dir")).expect("a backup");
    let target = DiskImage::empty();
    let restored = target.run(&[&["restore", &archive], flags].concat(), Some("--data-dir"));
    Some(restored.map(|_| target.import()))
}

/// A backup waits for the second rename of a move, which never comes on a copy of the disk.
fn is_inside_a_move(disk: &SimulatedDisk) -> bool {
    let files = disk.all_files();
    let directories = files.iter().filter_map(|file| file.parent()?.file_name()?.to_str());
    let directories: BTreeSet<&str> = directories.collect();
    let futures = directories.iter().filter_map(|name| name.strip_suffix("-future"));
    futures.filter_map(|name| name.rsplit_once('.')).any(|(log, _)| !directories.contains(log))
}

pub fn replace_disk(world: &mut World, disk: SimulatedDisk, ledger: Ledger) {
    faults::shut_down(world, Shutdown::Kill);
    world.node.disk = disk;
    world.node.store.iter().for_each(|store| crate::tiering::clear_store(store.path()));
    world.restore_point = None;
    let discarded = std::mem::replace(&mut world.ledger, ledger);
    world.ledger.gateway.keep_ids_of(&discarded.gateway);
    world.ledger.idempotent_ids.extend(discarded.idempotent_ids);
    world.ledger.end_producers();
    world.ledger.restarted_since_doubt = true;
    world.ledger.apply_retention(world.node.now_ms());
    faults::start(world);
}
