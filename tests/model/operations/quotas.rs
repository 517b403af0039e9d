//! Setting and removing client quotas.

use crate::client::quotas::{self, Quota};
use crate::world::World;

pub fn change(world: &mut World, quota: Quota, value: Option<u32>) {
    if world.ledger.quotas_in_doubt.contains_key(&quota) {
        return;
    }
    let reply = quotas::alter(&mut world.node, quota, value);
    if world.expect((quota, value), reply).is_some() {
        world.ledger.quotas.insert(quota, value);
    } else {
        world.ledger.quotas_in_doubt.insert(quota, value);
        world.ledger.restarted_since_doubt = false;
    }
}
