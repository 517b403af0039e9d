//! Counts the references of a shard's state to each topic, so that a topic's deletion need not
//! visit the state unless it is affected.

use std::collections::BTreeMap;

use highwater_metadata::Image;
use highwater_types::TopicId;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct TopicCounts(BTreeMap<TopicId, usize>);

impl TopicCounts {
    pub(crate) fn add(&mut self, topic: TopicId) {
        *self.0.entry(topic).or_default() += 1;
    }

    pub(crate) fn remove(&mut self, topic: TopicId) {
        match self.0.get_mut(&topic) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.0.remove(&topic)),
        }
    }

    pub(crate) fn has_deleted(&self, image: &Image) -> bool {
        self.0.keys().any(|topic| image.topic_by_id(*topic).is_none())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.len() * 2 * size_of::<(TopicId, usize)>()
    }
}
