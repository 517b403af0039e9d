//! A system clock that is wrong for a few seconds, and producers whose records are a month old.
//! Neither may make the broker delete a record or forget a producer early.

use highwater_env::SeededRandom;

use crate::generator::TOPICS;
use crate::ledger::TopicConfig;
use crate::operations::Operation;
use crate::support::simulated_disk::below;
use crate::trace;
use crate::world::World;

const DAY_MS: i64 = 86_400_000;
/// More than the default retention, and than `producer.id.expiration.ms` of the model.
const BACKFILL_AGE_MS: i64 = 30 * DAY_MS;
/// The broker begins to follow a step after ten seconds.
const STEP_DURATION_MS: i64 = 9_000;

/// Gives the first topic the default retention, and inserts steps of the clock and backfills.
pub fn interleave(seed: u64, operations: Vec<Operation>) -> Vec<Operation> {
    let random = SeededRandom::new(seed.rotate_left(11));
    let mut interleaved = Vec::new();
    for operation in operations {
        // `restore --at` dates records by their timestamps.
        if !matches!(operation, Operation::RestoreToPoint) {
            interleaved.push(operation.with_topic_config(with_default_retention));
        }
        match below(&random, 12) {
            0 => interleaved.push(Operation::StepClock(365 * DAY_MS)),
            1 => interleaved.push(Operation::StepClock(DAY_MS)),
            2 => interleaved.push(Operation::DateRecordsBack(BACKFILL_AGE_MS)),
            3 => interleaved.push(Operation::DateRecordsBack(0)),
            _ => {}
        }
    }
    interleaved
}

fn with_default_retention(topic: &'static str, config: TopicConfig) -> TopicConfig {
    if topic == TOPICS[0] { TopicConfig { retention_ms: None, ..config } } else { config }
}

/// The ledger does not see the step, so it allows nothing to expire because of it.
pub fn step(world: &mut World, step_ms: i64) {
    trace::cover("steps of the clock");
    world.node.step_wall_clock(step_ms);
    world.node.advance_clock(STEP_DURATION_MS);
    world.node.step_wall_clock(-step_ms);
    world.advance_clock(0);
}
