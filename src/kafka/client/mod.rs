//! A minimal client for a single broker, used by the command line.
//!
//! It does not follow partition leaders, and has one request in flight at a time. A [`Client`]
//! belongs to one task. Responses are parsed by the generated decoder without the allocation guard
//! that protects the broker, so connect only to trusted brokers.

mod admin;
mod assignment;
mod connection;
mod coordinator;
mod data;
mod error;
mod group_offsets;
mod groups;
mod log_dirs;
mod retry;
mod topic;
mod transactions;

use self::connection::Connection;
pub use self::connection::{Connect, REQUEST_TIMEOUT};
pub use self::group_offsets::{CommittedOffset, PartitionOutcome};
pub(crate) use self::retry::Backoff;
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
        Ok(Self { connection: Connection::open(args).await? })
    }
}
