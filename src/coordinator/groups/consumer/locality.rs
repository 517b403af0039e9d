//! The racks of a group's members and of its partitions. A partition counts for its preferred
//! leader, so that the restart of a broker moves no consumer.

use std::collections::BTreeSet;

use highwater_metadata::{Image, Topic};

use super::assignor::{Rack, Racks};
use super::group::ConsumerGroup;

/// The racks of the brokers, sorted.
#[derive(Debug)]
pub(super) struct Locality<'a> {
    image: &'a Image,
    racks: Vec<&'a str>,
}

impl<'a> Locality<'a> {
    /// Returns `None` unless there are several racks, and a member is in one of them.
    pub(super) fn of(image: &'a Image, group: &ConsumerGroup) -> Option<Self> {
        let racks =
            BTreeSet::from_iter(image.brokers.values().flat_map(|broker| broker.rack.as_deref()));
        let locality = Self { image, racks: racks.into_iter().collect() };
        let applies =
            locality.racks.len() > 1 && locality.of_members(group).any(|rack| rack.is_some());
        applies.then_some(locality)
    }

    pub(super) fn racks<'t>(
        &self,
        group: &ConsumerGroup,
        topics: impl Iterator<Item = &'t Topic>,
    ) -> Racks {
        Racks {
            of_members: self.of_members(group).collect(),
            of_partitions: topics.map(|topic| self.of_partitions(topic).collect()).collect(),
        }
    }

    pub(super) fn of_partitions(&self, topic: &Topic) -> impl Iterator<Item = Rack> {
        topic
            .partitions
            .iter()
            .map(|state| self.number(self.image.broker(*state.replicas.first()?)?.rack.as_deref()))
    }

    fn of_members(&self, group: &ConsumerGroup) -> impl Iterator<Item = Rack> {
        group.members().map(|(_, member)| self.number(member.subscription.rack_id.as_deref()))
    }

    fn number(&self, rack: Option<&str>) -> Rack {
        self.racks.binary_search(&rack?).ok()
    }
}
