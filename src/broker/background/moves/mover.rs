//! Runs one move: copies the log, commits the new assignment, and switches to the future log.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Move, Moves};
use crate::broker::log_dir::{CHECKPOINTS, DataDirectory, Incoming};
use crate::broker::partition::{Appender, Partition};
use crate::broker::registry::{Lookup, PartitionRegistry};
use crate::broker::scheduler::{Agenda, Job};
use crate::env::{Env, Shutdown, is_resource_exhausted};
use crate::log::compaction::{Cancelled, Throttler};
use crate::log::moving::{CopyError, FutureLog};
use crate::metadata::{DirectoryAssignment, MetadataStore};
use crate::observe::Metrics;
use crate::storage::deleted_name;

/// The most bytes to copy while the partition is locked, which takes a few milliseconds.
const LAST_BYTES_MAX: u64 = 1 << 20;

/// How often copying may restart because segments disappeared during a pass. Beyond that, a file of
/// the log is considered missing.
const CHANGES_MAX: usize = 100;

/// Attempts at a copy that fails for lack of file descriptors.
const ATTEMPTS_MAX: usize = 3;

/// The handles that all moves share.
#[derive(Debug)]
pub(in crate::broker) struct MoveTools {
    pub(in crate::broker) env: Env,
    pub(in crate::broker) registry: Arc<PartitionRegistry>,
    pub(in crate::broker) metadata: Arc<MetadataStore>,
    pub(in crate::broker) agenda: Arc<Agenda>,
    pub(in crate::broker) metrics: Arc<Metrics>,
    pub(in crate::broker) shutdown: Shutdown,
}

/// Why a move did not complete.
#[derive(Debug, thiserror::Error)]
enum MoveError {
    #[error(transparent)]
    Copy(#[from] CopyError),
    #[error("the partition cannot be opened: {0}")]
    Open(String),
    #[error("the metadata log cannot be written: {0}")]
    Metadata(String),
    /// The source could not be renamed. The next startup promotes the future log.
    #[error("the source directory could not be renamed: {0}")]
    SourceStays(io::Error),
    /// The future log could not be renamed. The partition is offline until the next startup
    /// promotes it.
    #[error("the future log could not be renamed: {0}")]
    TargetStays(io::Error),
}

/// The outcome of one attempt to switch to the future log.
enum Switched {
    Yes,
    /// The log changed too much in the meantime, or the cleaner is running.
    NotYet,
}

/// Consulted between chunks of the copy, to count bytes and to stop the move.
#[derive(Debug)]
struct MovePace<'m> {
    moves: &'m Moves,
    job: &'m Move,
    partition: &'m Partition,
}

impl Throttler for MovePace<'_> {
    fn go_on(&self, bytes: u64) -> Result<(), Cancelled> {
        self.moves.tools.metrics.moved_bytes.add(bytes);
        let over = self.job.is_stopped()
            || self.partition.is_retired()
            || self.partition.directory().is_offline()
            || self.job.to.is_offline()
            || self.moves.is_closing();
        if over { Err(Cancelled) } else { Ok(()) }
    }
}

impl Moves {
    /// Runs a move, and cleans up if it does not complete.
    pub(in crate::broker) fn make(&self, job: &Move) {
        let made = catch_unwind(AssertUnwindSafe(|| self.copy_with_retries(job)));
        // A later move of the same partition may already have registered its own future log.
        if self.of(&job.name).is_none_or(|it| it.future == job.future || it.to.id() != job.to.id())
        {
            job.to.forget_incoming(&job.name);
        }
        let (name, to) = (&job.name, job.to.path().display());
        match made {
            Ok(Ok(())) => {
                self.tools.metrics.moves_made.increment();
                tracing::info!(partition = %name, to = %to, bytes = job.copied_bytes(), "moved the partition to another log directory");
            }
            Ok(Err(MoveError::Copy(CopyError::Stopped))) => {
                tracing::info!(partition = %name, to = %to, "stopped the partition move before completion");
                self.clear(job);
            }
            Ok(Err(error)) => {
                self.tools.metrics.moves_failed.increment();
                tracing::error!(partition = %name, to = %to, %error, "failed to move the partition to another log directory");
                self.failed(job, &error);
            }
            Err(_) => {
                self.tools.metrics.moves_failed.increment();
                tracing::error!(partition = %name, to = %to, "the partition move panicked and was abandoned");
            }
        }
    }

    fn failed(&self, job: &Move, error: &MoveError) {
        match error {
            MoveError::Copy(CopyError::Target(source)) => {
                job.to.fail(&format!("copying {} failed: {source}", job.name));
            }
            // The future log is complete and the metadata assigns it, so it must be kept.
            MoveError::SourceStays(_) | MoveError::TargetStays(_) => {}
            MoveError::Copy(_) | MoveError::Open(_) | MoveError::Metadata(_) => self.clear(job),
        }
    }

    /// Deletes an unfinished future log, unless the broker is shutting down or it may be the only
    /// remaining copy.
    pub(in crate::broker) fn clear(&self, job: &Move) {
        let source = self.open(job).ok().map(|partition| Arc::clone(&partition.directory()));
        let source_failed = source.is_some_and(|source| source.is_offline());
        let goes_on = self.is_closing() && !job.is_called_off();
        if goes_on || source_failed || job.to.is_offline() {
            return;
        }
        if let Err(error) = FutureLog::remove(self.tools.env.files.as_ref(), &job.future) {
            tracing::warn!(directory = %job.future.display(), %error, "failed to delete an unfinished future log; retrying in the background");
            self.tools.agenda.plan(0, Job::RemoveDirectory(job.future.clone()));
        }
    }

    fn open(&self, job: &Move) -> Result<Arc<Partition>, MoveError> {
        let image = self.tools.metadata.image();
        let gone = || MoveError::Copy(CopyError::Stopped);
        let topic = image.topic_by_id(job.topic).ok_or_else(gone)?;
        match self.tools.registry.find(topic, job.name.partition) {
            Lookup::Open(partition) => Ok(partition),
            Lookup::Closed(closed) => closed.open().map_err(|e| MoveError::Open(e.to_string())),
            Lookup::Unknown => Err(gone()),
        }
    }

    /// Copies and switches. If resources ran out although the target has disk space, file
    /// descriptors were short, so this closes idle logs and starts again.
    fn copy_with_retries(&self, job: &Move) -> Result<(), MoveError> {
        let files = self.tools.env.files.as_ref();
        for _ in 1..ATTEMPTS_MAX {
            let result = self.copy_and_switch(job);
            if !matches!(result, Err(MoveError::Copy(CopyError::NoRoom))) {
                return result;
            }
            let needed = self.open(job)?.ends().view.size_bytes();
            job.to.open_logs().close_idle();
            // Reuse nothing of the copy, because one of its fsyncs may have failed.
            if !files.space(job.to.path()).is_ok_and(|space| space.usable_bytes > needed)
                || FutureLog::remove(files, &job.future).is_err()
            {
                return result;
            }
        }
        self.copy_and_switch(job)
    }

    fn copy_and_switch(&self, job: &Move) -> Result<(), MoveError> {
        let partition = self.open(job)?;
        let pace = MovePace { moves: self, job, partition: &partition };
        pace.go_on(0).map_err(|_| CopyError::Stopped)?;
        let mut copy = FutureLog::begin(&self.tools.env.files, &job.future, job.topic)?;
        // The limit doubles after each pass, so a log that grows faster than it is copied still
        // finishes: the last part is copied with appends blocked.
        let mut last_bytes_max = LAST_BYTES_MAX;
        let mut changes_left = CHANGES_MAX;
        loop {
            let source = partition.lock().log.copy_source();
            let copied = match copy.catch_up(&source, &pace) {
                Err(CopyError::Changed) if changes_left > 0 && !partition.is_retired() => {
                    changes_left -= 1;
                    continue;
                }
                copied => copied?,
            };
            pace.go_on(0).map_err(|_| CopyError::Stopped)?;
            job.note(copy.end(), copy.bytes());
            if copied > last_bytes_max {
                last_bytes_max = last_bytes_max.saturating_mul(2);
                continue;
            }
            copy.sync()?;
            let incoming = self.announce(job, &partition, &copy)?;
            if let Switched::Yes =
                self.switch(job, &partition, &mut copy, (incoming, last_bytes_max))?
            {
                return Ok(());
            }
            last_bytes_max = last_bytes_max.saturating_mul(2);
        }
    }

    /// Adds the future log to the target's checkpoints before it can become current. Without its
    /// log start offset, deleted records would reappear after a crash; without its recovery point,
    /// the whole log would be scanned.
    fn announce(
        &self,
        job: &Move,
        partition: &Partition,
        copy: &FutureLog,
    ) -> Result<Incoming, CopyError> {
        let incoming = Incoming {
            recovery_point: copy.end(),
            log_start: partition.ends().view.log_start,
            high_watermark: partition.high_watermark(),
            cleaned_to: partition.cleaning().cleaned_to(),
        };
        // Topic deletion holds this lock while it withdraws the checkpoint entries.
        let slot = partition.slot().lock();
        if slot.removed {
            return Err(CopyError::Stopped);
        }
        job.to.expect_incoming(&job.name, incoming);
        drop(slot);
        // All writes must succeed, because the files may still hold entries of a deleted topic with
        // this name.
        let write = |kind| self.tools.registry.write_checkpoint(&job.to, kind);
        CHECKPOINTS.into_iter().try_for_each(write).map_err(CopyError::from_target)?;
        Ok(incoming)
    }

    fn write_checkpoints(&self, directory: &Arc<DataDirectory>) {
        for kind in CHECKPOINTS {
            if let Err(error) = self.tools.registry.write_checkpoint(directory, kind) {
                tracing::warn!(checkpoint = kind.file_name(), %error, "failed to write the checkpoint; will retry");
                directory.mark_changed();
            }
        }
    }

    /// Copies the remainder and switches to the future log, if little is left and no other thread
    /// is changing segments.
    fn switch(
        &self,
        job: &Move,
        partition: &Arc<Partition>,
        copy: &mut FutureLog,
        (announced, last_bytes_max): (Incoming, u64),
    ) -> Result<Switched, MoveError> {
        // Wait for the cleaner without holding any other lock.
        drop(partition.cleaning().lock());
        let mut slot = partition.slot().lock();
        let Some(_cleaning) = partition.cleaning().try_lock() else { return Ok(Switched::NotYet) };
        let _window = job.window.lock();
        // Send appends to the blocking pool until the switch is over.
        partition.unprepare();
        let mut appender = partition.lock();
        let stands_still = self.tools.env.clock.monotonic();
        let over = job.is_stopped() || partition.is_retired() || slot.removed;
        if over || partition.directory().is_offline() || job.to.is_offline() || self.is_closing() {
            return Err(CopyError::Stopped.into());
        }
        let source = appender.log.copy_source();
        if copy.missing_bytes(&source) > last_bytes_max
            || source.log_start_offset() != announced.log_start
            || partition.cleaning().cleaned_to() != announced.cleaned_to
        {
            return Ok(Switched::NotYet);
        }
        appender.log.complete_future_log(copy)?;
        // From now on, a startup that finds the log nowhere reports it as missing.
        let name = std::slice::from_ref(&job.name);
        job.to.manifest().record(job.topic, name).map_err(CopyError::from_target)?;
        let from = Arc::clone(&partition.directory());
        let committed = self.commit(job, partition, &mut appender);
        if !matches!(committed, Err(MoveError::Metadata(_) | MoveError::Copy(_))) {
            slot.directory = Some(Arc::clone(&job.to));
        }
        job.note(copy.end(), copy.bytes());
        drop(appender);
        let still = self.tools.env.clock.monotonic().saturating_sub(stands_still);
        tracing::info!(partition = %job.name, blocked_us = still.as_micros(), "unblocked appends after the switch to the future log");
        committed?;
        self.write_checkpoints(&job.to);
        self.write_checkpoints(&from);
        Ok(Switched::Yes)
    }

    /// Commits a move whose future log is complete and durable. Once the metadata is updated,
    /// recovery from any crash ends in the target directory.
    fn commit(
        &self,
        job: &Move,
        partition: &Arc<Partition>,
        appender: &mut Appender,
    ) -> Result<(), MoveError> {
        let (from, to) = (Arc::clone(&partition.directory()), &job.to);
        let files = self.tools.env.files.as_ref();
        self.assign(job)?;
        let future: Arc<Path> = job.future.as_path().into();
        // Point readers to the future log, so that the source can be removed.
        appender.log.relocate(&future, || Ok(())).map_err(MoveError::SourceStays)?;
        let gone = from.path().join(deleted_name(&job.name, self.tools.env.random.uuid()));
        let gone: Arc<Path> = gone.into();
        let source: Arc<Path> = from.path().join(job.name.to_string()).into();
        let mut deferred = Vec::new();
        let renamed = appender.log.retire_directory(&gone, || files.rename(&source, &gone));
        if renamed.as_ref().is_err_and(is_resource_exhausted)
            && self.roll_back(job, &from, appender, None)
        {
            return Err(CopyError::NoRoom.into());
        }
        if let Err(error) = renamed.and_then(|()| sync_or_defer(&from, &mut deferred)) {
            from.fail(&format!(
                "renaming the source directory of moved partition {} failed: {error}",
                job.name
            ));
            return Err(MoveError::SourceStays(error));
        }
        let place: Arc<Path> = to.path().join(job.name.to_string()).into();
        let renamed = appender.log.relocate(&place, || files.rename(&future, &place));
        if renamed.as_ref().is_err_and(is_resource_exhausted)
            && self.roll_back(job, &from, appender, Some(&gone))
        {
            return Err(CopyError::NoRoom.into());
        }
        if let Err(error) = renamed.and_then(|()| sync_or_defer(to, &mut deferred)) {
            partition.change_directory(to);
            to.fail(&format!("renaming the future log of {} failed: {error}", job.name));
            return Err(MoveError::TargetStays(error));
        }
        appender.log.finish_move();
        appender.log.defer_directory_syncs(deferred);
        partition.moved(appender, to);
        self.tools.registry.placement().moved(&job.name, to);
        let delay_ms = partition.topic().policy().settings.file_delete_delay_ms;
        self.tools.agenda.plan(delay_ms, Job::RemoveDirectory(gone.to_path_buf()));
        Ok(())
    }

    /// Undoes a commit whose rename failed because the disk was full. `gone` is the source's new
    /// name, if it was renamed. Nothing has been appended since, so the source and the future log
    /// are identical. Returns true on success.
    fn roll_back(
        &self,
        job: &Move,
        from: &DataDirectory,
        appender: &mut Appender,
        gone: Option<&Path>,
    ) -> bool {
        let files = self.tools.env.files.as_ref();
        let source: Arc<Path> = from.path().join(job.name.to_string()).into();
        let rename_back = || gone.map_or(Ok(()), |gone| files.rename(gone, &source));
        let (topic, partition) = (job.topic, job.name.partition);
        let assignment = DirectoryAssignment { topic, partition, directory: from.id() };
        appender.log.retire_directory(&source, rename_back).and_then(|()| from.sync_names()).is_ok()
            && self.tools.metadata.assign_directories(vec![assignment]).is_ok()
            && appender.log.relocate(&source, || Ok(())).is_ok()
    }

    /// Assigns the partition to the target in the metadata. A failed write may or may not have
    /// reached the metadata log, so the future log is then deleted: the next startup must not
    /// promote it, because appends continue in the source.
    fn assign(&self, job: &Move) -> Result<(), MoveError> {
        let assignment = DirectoryAssignment {
            topic: job.topic,
            partition: job.name.partition,
            directory: job.to.id(),
        };
        let Err(error) = self.tools.metadata.assign_directories(vec![assignment]) else {
            return Ok(());
        };
        let files = self.tools.env.files.as_ref();
        let removed = FutureLog::remove(files, &job.future).and_then(|()| job.to.sync_names());
        if let Err(error) = removed {
            job.to.fail(&format!("deleting the future log of {} failed: {error}", job.name));
        }
        Err(MoveError::Metadata(error.to_string()))
    }
}

/// Syncs a log directory, or defers that to the log's next sync if file descriptors or disk space
/// are short.
fn sync_or_defer(directory: &DataDirectory, deferred: &mut Vec<PathBuf>) -> io::Result<()> {
    match directory.sync_names() {
        Err(error) if is_resource_exhausted(&error) => {
            deferred.push(directory.path().to_owned());
            Ok(())
        }
        result => result,
    }
}
