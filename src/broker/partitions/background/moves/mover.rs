//! Runs one move: copies the log, commits the new assignment, and switches to the future log.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::is_resource_exhausted;
use highwater_log::compaction::{Cancelled, Throttler};
use highwater_log::moving::{CopyError, FutureLog};
use highwater_observe::{error, info, warn};
use highwater_storage::deleted_name;
use highwater_storage::journal::CheckpointScope;

use super::{Move, Moves};
use crate::background::housekeeping::write_checkpoints;
use crate::log_dir::{CHECKPOINTS, FutureLogOffsets, LogDir};
use crate::partition::{Appender, Partition};
use crate::registry::Lookup;
use crate::scheduler::Job;

/// The most bytes to copy while the partition is locked, which takes a few milliseconds.
const LOCKED_COPY_BYTES_MAX: u64 = 1 << 20;

/// How often copying may restart because segments disappeared during a pass. Beyond that, a file of
/// the log is considered missing.
const RESTARTS_MAX: usize = 100;

/// Attempts at a copy that fails for lack of file descriptors.
const ATTEMPTS_MAX: usize = 3;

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
    RenameSource(io::Error),
    /// The future log could not be renamed. The partition is offline until the next startup
    /// promotes it.
    #[error("the future log could not be renamed: {0}")]
    RenameTarget(io::Error),
}

enum SwitchOutcome {
    Yes,
    /// The log changed too much in the meantime, or the cleaner is running.
    NotYet,
}

/// Consulted between chunks of the copy, to count bytes and to stop the move.
#[derive(Debug)]
struct MoveThrottler<'m> {
    moves: &'m Moves,
    job: &'m Move,
    partition: &'m Partition,
}

impl Throttler for MoveThrottler<'_> {
    fn go_on(&self, bytes: u64) -> Result<(), Cancelled> {
        self.moves.metrics.moved_bytes.add(bytes);
        let must_stop = self.job.is_stopped()
            || self.partition.is_retired()
            || self.partition.directory().is_offline()
            || self.job.to.is_offline()
            || self.moves.is_closing();
        if must_stop { Err(Cancelled) } else { Ok(()) }
    }
}

impl Moves {
    /// Runs a move, and cleans up if it does not complete.
    pub(crate) fn run_move(&self, job: &Move) {
        let result = catch_unwind(AssertUnwindSafe(|| self.copy_with_retries(job)));
        // A later move of the same partition may already have registered its own future log.
        if self
            .of(&job.name)
            .is_none_or(|current| current.future == job.future || current.to.id() != job.to.id())
        {
            job.to.remove_future_log(&job.name);
        }
        let name = &job.name;
        let to = job.to.path().display();
        match result {
            Ok(Ok(())) => {
                self.metrics.moves_made.increment();
                info!(partition = %name, to = %to, bytes = job.copied_bytes(), "moved the partition to another log directory");
            }
            Ok(Err(MoveError::Copy(CopyError::Stopped))) => {
                info!(partition = %name, to = %to, "stopped an unfinished partition move: it was cancelled, its topic was deleted, a log directory is offline or the broker is shutting down");
                self.delete_future_log(job);
            }
            Ok(Err(error)) => {
                self.metrics.moves_failed.increment();
                error!(partition = %name, to = %to, %error, "failed to move the partition to another log directory");
                self.handle_failure(job, &error);
            }
            Err(_) => {
                self.metrics.moves_failed.increment();
                error!(partition = %name, to = %to, "the partition move panicked and was abandoned");
            }
        }
    }

    fn handle_failure(&self, job: &Move, error: &MoveError) {
        match error {
            MoveError::Copy(CopyError::Target(source)) => {
                job.to.fail(&format!("copying {} failed: {source}", job.name));
            }
            // The future log is complete and the metadata assigns it, so it must be kept.
            MoveError::RenameSource(_) | MoveError::RenameTarget(_) => {}
            MoveError::Copy(_) | MoveError::Open(_) | MoveError::Metadata(_) => {
                self.delete_future_log(job)
            }
        }
    }

    /// Deletes an unfinished future log, unless the broker is shutting down or it may be the only
    /// remaining copy.
    pub fn delete_future_log(&self, job: &Move) {
        let source = self.open(job).ok().map(|partition| Arc::clone(&partition.directory()));
        let source_failed = source.is_some_and(|source| source.is_offline());
        let resumes_later = self.is_closing() && !job.is_cancelled();
        if resumes_later || source_failed || job.to.is_offline() {
            return;
        }
        if let Err(error) = FutureLog::remove(self.env.files.as_ref(), &job.future) {
            warn!(directory = %job.future.display(), %error, "failed to delete an unfinished future log; retrying in the background");
            self.scheduler.schedule(0, Job::RemoveDirectory(job.future.clone()));
        }
    }

    fn open(&self, job: &Move) -> Result<Arc<Partition>, MoveError> {
        let image = self.metadata.image();
        let stopped = || MoveError::Copy(CopyError::Stopped);
        let topic = image.topic_by_id(job.topic).ok_or_else(stopped)?;
        match self.registry.find(topic, job.name.partition) {
            Lookup::Open(partition) => Ok(partition),
            Lookup::Closed(closed) => {
                closed.ensure_open().map_err(|e| MoveError::Open(e.to_string()))
            }
            Lookup::Unknown => Err(stopped()),
        }
    }

    /// Copies and switches. If resources ran out although the target has disk space, file
    /// descriptors were short, so this closes idle logs and starts again.
    fn copy_with_retries(&self, job: &Move) -> Result<(), MoveError> {
        let files = self.env.files.as_ref();
        for _ in 1..ATTEMPTS_MAX {
            let result = self.copy_and_switch(job);
            if !matches!(result, Err(MoveError::Copy(CopyError::NoRoom))) {
                return result;
            }
            let needed = self.open(job)?.offsets().view.size_bytes();
            job.to.open_logs().close_idle();
            // Reuse nothing of the copy, because one of its fsyncs may have failed.
            if job.to.room_bytes().is_none_or(|room| room <= needed)
                || FutureLog::remove(files, &job.future).is_err()
            {
                return result;
            }
        }
        self.copy_and_switch(job)
    }

    fn copy_and_switch(&self, job: &Move) -> Result<(), MoveError> {
        let partition = self.open(job)?;
        let throttler = MoveThrottler { moves: self, job, partition: &partition };
        throttler.go_on(0).map_err(|_| CopyError::Stopped)?;
        let view = partition.offsets().view;
        if job.to.room_bytes().is_some_and(|room| room < view.size_bytes() - view.remote_bytes()) {
            return Err(CopyError::NoRoom.into());
        }
        drop(view);
        // The target's journal may have batches from before the partition left that directory.
        let retired = self.registry.checkpoint_journal(&job.to, CheckpointScope::Everything);
        retired.map_err(CopyError::from_target)?;
        let mut copy = FutureLog::begin(&self.env.files, &job.future, job.topic)?;
        // The limit doubles after each pass, so a log that grows faster than it is copied still
        // finishes: the last part is copied with appends blocked.
        let mut locked_copy_bytes_max = LOCKED_COPY_BYTES_MAX;
        let mut restarts_left = RESTARTS_MAX;
        loop {
            let source = partition.lock().log.copy_source();
            let copied = match copy.catch_up(&source, &throttler) {
                Err(CopyError::Changed) if restarts_left > 0 && !partition.is_retired() => {
                    restarts_left -= 1;
                    continue;
                }
                copied => copied?,
            };
            throttler.go_on(0).map_err(|_| CopyError::Stopped)?;
            job.record_progress(copy.end(), copy.bytes());
            if copied > locked_copy_bytes_max {
                locked_copy_bytes_max = locked_copy_bytes_max.saturating_mul(2);
                continue;
            }
            copy.sync()?;
            let incoming = self.checkpoint_future_log(job, &partition, &copy)?;
            if let SwitchOutcome::Yes =
                self.switch(job, &partition, &mut copy, incoming, locked_copy_bytes_max)?
            {
                return Ok(());
            }
            locked_copy_bytes_max = locked_copy_bytes_max.saturating_mul(2);
        }
    }

    /// Adds the future log to the target's checkpoints before it can become current. Without its
    /// log start offset, deleted records would reappear after a crash; without its recovery point,
    /// the whole log would be scanned.
    fn checkpoint_future_log(
        &self,
        job: &Move,
        partition: &Partition,
        copy: &FutureLog,
    ) -> Result<FutureLogOffsets, CopyError> {
        let incoming = FutureLogOffsets {
            recovery_point: copy.end(),
            log_start: partition.offsets().view.log_start,
            high_watermark: partition.high_watermark(),
            cleaned_to: partition.cleaning().cleaned_to(),
        };
        // Topic deletion holds this lock while it withdraws the checkpoint entries.
        let slot = partition.slot().lock();
        if slot.removed {
            return Err(CopyError::Stopped);
        }
        job.to.add_future_log(&job.name, incoming);
        drop(slot);
        // All writes must succeed, because the files may still hold entries of a deleted topic with
        // this name.
        for kind in CHECKPOINTS {
            self.registry.write_checkpoint(&job.to, kind).map_err(CopyError::from_target)?;
        }
        Ok(incoming)
    }

    /// Copies the remainder and switches to the future log, if little is left and no other thread
    /// is changing segments.
    fn switch(
        &self,
        job: &Move,
        partition: &Arc<Partition>,
        copy: &mut FutureLog,
        checkpointed: FutureLogOffsets,
        locked_copy_bytes_max: u64,
    ) -> Result<SwitchOutcome, MoveError> {
        // Wait for the cleaner without holding any other lock.
        drop(partition.cleaning().lock());
        let mut slot = partition.slot().lock();
        let Some(_cleaning) = partition.cleaning().try_lock() else {
            return Ok(SwitchOutcome::NotYet);
        };
        let _manifest = partition.lock_tier_manifest();
        let _switching = job.switching.lock();
        // Send appends to the blocking pool until the switch is over.
        partition.unprepare();
        let mut appender = partition.lock();
        let locked_at = self.env.clock.monotonic();
        let must_stop = job.is_stopped() || partition.is_retired() || slot.removed;
        if must_stop
            || partition.directory().is_offline()
            || job.to.is_offline()
            || self.is_closing()
        {
            return Err(CopyError::Stopped.into());
        }
        let source = appender.log.copy_source();
        if copy.missing_bytes(&source) > locked_copy_bytes_max
            || source.log_start_offset() != checkpointed.log_start
            || partition.cleaning().cleaned_to() != checkpointed.cleaned_to
        {
            return Ok(SwitchOutcome::NotYet);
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
        job.record_progress(copy.end(), copy.bytes());
        drop(appender);
        let blocked_for = self.env.clock.monotonic().saturating_sub(locked_at);
        info!(partition = %job.name, blocked_us = blocked_for.as_micros(), "appends were blocked during the switch to the future log");
        committed?;
        write_checkpoints(&self.registry, &job.to);
        write_checkpoints(&self.registry, &from);
        Ok(SwitchOutcome::Yes)
    }

    /// Commits a move whose future log is complete and durable. Once the metadata is updated,
    /// recovery from any crash ends in the target directory.
    fn commit(
        &self,
        job: &Move,
        partition: &Arc<Partition>,
        appender: &mut Appender,
    ) -> Result<(), MoveError> {
        let from = Arc::clone(&partition.directory());
        let to = &job.to;
        let files = self.env.files.as_ref();
        self.assign(job)?;
        let future: Arc<Path> = job.future.as_path().into();
        // Point readers to the future log, so that the source can be removed.
        appender.log.relocate(&future, || Ok(())).map_err(MoveError::RenameSource)?;
        let deleted_path = from.path().join(deleted_name(&job.name, self.env.random.uuid()));
        let deleted_path: Arc<Path> = deleted_path.into();
        let source: Arc<Path> = from.path_of(&job.name).into();
        let mut deferred = Vec::new();
        let renamed =
            appender.log.retire_directory(&deleted_path, || files.rename(&source, &deleted_path));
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
            return Err(MoveError::RenameSource(error));
        }
        let final_path: Arc<Path> = to.path_of(&job.name).into();
        let renamed = appender.log.relocate(&final_path, || files.rename(&future, &final_path));
        if renamed.as_ref().is_err_and(is_resource_exhausted)
            && self.roll_back(job, &from, appender, Some(&deleted_path))
        {
            return Err(CopyError::NoRoom.into());
        }
        if let Err(error) = renamed.and_then(|()| sync_or_defer(to, &mut deferred)) {
            partition.change_directory(to);
            to.fail(&format!("renaming the future log of {} failed: {error}", job.name));
            return Err(MoveError::RenameTarget(error));
        }
        appender.log.finish_move();
        appender.log.defer_directory_syncs(deferred);
        partition.moved(appender, to);
        self.registry.placement().moved(&job.name, to);
        let delay_ms = partition.topic().policy().settings.file_delete_delay_ms;
        self.scheduler.schedule(delay_ms, Job::RemoveDirectory(deleted_path.to_path_buf()));
        Ok(())
    }

    /// Undoes a commit whose rename failed because the disk was full. `deleted_path` is the
    /// source's new name, if it was renamed. Nothing has been appended since, so the source and the
    /// future log are identical. Returns true on success.
    fn roll_back(
        &self,
        job: &Move,
        from: &LogDir,
        appender: &mut Appender,
        deleted_path: Option<&Path>,
    ) -> bool {
        let files = self.env.files.as_ref();
        let source: Arc<Path> = from.path_of(&job.name).into();
        let rename_back =
            || deleted_path.map_or(Ok(()), |deleted_path| files.rename(deleted_path, &source));
        appender.log.retire_directory(&source, rename_back).and_then(|()| from.sync_dir()).is_ok()
            && self.metadata.assign_directories(job.assignment_to(from)).is_ok()
            && appender.log.relocate(&source, || Ok(())).is_ok()
    }

    /// Assigns the partition to the target in the metadata. A failed write may or may not have
    /// reached the metadata log, so the future log is then deleted: the next startup must not
    /// promote it, because appends continue in the source.
    fn assign(&self, job: &Move) -> Result<(), MoveError> {
        let Err(error) = self.metadata.assign_directories(job.assignment_to(&job.to)) else {
            return Ok(());
        };
        let files = self.env.files.as_ref();
        let removed = FutureLog::remove(files, &job.future).and_then(|()| job.to.sync_dir());
        if let Err(error) = removed {
            job.to.fail(&format!("deleting the future log of {} failed: {error}", job.name));
        }
        Err(MoveError::Metadata(error.to_string()))
    }
}

/// Syncs a log directory, or defers that to the log's next sync if file descriptors or disk space
/// are short.
fn sync_or_defer(directory: &LogDir, deferred: &mut Vec<PathBuf>) -> io::Result<()> {
    match directory.sync_dir() {
        Err(error) if is_resource_exhausted(&error) => {
            deferred.push(directory.path().to_owned());
            Ok(())
        }
        result => result,
    }
}
