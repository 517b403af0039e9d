//! The memory limit for producer state, shared by all logs of a broker (`Pool::ProducerState`).
//!
//! | pool in use | effect |
//! |---|---|
//! | above 3/4 | the longest-idle producers of all partitions are evicted, down to 5/8 |
//! | above 7/8 | a producer that is new to a partition is rejected with a retriable error |
//! | full | so is a producer whose entry would grow |
//!
//! A producer with an open transaction, or one that wrote within [`PROTECTED_SECONDS`], is never
//! evicted, because a retried batch would be appended twice. An evicted producer is treated as if
//! `producer.id.expiration.ms` had passed. Logs update the counters under their own locks; the
//! broker runs the eviction, since only it can reach all logs.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::{fmt, io};

use highwater_env::{ByteBudget, Pool};
use highwater_observe::{Counter, LogInterval, warn};
use highwater_records::batch::BatchHeader;
use highwater_types::Timestamp;

use super::table::{Entry, Seconds};
use super::{Activity, ProducerState};
use crate::error::AppendError;
use crate::validation::{Origin, ValidatedBatch};

/// Twice the default `request.timeout.ms`, so that a retry finds its producer state; half the
/// default `delivery.timeout.ms`, so that a rejected producer is admitted before it gives up.
const PROTECTED_SECONDS: Seconds = 60;
/// Batches that were in flight after a rejected one arrive within this time.
const IN_FLIGHT_SECONDS: Seconds = 5;
/// During recovery, a table is trimmed once it has grown by a quarter and by at least this much.
const TRIM_STEP_BYTES: usize = 16 << 10;
/// With this tolerance, snapshots usually equal Kafka's. Kafka checks for expired producers no more
/// often.
const TIMESTAMP_LAG_MS_MAX: i64 = 600_000;

/// The pool for producer state, with its eviction trigger and metrics.
pub struct ProducerMemory {
    pool: Arc<ByteBudget>,
    schedule_eviction: OnceLock<Box<dyn Fn() + Send + Sync>>,
    is_eviction_scheduled: AtomicBool,
    expires_by_timestamp: AtomicBool,
    /// Producers evicted before they expired, counted once per partition.
    pub evicted: Counter,
    /// Batches rejected because the pool was full.
    pub refused: Counter,
    eviction_warning: LogInterval<60>,
}

impl fmt::Debug for ProducerMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ProducerMemory({} of {} bytes)", self.pool.used_bytes(), self.pool.limit_bytes())
    }
}

impl ProducerMemory {
    /// Counts against the producer state pool of `budget`.
    pub(crate) fn new(budget: &ByteBudget) -> Arc<Self> {
        Arc::new(Self {
            pool: budget.pool(Pool::ProducerState),
            schedule_eviction: OnceLock::new(),
            is_eviction_scheduled: AtomicBool::new(false),
            expires_by_timestamp: AtomicBool::new(false),
            evicted: Counter::default(),
            refused: Counter::default(),
            eviction_warning: LogInterval::new(),
        })
    }

    /// Registers `schedule`, which is called under a log's lock when an eviction becomes due. It is
    /// not called again until [`ProducerMemory::finish_eviction`] has returned false.
    pub fn on_pressure(&self, schedule: impl Fn() + Send + Sync + 'static) {
        self.schedule_eviction.get_or_init(|| Box::new(schedule));
    }

    /// Makes producers expire by their last timestamp, however long before its append that lies.
    /// Call this before any log is opened.
    pub fn expire_by_timestamp(&self) {
        self.expires_by_timestamp.store(true, Ordering::Relaxed);
    }

    /// Starts the census for an eviction that brings the pool down to five eighths.
    pub fn begin_eviction(&self, now: Timestamp) -> IdleCensus {
        let wanted_bytes = match self.is_above_eighths(6) {
            true => self.pool.used_bytes().saturating_sub(self.pool.limit_bytes() / 8 * 5),
            false => 0,
        };
        IdleCensus::new(seconds(now), PROTECTED_SECONDS, wanted_bytes)
    }

    /// Returns true if the pool is still too full and the caller must evict again later.
    pub fn finish_eviction(&self, eviction: &Eviction) -> bool {
        self.count_evicted(eviction);
        self.is_eviction_scheduled.store(false, Ordering::SeqCst);
        self.is_above_eighths(6) && !self.is_eviction_scheduled.swap(true, Ordering::SeqCst)
    }

    fn count_evicted(&self, eviction: &Eviction) {
        self.evicted.add(eviction.evicted);
        if eviction.evicted > 0 && self.eviction_warning.is_due(eviction.now.into()) {
            warn!(
                producers = eviction.evicted,
                idle_seconds_min = eviction.idle_class_min,
                limit_bytes = self.pool.limit_bytes(),
                "producer state is near its memory limit: evicting idle producers before producer.id.expiration.ms; \
                 reuse producers or raise highwater.memory.bytes"
            );
        }
    }

    fn reject(&self) -> io::Error {
        self.refused.increment();
        self.pool.report_refusal();
        io::Error::new(io::ErrorKind::OutOfMemory, "producer state is at its memory limit")
    }

    fn is_above_eighths(&self, eighths: usize) -> bool {
        self.pool.used_bytes() > self.pool.limit_bytes() / 8 * eighths
    }

    fn check_pressure(&self) {
        if self.is_above_eighths(6)
            && let Some(schedule) = self.schedule_eviction.get()
            && !self.is_eviction_scheduled.swap(true, Ordering::SeqCst)
        {
            schedule();
        }
    }
}

pub(super) fn seconds(time: Timestamp) -> Seconds {
    Seconds::try_from(time.get().max(0) / 1000).unwrap_or(Seconds::MAX)
}

/// A histogram of the memory of evictable producers by idle time.
#[derive(Debug)]
pub struct IdleCensus {
    eviction: Eviction,
    wanted_bytes: usize,
    bytes_by_idle_class: BTreeMap<Seconds, usize>,
}

#[derive(Debug)]
pub struct Eviction {
    now: Seconds,
    protected_seconds: Seconds,
    /// All producers of a higher idle class are evicted, and `class_bytes_left` bytes of this one.
    idle_class_min: Seconds,
    class_bytes_left: usize,
    evicted: u64,
}

impl IdleCensus {
    fn new(now: Seconds, protected_seconds: Seconds, wanted_bytes: usize) -> Self {
        let eviction = Eviction {
            now,
            protected_seconds,
            idle_class_min: Seconds::MAX,
            class_bytes_left: 0,
            evicted: 0,
        };
        Self { eviction, wanted_bytes, bytes_by_idle_class: BTreeMap::new() }
    }

    pub(crate) fn count(&mut self, producers: &ProducerState) {
        for entry in producers.table.iter() {
            if let Some(class) = self.eviction.idle_class(entry) {
                *self.bytes_by_idle_class.entry(class).or_default() += entry.bytes();
            }
        }
    }

    /// Selects the longest-idle producers that together free the wanted bytes, or else all
    /// evictable ones.
    pub fn select(self) -> Eviction {
        let Self { mut eviction, mut wanted_bytes, bytes_by_idle_class } = self;
        for (class, bytes) in bytes_by_idle_class.into_iter().rev() {
            if wanted_bytes > 0 {
                eviction.idle_class_min = class;
                eviction.class_bytes_left = wanted_bytes;
                wanted_bytes = wanted_bytes.saturating_sub(bytes);
            }
        }
        eviction
    }
}

impl Eviction {
    /// Returns the entry's idle time rounded down to eight significant bits, or `None` if it must
    /// not be evicted. A time in the future counts as idle time; otherwise a wrong clock would
    /// prevent eviction forever.
    fn idle_class(&self, entry: &Entry) -> Option<Seconds> {
        let idle = self.now.abs_diff(entry.active_at);
        let dropped_bits = (Seconds::BITS - idle.leading_zeros()).saturating_sub(8);
        // Markers cannot be rejected, so an entry that only markers created is not protected.
        let is_protected = idle < self.protected_seconds && !entry.has_no_batch();
        let is_evictable = !is_protected && !entry.has_open_transaction();
        is_evictable.then_some(idle >> dropped_bits << dropped_bits)
    }

    fn should_evict(&mut self, entry: &Entry) -> bool {
        let is_evicted = match self.idle_class(entry) {
            Some(class) if class == self.idle_class_min && self.class_bytes_left > 0 => {
                self.class_bytes_left = self.class_bytes_left.saturating_sub(entry.bytes());
                true
            }
            class => class > Some(self.idle_class_min),
        };
        self.evicted += u64::from(is_evicted);
        is_evicted
    }
}

impl ProducerState {
    /// Creates an empty state for a log that is being opened at `now`.
    pub(crate) fn loading(memory: &Arc<ProducerMemory>, now: Timestamp) -> Self {
        Self {
            memory: Some((Arc::clone(memory), memory.pool.empty_permit())),
            activity: Activity::Replayed { opened_at: seconds(now), trimmed_bytes: 0 },
            ..Self::default()
        }
    }

    /// Creates an empty state that is charged to the same pool as this one.
    pub(crate) fn loading_beside(&self, now: Timestamp) -> Self {
        self.memory.as_ref().map_or_else(Self::default, |(memory, _)| Self::loading(memory, now))
    }

    /// A timestamp that is at most this much older than its append stands for it.
    pub(super) fn timestamp_lag_ms_max(&self) -> i64 {
        match &self.memory {
            Some((memory, _)) if memory.expires_by_timestamp.load(Ordering::Relaxed) => i64::MAX,
            _ => TIMESTAMP_LAG_MS_MAX,
        }
    }

    /// Rejects a client's batch if there is no memory for its producer. Transaction markers and
    /// coordinator batches are never rejected.
    pub(crate) fn admit_batch(
        &mut self,
        batch: &ValidatedBatch<'_>,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        if !batch.header.has_producer_id() {
            return Ok(());
        }
        self.note_append(now);
        match batch.origin {
            Origin::Client(_) => self.admit(&batch.header, now).map_err(AppendError::NoRoom),
            Origin::Coordinator | Origin::Marker(_) => Ok(()),
        }
    }

    /// Sets the time from which the producers of the next batches count as idle.
    pub(crate) fn note_append(&mut self, now: Timestamp) {
        self.activity = Activity::Appended { now: seconds(now) };
    }

    /// Notes that the next batches are replayed from a segment with this modification time.
    pub(crate) fn note_replay(&mut self, modified: Option<Timestamp>) {
        if let Activity::Replayed { opened_at, .. } = self.activity {
            self.replayed_append_time = modified.map_or(opened_at, seconds).min(opened_at);
        }
    }

    pub(crate) fn evict_selected(&mut self, eviction: &mut Eviction) {
        if eviction.idle_class_min < Seconds::MAX {
            self.evict(eviction);
        }
    }

    /// Checks that there is memory for the state that a client's batch adds. The error kind is
    /// `OutOfMemory`.
    fn admit(&mut self, header: &BatchHeader, now: Timestamp) -> io::Result<()> {
        let Some((memory, _)) = &self.memory else { return Ok(()) };
        if self.refused_at.is_none() && !memory.is_above_eighths(7) {
            return Ok(());
        }
        let now = seconds(now);
        self.refused_at.take_if(|at| at.abs_diff(now) > IN_FLIGHT_SECONDS);
        match self.table.get(header.producer_id) {
            Some(known) if known.is_full_size() || !memory.is_above_eighths(8) => return Ok(()),
            Some(_) => {}
            None if memory.is_above_eighths(7) => self.refused_at = Some(now),
            // An unknown producer may start at any sequence, so this batch could overtake a
            // rejected one, whose retry would then be permanently out of order.
            None if self.refused_at.is_some() && header.base_sequence != 0 => {}
            None => return Ok(()),
        }
        memory.check_pressure();
        Err(memory.reject())
    }

    pub(super) fn update_permit(&mut self) {
        let bytes = self.table.bytes();
        let Some((memory, permit)) = &mut self.memory else { return };
        if permit.bytes() == bytes {
            return;
        }
        permit.resize(bytes);
        memory.check_pressure();
        if let Activity::Replayed { opened_at, trimmed_bytes } = self.activity
            && bytes > trimmed_bytes + (trimmed_bytes / 4).max(TRIM_STEP_BYTES)
            && memory.is_above_eighths(8)
        {
            let memory = Arc::clone(memory);
            self.trim_while_loading(&memory, opened_at);
        }
    }

    /// A snapshot or the log may contain more producers than fit: those evicted before a crash, or
    /// all that a larger budget allowed. Recovery cannot reject any, so it evicts the oldest of
    /// this log. Above 11/8 of the limit it has all that other state leaves, and also evicts those
    /// that are not idle.
    fn trim_while_loading(&mut self, memory: &ProducerMemory, opened_at: Seconds) {
        let protected_seconds = if memory.is_above_eighths(11) { 0 } else { PROTECTED_SECONDS };
        let excess = memory.pool.used_bytes().saturating_sub(memory.pool.limit_bytes() / 4 * 3);
        let mut census = IdleCensus::new(opened_at, protected_seconds, excess);
        census.count(self);
        let mut eviction = census.select();
        self.evict(&mut eviction);
        memory.count_evicted(&eviction);
        self.activity = Activity::Replayed { opened_at, trimmed_bytes: self.table.bytes() };
    }

    fn evict(&mut self, eviction: &mut Eviction) {
        self.table.retain(|entry| !eviction.should_evict(entry));
        if let Some((_, permit)) = &mut self.memory {
            permit.resize(self.table.bytes());
        }
    }
}

#[test]
fn a_recent_producer_without_batches_may_be_evicted() {
    let mut producers = ProducerState::default();
    let now = 1_000;
    producers.table.update(highwater_types::ProducerId::new(1), now, |_| ());
    let mut census = IdleCensus::new(now, PROTECTED_SECONDS, 1);
    census.count(&producers);
    producers.evict(&mut census.select());
    assert_eq!(producers.table.len(), 0);
}
