//! The state of a `__consumer_offsets` shard: the lowest layer of the group coordinator.
//!
//! It holds what all group protocols share (commands, settings, timers) and the data model of each
//! protocol and of committed offsets, with the bookkeeping that keeps their counters consistent.
//! It handles no request: the layers above it do, see [`crate::coordinator`].

pub(crate) mod classic;
mod commands;
pub(crate) mod consumer;
mod idle;
mod kind;
mod listing;
pub(crate) mod offsets;
mod response_size;
mod settings;
mod timers;

use std::collections::HashMap;
use std::sync::Arc;

pub use commands::{
    Call, Client, GroupCommand, GroupErrand, GroupOverview, GroupReply, MarkerError,
    VerifyTransaction,
};
pub(crate) use idle::{IdleGroup, with_group};
pub(crate) use kind::GroupKind;
pub(crate) use listing::{GroupFilter, GroupSummary};
pub(crate) use response_size::check_reply;
pub use settings::{GroupSettings, Migration};
pub use timers::{ClassicTimer, ConsumerTimer, GroupTimer};

use self::classic::group::ClassicGroup;
use self::consumer::group::{ConsumerGroup, ConsumerSessions};
use self::consumer::seen_topics::SeenTopics;
use self::offsets::cleanup::{Deletions, ExpiryRound};
use self::offsets::committed::CommittedOffsets;
use self::offsets::producer_state::KnownProducers;
use self::offsets::verifications::Verifications;
use super::machine::Turn;
use super::packed::PackedMap;
use super::records::ClassicGroupValue;
use super::{Footprint, GroupId};
use crate::observe::Metrics;

/// At most how much larger a packed group and its offsets become when they are unpacked.
pub(crate) const UNPACKED_GROUP_BYTES_MAX: usize = offsets::committed::PACKED_GROUP_BYTES_MAX;

/// An entry of the map of groups.
const ENTRY_BYTES: usize = 48;

/// A turn on a shard of groups.
pub type GroupTurn<'a> = Turn<'a, Groups>;

/// Soft state of a shard, and its settings.
#[derive(Debug)]
pub struct Groups {
    /// The broker's settings.
    pub settings: Arc<GroupSettings>,
    /// Where rebalances and what becomes of offsets are counted.
    pub metrics: Arc<Metrics>,
    /// Groups of the classic protocol as they live: members that join, wait, are being assigned. There is one for each
    /// [`HardGroup::Classic`], and one for each that has not finished its first rebalance.
    pub classic: HashMap<GroupId, ClassicGroup>,
    /// What groups of the new protocol need beside their records.
    pub consumer: HashMap<GroupId, ConsumerSessions>,
    /// The topics that groups of the new protocol have last been compared with.
    pub consumer_topics: SeenTopics,
    /// How far the look for offsets that have expired has come.
    pub expiry: ExpiryRound,
    /// What takes more than one turn to delete.
    pub deletions: Deletions,
    /// About how much memory `classic` takes.
    pub footprint: Footprint,
    /// Producers that the shard's log would refuse, or whose transactions are open in it.
    pub producers: KnownProducers,
    /// Commits in transactions that nobody has vouched for yet.
    pub verifications: Verifications,
}

impl Groups {
    /// A shard that knows nothing yet.
    pub fn new(settings: Arc<GroupSettings>, metrics: Arc<Metrics>) -> Self {
        Self {
            settings,
            metrics,
            classic: HashMap::new(),
            consumer: HashMap::new(),
            consumer_topics: SeenTopics::default(),
            expiry: ExpiryRound::default(),
            deletions: Deletions::default(),
            footprint: Footprint::default(),
            producers: KnownProducers::default(),
            verifications: Verifications::default(),
        }
    }
}

/// What the records of a shard add up to.
#[derive(Debug, Default)]
pub struct GroupsHard {
    /// Groups, except for empty ones that are packed. Changed by `GroupsHard::put` and its like only.
    pub groups: HashMap<GroupId, HardGroup>,
    /// Committed offsets; a group may have some without being in `groups`.
    pub offsets: CommittedOffsets,
    /// About how much memory `groups` takes.
    pub(crate) groups_bytes: usize,
    /// Empty groups, see `idle`.
    pub(crate) idle: PackedMap,
    /// The only group in `groups` that may be empty.
    last_used: Option<GroupId>,
}

/// A group as its records say.
#[derive(Debug)]
pub enum HardGroup {
    /// As after its last rebalance.
    Classic(ClassicGroupValue),
    /// Of the new protocol.
    Consumer(Box<ConsumerGroup>),
}

impl GroupsHard {
    /// Adds a group, or puts it in the place of another.
    pub(crate) fn put(&mut self, id: &GroupId, group: HardGroup) {
        self.groups_bytes += group.bytes();
        match self.groups.insert(id.clone(), group) {
            Some(old) => self.groups_bytes -= old.bytes(),
            None => self.groups_bytes += name_bytes(id),
        }
    }

    /// Removes a group.
    pub(crate) fn remove(&mut self, id: &GroupId) {
        if let Some(old) = self.groups.remove(id) {
            self.groups_bytes -= old.bytes() + name_bytes(id);
        }
    }

    /// Changes a group of the new protocol, if there is one of the name.
    pub(crate) fn change(&mut self, id: &GroupId, change: impl FnOnce(&mut ConsumerGroup)) {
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

/// A group of this kind.
pub(crate) fn consumer_group<'a>(hard: &'a GroupsHard, group: &str) -> Option<&'a ConsumerGroup> {
    match hard.groups.get(group)? {
        HardGroup::Consumer(group) => Some(group),
        HardGroup::Classic(_) => None,
    }
}

/// What the name of a group takes, with its place in the map.
pub(crate) fn name_bytes(id: &GroupId) -> usize {
    ENTRY_BYTES + id.as_str().len()
}
