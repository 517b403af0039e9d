//! Creates a partition's log on its first write, and records logs in the partition manifest.

use std::io;
use std::sync::Arc;

use highwater_config::Durability;
use highwater_env::{is_path_error, is_resource_exhausted};
use highwater_log::{Log, sync_new_log};
use highwater_metadata::DirectoryAssignment;
use highwater_observe::warn;
use highwater_types::Offset;

use super::ClosedPartition;
use super::open::{OpenParams, OpenPartitionError, io_error};
use crate::log_dir::LogDir;
use crate::partition::Partition;

impl ClosedPartition {
    /// Returns the log directory that the metadata assigns to a new log. If there is none, chooses
    /// one and records it in the metadata.
    pub(super) fn choose_directory(&self) -> Result<Arc<LogDir>, OpenPartitionError> {
        let image = self.registry.metadata.image();
        let topic = image.topic_by_id(self.topic.id).ok_or(OpenPartitionError::Removed)?;
        let state = topic.partition(self.slot.index).ok_or(OpenPartitionError::Removed)?;
        let assigned = state.directory_of(self.registry.settings.node_id);
        let log_dir = self.registry.placement.place_new_log(assigned)?;
        self.place_in(&log_dir);
        if assigned.is_none() {
            let partition = self.slot.index;
            let assignment =
                DirectoryAssignment { topic: self.topic.id, partition, directory: log_dir.id() };
            // This is harmless: the next startup finds the log and updates the metadata.
            if let Err(error) = self.registry.metadata.assign_directories(vec![assignment]) {
                warn!(partition = %self.name(), %error, "failed to record the partition's log directory in the metadata; retrying at the next startup");
            }
        }
        Ok(log_dir)
    }

    pub(super) fn create(
        &self,
        log_dir: &Arc<LogDir>,
    ) -> Result<Arc<Partition>, OpenPartitionError> {
        let path = self.path_in(log_dir);
        let failed = |source| io_error(path.clone(), source);
        self.check_no_held_batches(log_dir)?;
        let is_journaled = self.can_journal_creation(log_dir);
        self.registry.purge_predecessor(&self.name(), log_dir).map_err(failed)?;
        if is_journaled {
            let log = Log::create_unsynced(self.open_args(log_dir, &OpenParams::OF_NEW_LOG))?;
            if let Some(new_logs) = &log_dir.new_logs {
                let recorded = new_logs.record(self.topic.id, &[self.name()]);
                recorded.inspect_err(|error| self.fail_if_fatal(log_dir, error)).map_err(failed)?;
            }
            log.report_to(log_dir.health());
            let partition = self.to_partition(log_dir, log, None);
            partition.mark_new_log();
            return Ok(partition);
        }
        // An earlier attempt may have failed after it had created the directory.
        if log_dir.env().files.stat(&path).map_err(failed)?.is_some() {
            self.sync_creation(log_dir).map_err(failed)?;
        }
        let mut log = self.open_log(log_dir, &OpenParams::OF_NEW_LOG)?;
        self.record_in_manifest(log_dir, &mut log).map_err(failed)?;
        Ok(self.to_partition(log_dir, log, None))
    }

    /// True if the journal can stand in for the syncs of a new directory.
    fn can_journal_creation(&self, log_dir: &LogDir) -> bool {
        self.topic.policy().settings.durability == Durability::Fsync
            && !self.registry.deployment.disk_is_cache()
            && log_dir.journal().is_enabled()
            && log_dir.is_vacant(&self.name())
    }

    fn sync_creation(&self, log_dir: &LogDir) -> io::Result<()> {
        let synced = sync_new_log(log_dir.env().files.as_ref(), &self.path_in(log_dir));
        synced
            .and_then(|()| log_dir.sync_dir())
            .inspect_err(|error| self.fail_if_fatal(log_dir, error))
    }

    /// Records an existing log in the manifest and syncs it. A restored log, or one taken over from
    /// Kafka, already has records, so the sync cannot wait for an append.
    pub(super) fn record_existing(&self, log_dir: &LogDir, log: &mut Log) -> io::Result<()> {
        let is_listed = log_dir.manifest().topic_of(&self.name()) == Some(self.topic.id);
        // The previous run may have created the directory without syncing it.
        if !is_listed && (log_dir.needs_recovery() || log.view().log_end == Offset::ZERO) {
            self.sync_creation(log_dir)?;
        }
        self.record_in_manifest(log_dir, log)?;
        log_dir.sync_manifest()
    }

    /// Makes the partition directory durable, then records in the manifest that the partition has a
    /// log.
    fn record_in_manifest(&self, log_dir: &LogDir, log: &mut Log) -> io::Result<()> {
        let name = self.name();
        if log_dir.manifest().topic_of(&name) == Some(self.topic.id) {
            return Ok(());
        }
        let persisted = log.persist_directory();
        let recorded = persisted.and_then(|()| log_dir.manifest().record(self.topic.id, &[name]));
        recorded.inspect_err(|error| self.fail_if_fatal(log_dir, error))
    }

    fn fail_if_fatal(&self, log_dir: &LogDir, error: &io::Error) {
        if !is_resource_exhausted(error) && !is_path_error(error) {
            log_dir.fail(&format!("recording the log of {} failed: {error}", self.name()));
        }
    }
}
