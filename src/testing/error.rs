//! Why a control has failed.

use std::time::Duration;

use highwater_app::BrokerError;

/// Why a control of a [`TestCluster`](super::TestCluster) or a [`TestBroker`](super::TestBroker)
/// has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ControlError {
    /// The cluster has no broker with this id.
    #[error("there is no broker with id {0}")]
    UnknownBroker(i32),
    /// The topic does not exist.
    #[error("there is no topic {0:?}")]
    UnknownTopic(String),
    /// The topic has no partition with this index.
    #[error("the topic {0:?} has no partition {1}")]
    UnknownPartition(String, i32),
    /// The broker is stopped or isolated.
    #[error("broker {0} is stopped or isolated")]
    NotRunning(i32),
    /// The broker can be neither isolated nor healed.
    #[error("broker {0} is stopped; restart it")]
    Stopped(i32),
    /// All brokers are stopped or isolated.
    #[error("no broker is running")]
    NoneRunning,
    /// The control needs a cluster.
    #[error("a single node cannot be isolated; start a cluster with --brokers")]
    SingleNode,
    /// The topic belongs to the gateway.
    #[error("the controller leads {0:?}; stop the controller to move it")]
    LedByController(String),
    /// The topic's `cleanup.policy` lacks `compact`.
    #[error("the topic {0:?} is not compacted; set its cleanup.policy to compact")]
    NotCompacted(String),
    /// No member of the group has this member id, client id or instance id.
    #[error("the group {group:?} has no member {member:?}")]
    UnknownMember {
        /// The id of the group.
        group: String,
        /// The id that was given.
        member: String,
    },
    /// Several members of the group have this client id.
    #[error("several members of the group {group:?} have the id {member:?}; name a member id")]
    AmbiguousMember {
        /// The id of the group.
        group: String,
        /// The id that was given.
        member: String,
    },
    /// There is no fault with this id, or it has been removed.
    #[error("there is no fault with id {0}")]
    UnknownFault(u64),
    /// A partition has not accepted records, for this reason.
    #[error("cannot write to {0}: {1}")]
    Rejected(String, String),
    /// A partition cannot be read, for this reason. A wait goes on, since its leader may be moving.
    #[error("cannot read {0}: {1}")]
    Unreadable(String, String),
    /// The topic is too large to be returned.
    #[error("the topic {0:?} has over 64 MiB of records; read it with a consumer")]
    TooManyRecords(String),
    /// What the control has waited for has not happened.
    #[error("timed out after {timeout:?}: {state}")]
    TimedOut {
        /// How long it has waited.
        timeout: Duration,
        /// What was missing at the end.
        state: String,
    },
    /// A broker has failed to do what the control asks for.
    #[error("{0}")]
    Failed(String),
    /// A broker has failed to start or stop.
    #[error(transparent)]
    Broker(#[from] BrokerError),
}
