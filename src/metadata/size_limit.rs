//! Bounds the memory that clients can make the metadata image use.
//!
//! The image is not a pool of the memory budget, because it can neither wait nor be evicted.
//! Instead, a change that would grow it beyond a limit is rejected. Changes that do not grow it
//! always pass, and a metadata log that is already larger still loads.

use std::io;
use std::sync::Arc;

use super::change::{ConfigChange, MetadataError, NewTopic};
use super::image::{ConfigResource, Image};

/// Estimated heap bytes of a topic, including a name of the maximum length.
const TOPIC_BYTES: usize = 768;
/// Estimated heap bytes of a partition with one replica.
const PARTITION_BYTES: usize = 256;
/// Estimated heap bytes of the config map of one resource, excluding all strings.
const RESOURCE_BYTES: usize = 768;
/// Estimated heap bytes of one config, excluding its key and value.
const CONFIG_BYTES: usize = 96;
/// A resource name is also stored in the spare maps.
const NAME_COPIES: usize = 4;

/// The limits, and how much of them is in use.
#[derive(Debug)]
pub(super) struct SizeLimit {
    topic_bytes_max: usize,
    config_bytes_max: usize,
    /// Topics that the broker itself needs, and that are therefore never rejected.
    is_exempt: fn(&str) -> bool,
    /// An upper bound: deletions are only accounted for when it reaches the limit.
    config_bytes: usize,
    /// A rejection was logged, and nothing has been admitted since.
    is_logged: bool,
}

impl SizeLimit {
    pub(super) const NONE: Self = Self {
        topic_bytes_max: usize::MAX,
        config_bytes_max: usize::MAX,
        is_exempt: |_| true,
        config_bytes: 0,
        is_logged: false,
    };

    /// Topics and partitions may use as much as the memory budget, dynamic configs half of that.
    pub(super) fn new(image: &Image, budget_bytes: usize, is_exempt: fn(&str) -> bool) -> Self {
        Self {
            topic_bytes_max: budget_bytes,
            config_bytes_max: budget_bytes / 2,
            is_exempt,
            config_bytes: config_bytes_of(image),
            is_logged: false,
        }
    }

    pub(super) fn admit_topics(
        &mut self,
        image: &Image,
        topics: &[NewTopic],
    ) -> Result<(), SizeLimitExceeded> {
        let (mut topic_bytes, mut config_bytes) = (0, 0);
        for topic in topics.iter().filter(|topic| !(self.is_exempt)(topic.name.as_str())) {
            topic_bytes += TOPIC_BYTES + topic.partitions.len() * PARTITION_BYTES;
            if !topic.configs.is_empty() {
                config_bytes += resource_bytes(&ConfigResource::Topic(topic.name.clone()));
                config_bytes += topic.configs.iter().map(|(k, v)| entry_bytes(k, v)).sum::<usize>();
            }
        }
        self.admit_topic_bytes(image, topic_bytes)?;
        self.admit_config_bytes(image, config_bytes)
    }

    pub(super) fn admit_partitions(
        &mut self,
        image: &Image,
        count: usize,
    ) -> Result<(), SizeLimitExceeded> {
        self.admit_topic_bytes(image, count * PARTITION_BYTES)
    }

    pub(super) fn admit_configs(
        &mut self,
        image: &Image,
        changes: &[ConfigChange],
    ) -> Result<(), SizeLimitExceeded> {
        let mut growth = 0;
        for changes in changes.chunk_by(|a, b| a.resource == b.resource) {
            let current = image.configs.get(&changes[0].resource);
            for ConfigChange { key, value, .. } in changes {
                let old = current.and_then(|configs| configs.get(key));
                let bytes = |value: Option<&String>| value.map_or(0, |it| entry_bytes(key, it));
                growth += bytes(value.as_ref()).saturating_sub(bytes(old));
            }
            if current.is_none() && changes.iter().any(|change| change.value.is_some()) {
                growth += resource_bytes(&changes[0].resource);
            }
        }
        self.admit_config_bytes(image, growth)
    }

    fn admit_topic_bytes(&mut self, image: &Image, growth: usize) -> Result<(), SizeLimitExceeded> {
        let used = image.topics.len() * TOPIC_BYTES + image.partition_count * PARTITION_BYTES;
        self.check("topics and partitions", used, growth, self.topic_bytes_max)
    }

    fn admit_config_bytes(
        &mut self,
        image: &Image,
        growth: usize,
    ) -> Result<(), SizeLimitExceeded> {
        if growth > 0 && self.config_bytes + growth > self.config_bytes_max {
            self.config_bytes = config_bytes_of(image);
        }
        self.check("dynamic configs", self.config_bytes, growth, self.config_bytes_max)?;
        self.config_bytes += growth;
        Ok(())
    }

    fn check(
        &mut self,
        what: &'static str,
        used: usize,
        growth: usize,
        limit_bytes: usize,
    ) -> Result<(), SizeLimitExceeded> {
        if growth == 0 {
            return Ok(());
        }
        if used + growth <= limit_bytes {
            self.is_logged = false;
            return Ok(());
        }
        let full = SizeLimitExceeded { what, limit_bytes };
        if !std::mem::replace(&mut self.is_logged, true) {
            tracing::warn!("rejecting a metadata change: {full}");
        }
        Err(full)
    }
}

/// A change was rejected because it would exceed a limit.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "{what} would use more than their memory limit of {limit_bytes} bytes; delete some, or raise \
     highwater.memory.bytes"
)]
pub(super) struct SizeLimitExceeded {
    what: &'static str,
    limit_bytes: usize,
}

impl From<SizeLimitExceeded> for Arc<io::Error> {
    fn from(full: SizeLimitExceeded) -> Self {
        Arc::new(io::Error::new(io::ErrorKind::OutOfMemory, full))
    }
}

impl From<SizeLimitExceeded> for MetadataError {
    fn from(full: SizeLimitExceeded) -> Self {
        Self::Journal(full.into())
    }
}

fn config_bytes_of(image: &Image) -> usize {
    let resources = image.configs.iter().map(|(resource, configs)| {
        resource_bytes(resource) + configs.iter().map(|(k, v)| entry_bytes(k, v)).sum::<usize>()
    });
    resources.sum()
}

fn resource_bytes(resource: &ConfigResource) -> usize {
    let name = match resource {
        ConfigResource::Topic(name) => name.as_str(),
        ConfigResource::ClientMetrics(name)
        | ConfigResource::Group(name)
        | ConfigResource::Other { name, .. } => name,
        ConfigResource::Broker(_) | ConfigResource::ClusterDefault => "",
    };
    RESOURCE_BYTES + NAME_COPIES * name.len()
}

fn entry_bytes(key: &str, value: &str) -> usize {
    CONFIG_BYTES + key.len() + value.len()
}
