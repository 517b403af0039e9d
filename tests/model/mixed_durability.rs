//! Cases in which each topic and each coordinator draws its `highwater.durability`. A power cut may
//! take from a log without `fsync` whatever it has received since the last clean shutdown. Nothing
//! else may go wrong, so all other checks apply as before.

use highwater_env::SeededRandom;

use crate::client::{admin, coordinators};
use crate::generator::TOPICS;
use crate::ledger::{Partition, ShareLedger, TopicConfig};
use crate::node::Shutdown;
use crate::operations::{Operation, Target};
use crate::support::simulated_disk::below;
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    Fsync,
    Interval,
    Os,
}

impl Durability {
    pub fn name(self) -> &'static str {
        match self {
            Self::Fsync => "fsync",
            Self::Interval => "interval",
            Self::Os => "os",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Modes {
    /// The broker's default, which `__transaction_state` inherits.
    pub transactions: Durability,
    /// Of `__consumer_offsets` and `__share_group_state`.
    pub groups: Durability,
    /// In the order of [`TOPICS`].
    pub topics: [Durability; 3],
}

impl Modes {
    pub const FSYNC: Self = Self {
        transactions: Durability::Fsync,
        groups: Durability::Fsync,
        topics: [Durability::Fsync; 3],
    };

    /// The first topic, which every seed uses, differs from the transaction coordinator.
    pub fn draw(seed: u64) -> Self {
        use Durability::{Fsync, Interval, Os};
        let random = SeededRandom::new(seed.rotate_left(51));
        let draw = || [Fsync, Fsync, Interval, Os][below(&random, 4)];
        let transactions = draw();
        let first = if transactions == Fsync { [Interval, Os][below(&random, 2)] } else { Fsync };
        Self { transactions, groups: draw(), topics: [first, draw(), draw()] }
    }

    fn of_topic(self, name: &str) -> Durability {
        self.topics[TOPICS.iter().position(|topic| *topic == name).unwrap()]
    }

    /// The outcome of a transaction is promised in a log only if that or the coordinator is synced.
    fn keeps_outcome_in(self, log: Durability) -> bool {
        log == Durability::Fsync || self.transactions == Durability::Fsync
    }
}

/// Gives the topics their modes, and adds write-backs and power cuts. Damage is left out, because
/// its oracles take every stored batch for synced.
pub fn interleave(seed: u64, modes: Modes, operations: Vec<Operation>) -> Vec<Operation> {
    let random = SeededRandom::new(seed.rotate_left(29));
    let with_mode = |name, config: TopicConfig| TopicConfig {
        durability: Some(modes.of_topic(name)),
        ..config
    };
    let mut all = vec![Operation::ConfigureCoordinators];
    for operation in operations {
        all.push(match operation {
            Operation::Damage(shutdown, _) => Operation::Restart(shutdown, None),
            Operation::MarkRestorePoint | Operation::RestoreToPoint => Operation::WriteBack,
            Operation::ProduceTransactional(_, Target(name, _), _)
                if !modes.keeps_outcome_in(modes.of_topic(name)) =>
            {
                continue;
            }
            Operation::CommitOffsetTransactional(..) if !modes.keeps_outcome_in(modes.groups) => {
                continue;
            }
            other => other.with_topic_config(with_mode),
        });
        match below(&random, 12) {
            0 => all.push(Operation::Restart(Shutdown::PowerCut, None)),
            1 | 2 => all.push(Operation::WriteBack),
            _ => {}
        }
    }
    all
}

/// The simulated disk has no boot id, so the broker takes any crash for a power cut.
pub fn allow_lowered_commits(world: &mut World) {
    let modes = world.node.profile.modes;
    for (name, topic) in &mut world.ledger.topics {
        if modes.of_topic(name) != Durability::Fsync {
            topic.partitions.iter_mut().for_each(Partition::allow_lowered_commits);
        }
    }
}

pub fn configure_coordinators(world: &mut World) {
    world.request("FindCoordinator", |world| coordinators::create_group_topics(&mut world.node));
    let configs =
        admin::configs(&[("highwater.durability", world.node.profile.modes.groups.name())]);
    for topic in ["__consumer_offsets", "__share_group_state"] {
        admin::alter_configs(&mut world.node, topic, &configs).unwrap();
    }
}

/// Called when the page cache was lost. The producers crash too, as their sequences may have gaps.
pub fn forget_unsynced(world: &mut World) {
    let modes = world.node.profile.modes;
    if modes == Modes::FSYNC {
        return;
    }
    let ledger = &mut world.ledger;
    ledger.end_producers();
    if modes.transactions != Durability::Fsync {
        ledger.forget_producers();
    }
    for (name, topic) in &mut ledger.topics {
        if modes.of_topic(name) != Durability::Fsync {
            topic.partitions.iter_mut().for_each(Partition::forget_since_shutdown);
        }
    }
    if modes.groups != Durability::Fsync {
        for partition in ledger.all_partitions() {
            partition.share = ShareLedger::default();
            let commits = partition.commits.iter_mut().chain(&mut partition.earlier_commits);
            commits.flatten().for_each(|commit| commit.is_acknowledged = false);
        }
    }
}
