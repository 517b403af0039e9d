//! The commands and responses of the group coordinator, which wrap Kafka protocol messages.

use std::sync::Arc;

use highwater_types::{
    ProducerId, ProducerIdAndEpoch, TransactionMarker, TransactionVersion, Uuid,
};
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    SyncGroupRequest, SyncGroupResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::consumer::partitions::TopicIdPartition;
use crate::transactions::TransactionError;
use crate::{GroupId, TransactionalId};

/// A client request with its context.
#[derive(Debug)]
pub struct Call<R> {
    /// The API version of the request, on which some rules depend.
    pub version: i16,
    pub client: Client,
    /// The request body. Its strings and bytes are slices of the request frame, so copy whatever is
    /// retained.
    pub request: R,
}

/// The client that sent a request.
#[derive(Clone, Debug)]
pub struct Client {
    /// `client.id`.
    pub id: Arc<str>,
    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub host: Arc<str>,
}

/// A command to a shard of the group coordinator.
#[derive(Debug)]
pub enum GroupCommand {
    /// JoinGroup.
    Join(Call<JoinGroupRequest>),
    /// SyncGroup.
    Sync(Call<SyncGroupRequest>),
    /// Heartbeat.
    Heartbeat(Call<HeartbeatRequest>),
    /// LeaveGroup.
    Leave(Call<LeaveGroupRequest>),
    /// ConsumerGroupHeartbeat (KIP-848).
    ConsumerHeartbeat(Call<ConsumerGroupHeartbeatRequest>),
    /// OffsetCommit. The caller has removed unknown partitions and set the topic ids that it knows.
    CommitOffsets(Call<OffsetCommitRequest>),
    /// TxnOffsetCommit. The caller has removed unknown partitions.
    CommitInTransaction(Call<TxnOffsetCommitRequest>),
    /// The result of a [`VerifyTransaction`] effect.
    TransactionVerified {
        /// The id of the effect, [`VerifyTransaction::errand`].
        errand: Uuid,
        producer: ProducerId,
        /// `Ok` if this shard's partition is part of the producer's open transaction.
        verdict: Result<(), TransactionError>,
    },
    /// WriteTxnMarkers: ends a transaction that may have offsets in this shard.
    EndTransaction(TransactionMarker),
    /// OffsetFetch for one group of the request.
    FetchOffsets {
        /// The API version of the request.
        version: i16,
        /// The group and the partitions to fetch.
        group: OffsetFetchRequestGroup,
        /// Return `UNSTABLE_OFFSET_COMMIT` for partitions with a pending transactional offset.
        require_stable: bool,
    },
    /// Commits offset 0 in those of these partitions in which the group has no offset.
    StartAtBeginning { group: GroupId, partitions: Vec<TopicIdPartition> },
    /// OffsetDelete. The caller has removed unknown partitions.
    DeleteOffsets(OffsetDeleteRequest),
    /// DeleteGroups for one group.
    DeleteGroup(GroupId),
    /// DescribeGroups for one group.
    DescribeClassic {
        /// The API version of the request.
        version: i16,
        group: GroupId,
    },
    /// ConsumerGroupDescribe for one group.
    DescribeConsumer(GroupId),
    /// ListGroups for the groups of this shard.
    List {
        /// Lower-case state names; empty matches all states.
        states: Vec<String>,
        /// Lower-case type names; empty matches all types.
        types: Vec<String>,
    },
    /// Lists every group of this shard with its member count and offsets, for metrics.
    Overview,
}

impl GroupCommand {
    /// Whether the command can resolve regular expressions, whose matches depend on the caller.
    pub fn needs_caller(&self) -> bool {
        matches!(self, Self::Join(_) | Self::ConsumerHeartbeat(_))
    }

    /// The group that the command addresses, if any.
    pub(crate) fn group_id(&self) -> Option<StrBytes> {
        let id = match self {
            Self::Join(call) => &call.request.group_id,
            Self::Sync(call) => &call.request.group_id,
            Self::Heartbeat(call) => &call.request.group_id,
            Self::Leave(call) => &call.request.group_id,
            Self::ConsumerHeartbeat(call) => &call.request.group_id,
            Self::CommitOffsets(call) => &call.request.group_id,
            Self::CommitInTransaction(call) => &call.request.group_id,
            Self::FetchOffsets { group, .. } => &group.group_id,
            Self::DeleteOffsets(request) => &request.group_id,
            Self::DeleteGroup(group)
            | Self::StartAtBeginning { group, .. }
            | Self::DescribeClassic { group, .. }
            | Self::DescribeConsumer(group) => return Some(group.to_string().into()),
            Self::TransactionVerified { .. }
            | Self::EndTransaction(_)
            | Self::List { .. }
            | Self::Overview => return None,
        };
        Some(id.0.clone())
    }
}

/// The response to the [`GroupCommand`] of the same name.
#[derive(Debug)]
#[expect(missing_docs, reason = "each variant is the response to the command of the same name")]
pub enum GroupReply {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    Leave(LeaveGroupResponse),
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    CommitOffsets(OffsetCommitResponse),
    CommitInTransaction(TxnOffsetCommitResponse),
    TransactionVerified,
    EndTransaction(Result<(), MarkerError>),
    FetchOffsets(OffsetFetchResponseGroup),
    StartAtBeginning,
    DeleteOffsets(OffsetDeleteResponse),
    DeleteGroup(DeletableGroupResult),
    DescribeClassic(DescribedGroup),
    DescribeConsumer(DescribedConsumerGroup),
    List(Vec<ListedGroup>),
    Overview(Vec<GroupOverview>),
}

/// Work that a shard of groups delegates to the broker.
#[derive(Clone, Debug)]
pub enum GroupEffect {
    /// Calls the transaction coordinator. The result returns as
    /// [`GroupCommand::TransactionVerified`].
    VerifyTransaction(VerifyTransaction),
}

/// A request to verify that this shard's partition is part of a producer's open transaction.
#[derive(Clone, Debug)]
pub struct VerifyTransaction {
    /// The id of this effect. It is random, so it stays unique when the shard is reloaded.
    pub errand: Uuid,
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    /// Under transaction version 2, verification also adds the partition to the transaction.
    pub version: TransactionVersion,
}

/// Why a transaction marker is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MarkerError {
    /// INVALID_PRODUCER_EPOCH.
    #[error("the marker's producer epoch is stale")]
    ProducerEpoch,
    /// TRANSACTION_COORDINATOR_FENCED.
    #[error("the marker's coordinator epoch is stale")]
    CoordinatorFenced,
}

/// A snapshot of a group for metrics.
#[derive(Clone, Debug)]
pub struct GroupOverview {
    pub group: GroupId,
    /// The type name used by ListGroups.
    pub group_type: &'static str,
    /// The state name used by ListGroups.
    pub state: &'static str,
    /// The number of members.
    pub members: usize,
    /// Committed offsets.
    pub offsets: Vec<(highwater_types::TopicPartition, highwater_types::Offset)>,
}
