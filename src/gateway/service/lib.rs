//! What every API of the gateway does on top of a session, whatever its protocol: failing,
//! producing and reading.

#![deny(unsafe_code)]

pub mod admin;
pub mod consumer;
pub mod cursor;
pub mod dead_letters;
pub mod error;
pub mod filter;
pub mod http;
pub mod lag_history;
pub mod produce;
pub mod queue;
pub mod quotas;
pub mod read;
pub mod schedules;
pub mod search;
pub mod streams;
pub mod tail;
pub mod transactions;

use std::sync::LazyLock;
use std::time::Duration;

use highwater_broker::off_thread;
use highwater_broker::session::{ApiRights, MetadataView, Session, TopicRef};
use highwater_coordinator::groups::Client;
use highwater_env as env;
use highwater_env::{BytePermit, Pool};
use highwater_metadata::Topic;
use highwater_security::Principal;
use highwater_security::acl::{Operation, ResourceType};
use highwater_types::PartitionIndex;
use tokio::sync::watch;

use self::error::ApiError;

/// The client id of every caller.
pub(crate) const CLIENT_ID: &str = "highwater-gateway";

/// Work on more bytes than this leaves the async thread.
const INLINE_BYTES_MAX: usize = 64 * 1024;

/// How long a request waits for memory before it is refused.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(2);

/// The API that the audit log names. Its routes may check any right.
static GATEWAY: LazyLock<ApiRights> = LazyLock::new(|| {
    let on_all = |operation: &'static Operation| {
        ResourceType::ALL.iter().map(|resource_type| (*operation, *resource_type))
    };
    let checks: Vec<_> = Operation::ALL.iter().flat_map(on_all).collect();
    ApiRights { api: "Gateway", checks: checks.leak() }
});

/// Opens a metered session with the address of `session`, and a throttling state of its own.
pub(crate) fn open_session(session: &Session, principal: Principal) -> Session {
    quotas::metered(&open_unmetered_session(session, principal), 0)
}

pub fn open_unmetered_session(session: &Session, principal: Principal) -> Session {
    session.authenticated_as(principal).for_api(&GATEWAY)
}

/// The client that a group records for a member or a commit of the gateway.
pub(crate) fn group_client(session: &Session) -> Client {
    Client { id: CLIENT_ID.into(), host: format!("/{}", session.caller().address.ip()).into() }
}

/// Finds a topic, and checks the caller's right to `operation` on it.
pub(crate) fn topic_for<'a>(
    metadata: &'a MetadataView,
    operation: Operation,
    name: &str,
) -> Result<&'a Topic, ApiError> {
    metadata
        .topic_for(operation, TopicRef::Name(name))?
        .ok_or_else(|| ApiError::unknown_topic(name))
}

/// All partitions of a topic that has `count`.
pub fn partition_indexes(count: usize) -> impl Iterator<Item = PartitionIndex> {
    (0..).take(count).map(PartitionIndex::new)
}

/// Runs `work`, which takes a time proportional to `bytes`, on the blocking pool if it is long.
pub async fn compute<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if bytes <= INLINE_BYTES_MAX { work() } else { off_thread(work).await }
}

/// Takes `bytes` of the memory budget. Fails with 503 if they do not become free soon, and with 413
/// if they exceed the pool.
pub async fn reserve(session: &Session, pool: Pool, bytes: usize) -> Result<BytePermit, ApiError> {
    let pool = session.memory_pool(pool);
    let taken = session.clock().timeout(MEMORY_TIMEOUT, pool.take(bytes)).await;
    taken.map_err(|_| ApiError::no_memory())?.ok_or_else(|| {
        let limit = pool.limit_bytes();
        let message = format!(
            "the request needs about {bytes} bytes of memory, and highwater.memory.bytes allows \
             {limit}; send smaller requests"
        );
        ApiError::new(413, message)
    })
}

/// The background tasks of the gateway, for which its shutdown waits.
///
/// Spawns tasks that end by themselves once the gateway is stopping. Clones share the tasks.
#[derive(Clone, Debug)]
pub struct BackgroundTasks(watch::Sender<()>);

impl Default for BackgroundTasks {
    fn default() -> Self {
        Self(watch::Sender::new(()))
    }
}

impl BackgroundTasks {
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let alive = self.0.subscribe();
        drop(env::spawn(async move {
            task.await;
            drop(alive);
        }));
    }

    /// Completes when no task is running.
    pub async fn ended(&self) {
        self.0.closed().await;
    }
}
