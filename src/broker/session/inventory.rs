//! The offsets, sizes and configs of many topics at once, for listings. Nothing here opens a log.

use std::sync::Arc;

use super::{MetadataView, Session, TopicRef};
use crate::broker::Lookup;
use crate::broker::configs::BrokerConfigs;
use crate::config::{DescribedConfig, Overrides};
use crate::metadata::{ConfigResource, Topic};
use crate::security::acl::{Operation, Resource};
use crate::types::{Offset, PartitionIndex};

/// A partition that the caller may describe.
#[derive(Debug)]
pub(crate) struct DescribableLog(Lookup);

impl Session {
    /// Whether an authorizer is configured.
    pub(crate) fn enforces_acls(&self) -> bool {
        self.subject().is_some()
    }

    /// A partition of `topic`, which the caller has found in its [`MetadataView`].
    pub(crate) fn log_for_describe(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
    ) -> DescribableLog {
        DescribableLog(self.find(TopicRef::Id(topic.id), partition))
    }

    /// The configs of a topic without overrides.
    pub(crate) fn topic_defaults(&self, metadata: &MetadataView) -> Vec<DescribedConfig> {
        BrokerConfigs::at(&self.broker().settings, &metadata.image).of_topic(&Overrides::new())
    }

    /// The configs that are set on `topic`; `None` if the caller may not describe them.
    pub(crate) fn topic_overrides(
        &self,
        metadata: &MetadataView,
        topic: &Topic,
    ) -> Option<Arc<Overrides>> {
        self.allows(Operation::DescribeConfigs, Resource::topic(topic.name.as_str()))
            .then(|| metadata.image.overrides(&ConfigResource::Topic(topic.name.clone())))
    }
}

impl DescribableLog {
    /// The log start offset and the high watermark; `None` if the log is unavailable or has not
    /// been recovered yet.
    pub(crate) fn offsets(&self) -> Option<(Offset, Offset)> {
        match &self.0 {
            Lookup::Open(open) if !open.is_retired() && !open.directory().is_offline() => {
                let offsets = open.offsets();
                Some((offsets.view.log_start, offsets.high_watermark))
            }
            Lookup::Closed(closed) => {
                let end = closed.checkpointed_high_watermark()?;
                Some((closed.checkpointed_log_start_offset().min(end), end))
            }
            Lookup::Open(_) | Lookup::Unknown => None,
        }
    }

    /// The total size of the segments. Blocks on the file system.
    pub(crate) fn size_bytes(&self) -> Option<u64> {
        match &self.0 {
            Lookup::Open(open) => Some(open.offsets().view.size_bytes()),
            Lookup::Closed(closed) => closed.size_bytes(),
            Lookup::Unknown => None,
        }
    }
}
