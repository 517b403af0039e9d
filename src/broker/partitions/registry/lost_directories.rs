//! The partitions of the log directories in `highwater.lost.directory.ids`.
//!
//! A log that replaces one of them, whether a copy or an empty one, may end below the lost log. So
//! it first gets its lost transaction markers and a gap, and only then does the metadata assign it
//! to its new directory. After a crash between the two steps, it gets another gap.

use std::io;
use std::sync::Arc;

use highwater_config::BrokerSettings;
use highwater_coordinator::transactions::{OutcomeQuery, RecordedOutcome};
use highwater_log::tiering::update_outdated_copy;
use highwater_log::{AppendError, Log, OpenError, Origin, build_marker};
use highwater_metadata::{DirectoryAssignment, Image};
use highwater_observe::{error, warn};
use highwater_storage::OpenDirectoryError;
use highwater_storage::remote::is_store_error;
use highwater_types::{DirectoryId, Offset, PartitionIndex, Timestamp, TopicPartition};

use super::missing::{MissingCause, MissingLog};
use super::open::fail_if_unsynced;
use super::transactions::{marker_for, query_for};
use super::{ClosedPartition, Lookup, OpenPartitionError, PartitionRegistry};
use crate::internal_topics::TRANSACTION_STATE;
use crate::log_dir::LogDir;

/// True if the directory with this id is given up, and is not one of the `usable` ones.
pub fn is_lost(settings: &BrokerSettings, usable: &[Arc<LogDir>], id: DirectoryId) -> bool {
    usable.iter().all(|directory| directory.id() != id)
        && settings.lost_directory_ids().contains(&id.to_string())
}

impl PartitionRegistry {
    /// True if the metadata still assigns the partition to a lost directory.
    pub fn is_of_lost_directory(&self, name: &TopicPartition) -> bool {
        let image = self.metadata.image();
        let topic = image.topic(name.topic.as_str());
        let state = topic.and_then(|topic| topic.partition(name.partition));
        let assigned = state.and_then(|state| state.directory_of(self.settings.node_id));
        assigned.is_some_and(|id| is_lost(&self.settings, self.directories(), id))
    }

    /// Opens the logs that replace lost ones. One that fails is reported as offline, but an error
    /// of the object store is returned, because each further log might wait for it. Blocks.
    pub fn open_replacements(self: &Arc<Self>) -> Result<(), OpenDirectoryError> {
        if self.settings.lost_directory_ids().is_empty() {
            return Ok(());
        }
        for name in self.placement.stored_names() {
            if self.is_of_lost_directory(&name)
                && let Lookup::Closed(closed) =
                    self.find_by_name(name.topic.as_str(), name.partition)
                && let Err(OpenPartitionError::Log(OpenError::Io { directory, source })) =
                    closed.ensure_open()
                && is_store_error(&source)
            {
                let reason =
                    format!("this copy of a tiered partition needs the object store: {source}");
                return Err(OpenDirectoryError::CannotServe { path: directory, reason });
            }
        }
        Ok(())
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
                        path: target.path_of(&name),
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
    /// Opens the log in `log_dir` with `open`, and makes it the successor of a lost one. Blocks.
    pub(super) fn open_replacement(
        &self,
        log_dir: &LogDir,
        open: impl FnOnce() -> Result<Log, OpenError>,
    ) -> Result<Log, OpenError> {
        let path = self.path_in(log_dir);
        let failed = |source| OpenError::Io { directory: path.clone(), source };
        let store = self.registry.remote_storage().map(|storage| storage.store.as_ref());
        update_outdated_copy(log_dir.env().files.as_ref(), &path, store).map_err(failed)?;
        let mut log = open()?;
        let end = log.view().log_end;
        let now = log_dir.env().clock.wall();
        self.restore_markers(&mut log, now).map_err(failed)?;
        log.skip_lost_offsets(self.leader_epoch, now).map_err(into_io_error).map_err(failed)?;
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
        Ok(log)
    }

    /// Ends the transactions that a copy has open, and that have ended since. The reconciliation
    /// would be too late: the coordinator may be about to end the producer's next transaction.
    fn restore_markers(&self, log: &mut Log, now: Timestamp) -> io::Result<()> {
        let mut open = log.active_producers();
        open.retain(|producer| producer.transaction_start.is_some());
        if open.is_empty() || self.topic.name.as_str() == TRANSACTION_STATE {
            return Ok(());
        }
        let view = log.view();
        let mut queries = Vec::with_capacity(open.len());
        for producer in &open {
            let start = producer.transaction_start.unwrap_or(view.log_end);
            let previous_marker = view.search_previous_marker(producer.id, start)?;
            queries.push(OutcomeQuery { previous_marker, ..query_for(self.name(), producer) });
        }
        for (producer, recorded) in open.iter().zip(self.registry.read_outcomes(&queries)) {
            match recorded {
                Some(RecordedOutcome::Ended(outcome)) => {
                    let marker = marker_for(producer, outcome);
                    let bytes = build_marker(&marker, now)?;
                    let batch =
                        self.topic.internal_batch(bytes, Origin::Marker(marker.version), now);
                    log.append(&batch, self.leader_epoch, now).map_err(into_io_error)?;
                }
                Some(RecordedOutcome::InDoubt) => error!(
                    partition = %self.name(),
                    producer_id = %producer.id,
                    "the outcome of a transaction at the end of a copy is unknown; the next marker of its producer ends it"
                ),
                Some(_) => {}
                None => {
                    let text =
                        "the copy ends in a transaction, and __transaction_state cannot be read";
                    return Err(io::Error::other(text));
                }
            }
        }
        Ok(())
    }
}

fn into_io_error(error: AppendError) -> io::Error {
    match error {
        AppendError::NoRoom(source) | AppendError::Io(source) => source,
        error => io::Error::other(error),
    }
}
