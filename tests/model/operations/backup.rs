//! `highwater backup` while the broker runs, and `highwater restore` to replace its disk.

use super::faults;
use crate::disk_image::DiskImage;
use crate::node::Shutdown;
use crate::trace;
use crate::world::World;

pub fn back_up(world: &mut World) {
    let source = DiskImage::export(&world.node.disk);
    if world.may_fail() {
        return;
    }
    let archive = source.path("/backup.tar.zst").display().to_string();
    source.run(&["backup", &archive, "--level", "1"], Some("--data-dir")).expect("a backup");
    let target = DiskImage::empty();
    target.run(&["restore", &archive], Some("--data-dir")).expect("a restore");
    let mut ledger = world.ledger.clone();
    ledger.end_producers();
    world.backup = Some((target.import(), ledger));
}

/// Restores the last backup, taking one first if there is none.
pub fn restore(world: &mut World) {
    if world.backup.is_none() {
        back_up(world);
    }
    let Some((disk, ledger)) = world.backup.take() else { return };
    trace::cover("restores");
    faults::shut_down(world, Shutdown::Kill);
    world.node.disk = disk;
    world.ledger = ledger;
    world.node.store.iter().for_each(|store| crate::tiering::clear_store(store.path()));
    world.ledger.restarted_since_doubt = true;
    world.ledger.apply_retention(world.node.now_ms());
    faults::start(world);
}
