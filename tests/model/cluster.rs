//! Cases in which the broker leads a cluster. Every restart is on an empty disk, and after a crash
//! the old leader keeps running until its successor has taken over. The ledger and the oracles are
//! unchanged, because clients must notice no difference.

use highwater::env::SeededRandom;

use crate::node::Shutdown;
use crate::operations::Operation;
use crate::support::fake_etcd::FakeEtcd;
use crate::support::simulated_disk::below;
use crate::{access, gateway, scheduling, streams};

/// Adds deliveries, the gateway, or credentials and a streams group. Leaves out what needs lasting
/// log directories.
pub fn interleave(seed: u64, operations: Vec<Operation>) -> Vec<Operation> {
    let operations = match seed / 4 % 3 {
        0 => scheduling::interleave(seed, operations),
        1 => gateway::interleave(seed, operations),
        _ => streams::interleave(seed, access::interleave(seed, operations)),
    };
    let adapt = |operation| match operation {
        Operation::Move(..) | Operation::Delivery(scheduling::Step::Move(_)) => None,
        Operation::AwaitMoves | Operation::Backup | Operation::Restore => None,
        Operation::MarkRestorePoint | Operation::RestoreToPoint => None,
        // A fault of the cache may end the incarnation at any time. Only a new one is free of it.
        Operation::Restart(shutdown, _)
        | Operation::Damage(shutdown, _)
        | Operation::Heal(shutdown) => Some(Operation::Restart(shutdown, None)),
        other => Some(other),
    };
    let last = Operation::Restart(Shutdown::PowerCut, None);
    operations.into_iter().filter_map(adapt).chain([last]).collect()
}

/// Leases end only when the test says so.
pub fn settings(seed: u64, etcd: &FakeEtcd) -> Vec<(&'static str, String)> {
    let replay_bytes =
        ["4096", "4096", "512MiB"][below(&SeededRandom::new(seed.rotate_left(9)), 3)];
    vec![
        ("highwater.etcd", etcd.url()),
        ("highwater.etcd.lease.ms", "600000".to_owned()),
        ("highwater.wal.interval.ms", "1".to_owned()),
        ("highwater.wal.replay.bytes", replay_bytes.to_owned()),
        ("log.dirs", "/cache".to_owned()),
    ]
}
