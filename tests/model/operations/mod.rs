//! Everything that clients, operators and the machine can do to the broker. An operation whose
//! topic does not exist, or is in doubt, does nothing.

mod backup;
mod damage;
mod faults;
mod offsets;
mod produce;
mod quotas;
mod repair;
mod rewind;
mod share;
mod topics;
mod transactions;

pub use self::damage::Damage;
pub use self::faults::supervise;
use crate::access::{self, AccessChange};
use crate::client::TopicPartition;
pub use crate::client::data::Acks;
use crate::client::quotas::Quota;
use crate::ledger::{Outcome, TopicChange, TopicConfig};
use crate::node::{Fault, Shutdown};
use crate::oracles;
use crate::world::World;

/// Selects one of the two producers of a kind, groups or log directories.
type Index = usize;

#[derive(Clone, Copy, Debug)]
pub enum Operation {
    /// The number is the partition count.
    CreateTopic(&'static str, usize, TopicConfig),
    DeleteTopic(&'static str),
    RecreateTopic(&'static str, usize, TopicConfig),
    AddPartition(&'static str),
    AlterConfig(&'static str, TopicConfig),
    /// Sets or removes a quota.
    AlterQuota(Quota, Option<u32>),
    /// Makes a coordinator's log roll and get compacted.
    ShrinkCoordinatorSegments(Index),
    Produce(Target, Payload, Acks),
    ProduceIdempotent(Index, Target, Payload),
    /// Resends a batch as if its response had been lost.
    RetryLastBatch(Index, Target),
    ProduceTransactional(Index, Target, Payload),
    /// The indexes select the producer and the group.
    CommitOffsetTransactional(Index, Index, Target),
    EndTransaction(Index, Outcome),
    /// A new instance fences the transactional producer.
    RestartProducer(Index),
    /// The producer with two-phase commit crashes, and a new instance completes its transaction.
    RecoverPrepared(Outcome),
    /// Index 2 resets the start offset of a share group.
    CommitOffset(Index, Target),
    /// The index selects the member of the share group.
    ShareConsume(Index, Target),
    ShareAcknowledge(Index, Target),
    /// Accepts everything, and checks that nothing was skipped. Needs a broker without faults.
    ShareDrain,
    /// Deletes up to this percentage of the log end offset.
    DeleteRecords(Target, i64),
    Move(Target, Index),
    AwaitMoves,
    AwaitTiering,
    /// Takes a snapshot of the running node's disk.
    CopyDisk,
    /// Runs a second node on that snapshot, with the same store.
    StartCopy,
    /// Runs `cluster migrate` on that snapshot, which must be outdated.
    MigrateCopy,
    /// Changes an ACL, a SCRAM user or a delegation token.
    ChangeAccess(AccessChange),
    /// In milliseconds; triggers retention, compaction and checkpoints.
    AdvanceClock(i64),
    /// Sets the wall clock ahead by this many milliseconds for a few seconds.
    StepClock(i64),
    /// The timestamps of further records are this many milliseconds old.
    DateRecordsBack(i64),
    Audit,
    EvictPageCache,
    /// Restarts the broker, optionally with a fault during startup.
    Restart(Shutdown, Option<Fault>),
    Inject(Fault),
    /// Ends injected faults, with a restart if they need one.
    Heal(Shutdown),
    /// Damages the files of the stopped broker.
    Damage(Shutdown, Damage),
    Backup,
    Restore,
    MarkRestorePoint,
    /// Takes a backup, and restores it with `--at`.
    RestoreToPoint,
    /// An operation on a delay topic or a schedule topic.
    Delivery(crate::scheduling::Step),
    /// An operation on the schema registry or on half messages.
    Gateway(crate::gateway::Step),
    /// An operation of a member of a streams group.
    Streams(crate::streams::Step),
    /// Gives the topics of the group and share coordinators their durability.
    ConfigureCoordinators,
    /// Writes the page cache to the disk, as the kernel does at any time.
    WriteBack,
    /// An operation on a job queue with dead letters.
    Job(crate::jobs::Step),
    /// A fault of a cluster, or an operator's action on it.
    Cluster(crate::cluster::Step),
}

impl Operation {
    /// Changes the config that the operation gives to a topic, if any.
    pub fn with_topic_config(
        self,
        adapt: impl Fn(&'static str, TopicConfig) -> TopicConfig,
    ) -> Self {
        match self {
            Self::CreateTopic(name, count, config) => {
                Self::CreateTopic(name, count, adapt(name, config))
            }
            Self::RecreateTopic(name, count, config) => {
                Self::RecreateTopic(name, count, adapt(name, config))
            }
            Self::AlterConfig(name, config) => Self::AlterConfig(name, adapt(name, config)),
            other => other,
        }
    }
}

/// A topic, and a partition index that is taken modulo its partition count.
#[derive(Clone, Copy, Debug)]
pub struct Target(pub &'static str, pub usize);

/// The size of a batch, and the seed for its keys and tombstones.
#[derive(Clone, Copy, Debug)]
pub struct Payload {
    pub records: usize,
    pub seed: u16,
}

pub fn apply(world: &mut World, operation: Operation) {
    // `None`: it did not apply, or failed under a fault.
    let _: Option<()> = try_apply(world, operation);
    world.ledger.apply_retention(world.node.now_ms());
}

/// Ends all faults, and requires that every kind of client makes progress.
pub fn finish(world: &mut World) {
    faults::heal(world, Shutdown::Kill);
    write_everywhere(world);
    faults::restart(world, Shutdown::PowerCut, None);
    write_everywhere(world);
    transactions::recover(world, Outcome::Commit);
    for client in 0..world.ledger.transactional_clients.len() {
        transactions::restart_producer(world, client);
    }
    oracles::audit(world);
    share::drain(world);
}

fn write_everywhere(world: &mut World) {
    for partition in world.ledger.settled_partitions() {
        produce::plain(world, partition, Payload { records: 1, seed: 1 }, Acks::All);
    }
}

#[expect(clippy::too_many_lines, reason = "one arm for each operation")]
fn try_apply(world: &mut World, operation: Operation) -> Option<()> {
    match operation {
        Operation::CreateTopic(name, count, config) => {
            topics::change(world, name, TopicChange::Create(count, config))?;
        }
        Operation::DeleteTopic(name) => topics::change(world, name, TopicChange::Delete)?,
        Operation::RecreateTopic(name, count, config) => {
            topics::change(world, name, TopicChange::Delete);
            topics::change(world, name, TopicChange::Create(count, config))?;
        }
        Operation::AddPartition(name) => topics::add_partition(world, name)?,
        Operation::AlterConfig(name, config) => {
            topics::change(world, name, TopicChange::Configure(config))?;
        }
        Operation::AlterQuota(quota, value) => quotas::change(world, quota, value),
        Operation::ShrinkCoordinatorSegments(which) => {
            topics::shrink_coordinator_segments(world, which);
        }
        Operation::Produce(to, payload, acks) => {
            produce::plain(world, to.resolve(world)?, payload, acks)?;
        }
        Operation::ProduceIdempotent(client, to, payload) => {
            produce::idempotent(world, client, to.resolve(world)?, payload)?;
        }
        Operation::RetryLastBatch(client, to) => {
            produce::send_last_batch(world, client, to.resolve(world)?)?;
        }
        Operation::ProduceTransactional(client, to, payload) => {
            transactions::produce(world, client, to.resolve(world)?, payload)?;
        }
        Operation::CommitOffsetTransactional(client, group, at) => {
            transactions::commit_offset(world, client, group, at.resolve(world)?)?;
        }
        Operation::EndTransaction(client, outcome) => transactions::end(world, client, outcome)?,
        Operation::RestartProducer(client) => transactions::restart_producer(world, client)?,
        Operation::RecoverPrepared(outcome) => transactions::recover(world, outcome)?,
        Operation::CommitOffset(group, at) => offsets::commit(world, group, at.resolve(world)?)?,
        Operation::ShareConsume(member, at) => share::consume(world, member, at.resolve(world)?)?,
        Operation::ShareAcknowledge(member, at) => {
            share::acknowledge(world, member, at.resolve(world)?)?;
        }
        Operation::ShareDrain => share::drain(world),
        Operation::DeleteRecords(at, percent) => {
            topics::delete_records(world, at.resolve(world)?, percent)?;
        }
        Operation::Move(at, to) => topics::move_partition(world, at.resolve(world)?, to)?,
        Operation::AwaitMoves => (!world.may_fail()).then(|| world.node.await_moves())?,
        Operation::AwaitTiering => crate::tiering::wait(world),
        Operation::CopyDisk => world.disk_copy = Some(world.node.disk.restarted()),
        Operation::StartCopy => crate::tiering::start_copy(world),
        Operation::MigrateCopy => crate::tiering::migrate_copy(world),
        Operation::ChangeAccess(change) => access::change(world, change)?,
        Operation::AdvanceClock(step_ms) => world.advance_clock(step_ms),
        Operation::StepClock(step_ms) => crate::clocks::step(world, step_ms),
        Operation::DateRecordsBack(age_ms) => world.record_age_ms = age_ms,
        Operation::Audit => oracles::audit(world),
        Operation::EvictPageCache => world.node.disk.evict(),
        Operation::Restart(shutdown, fault) => faults::restart(world, shutdown, fault),
        Operation::Inject(fault) => faults::inject(world, fault),
        Operation::Heal(shutdown) => faults::heal(world, shutdown),
        Operation::Damage(shutdown, kind) => damage::run(world, shutdown, kind),
        Operation::Delivery(step) => crate::scheduling::apply(world, step)?,
        Operation::Gateway(step) => crate::gateway::apply(world, step)?,
        Operation::Streams(step) => crate::streams::apply(world, step)?,
        Operation::ConfigureCoordinators => crate::mixed_durability::configure_coordinators(world),
        Operation::WriteBack => world.node.disk.write_back_all(),
        Operation::Job(step) => crate::jobs::apply(world, step),
        Operation::Cluster(step) => crate::cluster::apply(world, step)?,
        Operation::MarkRestorePoint => rewind::mark(world)?,
        Operation::RestoreToPoint => rewind::restore(world)?,
        Operation::Backup => backup::back_up(world),
        Operation::Restore => backup::restore(world),
    }
    Some(())
}

impl Target {
    fn resolve(self, world: &World) -> Option<TopicPartition> {
        let count = world.ledger.settled_topic(self.0)?.partitions.len();
        Some(TopicPartition { topic: self.0, index: (self.1 % count) as i32 })
    }
}
