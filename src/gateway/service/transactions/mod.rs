//! Transactions as half messages, for clients without a Kafka producer.
//!
//! Each one is the first and only transaction of a transactional id on the ordinary coordinator,
//! and only the coordinator knows its outcome (`outcome`). The gateway plays the producer, so it
//! keeps state only while a transaction is open: an `Entry` in memory, and a copy in an internal
//! topic (`journal`). Operations on an entry hold its lock, and can be cancelled at any point: a
//! task for each entry (`supervise`) cleans up after them, and makes the check-backs.

mod begin;
mod check_back;
mod inspect;
mod journal;
mod outcome;
mod send;
mod supervise;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::{Session, SessionFactory, TransactionRequestError};
use highwater_config::Layers;
use highwater_env::{BytePermit, Shutdown};
use highwater_security::Principal;
use highwater_types::{Timestamp, TransactionResult};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::{Notify, OnceCell, OwnedMutexGuard};
use utoipa::ToSchema;

pub(crate) use self::begin::init_request;
pub use self::begin::{Begin, CheckBack};
use self::check_back::AllowList;
pub use self::inspect::{ChosenTransaction, Described, ListQuery};
use self::journal::Stored;
pub(crate) use self::outcome::end_and_wait;
pub use self::send::{Sent, TopicRecord};
use super::BackgroundTasks;
use super::error::ApiError;

/// The error codes.
const NOT_FOUND: u32 = 40410;
pub const ID_IN_USE: u32 = 40901;
const ROLLED_BACK: u32 = 40902;
const COMMITTED: u32 = 40903;
const OUTCOME_UNKNOWN: u32 = 40904;
const TOO_MANY_OPEN: u32 = 42903;

#[derive(Debug)]
pub struct Transactions {
    sessions: SessionFactory,
    /// For the journal, and for what must happen whatever rights the owner has left.
    internal: Session,
    stopping: Shutdown,
    tasks: BackgroundTasks,
    allowed_urls: AllowList,
    open_max: usize,
    timeout_max: Duration,
    entries: Mutex<HashMap<String, Arc<Entry>>>,
    /// Set once the journal has been read into `entries`.
    loaded: OnceCell<()>,
}

#[derive(Clone, Debug)]
pub struct Status {
    pub id: String,
    pub state: State,
    /// Only while it is open.
    pub progress: Option<Progress>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Open,
    Committed,
    RolledBack,
}

#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The number of records that have been sent.
    pub records: u64,
    /// The check-backs without a decision since the last send.
    pub checks: u32,
    /// When it is rolled back at the latest.
    pub deadline: Timestamp,
}

#[derive(Debug)]
struct Entry {
    id: String,
    owner: Principal,
    /// `None` before the transaction has begun, and after it has ended.
    open: Arc<tokio::sync::Mutex<Option<Open>>>,
    /// Wakes the entry's task.
    changed: Notify,
}

#[derive(Debug)]
struct Open {
    stored: Stored,
    integrity: Integrity,
    memory: BytePermit,
}

/// Whether the partitions hold exactly the sends that have succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Integrity {
    Intact,
    /// It was loaded from the journal, and a crash may have interrupted a send.
    Unverified,
    /// A send is in progress or, once the lock is free, has failed or was cancelled.
    Broken,
}

/// An entry whose lock is held.
struct Locked {
    entry: Arc<Entry>,
    open: OwnedMutexGuard<Option<Open>>,
}

impl Transactions {
    /// In a cluster, only the controller may use the result.
    pub fn new(
        sessions: &SessionFactory,
        layers: Layers<'_>,
        stopping: &Shutdown,
        tasks: &BackgroundTasks,
    ) -> Arc<Self> {
        let timeout_max_ms = layers.number("transaction.max.timeout.ms").unsigned_abs();
        Arc::new(Self {
            sessions: sessions.clone(),
            internal: sessions.open_internal(),
            stopping: stopping.clone(),
            tasks: tasks.clone(),
            allowed_urls: AllowList::new(&layers.list(check_back::SETTING)),
            open_max: layers.size("highwater.gateway.transactions.max"),
            timeout_max: Duration::from_millis(timeout_max_ms),
            entries: Mutex::default(),
            loaded: OnceCell::new(),
        })
    }

    pub async fn status(self: &Arc<Self>, session: &Session, id: &str) -> Result<Status, ApiError> {
        match self.lock_own(session, id).await? {
            Some(mut locked) => self.settle(&mut locked).await,
            None => self.ended_status(id).await,
        }
    }

    /// Idempotent. When it returns, read_committed consumers are not held back by the transaction.
    pub async fn commit(self: &Arc<Self>, session: &Session, id: &str) -> Result<Status, ApiError> {
        self.end_own(session, id, TransactionResult::Commit).await?.require(State::Committed)
    }

    /// Idempotent.
    pub async fn roll_back(
        self: &Arc<Self>,
        session: &Session,
        id: &str,
    ) -> Result<Status, ApiError> {
        self.end_own(session, id, TransactionResult::Abort).await?.require(State::RolledBack)
    }

    async fn end_own(
        self: &Arc<Self>,
        session: &Session,
        id: &str,
        outcome: TransactionResult,
    ) -> Result<Status, ApiError> {
        match self.lock_own(session, id).await? {
            Some(mut locked) => self.end(session, &mut locked, outcome).await,
            None => self.ended_status(id).await,
        }
    }

    /// Returns `None` if no such transaction is open.
    async fn lock_own(
        self: &Arc<Self>,
        session: &Session,
        id: &str,
    ) -> Result<Option<Locked>, ApiError> {
        session.authorize_producer(Some(id))?;
        match self.find(id).await? {
            Some(entry) if entry.owner != session.caller().principal => Err(not_found(id)),
            Some(entry) => Ok(entry.lock().await),
            None => Ok(None),
        }
    }

    async fn find(self: &Arc<Self>, id: &str) -> Result<Option<Arc<Entry>>, ApiError> {
        self.load().await?;
        Ok(self.entries.lock().get(id).cloned())
    }

    /// Does nothing if the id has a newer entry.
    fn remove(&self, entry: &Arc<Entry>) {
        let mut entries = self.entries.lock();
        if entries.get(&entry.id).is_some_and(|current| Arc::ptr_eq(current, entry)) {
            entries.remove(&entry.id);
        }
    }

    fn now(&self) -> Timestamp {
        self.sessions.clock().wall()
    }
}

impl Entry {
    fn new(id: String, owner: Principal, open: Option<Open>) -> Arc<Self> {
        Arc::new(Self { id, owner, open: Arc::new(open.into()), changed: Notify::new() })
    }

    /// Returns `None` if the transaction is not open.
    async fn lock(self: &Arc<Self>) -> Option<Locked> {
        let open = Arc::clone(&self.open).lock_owned().await;
        open.is_some().then(|| Locked { entry: Arc::clone(self), open })
    }
}

impl Locked {
    fn open(&mut self) -> &mut Open {
        self.open.as_mut().expect("nothing uses an entry after it has seen the transaction end")
    }

    fn open_status(&mut self) -> Status {
        let Stored { records, ref check, deadline, .. } = self.open().stored;
        let checks = check.as_ref().map_or(0, |check| check.count);
        let progress = Some(Progress { records, checks, deadline: Timestamp::new(deadline) });
        Status { id: self.entry.id.clone(), state: State::Open, progress }
    }
}

impl Status {
    fn require(self, expected: State) -> Result<Self, ApiError> {
        let (code, text) = match self.state {
            state if state == expected => return Ok(self),
            State::Open => (503, "is still open; try again"),
            State::Committed => (COMMITTED, "was committed"),
            State::RolledBack => (ROLLED_BACK, "was rolled back"),
        };
        Err(ApiError::new(code, format!("transaction {} {text}", self.id)))
    }
}

fn not_found(id: &str) -> ApiError {
    ApiError::new(NOT_FOUND, format!("Transaction {id} not found."))
}

impl From<TransactionRequestError> for ApiError {
    fn from(error: TransactionRequestError) -> Self {
        match error {
            TransactionRequestError::NotCoordinator => {
                Self::new(503, "the transaction coordinator is not available")
            }
            TransactionRequestError::Unavailable(cause) => Self::new(503, cause),
            TransactionRequestError::Rejected(cause) => cause.into(),
            TransactionRequestError::Denied(denied) => denied.into(),
            TransactionRequestError::KeepingUnsupported => {
                Self::new(400, "two-phase commit is disabled")
            }
        }
    }
}
