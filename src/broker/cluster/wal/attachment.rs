//! Whether log objects go to the WAL store (`docs/internals/decisions/29-wal-store.md`).
//!
//! A replay looks there only if its summary names that store. So the first object goes there after
//! such a summary is committed, and every summary names it until one has replaced the last object
//! that was sent there.

use std::sync::Arc;
use std::time::Duration;

use highwater_env::{Mistake, Random};
use highwater_observe::{LogInterval, info, warn};
use highwater_storage::remote::wal::Place;
use highwater_storage::remote::{StoreError, WalStore, WalStoreSession, WalStoreStatus};
use parking_lot::Mutex;

use super::{StopOnDrop, Wal};

/// The bucket takes over after this many objects in a row that it has stored first.
const DELAYS_MAX: u32 = 3;

#[derive(Debug, Default)]
pub struct Attachment(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    phase: Phase,
    /// The number after the last object that was sent to the WAL store.
    inserted_end: u64,
    delays: u32,
    is_stopping: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Detached,
    /// It waits for a summary that names the store.
    Attaching(WalStoreSession),
    Attached(WalStoreSession),
    /// It waits for a summary that names none, at `end` or later.
    Detaching {
        id: u64,
        end: u64,
    },
}

impl Attachment {
    fn phase(&self) -> Phase {
        self.0.lock().phase.clone()
    }

    pub(crate) fn is_attached(&self) -> bool {
        matches!(self.0.lock().phase, Phase::Attached(_))
    }

    /// False once a replay no longer reads the WAL store.
    pub(super) fn is_needed(&self) -> bool {
        self.0.lock().phase != Phase::Detached
    }

    pub fn attach(&self, session: WalStoreSession) {
        let mut state = self.0.lock();
        if state.phase == Phase::Detached && !state.is_stopping {
            state.phase = Phase::Attaching(session);
            state.delays = 0;
        }
    }

    /// Sends all further objects to the bucket. Returns false if that was so already.
    pub fn detach(&self) -> bool {
        let mut state = self.0.lock();
        let (Phase::Attaching(session) | Phase::Attached(session)) = &state.phase else {
            return false;
        };
        state.phase = Phase::Detaching { id: session.id, end: state.inserted_end };
        true
    }

    /// As [`Self::detach`], for good.
    pub fn stop(&self) {
        self.0.lock().is_stopping = true;
        self.detach();
    }

    /// Returns the session if the object `number` is to be sent to the WAL store.
    pub fn route(&self, number: u64) -> Option<WalStoreSession> {
        let mut state = self.0.lock();
        let session = match &state.phase {
            Phase::Attached(session) => session.clone(),
            Phase::Attaching(session) if Mistake::InsertBeforeAttaching.is_planted() => {
                session.clone()
            }
            Phase::Detached | Phase::Attaching(_) | Phase::Detaching { .. } => return None,
        };
        state.inserted_end = number + 1;
        Some(session)
    }

    /// Returns a reason to detach, if where an object has been stored gives one.
    pub(super) fn judge(&self, place: &Place) -> Option<String> {
        let mut state = self.0.lock();
        match place {
            Place::Bucket => {}
            Place::WalStore => state.delays = 0,
            Place::BucketAfterDelay => state.delays += 1,
            Place::BucketAfterError(error) => return Some(error.to_string()),
        }
        (state.delays >= DELAYS_MAX).then(|| "it is slower than the bucket".to_owned())
    }

    /// The id that a summary must name, if a replay continues with the object `next`.
    pub fn id_for_summary(&self, next: u64) -> Option<u64> {
        match self.0.lock().phase {
            Phase::Detached => None,
            Phase::Attaching(ref session) | Phase::Attached(ref session) => Some(session.id),
            Phase::Detaching { id, end } => (next < end).then_some(id),
        }
    }

    /// Records the commit of the summary for which [`Self::id_for_summary`] has returned `named`.
    pub fn summarized(&self, named: Option<u64>) {
        let mut state = self.0.lock();
        state.phase = match (std::mem::take(&mut state.phase), named) {
            (Phase::Attaching(session), Some(_)) => Phase::Attached(session),
            (Phase::Detaching { .. }, None) => Phase::Detached,
            (phase, _) => phase,
        };
    }
}

const STEP: Duration = Duration::from_millis(250);
/// An idle broker notices only by this that the store is down, or may have lost its objects.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Attaching and detaching each take a summary.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

struct Supervisor<'a> {
    wal: &'a Wal,
    store: &'a WalStore,
    random: &'a dyn Random,
    backoff: Duration,
    attempted_at: Duration,
    next_check: Duration,
    warnings: LogInterval<60>,
    last_reason: String,
}

/// The thread that attaches the write-ahead log to the WAL store, and detaches it when that has
/// changed. It exists only if there is one.
pub(super) fn supervise(wal: &Arc<Wal>, store: &WalStore, random: &dyn Random) {
    let _stop = StopOnDrop(Arc::clone(wal));
    let mut supervisor = Supervisor {
        wal,
        store,
        random,
        backoff: Duration::ZERO,
        attempted_at: Duration::ZERO,
        next_check: Duration::ZERO,
        warnings: LogInterval::new(),
        last_reason: String::new(),
    };
    while !wal.incarnation.ended().is_requested() {
        supervisor.step(wal.incarnation.clock().monotonic());
        wal.queue.pause(STEP);
    }
}

impl Supervisor<'_> {
    fn step(&mut self, now: Duration) {
        let wal = self.wal;
        match wal.attachment.phase() {
            Phase::Detached if now >= self.attempted_at + self.backoff => self.try_to_attach(now),
            Phase::Attaching(_) => wal.queue.request_summary(),
            Phase::Attached(session) => {
                if let Some(reason) = self.obstacle().or_else(|| self.check(&session, now)) {
                    wal.detach(&reason);
                }
            }
            Phase::Detaching { end, .. } if wal.queue.position().objects >= end => {
                wal.queue.request_summary();
            }
            Phase::Detached | Phase::Detaching { .. } => {}
        }
    }

    fn try_to_attach(&mut self, now: Duration) {
        let opened = match self.obstacle() {
            Some(reason) => Err(reason),
            None => {
                let has_lasted = now >= self.attempted_at + 2 * BACKOFF_MAX;
                self.backoff = if has_lasted { BACKOFF_MIN } else { 2 * self.backoff };
                self.backoff = self.backoff.clamp(BACKOFF_MIN, BACKOFF_MAX);
                self.attempted_at = now;
                self.open().map_err(|error| error.to_string())
            }
        };
        let location = &self.store.location;
        match opened {
            Ok((session, status)) => {
                if !status.is_synchronous {
                    warn!(
                        location,
                        "PostgreSQL has no synchronous_standby_names; unless it replicates in another way, losing it together with a broker loses acknowledged records"
                    );
                }
                info!(location, "writing the write-ahead log to the WAL store");
                self.wal.attachment.attach(session);
                self.wal.queue.request_summary();
            }
            Err(_) if self.wal.incarnation.ended().is_requested() => {}
            Err(reason) if self.warnings.is_due(now.as_secs()) || reason != self.last_reason => {
                warn!(
                    location,
                    reason, "cannot use the WAL store; writing to the bucket, and retrying"
                );
                self.last_reason = reason;
            }
            Err(_) => {}
        }
    }

    /// Why another broker could not read what this one writes there.
    fn obstacle(&self) -> Option<String> {
        let members = Arc::clone(&self.wal.incarnation.members().borrow());
        let location = Some(&self.store.location);
        let (other, _) =
            members.iter().find(|(_, member)| member.wal_store.as_ref() != location)?;
        Some(format!("broker {other} has another highwater.wal.store, or none"))
    }

    fn open(&self) -> Result<(WalStoreSession, WalStoreStatus), StoreError> {
        let owner = self.wal.incarnation.store_id().ok_or(StoreError::Closed)?;
        let session = self.store.open(&self.wal.store, &owner, self.random.next_u64())?;
        Ok((session, self.status()?))
    }

    /// Returns a reason to detach.
    fn check(&mut self, session: &WalStoreSession, now: Duration) -> Option<String> {
        if now < self.next_check {
            return None;
        }
        self.next_check = now + CHECK_INTERVAL;
        match self.status() {
            Ok(status) if status.continues(session) => None,
            Ok(_) => Some("it has been restarted or replaced".to_owned()),
            Err(error) => Some(error.to_string()),
        }
    }

    fn status(&self) -> Result<WalStoreStatus, StoreError> {
        let owner = self.wal.incarnation.store_id();
        let status = self.store.status(&self.wal.store, owner.as_deref())?;
        let metrics = &self.wal.store.metrics.wal;
        metrics.store_synchronous.set(status.is_synchronous.into());
        metrics.store_bytes.set(status.bytes.cast_signed());
        Ok(status)
    }
}
