//! Power cuts with a damaged journal, a prepared transaction, or logs of different durability.
//! What survives a power cut is drawn, so most sequences are repeated.

use super::{CONFIG, CREATE, PARTITION, PRODUCE};
use crate::ledger::Outcome::{Abort, Commit};
use crate::ledger::{TWO_PHASE_CLIENT, TopicConfig};
use crate::mixed_durability::Durability::Os;
use crate::mixed_durability::Modes;
use crate::node::Shutdown::{Kill, PowerCut};
use crate::operations::Operation::{
    AdvanceClock, Audit, ConfigureCoordinators, CreateTopic, EndTransaction, ProduceTransactional,
    RecoverPrepared, Restart, ShareDrain, WriteBack,
};
use crate::operations::{Acks, Damage, Operation, Payload};
use crate::runner::Case;
use crate::settings::Profile;

const POWER_CUT: Operation = Restart(PowerCut, None);
const ROUNDS: usize = 3;

pub fn all() -> Vec<Case> {
    let outcomes = |client| {
        let end = |outcome| EndTransaction(client, outcome);
        [send(client), WriteBack, end(Abort), POWER_CUT, send(client), end(Commit), Audit]
    };
    let open = |client| [send(client), POWER_CUT, send(client), EndTransaction(client, Commit)];
    let refill = [PRODUCE, PRODUCE, ShareDrain, Audit, POWER_CUT, PRODUCE, PRODUCE];
    vec![
        mixed(
            "a synced coordinator keeps the outcome of transactions in a topic that is not synced",
            Modes { topics: [Os; 3], ..Modes::FSYNC },
            &[outcomes(0), outcomes(1)].concat(),
        ),
        mixed(
            "a synced topic keeps its transactions under a coordinator that is not synced",
            Modes { transactions: Os, ..Modes::FSYNC },
            &[&open(0)[..], &open(1), &outcomes(0)].concat(),
        ),
        mixed(
            "consumers and a share group get the records that refill a shortened log",
            Modes { topics: [Os; 3], ..Modes::FSYNC },
            &[&[Operation::ShareConsume(0, PARTITION)], &refill[..], &[Restart(Kill, None)]]
                .concat(),
        ),
        damaged_journal(),
        prepared_transaction(),
    ]
}

fn send(client: usize) -> Operation {
    ProduceTransactional(client, PARTITION, Payload { records: 2, seed: 1 })
}

fn mixed(name: &str, modes: Modes, round: &[Operation]) -> Case {
    let config = TopicConfig { durability: Some(modes.topics[0]), ..CONFIG };
    let setup = [ConfigureCoordinators, CreateTopic("a", 1, config)];
    let operations = [&setup[..], &round.repeat(ROUNDS)].concat();
    Case::scripted(name, Profile { modes, ..Profile::DEFAULT }, &operations)
}

fn damaged_journal() -> Case {
    // Small enough for the journal under every setting.
    let produce = Operation::Produce(PARTITION, Payload { records: 1, seed: 1 }, Acks::All);
    let mut operations = vec![CREATE];
    for &damage in Damage::OF_JOURNAL {
        operations.extend([produce; 6]);
        operations.push(Operation::Damage(PowerCut, damage));
    }
    Case::scripted("damage to the journal is not a torn write", Profile::DEFAULT, &operations)
}

fn prepared_transaction() -> Case {
    let operations = [
        CreateTopic("a", 1, TopicConfig { retention_ms: Some(1_000), ..CONFIG }),
        send(TWO_PHASE_CLIENT),
        AdvanceClock(1_000_000),
        Audit,
        AdvanceClock(1_000_000),
        Audit,
        POWER_CUT,
        Operation::Restore,
        Audit,
        RecoverPrepared(Commit),
    ];
    let profile = Profile { has_two_phase: true, ..Profile::DEFAULT };
    Case::scripted("a prepared transaction outlives retention and a restore", profile, &operations)
}
