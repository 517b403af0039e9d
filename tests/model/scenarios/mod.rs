//! Short sequences that once lost data or failed, reduced from failing seeds. Unlike a seed, they
//! keep their meaning when the generator changes.

pub mod copies;
mod deliveries;
mod durability;
mod jobs;

use crate::access::AccessChange::{Delete, Put};
use crate::access::Entry::{Acl, Token, User};
use crate::client::quotas::QUOTAS;
use crate::ledger::{CleanupPolicy, Outcome, TopicConfig};
use crate::node::Fault;
use crate::node::Shutdown::{Clean, Kill, PowerCut};
use crate::operations::Operation::{
    AlterQuota, Audit, Backup, ChangeAccess, CommitOffset, CreateTopic, DeleteRecords, Inject,
    MarkRestorePoint, Move, Produce, ProduceTransactional, RecreateTopic, Restart, Restore,
    RestoreToPoint,
};
use crate::operations::{Acks, Damage, Operation, Payload, Target};
use crate::runner::Case;
use crate::settings::Profile;
use crate::support::simulated_disk::DiskOp;

const CONFIG: TopicConfig = TopicConfig {
    policy: CleanupPolicy::Delete,
    retention_ms: Some(-1),
    retention_bytes: -1,
    segment_bytes: 1 << 20,
    local_retention_bytes: None,
    durability: None,
};
const PARTITION: Target = Target("a", 0);
const CREATE: Operation = CreateTopic("a", 1, CONFIG);
const RECREATE: Operation = RecreateTopic("a", 1, CONFIG);
const PRODUCE: Operation = Produce(PARTITION, Payload { records: 3, seed: 1 }, Acks::All);
const CHECKPOINT: Operation = Restart(Clean, None);
const FAIL_NEXT_SYNC: Operation =
    Inject(Fault::IoError { op: DiskOp::Sync, after: 0, persistent: false, errno: libc::EIO });

pub fn all() -> Vec<Case> {
    let case = |(name, operations): &(&str, &[Operation])| {
        Case::scripted(name, Profile::DEFAULT, operations)
    };
    ON_DEFAULTS
        .iter()
        .map(case)
        .chain(durability::all())
        .chain(deliveries::all())
        .chain(jobs::all())
        .chain(copies::all())
        .collect()
}

const ON_DEFAULTS: &[(&str, &[Operation])] = &[
    (
        "the abort marker of a restore is not in the leader epoch of a discarded batch",
        &[
            CREATE,
            PRODUCE,
            // This offset is beyond the log end, so the restore keeps the transaction's batch.
            CommitOffset(0, PARTITION),
            MarkRestorePoint,
            ProduceTransactional(0, PARTITION, Payload { records: 3, seed: 2 }),
            CHECKPOINT,
            PRODUCE,
            RestoreToPoint,
            Audit,
            CHECKPOINT,
        ],
    ),
    (
        "a committed offset does not make a partition without records count as lost",
        &[CREATE, CommitOffset(0, PARTITION), MarkRestorePoint, RestoreToPoint, PRODUCE],
    ),
    (
        "a restore forgets the later producer epochs of deleted batches",
        &[
            CreateTopic("a", 1, TopicConfig { retention_ms: Some(1_000), ..CONFIG }),
            Operation::RestartProducer(0),
            MarkRestorePoint,
            Operation::RestartProducer(0),
            Operation::RestartProducer(0),
            ProduceTransactional(0, PARTITION, Payload { records: 3, seed: 2 }),
            Operation::EndTransaction(0, Outcome::Commit),
            Operation::AdvanceClock(301_000),
            Operation::AdvanceClock(301_000),
            Audit,
            RestoreToPoint,
            ProduceTransactional(0, PARTITION, Payload { records: 3, seed: 3 }),
        ],
    ),
    (
        "a re-created topic does not inherit the log start offset",
        &[
            CREATE,
            PRODUCE,
            DeleteRecords(PARTITION, 100),
            CHECKPOINT,
            RECREATE,
            PRODUCE,
            Restart(Kill, None),
            Audit,
        ],
    ),
    (
        "a consumer keeps its position through leader epochs without records",
        &[CREATE, PRODUCE, CHECKPOINT, Audit, CHECKPOINT, Audit, Restart(Kill, None), Audit],
    ),
    (
        "retention leaves the records of an open transaction",
        &[
            CreateTopic("a", 1, TopicConfig { retention_ms: Some(1_000), ..CONFIG }),
            Operation::ProduceTransactional(0, PARTITION, Payload { records: 3, seed: 1 }),
            Operation::AdvanceClock(301_000),
            Operation::AdvanceClock(301_000),
            Audit,
        ],
    ),
    (
        "recovery does not trust pages that a failed sync left unwritten",
        &[
            CREATE,
            PRODUCE,
            FAIL_NEXT_SYNC,
            PRODUCE,
            Restart(Kill, None),
            PRODUCE,
            Restart(PowerCut, None),
        ],
    ),
    (
        "damage in the middle of the metadata log is not a torn tail",
        &[CREATE, RECREATE, RECREATE, PRODUCE, Operation::Damage(Clean, Damage::FlipInMetadataLog)],
    ),
    (
        "a partition moves while a group coordinator is loaded",
        &[
            CREATE,
            PRODUCE,
            CommitOffset(0, PARTITION),
            Move(PARTITION, 1),
            Operation::AwaitMoves,
            Move(PARTITION, 0),
            Operation::AwaitMoves,
        ],
    ),
    (
        "quotas and their removal survive a power cut and a restore",
        &[
            AlterQuota(QUOTAS[0], Some(1 << 30)),
            AlterQuota(QUOTAS[3], Some(5)),
            Restart(PowerCut, None),
            AlterQuota(QUOTAS[0], None),
            Backup,
            AlterQuota(QUOTAS[3], Some(6)),
            Restore,
            Audit,
        ],
    ),
    (
        "a backup does not miss the log of a re-created topic that has none yet",
        &[CREATE, PRODUCE, CHECKPOINT, RECREATE, Backup, Restore],
    ),
    (
        "the loss of a restored partition is noticed after a power cut",
        &[
            CREATE,
            PRODUCE,
            Restore,
            Audit,
            Operation::Damage(PowerCut, Damage::LosePartitionDirectory),
        ],
    ),
    (
        "ACLs, users and tokens survive a power cut, and a restore brings back deleted ones",
        &[
            ChangeAccess(Put(Acl("x"))),
            ChangeAccess(Put(User("x"))),
            ChangeAccess(Put(User("y"))),
            ChangeAccess(Put(Token("x"))),
            ChangeAccess(Delete(User("y"))),
            Restart(PowerCut, None),
            Audit,
            Backup,
            ChangeAccess(Delete(Acl("x"))),
            ChangeAccess(Delete(User("x"))),
            ChangeAccess(Delete(Token("x"))),
            Restart(PowerCut, None),
            Audit,
            Restore,
            Audit,
            ChangeAccess(Delete(Token("x"))),
        ],
    ),
];
