//! The Kafka client of the command line and of the mirror.
//!
//! A [`Client`] is a connection to one broker. It belongs to one task, and has one call in flight
//! at a time. A [`Cluster`] builds on it to retry and to follow leaders and coordinators: each
//! request names its [`Route`], in the file of its subject. The producer and the members of groups
//! build on that. Only the responses that a mirror gets pass the allocation guard that protects the
//! broker, so make other calls only to trusted brokers.
//!
//! An async function is compiled in each crate that awaits it. Those that every request passes
//! through, and the large ones that several crates await, return boxed futures. So they are
//! compiled once, and optimized.

#![deny(unsafe_code)]

mod acls;
pub mod assignment;
mod brokers;
mod cluster;
mod configs;
mod connection;
mod coordinator;
mod data;
mod error;
mod group_member;
mod group_offsets;
mod groups;
mod log_dirs;
mod metadata;
pub mod mirroring;
mod producer;
mod quotas;
mod retry;
mod share_groups;
mod share_member;
mod tokens;
mod topics;
mod transactions;
mod users;

use std::collections::HashSet;

use futures_util::future::LocalBoxFuture;
use highwater_security::ClientSecurity;
use highwater_types::PartitionIndex;

pub use self::brokers::{Quorum, QuorumReplica, Reassignment, RegisteredBroker};
pub use self::cluster::{Cluster, ClusterOptions, Completeness, Fetcher, Route};
pub use self::configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
pub use self::connection::{Connect, REQUEST_TIMEOUT, complete_address};
use self::connection::{Connection, bootstrap_addresses};
pub use self::coordinator::Coordinated;
pub use self::data::{
    Acks, FetchFrom, Fetched, FetchedPartition, ListedOffset, ListedPartition, OffsetAt,
    PartitionKey, ProduceTo,
};
pub use self::error::ClientError;
pub use self::group_member::{Member, Subscription};
pub use self::group_offsets::{CommittedOffset, CommittedOffsets, PartitionOutcome};
pub use self::groups::{GroupDescription, GroupMember, GroupType, ListedGroup};
pub use self::log_dirs::{LogDirDescription, PlacedPartition};
pub use self::metadata::{
    BrokerAddress, ClusterDescription, PartitionDescription, TopicDescription, Topics,
};
pub use self::producer::{Producer, Sequence, Transactions};
pub use self::retry::{Backoff, Deadline};
pub use self::share_groups::{ShareGroupDescription, ShareGroupMember, ShareOffset};
pub use self::share_member::{Acquired, ShareMember, Verdict};
pub use self::topics::NewTopic;
pub use self::transactions::{
    ActiveProducer, ListedTransaction, TransactionDescription, TransactionFilter,
};
pub use self::users::{CredentialChange, ScramUsers};

/// A call that several crates await.
pub type Call<'a, T> = LocalBoxFuture<'a, Result<T, ClientError>>;

/// A connection to one broker, with negotiated API versions.
#[derive(Debug)]
pub struct Client {
    connection: Connection,
}

impl Client {
    /// Connects and requests the API versions that the broker supports.
    pub async fn connect(args: Connect<'_>) -> Result<Self, ClientError> {
        Self::connect_with(args, &ClientSecurity::default()).await
    }

    /// Like [`Client::connect`], with TLS or a login.
    pub async fn connect_with(
        args: Connect<'_>,
        security: &ClientSecurity,
    ) -> Result<Self, ClientError> {
        let connection = Connection::open(args, security, None).await?;
        Ok(Self { connection })
    }

    fn address(&self) -> &str {
        self.connection.address()
    }

    /// Fails unless a response has results for exactly the requested partitions.
    fn check_complete(
        &self,
        requested: &[PartitionIndex],
        responded: impl Iterator<Item = PartitionIndex>,
    ) -> Result<(), ClientError> {
        if responded.collect::<HashSet<_>>() == requested.iter().copied().collect() {
            return Ok(());
        }
        Err(self.connection.malformed("the response does not match the requested partitions"))
    }
}
