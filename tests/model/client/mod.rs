//! One function for each request: it builds the request and reduces the response to a [`Reply`].
//! Nothing here retries or touches the ledger.

pub mod admin;
pub mod coordinators;
pub mod data;
pub mod http;
pub mod messages;
pub mod quotas;
pub mod share_offsets;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName;

use crate::support::group_requests::text;

pub type Reply<T> = Result<T, Failure>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The broker crashed or closed the connection.
    NoResponse,
    Error(ResponseError),
    /// The `error_code` of an HTTP response.
    Gateway(i64),
}

impl Failure {
    /// Whether the error clears by itself, even under a fault.
    pub fn is_transient(self) -> bool {
        use ResponseError::{ConcurrentTransactions, CoordinatorLoadInProgress};
        matches!(self, Self::Error(ConcurrentTransactions | CoordinatorLoadInProgress))
    }

    pub fn is_retriable(self) -> bool {
        match self {
            Self::Error(error) => self.is_transient() || error.is_retriable(),
            Self::Gateway(code) => code == 503 || code / 100 == 503,
            Self::NoResponse => false,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    pub topic: &'static str,
    pub index: i32,
}

impl std::fmt::Debug for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

/// A transactional id, and the protocol that its client uses.
#[derive(Clone, Copy, Debug)]
pub struct TransactionalId {
    pub name: &'static str,
    /// KIP-890: partitions are added implicitly and each transaction has its own epoch.
    pub uses_version_2: bool,
}

pub fn check(error_code: i16) -> Reply<()> {
    ResponseError::try_from_code(error_code).map_or(Ok(()), |error| Err(Failure::Error(error)))
}

fn topic_name(topic: &str) -> TopicName {
    text(topic).into()
}
