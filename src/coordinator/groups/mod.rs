//! The group coordinator: the state machine of one `__consumer_offsets` partition (Kafka's
//! `GroupCoordinatorShard`).
//!
//! This module has the types that name every kind of group: the state, the commands and the
//! records. Start reading at `dispatch`. Each kind has a folder with its state, records and rules,
//! which imports only the folders below it:
//!
//! ```text
//! migration, offsets    upgrade and downgrade; commit, fetch, deletion and expiration of offsets
//! share, streams        share groups (KIP-932) and streams groups (KIP-1071)
//! classic, consumer     the classic protocol and that of KIP-848
//! ```

mod admin;
pub mod admin_requests;
mod admission;
mod classic;
mod commands;
mod consumer;
mod dispatch;
mod expire_member;
mod idle;
mod listing;
pub(super) mod migration;
mod offsets;
mod ownership;
pub mod plain_member;
pub mod records;
mod settings;
pub mod share;
#[cfg(test)]
mod simulation;
pub mod streams;
#[cfg(test)]
pub(crate) mod test_groups;
#[cfg(test)]
mod tests;
mod timers;

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_observe::Metrics;
use highwater_types::error_code::ErrorCode;
use highwater_types::{PartitionIndex, ProducerId, Timestamp, TopicName, TransactionMarker, Uuid};
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    SyncGroupRequest, SyncGroupResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::StrBytes;

use self::classic::group::ClassicGroup;
use self::classic::records::ClassicGroupValue;
use self::consumer::epoch::SeenTopics;
use self::consumer::group::{ConsumerGroup, ConsumerSoftState};
use self::consumer::member::Member as ConsumerMember;
use self::consumer::partitions::TopicIdPartition;
use self::consumer::records::{
    ConsumerGroupValue, ConsumerMemberValue, CurrentAssignmentValue, RegularExpressionValue,
    TargetAssignmentValue, TargetMemberValue,
};
use self::offsets::committed::CommittedOffsets;
use self::offsets::producer_state::ShardProducerState;
use self::offsets::records::OffsetCommitValue;
use self::offsets::verifications::Verifications;
use self::offsets::{Deletions, Expiry};
use self::share::records::ShareGroupRecord;
use self::share::{ShareGroupCommand, ShareGroupReply, ShareGroups, ShareGroupsHard, StateChanges};
use self::streams::group::StreamsGroupsHard;
use self::streams::records::StreamsGroupRecord;
use self::streams::{StreamsCommand, StreamsGroups, StreamsReply};
use crate::machine::Turn;
use crate::packed::PackedMap;
use crate::request::commands;
use crate::transactions::TransactionError;
use crate::{Footprint, GroupId, MemberId};
pub(crate) use commands::check_response_size;
pub use commands::{Call, Client, GroupOverview, MarkerError, VerifyTransaction};
pub use consumer::epoch::TopicVisibility;
pub(crate) use idle::{IdleGroup, with_group};
pub(crate) use listing::GroupKind;
pub use listing::{GroupFilter, GroupSummary};
pub use offsets::mirror::{CopiedOffset, MirrorCommand};
pub use offsets::{OffsetKeeper, RecoveredEnds};
pub use settings::{GroupSettings, Migration, PROTECT_POSITIONS};
pub use timers::{ClassicTimer, ConsumerTimer, GroupTimer};

/// An upper bound on the memory that unpacking one group and its offsets adds.
pub const UNPACKED_GROUP_BYTES_MAX: usize = offsets::committed::PACKED_GROUP_BYTES_MAX;

const ENTRY_BYTES: usize = 48;

pub type GroupTurn<'a> = Turn<'a, GroupShard>;

/// The soft state and settings of a shard of the group coordinator.
#[derive(Debug)]
pub struct GroupShard {
    pub settings: Arc<GroupSettings>,
    pub metrics: Arc<Metrics>,
    /// The live state of classic groups, including rebalances in progress. There is an entry for
    /// each [`HardGroup::Classic`] and for each group that has not completed its first rebalance.
    pub classic: HashMap<GroupId, ClassicGroup>,
    pub consumer: HashMap<GroupId, ConsumerSoftState>,
    /// The topics that consumer groups were last checked against.
    pub consumer_topics: SeenTopics,
    pub expiry: Expiry,
    new_partitions: NewPartitionProgress,
    pub deletions: Deletions,
    /// The estimated memory used by `classic`.
    pub footprint: Footprint,
    /// The producer state of the shard's log: epochs and open transactions.
    pub producers: ShardProducerState,
    /// Transactional offset commits that await verification by the transaction coordinator.
    pub verifications: Verifications,
    share: ShareGroups,
    streams: StreamsGroups,
}

impl GroupShard {
    pub fn new(
        settings: Arc<GroupSettings>,
        metrics: Arc<Metrics>,
        share: ShareGroups,
        streams: StreamsGroups,
    ) -> Self {
        Self {
            settings,
            metrics,
            classic: HashMap::new(),
            consumer: HashMap::new(),
            consumer_topics: SeenTopics::default(),
            expiry: Expiry::default(),
            new_partitions: NewPartitionProgress::default(),
            deletions: Deletions::default(),
            footprint: Footprint::default(),
            producers: ShardProducerState::default(),
            verifications: Verifications::default(),
            share,
            streams,
        }
    }
}

/// What a shard needs to start its groups at the beginning of new partitions.
#[derive(Debug, Default)]
struct NewPartitionProgress {
    /// The serial number of the last entry of `Image::new_partitions` that was handled.
    handled: u64,
    /// The topics that regular expressions have begun to match in this turn.
    newly_matched: Vec<Interest>,
}

/// A group subscribes to a topic, or has committed an offset of it.
#[derive(Debug)]
struct Interest {
    group: GroupId,
    topic: TopicName,
    /// It has done so at least since this time.
    since: Timestamp,
}

/// The hard state of a shard of the group coordinator: the result of replaying its records.
#[derive(Debug, Default)]
pub struct GroupsHard {
    /// The classic and consumer groups, except packed, empty ones. Modified only through `put`,
    /// `remove` and `update_consumer_group`, which maintain `groups_bytes`.
    pub groups: HashMap<GroupId, HardGroup>,
    /// Committed offsets. A group can have offsets without an entry in `groups`.
    pub offsets: CommittedOffsets,
    /// An id can be in `share` or `streams` as well as in `groups`; see `ownership`.
    pub share: ShareGroupsHard,
    pub(crate) streams: StreamsGroupsHard,
    /// The estimated memory used by `groups`.
    pub(crate) groups_bytes: usize,
    /// Packed empty groups; see the `idle` module.
    pub(crate) idle: PackedMap,
    /// The only group in `groups` that may be empty.
    last_used: Option<GroupId>,
}

#[derive(Debug)]
pub enum HardGroup {
    /// A classic group as of its last completed rebalance.
    Classic(ClassicGroupValue),
    /// A consumer group (KIP-848).
    Consumer(Box<ConsumerGroup>),
}

commands! {
    #[derive(Clone, Debug)]
    enum GroupCommand -> GroupReply {
        Join(Call<JoinGroupRequest>) -> JoinGroupResponse,
        Sync(Call<SyncGroupRequest>) -> SyncGroupResponse,
        Heartbeat(Call<HeartbeatRequest>) -> HeartbeatResponse,
        Leave(Call<LeaveGroupRequest>) -> LeaveGroupResponse,
        ConsumerHeartbeat(Call<ConsumerGroupHeartbeatRequest>) -> ConsumerGroupHeartbeatResponse,
        /// The caller has removed unknown partitions and set the topic ids that it knows.
        CommitOffsets(Call<OffsetCommitRequest>) -> OffsetCommitResponse,
        /// The caller has removed unknown partitions.
        CommitInTransaction(Call<TxnOffsetCommitRequest>) -> TxnOffsetCommitResponse,
        /// The result of a [`VerifyTransaction`] effect.
        TransactionVerified {
            effect_id: Uuid,
            producer: ProducerId,
            /// `Ok` if this shard's partition is part of the producer's open transaction.
            verdict: Result<(), TransactionError>,
        },
        /// WriteTxnMarkers: ends a transaction that may have offsets in this shard.
        EndTransaction(TransactionMarker) -> Result<(), MarkerError>,
        FetchOffsets {
            version: i16,
            group: OffsetFetchRequestGroup,
            /// Return `UNSTABLE_OFFSET_COMMIT` for partitions with a pending transactional offset.
            require_stable: bool,
        } -> OffsetFetchResponseGroup,
        /// Commits offset 0 in those of these partitions in which the group has no offset.
        StartAtBeginning {
            group: GroupId,
            partitions: Vec<TopicIdPartition>,
        },
        /// The caller has removed unknown partitions.
        DeleteOffsets(OffsetDeleteRequest) -> OffsetDeleteResponse,
        /// Lowers the committed offsets that are beyond these ends.
        RewindOffsets(Arc<RecoveredEnds>),
        /// Returns the number of members that `member` names, and ends the session of a single one.
        ExpireMember {
            group: GroupId,
            member: String,
        } -> usize,
        Mirror(MirrorCommand) -> Result<(), ErrorCode>,
        /// DeleteGroups for one group of any kind.
        DeleteGroup(GroupId) -> DeletableGroupResult,
        DescribeClassic {
            version: i16,
            group: GroupId,
        } -> DescribedGroup,
        DescribeConsumer(GroupId) -> DescribedConsumerGroup,
        /// Lists every group that can have offsets, with its member count and offsets, for metrics.
        Overview -> Vec<GroupOverview>,
        Share(ShareGroupCommand) -> ShareGroupReply,
        Streams(StreamsCommand) -> Box<StreamsReply>,
    }
}

impl GroupCommand {
    /// The [`Call::caller`] of a command that can resolve regular expressions, whose matches depend
    /// on the caller.
    pub fn caller_mut(&mut self) -> Option<&mut Bytes> {
        match self {
            Self::Join(call) => Some(&mut call.caller),
            Self::ConsumerHeartbeat(call) => Some(&mut call.caller),
            _ => None,
        }
    }

    /// The group that must be unpacked for the command, if any.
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
            | Self::ExpireMember { group, .. }
            | Self::DescribeClassic { group, .. }
            | Self::DescribeConsumer(group) => return Some(group.to_string().into()),
            Self::TransactionVerified { .. }
            | Self::EndTransaction(_)
            | Self::Overview
            | Self::RewindOffsets(_)
            | Self::Mirror(_)
            | Self::Share(_)
            | Self::Streams(_) => return None,
        };
        Some(id.0.clone())
    }
}

/// Work that a shard of groups delegates to the broker.
#[derive(Clone, Debug)]
pub enum GroupEffect {
    /// Calls the transaction coordinator. The result returns as
    /// [`GroupCommand::TransactionVerified`].
    VerifyTransaction(VerifyTransaction),
    /// Calls the share coordinator. The result returns as [`ShareGroupCommand::StateChanged`].
    ChangeShareState(StateChanges),
}

/// One record; `value` is `None` in a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupRecord {
    /// Types 0 and 1: a committed offset.
    OffsetCommit {
        group: GroupId,
        topic: TopicName,
        partition: PartitionIndex,
        value: Option<OffsetCommitValue>,
    },
    /// Type 2: a classic group with its members and their assignments.
    ClassicGroup { group: GroupId, value: Option<ClassicGroupValue> },
    /// Type 3: the epoch of a consumer group.
    ConsumerGroup { group: GroupId, value: Option<ConsumerGroupValue> },
    /// Type 4: the partition metadata that Kafka stored before 4.1. The value is ignored, and the
    /// record is deleted with a tombstone.
    ConsumerGroupPartitions { group: GroupId, is_tombstone: bool },
    /// Type 5: a member's metadata and subscription.
    ConsumerMember { group: GroupId, member: MemberId, value: Option<ConsumerMemberValue> },
    /// Type 6: the epoch of the target assignment.
    TargetAssignment { group: GroupId, value: Option<TargetAssignmentValue> },
    /// Type 7: a member's part of the target assignment.
    TargetMember { group: GroupId, member: MemberId, value: Option<TargetMemberValue> },
    /// Type 8: a member's assigned partitions and those pending revocation.
    CurrentAssignment { group: GroupId, member: MemberId, value: Option<CurrentAssignmentValue> },
    /// Type 16: the topics that a regular expression matched.
    RegularExpression { group: GroupId, expression: String, value: Option<RegularExpressionValue> },
    /// Types 10 to 15.
    Share(ShareGroupRecord),
    /// Types 17 and 19 to 23.
    Streams(StreamsGroupRecord),
}

impl GroupTurn<'_> {
    fn consumer_group(&self, id: &GroupId) -> Option<&ConsumerGroup> {
        self.hard().consumer_group(id.as_str())
    }

    fn consumer_member(&self, group: &GroupId, id: &MemberId) -> Option<&ConsumerMember> {
        self.consumer_group(group)?.member(id.as_str())
    }
}

impl GroupsHard {
    /// Finds only a group that is unpacked.
    pub(crate) fn consumer_group(&self, id: &str) -> Option<&ConsumerGroup> {
        match self.groups.get(id)? {
            HardGroup::Consumer(group) => Some(group),
            HardGroup::Classic(_) => None,
        }
    }

    /// Inserts or replaces a group.
    pub(crate) fn put(&mut self, id: &GroupId, group: HardGroup) {
        self.groups_bytes += group.bytes();
        match self.groups.insert(id.clone(), group) {
            Some(old) => self.groups_bytes -= old.bytes(),
            None => self.groups_bytes += name_bytes(id),
        }
    }

    pub(crate) fn remove(&mut self, id: &GroupId) {
        if let Some(old) = self.groups.remove(id) {
            self.groups_bytes -= old.bytes() + name_bytes(id);
        }
    }

    /// Modifies the consumer group `id`, if it exists.
    pub(crate) fn update_consumer_group(
        &mut self,
        id: &GroupId,
        change: impl FnOnce(&mut ConsumerGroup),
    ) {
        if let Some(HardGroup::Consumer(group)) = self.groups.get_mut(id) {
            self.groups_bytes -= group.footprint_bytes();
            change(group);
            self.groups_bytes += group.footprint_bytes();
        }
    }
}

impl HardGroup {
    fn bytes(&self) -> usize {
        match self {
            Self::Classic(value) => classic::footprint::record_bytes(value),
            Self::Consumer(group) => group.footprint_bytes(),
        }
    }
}

/// The memory used by a group id and its map entry.
pub(crate) fn name_bytes(id: &GroupId) -> usize {
    ENTRY_BYTES + id.as_str().len()
}
