//! The response to a share request, its wait for durability, and its errors. Their texts are sent
//! to clients.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_broker_operations::data::fetch::FetchError;
use highwater_broker_partitions::persistence::Persistence;
use highwater_env::Step;
use highwater_log::Slice;

use super::group::GroupSettings;
use super::partition::{SharePartition, WriteNumber};
use super::state::ShareStateError;
use super::{AcknowledgeError, AcquiredRange, TopicIdPartition};

#[derive(Debug)]
pub struct ShareResponse {
    pub lock_duration_ms: i32,
    /// The partitions that have something to report.
    pub partitions: BTreeMap<TopicIdPartition, SharePartitionResponse>,
}

#[derive(Debug, Default)]
pub struct SharePartitionResponse {
    pub acknowledge_error: Option<SharePartitionError>,
    pub fetch_error: Option<SharePartitionError>,
    /// The stored batches that contain the acquired records. They may contain others too.
    pub records: Slice,
    /// In ascending order.
    pub acquired: Vec<AcquiredRange>,
}

impl ShareResponse {
    pub fn record_bytes(&self) -> usize {
        self.partitions.values().map(|partition| partition.records.len).sum()
    }
}

/// A response, and the writes that must be durable before it is sent.
pub(super) struct Reply {
    pub(super) response: ShareResponse,
    /// What the acknowledgements depend on. One that changes nothing, or fails, also waits: its
    /// result may follow from a change that is not durable yet.
    pub(super) acknowledged: Vec<(Arc<SharePartition>, WriteNumber)>,
    /// What the acquired records depend on.
    pub(super) fetched: Vec<(Arc<SharePartition>, WriteNumber)>,
}

impl Reply {
    pub(super) fn new(settings: &GroupSettings) -> Self {
        let lock_duration_ms = settings.configured.lock_duration_ms;
        let response = ShareResponse { lock_duration_ms, partitions: BTreeMap::new() };
        Self { response, acknowledged: Vec::new(), fetched: Vec::new() }
    }

    pub(super) fn into_step(self) -> Step<Result<ShareResponse, ShareRequestError>> {
        let mut writes = self.acknowledged.iter().chain(&self.fetched);
        if writes.all(|(partition, write)| partition.is_durable(*write))
            && !self.persistence().is_some_and(Persistence::can_be_deposed)
        {
            return Step::Now(Ok(self.response));
        }
        Step::later(async move { Ok(self.when_durable().await) })
    }

    pub(super) async fn when_durable(mut self) -> ShareResponse {
        let confirmation = self.persistence().and_then(Persistence::confirm_leadership);
        for (partition, write) in self.acknowledged {
            if let Err(error) = partition.wait_until_durable(write).await {
                self.response.partitions.entry(partition.id).or_default().acknowledge_error =
                    Some(error);
            }
        }
        let confirmed = match confirmation {
            Some(confirmation) => confirmation.await.map_err(|_| SharePartitionError::NotLeader),
            None => Ok(()),
        };
        for (partition, write) in self.fetched {
            if let Err(error) = partition.wait_until_durable(write).await.and(confirmed) {
                let failed = self.response.partitions.entry(partition.id).or_default();
                failed.records = Default::default();
                failed.acquired = Vec::new();
                failed.fetch_error = Some(error);
            }
        }
        self.response
    }

    /// Set if records are sent. A deposed broker would deliver records that have been acknowledged
    /// to its successor.
    fn persistence(&self) -> Option<&dyn Persistence> {
        Some(&*self.fetched.first()?.0.group.delivery.persistence)
    }
}

/// The failure of a whole request. None of its acknowledgements has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareRequestError {
    #[error("Share groups are disabled: the feature share.version is 0.")]
    Disabled,
    #[error("Group authorization failed.")]
    Denied,
    #[error("{0}")]
    Invalid(&'static str),
    #[error("The share session was not found.")]
    SessionNotFound,
    #[error("The share session epoch is invalid.")]
    WrongSessionEpoch,
    #[error("The limit of share sessions has been reached (group.share.max.share.sessions).")]
    TooManySessions,
    #[error("The broker has no memory for the share session (highwater.memory.bytes).")]
    NoMemory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SharePartitionError {
    #[error("This server does not host this topic ID.")]
    UnknownTopicId,
    #[error("This server does not host this topic-partition.")]
    UnknownPartition,
    #[error("Topic authorization failed.")]
    Denied,
    #[error("This server is not the leader of the partition.")]
    NotLeader,
    /// Acknowledgements may or may not have been stored.
    #[error("The leader of the partition does not respond.")]
    LeaderUnavailable,
    #[error("The share-partition was reset or has a new leader epoch; its locks have ended.")]
    Fenced,
    #[error("The share group has no state for this partition: no member has subscribed to it.")]
    NotInitialized,
    #[error("No record of this partition has been acquired from this server.")]
    NotLoaded,
    /// Acknowledgements may or may not have been stored.
    #[error("The state of the share-partition cannot be read or written.")]
    StateUnavailable,
    #[error("The broker has no memory for the share-partition (highwater.memory.bytes).")]
    NoMemory,
    #[error("The log of the partition cannot be read.")]
    Storage,
    #[error("The log of the partition has a corrupt batch.")]
    Corrupt,
    #[error("{0}")]
    Invalid(&'static str),
    #[error(transparent)]
    Acknowledge(#[from] AcknowledgeError),
}

impl SharePartitionError {
    /// True for the errors that a change of a leader or of a coordinator causes.
    pub fn is_transient(self) -> bool {
        use SharePartitionError::{
            Fenced, LeaderUnavailable, NotLeader, NotLoaded, StateUnavailable,
        };
        matches!(self, NotLeader | LeaderUnavailable | Fenced | NotLoaded | StateUnavailable)
    }
}

impl From<ShareStateError> for SharePartitionError {
    fn from(error: ShareStateError) -> Self {
        match error {
            ShareStateError::NotInitialized => Self::NotInitialized,
            ShareStateError::FencedStateEpoch | ShareStateError::FencedLeaderEpoch => Self::Fenced,
            ShareStateError::UnknownPartition => Self::UnknownPartition,
            ShareStateError::Unavailable(_) => Self::StateUnavailable,
        }
    }
}

impl From<FetchError> for SharePartitionError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::UnknownPartition => Self::UnknownPartition,
            FetchError::FencedLeaderEpoch | FetchError::UnknownLeaderEpoch => Self::Fenced,
            FetchError::NotLeader | FetchError::UnknownReplica => Self::NotLeader,
            FetchError::Corrupt => Self::Corrupt,
            FetchError::OutOfRange | FetchError::Storage => Self::Storage,
        }
    }
}
