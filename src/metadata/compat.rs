//! Released methods that were renamed, or whose error type lacks a case. They keep compiling; new
//! code does not use them.

use std::io;
use std::sync::Arc;

use highwater_types::{BrokerId, PartitionIndex, Timestamp, TopicId};

use crate::journal::Journal;
use crate::{
    ChangeError, ConfigChange, Image, ImageBuilder, MetadataError, MetadataStore, NewTopic,
    OpenMetadata, OpenMetadataError, ValidatedLog,
};

impl ImageBuilder {
    #[doc(hidden)]
    pub fn image_but_topics(&self) -> &Image {
        self.image_without_topic_changes()
    }
}

impl Journal {
    #[doc(hidden)]
    pub fn reserve(&mut self) {
        self.preallocate()
    }

    #[doc(hidden)]
    pub fn release(&mut self) -> io::Result<()> {
        self.release_preallocated()
    }

    #[doc(hidden)]
    pub fn settle(&self, image: &Image, node_id: BrokerId) -> io::Result<()> {
        self.write_auxiliary_files(image, node_id)
    }

    #[doc(hidden)]
    pub fn misleads_kafka(&self) -> bool {
        self.needs_snapshot_for_kafka()
    }

    #[doc(hidden)]
    pub fn begin_after_snapshot(&mut self) -> io::Result<()> {
        self.roll_after_snapshot()
    }

    #[doc(hidden)]
    pub fn put_bootstrap_checkpoint(&self, image: &Image, now: Timestamp) -> io::Result<()> {
        self.write_bootstrap_checkpoint(image, now)
    }

    #[doc(hidden)]
    pub fn begins_at_zero(&self) -> bool {
        self.starts_at_zero()
    }
}

impl MetadataStore {
    #[doc(hidden)]
    pub fn lead(args: OpenMetadata, validated: ValidatedLog) -> Result<Self, OpenMetadataError> {
        Self::become_leader(args, validated)
    }

    #[doc(hidden)]
    pub fn settle(&self) -> Result<(), MetadataError> {
        self.write_auxiliary_files()
    }

    /// Creates topics in one append to the metadata log; one result per topic, in order. Blocks.
    pub fn create_topics(&self, topics: Vec<NewTopic>) -> Vec<Result<TopicId, MetadataError>> {
        self.add_topics(topics).into_iter().map(|result| result.map_err(Into::into)).collect()
    }

    /// Adds partitions to a topic that has `current_count` partitions. `added` holds the replicas
    /// of each new one. Blocks.
    pub fn create_partitions(
        &self,
        topic: TopicId,
        current_count: PartitionIndex,
        added: Vec<Vec<BrokerId>>,
    ) -> Result<(), MetadataError> {
        Ok(self.add_partitions(topic, current_count, added)?)
    }

    /// Changes configs in one append to the metadata log. Blocks.
    pub fn change_configs(&self, changes: Vec<ConfigChange>) -> Result<(), MetadataError> {
        Ok(self.alter_configs(changes)?)
    }
}

impl From<ChangeError> for MetadataError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::OverLimit(limit) => {
                Self::Journal(Arc::new(io::Error::new(io::ErrorKind::OutOfMemory, limit)))
            }
            ChangeError::ReadOnly(refusal) => {
                Self::Journal(Arc::new(io::Error::new(io::ErrorKind::PermissionDenied, refusal)))
            }
            ChangeError::Failed(error) => error,
        }
    }
}
