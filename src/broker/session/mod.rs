//! The boundary between the front ends and the broker.
//!
//! A front end (the Kafka protocol, HTTP) reaches data and metadata only through a [`Session`],
//! which knows who is calling. A rule that must hold for every front end is enforced here, such as
//! the ban on writing to internal topics. This is also the only layer that sees both the caller and
//! the resource, so authorization, quotas and routing to a leader belong here.
//!
//! Operations take resource names and resolve them internally, through lookups that name their
//! intent (for write, for read, for describe). A front end never holds the metadata image or the
//! [`Broker`]. Protocol versions and error codes stay in the front end.

mod acls;
mod activity;
mod admin;
mod audit;
mod bootstrap;
mod cluster;
mod controller;
mod credentials;
mod data;
mod gateway;
mod groups;
mod metadata;
pub(crate) mod mirror;
mod monitoring;
mod quotas;
mod remote;
mod rights;
mod telemetry;
mod transactions;

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_broker_operations::data::produce::Refusals;
pub use highwater_broker_operations::data::produce::SchemaIds;
pub use highwater_broker_partitions::log_dir::{SpaceLevel, SpaceReport};
use highwater_broker_peers::router::Reach;
use highwater_broker_queues::share::OwnedSessions;
use highwater_config::BrokerSettings;
pub use highwater_config::schema_registry::RegistrySettings;
use highwater_env::{ByteBudget, Clock, Pool};
pub use highwater_metadata::leaders::SCHEMAS_TOPIC;
use highwater_security::Principal;
use highwater_security::sasl::StoredCredential;
use tokio::sync::OwnedSemaphorePermit;

pub use self::acls::{AclError, AclReader};
pub use self::activity::Reported;
pub use self::admin::topics::{GrowthError, TopicChanges, TopicGrowth};
pub(crate) use self::bootstrap::BootstrapLoops;
pub use self::cluster::{NoLeader, Node, PartitionView, Topology};
pub use self::controller::{
    FactorChange, LeaderMoves, MembershipChangeError, QuorumDescription, Reassignment,
    ReassignmentError, UpdateFeaturesError,
};
pub(crate) use self::credentials::Revocations;
pub use self::credentials::ScramUsers;
pub use self::data::fetch::FetchOptions;
pub use self::data::offsets::{OffsetLookup, RecordDeletion};
pub use self::data::produce::{ProduceOptions, ProduceRequestError};
pub use self::groups::GroupRequestError;
pub use self::groups::share::{
    DescribablePartitions, DescribableShareGroup, ShareGroupRequestError, ShareOffset,
    ShareOffsetError,
};
pub(crate) use self::groups::start_offsets::IdleConnections;
use self::groups::start_offsets::{CheckedTopics, Presence};
pub use self::groups::streams::StreamsRequestError;
pub use self::metadata::{MetadataView, TopicRef};
pub(crate) use self::mirror::AttachedMirror;
pub use self::monitoring::inventory::{DescribableLogs, Sizes};
pub use self::monitoring::{BrokerStats, MemberStats, MemoryStats, PartitionStats};
use self::quotas::{Meter, Throttling};
pub use self::quotas::{OverQuota, StoredQuotas};
pub use self::remote::RemoteConfigError;
pub(crate) use self::remote::add_routes as add_gateway_routes;
pub(crate) use self::rights::Screened;
pub use self::rights::{ApiRights, Denied, as_in_acls, needs_dead_letter_sources};
pub use self::transactions::{
    InitializedProducer, TransactionRequestError, TransactionRequestResult, TxnPartition,
    TxnPartitionError, TxnPartitions, TxnRequester,
};
use crate::activity::ClientConnection;
use crate::{Broker, ResponseMemory};

/// One caller's access to the broker.
///
/// A Kafka connection owns one session; the HTTP gateway opens one for each request. Cloning costs
/// one reference count, which is not shared with other sessions.
#[derive(Clone, Debug)]
pub struct Session {
    inner: Arc<Inner>,
    /// The API that this handle currently serves, for the audit log.
    api_rights: Option<&'static ApiRights>,
    /// The request that this handle charges to quotas.
    meter: Option<Arc<Meter>>,
    /// The monotonic time at which the caller's token expires.
    credential_expires_at: Option<Duration>,
}

#[derive(Debug)]
struct Inner {
    broker: Arc<Broker>,
    caller: Caller,
    /// `None` if ACLs are not enforced.
    subject: Option<rights::Subject>,
    hints: bootstrap::ClientHints,
    connection: OnceLock<Arc<ClientConnection>>,
    throttling: Throttling,
    share_sessions: OwnedSessions,
    commit_lines: parking_lot::Mutex<audit::CommitLines>,
    refusals: Arc<Refusals>,
    presence: Presence,
    checked_topics: CheckedTopics,
}

impl Session {
    pub fn new(broker: Arc<Broker>, caller: Caller) -> Self {
        let subject = rights::Subject::of(&broker, &caller);
        let refusals = Refusals::new(&broker.data_plane.refusal_memory);
        let presence = Presence::new(&broker, caller.address.ip());
        let inner = Inner {
            broker,
            caller,
            subject,
            hints: bootstrap::ClientHints::default(),
            connection: OnceLock::new(),
            throttling: Throttling::default(),
            share_sessions: OwnedSessions::default(),
            commit_lines: Default::default(),
            refusals,
            presence,
            checked_topics: CheckedTopics::default(),
        };
        Self { inner: Arc::new(inner), api_rights: None, meter: None, credential_expires_at: None }
    }

    /// Notes that the caller has logged in with a credential that expires after `lifetime`.
    pub fn with_credential_lifetime(self, lifetime: Option<Duration>) -> Self {
        let now = self.clock().monotonic();
        Self { credential_expires_at: lifetime.and_then(|time| now.checked_add(time)), ..self }
    }

    pub fn credential_expires_at(&self) -> Option<Duration> {
        self.credential_expires_at
    }

    pub fn caller(&self) -> &Caller {
        &self.inner.caller
    }

    fn is_internal(&self) -> bool {
        self.caller().listener == ListenerId::Internal
    }

    /// Private to this module: front ends must not be able to bypass the session.
    fn broker(&self) -> &Arc<Broker> {
        &self.inner.broker
    }
}

/// Opens sessions for a front end that accepts callers but must not hold the [`Broker`] itself.
#[derive(Clone, Debug)]
pub struct SessionFactory {
    broker: Arc<Broker>,
}

impl SessionFactory {
    pub fn new(broker: Arc<Broker>) -> Self {
        Self { broker }
    }

    pub fn open(&self, caller: Caller) -> Session {
        Session::new(Arc::clone(&self.broker), caller)
    }

    /// Opens a session for the broker's own state in topics. No ACLs or quotas apply to it, and it
    /// may write to internal topics.
    pub fn open_internal(&self) -> Session {
        self.open(Caller::anonymous(([127, 0, 0, 1], 0).into(), ListenerId::Internal))
    }

    pub fn settings(&self) -> &Arc<BrokerSettings> {
        &self.broker.settings
    }

    /// The broker's clock, for timeouts that run before a session exists.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.broker.env.clock
    }
}

/// Who is calling, and from where.
#[derive(Clone, Debug)]
pub struct Caller {
    pub principal: Principal,
    pub address: SocketAddr,
    pub listener: ListenerId,
    /// What a Kafka client has logged in with. The principal of a token is its owner.
    pub credential: Option<StoredCredential>,
    pub reach: Reach,
}

impl Caller {
    /// A caller that has not authenticated.
    pub fn anonymous(address: SocketAddr, listener: ListenerId) -> Self {
        let reach = match listener {
            ListenerId::Kafka(_) => Reach::Local,
            ListenerId::Http | ListenerId::Internal => Reach::Cluster,
        };
        let principal = Principal::ANONYMOUS;
        Self { principal, address, listener, credential: None, reach }
    }

    /// An anonymous caller of the gateway, which shares the security of the Kafka `listener`.
    pub fn of_gateway(address: SocketAddr, listener: usize) -> Self {
        Self { reach: Reach::Cluster, ..Self::anonymous(address, ListenerId::Kafka(listener)) }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.principal, self.address)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerId {
    /// An index into the `listeners` setting. A caller of the gateway has the listener whose
    /// security the gateway shares.
    Kafka(usize),
    Http,
    /// The caller is the broker itself.
    Internal,
}

/// The failure of an operation that only the leader of a partition can perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderError<E> {
    /// The partition exists, but this broker does not lead it.
    NotLeader,
    Denied(Denied),
    Failed(E),
}

/// What a front end needs in order to process a request: the clock, memory and admin permits.
impl Session {
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.broker().env.clock
    }

    pub fn memory_pool(&self, pool: Pool) -> Arc<ByteBudget> {
        self.broker().budget.pool(pool)
    }

    pub fn response_memory(&self) -> &ResponseMemory {
        &self.broker().response_memory
    }

    /// The memory of all coordinator state, which bounds the size of any response about it.
    pub fn coordinator_state_bytes(&self) -> usize {
        self.broker().coordinator_memory.bytes()
    }

    /// Waits for one of the few permits to run an admin request on the blocking pool.
    pub async fn admin_permit(&self) -> OwnedSemaphorePermit {
        let permits = Arc::clone(&self.broker().admin_permits);
        permits.acquire_owned().await.expect("the admin semaphore is never closed")
    }
}

#[cfg(test)]
mod tests;
