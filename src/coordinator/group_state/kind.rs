//! What kind of group there is under a name, and what all kinds can be asked.

use super::consumer::group::ConsumerGroup;
use super::{Groups, GroupsHard, HardGroup, consumer_group};
use crate::coordinator::GroupId;
use crate::types::TopicName;

/// What kind of group there is under a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupKind {
    /// With members of the classic protocol, now or before.
    Classic,
    /// With members of the new protocol, now or before.
    Consumer,
    /// Only offsets, of consumers that assign partitions to themselves.
    Simple,
}

impl GroupKind {
    /// The kind of a group that is not packed; `None` if there is no such group.
    pub(crate) fn of(shard: &Groups, hard: &GroupsHard, group: &str) -> Option<Self> {
        match hard.groups.get(group) {
            Some(HardGroup::Consumer(_)) => Some(Self::Consumer),
            Some(HardGroup::Classic(_)) => Some(Self::Classic),
            None if shard.classic.contains_key(group) => Some(Self::Classic),
            None if hard.offsets.has_group(group) => Some(Self::Simple),
            None => None,
        }
    }

    /// Type of the group as ListGroups names it.
    pub(crate) fn group_type(self) -> &'static str {
        match self {
            Self::Classic | Self::Simple => "classic",
            Self::Consumer => "consumer",
        }
    }

    /// State of the group as ListGroups names it.
    pub(crate) fn state(self, shard: &Groups, hard: &GroupsHard, group: &GroupId) -> &'static str {
        match self {
            Self::Classic => shard.classic.get(group).map_or("Dead", |group| group.state.name()),
            Self::Consumer => {
                consumer_group(hard, group.as_str()).map_or("Dead", ConsumerGroup::state)
            }
            Self::Simple => "Empty",
        }
    }

    /// Number of members.
    pub(crate) fn members(self, shard: &Groups, hard: &GroupsHard, group: &GroupId) -> usize {
        match self {
            Self::Classic => shard.classic.get(group).map_or(0, |group| group.members().len()),
            Self::Consumer => {
                consumer_group(hard, group.as_str()).map_or(0, |group| group.members().len())
            }
            Self::Simple => 0,
        }
    }

    /// True if a live member of the group subscribes to the topic: its offsets can neither be deleted nor expire.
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
            Self::Simple => false,
        }
    }
}
