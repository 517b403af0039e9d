//! The thread that attaches the write-ahead log to the WAL store, and detaches it when that has
//! changed. It exists only if there is one.

use std::sync::Arc;
use std::time::Duration;

use highwater_env::Random;
use highwater_observe::{LogInterval, info, warn};
use highwater_storage::remote::{StoreError, WalStore, WalStoreSession, WalStoreStatus};

use super::attachment::Phase;
use super::{StopOnDrop, Wal};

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

pub(super) fn run(wal: &Arc<Wal>, store: &WalStore, random: &dyn Random) {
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
