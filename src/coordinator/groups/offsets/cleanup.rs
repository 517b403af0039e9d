//! The progress of offset deletion and expiration, both of which span several turns.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use highwater_metadata::Image;
use highwater_types::{Offset, PartitionIndex, TopicId, TopicName};

use crate::GroupId;
use crate::machine::Token;
use crate::packed::ScanCursor;

/// Deletions in progress. This is soft state: a reload detects deleted topics again, and the client
/// retries DeleteGroups.
#[derive(Debug, Default)]
pub struct Deletions {
    pub(crate) topics: BTreeSet<(TopicName, TopicId)>,
    pub(crate) groups: VecDeque<(GroupId, Token)>,
    /// For offsets whose records have no topic id: the id that the topic had when the shard was
    /// loaded.
    assumed_ids: HashMap<TopicName, TopicId>,
    /// The deleted topics at the last check. A mirror's topic can be deleted twice with one id.
    removed_topics: Option<Arc<VecDeque<TopicId>>>,
}

impl Deletions {
    /// True on the first call, and whenever a topic was deleted since the previous call.
    pub(crate) fn needs_topic_check(&mut self, image: &Image) -> bool {
        let checked = self.removed_topics.replace(Arc::clone(&image.removed_topics));
        checked.is_none_or(|checked| !Arc::ptr_eq(&checked, &image.removed_topics))
    }

    /// True if an offset with the recorded id `id` belongs to the topic whose id is `current`.
    pub(crate) fn is_of_topic(&mut self, topic: &TopicName, id: TopicId, current: TopicId) -> bool {
        let id = if id.is_zero() {
            *self.assumed_ids.entry(topic.clone()).or_insert(current)
        } else {
            id
        };
        id == current
    }

    /// True for a deleted topic whose offsets are still being deleted.
    pub(crate) fn is_deleted(&self, topic: &TopicName, id: TopicId) -> bool {
        !self.topics.is_empty() && self.topics.contains(&(topic.clone(), id))
    }
}

#[derive(Debug, Default)]
pub struct Expiry {
    pub(crate) round: ExpiryRound,
    /// A commit that changes nothing is written only if the stored one is this old. Offsets expire
    /// that much later, so that none expires early.
    pub commit_refresh_ms: i64,
    /// `None` if every offset expires after `offsets.retention.minutes`.
    pub keeper: Option<Box<dyn OffsetKeeper>>,
}

/// Decides which offsets outlast their retention time.
pub trait OffsetKeeper: std::fmt::Debug + Send + Sync {
    /// Must not block.
    fn keeps(&self, topic: &TopicName, partition: PartitionIndex, offset: Offset) -> bool;
}

/// The groups that the current expiration round has yet to check.
#[derive(Debug, Default)]
pub(crate) struct ExpiryRound {
    pub(crate) groups: Vec<GroupId>,
    pub(crate) idle_groups: ScanCursor,
    pub(crate) packed_offsets: ScanCursor,
}

impl ExpiryRound {
    pub(crate) fn is_finished(&self) -> bool {
        self.groups.is_empty()
            && self.idle_groups.is_finished()
            && self.packed_offsets.is_finished()
    }
}
