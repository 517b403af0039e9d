//! The settings of a share group that decide how its records are delivered.

use std::time::Duration;

use highwater_config::share::{RedeliveryBackoff, ShareSettings};
use highwater_env::Random;

/// No new record is handed out while this many separate ranges are unfinished. It bounds the state
/// when records wait in back-off, where the window does not.
pub(in crate::share) const UNFINISHED_RANGES_MAX: i64 = 8_192;

/// The settings that apply to one change. They may differ from one change to the next.
#[derive(Clone, Debug)]
pub(in crate::share) struct Policy {
    pub(in crate::share) lock_duration: Duration,
    pub(in crate::share) delivery_count_limit: i16,
    /// The size of the window.
    pub(in crate::share) record_locks_max: i64,
    pub(in crate::share) unfinished_ranges_max: i64,
    pub(in crate::share) renew_enabled: bool,
    pub(in crate::share) backoff: Option<RedeliveryBackoff>,
    pub(in crate::share) has_dead_letters: bool,
}

impl Policy {
    pub(in crate::share) fn of(settings: &ShareSettings) -> Self {
        Self {
            lock_duration: Duration::from_millis(settings.lock_duration_ms.unsigned_abs().into()),
            delivery_count_limit: settings.delivery_count_limit,
            record_locks_max: settings.record_locks_max.into(),
            unfinished_ranges_max: UNFINISHED_RANGES_MAX,
            renew_enabled: settings.renew_enabled,
            backoff: settings.backoff,
            has_dead_letters: settings.dead_letters.is_some(),
        }
    }

    /// Returns how long a record waits after its delivery number `delivery_count` has failed.
    pub(super) fn delay(&self, delivery_count: i16, random: &dyn Random) -> Option<Duration> {
        let RedeliveryBackoff { initial_ms, multiplier, max_ms, jitter } = self.backoff?;
        let growth = multiplier.powi(i32::from(delivery_count) - 1);
        let nominal_ms = (initial_ms as f64 * growth).min(max_ms as f64);
        let deviation = random.next_u64() as f64 / u64::MAX as f64 * 2.0 - 1.0;
        let delay_ms = (nominal_ms * (1.0 + jitter * deviation)).min(max_ms as f64);
        Some(Duration::from_millis(delay_ms as u64))
    }

    /// Returns the most records that are handed out together if they have failed `delivery_count`
    /// times and were first delivered in a range of `origin_len`; `None` if there is no such limit.
    /// Shrinking the deliveries isolates a record that crashes its consumer, so that its neighbours
    /// do not reach the delivery limit with it.
    pub(super) fn throttle(&self, delivery_count: i16, origin_len: i64) -> Option<i64> {
        let limit = self.delivery_count_limit;
        let excess = u32::try_from(delivery_count - (limit - limit / 2).max(2)).ok()?;
        if self.is_last_attempt(delivery_count) {
            return Some(1);
        }
        Some(origin_len.checked_shr(excess + 1).unwrap_or(0).max(1))
    }

    /// Returns true if the next delivery is the last, and must be of a single record.
    pub(super) fn is_last_attempt(&self, delivery_count: i16) -> bool {
        self.delivery_count_limit > 2 && delivery_count >= self.delivery_count_limit - 1
    }
}
