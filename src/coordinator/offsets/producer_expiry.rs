//! Expires the producer state of a shard (`producer.id.expiration.ms`).

use crate::coordinator::group_state::{GroupTimer, GroupTurn, Groups};

/// The log forgets a producer some time after it might: at the next look of housekeeping (Kafka's
/// `producer.id.expiration.check.interval.ms`).
const LOOK_INTERVAL_MS: i64 = 600_000;

/// Sets the timer of the next look for producers to be forgotten, if there are any.
pub(super) fn watch(shard: &Groups, turn: &mut GroupTurn<'_>) {
    let timer = GroupTimer::ProducerExpiry;
    if !shard.producers.is_empty() && !turn.has_timer(&timer) {
        let expiration_ms = shard.settings.producer_id_expiration_ms(turn.image);
        turn.set_timer(timer, expiration_ms.saturating_add(LOOK_INTERVAL_MS));
    }
}

/// Forgets producers whom the log has forgotten.
pub(in crate::coordinator) fn expire_producers(shard: &mut Groups, turn: &mut GroupTurn<'_>) {
    shard.producers.forget_silent();
    watch(shard, turn);
}
