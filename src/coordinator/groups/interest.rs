//! What a shard needs to start its groups at the beginning of new partitions.

use highwater_types::{Timestamp, TopicName};

use crate::GroupId;

/// A group subscribes to a topic, or has committed an offset of it.
#[derive(Debug)]
pub(crate) struct Interest {
    pub(crate) group: GroupId,
    pub(crate) topic: TopicName,
    /// It has done so at least since this time.
    pub(crate) since: Timestamp,
}

/// Soft state.
#[derive(Debug, Default)]
pub(crate) struct NewPartitionProgress {
    /// The serial number of the last entry of `Image::new_partitions` that was handled.
    pub(crate) handled: u64,
    /// The topics that regular expressions have begun to match in this turn.
    pub(crate) newly_matched: Vec<Interest>,
}
