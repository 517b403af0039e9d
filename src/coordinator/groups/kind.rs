//! The type of a group, and the queries that all types support.

use highwater_types::TopicName;

use super::consumer::group::ConsumerGroup;
use super::{Groups, GroupsHard, HardGroup, consumer_group};
use crate::GroupId;

/// The type of the group that has a given id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupKind {
    /// A group of the classic protocol.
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
    pub(crate) fn of(shard: &Groups, hard: &GroupsHard, group: &str) -> Option<Self> {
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
    pub(crate) fn state(self, shard: &Groups, hard: &GroupsHard, group: &GroupId) -> &'static str {
        match self {
            Self::Classic => shard.classic.get(group).map_or("Dead", |group| group.state.name()),
            Self::Consumer => {
                consumer_group(hard, group.as_str()).map_or("Dead", ConsumerGroup::state)
            }
            Self::Streams => hard
                .streams
                .get(group.as_str())
                .map_or("Dead", |streams_group| streams_group.state().name()),
            Self::Simple => "Empty",
        }
    }

    pub(crate) fn members(self, shard: &Groups, hard: &GroupsHard, group: &GroupId) -> usize {
        match self {
            Self::Classic => shard.classic.get(group).map_or(0, |group| group.members().len()),
            Self::Consumer => {
                consumer_group(hard, group.as_str()).map_or(0, |group| group.members().len())
            }
            Self::Streams => hard
                .streams
                .get(group.as_str())
                .map_or(0, |streams_group| streams_group.members.len()),
            Self::Simple => 0,
        }
    }

    /// True if a member subscribes to `topic`, in which case the topic's offsets can neither be
    /// deleted nor expire.
    pub(crate) fn is_subscribed(
        self,
        shard: &Groups,
        hard: &GroupsHard,
        group: &GroupId,
        topic: &TopicName,
    ) -> bool {
        match self {
            Self::Classic => {
                shard.classic.get(group).is_some_and(|group| group.is_subscribed(topic))
            }
            Self::Consumer => {
                consumer_group(hard, group.as_str()).is_some_and(|group| group.is_subscribed(topic))
            }
            Self::Streams => hard
                .streams
                .get(group.as_str())
                .is_some_and(|streams_group| streams_group.is_subscribed(topic.as_str())),
            Self::Simple => false,
        }
    }
}
