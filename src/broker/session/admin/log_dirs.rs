//! Describing log directories and moving partitions between them. Both block on the file system.

use std::collections::HashSet;
use std::path::Path;

use highwater_metadata::PartitionState;
use highwater_security::acl::{Operation, Resource};
use highwater_types::{PartitionIndex, TopicName, TopicPartition};

use crate::session::{Denied, Session, TopicRef};
use crate::{DirectoryUsage, MoveRequestError, PartitionUsage};

impl Session {
    /// The log directories that were usable at startup, each with its partitions that match
    /// `is_requested`. A partition that was never written to has no files yet; it is listed as
    /// empty in the directory that the metadata assigns to it. A broker of a cluster lists only the
    /// partitions that it leads.
    pub fn describe_log_dirs(
        &self,
        is_requested: impl Fn(&TopicPartition) -> bool,
    ) -> Result<Vec<DirectoryUsage>, Denied> {
        let metadata = self.cluster_metadata(Operation::Describe)?;
        let is_listed = |name: &TopicPartition| {
            let state = || {
                metadata.partition_for_describe(TopicRef::Name(name.topic.as_str()), name.partition)
            };
            let is_led = || state().is_some_and(|state| state.leader == self.node_id());
            is_requested(name) && (!self.disk_is_cache() || is_led())
        };
        let mut directories = self.broker().admin().directory_usage();
        let mut stored = HashSet::new();
        for directory in &mut directories {
            directory.partitions.retain(|partition| is_listed(&partition.name));
            stored.extend(directory.partitions.iter().map(|partition| partition.name.clone()));
        }
        for topic in metadata.topics() {
            for (state, index) in topic.partitions.iter().zip(0..) {
                let partition = PartitionIndex::new(index);
                let name = TopicPartition { topic: topic.name.clone(), partition };
                if is_listed(&name)
                    && !stored.contains(&name)
                    && let Some(directory) = self.assigned(&mut directories, state)
                {
                    directory.partitions.push(PartitionUsage::current(name, 0));
                }
            }
        }
        Ok(directories)
    }

    /// The log directories that could not be opened at startup.
    pub fn failed_log_dirs(&self) -> impl Iterator<Item = &Path> {
        self.broker().partitions.placement().failed().iter().map(|failed| failed.path.as_path())
    }

    /// Starts moving a partition to the log directory `path`.
    pub fn move_partition(
        &self,
        topic: &str,
        partition: PartitionIndex,
        path: &str,
    ) -> Result<Result<(), MoveRequestError>, Denied> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        Ok(match TopicName::new(topic) {
            Ok(topic) => {
                let name = TopicPartition { topic, partition };
                let started = self.broker().admin().move_partition(&name, path);
                started.inspect(|()| self.audit_with("started to move a partition", &name, path))
            }
            Err(_) => Err(self.broker().admin().invalid_topic_move_error(topic, path)),
        })
    }

    /// The directory that the metadata assigns to a partition, or the first one if it assigns none.
    fn assigned<'a>(
        &self,
        directories: &'a mut [DirectoryUsage],
        partition: &PartitionState,
    ) -> Option<&'a mut DirectoryUsage> {
        match partition.directory_of(self.node_id()) {
            Some(id) if !self.disk_is_cache() => {
                directories.iter_mut().find(|directory| directory.id == id)
            }
            _ => directories.first_mut(),
        }
    }
}
