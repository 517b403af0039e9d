//! Detects topic names that differ only in `.` and `_`, whose metric names would collide in Kafka.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_types::TopicName;
use parking_lot::Mutex;
use smallvec::SmallVec;

use super::image::{Image, Topic};

/// The names that contain `.` or `_`, keyed by their form with only underscores. Several names may
/// share a key, because the topics of one request are not checked against each other.
#[derive(Debug, Default)]
pub struct CollisionIndex {
    names: Mutex<HashMap<String, SmallVec<[TopicName; 1]>>>,
    ignores_case: AtomicBool,
}

impl CollisionIndex {
    pub fn from_image(image: &Image) -> Self {
        let index = Self::default();
        image.topics.values().for_each(|topic| index.replace(None, Some(topic)));
        index
    }

    /// Returns an existing topic that a new topic `name` would collide with.
    pub fn find(&self, name: &TopicName) -> Option<TopicName> {
        let index = self.names.lock();
        index.get(&normalized(name)?).filter(|names| !names.contains(name))?.first().cloned()
    }

    /// Records at startup that a log directory cannot hold names that differ only in case. Those
    /// are not indexed, so that other file systems pay nothing for them.
    pub fn ignore_case(&self) {
        self.ignores_case.store(true, Ordering::Relaxed);
    }

    pub fn ignores_case(&self) -> bool {
        self.ignores_case.load(Ordering::Relaxed)
    }

    /// Updates the index for the change of one topic id.
    pub(super) fn replace(&self, before: Option<&Topic>, after: Option<&Topic>) {
        let mut index = self.names.lock();
        if let Some(topic) = after
            && let Some(key) = normalized(&topic.name)
        {
            index.entry(key).or_default().push(topic.name.clone());
        }
        if let Some(topic) = before
            && let Some(key) = normalized(&topic.name)
            && let Some(names) = index.get_mut(&key)
        {
            // Remove only one occurrence: a re-created topic may already have added the same name.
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
