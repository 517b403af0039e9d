//! The state of a `__consumer_offsets` shard: the lowest layer of the group coordinator.
//!
//! It holds what all group protocols share (commands, settings, timers) and the data model of each
//! protocol and of committed offsets, with the bookkeeping that keeps their counters consistent.
//! It handles no request: the layers above it do, see [`crate`].

pub(crate) mod classic;
mod commands;
pub(crate) mod consumer;
mod idle;
mod kind;
mod listing;
pub(crate) mod offsets;
mod response_size;
mod settings;
pub mod streams;
mod timers;

use std::collections::HashMap;
use std::sync::Arc;

use highwater_observe::Metrics;

use self::classic::group::ClassicGroup;
use self::consumer::group::{ConsumerGroup, ConsumerSoftState};
use self::consumer::seen_topics::SeenTopics;
use self::offsets::cleanup::{Deletions, Expiry};
use self::offsets::committed::CommittedOffsets;
use self::offsets::interest::NewPartitionProgress;
use self::offsets::producer_state::ShardProducerState;
use self::offsets::verifications::Verifications;
use self::streams::StreamsGroupsHard;
use super::machine::Turn;
use super::packed::PackedMap;
use super::records::ClassicGroupValue;
use super::{Footprint, GroupId};
pub use commands::{
    Call, Client, GroupCommand, GroupEffect, GroupOverview, GroupReply, MarkerError,
    VerifyTransaction,
};
pub(crate) use idle::{IdleGroup, with_group};
pub(crate) use kind::GroupKind;
pub use listing::{GroupFilter, GroupSummary};
pub(crate) use response_size::check_response_size;
pub use settings::{GroupSettings, Migration, PROTECT_POSITIONS};
pub use timers::{ClassicTimer, ConsumerTimer, GroupTimer};

/// An upper bound on the memory that unpacking one group and its offsets adds.
pub const UNPACKED_GROUP_BYTES_MAX: usize = offsets::committed::PACKED_GROUP_BYTES_MAX;

/// The size of an entry in the map of groups.
const ENTRY_BYTES: usize = 48;

/// A turn on a shard of the group coordinator.
pub type GroupTurn<'a> = Turn<'a, Groups>;

/// The soft state and settings of a shard of the group coordinator.
#[derive(Debug)]
pub struct Groups {
    pub settings: Arc<GroupSettings>,
    /// Counts rebalances and offset commits, deletions and expirations.
    pub metrics: Arc<Metrics>,
    /// The live state of classic groups, including rebalances in progress. There is an entry for
    /// each [`HardGroup::Classic`] and for each group that has not completed its first rebalance.
    pub classic: HashMap<GroupId, ClassicGroup>,
    /// The soft state of consumer groups.
    pub consumer: HashMap<GroupId, ConsumerSoftState>,
    /// The topics that consumer groups were last checked against.
    pub consumer_topics: SeenTopics,
    pub expiry: Expiry,
    pub(crate) new_partitions: NewPartitionProgress,
    /// Deletions that span several turns.
    pub deletions: Deletions,
    /// The estimated memory used by `classic`.
    pub footprint: Footprint,
    /// The producer state of the shard's log: epochs and open transactions.
    pub producers: ShardProducerState,
    /// Transactional offset commits that await verification by the transaction coordinator.
    pub verifications: Verifications,
}

impl Groups {
    /// Creates the soft state of an empty shard.
    pub fn new(settings: Arc<GroupSettings>, metrics: Arc<Metrics>) -> Self {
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
        }
    }
}

/// The hard state of a shard of the group coordinator: the result of replaying its records.
#[derive(Debug, Default)]
pub struct GroupsHard {
    /// All groups except packed, empty ones. Modified only through `put`, `remove` and
    /// `update_consumer_group`, which maintain `groups_bytes`.
    pub groups: HashMap<GroupId, HardGroup>,
    /// Committed offsets. A group can have offsets without an entry in `groups`.
    pub offsets: CommittedOffsets,
    /// Streams groups. Their own state machine changes them; offsets are checked against them.
    pub(crate) streams: StreamsGroupsHard,
    /// The estimated memory used by `groups`.
    pub(crate) groups_bytes: usize,
    /// Packed empty groups; see the `idle` module.
    pub(crate) idle: PackedMap,
    /// The only group in `groups` that may be empty.
    last_used: Option<GroupId>,
}

/// The persisted state of a group.
#[derive(Debug)]
pub enum HardGroup {
    /// A classic group as of its last completed rebalance.
    Classic(ClassicGroupValue),
    /// A consumer group (KIP-848).
    Consumer(Box<ConsumerGroup>),
}

impl GroupsHard {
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

/// Looks up an unpacked consumer group.
pub(crate) fn consumer_group<'a>(hard: &'a GroupsHard, group: &str) -> Option<&'a ConsumerGroup> {
    match hard.groups.get(group)? {
        HardGroup::Consumer(group) => Some(group),
        HardGroup::Classic(_) => None,
    }
}

/// The memory used by a group id and its map entry.
pub(crate) fn name_bytes(id: &GroupId) -> usize {
    ENTRY_BYTES + id.as_str().len()
}
