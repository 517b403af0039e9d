//! Use cases shared by all front ends: partitions, produce, fetch, offsets, topics, configs, housekeeping.
//!
//! A use case takes looked-up partitions ([`Broker::find_by_name`], [`Broker::find_by_id`]) and returns a [`Step`]: done, or to
//! be awaited. Nothing here waits for the disk on an async thread: logs are opened and files read on the blocking pool, syncs
//! run on one thread for each log directory.

mod admin;
mod background;
mod coordinators;
mod data;
mod dynamic_config;
mod lifecycle;
mod log_dir;
mod partition;
mod registry;
mod response_memory;
mod scheduler;
pub(crate) mod session;
mod step;
mod sync;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

pub use self::admin::cluster;
pub use self::admin::configs;
pub use self::admin::describe_log_dirs::{DirectoryUsage, PartitionUsage};
pub use self::admin::topics;
use self::background::cleaner::Cleaner;
pub use self::background::moves::{Move, MoveRequestError, Moves};
pub use self::coordinators::group_lag::{GroupLag, GroupLags, PartitionLag};
pub(crate) use self::coordinators::group_metrics::GroupScrape;
pub use self::coordinators::groups::{CONSUMER_OFFSETS, GROUP_VERSION};
use self::coordinators::producer_ids::ProducerIds;
pub(crate) use self::coordinators::shards::Coordinated;
pub use self::coordinators::shards::CoordinatorError;
use self::coordinators::transactions::Errands;
pub use self::coordinators::transactions::{
    DescribeProducersError, MarkError, OpenTransactions, TRANSACTION_STATE, TRANSACTION_VERSION,
    WriteMarker,
};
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
pub use self::lifecycle::shutdown::CloseError;
pub use self::lifecycle::startup::OpenBroker;
use self::log_dir::stalls::Stalls;
pub use self::partition::{Ends, Partition, PartitionAppendError};
pub use self::registry::{
    ClosedPartition, FailedDirectory, Lookup, OpenPartitionError, PartitionRegistry,
};
pub(crate) use self::registry::{MissingLog, StoredLog};
pub use self::response_memory::{AnswerMemory, AnswerPermit};
use self::scheduler::Agenda;
pub use self::step::{BoxFuture, Step, off_thread};
use crate::config::BrokerSettings;
use crate::coordinator::groups::Groups;
use crate::coordinator::runtime::{Coordinator, StateMemory};
use crate::coordinator::transactions::{TransactionSettings, Transactions};
use crate::env::{ByteBudget, Env, Shutdown};
use crate::metadata::{MetadataStore, Topic};
use crate::observe::{Health, Metrics};
use crate::types::{PartitionIndex, TopicId};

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
    producer_ids: Arc<ProducerIds>,
    stalls: Stalls,
    groups: Arc<Coordinator<Groups>>,
    transactions: Arc<Coordinator<Transactions>>,
    transaction_settings: Arc<TransactionSettings>,
    errands: Errands,
    cleaner: Cleaner,
    /// Partitions on their way to another log directory.
    pub moves: Arc<Moves>,
    agenda: Arc<Agenda>,
    /// Number of the pass over idle producers that is planned.
    last_expiry: AtomicU64,
    is_evicting_caches: AtomicBool,
    pub(crate) shutdown: Shutdown,
    /// Held while jobs of the agenda run.
    housekeeping: Mutex<()>,
}

impl Broker {
    /// Finds a partition by the name of its topic.
    pub fn find_by_name(&self, topic: &str, partition: PartitionIndex) -> Lookup {
        let image = self.metadata.image();
        image.topic(topic).map_or(Lookup::Unknown, |topic| self.partitions.find(topic, partition))
    }

    /// Finds a partition by the id of its topic.
    pub fn find_by_id(&self, topic: TopicId, partition: PartitionIndex) -> Lookup {
        let image = self.metadata.image();
        image
            .topic_by_id(topic)
            .map_or(Lookup::Unknown, |topic| self.partitions.find(topic, partition))
    }

    /// As [`Broker::apply_image`] where only these topics were deleted or reconfigured; the cost
    /// does not depend on the number of other topics. Blocks.
    pub(crate) fn apply_topics(&self, topics: &[Arc<Topic>]) {
        self.partitions.apply_topics(topics);
        self.moves.call_off_deleted();
    }

    /// Brings settings and partitions in line with the newest image: called after topics were deleted and configs changed. New topics and
    /// partitions need no call. Blocks.
    pub fn apply_image(&self) {
        let expiry_interval_ms = self.expiry_interval_ms();
        self.in_force.apply(&self.metadata.image());
        if self.expiry_interval_ms() < expiry_interval_ms {
            self.plan_expiry();
        }
        self.partitions.apply_image();
        self.moves.call_off_deleted();
        let threads = self.partitions.cleaner_settings().threads;
        if let Err(error) = self.cleaner.set_threads(threads) {
            tracing::error!(threads, %error, "a thread of the cleaner cannot be started");
        }
    }
}
