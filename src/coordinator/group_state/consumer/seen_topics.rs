//! The topic metadata that the consumer groups of a shard were last checked against.

use std::collections::HashMap;
use std::sync::Arc;

use crate::metadata::Topic;
use crate::types::TopicName;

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
}
