//! The topic metadata that the consumer groups of a shard were last checked against.

use std::collections::HashMap;
use std::sync::Arc;

use crate::metadata::Topic;
use crate::types::TopicName;

pub(crate) type Topics = Arc<HashMap<TopicName, Arc<Topic>>>;

/// The topics that a shard has seen last.
#[derive(Debug, Default)]
pub struct SeenTopics {
    pub(crate) topics: Topics,
    /// End of the metadata when they last changed: patterns that were matched before are matched again.
    pub(crate) changed_at: i64,
    /// The pattern of the current heartbeat with its topics, so that it is compiled and matched once.
    pub(crate) checked_pattern: Option<(String, Vec<TopicName>)>,
}
