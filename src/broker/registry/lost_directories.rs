//! The partitions of the log directories in `highwater.lost.directory.ids`.
//!
//! A log that replaces one of them, whether a copy or an empty one, may end below the lost log. So
//! it first gets a gap, and only then does the metadata assign it to its new directory. After a
//! crash between the two steps, it gets another gap.

use std::io;
use std::sync::Arc;

use highwater_config::BrokerSettings;
use highwater_log::{AppendError, Log, OpenError};
use highwater_metadata::{DirectoryAssignment, Image};
use highwater_observe::warn;
use highwater_types::{DirectoryId, Offset, PartitionIndex, TopicPartition};

use super::missing::{MissingCause, MissingLog};
use super::open::fail_if_unsynced;
use super::{ClosedPartition, Lookup, PartitionRegistry};
use crate::log_dir::LogDir;
use crate::partition::Partition;

/// True if the directory with this id is given up, and is not one of the `usable` ones.
pub(crate) fn is_lost(settings: &BrokerSettings, usable: &[Arc<LogDir>], id: DirectoryId) -> bool {
    usable.iter().all(|directory| directory.id() != id)
        && settings.lost_directory_ids().contains(&id.to_string())
}

impl PartitionRegistry {
    /// True if the metadata still assigns the partition to a lost directory.
    #[doc(hidden)]
    pub fn is_of_lost_directory(&self, name: &TopicPartition) -> bool {
        let image = self.metadata.image();
        let topic = image.topic(name.topic.as_str());
        let state = topic.and_then(|topic| topic.partition(name.partition));
        let assigned = state.and_then(|state| state.directory_of(self.settings.node_id));
        assigned.is_some_and(|id| is_lost(&self.settings, self.directories(), id))
    }

    /// Opens the logs that replace lost ones. Each failure is reported as for a request. Blocks.
    pub(crate) fn open_replacements(self: &Arc<Self>) -> Vec<Arc<Partition>> {
        if self.settings.lost_directory_ids().is_empty() {
            return Vec::new();
        }
        let open =
            |name: TopicPartition| match self.find_by_name(name.topic.as_str(), name.partition) {
                Lookup::Closed(closed) => closed.ensure_open().ok(),
                Lookup::Open(_) | Lookup::Unknown => None,
            };
        let names = self.placement.stored_partitions().into_iter().map(|(name, _)| name);
        names.filter(|name| self.is_of_lost_directory(name)).filter_map(open).collect()
    }

    /// Returns the partitions of lost directories that have no copy, spread like new ones.
    pub(super) fn logs_of_lost_directories(&self, image: &Image) -> Vec<MissingLog> {
        let mut loads = Vec::from_iter(self.placement.loads());
        let mut lost = Vec::new();
        for topic in image.topics.values() {
            for (partition, _) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
                let name = TopicPartition { topic: topic.name.clone(), partition };
                if self.placement.found(&topic.name, partition).is_none()
                    && self.is_of_lost_directory(&name)
                    && let Some((target, held)) = loads.iter_mut().min_by_key(|(_, held)| *held)
                {
                    *held += 1;
                    lost.push(MissingLog {
                        path: target.path().join(name.to_string()),
                        name,
                        topic_id: topic.id,
                        cause: MissingCause::Directory,
                        known_end: Offset::ZERO,
                    });
                }
            }
        }
        lost
    }
}

impl ClosedPartition {
    /// Makes `log`, which was just opened in `log_dir`, the successor of a lost one. Blocks.
    pub(super) fn replace_lost_log(
        &self,
        log_dir: &LogDir,
        log: &mut Log,
    ) -> Result<(), OpenError> {
        let failed = |source| OpenError::Io { directory: self.path_in(log_dir), source };
        let end = log.view().log_end;
        let skipped = log.skip_lost_offsets(self.leader_epoch, log_dir.env().clock.wall());
        skipped.map_err(|error| match error {
            AppendError::NoRoom(source) | AppendError::Io(source) => failed(source),
            error => failed(io::Error::other(error)),
        })?;
        log.sync_after_open().inspect_err(|error| fail_if_unsynced(log_dir, error))?;
        let assignment = DirectoryAssignment {
            topic: self.topic.id,
            partition: self.slot.index,
            directory: log_dir.id(),
        };
        let assigned = self.registry.metadata.assign_directories(vec![assignment]);
        assigned.map_err(|error| failed(io::Error::other(error)))?;
        warn!(
            partition = %self.name(),
            lost_from = %end,
            next_offset = %log.view().log_end,
            "replacing the log of a lost directory; leaving out the offsets that it may have assigned"
        );
        Ok(())
    }
}
