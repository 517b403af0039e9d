//! Reads the broker's state back and compares it with the ledger. What the broker serves enters the
//! ledger too: once a client has seen it, it must stay.

mod consumer;
mod log;
mod offsets;
mod positions;
mod quotas;
mod topics;

pub use self::consumer::scan;
pub use self::topics::check_topics;
use crate::client::data::{self, Isolation, LATEST};
use crate::trace;
use crate::world::World;

/// Checks everything.
pub fn audit(world: &mut World) {
    trace::cover("audits");
    check_topics(world);
    quotas::check_quotas(world);
    for partition in world.ledger.settled_partitions() {
        log::check_log(world, partition);
    }
    offsets::check_offsets(world);
    crate::access::check_access(world);
    crate::scheduling::audit(world);
    crate::gateway::audit(world);
    crate::streams::audit(world);
}

/// Called when every transactional producer has been fenced.
pub fn check_no_hanging_transaction(world: &mut World) {
    for at in world.ledger.settled_partitions() {
        let [stable, end] = [Isolation::ReadCommitted, Isolation::ReadUncommitted].map(|level| {
            world.request(("ListOffsets", at), |world| {
                data::list_offset(&mut world.node, at, LATEST, level)
            })
        });
        assert_eq!(stable, end, "{at:?}: a transaction hangs and holds the last stable offset");
    }
}
