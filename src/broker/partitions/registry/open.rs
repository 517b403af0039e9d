//! Opens a partition's log on first use, and reports the partitions that cannot be opened.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_env::{is_out_of_descriptors, is_resource_exhausted};
use highwater_log::{
    Evidence, Log, LogStartCheckpoint, OpenError, OpenLog, StartMode, segment_bases, topic_id_in,
};
use highwater_observe::{error, info, warn};
use highwater_storage::Checkpoint;
use highwater_storage::remote::without_waiting;
use highwater_types::{DirectoryId, Offset, TopicId, TopicPartition};

use super::recovery_progress::LogRecovery;
use super::stray::{StrayOrigin, UnknownDirectory, rename_to_stray};
use super::{ClosedPartition, Lookup, PartitionRegistry};
use crate::internal_topics::is_internal;
use crate::log_dir::{FutureLogOffsets, LogDir};
use crate::partition::{Partition, SlotState};
use crate::scheduler::Job;

/// The interval between attempts to open a log that failed for lack of file descriptors or disk
/// space. Every request for the partition also makes an attempt.
const REOPEN_INTERVAL_MS: i64 = 5_000;

#[derive(Debug, thiserror::Error)]
pub enum OpenPartitionError {
    /// The topic was deleted concurrently.
    #[error("the topic was deleted")]
    Removed,
    #[error("the log directory is offline")]
    Offline,
    #[error(
        "the partition is assigned to the log directory with directory.id={0}, which is not in log.dirs or is unusable; restore that directory, or add the id to highwater.lost.directory.ids and run `highwater repair --recreate`"
    )]
    NoSuchDirectory(DirectoryId),
    /// The broker is shutting down, and another process may already own its directories.
    #[error("the broker is shutting down")]
    Stopped,
    /// This node has no in-sync replica of the partition, or has given it up.
    #[error("this broker does not lead {0}")]
    NotLeader(TopicPartition),
    /// A request tries only once to open a log.
    #[error("an earlier attempt to open the log of {0} for this request failed")]
    FailedBefore(TopicPartition),
    /// The log's files are unusable.
    #[error(transparent)]
    Log(#[from] OpenError),
}

/// Why one request may not use a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    NotLeader,
    FailedBefore,
}

impl OpenPartitionError {
    pub fn io_source(&self) -> Option<&io::Error> {
        match self {
            Self::Log(OpenError::Io { source, .. } | OpenError::Sync { source, .. }) => {
                Some(source)
            }
            _ => None,
        }
    }
}

impl ClosedPartition {
    /// Opens the log, recovering it after an unclean shutdown. Concurrent callers wait for the
    /// first. Blocks.
    pub fn ensure_open(&self) -> Result<Arc<Partition>, OpenPartitionError> {
        let _in_use = self.registry.enter().ok_or(OpenPartitionError::Stopped)?;
        match self.rejection {
            Some(Rejection::NotLeader) => return Err(OpenPartitionError::NotLeader(self.name())),
            Some(Rejection::FailedBefore) => {
                return Err(OpenPartitionError::FailedBefore(self.name()));
            }
            None => {}
        }
        let mut state = self.slot.lock();
        if state.removed {
            return Err(OpenPartitionError::Removed);
        }
        if let Some(partition) = self.slot.partition() {
            return Ok(partition);
        }
        if self.has_moved() {
            return Err(OpenPartitionError::NotLeader(self.name()));
        }
        if let Some((file, reason)) = state.damage.clone() {
            return Err(OpenError::Damaged { file, reason }.into());
        }
        let mut result = self.open_or_create(&mut state);
        if let (Err(error), Some(directory)) = (&result, &state.directory)
            && error.io_source().is_some_and(is_out_of_descriptors)
        {
            directory.open_logs().close_idle();
            result = self.open_or_create(&mut state);
        }
        let partition = result.inspect_err(|error| self.open_failed(&mut state, error))?;
        self.publish(&partition);
        if std::mem::take(&mut state.failure_logged) {
            info!(partition = %self.name(), "opened the log; the partition is online again");
            self.registry.health.clear_offline(self.name());
            self.slot.purgatory().wake_all();
        }
        Ok(partition)
    }

    /// Makes an opened log visible, and starts its background work. Requires the slot's lock.
    pub(super) fn publish(&self, partition: &Arc<Partition>) {
        self.registry.restore_delivery(partition);
        self.slot.set_partition(Some(Arc::clone(partition)));
        // A change of the config since the log was opened has not reached this partition.
        partition.apply_delivery();
        // This must follow `set_partition`: the checkpoints that the cleaner writes take their
        // values from the open partitions.
        partition.request_cleaning_check();
        partition.request_tiering();
        self.registry.recovered_transactions.add_those_of(partition);
    }

    /// Runs the scheduled attempt to open an offline partition. Blocks.
    pub(crate) fn reopen(&self) {
        self.slot.lock().reopen_is_scheduled = false;
        // `ensure_open` reports a failure and schedules the next attempt.
        let _ = self.ensure_open();
    }

    /// Opens the log. After a failure, the result refuses to open for the rest of the request.
    /// Blocks.
    pub fn open_once(&self) -> Lookup {
        self.ensure_open().map(Lookup::Open).unwrap_or_else(|_| {
            let rejection = self.rejection.or(Some(Rejection::FailedBefore));
            Lookup::Closed(Self { rejection, ..self.clone() })
        })
    }

    /// Returns true if this node does not lead the partition, or has released it since the lookup.
    pub fn lacks_leader(&self) -> bool {
        self.rejection == Some(Rejection::NotLeader) || self.has_moved()
    }

    /// Returns true if the last attempt to open the log found its files missing.
    pub fn is_missing(&self) -> bool {
        self.slot.is_missing.load(Ordering::Relaxed)
    }

    pub(super) fn report_offline(&self, error: &OpenPartitionError) {
        error!(partition = %self.name(), %error, "failed to open the log; the partition is offline");
        self.registry.health.set_offline(self.name(), error);
    }

    fn open_failed(&self, state: &mut SlotState, error: &OpenPartitionError) {
        match error {
            // This is final until a restart, because files that reappear may be only partly copied.
            OpenPartitionError::Log(OpenError::Damaged { file, reason }) => {
                state.damage = Some((file.clone(), reason.clone()));
            }
            OpenPartitionError::Log(_) => {}
            _ => return,
        }
        let exhaustion = error.io_source().filter(|source| is_resource_exhausted(source));
        if state.is_being_created
            && let Some(source) = exhaustion
            && let Some(log_dir) = &state.directory
        {
            // The partition has no records to serve, so treat this as a rejected append that the
            // producer retries.
            return log_dir.append_rejected(&self.name(), source);
        }
        if std::mem::replace(&mut state.failure_logged, true) {
            self.registry.health.set_offline(self.name(), error);
        } else {
            self.report_offline(error);
        }
        if exhaustion.is_some() && !std::mem::replace(&mut state.reopen_is_scheduled, true) {
            let job = Job::Reopen(self.topic.id, self.slot.index);
            self.registry.scheduler.schedule(REOPEN_INTERVAL_MS, job);
        }
    }

    pub fn name(&self) -> TopicPartition {
        TopicPartition { topic: self.topic.name.clone(), partition: self.slot.index }
    }

    /// Returns the high watermark that the previous clean shutdown checkpointed, or `None` if it is
    /// unknown until the log is recovered. Opens nothing.
    pub fn checkpointed_high_watermark(&self) -> Option<Offset> {
        let Some(log_dir) = self.log_dir() else {
            // The partition has never been written to, unless another broker has it.
            return (self.is_directory_available() && !self.has_moved()).then_some(Offset::ZERO);
        };
        if log_dir.needs_recovery() || log_dir.is_offline() {
            return None;
        }
        log_dir.checkpoint_entry(Checkpoint::HighWatermark, &self.name())
    }

    /// After a failure, `state` keeps the log directory so that the next attempt uses the same one.
    fn open_or_create(&self, state: &mut SlotState) -> Result<Arc<Partition>, OpenPartitionError> {
        if state.directory.is_none() {
            state.directory = Some(self.choose_directory()?);
            state.is_being_created = true;
        }
        let log_dir = state.directory.clone().expect("the directory was set above");
        if log_dir.is_offline() {
            return Err(OpenPartitionError::Offline);
        }
        self.registry.vacated.wait_for(&self.name());
        if !state.is_being_created && self.may_be_of_predecessor(&log_dir) {
            self.set_aside(&log_dir).map_err(|source| io_error(self.path_in(&log_dir), source))?;
            state.directory = None;
            return self.open_or_create(state);
        }
        let result = if state.is_being_created {
            self.create(&log_dir)
        } else {
            self.open_existing(&log_dir)
        };
        match result {
            // The directory belongs to another topic id. If the current topic had a log, that log
            // was replaced and the partition stays offline.
            Err(OpenPartitionError::Log(OpenError::OtherTopic { found: found_id, .. }))
                if !self.registry.is_recorded(&self.name(), self.topic.id)
                    && self.rename_predecessor(&log_dir, found_id, state) =>
            {
                state.directory = None;
                self.open_or_create(state)
            }
            result => result,
        }
    }

    /// True if a power failure has left records in a new log's directory without its identity. They
    /// were never acknowledged to this topic, or replay would have listed the log, and they may be
    /// those of a deleted one.
    fn may_be_of_predecessor(&self, log_dir: &LogDir) -> bool {
        let name = self.name();
        let files = log_dir.env().files.as_ref();
        let path = self.path_in(log_dir);
        let has_records = |(_, segment): &(Offset, PathBuf)| {
            files.stat(segment).is_ok_and(|stat| stat.is_some_and(|stat| stat.len_bytes > 0))
        };
        log_dir.may_have_lost_writes()
            && !self.registry.metadata.image().removed_topics.is_empty()
            && !self.registry.is_recorded(&name, self.topic.id)
            && !log_dir.had_synced_records(&name, self.topic.id)
            && matches!(topic_id_in(files, &path), Ok(None))
            && segment_bases(files, &path).is_ok_and(|segments| segments.iter().any(has_records))
    }

    /// Keeps the partition's directory as a stray, as Kafka does with one that has no identity.
    fn set_aside(&self, log_dir: &Arc<LogDir>) -> io::Result<()> {
        let name = self.name();
        let mut is_renamed = false;
        log_dir.vacate(|| is_renamed = rename_to_stray(log_dir.env(), log_dir.path(), &name))?;
        if !is_renamed {
            return Err(io::Error::other("the directory has no valid partition.metadata"));
        }
        log_dir.discard_entries(&name);
        self.registry.placement.forget(&name);
        Ok(())
    }

    /// Renames the directory of an earlier topic with this name. Returns true on success.
    fn rename_predecessor(
        &self,
        log_dir: &Arc<LogDir>,
        predecessor: TopicId,
        state: &SlotState,
    ) -> bool {
        let name = self.name();
        self.registry.directories().iter().for_each(|directory| directory.discard_entries(&name));
        log_dir.record_deleted(predecessor, std::slice::from_ref(&name));
        let origin = match log_dir.needs_recovery() || state.is_being_created {
            true => StrayOrigin::InterruptedDeletion,
            false => StrayOrigin::Operator,
        };
        let unknown = UnknownDirectory { log_dir: log_dir.path(), name: &name, origin };
        let is_renamed = unknown.delete_or_mark_stray(
            log_dir.env(),
            &self.registry.metadata.image(),
            &self.registry.scheduler,
        );
        if is_renamed {
            self.registry.placement.forget(&name);
        }
        is_renamed
    }

    /// Opens the log of a partition that had one at startup.
    fn open_existing(&self, log_dir: &Arc<LogDir>) -> Result<Arc<Partition>, OpenPartitionError> {
        let name = self.name();
        let path = self.path_in(log_dir);
        let missing = self.registry.find_missing(log_dir, &name, self.topic.id);
        let missing = missing.map_err(|source| io_error(path.clone(), source))?;
        self.slot.is_missing.store(missing.is_some(), Ordering::Relaxed);
        if let Some(cause) = missing {
            let reason = format!(
                "{cause}; restore it and restart the broker, reset the partition with `highwater repair`, or delete the topic"
            );
            return Err(OpenError::Damaged { file: path, reason }.into());
        }
        self.check_no_held_batches(log_dir)?;
        let params = OpenParams {
            start: log_dir.start_mode(&name),
            evidence: log_dir.evidence(self.topic.id, &name),
            log_start_offset: log_dir
                .checkpoint_entry(Checkpoint::LogStart, &name)
                .unwrap_or(Offset::ZERO),
            log_start_checkpoint: log_dir.log_start_checkpoint(),
            cleaned_to: log_dir.checkpoint_entry(Checkpoint::Cleaner, &name),
            producer_id_expiration_ms: self.registry.dynamic_config.get().producer_id_expiration_ms,
        };
        let opened = match self.registry.is_of_lost_directory(&name) {
            true => self.open_replacement(log_dir, || self.open_log(log_dir, &params)),
            false => self.open_log(log_dir, &params),
        };
        let mut log = opened.inspect_err(|error| {
            // There is no second attempt after damage.
            if !matches!(error, OpenError::Damaged { .. }) {
                log_dir.note_failed_open(&name);
            }
        })?;
        for other in self.registry.directories().iter().filter(|other| other.id() != log_dir.id()) {
            other.unlist_moved_log(self.topic.id, &name);
        }
        // If recovery has raised the log start offset, the mark must wait for a checkpoint.
        log_dir.require_log_start(&name, log.view().log_start);
        // A full disk must not prevent reading existing records.
        let recorded = self.record_existing(log_dir, &mut log);
        let partition = self.to_partition(log_dir, log, params.cleaned_to);
        if let Err(error) = recorded {
            warn!(partition = %name, %error, "cannot record the log in the partition manifest; retrying with its next sync");
            partition.mark_new_log();
        }
        // The target of a link may be on a disk that is absent when the journal is replayed.
        if !matches!(log_dir.env().files.link_target(&path), Ok(None)) {
            partition.disable_journal();
        }
        Ok(partition)
    }

    /// Appends would take the offsets of acknowledged batches that are still to be replayed.
    pub(super) fn check_no_held_batches(&self, log_dir: &LogDir) -> Result<(), OpenError> {
        let mut directories = self.registry.directories().iter();
        if !directories.any(|other| other.has_held_batches(self.topic.id, self.slot.index)) {
            return Ok(());
        }
        let reason = "the log was missing or inaccessible, or the disk was full, when the journal \
                      was replayed; remove the cause and restart the broker. To give up its \
                      journaled records, delete its highwater-journal.held.* files";
        Err(OpenError::Damaged { file: self.path_in(log_dir), reason: reason.to_owned() })
    }

    pub(super) fn path_in(&self, log_dir: &LogDir) -> PathBuf {
        log_dir.path_of(&self.name())
    }

    pub(super) fn open_args(&self, directory: &LogDir, params: &OpenParams) -> OpenLog {
        OpenLog {
            env: directory.env().clone(),
            directory: self.path_in(directory),
            topic_id: self.topic.id,
            leader_epoch: Some(self.leader_epoch),
            settings: Arc::clone(&self.topic.policy().settings),
            tail_pool: Arc::clone(&self.registry.tail_pool),
            producer_id_expiration_ms: params.producer_id_expiration_ms,
            start: params.start,
            log_start: params.log_start_offset,
            log_start_checkpoint: params.log_start_checkpoint,
            cleaned_to: params.cleaned_to.unwrap_or(Offset::ZERO),
        }
    }

    pub(super) fn open_log(
        &self,
        directory: &LogDir,
        params: &OpenParams,
    ) -> Result<Log, OpenError> {
        let path = self.path_in(directory);
        let progress = LogRecovery::new(directory.metrics(), directory.env().clock.as_ref(), &path);
        let args = self.open_args(directory, params);
        // Data kept by recovery may exist only in the page cache, so sync it before consumers see
        // it.
        let cache = self.registry.remote_storage().map(|storage| Arc::clone(&storage.cache));
        let opened = Log::open_checked(args, &params.evidence, cache, &progress)
            .and_then(|mut log| log.sync_after_open().map(|()| log));
        let mut log = opened.inspect_err(|error| fail_if_unsynced(directory, error))?;
        if self.registry.deployment.disk_is_cache() {
            let prepared = log.prepare_for_export();
            prepared.map_err(|source| OpenError::Io { directory: path.clone(), source })?;
        }
        log.report_to(directory.health());
        if let Some(offset) = log.first_damaged_offset() {
            let text = format!("has a damaged batch at offset {offset}; see `highwater repair`");
            directory.health().note(self.name(), text);
        }
        Ok(log)
    }

    pub(super) fn to_partition(
        &self,
        log_dir: &Arc<LogDir>,
        log: Log,
        cleaned_to: Option<Offset>,
    ) -> Arc<Partition> {
        let topic = Arc::clone(&self.topic);
        let slot = Arc::clone(&self.slot);
        let partition =
            Partition::new(topic, slot, Arc::clone(log_dir), self.leader_epoch, log, cleaned_to);
        partition.list_segments(&partition.lock());
        partition
    }
}

/// What is known about a log before it is opened.
pub(super) struct OpenParams {
    start: StartMode,
    evidence: Evidence,
    log_start_offset: Offset,
    log_start_checkpoint: LogStartCheckpoint,
    cleaned_to: Option<Offset>,
    producer_id_expiration_ms: i64,
}

impl OpenParams {
    pub(super) fn of_truncated_log(offsets: FutureLogOffsets) -> Self {
        Self {
            start: StartMode::Unclean { recovery_point: offsets.recovery_point },
            log_start_offset: offsets.log_start,
            cleaned_to: offsets.cleaned_to,
            ..Self::OF_NEW_LOG
        }
    }

    pub(super) const OF_NEW_LOG: Self = Self {
        start: StartMode::Clean,
        evidence: Evidence::NONE,
        log_start_offset: Offset::ZERO,
        log_start_checkpoint: LogStartCheckpoint::Read,
        cleaned_to: None,
        producer_id_expiration_ms: i64::MAX,
    };
}

/// A failed sync cannot be repeated, so it fails the directory.
pub(super) fn fail_if_unsynced(directory: &LogDir, error: &OpenError) {
    if matches!(error, OpenError::Sync { source, .. } if !is_out_of_descriptors(source)) {
        directory.fail(&error.to_string());
    }
}

pub(super) fn io_error(directory: PathBuf, source: io::Error) -> OpenPartitionError {
    OpenError::Io { directory, source }.into()
}

impl PartitionRegistry {
    /// Rebuilds what delayed and scheduled delivery keep in memory about a log, before its
    /// partition is published. Blocks.
    fn restore_delivery(&self, partition: &Partition) {
        let context = &self.delivery_context;
        if !self.deployment.leaders_can_move() {
            return partition.restore_delay(context.started);
        }
        // Another broker may have appended since this one started. A download would delay the
        // takeover of other partitions.
        without_waiting(|| partition.restore_delay(context.read_clocks()));
        let topic = partition.topic();
        let view = partition.offsets().view;
        let may_be_target =
            !is_internal(topic.name.as_str()) && topic.policy().delivery.schedule().is_none();
        if may_be_target
            && view.log_start < view.log_end
            && context.has_schedule_topics(&self.metadata.image())
        {
            partition.hold_unclaimed(view.log_start);
        }
    }
}
