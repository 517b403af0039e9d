//! Cases with three to five real brokers of one cluster. The ledger and the oracles are unchanged,
//! because clients must notice no difference.
//!
//! - `process` runs a broker, and `brokers` has all of them.
//! - `restarts` gives them the restarts and disk faults of the operations.
//! - `links` leads their requests to etcd, the store and each other through the `gates`, where the
//!   seed delays, loses, refuses and reorders them.
//! - `writers` produce beside the operations.
//! - `races` pause a broker at one of its `calls` with `traps`, while `audit` checks the store.
//! - `mistakes` shows that the cases can fail.

mod audit;
mod brokers;
mod calls;
mod gates;
mod links;
pub mod mistakes;
mod process;
pub mod races;
mod restarts;
mod traps;
mod writers;

use std::time::Duration;

use highwater_broker::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use highwater_env::SeededRandom;

pub use self::brokers::{Brokers, Recipient};
use self::calls::Object;
use self::gates::{Refusal, Scope, Service, Trouble};
use self::process::Ending;
pub use self::restarts::Cluster;
use crate::client::{TopicPartition, admin};
use crate::node::Shutdown;
use crate::operations::Operation;
use crate::support::simulated_disk::{SimulatedDisk, below};
use crate::world::World;
use crate::{access, gateway, scheduling, streams, trace};

/// A request may wait out several faults, and the clock of a busy network runs at real speed.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(120);

/// Selects one of the running brokers, of which the controller is the first.
type Rank = usize;

#[derive(Clone, Copy, Debug)]
pub enum Step {
    StartWriters(u64),
    CheckWriters,
    /// `None` stands for all. The number is its duration in milliseconds.
    Trouble(Option<Rank>, Option<Service>, Trouble, i64),
    End(Rank, Ending),
    /// Starts a broker that is absent, on an empty disk.
    Start,
    /// A lease ends although its broker has renewed it.
    ExpireLease(Rank),
    /// Gives one of all partitions another preferred leader.
    Reassign,
    /// The same for a shard of a coordinator.
    MoveShard,
    /// Lets this many milliseconds of the network pass.
    Wait(i64),
    /// Starts the absent brokers, and ends all trouble.
    Settle,
    /// An operator starts a further broker with a wrong setting, which must be refused.
    StartMisconfigured(&'static str, &'static str),
    Race(races::Race),
}

/// Adds deliveries, the gateway, or credentials and a streams group, and then the faults of a
/// cluster. Leaves out what needs lasting log directories.
pub fn interleave(seed: u64, operations: Vec<Operation>) -> Vec<Operation> {
    let operations = match seed % 3 {
        0 => scheduling::interleave(seed, operations),
        1 => gateway::interleave(seed, operations),
        _ => streams::interleave(seed, access::interleave(seed, operations)),
    };
    let random = SeededRandom::new(seed.rotate_left(41));
    let mut all = vec![Operation::Cluster(Step::StartWriters(seed))];
    let mut settle_at = None;
    let mut has_disk_fault = false;
    for operation in operations {
        all.extend(adapt(operation, &mut has_disk_fault, &random));
        // The first operations create the topics.
        if all.len() > 5 && below(&random, if settle_at.is_some() { 3 } else { 6 }) == 0 {
            all.extend(draw_fault(&random).into_iter().map(Operation::Cluster));
            settle_at = settle_at.or(Some(all.len() + 2 + below(&random, 14)));
        }
        if settle_at.take_if(|at| *at <= all.len()).is_some() {
            all.push(Operation::Cluster(Step::Settle));
        }
    }
    all.extend([
        Operation::Restart(Shutdown::PowerCut, None),
        Operation::Cluster(Step::CheckWriters),
    ]);
    all
}

/// Keeps one in three of the restarts and disk faults, which take long in a cluster.
fn adapt(
    operation: Operation,
    has_disk_fault: &mut bool,
    random: &SeededRandom,
) -> Option<Operation> {
    let is_kept = below(random, 3) == 0;
    match operation {
        Operation::Move(..) | Operation::Delivery(scheduling::Step::Move(_)) => {
            Some(Operation::Cluster(Step::Reassign))
        }
        Operation::AwaitMoves | Operation::Backup | Operation::Restore => None,
        Operation::MarkRestorePoint | Operation::RestoreToPoint => None,
        Operation::Inject(_) => {
            *has_disk_fault |= is_kept;
            is_kept.then_some(operation)
        }
        // A fault of the cache may end the incarnation at any time. Only a new one is free of it.
        Operation::Heal(shutdown) => {
            std::mem::take(has_disk_fault).then_some(Operation::Restart(shutdown, None))
        }
        Operation::Restart(shutdown, _) | Operation::Damage(shutdown, _) => {
            is_kept.then_some(Operation::Restart(shutdown, None))
        }
        other => Some(other),
    }
}

fn draw_fault(random: &SeededRandom) -> Vec<Step> {
    use Service::{Etcd, Peers, Store};
    let draw = |bound| below(random, bound);
    let rank = draw(5).saturating_sub(1);
    let duration_ms = [1_000, 4_000, 9_000, 15_000, 40_000][draw(5)];
    let refusal = Refusal::OF_OUTAGES[draw(Refusal::OF_OUTAGES.len())];
    let cut = [Trouble::HoldRequests, Trouble::HoldResponses][draw(2)];
    let service = [None, Some(Etcd), Some(Etcd), Some(Store), Some(Store), Some(Peers)][draw(6)];
    let sender = (draw(4) > 0).then_some(rank);
    let trouble = |sender, service, trouble| Step::Trouble(sender, service, trouble, duration_ms);
    let end = Step::End(rank, [Ending::Kill, Ending::Kill, Ending::Stop][draw(3)]);
    let wait = Step::Wait(duration_ms / 2);
    let object =
        [Object::OfWal, Object::Adopted, Object::Summary, Object::MetadataEntry, Object::Segment]
            [draw(5)];
    let refusal_of_read = [refusal, Refusal::NotFound][draw(2)];
    match draw(29) {
        0..3 => vec![Step::Trouble(None, service, Trouble::Storm, 40_000)],
        3 | 4 => vec![Step::Trouble(None, None, Trouble::Storm, 40_000), end, wait],
        5..7 => vec![trouble(sender, service, cut)],
        7 => vec![trouble(Some(rank), service, cut), Step::ExpireLease(rank)],
        // A deposed leader that still reaches the store.
        8 | 9 => vec![trouble(Some(rank), Some(Etcd), cut), Step::ExpireLease(rank), wait],
        10 | 11 => {
            vec![trouble(Some(rank), service, Trouble::HoldRequests), Step::Wait(3_000), end]
        }
        // An adopter that is slow.
        12 | 13 => vec![end, trouble(Some(1 + draw(3)), Some(Store), cut), wait],
        14 => vec![trouble(sender, service, Trouble::Refuse(refusal))],
        15..18 => vec![
            trouble(None, Some(Store), Trouble::RefuseReads(object, refusal_of_read)),
            end,
            wait,
        ],
        18 => vec![trouble(Some(rank), None, Trouble::Freeze), wait],
        19 => vec![end],
        20 => vec![end, Step::Start],
        21 => vec![Step::ExpireLease(rank), Step::Start],
        22 => vec![Step::Reassign, Step::Reassign],
        23 => vec![Step::Reassign, Step::Reassign, Step::Reassign],
        24 => vec![Step::Reassign, Step::Wait([20, 100, 500][draw(3)]), end],
        25 | 26 => vec![Step::MoveShard, Step::MoveShard],
        27 => vec![Step::MoveShard, Step::Wait([20, 100, 500][draw(3)]), end],
        _ => vec![
            [
                Step::StartMisconfigured("highwater.store", "s3://bucket/other"),
                Step::StartMisconfigured("highwater.etcd.prefix", "/other"),
                Step::StartMisconfigured("node.id", "1"),
            ][draw(3)],
        ],
    }
}

pub fn apply(world: &mut World, step: Step) -> Option<()> {
    let brokers = world.node.brokers();
    match step {
        Step::StartWriters(seed) => writers::start(world, seed),
        Step::CheckWriters => writers::stop_and_check(world),
        Step::Trouble(rank, service, trouble, duration_ms) => {
            let sender = match rank {
                Some(rank) => Some(brokers.processes[&ranked(brokers, rank)?].id),
                None => None,
            };
            brokers.disturb();
            brokers.outside.gates.trouble(Scope { sender, service }, trouble, duration_ms);
        }
        Step::End(rank, ending) => brokers.end(ranked(brokers, rank)?, ending),
        Step::Start => brokers.start(*brokers.absent().first()?, SimulatedDisk::new()),
        Step::ExpireLease(rank) => {
            brokers.disturb();
            brokers.outside.etcd.expire_lease_of(ranked(brokers, rank)?);
        }
        Step::Reassign => reassign(world)?,
        Step::MoveShard => move_shard(world)?,
        Step::Wait(duration_ms) => {
            brokers
                .is_disturbed()
                .then(|| brokers.outside.gates.wait(duration_ms, HANG_TIMEOUT))?;
        }
        Step::Settle => settle(world)?,
        Step::StartMisconfigured(key, value) => start_misconfigured(world, key, value)?,
        Step::Race(race) => races::run(world, race)?,
    }
    Some(())
}

fn ranked(brokers: &Brokers, rank: Rank) -> Option<i32> {
    let controller = brokers.choose(Recipient::Controller)?.broker.settings.node_id.get();
    let mut ids = Vec::from_iter(brokers.processes.keys().copied());
    ids.sort_by_key(|id| *id != controller);
    Some(ids[rank % ids.len()])
}

fn reassign(world: &mut World) -> Option<()> {
    let partitions =
        Vec::from_iter(world.ledger.settled_partitions().into_iter().chain(writers::PARTITIONS));
    reassign_one_of(world, &partitions)
}

fn move_shard(world: &mut World) -> Option<()> {
    let image = world.node.brokers().choose(Recipient::Any)?.broker.metadata.image();
    let topics = [CONSUMER_OFFSETS, TRANSACTION_STATE, "__share_group_state"].into_iter();
    let topics = topics.filter(|topic| image.topic(topic).is_some());
    let shards = topics.flat_map(|topic| [0, 1].map(|index| TopicPartition { topic, index }));
    reassign_one_of(world, &Vec::from_iter(shards))?;
    trace::cover("moved shards");
    Some(())
}

fn reassign_one_of(world: &mut World, partitions: &[TopicPartition]) -> Option<()> {
    let at = world.pick(partitions)?;
    let count = world.node.brokers().count;
    let leader = 1 + world.below(count as usize) as i32;
    world.node.brokers().disturb();
    trace::detail(format_args!("{at:?} is assigned to broker {leader}"));
    world.request(("AlterPartitionReassignments", at), |world| {
        admin::reassign(&mut world.node, at, &[leader])
    })
}

/// With a faulty disk, that takes a restart.
fn settle(world: &mut World) -> Option<()> {
    (!world.node.has_disk_fault()).then_some(())?;
    let brokers = world.node.brokers();
    brokers.absent().into_iter().for_each(|id| brokers.start(id, SimulatedDisk::new()));
    brokers.settle();
    world.node.close_connections();
    world.ledger.restarted_since_doubt = true;
    Some(())
}

fn start_misconfigured(world: &mut World, key: &str, value: &str) -> Option<()> {
    settle(world)?;
    let brokers = world.node.brokers();
    brokers.disturb();
    let process = brokers.start_process(brokers.count + 1, SimulatedDisk::new(), &[(key, value)]);
    brokers.wait_until("the broker is refused", |brokers| {
        assert!(process.status.serving().is_none() || brokers.has_had_departure(), "it has joined");
        process.status.refusal.lock().is_some() || brokers.has_had_departure()
    });
    brokers.retire(process, Ending::Kill);
    assert_eq!(brokers.outside.store.keys("bucket/other"), [""; 0], "it has changed its store");
    trace::cover("misconfigured brokers");
    settle(world)
}
