//! Cases in which most topics are tiered to a `file://` store. The ledger and the oracles are
//! unchanged, because clients must notice no difference.

use std::fs;
use std::path::Path;

use highwater_env::SeededRandom;
use tempfile::TempDir;

use crate::disk_image::DiskImage;
use crate::ledger::TopicConfig;
use crate::node::Shutdown;
use crate::operations::Operation;
use crate::support::fake_etcd::FakeEtcd;
use crate::support::simulated_disk::below;
use crate::trace;
use crate::world::World;

/// The topic that stays local.
const LOCAL_TOPIC: &str = "c";

/// Tiers the topics, and adds waits for the tiering threads. Damage is left out, because its runs
/// on a copy of the disk would change the store of the original.
pub fn interleave(seed: u64, operations: Vec<Operation>) -> Vec<Operation> {
    let random = SeededRandom::new(seed.rotate_left(17));
    let tiered = |name, config: TopicConfig| TopicConfig {
        local_retention_bytes: (name != LOCAL_TOPIC).then(|| [0, 1, 1, 700][below(&random, 4)]),
        segment_bytes: 600,
        ..config
    };
    let mut all = Vec::new();
    for operation in operations {
        all.push(match operation {
            Operation::Damage(shutdown, _) => Operation::Restart(shutdown, None),
            other => other.with_topic_config(tiered),
        });
        all.extend((below(&random, 3) == 0).then_some(Operation::AwaitTiering));
    }
    all
}

/// A store's requests sync their files, which costs nothing in memory.
pub fn empty_store() -> TempDir {
    TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap()
}

/// A restored directory needs an empty store.
pub fn clear_store(store: &Path) {
    fs::remove_dir_all(store).and_then(|()| fs::create_dir(store)).unwrap();
}

pub fn wait(world: &World) {
    world.node.await_tiering();
    let is_first_segment = |path: &Path| path.ends_with("a-0/00000000000000000000.log");
    let files = world.node.disk.all_files();
    if files.iter().any(|file| file.ends_with("a-0/highwater-tier.0"))
        && !files.iter().any(|file| is_first_segment(file))
    {
        trace::cover("waits after which a tiered log lacks its first local segment");
    }
}

/// The copy runs for longer than a claim lasts and than any deletion is delayed.
pub fn start_copy(world: &mut World) {
    let mut copy = world.node.twin_on(world.disk_copy.take().unwrap());
    copy.start().expect("a copy serves what it has");
    for _ in 0..2 {
        copy.await_tiering();
        copy.advance_clock(600_000);
    }
    copy.await_tiering();
    copy.shut_down(Shutdown::Kill);
}

pub fn migrate_copy(world: &mut World) {
    let image = DiskImage::export(&world.disk_copy.take().unwrap());
    let etcd = FakeEtcd::start();
    let store = world.node.store.as_ref().unwrap().path().display();
    let store = format!("--set=highwater.store=file://{store}");
    let etcd = format!("--set=highwater.etcd={}", etcd.url());
    let outcome = image.run(&["cluster", "migrate", &store, &etcd], None);
    let refusal = outcome.expect_err("an outdated copy was migrated");
    assert!(refusal.contains("another copy of this log directory"), "{refusal}");
}
