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
mod bootstrap;
mod cluster;
mod configs;
mod fetch;
mod groups;
#[cfg(feature = "gateway")]
mod inventory;
mod leadership;
mod log_dirs;
#[cfg(feature = "gateway")]
mod members;
mod metadata;
mod monitoring;
mod mutations;
mod offsets;
#[cfg(feature = "gateway")]
mod passwords;
mod produce;
mod quorum;
mod quotas;
mod reassignment;
mod remote;
mod resources;
mod rights;
#[cfg(feature = "gateway")]
mod schedule_topics;
mod schedules;
#[cfg(feature = "gateway")]
mod schemas;
mod shards;
mod share_fetch;
mod share_groups;
mod streams_groups;
mod telemetry;
mod throttling;
mod tokens;
mod topics;
mod transactions;
mod two_phase;
mod users;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

pub(crate) use self::acls::{AclError, AclReader};
pub(crate) use self::cluster::{NoLeader, Node, PartitionView, Topology};
pub(crate) use self::fetch::FetchOptions;
pub(crate) use self::groups::GroupRequestError;
#[cfg(feature = "gateway")]
pub(crate) use self::inventory::{DescribableLogs, Sizes};
#[cfg(feature = "gateway")]
pub(crate) use self::members::MemberStats;
pub(crate) use self::metadata::{MetadataView, TopicRef};
pub(crate) use self::monitoring::{BrokerStats, MemoryStats, PartitionStats};
pub(crate) use self::offsets::{OffsetLookup, RecordDeletion};
pub(crate) use self::produce::{ProduceOptions, ProduceRequestError};
pub(crate) use self::quorum::{MembershipChangeError, QuorumDescription, UpdateFeaturesError};
pub(crate) use self::quotas::StoredQuotas;
pub(crate) use self::reassignment::{FactorChange, LeaderMoves, Reassignment, ReassignmentError};
pub(crate) use self::remote::Reach;
#[cfg(feature = "gateway")]
pub(crate) use self::remote::RemoteConfigError;
pub(super) use self::remote::add_routes as add_gateway_routes;
pub(crate) use self::rights::{ApiRights, Denied, Screened};
pub(crate) use self::share_groups::{
    DescribablePartitions, DescribableShareGroup, ShareGroupRequestError, ShareOffset,
    ShareOffsetError,
};
pub(crate) use self::streams_groups::StreamsRequestError;
pub(crate) use self::throttling::OverQuota;
pub(crate) use self::topics::TopicChanges;
pub(crate) use self::transactions::{
    TransactionRequestError, TransactionRequestResult, TxnPartition, TxnPartitionError,
    TxnPartitions, TxnRequester,
};
pub(crate) use self::two_phase::InitializedProducer;
pub(crate) use self::users::ScramUsers;
use crate::broker::Broker;
#[cfg(feature = "gateway")]
pub(crate) use crate::broker::data::produce::SchemaIds;
use crate::broker::share::OwnedSessions;
use crate::env::Clock;
use crate::security::Principal;

/// One caller's access to the broker.
///
/// A Kafka connection owns one session; the HTTP gateway opens one for each request. Cloning costs
/// one reference count, which is not shared with other sessions. A handle also knows the API that
/// it currently serves, for the audit log, and the request that it charges to quotas.
#[derive(Clone, Debug)]
pub(crate) struct Session(Arc<Inner>, Option<&'static ApiRights>, Option<Arc<throttling::Meter>>);

#[derive(Debug)]
struct Inner {
    broker: Arc<Broker>,
    caller: Caller,
    /// `None` if ACLs are not enforced.
    subject: Option<rights::Subject>,
    hints: bootstrap::ClientHints,
    throttling: throttling::Throttling,
    share_sessions: OwnedSessions,
}

impl Session {
    pub(crate) fn new(broker: Arc<Broker>, caller: Caller) -> Self {
        let (subject, hints) = (rights::Subject::of(&broker, &caller), Default::default());
        let (throttling, share_sessions) = Default::default();
        let inner = Inner { broker, caller, subject, hints, throttling, share_sessions };
        Self(Arc::new(inner), None, None)
    }

    pub(crate) fn caller(&self) -> &Caller {
        &self.0.caller
    }

    fn is_internal(&self) -> bool {
        self.caller().listener == ListenerId::Internal
    }

    /// Private to this module: front ends must not be able to bypass the session.
    fn broker(&self) -> &Arc<Broker> {
        &self.0.broker
    }
}

/// Opens sessions for a front end that accepts callers but must not hold the [`Broker`] itself.
#[derive(Clone, Debug)]
pub(crate) struct SessionFactory {
    broker: Arc<Broker>,
}

impl SessionFactory {
    pub(crate) fn new(broker: Arc<Broker>) -> Self {
        Self { broker }
    }

    pub(crate) fn open(&self, caller: Caller) -> Session {
        Session::new(Arc::clone(&self.broker), caller)
    }

    /// Opens a session for the broker's own state in topics. No ACLs or quotas apply to it, and it
    /// may write to internal topics.
    #[cfg(feature = "gateway")]
    pub(crate) fn open_internal(&self) -> Session {
        self.open(Caller::anonymous(([127, 0, 0, 1], 0).into(), ListenerId::Internal))
    }

    /// The broker's clock, for timeouts that run before a session exists.
    pub(crate) fn clock(&self) -> &Arc<dyn Clock> {
        &self.broker.env.clock
    }
}

/// Who is calling, and from where.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) principal: Principal,
    /// The client's address.
    pub(crate) address: SocketAddr,
    pub(crate) listener: ListenerId,
    /// The caller has logged in with a delegation token, whose owner is the principal.
    pub(crate) uses_delegation_token: bool,
    pub(crate) reach: Reach,
}

impl Caller {
    /// A caller that has not authenticated.
    pub(crate) fn anonymous(address: SocketAddr, listener: ListenerId) -> Self {
        let reach = match listener {
            ListenerId::Kafka(_) => Reach::Local,
            ListenerId::Http | ListenerId::Internal => Reach::Cluster,
        };
        let principal = Principal::ANONYMOUS;
        Self { principal, address, listener, uses_delegation_token: false, reach }
    }

    /// An anonymous caller of the gateway, which shares the security of the Kafka `listener`.
    #[cfg(feature = "gateway")]
    pub(crate) fn of_gateway(address: SocketAddr, listener: usize) -> Self {
        Self { reach: Reach::Cluster, ..Self::anonymous(address, ListenerId::Kafka(listener)) }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.principal, self.address)
    }
}

/// The listener that accepted a caller's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListenerId {
    /// An index into the `listeners` setting. A caller of the gateway has the listener whose
    /// security the gateway shares.
    Kafka(usize),
    Http,
    /// The caller is the broker itself.
    #[cfg_attr(not(feature = "gateway"), allow(dead_code, reason = "the gateway constructs it"))]
    Internal,
}

/// The failure of an operation that only the leader of a partition can perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderError<E> {
    /// The partition exists, but this broker does not lead it.
    NotLeader,
    Denied(Denied),
    Failed(E),
}

#[cfg(test)]
mod tests;
