//! Incremental fetch sessions (KIP-227; Kafka's `FetchSession.scala`).
//!
//! A client that repeatedly fetches the same partitions lists them once. The broker stores them in
//! a session; the client then sends only changes, and receives only the partitions that have
//! changed. [`FetchSessions::begin`] returns what to read, and [`SessionFetch::finish`] returns
//! what to send.
//!
//! The cache holds a limited number of sessions. When it is full, a new session evicts one that has
//! been unused for two minutes, or a smaller one that is older than that. Otherwise the client gets
//! no session.
//!
//! Sessions are charged to their own pool of the memory budget. When the pool is full, idle
//! sessions are evicted. If that is not enough, a new session is not opened, and a growing session
//! is closed.
//!
//! Each session has its own lock, which is held only briefly, and never during a read.

mod cache;
mod session;

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::partition::{SessionChanges, Watch, Watcher};
use highwater_env::{ByteBudget, BytePermit, Pool, Random};
use highwater_log::Isolation;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use parking_lot::Mutex;

use self::cache::SessionCache;
use self::session::FetchSession;
use super::plan::Reader;

pub const NO_SESSION: i32 = 0;
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// The memory that a fetch is charged for each partition that it reads.
const READ_BYTES: usize = 1024;

/// This many partitions of a session are read even if no memory is available.
const UNCOUNTED_READS_MAX: usize = 32;

/// A topic as the client identifies it: by name, or by id from Fetch v13 on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SessionTopic {
    Name(Arc<str>),
    Id(TopicId),
}

/// A partition as the client identifies it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SessionPartition {
    pub topic: SessionTopic,
    pub partition: PartitionIndex,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFetchParams {
    pub offset: Offset,
    /// The leader epoch known to the client, or -1.
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch of the last record that the client fetched, or -1.
    pub last_fetched_epoch: LeaderEpoch,
    pub bytes_max: i32,
}

/// The session part of a Fetch request.
#[derive(Clone, Debug)]
pub struct SessionRequest {
    /// The session id, or 0 for none.
    pub session_id: i32,
    /// The session epoch: 0 for a full fetch that may open a session, -1 for one that closes it, or
    /// else the session's next epoch.
    pub epoch: i32,
    pub uses_topic_ids: bool,
    /// The requested partitions; in an incremental fetch, those that were added or changed.
    pub asked: Vec<(SessionPartition, PartitionFetchParams)>,
    pub forgotten: Vec<SessionPartition>,
}

/// Why a request does not match its session. The response carries the error and no topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// FETCH_SESSION_ID_NOT_FOUND: the session never existed or was evicted.
    #[error("there is no such fetch session")]
    NotFound,
    /// INVALID_FETCH_SESSION_EPOCH: a request was lost or repeated.
    #[error("the fetch session epoch is invalid")]
    WrongEpoch,
    /// FETCH_SESSION_TOPIC_ID_ERROR: the session mixes topic names and ids.
    #[error("the fetch session mixes topic names and ids")]
    TopicIds,
}

/// The parts of a partition's result that determine whether it is included in an incremental
/// response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadSummary {
    pub bytes: usize,
    /// The high watermark, or -1 on error.
    pub high_watermark: Offset,
    /// The log start offset, or -1 on error.
    pub log_start: Offset,
    /// Whether the partition is included even if nothing has changed.
    pub must_send: MustSend,
}

/// Whether a partition is included in the response regardless of what the client was last sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MustSend {
    /// Only if it has changed.
    IfNew,
    /// Always, because the client's log has diverged.
    Diverging,
    /// Always, because of an error. The last sent offsets are reset, so that the partition is sent
    /// again once the error clears.
    Error,
}

/// The inputs to a read other than the partition and the client's position in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadConditions {
    pub isolation: Option<Isolation>,
    pub reader: Option<Reader>,
    /// Included because a log directory that goes offline does not notify each of its partitions.
    pub offline_directories: usize,
    /// A hash of the principal, if ACLs are enforced. No other principal can use the session.
    pub owner: Option<u64>,
    /// Included so that a revoked right is reported for idle partitions too.
    pub acl_version: Option<u64>,
}

/// Decides which topics a fetch may read. The partitions of the others are reported as unknown.
pub trait TopicFilter: std::fmt::Debug + Send + Sync {
    fn allows(&self, topic: &SessionTopic) -> bool;
}

/// What a session needs to know about the partitions that a fetch has read, by their index in the
/// fetch.
pub trait PartitionReads {
    /// Returns the id of the topic that was read, or `None` if it does not exist.
    fn topic_id(&self, index: usize) -> Option<TopicId>;
    /// Returns a watch on the partition, if reading it again would return nothing new until the
    /// watch fires.
    fn watch_if_idle(&self, index: usize, watcher: &dyn Fn() -> Watcher) -> Option<Watch>;
}

#[derive(Debug)]
pub struct FetchSessions {
    cache: SessionCache,
    pool: Arc<ByteBudget>,
    /// The pool for reading the partitions that a request does not list itself.
    reads: Arc<ByteBudget>,
}

#[derive(Debug)]
pub struct SessionFetch {
    /// The partitions to read, in order.
    pub partitions: Vec<(SessionPartition, PartitionFetchParams)>,
    /// `None` allows every topic.
    pub filter: Option<Box<dyn TopicFilter>>,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Sessionless,
    Full { uses_topic_ids: bool, conditions: ReadConditions },
    Incremental(Incremental),
}

#[derive(Debug)]
struct Incremental {
    session: Arc<Mutex<FetchSession>>,
    changes: Arc<SessionChanges>,
    epoch: i32,
    memory: BytePermit,
    /// Some active partitions are left for the next fetch, so this one must not be delayed.
    is_partial: bool,
}

impl Incremental {
    /// Returns the active partitions of `session`, or as many as there is memory to read.
    fn select(&mut self, session: &FetchSession) -> Vec<(SessionPartition, PartitionFetchParams)> {
        let active = session.active();
        let mut count = active.len();
        while count > UNCOUNTED_READS_MAX && !self.memory.try_grow(count * READ_BYTES) {
            count /= 2;
        }
        self.is_partial = count < active.len();
        active.take(count).collect()
    }
}

/// The session part of a Fetch response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionResponse {
    /// The session id, or 0 for none.
    pub session_id: i32,
    /// Which entries of [`SessionFetch::partitions`] are included in the response.
    pub included: Included,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Included {
    All,
    /// Those whose flag is true.
    Marked(Vec<bool>),
}

impl FetchSessions {
    /// Creates a cache for `slots` sessions; 0 disables sessions.
    pub(crate) fn new(slots: usize, budget: &ByteBudget) -> Self {
        Self {
            cache: SessionCache::new(slots),
            pool: budget.pool(Pool::FetchSessions),
            reads: budget.pool(Pool::DecodedRequests),
        }
    }

    /// Closes the sessions that are not in use.
    pub(crate) fn evict_idle(&self, now: Duration) {
        self.cache.evict_idle(now);
    }

    /// Resolves the session of a request. Idle partitions are skipped as long as `conditions` are
    /// unchanged. `now` is monotonic.
    pub fn begin(
        &self,
        request: SessionRequest,
        conditions: ReadConditions,
        now: Duration,
    ) -> Result<SessionFetch, SessionError> {
        let full = request.epoch == INITIAL_EPOCH || request.epoch == FINAL_EPOCH;
        if !full {
            return self.begin_incremental(request, conditions, now);
        }
        if request.session_id != NO_SESSION {
            self.cache.remove(request.session_id);
        }
        let kind = if request.epoch == FINAL_EPOCH {
            Kind::Sessionless
        } else {
            Kind::Full { uses_topic_ids: request.uses_topic_ids, conditions }
        };
        Ok(SessionFetch::new(request.asked, kind))
    }

    fn begin_incremental(
        &self,
        request: SessionRequest,
        conditions: ReadConditions,
        now: Duration,
    ) -> Result<SessionFetch, SessionError> {
        let session = self.cache.get(request.session_id).ok_or(SessionError::NotFound)?;
        let mut locked = session.lock();
        if locked.conditions.owner != conditions.owner {
            return Err(SessionError::NotFound);
        }
        if locked.epoch != request.epoch {
            return Err(SessionError::WrongEpoch);
        }
        if locked.uses_topic_ids != request.uses_topic_ids {
            return Err(SessionError::TopicIds);
        }
        let bytes = locked.bytes_with(&request.asked);
        if bytes > self.pool.limit_bytes() || !self.cache.grow(&mut locked.memory, bytes, now) {
            // The client starts again with a full fetch, which is served without a session.
            self.cache.remove(request.session_id);
            return Err(SessionError::NotFound);
        }
        locked.update(&request.asked, &request.forgotten);
        if locked.is_empty() {
            drop(locked);
            self.cache.remove(request.session_id);
            return Ok(SessionFetch::new(request.asked, Kind::Sessionless));
        }
        locked.last_used = now;
        locked.epoch = next_epoch(locked.epoch);
        locked.set_conditions(conditions);
        locked.activate_changed();
        // The client has abandoned any fetch that is still waiting in the session.
        locked.changes.wake();
        let mut fetch = Incremental {
            session: Arc::clone(&session),
            changes: Arc::clone(&locked.changes),
            epoch: locked.epoch,
            memory: self.reads.empty_permit(),
            is_partial: false,
        };
        Ok(SessionFetch::new(fetch.select(&locked), Kind::Incremental(fetch)))
    }

    /// Adds `partitions` to a new session if there is a slot and memory for it.
    fn admit(
        &self,
        session: &mut FetchSession,
        partitions: &[(SessionPartition, PartitionFetchParams)],
    ) -> bool {
        let bytes = session.bytes_with(partitions);
        let now = session.created;
        let is_admitted = bytes <= self.pool.limit_bytes()
            && self.cache.has_slot_for(partitions.len(), now)
            && self.cache.grow(&mut session.memory, bytes, now);
        if is_admitted {
            session.update(partitions, &[]);
        }
        is_admitted
    }
}

impl SessionFetch {
    fn new(partitions: Vec<(SessionPartition, PartitionFetchParams)>, kind: Kind) -> Self {
        Self { partitions, filter: None, kind }
    }

    /// Ends the fetch without reading, and returns the session id of its empty response. The
    /// partitions stay active, and a full fetch opens no session.
    pub fn skip(self) -> i32 {
        match &self.kind {
            Kind::Incremental(fetch) => fetch.session.lock().id,
            Kind::Sessionless | Kind::Full { .. } => NO_SESSION,
        }
    }

    /// Records the results of the read, one for each of `self.partitions`. For a full fetch, opens
    /// a session if the cache has capacity. Partitions that `partition_reads` finds idle are not
    /// read again until they change. `now` is monotonic.
    pub fn finish(
        &self,
        sessions: &FetchSessions,
        summaries: &[ReadSummary],
        partition_reads: &dyn PartitionReads,
        now: Duration,
        random: &dyn Random,
    ) -> Result<SessionResponse, SessionError> {
        debug_assert_eq!(self.partitions.len(), summaries.len(), "each partition has one result");
        let session_id = match &self.kind {
            Kind::Sessionless => NO_SESSION,
            &Kind::Full { uses_topic_ids, conditions } => {
                let memory = sessions.pool.empty_permit();
                let mut session = FetchSession::new(uses_topic_ids, conditions, memory, now);
                let is_open = sessions.admit(&mut session, &self.partitions)
                    && session
                        .record_results(&self.partitions, summaries, partition_reads, |_| false)
                        .is_ok();
                if is_open { sessions.cache.insert(session, random) } else { NO_SESSION }
            }
            Kind::Incremental(fetch) => {
                let mut session = fetch.session.lock();
                // A newer request has started in the session, so the client has abandoned this one.
                if session.epoch != fetch.epoch {
                    return Err(SessionError::WrongEpoch);
                }
                let goes_last = |summary: &ReadSummary| summary.bytes > 0 || fetch.is_partial;
                let recorded =
                    session.record_results(&self.partitions, summaries, partition_reads, goes_last);
                let session_id = session.id;
                drop(session);
                let Ok(included) = recorded else {
                    sessions.cache.remove(session_id);
                    return Err(SessionError::NotFound);
                };
                return Ok(SessionResponse { session_id, included: Included::Marked(included) });
            }
        };
        Ok(SessionResponse { session_id, included: Included::All })
    }

    /// Returns false if there is nothing to wait for, or if this fetch skips readable partitions.
    pub(crate) fn may_wait(&self) -> bool {
        match &self.kind {
            Kind::Incremental(fetch) => !fetch.is_partial,
            Kind::Sessionless | Kind::Full { .. } => !self.partitions.is_empty(),
        }
    }

    /// Returns where the session's idle partitions report their changes.
    pub fn changes(&self) -> Option<&SessionChanges> {
        match &self.kind {
            Kind::Incremental(fetch) => Some(&fetch.changes),
            Kind::Sessionless | Kind::Full { .. } => None,
        }
    }

    /// Adds the partitions that have changed in the meantime. Returns true if the fetch must be
    /// rebuilt.
    pub(crate) fn refresh(&mut self) -> bool {
        let Kind::Incremental(fetch) = &mut self.kind else { return false };
        let session = Arc::clone(&fetch.session);
        let mut session = session.lock();
        if session.epoch != fetch.epoch {
            fetch.is_partial = true;
            return true;
        }
        let has_changed = session.activate_changed();
        if has_changed {
            self.partitions = fetch.select(&session);
        }
        has_changed
    }
}

/// Epochs count from 1 and wrap around to 1.
fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests;
