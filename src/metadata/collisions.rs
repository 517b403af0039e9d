//! Finds topics whose names differ only in `.` and `_`: their metrics would share a name in Kafka.

use std::collections::HashMap;

use parking_lot::Mutex;
use smallvec::SmallVec;

use super::image::{Image, Topic};
use crate::types::TopicName;

/// The names that contain either character, by their form with underscores only. Several may share
/// that form, since topics of one request are not checked against each other.
#[derive(Debug, Default)]
pub(crate) struct CollisionIndex(Mutex<HashMap<String, SmallVec<[TopicName; 1]>>>);

impl CollisionIndex {
    pub(crate) fn of(image: &Image) -> Self {
        let index = Self::default();
        image.topics.values().for_each(|topic| index.replace(None, Some(topic)));
        index
    }

    /// An existing topic that a new topic `name` would collide with.
    pub(crate) fn find(&self, name: &TopicName) -> Option<TopicName> {
        let index = self.0.lock();
        index.get(&normalized(name)?).filter(|names| !names.contains(name))?.first().cloned()
    }

    /// Follows a change of one topic id.
    pub(super) fn replace(&self, before: Option<&Topic>, after: Option<&Topic>) {
        let mut index = self.0.lock();
        if let Some(topic) = after
            && let Some(key) = normalized(&topic.name)
        {
            index.entry(key).or_default().push(topic.name.clone());
        }
        if let Some(topic) = before
            && let Some(key) = normalized(&topic.name)
            && let Some(names) = index.get_mut(&key)
        {
            // Only one: the name may have been added for a successor already.
            if let Some(at) = names.iter().position(|name| *name == topic.name) {
                names.remove(at);
            }
            if names.is_empty() {
                index.remove(&key);
            }
        }
    }
}

fn normalized(name: &TopicName) -> Option<String> {
    name.as_str().contains(['.', '_']).then(|| name.as_str().replace('.', "_"))
}
