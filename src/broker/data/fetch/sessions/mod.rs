//! Incremental fetch sessions (KIP-227; Kafka's `FetchSession.scala`).
//!
//! A client that fetches the same partitions again and again tells them once: the broker remembers them in a session, the
//! client sends changes and gets back what is new. A fetch begins with [`FetchSessions::begin`], which says what to read, and
//! ends with [`SessionFetch::finish`], which says what to send.
//!
//! The cache holds a limited number of sessions. A full one gives a place away if its least used session has not been used for
//! two minutes, or if one that is older than that is smaller than the new one; else the client goes without a session.
//!
//! Sessions count against their pool of the byte budget. When it is full, idle sessions are
//! evicted; if that is not enough, a new session is not opened and one that grows is closed.
//!
//! Locks: the cache for begin and finish, each session for itself; both only for the moment, never across a read.

mod cache;
mod session;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use self::cache::SessionCache;
use self::session::Session;
use super::plan::Reader;
use crate::broker::partition::{Changes, Watch, Watcher};
use crate::env::{ByteBudget, BytePermit, Pool, Random};
use crate::log::Isolation;
use crate::types::{LeaderEpoch, Offset, PartitionIndex, TopicId};

/// Id of "no session".
pub const NO_SESSION: i32 = 0;
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// Memory that a fetch takes for each partition that it reads.
const READ_BYTES: usize = 1024;

/// So many partitions of a session are read whatever memory there is.
const UNCOUNTED_READS_MAX: usize = 32;

/// A topic as the client names it: by id from Fetch v13 on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SessionTopic {
    /// By name.
    Name(Arc<str>),
    /// By id.
    Id(TopicId),
}

/// A partition as the client names it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SessionPartition {
    /// Its topic.
    pub topic: SessionTopic,
    /// Its number.
    pub partition: PartitionIndex,
}

/// What a client wants from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionAsk {
    /// First offset wanted.
    pub offset: Offset,
    /// Epoch that the client believes in; −1 for none.
    pub current_leader_epoch: LeaderEpoch,
    /// Epoch of the last record that the client has; −1 for none.
    pub last_fetched_epoch: LeaderEpoch,
    /// Most bytes.
    pub bytes_max: i32,
}

/// The session part of a Fetch request.
#[derive(Clone, Debug)]
pub struct SessionRequest {
    /// 0 for none.
    pub session_id: i32,
    /// 0 for a full fetch that may open a session, −1 for one that closes it, else the next epoch of the session.
    pub epoch: i32,
    /// The request names topics by id.
    pub uses_topic_ids: bool,
    /// Partitions asked for, or changed in the session.
    pub asked: Vec<(SessionPartition, SessionAsk)>,
    /// Partitions that leave the session.
    pub forgotten: Vec<SessionPartition>,
}

/// Why a request does not fit its session; the response carries the error and no topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// FETCH_SESSION_ID_NOT_FOUND: never there, or evicted.
    #[error("there is no such fetch session")]
    NotFound,
    /// INVALID_FETCH_SESSION_EPOCH: a request was lost or repeated.
    #[error("the fetch session is at another epoch")]
    WrongEpoch,
    /// FETCH_SESSION_TOPIC_ID_ERROR: names and ids in one session.
    #[error("the fetch session names topics differently")]
    TopicIds,
}

/// What decides whether a partition is new to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    /// Bytes of records.
    pub bytes: usize,
    /// High watermark; −1 with an error.
    pub high_watermark: Offset,
    /// Log start; −1 with an error.
    pub log_start: Offset,
    /// An error or a diverging epoch: always sent.
    pub must_send: MustSend,
}

/// Whether an answer is sent whatever the client knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MustSend {
    /// Only if it is new.
    IfNew,
    /// The client's log diverges.
    Diverging,
    /// An error; what the client knows is forgotten, so that the partition is sent again when the error is gone.
    Error,
}

/// What decides the result of a read beside the partition and the client's position in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Conditions {
    pub(crate) isolation: Option<Isolation>,
    pub(crate) reader: Option<Reader>,
    /// A log directory that goes offline does not tell each of its partitions.
    pub(crate) offline_directories: usize,
}

/// What a session needs to know of the partitions that a fetch has read, by their index in it.
pub(in crate::broker) trait Readings {
    /// The topic that was read; `None` if there is none.
    fn topic_id(&self, index: usize) -> Option<TopicId>;
    /// A watch on the partition, if reading it again would give nothing new until that reports.
    fn watch_if_idle(&self, index: usize, watcher: &dyn Fn() -> Watcher) -> Option<Watch>;
}

/// Nothing is known, so every partition is read each time.
struct Unwatched;

impl Readings for Unwatched {
    fn topic_id(&self, _: usize) -> Option<TopicId> {
        None
    }

    fn watch_if_idle(&self, _: usize, _: &dyn Fn() -> Watcher) -> Option<Watch> {
        None
    }
}

/// All sessions of a broker.
#[derive(Debug)]
pub struct FetchSessions {
    cache: Arc<Mutex<SessionCache>>,
    pool: Arc<ByteBudget>,
    /// For the partitions that a fetch reads without its request naming them.
    reads: Arc<ByteBudget>,
}

/// A fetch on its way.
#[derive(Debug)]
pub struct SessionFetch {
    /// What to read, in order.
    pub partitions: Vec<(SessionPartition, SessionAsk)>,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Sessionless,
    Full { uses_topic_ids: bool, conditions: Conditions },
    Incremental(Incremental),
}

#[derive(Debug)]
struct Incremental {
    session: Arc<Mutex<Session>>,
    changes: Arc<Changes>,
    epoch: i32,
    /// Covers reading the partitions.
    memory: BytePermit,
    /// Some active partitions are left to the next fetch, so this one must not wait.
    is_partial: bool,
}

impl Incremental {
    /// The active partitions of `session`, or as many of them as there is memory to read.
    fn select(&mut self, session: &Session) -> Vec<(SessionPartition, SessionAsk)> {
        let active = session.active();
        let mut count = active.len();
        while count > UNCOUNTED_READS_MAX && !self.memory.try_grow(count * READ_BYTES) {
            count /= 2;
        }
        self.is_partial = count < active.len();
        active.take(count).collect()
    }
}

/// What to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionReply {
    /// Goes into the response; 0 for none.
    pub session_id: i32,
    /// Whether the partition at this place of [`SessionFetch::partitions`] is part of the response.
    pub included: Included,
}

/// Which partitions are part of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Included {
    /// Every one.
    All,
    /// Those marked.
    Marked(Vec<bool>),
}

impl FetchSessions {
    /// A cache of `slots` sessions; 0 turns sessions off.
    pub fn new(slots: usize) -> Self {
        Self::within(slots, &ByteBudget::new(usize::MAX))
    }

    /// As [`FetchSessions::new`], counted against `budget`.
    pub(in crate::broker) fn within(slots: usize, budget: &ByteBudget) -> Self {
        Self {
            cache: Arc::new(Mutex::new(SessionCache::new(slots))),
            pool: budget.pool(Pool::FetchSessions),
            reads: budget.pool(Pool::DecodedRequests),
        }
    }

    /// Returns another handle to the same sessions.
    pub(in crate::broker) fn share(&self) -> Self {
        Self {
            cache: Arc::clone(&self.cache),
            pool: Arc::clone(&self.pool),
            reads: Arc::clone(&self.reads),
        }
    }

    /// Closes the sessions that are not in use.
    pub(in crate::broker) fn evict_idle(&self, now: Duration) {
        self.cache.lock().evict_idle(now);
    }

    /// Resolves the session of a request. `now` is monotonic.
    pub fn begin(
        &self,
        request: SessionRequest,
        now: Duration,
    ) -> Result<SessionFetch, SessionError> {
        self.begin_under(request, Conditions::default(), now)
    }

    /// As [`FetchSessions::begin`]. Idle partitions are left out while `conditions` stay the same.
    pub(crate) fn begin_under(
        &self,
        request: SessionRequest,
        conditions: Conditions,
        now: Duration,
    ) -> Result<SessionFetch, SessionError> {
        let full = request.epoch == INITIAL_EPOCH || request.epoch == FINAL_EPOCH;
        if !full {
            return self.begin_incremental(request, conditions, now);
        }
        if request.session_id != NO_SESSION {
            self.cache.lock().remove(request.session_id);
        }
        let kind = if request.epoch == FINAL_EPOCH {
            Kind::Sessionless
        } else {
            Kind::Full { uses_topic_ids: request.uses_topic_ids, conditions }
        };
        Ok(SessionFetch { partitions: request.asked, kind })
    }

    /// Number of sessions.
    pub fn len(&self) -> usize {
        self.cache.lock().len()
    }

    /// True without any session.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn begin_incremental(
        &self,
        request: SessionRequest,
        conditions: Conditions,
        now: Duration,
    ) -> Result<SessionFetch, SessionError> {
        let mut cache = self.cache.lock();
        let session = cache.get(request.session_id).ok_or(SessionError::NotFound)?;
        let mut locked = session.lock();
        if locked.epoch != request.epoch {
            return Err(SessionError::WrongEpoch);
        }
        if locked.uses_topic_ids != request.uses_topic_ids {
            return Err(SessionError::TopicIds);
        }
        let bytes = locked.bytes_with(&request.asked);
        if bytes > self.pool.limit_bytes() || !cache.grow(&mut locked.memory, bytes, now) {
            // The client starts again with a full fetch, which is answered without a session.
            cache.remove(request.session_id);
            return Err(SessionError::NotFound);
        }
        drop(cache);
        locked.update(&request.asked, &request.forgotten);
        if locked.is_empty() {
            drop(locked);
            self.cache.lock().remove(request.session_id);
            return Ok(SessionFetch { partitions: request.asked, kind: Kind::Sessionless });
        }
        locked.last_used = now;
        locked.epoch = next_epoch(locked.epoch);
        locked.set_conditions(conditions);
        locked.activate_changed();
        // A fetch that still waits in the session has been given up by its client.
        locked.changes.wake();
        let mut fetch = Incremental {
            session: Arc::clone(&session),
            changes: Arc::clone(&locked.changes),
            epoch: locked.epoch,
            memory: self.reads.empty_permit(),
            is_partial: false,
        };
        Ok(SessionFetch { partitions: fetch.select(&locked), kind: Kind::Incremental(fetch) })
    }

    /// Adds `partitions` to a new session if there is a slot and memory for it.
    fn admit(&self, session: &mut Session, partitions: &[(SessionPartition, SessionAsk)]) -> bool {
        let (bytes, now) = (session.bytes_with(partitions), session.created);
        let mut cache = self.cache.lock();
        let is_admitted = bytes <= self.pool.limit_bytes()
            && cache.has_slot_for(partitions.len(), now)
            && cache.grow(&mut session.memory, bytes, now);
        drop(cache);
        if is_admitted {
            session.update(partitions, &[]);
        }
        is_admitted
    }
}

impl SessionFetch {
    /// Takes note of what was read: `answers` belongs to `self.partitions`. Opens a session for a full fetch if there is
    /// room. `now` is monotonic.
    pub fn finish(
        self,
        sessions: &FetchSessions,
        answers: &[Answer],
        now: Duration,
        random: &dyn Random,
    ) -> Result<SessionReply, SessionError> {
        self.record(sessions, answers, &Unwatched, now, random)
    }

    /// As [`SessionFetch::finish`]; partitions that `readings` finds idle are not read again until
    /// they change.
    pub(in crate::broker) fn record(
        &self,
        sessions: &FetchSessions,
        answers: &[Answer],
        readings: &dyn Readings,
        now: Duration,
        random: &dyn Random,
    ) -> Result<SessionReply, SessionError> {
        debug_assert_eq!(self.partitions.len(), answers.len(), "one answer for each partition");
        let session_id = match &self.kind {
            Kind::Sessionless => NO_SESSION,
            &Kind::Full { uses_topic_ids, conditions } => {
                let memory = sessions.pool.empty_permit();
                let mut session = Session::new(uses_topic_ids, conditions, memory, now);
                let is_open = sessions.admit(&mut session, &self.partitions)
                    && session.take_note(&self.partitions, answers, readings, |_| false).is_ok();
                if is_open { sessions.cache.lock().insert(session, random) } else { NO_SESSION }
            }
            Kind::Incremental(fetch) => {
                let mut session = fetch.session.lock();
                // Another request of the session has begun meanwhile: this one was given up by its client.
                if session.epoch != fetch.epoch {
                    return Err(SessionError::WrongEpoch);
                }
                let goes_last = |answer: &Answer| answer.bytes > 0 || fetch.is_partial;
                let noted = session.take_note(&self.partitions, answers, readings, goes_last);
                let session_id = session.id;
                drop(session);
                let Ok(marks) = noted else {
                    sessions.cache.lock().remove(session_id);
                    return Err(SessionError::NotFound);
                };
                return Ok(SessionReply { session_id, included: Included::Marked(marks) });
            }
        };
        Ok(SessionReply { session_id, included: Included::All })
    }

    /// False if there is nothing to wait for, or something to read that this fetch leaves out.
    pub(in crate::broker) fn may_wait(&self) -> bool {
        match &self.kind {
            Kind::Incremental(fetch) => !fetch.is_partial,
            Kind::Sessionless | Kind::Full { .. } => !self.partitions.is_empty(),
        }
    }

    /// Where the idle partitions of its session report.
    pub(in crate::broker) fn changes(&self) -> Option<&Changes> {
        match &self.kind {
            Kind::Incremental(fetch) => Some(&fetch.changes),
            Kind::Sessionless | Kind::Full { .. } => None,
        }
    }

    /// Adds the partitions that have changed meanwhile; true if the fetch is not what it was.
    pub(in crate::broker) fn refresh(&mut self) -> bool {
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

/// Epochs go from 1 to the largest number and start again at 1.
fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests;
