//! Turns a seed into operations. It does not inspect the broker: operations name topics and
//! partitions by small numbers that they resolve when they run.
//!
//! Each seed switches some kinds of operation off and makes others frequent (swarm testing), which
//! reaches states that a uniform mix would keep disturbing. Odd seeds also aim faults at single
//! operations, so that they strike in the middle of every kind.

use highwater_env::{Random, SeededRandom};

use crate::client::quotas::QUOTAS;
use crate::ledger::{CleanupPolicy, Outcome, TopicConfig};
use crate::node::{Fault, Shutdown};
use crate::operations::{Acks, Damage, Operation, Payload, Target};
use crate::support::simulated_disk::{DiskOp, below};

/// Few, so that names are reused.
pub const TOPICS: [&str; 3] = ["a", "b", "c"];

const AIMED_FAULT_ONE_IN: usize = 6;

type Draw = fn(&Dice) -> Operation;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Choices {
    /// Only those from which the regression seeds draw.
    Pinned,
    All,
}

/// Relative frequency, and how to draw the operation. Any change here gives the regression seeds
/// other operations.
const PINNED_CHOICES: &[(usize, Draw)] = &[
    (3, |d| Operation::CreateTopic(d.topic(), 1 + d.below(2), d.config())),
    (1, |d| Operation::DeleteTopic(d.topic())),
    (3, |d| Operation::RecreateTopic(d.topic(), 1 + d.below(2), d.config())),
    (1, |d| Operation::AddPartition(d.topic())),
    (2, |d| Operation::AlterConfig(d.topic(), d.config())),
    // High enough never to throttle.
    (3, |d| Operation::AlterQuota(d.pick(&QUOTAS), d.pick(&[None, Some(1 << 29), Some(1 << 30)]))),
    (2, |d| Operation::ShrinkCoordinatorSegments(d.below(2))),
    (16, |d| Operation::Produce(d.target(), d.payload(), d.pick(&[Acks::All, Acks::Leader]))),
    (12, |d| Operation::ProduceIdempotent(d.below(2), d.target(), d.payload())),
    (4, |d| Operation::RetryLastBatch(d.below(2), d.target())),
    (14, |d| Operation::ProduceTransactional(d.below(2), d.target(), d.payload())),
    (3, |d| Operation::CommitOffsetTransactional(d.below(2), d.below(2), d.target())),
    (7, |d| Operation::EndTransaction(d.below(2), d.pick(&[Outcome::Commit, Outcome::Abort]))),
    (1, |d| Operation::RestartProducer(d.below(2))),
    (4, |d| Operation::CommitOffset(d.below(3), d.target())),
    (10, |d| Operation::ShareConsume(d.below(2), d.target())),
    (3, |d| Operation::ShareAcknowledge(d.below(2), d.target())),
    (4, |d| Operation::DeleteRecords(d.target(), d.pick(&[30, 70, 100]))),
    (2, |d| Operation::Move(d.target(), d.below(2))),
    (1, |_| Operation::AwaitMoves),
    (8, |d| Operation::AdvanceClock(d.pick(&[1_000, 16_000, 16_000, 61_000, 301_000, 1_000_000]))),
    (3, |_| Operation::Audit),
    (1, |_| Operation::EvictPageCache),
    (5, |d| Operation::Restart(d.shutdown(), (d.below(4) == 0).then(|| d.fault(40)))),
    (6, |d| Operation::Inject(d.fault(12))),
    (2, |d| Operation::Damage(d.shutdown(), d.pick(Damage::OF_OTHER_FILES))),
    (1, |d| if d.below(2) == 0 { Operation::Backup } else { Operation::Restore }),
];

const FURTHER_CHOICES: &[(usize, Draw)] = &[
    (3, |d| Operation::RecoverPrepared(d.pick(&[Outcome::Commit, Outcome::Abort]))),
    (3, |_| Operation::MarkRestorePoint),
    (3, |_| Operation::RestoreToPoint),
    (1, |d| Operation::Damage(Shutdown::PowerCut, d.pick(Damage::OF_JOURNAL))),
];

pub fn generate(seed: u64, count: usize, choices: Choices) -> Vec<Operation> {
    let mut dice = Dice { random: SeededRandom::new(seed), topics: TOPICS.len() };
    dice.topics = 1 + dice.below(TOPICS.len());
    let further = if choices == Choices::All { FURTHER_CHOICES } else { &[] };
    let weighted = PINNED_CHOICES.iter().chain(further).flat_map(|(weight, draw)| {
        std::iter::repeat_n(*draw, weight * dice.pick(&[0, 1, 1, 1, 1, 3]))
    });
    let draws: Vec<Draw> = weighted.collect();
    let create = |name: &&'static str| Operation::CreateTopic(name, 1, dice.config());
    let mut operations: Vec<Operation> = TOPICS[..dice.topics].iter().map(create).collect();
    let mut heal_at = None;
    while operations.len() < count {
        let operation = dice.pick(&draws)(&dice);
        if seed % 2 == 1 && dice.below(AIMED_FAULT_ONE_IN) == 0 {
            let fault = Operation::Inject(dice.fault(5));
            operations.extend([fault, operation, Operation::Heal(dice.shutdown())]);
            continue;
        }
        if matches!(operation, Operation::Inject(_) | Operation::Restart(_, Some(_))) {
            heal_at = heal_at.or(Some(operations.len() + 2 + dice.below(8)));
        }
        operations.push(operation);
        if heal_at.take_if(|at| *at <= operations.len()).is_some() {
            operations.push(Operation::Heal(dice.shutdown()));
        }
    }
    operations
}

struct Dice {
    random: SeededRandom,
    /// How many of [`TOPICS`] this seed uses.
    topics: usize,
}

impl Dice {
    fn below(&self, bound: usize) -> usize {
        below(&self.random, bound)
    }

    fn pick<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn topic(&self) -> &'static str {
        self.pick(&TOPICS[..self.topics])
    }

    fn target(&self) -> Target {
        Target(self.topic(), self.pick(&[0, 0, 0, 1, 2]))
    }

    fn payload(&self) -> Payload {
        Payload { records: 1 + self.below(4), seed: self.random.next_u64() as u16 }
    }

    fn config(&self) -> TopicConfig {
        use CleanupPolicy::{Both, Compact, Delete};
        TopicConfig {
            policy: self.pick(&[Delete, Delete, Delete, Compact, Compact, Both]),
            retention_ms: Some(self.pick(&[-1, -1, -1, 200_000, 2_000_000])),
            retention_bytes: self.pick(&[-1, -1, -1, 1_000]),
            segment_bytes: self.pick(&[600, 600, 1_500, 1 << 20]),
            local_retention_bytes: None,
            durability: None,
        }
    }

    fn shutdown(&self) -> Shutdown {
        use Shutdown::{Clean, CleanThenPowerCut, Kill, PowerCut};
        self.pick(&[Clean, Clean, CleanThenPowerCut, Kill, Kill, Kill, PowerCut, PowerCut])
    }

    /// Draws a fault that triggers within about `horizon` disk operations.
    fn fault(&self, horizon: usize) -> Fault {
        let after = self.below(horizon);
        let lasting = self.below(3) == 0;
        let io_error =
            |what, after, errno| Fault::IoError { op: what, after, persistent: lasting, errno };
        match self.below(10) {
            0 | 1 => Fault::Crash { after: self.below(3 * horizon), shutdown: Shutdown::Kill },
            2 | 3 => Fault::Crash { after: self.below(3 * horizon), shutdown: Shutdown::PowerCut },
            4 | 5 => io_error(DiskOp::Sync, after / 4, self.pick(&[libc::EIO, libc::ENOSPC])),
            6 => io_error(DiskOp::Change, after, self.pick(&[libc::EIO, libc::ENOSPC])),
            7 => io_error(DiskOp::Read, after, libc::EIO),
            8 => Fault::DiskFull { free_bytes: self.pick(&[0, 1, 40]) * after },
            _ => Fault::NoDescriptors { after, persistent: self.below(3) != 0 },
        }
    }
}
