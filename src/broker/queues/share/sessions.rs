//! Share sessions: the partitions that a member fetches from this broker, and the order of its
//! requests.
//!
//! A session lasts until the member closes or replaces it, or until its owner is dropped, which for
//! a Kafka client is the connection that opened it. Closing releases the member's records.
//! Replacing does not, because locks belong to the member.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use highwater_broker_partitions::partition::FetchPurgatory;
use highwater_env::BytePermit;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::group::Group;
use super::working_set::WorkingSet;
use super::{ShareRequestError, TopicIdPartition};

/// A fetch may visit all partitions of its session on an async thread.
const PARTITIONS_MAX: usize = 16_384;

/// The memory of a session and of its group, without the group's name and the partitions.
const SESSION_BYTES: usize = 2 << 10;

/// The memory of one partition of a session, with that of a fetch that waits for it.
const PARTITION_BYTES: usize = 384;

/// The most working sets that are kept for later fetches.
const WORKING_SETS_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct ShareSession {
    pub(super) group: Arc<Group>,
    pub(super) member: Arc<str>,
    /// The fetches that must end with the session, or when its partitions change.
    pub(super) waiters: FetchPurgatory,
    has_ended: AtomicBool,
    on_change: Notify,
    /// The member may hold records on other brokers.
    is_routed: AtomicBool,
    state: Mutex<SessionState>,
}

#[derive(Debug)]
pub(super) struct SessionState {
    next_epoch: i32,
    pub(super) partitions: BTreeMap<TopicIdPartition, SessionPartition>,
    /// Counts the changes of `partitions`.
    pub(super) version: u64,
    /// Those that no fetch is using. They keep their share-partitions loaded.
    working_sets: Vec<WorkingSet>,
    memory: BytePermit,
    /// `None` once the session has ended.
    slot: Option<Slot>,
}

#[derive(Debug)]
pub(super) struct SessionPartition {
    /// The next response lists the partition even without records: it is new, or had an error.
    pub(super) must_report: bool,
}

impl SessionState {
    pub(super) fn keep_working_set(&mut self, set: WorkingSet) {
        if set.version == self.version && self.working_sets.len() < WORKING_SETS_MAX {
            self.working_sets.push(set);
        }
    }
}

impl ShareSession {
    /// Opens a session, which replaces the member's previous one.
    pub(super) fn open(
        group: &Arc<Group>,
        member: &str,
        sessions_max: usize,
    ) -> Result<Arc<Self>, ShareRequestError> {
        let mut sessions = group.sessions.lock();
        let inherited = sessions.remove(member).and_then(|previous| previous.end());
        let slot = inherited.or_else(|| group.delivery.session_slots.take(sessions_max));
        let slot = Some(slot.ok_or(ShareRequestError::TooManySessions)?);
        let mut memory = group.delivery.memory.empty_permit();
        if !group.delivery.try_grow(&mut memory, SESSION_BYTES + group.name.len()) {
            return Err(ShareRequestError::NoMemory);
        }
        let session = Self::new(group, member, memory, slot);
        sessions.insert(Arc::clone(&session.member), Arc::clone(&session));
        Ok(session)
    }

    fn new(group: &Arc<Group>, member: &str, memory: BytePermit, slot: Option<Slot>) -> Arc<Self> {
        let state = SessionState {
            next_epoch: 1,
            partitions: BTreeMap::new(),
            version: 0,
            working_sets: Vec::new(),
            memory,
            slot,
        };
        Arc::new(Self {
            group: Arc::clone(group),
            member: member.into(),
            waiters: FetchPurgatory::default(),
            has_ended: AtomicBool::new(false),
            on_change: Notify::new(),
            is_routed: AtomicBool::new(false),
            state: Mutex::new(state),
        })
    }

    /// A fetch checks this under the lock of a share-partition, so that it acquires nothing after
    /// the member's records have been released.
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, SessionState> {
        self.state.lock()
    }

    pub(super) fn take_working_set(&self) -> WorkingSet {
        let mut state = self.lock();
        state.working_sets.pop().unwrap_or_else(|| {
            let memory = self.group.delivery.memory.empty_permit();
            WorkingSet::new(state.version, state.partitions.keys().copied(), memory)
        })
    }

    /// Accepts the request with this epoch if it is the next one.
    pub(super) fn advance(&self, epoch: i32) -> Result<(), ShareRequestError> {
        let mut state = self.lock();
        if state.next_epoch != epoch {
            return Err(ShareRequestError::WrongSessionEpoch);
        }
        state.next_epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(())
    }

    /// Adds and removes partitions. After an error, the session must be closed.
    pub(super) fn update(
        &self,
        added: impl Iterator<Item = TopicIdPartition>,
        forgotten: &[TopicIdPartition],
    ) -> Result<(), ShareRequestError> {
        let state = &mut *self.lock();
        let count_before = state.partitions.len();
        for id in added {
            state.partitions.entry(id).or_insert(SessionPartition { must_report: true });
        }
        let mut has_changed = state.partitions.len() != count_before;
        for id in forgotten {
            has_changed |= state.partitions.remove(id).is_some();
        }
        if has_changed {
            self.outdate_fetches(state);
        }
        let SessionState { partitions, memory, .. } = state;
        if partitions.len() > PARTITIONS_MAX {
            return Err(ShareRequestError::Invalid(
                "A share session can have at most 16384 partitions.",
            ));
        }
        let bytes = SESSION_BYTES + self.group.name.len() + partitions.len() * PARTITION_BYTES;
        if !self.group.delivery.try_grow(memory, bytes) {
            return Err(ShareRequestError::NoMemory);
        }
        memory.resize(bytes);
        Ok(())
    }

    /// Ends the session and releases the member's records, unless it has been replaced.
    pub(super) fn close(&self) {
        // The lock keeps a successor from acquiring records that would be released here.
        let mut sessions = self.group.sessions.lock();
        if self.end().is_none() {
            return;
        }
        sessions.remove(&self.member);
        // A shutdown is not the member's failure, so it must not use up a delivery attempt.
        let delivery = &self.group.delivery;
        if delivery.stopping.is_requested() || delivery.shutdown.is_requested() {
            return;
        }
        self.group.release_member(&self.member);
        if let Some(relay) = &self.group.delivery.relay
            && self.is_routed.load(Ordering::Acquire)
        {
            relay.release(self);
        }
    }

    /// Returns the session's slot, or `None` if it has ended before.
    fn end(&self) -> Option<Slot> {
        self.has_ended.store(true, Ordering::Release);
        let mut state = self.lock();
        state.partitions.clear();
        self.outdate_fetches(&mut state);
        state.slot.take()
    }

    /// Ends the waits for the previous partitions.
    fn outdate_fetches(&self, state: &mut SessionState) {
        state.version += 1;
        state.working_sets.clear();
        self.waiters.wake_all();
        self.on_change.notify_waiters();
    }
}

/// The methods for routed members.
impl ShareSession {
    /// Creates a session for one request. Its group does not list it, and it is never closed.
    pub(super) fn detached(group: &Arc<Group>, member: &str) -> Arc<Self> {
        Self::new(group, member, group.delivery.memory.empty_permit(), None)
    }

    /// Also true once the session has ended.
    pub(super) fn is_detached(&self) -> bool {
        self.lock().slot.is_none()
    }

    pub(super) fn set_routed(&self) {
        self.is_routed.store(true, Ordering::Release);
    }

    /// Completes when the session has ended, or its partitions are no longer those of `version`.
    /// Cancel safe.
    pub(super) async fn changed_since(&self, version: u64) {
        let changed = self.on_change.notified();
        if !self.has_ended() && self.lock().version == version {
            changed.await;
        }
    }
}

/// Counts the broker's sessions against `group.share.max.share.sessions`.
#[derive(Debug, Default)]
pub(super) struct SessionSlots {
    used: AtomicUsize,
    freed: Notify,
}

impl SessionSlots {
    /// Completes when a slot is free, or has been since this was first polled.
    pub(super) async fn wait_for_free(&self, max: usize) {
        let freed = self.freed.notified();
        if self.used.load(Ordering::Acquire) >= max {
            freed.await;
        }
    }

    fn take(self: &Arc<Self>, max: usize) -> Option<Slot> {
        let add = |used: usize| (used < max).then_some(used + 1);
        self.used.try_update(Ordering::AcqRel, Ordering::Acquire, add).ok()?;
        Some(Slot(Arc::clone(self)))
    }
}

#[derive(Debug)]
struct Slot(Arc<SessionSlots>);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.used.fetch_sub(1, Ordering::AcqRel);
        self.0.freed.notify_waiters();
    }
}

/// The share sessions that one caller has opened. Dropping it closes them.
#[derive(Debug, Default)]
pub struct OwnedSessions(Mutex<Vec<Weak<ShareSession>>>);

impl OwnedSessions {
    pub(super) fn add(&self, session: &Arc<ShareSession>) {
        let mut sessions = self.0.lock();
        sessions.retain(|session| session.strong_count() > 0);
        sessions.push(Arc::downgrade(session));
    }

    /// Takes over the sessions of `earlier`, which the same connection had before a login.
    pub fn adopt(&self, earlier: &Self) {
        let adopted = std::mem::take(&mut *earlier.0.lock());
        self.0.lock().extend(adopted);
    }
}

impl Drop for OwnedSessions {
    fn drop(&mut self) {
        for session in self.0.get_mut().iter().filter_map(Weak::upgrade) {
            session.close();
        }
    }
}
