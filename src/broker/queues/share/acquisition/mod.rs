//! The delivery state of the records of one share-partition (KIP-932; Kafka's `SharePartition`),
//! as a pure state machine: no I/O, no clock and no lock.
//!
//! ```text
//!              acquire             accept
//! Available ------------> Acquired -------> Acknowledged
//!   ^   ^                  | | |
//!   |   +-- release -------+ | +-- reject, delivery limit --> Archiving --> Archived
//!   +------ Waiting <--------+     (Archiving only with a dead-letter topic)
//! ```
//!
//! A change takes effect at once, and [`Acquisitions::take_update`] returns what must be written to
//! make it durable. Locks and the deadlines of the group's back-off are never written.
//!
//! - `ranges` stores the state of ranges of offsets.
//! - `acquire` hands records out, and `acknowledge` ends their locks.
//! - `durable` converts from and to the stored state.

mod acknowledge;
mod acquire;
mod durable;
mod ranges;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

use std::ops::{AddAssign, Range};
use std::time::Duration;

use highwater_config::share::{RedeliveryBackoff, ShareSettings};
use highwater_env::{Random, SeededRandom};
use highwater_types::Offset;

use self::acknowledge::Accepted;
pub use self::acknowledge::{AcknowledgeError, AcknowledgeType, Acknowledgement, Failure};
pub use self::acquire::AcquireMode;
pub(crate) use self::acquire::AcquiredRange;
pub(super) use self::acquire::{Acquired, Claim};
use self::ranges::{Ranges, State, Status};
use crate::dead_letters::Undeliverable;

/// Retention leaves a record alone for this long after its back-off, or after a worker's delay. The
/// limits keep a group without workers from filling the disk.
const BACKOFF_GRACE: Duration = Duration::from_secs(60);
const DELAY_GRACE: Duration = Duration::from_secs(7 * 24 * 3_600);

/// The records of one share-partition from its start offset on.
#[derive(Debug)]
pub(super) struct Acquisitions {
    ranges: Ranges,
    /// The highest log start offset seen. Nothing below it is handed out again.
    log_start_offset: Offset,
    /// The offsets whose durable state has changed since the last update, in any order.
    changed: Vec<Range<Offset>>,
    /// The records that have become `Archiving` since the last update.
    undeliverable: Vec<Undeliverable>,
    /// The size of the reasons of the dead letters that are not written yet.
    reason_bytes: usize,
    /// The records that workers have released with a delay since the last update.
    delayed: Vec<Delayed>,
    /// True once a worker has delayed a record. The window is then that of a group with back-off.
    has_delays: bool,
    retained: Option<Retained>,
    accepted: Accepted,
    /// Random, and not negative. A reload repeats the delivery counts of the locks that it ends, so
    /// this tells their deliveries apart.
    load_id: i32,
    counts: DeliveryCounts,
    jitter: SeededRandom,
}

/// The unfinished records below `end` include some that had to wait, so retention must keep them.
#[derive(Clone, Copy, Debug)]
struct Retained {
    end: Offset,
    until: Duration,
}

#[derive(Debug)]
struct Delayed {
    offsets: Range<Offset>,
    delivery_count: i16,
    delay: Duration,
}

/// Numbers of records, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryCounts {
    /// Indexed by [`AcknowledgeType`].
    pub acknowledged: [i64; AcknowledgeType::ALL.len()],
    pub redelivered: i64,
    pub locks_expired: i64,
}

/// The numbers of records from the start offset on, by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordStates {
    pub acquired: i64,
    /// In back-off.
    pub waiting: i64,
    /// Their dead letters are not written yet.
    pub archiving: i64,
    pub archived: i64,
}

impl Acquisitions {
    pub(super) fn unfinished_ranges(&self) -> i64 {
        self.ranges.totals().unfinished_ranges
    }

    /// Returns when the next lock or back-off ends.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        self.ranges.deadlines().next().map(|(deadline, ..)| deadline)
    }

    /// Returns the first offset that retention must keep, and when that ends at the latest.
    pub(super) fn retained(&mut self, now: Duration) -> Option<(Offset, Duration)> {
        let start = self.ranges.start();
        self.retained.take_if(|retained| retained.end <= start || retained.until <= now);
        self.retained.map(|retained| (start, retained.until))
    }

    fn retain(&mut self, end: Offset, until: Duration) {
        let retained = self.retained.get_or_insert(Retained { end, until });
        retained.end = retained.end.max(end);
        retained.until = retained.until.max(until);
    }

    /// Ends the locks and back-offs that are due. Call it before any other change.
    pub(super) fn expire(&mut self, policy: &Policy, now: Duration) {
        while let Some((deadline, offsets, status)) = self.first_due(now) {
            if matches!(status.state, State::Waiting { .. }) {
                self.ranges.set(offsets, status.with(State::Available));
            } else {
                self.counts.locks_expired += len(&offsets);
                self.release(offsets, &status, policy, deadline, None);
            }
        }
    }

    fn first_due(&self, now: Duration) -> Option<(Duration, Range<Offset>, Status)> {
        let (deadline, offsets, status) = self.ranges.deadlines().next()?;
        (deadline <= now).then(|| (deadline, offsets, status.clone()))
    }

    /// Archives the records that the log has deleted. Acquired ones follow when their lock ends.
    pub(super) fn advance_log_start(&mut self, log_start_offset: Offset) {
        if log_start_offset > self.log_start_offset {
            self.log_start_offset = log_start_offset;
            self.archive_unlocked(self.ranges.start()..log_start_offset);
        }
    }

    /// Archives records whose dead letters have been written.
    pub(super) fn finish_archiving(&mut self, offsets: Range<Offset>) {
        for (offsets, status) in self.select(offsets, |state| *state == State::Archiving) {
            self.change(offsets, status.with(State::Archived));
        }
    }

    /// Stops counting the memory of a reason whose dead letters have been written.
    pub(super) fn forget_reason(&mut self, written: &Undeliverable) {
        self.reason_bytes -= written.reason_bytes();
    }

    pub(super) fn acquired_records(&self) -> i64 {
        self.ranges.totals().acquired
    }

    pub(super) fn record_states(&self) -> RecordStates {
        let &ranges::Totals { acquired, waiting, archiving, archived, .. } = self.ranges.totals();
        RecordStates { acquired, waiting, archiving, archived }
    }

    /// Returns true if loading the durable state would lose no lock, back-off or dead letter.
    pub(super) fn is_idle(&self) -> bool {
        self.next_deadline().is_none() && self.ranges.totals().archiving == 0
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.ranges.memory_bytes() + self.accepted.memory_bytes() + self.reason_bytes
    }

    /// Returns what has happened since the last call.
    pub(super) fn take_counts(&mut self) -> DeliveryCounts {
        std::mem::take(&mut self.counts)
    }

    /// Archives the records in `offsets` that wait for delivery, without a dead letter.
    fn archive_unlocked(&mut self, offsets: Range<Offset>) {
        let is_unlocked = |state: &State| matches!(state, State::Available | State::Waiting { .. });
        for (offsets, status) in self.select(offsets, is_unlocked) {
            self.change(offsets, status.with(State::Archived));
        }
    }

    /// Copies the parts of `offsets` whose state is `wanted`, so that they can be changed.
    fn select(
        &self,
        offsets: Range<Offset>,
        wanted: impl Fn(&State) -> bool,
    ) -> Vec<(Range<Offset>, Status)> {
        let parts = self.ranges.within(offsets).filter(|(_, status)| wanted(&status.state));
        parts.map(|(offsets, status)| (offsets, status.clone())).collect()
    }

    /// Makes a change that must become durable.
    fn change(&mut self, offsets: Range<Offset>, status: Status) {
        if !offsets.is_empty() {
            self.ranges.set(offsets.clone(), status);
            self.changed.push(offsets);
        }
    }
}

impl AddAssign for DeliveryCounts {
    fn add_assign(&mut self, other: Self) {
        for (sum, count) in self.acknowledged.iter_mut().zip(other.acknowledged) {
            *sum += count;
        }
        self.redelivered += other.redelivered;
        self.locks_expired += other.locks_expired;
    }
}

pub(super) fn len(offsets: &Range<Offset>) -> i64 {
    offsets.end.get().saturating_sub(offsets.start.get())
}

/// No new record is handed out while this many separate ranges are unfinished. It bounds the state
/// when records wait in back-off, where the window does not.
pub(crate) const UNFINISHED_RANGES_MAX: i64 = 8_192;

/// The settings that apply to one change. They may differ from one change to the next.
#[derive(Clone, Debug)]
pub(crate) struct Policy {
    pub(crate) lock_duration: Duration,
    pub(crate) delivery_count_limit: i16,
    /// The size of the window.
    pub(crate) record_locks_max: i64,
    pub(crate) unfinished_ranges_max: i64,
    pub(crate) renew_enabled: bool,
    pub(crate) backoff: Option<RedeliveryBackoff>,
    pub(crate) has_dead_letters: bool,
}

impl Policy {
    pub(crate) fn of(settings: &ShareSettings) -> Self {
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
    fn delay(&self, delivery_count: i16, random: &dyn Random) -> Option<Duration> {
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
    fn throttle(&self, delivery_count: i16, origin_len: i64) -> Option<i64> {
        let limit = self.delivery_count_limit;
        let excess = u32::try_from(delivery_count - (limit - limit / 2).max(2)).ok()?;
        if self.is_last_attempt(delivery_count) {
            return Some(1);
        }
        Some(origin_len.checked_shr(excess + 1).unwrap_or(0).max(1))
    }

    /// Returns true if the next delivery is the last, and must be of a single record.
    fn is_last_attempt(&self, delivery_count: i16) -> bool {
        self.delivery_count_limit > 2 && delivery_count >= self.delivery_count_limit - 1
    }
}
