//! The state of the gateway: registered schemas and half messages. Their steps are mixed into the
//! operations of a seed, so they meet all its faults, restarts and restores.

mod half_messages;
mod schemas;

use highwater_env::SeededRandom;

use self::half_messages::HalfMessages;
use self::schemas::Schemas;
use crate::ledger::Outcome;
use crate::node::{Fault, Shutdown};
use crate::operations::Operation;
use crate::support::simulated_disk::below;
use crate::world::World;

/// The index selects one of two subjects, or one of two clients.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    CreateTopic,
    AddPartition,
    RegisterSchema(usize),
    /// Deletes a subject's newest version permanently.
    DeleteSchema(usize),
    /// Begins a transaction, or adds a record to the client's open one.
    Send(usize),
    End(usize, Outcome),
    Audit,
}

#[derive(Clone, Debug, Default)]
pub struct GatewayLedger {
    is_in_use: bool,
    schemas: Schemas,
    half_messages: HalfMessages,
}

impl GatewayLedger {
    /// Clients remember the schema ids of the state that a restore has discarded.
    pub fn keep_ids_of(&mut self, discarded: &Self) {
        self.schemas.keep_ids_of(&discarded.schemas);
    }
}

/// Puts steps between `operations`, and aims crashes at some. Damage is left out, because its
/// oracles know only the topics of the main ledger.
pub fn interleave(seed: u64, operations: Vec<Operation>) -> Vec<Operation> {
    let random = SeededRandom::new(seed);
    let draw = |bound| below(&random, bound);
    let mut mixed = vec![Operation::Gateway(Step::CreateTopic)];
    for operation in
        operations.into_iter().filter(|operation| !matches!(operation, Operation::Damage(..)))
    {
        mixed.push(operation);
        let step = Operation::Gateway(match draw(12) {
            0..3 => Step::RegisterSchema(draw(2)),
            3 => Step::DeleteSchema(draw(2)),
            4..8 => Step::Send(draw(2)),
            8 | 9 => Step::End(draw(2), Outcome::Commit),
            10 => Step::End(draw(2), Outcome::Abort),
            _ if draw(3) == 0 => Step::AddPartition,
            _ => Step::Audit,
        });
        if draw(5) == 0 {
            let shutdown = [Shutdown::Kill, Shutdown::PowerCut][draw(2)];
            let crash = Operation::Inject(Fault::Crash { after: draw(12), shutdown });
            mixed.extend([Operation::Heal(shutdown), crash, step, Operation::Heal(shutdown)]);
        } else {
            mixed.push(step);
        }
    }
    mixed.push(Operation::Restart(Shutdown::Kill, None));
    mixed.extend([0, 1].map(|client| Operation::Gateway(Step::End(client, Outcome::Commit))));
    mixed
}

pub fn apply(world: &mut World, step: Step) -> Option<()> {
    match step {
        Step::CreateTopic => {
            half_messages::create_topic(world);
            world.ledger.gateway.is_in_use = true;
            Some(())
        }
        Step::AddPartition => half_messages::add_partition(world),
        Step::RegisterSchema(subject) => schemas::register(world, subject),
        Step::DeleteSchema(subject) => schemas::delete(world, subject),
        Step::Send(client) => half_messages::send(world, client),
        Step::End(client, outcome) => half_messages::end(world, client, outcome),
        Step::Audit => audit(world),
    }
}

pub fn audit(world: &mut World) -> Option<()> {
    world.ledger.gateway.is_in_use.then_some(())?;
    schemas::audit(world)?;
    half_messages::audit(world)
}
