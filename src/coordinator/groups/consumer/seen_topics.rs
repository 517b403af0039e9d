//! The topic metadata that the consumer groups of a shard were last checked against.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_metadata::Topic;
use highwater_types::TopicName;

pub(crate) type Topics = Arc<HashMap<TopicName, Arc<Topic>>>;

/// The topics in the last metadata image that a shard processed.
#[derive(Debug, Default)]
pub struct SeenTopics {
    pub(crate) topics: Topics,
    /// The metadata end offset at the last topic change. Regular expressions resolved before it are
    /// resolved again.
    pub(crate) changed_at: i64,
    /// The regular expression of the current heartbeat and its topics, cached so that it is
    /// compiled and matched only once.
    pub(crate) checked_pattern: Option<(String, Vec<TopicName>)>,
    /// `None` if every caller may see every topic.
    pub visibility: Option<Box<dyn TopicVisibility>>,
    /// The caller of the current command; empty if it has none.
    pub(crate) caller: Bytes,
}

/// Decides which of the topics that match a regular expression a caller may subscribe to.
pub trait TopicVisibility: std::fmt::Debug + Send + Sync {
    /// `caller` is what the broker has passed in `ShardCommand::Groups`.
    fn retain_visible(&self, caller: &[u8], topics: &mut Vec<TopicName>);
}
