//! The Kafka client of the command line and of the mirror.
//!
//! A [`Client`] is a connection to one broker. It belongs to one task, has one call in flight at
//! a time, and never retries. `cluster` builds on it to retry and to follow partition leaders, and
//! `group_member` on that. Only the responses that a mirror gets pass the allocation guard
//! that protects the broker, so make other calls only to trusted brokers.
//!
//! An async function is compiled in each crate that awaits it. Those that every request passes
//! through return boxed futures, so that they are compiled once, and optimized.

#![deny(unsafe_code)]

mod acls;
mod admin;
mod assignment;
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
mod kafka_tools;
mod log_dirs;
mod member_removal;
pub mod mirroring;
mod quorum;
mod quotas;
mod retry;
mod share_groups;
mod share_member;
mod streams_groups;
mod tokens;
mod topic;
mod transactions;
mod users;

use std::collections::HashSet;

use highwater_security::ClientSecurity;
use highwater_types::PartitionIndex;

pub use self::brokers::{Reassignment, RegisteredBroker};
pub use self::cluster::{
    Cluster, ClusterOptions, Completeness, Fetcher, PartitionKey, Producer, Route, Sequence,
    Transactions,
};
pub use self::configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
pub use self::connection::{Connect, REQUEST_TIMEOUT};
use self::connection::{Connection, bootstrap_addresses};
pub use self::data::FetchedPartition;
pub use self::group_member::{Member, Subscription};
pub use self::group_offsets::{CommittedOffset, CommittedOffsets, PartitionOutcome};
pub use self::quorum::{Quorum, QuorumReplica};
pub use self::retry::{Backoff, Deadline};
pub use self::share_groups::{ShareGroupDescription, ShareGroupMember, ShareOffset};
pub use self::share_member::{Acquired, ShareMember, Verdict};
pub use self::users::{CredentialChange, ScramUsers};
pub use admin::{
    BrokerAddress, ClusterDescription, NewTopic, PartitionDescription, TopicDescription, Topics,
};
pub use coordinator::Coordinated;
pub use data::{Acks, FetchFrom, Fetched, ListedOffset, ListedPartition, OffsetAt, ProduceTo};
pub use error::ClientError;
pub use groups::{GroupDescription, GroupMember, GroupType, ListedGroup};
pub use log_dirs::{LogDirDescription, PlacedPartition};
pub use transactions::{
    ActiveProducer, ListedTransaction, TransactionDescription, TransactionFilter,
};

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

    /// The address to which the connection was opened.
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
