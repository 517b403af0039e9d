//! Use cases shared by all front ends: partitions, produce, fetch, offsets, topics, configs, housekeeping.
//!
//! A use case takes looked-up partitions ([`Broker::find_by_name`], [`Broker::find_by_id`]) and returns a [`Step`]: done, or to
//! be awaited. Nothing here waits for the disk on an async thread: logs are opened and files read on the blocking pool, syncs
//! run on one thread for each log directory.

mod admin;
mod api;
mod background;
mod context;
mod coordinators;
mod data;
mod dynamic_config;
mod internal_topics;
mod lifecycle;
mod listeners;
mod log_dir;
mod partition;
mod registry;
mod response_memory;
mod scheduler;
pub(crate) mod session;
mod step;
mod sync;

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

pub use self::admin::{DirectoryUsage, MoveRequestError, PartitionUsage, cluster, configs, topics};
use self::background::Background;
pub use self::background::moves::{Move, Moves};
use self::coordinators::Coordinators;
pub(crate) use self::coordinators::{Coordinated, GroupScrape};
pub use self::coordinators::{
    CoordinatorError, DescribeProducersError, GROUP_VERSION, GroupLag, GroupLags, MarkError,
    OpenTransactions, PartitionLag, TRANSACTION_VERSION, WriteMarker,
};
use self::data::DataPlane;
pub use self::data::delete_records::{DeleteRecords, DeleteRecordsError, DeletedRecords};
pub(crate) use self::data::fetch::SessionFetched;
pub use self::data::fetch::sessions as fetch_sessions;
use self::data::fetch::sessions::FetchSessions;
pub use self::data::fetch::{
    EpochEnd, Fetch, FetchError, FetchPartition, Fetched, FetchedPartitions, Reader,
};
pub use self::data::list_offsets::{ListedOffset, ListedOffsets, OffsetQuery, OffsetQuestion};
pub use self::data::produce::{
    Acks, Produce, ProduceBatch, ProduceError, ProduceTransaction, Produced,
};
pub use self::dynamic_config::SettingsInForce;
pub use self::internal_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE};
pub use self::lifecycle::{CloseError, OpenBroker};
pub use self::log_dir::FailedDirectory;
pub use self::partition::{Ends, Partition, PartitionAppendError};
pub use self::registry::{ClosedPartition, Lookup, OpenPartitionError, PartitionRegistry};
pub(crate) use self::registry::{MissingLog, StoredLog};
pub use self::response_memory::{AnswerMemory, AnswerPermit};
pub use self::step::{BoxFuture, Step, off_thread};
use self::sync::SyncThreads;
use crate::config::BrokerSettings;
use crate::coordinator::runtime::StateMemory;
use crate::env::{ByteBudget, Env, Shutdown};
use crate::metadata::MetadataStore;
use crate::observe::{Health, Metrics};

/// Admin requests that are worked on at a time: each may hold an answer of many megabytes, and changes wait for one lock anyway.
const ADMIN_TURNS: usize = 4;

/// The broker without any front end.
#[derive(Debug)]
pub struct Broker {
    /// Seams to the machine.
    pub env: Env,
    /// The settings it was started with.
    pub settings: Arc<BrokerSettings>,
    /// The same with what was changed since.
    pub in_force: Arc<SettingsInForce>,
    /// The cluster image and its changes.
    pub metadata: Arc<MetadataStore>,
    /// The one budget of bytes.
    pub budget: Arc<ByteBudget>,
    /// What long answers take of it.
    pub answer_memory: Arc<AnswerMemory>,
    /// What the state of coordinators takes of it.
    pub coordinator_memory: Arc<StateMemory>,
    /// Counters and gauges of everything.
    pub metrics: Arc<Metrics>,
    /// For probes.
    pub health: Arc<Health>,
    /// Held on blocking threads while a change of topics or configs is checked and written, so that what was checked is what
    /// is changed.
    pub changes: Mutex<()>,
    /// Turns of admin requests on the blocking pool; a request without one waits, and costs no thread meanwhile.
    pub admin_turns: Arc<Semaphore>,
    /// The partitions touched in this life.
    pub partitions: Arc<PartitionRegistry>,
    /// Incremental fetch sessions.
    pub fetch_sessions: FetchSessions,
    /// Partitions on their way to another log directory.
    pub moves: Arc<Moves>,
    pub(crate) shutdown: Shutdown,
    data_plane: Arc<DataPlane>,
    coordinators: Arc<Coordinators>,
    background: Arc<Background>,
    sync_threads: Arc<SyncThreads>,
}
