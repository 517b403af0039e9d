//! One run of a broker in a cluster: its lease, its write-ahead log's key, and what it knows of the
//! other keys.
//!
//! A confirmation is a linearizable read that *starts after it was requested*. If that read finds
//! the write-ahead log open, whoever closes the log will read the store later, and so will find
//! every object that was stored before the request.
//!
//! Every call is repeated until its outcome is known. If etcd stays unavailable, the incarnation
//! ends. While etcd is out of space, no broker can take over, so a write waits for as long as that
//! lasts. The methods that return a `Result` block.

mod tasks;

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use highwater_env::{Clock, Mistake, Shutdown};
use highwater_observe::{LogInterval, warn};
use highwater_storage::remote::wal::{EntryId, SummaryId, WalId};
use highwater_types::BrokerId;
use tokio::sync::{Notify, watch};

use super::client::{Etcd, EtcdError};
use super::export::{self, CutState, Kept};
use super::lock::{Claim, Urgency};
use super::state::{self, ClusterState, Member, Members, MetadataRoot, Stored, WalState};
use super::view::View;
use crate::cluster_version;

/// A broker that cannot reach etcd gives up after this many lease periods. Its clients would
/// otherwise keep polling it while others lead its partitions.
const SILENT_LEASES_MAX: u32 = 2;
const NO_SPACE_BACKOFF: Duration = Duration::from_secs(1);
/// All brokers together react to changes of the keys at most once in this time, on average.
const REACTION_INTERVAL: Duration = Duration::from_millis(2);
const FENCED: &str = "another broker has fenced this one";

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this broker has left the cluster")]
pub struct Deposed;

/// Dropping it ends the incarnation, and leaves the lease to expire.
#[derive(Debug)]
pub struct Incarnation(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    etcd: Arc<Etcd>,
    node: BrokerId,
    member: Member,
    /// The number of confirmed objects in the log, which its key follows.
    confirmed_end: watch::Sender<u64>,
    /// The number of objects that are stored, and may be confirmed by the next read.
    stored_end: AtomicU64,
    /// For the newest export that a confirmation has found.
    cut: watch::Sender<Option<CutState>>,
    ended: Shutdown,
    was_lost: AtomicBool,
    read_requested: Notify,
    reads_started: AtomicU64,
    /// The number of the last read that found the log open.
    reads_confirmed: watch::Sender<u64>,
    members: watch::Sender<Arc<Members>>,
    /// The newest state that any read has found.
    state: watch::Sender<Option<Stored<ClusterState>>>,
    /// The newest entry of the metadata log that the image has.
    applied: watch::Sender<EntryId>,
    /// Ahead of `applied` while the listeners to an entry run, which can take long.
    published: watch::Sender<EntryId>,
    is_outdated: AtomicBool,
    locks_taken: AtomicU64,
    no_space_log: LogInterval<10>,
}

impl Incarnation {
    pub(super) fn begin(etcd: Arc<Etcd>, node: BrokerId, member: Member, view: View) -> Self {
        let shared = Arc::new(Shared {
            etcd,
            node,
            member,
            confirmed_end: watch::Sender::new(0),
            stored_end: AtomicU64::new(0),
            cut: watch::Sender::new(None),
            ended: Shutdown::default(),
            was_lost: AtomicBool::new(false),
            read_requested: Notify::new(),
            reads_started: AtomicU64::new(0),
            reads_confirmed: watch::Sender::new(0),
            members: watch::Sender::new(Arc::new(view.members)),
            state: watch::Sender::new(view.state),
            applied: watch::Sender::default(),
            published: watch::Sender::default(),
            is_outdated: AtomicBool::new(false),
            locks_taken: AtomicU64::new(0),
            no_space_log: LogInterval::new(),
        });
        let running = Arc::clone(&shared);
        shared.etcd.runtime.spawn(async move { running.run(view.revision).await });
        Self(shared)
    }

    pub fn node_id(&self) -> BrokerId {
        self.0.node
    }

    pub fn wal(&self) -> WalId {
        self.0.member.wal
    }

    /// The clock for everything that waits for etcd, the store or another broker.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.0.etcd.clock
    }

    /// Makes `summary` the start of every later replay of this incarnation's log.
    pub fn commit(&self, summary: SummaryId) -> Result<(), Deposed> {
        let change = |state| WalState { summary: Some(summary), ..state };
        let is_open = self.call(|etcd| etcd.change_if_open(self.wal(), change))?;
        let is_open = is_open || Mistake::CommitSummaryWhenClosed.is_planted();
        if is_open { Ok(()) } else { Err(self.0.end(&FENCED)) }
    }

    /// Has etcd learn soon that the objects below `confirmed_end` exist, so that their loss is
    /// noticed. Does not block.
    pub fn record_end(&self, confirmed_end: u64) {
        self.0.confirmed_end.send_replace(confirmed_end);
    }

    /// As [`Self::record_end`], and waits until etcd has it.
    pub fn record_end_now(&self, confirmed_end: u64) -> Result<(), Deposed> {
        self.call(|etcd| etcd.raise_end(self.wal(), confirmed_end))
    }

    /// Records the end now, for an incarnation that has ended. Does not wait for an unavailable
    /// etcd. Blocks.
    pub fn record_final_end(&self, confirmed_end: u64) {
        let etcd = &self.0.etcd;
        // After a failure, the end is known as it is after a crash.
        let _ = etcd.runtime.block_on(etcd.raise_end(self.wal(), confirmed_end));
    }

    /// True while the image has lacked a change for a second. It may be a revoked right.
    pub fn is_outdated(&self) -> bool {
        self.0.is_outdated.load(Ordering::Acquire)
    }

    /// Completes once etcd has shown that the incarnation outlasted this call, and the image has
    /// every change before it. Concurrent calls share one read. The future may run anywhere, and is
    /// cancel safe.
    pub fn confirm(&self) -> impl Future<Output = Result<(), Deposed>> + Send + use<> {
        let shared = Arc::clone(&self.0);
        let is_open = self.0.confirm_open();
        async move {
            is_open.await?;
            let head = shared.head();
            let mut applied = shared.applied.subscribe();
            shared.unless_ended(applied.wait_for(|applied| *applied >= head)).await.map(drop)
        }
    }

    /// As [`Self::confirm`], without waiting for the image. `Self::head` is then current.
    pub fn confirm_blocking(&self) -> Result<(), Deposed> {
        self.0.etcd.runtime.block_on(self.0.confirm_open())
    }

    /// As [`Self::confirm_blocking`], before the objects below `end` are acknowledged.
    pub fn confirm_objects(&self, end: u64) -> Result<(), Deposed> {
        self.0.stored_end.store(end, Ordering::SeqCst);
        self.confirm_blocking()
    }

    /// What an export needs now. One that begins later needs nothing that was unused before this
    /// call.
    pub fn kept_for_export(&self) -> Result<Kept, Deposed> {
        let found = self.call(|etcd| etcd.get(export::KEY))?.value;
        Ok(Kept::of(if Mistake::DeleteDuringExport.is_planted() { None } else { found }))
    }

    /// The running brokers, as last read from etcd.
    pub fn members(&self) -> watch::Receiver<Arc<Members>> {
        self.0.members.subscribe()
    }

    /// Ends the lease of a broker that is known to have stopped. Does not block.
    pub fn evict(&self, member: &Member) {
        let etcd = Arc::clone(&self.0.etcd);
        let lease = member.lease;
        self.0.etcd.runtime.spawn(async move { etcd.revoke(lease).await });
    }

    /// Reads all keys now.
    pub fn view(&self) -> Result<View, Deposed> {
        self.call(Etcd::view).inspect(|view| self.0.saw(view.state.as_ref()))
    }

    /// Fences the owner of a write-ahead log.
    pub fn close_wal(&self, id: WalId) -> Result<(), Deposed> {
        if Mistake::FenceWithoutClosing.is_planted() {
            return Ok(());
        }
        self.call(|etcd| etcd.close(id))
    }

    /// Deletes the key of a closed write-ahead log.
    pub fn forget_wal(&self, id: WalId, found: &Stored<WalState>) -> Result<(), Deposed> {
        let key = id.to_string();
        self.call(|etcd| etcd.compare_and_swap(&key, Some(&found.bytes), None, 0)).map(drop)
    }

    /// The newest entry of the metadata log that this broker knows of.
    pub(crate) fn head(&self) -> EntryId {
        self.0.head()
    }

    pub fn store_id(&self) -> Option<String> {
        self.0.state.borrow().as_ref().map(|state| state.value.store_id.clone())
    }

    /// The cluster version as of the newest entry that this broker knows of.
    pub fn cluster_version(&self) -> i16 {
        match self.0.state.borrow().as_ref().map(|state| state.value.metadata) {
            Some(MetadataRoot::Entry { version, .. }) => version,
            _ => cluster_version::UNRECORDED,
        }
    }

    /// Commits the entry `new` after `previous`. A conflict ends the incarnation: its lease has
    /// lapsed, and it cannot tell whether an earlier attempt had succeeded. `version` is the
    /// cluster version after the entry.
    pub(crate) fn advance_head(
        &self,
        previous: EntryId,
        new: EntryId,
        version: i16,
    ) -> Result<(), Deposed> {
        let conflict = || self.0.end(&"another broker has changed the metadata at the same time");
        let found =
            self.0.state.borrow().clone().filter(|state| state.value.head() == Some(previous));
        let found = found.ok_or_else(conflict)?;
        let metadata = MetadataRoot::Entry { head: new, version };
        let state = ClusterState { metadata, ..found.value.clone() };
        let committed = self.call(|etcd| etcd.replace(state::KEY, Some(&found), state.clone()))?;
        self.0.saw(Some(&committed.ok_or_else(conflict)?));
        Ok(())
    }

    pub(crate) fn applied(&self) -> EntryId {
        *self.0.applied.borrow()
    }

    pub(crate) fn begin_publishing(&self, entry: EntryId) {
        self.0.published.send_replace(entry);
    }

    pub(crate) fn set_applied(&self, entry: EntryId) {
        self.begin_publishing(entry);
        self.0.applied.send_replace(entry);
    }

    /// Waits until the head is beyond the image, or `members` has changed.
    pub fn wait_for_change(
        &self,
        members: &mut watch::Receiver<Arc<Members>>,
    ) -> Result<(), Deposed> {
        let mut state = self.0.state.subscribe();
        self.0.etcd.runtime.block_on(self.0.unless_ended(async {
            tokio::select! {
                _ = state.wait_for(|state| head_of(state.as_ref()) > self.applied()) => {}
                _ = members.changed() => {}
            }
        }))
    }

    /// Takes the lock for changes of the metadata. [`Self::head`] is then current. The inner error
    /// is etcd's refusal of any write. `urgency` may change during the wait.
    pub(crate) fn lock(
        &self,
        urgency: impl Fn() -> Urgency,
    ) -> Result<Result<(), EtcdError>, Deposed> {
        let claim =
            Claim::new(&self.0.member, self.0.locks_taken.fetch_add(1, Ordering::AcqRel) + 1);
        let try_acquire = || async {
            match claim.try_acquire(&self.0.etcd, urgency()).await {
                Err(EtcdError::NoSpace) => Ok(Err(EtcdError::NoSpace)),
                Ok(false) => {
                    self.0.pace().await;
                    Ok(Ok(false))
                }
                result => result.map(Ok),
            }
        };
        let mut is_acquired = Ok(false);
        while is_acquired == Ok(false) {
            is_acquired = self.call(|_| try_acquire())?;
        }
        self.confirm_blocking().map(|()| is_acquired.map(drop))
    }

    pub(crate) fn unlock(&self) -> Result<(), Deposed> {
        let claim = Claim::new(&self.0.member, self.0.locks_taken.load(Ordering::Acquire));
        self.call(|etcd| claim.release(etcd))
    }

    /// Waits for `duration` on [`Self::clock`].
    pub(crate) fn pause(&self, duration: Duration) -> Result<(), Deposed> {
        let Self(shared) = self;
        shared.etcd.runtime.block_on(shared.unless_ended(async {
            if !duration.is_zero() {
                shared.etcd.clock.sleep(duration).await;
            }
        }))
    }

    /// Is requested when the incarnation ends, for whatever reason.
    pub fn ended(&self) -> &Shutdown {
        &self.0.ended
    }

    /// True if the incarnation has ended against this broker's will.
    pub fn was_lost(&self) -> bool {
        self.0.was_lost.load(Ordering::Acquire)
    }

    /// Ends the incarnation because this broker cannot continue. Does not block.
    pub fn step_down(&self, reason: &dyn Display) {
        self.0.end(reason);
    }

    /// Ends the incarnation, and lets the other brokers take over at once. Blocks.
    pub fn resign(&self) {
        self.0.ended.request();
        self.0.etcd.runtime.block_on(self.0.etcd.revoke(self.0.member.lease));
    }

    fn call<'a, T, F>(&'a self, call: impl Fn(&'a Etcd) -> F) -> Result<T, Deposed>
    where
        F: Future<Output = Result<T, EtcdError>>,
    {
        let Self(shared) = self;
        let result = shared.unless_ended(shared.retry_transient(|| call(&shared.etcd)));
        shared.etcd.runtime.block_on(result)?.map_err(|reason| shared.end(&reason))
    }
}

impl Drop for Incarnation {
    fn drop(&mut self) {
        self.0.ended.request();
    }
}

impl Shared {
    fn end(&self, reason: &dyn Display) -> Deposed {
        if !self.ended.is_requested() {
            warn!(%reason, "leaving the cluster; acknowledged records are in the object store");
            self.was_lost.store(true, Ordering::Release);
            self.ended.request();
        }
        Deposed
    }

    async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Result<T, Deposed> {
        tokio::select! {
            biased;
            () = self.ended.requested() => Err(Deposed),
            result = work => Ok(result),
        }
    }

    fn head(&self) -> EntryId {
        head_of(self.state.borrow().as_ref())
    }

    /// Reads complete in any order, so only a newer state counts.
    fn saw(&self, found: Option<&Stored<ClusterState>>) {
        self.state.send_if_modified(|known| {
            let is_newer = head_of(found) > head_of(known.as_ref());
            if is_newer {
                *known = found.cloned();
            }
            is_newer
        });
    }

    fn confirm_open(self: &Arc<Self>) -> impl Future<Output = Result<(), Deposed>> + Send + use<> {
        let shared = Arc::clone(self);
        let mut confirmed = self.reads_confirmed.subscribe();
        let started_before = self.reads_started.load(Ordering::SeqCst);
        self.read_requested.notify_one();
        async move {
            shared.unless_ended(confirmed.wait_for(|read| *read > started_before)).await.map(drop)
        }
    }

    /// Follows each reaction to a watch. In a failover every broker changes keys, and each change
    /// wakes every broker, so the requests would otherwise grow with the square of their number.
    async fn pace(&self) {
        let brokers = u32::try_from(self.members.borrow().len()).unwrap_or(u32::MAX);
        let shortest = REACTION_INTERVAL.saturating_mul(brokers);
        // The lease is random, which keeps the brokers from trying the lock together.
        let jitter = shortest / 100 * (self.member.lease.unsigned_abs() % 100) as u32;
        self.etcd.clock.sleep(shortest + jitter).await;
    }

    /// Repeats a call until it succeeds, or etcd has been unavailable for too long.
    async fn retry_transient<T, F>(&self, call: impl Fn() -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, EtcdError>>,
    {
        let clock = &self.etcd.clock;
        let limit = self.etcd.settings.lease * SILENT_LEASES_MAX;
        let mut deadline = clock.monotonic() + limit;
        loop {
            match call().await {
                Ok(value) => return Ok(value),
                Err(error @ EtcdError::NoSpace) => {
                    if self.no_space_log.is_due(clock.monotonic().as_secs()) {
                        warn!(%error, "waiting to write to etcd; no partition can change its leader");
                    }
                    clock.sleep(NO_SPACE_BACKOFF).await;
                    deadline = clock.monotonic() + limit;
                }
                Err(error) if clock.monotonic() >= deadline => {
                    return Err(format!("etcd has been unavailable for {limit:?}: {error}"));
                }
                Err(_) => self.etcd.back_off().await,
            }
        }
    }
}

fn head_of(state: Option<&Stored<ClusterState>>) -> EntryId {
    state.and_then(|state| state.value.head()).unwrap_or_default()
}
