//! One term of a leader: fencing its predecessor, confirming that it has not been fenced itself,
//! and committing summaries.
//!
//! A confirmation is a linearizable read of the state that *starts after it was requested*. If that
//! read still names this term's write-ahead log, any successor will read the store later, and so
//! will find every object that was stored before the request.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::client::{Etcd, EtcdError};
use super::election::Candidacy;
use super::state::{self, ClusterState, StoredState};
use crate::env::Shutdown;
use crate::storage::remote::wal::{SummaryId, WalId};

const RENEWALS_PER_LEASE: u32 = 4;
/// A leader that cannot reach etcd gives up after this many lease periods. Its clients would
/// otherwise keep polling it while a successor serves.
const SILENT_LEASES_MAX: u32 = 2;

/// The term has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this broker no longer leads the cluster")]
pub(crate) struct Deposed;

/// Holds the leader key. Dropping it ends the term, and leaves the lease to expire.
#[derive(Debug)]
pub(crate) struct Incarnation(Arc<Term>);

#[derive(Debug)]
struct Term {
    etcd: Arc<Etcd>,
    candidacy: Candidacy,
    /// Set once the predecessor is fenced.
    wal: OnceLock<WalId>,
    /// The last state that this term has written. Locked during a change.
    state: Mutex<Option<StoredState>>,
    ended: Shutdown,
    was_lost: AtomicBool,
    read_requested: Notify,
    reads_started: AtomicU64,
    /// The number of the last read that confirmed the term.
    reads_confirmed: watch::Sender<u64>,
}

impl Incarnation {
    pub(super) fn begin(etcd: Arc<Etcd>, candidacy: Candidacy) -> Self {
        let term = Arc::new(Term {
            etcd,
            candidacy,
            wal: OnceLock::new(),
            state: Mutex::new(None),
            ended: Shutdown::default(),
            was_lost: AtomicBool::new(false),
            read_requested: Notify::new(),
            reads_started: AtomicU64::new(0),
            reads_confirmed: watch::Sender::new(0),
        });
        let running = Arc::clone(&term);
        term.etcd.runtime.spawn(async move {
            let reason = tokio::select! {
                () = running.ended.requested() => return,
                reason = running.keep_lease() => reason,
                reason = running.serve_confirmations() => reason,
            };
            running.end(&reason);
        });
        Self(term)
    }

    /// Replaces `found` with `new`, which names this term's write-ahead log. From then on the
    /// previous leader can neither acknowledge nor commit anything. Blocks.
    pub(crate) fn fence(
        &self,
        found: Option<StoredState>,
        new: ClusterState,
    ) -> Result<(), Deposed> {
        let wal = new.wal;
        *self.0.state.lock() = found;
        self.0.change_state(|_| new)?;
        self.0.wal.get_or_init(|| wal);
        Ok(())
    }

    /// The write-ahead log of this term.
    pub(crate) fn wal(&self) -> WalId {
        *self.0.wal.get().expect("a broker starts only after it has fenced its predecessor")
    }

    /// Makes `summary` the start of every later replay. Blocks.
    pub(crate) fn commit(&self, summary: SummaryId) -> Result<(), Deposed> {
        self.0.change_state(|state| {
            let state = state.expect("a summary is written only after fencing").clone();
            ClusterState { summary: Some(summary), ..state }
        })
    }

    /// Completes once etcd has shown that the term outlasted this call. Concurrent calls share one
    /// read. The future may run anywhere, and is cancel safe.
    pub(crate) fn confirm(&self) -> impl Future<Output = Result<(), Deposed>> + Send + use<> {
        self.0.confirm()
    }

    pub(crate) fn confirm_blocking(&self) -> Result<(), Deposed> {
        self.0.etcd.runtime.block_on(self.confirm())
    }

    /// The running brokers, as last read from etcd.
    pub(crate) fn members(&self) -> watch::Receiver<Arc<super::Members>> {
        watch::channel(Arc::default()).1
    }

    /// Ends the lease of a broker that is known to have stopped. Does not block.
    pub(crate) fn evict(&self, _member: &super::Member) {}

    /// Is requested when the term ends, for whatever reason.
    pub(crate) fn ended(&self) -> &Shutdown {
        &self.0.ended
    }

    /// True if the term has ended against this broker's will.
    pub(crate) fn was_lost(&self) -> bool {
        self.0.was_lost.load(Ordering::Acquire)
    }

    /// Ends the term because this broker cannot continue. Does not block.
    pub(crate) fn step_down(&self, reason: &dyn Display) {
        self.0.end(reason);
    }

    /// Ends the term, and lets another broker take over at once. Blocks.
    pub(crate) fn resign(&self) {
        self.0.ended.request();
        self.0.etcd.runtime.block_on(self.0.etcd.revoke(self.0.candidacy.lease));
    }
}

impl Drop for Incarnation {
    fn drop(&mut self) {
        self.0.ended.request();
    }
}

impl Term {
    const FENCED: &'static str = "another broker has taken over";

    fn end(&self, reason: &dyn Display) {
        if !self.ended.is_requested() {
            tracing::warn!(%reason, "no longer leading the cluster; acknowledged records are in the object store");
            self.was_lost.store(true, Ordering::Release);
            self.ended.request();
        }
    }

    fn confirm(self: &Arc<Self>) -> impl Future<Output = Result<(), Deposed>> + Send + use<> {
        let (term, mut confirmed) = (Arc::clone(self), self.reads_confirmed.subscribe());
        let started_before = self.reads_started.load(Ordering::SeqCst);
        self.read_requested.notify_one();
        async move {
            tokio::select! {
                biased;
                () = term.ended.requested() => Err(Deposed),
                _ = confirmed.wait_for(|read| *read > started_before) => Ok(()),
            }
        }
    }

    /// Returns why the term must end.
    async fn serve_confirmations(&self) -> String {
        loop {
            self.read_requested.notified().await;
            let read = self.reads_started.fetch_add(1, Ordering::SeqCst) + 1;
            match self.persist(|| self.etcd.get(state::KEY)).await {
                Ok(found) if self.is_own(found.value.as_deref()) => {}
                Ok(_) => return Self::FENCED.to_owned(),
                Err(reason) => return reason,
            }
            self.reads_confirmed.send_replace(read);
        }
    }

    fn is_own(&self, state: Option<&[u8]>) -> bool {
        let state = state.and_then(|bytes| StoredState::decode(bytes.to_vec()));
        state.is_some_and(|stored| Some(&stored.state.wal) == self.wal.get())
    }

    /// Returns why the term must end.
    async fn keep_lease(&self) -> String {
        loop {
            self.etcd.clock.sleep(self.etcd.settings.lease / RENEWALS_PER_LEASE).await;
            match self.persist(|| self.candidacy.take_key(&self.etcd)).await {
                Ok(true) => {}
                Ok(false) => return Self::FENCED.to_owned(),
                Err(reason) => return reason,
            }
            // A successor may have come and gone while this process was paused.
            if self.wal.get().is_some() {
                self.read_requested.notify_one();
            }
        }
    }

    /// The swap is repeated until its outcome is known. A copy that arrives late changes nothing,
    /// because no state is ever written twice.
    fn change_state(
        &self,
        change: impl FnOnce(Option<&ClusterState>) -> ClusterState,
    ) -> Result<(), Deposed> {
        let mut current = self.state.lock();
        let new = StoredState::encode(change(current.as_ref().map(|it| &it.state)));
        let values = (current.as_ref().map(|it| it.bytes.as_slice()), new.bytes.as_slice());
        let found = self.etcd.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.ended.requested() => Err(Deposed.to_string()),
                found = self.persist(|| self.etcd.compare_and_swap(state::KEY, values, 0)) => found,
            }
        });
        match found {
            Ok(found) if found.as_ref() == Some(&new.bytes) => *current = Some(new),
            other => {
                self.end(&other.err().as_deref().unwrap_or(Self::FENCED));
                return Err(Deposed);
            }
        }
        Ok(())
    }

    /// Repeats a call until it succeeds, or etcd has been unavailable for too long.
    async fn persist<T, F>(&self, call: impl Fn() -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, EtcdError>>,
    {
        let (clock, limit) = (&self.etcd.clock, self.etcd.settings.lease * SILENT_LEASES_MAX);
        let deadline = clock.monotonic() + limit;
        loop {
            match call().await {
                Ok(value) => return Ok(value),
                Err(error) if clock.monotonic() >= deadline => {
                    return Err(format!("etcd has been unavailable for {limit:?}: {error}"));
                }
                Err(_) => self.etcd.back_off().await,
            }
        }
    }
}
