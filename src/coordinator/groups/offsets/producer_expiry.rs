//! Expires the producer state of a shard (`producer.id.expiration.ms`).

use crate::groups::{GroupTimer, GroupTurn, Groups};

/// The log expires a producer up to this long after its expiration time (Kafka's
/// `producer.id.expiration.check.interval.ms`).
const EXPIRATION_CHECK_INTERVAL_MS: i64 = 600_000;

/// Starts the producer expiration timer if there are producers and it is not running.
pub(super) fn schedule(shard: &Groups, turn: &mut GroupTurn<'_>) {
    let timer = GroupTimer::ProducerExpiry;
    if !shard.producers.is_empty() && !turn.has_timer(&timer) {
        let expiration_ms = shard.settings.producer_id_expiration_ms(turn.image);
        turn.set_timer(timer, expiration_ms.saturating_add(EXPIRATION_CHECK_INTERVAL_MS));
    }
}

/// Evicts the producers that the log has expired by now.
pub(crate) fn expire_producers(shard: &mut Groups, turn: &mut GroupTurn<'_>) {
    shard.producers.evict_idle();
    schedule(shard, turn);
}
