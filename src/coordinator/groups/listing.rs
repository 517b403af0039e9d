//! The type of a group, the queries that all types support, and the list of all groups of a shard,
//! packed or not, for ListGroups and metrics.

use std::ops::Deref;

use highwater_types::{TopicName, TopicPartition};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;

use super::commands::text;
use super::consumer::group::ConsumerGroup;
use super::idle::IdleGroup;
use super::{GroupOverview, GroupShard, GroupsHard, HardGroup};
use crate::GroupId;

/// The type of the group that has a given id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupKind {
    Classic,
    /// A group of the consumer protocol (KIP-848).
    Consumer,
    /// A streams group (KIP-1071).
    Streams,
    /// A group that has only offsets, committed by consumers that assign partitions manually.
    Simple,
}

impl GroupKind {
    /// The type of an unpacked group, or `None` if the group does not exist.
    pub(crate) fn of(shard: &GroupShard, hard: &GroupsHard, group: &str) -> Option<Self> {
        match hard.groups.get(group) {
            Some(HardGroup::Consumer(_)) => Some(Self::Consumer),
            Some(HardGroup::Classic(_)) => Some(Self::Classic),
            None if shard.classic.contains_key(group) => Some(Self::Classic),
            None if hard.streams.contains(group) => Some(Self::Streams),
            None if hard.offsets.has_group(group) => Some(Self::Simple),
            None => None,
        }
    }

    /// The type name used by ListGroups.
    pub(crate) fn group_type(self) -> &'static str {
        match self {
            Self::Classic | Self::Simple => "classic",
            Self::Consumer => "consumer",
            Self::Streams => "streams",
        }
    }

    /// The state name used by ListGroups.
    pub(crate) fn state(
        self,
        shard: &GroupShard,
        hard: &GroupsHard,
        group: &GroupId,
    ) -> &'static str {
        match self {
            Self::Classic => shard.classic.get(group).map_or("Dead", |group| group.state.name()),
            Self::Consumer => {
                hard.consumer_group(group.as_str()).map_or("Dead", ConsumerGroup::state)
            }
            Self::Streams => {
                hard.streams.get(group.as_str()).map_or("Dead", |group| group.state().name())
            }
            Self::Simple => "Empty",
        }
    }

    pub(crate) fn members(self, shard: &GroupShard, hard: &GroupsHard, group: &GroupId) -> usize {
        match self {
            Self::Classic => shard.classic.get(group).map_or(0, |group| group.members().len()),
            Self::Consumer => {
                hard.consumer_group(group.as_str()).map_or(0, |group| group.members().len())
            }
            Self::Streams => {
                hard.streams.get(group.as_str()).map_or(0, |group| group.members.len())
            }
            Self::Simple => 0,
        }
    }

    /// True if a member subscribes to `topic`, in which case the topic's offsets can neither be
    /// deleted nor expire.
    pub(crate) fn is_subscribed(
        self,
        shard: &GroupShard,
        hard: &GroupsHard,
        group: &GroupId,
        topic: &TopicName,
    ) -> bool {
        match self {
            Self::Classic => {
                shard.classic.get(group).is_some_and(|group| group.is_subscribed(topic))
            }
            Self::Consumer => {
                hard.consumer_group(group.as_str()).is_some_and(|group| group.is_subscribed(topic))
            }
            Self::Streams => hard
                .streams
                .get(group.as_str())
                .is_some_and(|group| group.is_subscribed(topic.as_str())),
            Self::Simple => false,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct GroupSummary<'a> {
    pub id: &'a str,
    pub group_type: &'static str,
    pub state: &'static str,
    pub protocol_type: &'a str,
    pub members: usize,
}

/// The filters of ListGroups. An unknown state or type matches nothing.
#[derive(Clone, Debug)]
pub struct GroupFilter {
    states: Option<Vec<&'static str>>,
    types: Option<Vec<&'static str>>,
}

const STATES: [&str; 7] = [
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Assigning",
    "Reconciling",
    "NotReady",
];
const TYPES: [&str; 4] = ["classic", "consumer", "share", "streams"];

impl GroupFilter {
    /// An empty list matches everything. Case and surrounding whitespace are ignored.
    pub fn new<S: Deref<Target = str>>(states: &[S], types: &[S]) -> Self {
        Self { states: select(states, &STATES), types: select(types, &TYPES) }
    }

    pub fn matches(&self, group: &GroupSummary<'_>) -> bool {
        self.states.as_ref().is_none_or(|states| states.contains(&group.state))
            && self.types.as_ref().is_none_or(|types| types.contains(&group.group_type))
    }
}

/// The names in `known` that a filter selects; `None` if there is no filter.
fn select<S: Deref<Target = str>>(
    wanted: &[S],
    known: &[&'static str],
) -> Option<Vec<&'static str>> {
    let names = known.iter().copied();
    let selected = names.filter(|name| wanted.iter().any(|filter| selects(filter.trim(), name)));
    (!wanted.is_empty()).then(|| selected.collect())
}

fn selects(filter: &str, name: &str) -> bool {
    // Kafka's filters spell this one state differently from its responses.
    filter.eq_ignore_ascii_case(name)
        || name == "NotReady" && filter.eq_ignore_ascii_case("not_ready")
}

impl GroupShard {
    /// Iterates over every group of the shard exactly once.
    pub fn summaries<'a>(&'a self, hard: &'a GroupsHard) -> impl Iterator<Item = GroupSummary<'a>> {
        let others = self.summaries_without_share_groups(hard);
        let others = others.filter(|group| !self.is_share_group(hard, group.id));
        others.chain(hard.share.summaries().filter(|group| self.is_share_group(hard, group.id)))
    }

    pub(super) fn summaries_without_share_groups<'a>(
        &'a self,
        hard: &'a GroupsHard,
    ) -> impl Iterator<Item = GroupSummary<'a>> {
        let unpacked = self.unpacked_ids(hard).filter_map(|id| self.summary(hard, id));
        let packed = hard.idle.iter().filter(|(id, _)| !self.classic.contains_key(*id));
        let packed = packed.map(|(id, packed)| {
            let IdleGroup { kind, protocol_type, .. } = IdleGroup::of(packed);
            GroupSummary::empty(id, kind, protocol_type)
        });
        let streams = hard.streams.ids().filter(|id| !self.has_record(hard, id.as_str()));
        let simple = hard.offsets.group_names();
        let simple = simple.filter(|id| !self.has_record(hard, id) && !hard.streams.contains(id));
        unpacked
            .chain(packed)
            .chain(streams.filter_map(|id| self.summary(hard, id)))
            .chain(simple.map(|id| GroupSummary::empty(id, GroupKind::Simple, "")))
    }

    /// The ids of all unpacked classic and consumer groups, without duplicates.
    pub(crate) fn unpacked_ids<'a>(
        &'a self,
        hard: &'a GroupsHard,
    ) -> impl Iterator<Item = &'a GroupId> {
        hard.groups.keys().chain(self.classic.keys().filter(|id| !hard.groups.contains_key(*id)))
    }

    /// True for a classic or consumer group that has metadata of its own, not only offsets.
    pub(crate) fn has_record(&self, hard: &GroupsHard, id: &str) -> bool {
        hard.groups.contains_key(id) || self.classic.contains_key(id) || hard.idle.contains(id)
    }

    /// The `protocol.type` of a classic group; empty if no member has ever joined it.
    pub(crate) fn classic_protocol_type(&self, id: &GroupId) -> &str {
        self.classic.get(id).and_then(|group| group.protocol_type.as_deref()).unwrap_or("")
    }

    fn summary<'a>(&'a self, hard: &GroupsHard, id: &'a GroupId) -> Option<GroupSummary<'a>> {
        let kind = GroupKind::of(self, hard, id.as_str())?;
        Some(GroupSummary {
            id: id.as_str(),
            group_type: kind.group_type(),
            state: kind.state(self, hard, id),
            protocol_type: match kind {
                GroupKind::Consumer => "consumer",
                GroupKind::Streams => "streams",
                GroupKind::Classic | GroupKind::Simple => self.classic_protocol_type(id),
            },
            members: kind.members(self, hard, id),
        })
    }
}

impl<'a> GroupSummary<'a> {
    fn empty(id: &'a str, kind: GroupKind, protocol_type: &'a str) -> Self {
        Self { id, group_type: kind.group_type(), state: "Empty", protocol_type, members: 0 }
    }

    pub fn to_listed_group(self) -> ListedGroup {
        let protocol_type = match self.protocol_type {
            "consumer" => StrBytes::from_static_str("consumer"),
            other => text(other),
        };
        ListedGroup::default()
            .with_group_id(text(self.id).into())
            .with_protocol_type(protocol_type)
            .with_group_state(StrBytes::from_static_str(self.state))
            .with_group_type(StrBytes::from_static_str(self.group_type))
    }

    /// Copies the summary together with the group's committed offsets.
    pub fn to_overview(self, hard: &GroupsHard) -> GroupOverview {
        let offsets = hard.offsets.of_group(self.id).map(|at| {
            (TopicPartition { topic: at.topic.clone(), partition: at.partition }, at.offset)
        });
        let Self { id, group_type, state, members, .. } = self;
        GroupOverview { group: id.into(), group_type, state, members, offsets: offsets.collect() }
    }
}
