//! The registry's state, as a replica of the topic `_schemas`.
//!
//! The state changes only by applying records that were read from the topic, whoever wrote them.
//! Nothing polls: each request compares the end of the log with what has been applied, and reads
//! the rest first. Writes run one at a time.
//!
//! In a cluster, the controller leads the topic and is its only writer. Another broker does not
//! know the end of the log, so each of its requests waits for a read that has begun after it.
//!
//! - `names`, `model`, `contract`, `settings`: the stored values. `record` encodes them.
//! - `state`, `ids`: the indexes. `doubts`: the offsets whose records are lost, and what must not
//!   be served because of them.
//! - `reader`, `writer`: the two directions. `reload` starts over if the state is stale.
//! - `texts`: the texts of schemas, which the state leaves in the topic.
//! - `parser`, `cache`: resolve references, and parse and keep schemas. `likeness` compares them.
//! - `health`: the capacity, and what cannot be served.

mod cache;
pub(super) mod contract;
mod doubts;
mod health;
mod ids;
pub(super) mod likeness;
pub mod model;
pub mod names;
mod parser;
mod reader;
pub mod record;
mod reload;
pub(super) mod settings;
pub mod state;
mod texts;
mod unusable;
mod writer;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use highwater_broker::session::{
    RegistrySettings, SCHEMAS_TOPIC, SchemaIds, Session, SessionFactory,
};
use highwater_broker::{BoxFuture, off_thread};
use highwater_env as env;
use highwater_env::{IoRuntime, Pool, Shutdown};
use highwater_gateway_service::http::Context;
use highwater_log::SchemaId;
use highwater_observe::warn;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tokio::sync::{Mutex as AsyncMutex, Notify, Semaphore};

pub use self::cache::{Cache, ParsedSchema, Retention};
pub use self::health::Inspection;
use self::health::LostSchemas;
pub(super) use self::parser::ParseError;
use self::reader::{Progress, Reader};
use self::state::State;
pub use self::texts::TextCache;
pub(super) use self::texts::TextError;

pub(super) const TOPIC: &str = SCHEMAS_TOPIC;

/// The most requests that parse or compare schemas at the same time.
const WORKERS_MAX: usize = 2;

/// How often a broker that does not lead the topic reads it without a request. It has to reload
/// the topic if compaction removes records that it has not read.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct Registry {
    pub(super) sessions: SessionFactory,
    /// For [`TOPIC`] only. No ACLs apply to it.
    session: Session,
    stopping: Shutdown,
    state: RwLock<State>,
    progress: Mutex<Progress>,
    reader: Arc<AsyncMutex<Reader>>,
    /// The number of the last read for [`Self::catch_up`] that has begun, and that has succeeded.
    begun_reads: AtomicU64,
    completed_reads: AtomicU64,
    /// Counts the changes of the topic's metadata after which the log must be read.
    topic_changes: AtomicU64,
    /// Locked before the state.
    lost_schemas: Mutex<LostSchemas>,
    writer: Arc<AsyncMutex<()>>,
    /// Makes the background task catch up, for callers that cannot wait.
    is_behind: Notify,
    texts: Mutex<TextCache>,
    /// Started by the first blocking caller that has to read a text, and held while one does.
    read_back_runtime: Mutex<Option<IoRuntime>>,
    cache: Cache,
    /// Held while a large schema is parsed, or a large record decoded.
    large_parser: Mutex<()>,
    workers: Arc<Semaphore>,
    /// The size of the memory pool. Parsed schemas get a quarter and the state the rest, but our
    /// own writes stop at half, so that whatever they have written can be loaded again. Texts get
    /// what the state leaves of five eighths.
    pool_bytes: usize,
}

impl Registry {
    /// Loads the topic in the background.
    pub fn start(context: &Context) -> Arc<Self> {
        let registry = Self::new(&context.sessions, context.stopping.clone());
        context.sessions.validate_schemas_with(Arc::new(ProducePath(Arc::downgrade(&registry))));
        let task = Arc::clone(&registry);
        // The task is detached. It ends when the gateway stops.
        drop(env::spawn(async move {
            tokio::select! {
                () = task.stopping.requested() => {}
                () = task.follow() => {}
                () = task.watch_topic() => {}
                () = task.cache.drop_large_schemas(task.session.clock().as_ref()) => {}
            }
        }));
        registry
    }

    fn new(sessions: &SessionFactory, stopping: Shutdown) -> Arc<Self> {
        let session = sessions.open_internal();
        let pool = session.memory_pool(Pool::Schemas);
        Arc::new(Self {
            sessions: sessions.clone(),
            session,
            stopping,
            state: RwLock::default(),
            progress: Mutex::new(Progress::START),
            reader: Arc::new(AsyncMutex::new(Reader::new(pool.empty_permit()))),
            begun_reads: AtomicU64::new(0),
            completed_reads: AtomicU64::new(0),
            topic_changes: AtomicU64::new(0),
            lost_schemas: Mutex::default(),
            writer: Arc::default(),
            is_behind: Notify::new(),
            texts: Mutex::new(TextCache::new(pool.empty_permit())),
            read_back_runtime: Mutex::new(None),
            cache: Cache::new(Arc::clone(&pool)),
            large_parser: Mutex::new(()),
            workers: Arc::new(Semaphore::new(WORKERS_MAX)),
            pool_bytes: pool.limit_bytes(),
        })
    }

    /// The state as of the last [`Self::catch_up`]. Hold it briefly, and not while parsing.
    pub(super) fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    pub(super) fn settings(&self) -> RegistrySettings {
        self.session.registry_settings()
    }

    /// Runs work that parses or compares schemas on the blocking pool.
    pub(super) async fn work<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let permit = Arc::clone(&self.workers).acquire_owned().await;
        let this = Arc::clone(self);
        off_thread(move || {
            let _permit = permit;
            work(&this)
        })
        .await
    }

    /// Returns whether the state is up to date, and if not, has it updated soon.
    pub(super) fn request_catch_up(&self) -> bool {
        let is_current = self.is_current();
        if !is_current {
            self.is_behind.notify_one();
        }
        is_current
    }

    async fn follow(self: &Arc<Self>) {
        while !self.sessions.is_controller() {
            // A request reports any error.
            let _ = self.catch_up().await;
            tokio::select! {
                () = self.sessions.until_controller() => {}
                () = self.is_behind.notified() => {}
                () = self.session.clock().sleep(REFRESH_INTERVAL) => {}
            }
        }
        let mut has_failed = false;
        loop {
            let result = self.catch_up().await;
            if let (Err(error), false) = (&result, has_failed) {
                warn!(%error, "cannot read {TOPIC}; the schema registry is unavailable");
            }
            has_failed = result.is_err();
            self.is_behind.notified().await;
        }
    }
}

/// The registry for the produce path. It is weak because the registry's session owns the broker.
#[derive(Debug)]
struct ProducePath(Weak<Registry>);

impl SchemaIds for ProducePath {
    fn is_registered(&self, id: SchemaId, subject: Option<&str>) -> Option<bool> {
        let registry = self.0.upgrade()?;
        // Read before the state, so that they cannot be newer than it.
        let is_current = registry.request_catch_up();
        let is_loaded = registry.is_loaded();
        let state = registry.state();
        let is_registered = match subject {
            Some(subject) => {
                let target = state.settings.target_of(subject);
                let mut names = target.as_deref().into_iter().chain([subject]);
                names.any(|name| state.version_in_namesakes(name, id).is_some())
            }
            None => state.versions_anywhere(id).next().is_some(),
        };
        // A write in progress must not hold up the producers of known schemas.
        (is_current || is_loaded && is_registered).then_some(is_registered)
    }

    fn serve(&self, request: Bytes) -> BoxFuture<Option<Bytes>> {
        let registry = self.0.upgrade();
        Box::pin(async move { registry?.serve_registration(request).await })
    }
}
