//! The runtime state of one log directory (an entry of `log.dirs`).
//!
//! A failed write or sync takes the directory offline until the broker restarts: it accepts no
//! appends, reads fail with KAFKA_STORAGE_ERROR, and it gets no clean shutdown marker.
//!
//! - `checkpoints`: the offset checkpoints, and their entries for deleted topics.
//! - `log_starts`: verifies the log start offset checkpoint, and records that it covers every
//!   segment that was unlinked.
//! - `failures`: counts offline directories and shuts the broker down if necessary.
//! - `space`: keeps a floor of free space, and reports a full disk.
//! - `stalls`: detects a stalling disk.
//! - `open_logs`: limits the file descriptors that logs hold.

mod checkpoints;
mod failures;
mod log_starts;
pub mod open_logs;
mod space;
pub mod stalls;

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_env::Env;
use highwater_log::LogStartCheckpoint;
use highwater_observe::{Health, Metrics, error, info};
use highwater_storage::journal::held::{self, HeldLogs};
use highwater_storage::journal::{CheckpointScope, Journal, JournalSettings};
use highwater_storage::manifest::Manifest;
use highwater_storage::{
    Checkpoint, CleanShutdown, LastShutdown, LogDirectory, OffsetCheckpoint, OpenDirectoryError,
    boot_mark, space_reserve,
};
use highwater_types::{DirectoryId, PartitionIndex, TopicId, TopicPartition};
use parking_lot::Mutex;

pub use self::checkpoints::CHECKPOINTS;
pub(crate) use self::checkpoints::FutureLogOffsets;
use self::checkpoints::{StaleEntries, read_checkpoint};
pub use self::failures::{DirectoryFailures, FailedDirectory};
pub use self::log_starts::LogStartCorrection;
use self::log_starts::{StartMark, StoredLogStarts};
use self::open_logs::OpenLogs;
use self::space::{DiskFullState, SpaceState};
pub use self::space::{SpaceLevel, SpaceReport};

/// How long appends stay on the blocking pool after a stall.
const STALL_DURATION: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct LogDir {
    env: Env,
    path: PathBuf,
    id: DirectoryId,
    last_shutdown: LastShutdown,
    /// The previous run ended without a reboot or a failed sync.
    cache_survived: bool,
    /// The checkpoints as read at startup. Entries of logs that are never opened are written back
    /// unchanged.
    recovery_points: OffsetCheckpoint,
    log_start_offsets: OffsetCheckpoint,
    log_start_checkpoint: LogStartCheckpoint,
    log_start_corrections: Vec<LogStartCorrection>,
    start_mark: Mutex<StartMark>,
    high_watermarks: OffsetCheckpoint,
    cleaner_offsets: OffsetCheckpoint,
    pub(crate) stale: StaleEntries,
    manifest: Manifest,
    /// The logs that were created without a sync; `None` where no later run could trust the list.
    pub(crate) new_logs: Option<Manifest>,
    journal: Journal,
    held_logs: HeldLogs,
    /// The checkpoint entries of future logs that are about to become current in this directory.
    future_logs: Mutex<BTreeMap<TopicPartition, FutureLogOffsets>>,
    /// Held while a checkpoint's values are collected and written, so that older values never
    /// overwrite newer ones.
    checkpointing: Mutex<()>,
    /// Taken by `close`, which consumes it.
    files: Mutex<Option<LogDirectory>>,
    listener: Arc<dyn DirectoryListener>,
    offline: OnceLock<String>,
    failures: Arc<DirectoryFailures>,
    /// A checkpointed offset has changed since the last checkpoint.
    changed: AtomicBool,
    /// The journal may have records that have been deleted from their logs.
    needs_erasure: AtomicBool,
    /// Some logs may hold files or a tail cache, and an idle check is scheduled.
    active: AtomicBool,
    /// The monotonic time, in milliseconds, until which appends avoid the async threads.
    stalled_until_ms: AtomicU64,
    disk_full: DiskFullState,
    space: SpaceState,
    /// The deletions of topics whose renames have begun and are not known to be durable.
    unsynced_deletions: AtomicUsize,
}

highwater_env::thread_safe! { LogDir {
    env, path, id, last_shutdown, cache_survived, recovery_points, log_start_offsets,
    log_start_checkpoint, log_start_corrections, high_watermarks, cleaner_offsets, stale, manifest, journal, held_logs,
    future_logs, checkpointing, files, listener, offline, failures, changed, active, needs_erasure,
    stalled_until_ms, disk_full, start_mark, unsynced_deletions, new_logs, space,
}}

impl LogDir {
    /// Reads the partition manifest and the checkpoints. Blocks.
    pub fn start(
        env: &Env,
        directory: LogDirectory,
        journal: &JournalSettings,
        floor_bytes: u64,
        listener: Arc<dyn DirectoryListener>,
        failures: Arc<DirectoryFailures>,
    ) -> Result<Arc<Self>, OpenDirectoryError> {
        let path = directory.path().to_owned();
        let manifest = Manifest::recover(&env.files, &path)
            .map_err(|source| OpenDirectoryError::Io { path: Manifest::path_in(&path), source })?;
        let new_logs = highwater_storage::new_logs::start(&env.files, &path)
            .map_err(|source| OpenDirectoryError::Io { path: path.clone(), source })?;
        let held_logs = held::logs(env.files.as_ref(), &path)
            .map_err(|source| OpenDirectoryError::Io { path: path.clone(), source })?;
        let was_marked = log_starts::take_start_mark(env.files.as_ref(), &directory, &failures);
        let read = |kind| read_checkpoint(&directory, kind);
        let recovery_points = read(Checkpoint::RecoveryPoint)?;
        let high_watermarks = read(Checkpoint::HighWatermark)?;
        let cleaner_offsets = read(Checkpoint::Cleaner)?;
        let log_starts =
            StoredLogStarts::read(env.files.as_ref(), &directory, &manifest, &failures)?;
        let others = [&recovery_points, &high_watermarks, &cleaner_offsets];
        let some_are_lost = log_starts.is_lost || others.iter().any(|found| found.is_none());
        let directory = Arc::new(Self {
            env: env.clone(),
            id: directory.directory_id(),
            last_shutdown: directory.last_shutdown(),
            cache_survived: boot_mark::is_current(env.files.as_ref(), &path),
            recovery_points: recovery_points.unwrap_or_default(),
            log_start_checkpoint: match log_starts.is_lost {
                true => LogStartCheckpoint::Lost,
                false => LogStartCheckpoint::Read,
            },
            start_mark: Mutex::new(StartMark::new(was_marked, log_starts.offsets.clone())),
            log_start_offsets: log_starts.offsets,
            log_start_corrections: log_starts.corrections,
            high_watermarks: high_watermarks.unwrap_or_default(),
            cleaner_offsets: cleaner_offsets.unwrap_or_default(),
            stale: StaleEntries::default(),
            manifest,
            new_logs,
            journal: Journal::new(env, &path, journal),
            held_logs,
            future_logs: Mutex::default(),
            checkpointing: Mutex::new(()),
            files: Mutex::new(Some(directory)),
            path,
            listener,
            offline: OnceLock::new(),
            failures,
            changed: AtomicBool::new(false),
            needs_erasure: AtomicBool::new(false),
            active: AtomicBool::new(false),
            stalled_until_ms: AtomicU64::new(0),
            disk_full: DiskFullState::default(),
            space: SpaceState::new(floor_bytes),
            unsynced_deletions: AtomicUsize::new(0),
        });
        if !directory.needs_recovery() {
            directory.mark_recovered();
        }
        let has_rewrite_failed = log_starts.needs_rewrite
            && directory
                .write_checkpoint(Checkpoint::LogStart, &directory.log_start_offsets)
                .is_err();
        if has_rewrite_failed || some_are_lost {
            // Rewrite lost checkpoints even if no offset changes.
            directory.mark_changed();
        }
        Ok(directory)
    }

    /// Sets disk space aside for producer snapshots, if there is any. Blocks.
    pub fn refill_reserve(&self) {
        if !self.is_offline() {
            // Each retention pass tries again, and reports a snapshot that does not fit.
            let _ = space_reserve::refill(self.env.files.as_ref(), &self.path);
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the directory that a partition has, or would have, in this log directory.
    pub(crate) fn path_of(&self, name: &TopicPartition) -> PathBuf {
        self.path.join(name.to_string())
    }

    pub fn id(&self) -> DirectoryId {
        self.id
    }

    pub fn env(&self) -> &Env {
        &self.env
    }

    pub fn metrics(&self) -> &Metrics {
        &self.failures.metrics
    }

    /// Returns true once a write or sync has failed.
    pub fn is_offline(&self) -> bool {
        self.offline.get().is_some()
    }

    /// Returns true if the previous shutdown was unclean, so that logs are recovered when they are
    /// opened.
    pub fn needs_recovery(&self) -> bool {
        self.last_shutdown == LastShutdown::Unclean
    }

    /// False if the previous run was shut down, or has left its writes in the page cache.
    pub fn may_have_lost_writes(&self) -> bool {
        self.needs_recovery() && !self.cache_survived
    }

    /// Records that all logs have been recovered, so none contains a hole left by a power loss.
    pub fn mark_recovered(&self) {
        boot_mark::set(self.env.files.as_ref(), &self.path);
        // The directory may have failed concurrently.
        if self.is_offline() {
            boot_mark::clear(self.env.files.as_ref(), &self.path);
        }
    }

    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    pub fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Returns true if startup could not replay the journaled batches of this log.
    pub fn has_held_batches(&self, topic: TopicId, index: PartitionIndex) -> bool {
        self.held_logs.contains(&(topic, index))
    }

    pub fn held_logs(&self) -> &HeldLogs {
        &self.held_logs
    }

    /// Returns the list of logs with open files, which all log directories share.
    pub fn open_logs(&self) -> &OpenLogs {
        &self.failures.open_logs
    }

    pub fn health(&self) -> &Arc<Health> {
        &self.failures.health
    }

    /// Takes the directory offline until the broker restarts.
    pub fn fail(&self, reason: &str) {
        if self.offline.set(reason.to_owned()).is_ok() {
            error!(directory = %self.path.display(), reason, "taking the log directory offline after an I/O error");
            boot_mark::clear(self.env.files.as_ref(), &self.path);
            self.failures.directory_failed(self, reason);
        }
    }

    /// Takes the cache of a fenced broker offline. No disk has failed, so nothing is reported.
    pub fn abandon(&self) {
        self.offline.get_or_init(|| "this broker has left the cluster".to_owned());
    }

    /// Reports an append that was rejected because the disk is full or the process is out of file
    /// descriptors.
    pub fn append_rejected(&self, partition: &dyn Display, error: &io::Error) {
        self.failures.metrics.no_room.increment();
        if let Some(refused) = self.disk_full.rejected(self.env.clock.monotonic()) {
            error!(directory = %self.path.display(), %partition, %error, rejected_appends = refused, "disk full or out of file descriptors; rejecting appends with KAFKA_STORAGE_ERROR");
        }
    }

    /// Reports a successful append. Below the floor it is a coordinator's, and shows no recovery.
    pub fn appended(&self) {
        if !self.is_below_floor() && self.disk_full.appended() {
            info!(directory = %self.path.display(), "disk space and file descriptors are available again; accepting appends");
        }
    }

    /// Records a stalled append. For a short time, appends run on the blocking pool so that they do
    /// not delay other connections.
    pub fn record_stall(&self, now: Duration) {
        self.stalled_until_ms
            .fetch_max(millis(now.saturating_add(STALL_DURATION)), Ordering::Relaxed);
    }

    /// Returns true shortly after a stalled append.
    pub fn is_stalled(&self, now: Duration) -> bool {
        millis(now) < self.stalled_until_ms.load(Ordering::Relaxed)
    }

    /// Records that a checkpointed offset has changed, which schedules a checkpoint.
    pub fn mark_changed(self: &Arc<Self>) {
        // Load first: millions of appends reach this between two checkpoints, and must not write to
        // the shared cache line.
        if !self.changed.load(Ordering::Relaxed) && !self.changed.swap(true, Ordering::AcqRel) {
            self.listener.on_event(self, DirectoryEvent::OffsetsChanged);
        }
    }

    /// Makes the next checkpoint erase the journal, because records have been deleted.
    pub(crate) fn request_erasure(self: &Arc<Self>) {
        self.needs_erasure.store(true, Ordering::Release);
        self.mark_changed();
    }

    /// Returns the scope of a periodic checkpoint of the journal, and clears a request for erasure.
    pub(crate) fn take_checkpoint_scope(&self) -> CheckpointScope {
        match self.needs_erasure.swap(false, Ordering::AcqRel) {
            true => CheckpointScope::Erasure,
            false => CheckpointScope::Everything,
        }
    }

    /// Records that a log was written or read, which schedules an idle check.
    pub fn mark_active(self: &Arc<Self>) {
        // Load first, as in `mark_changed`.
        if !self.active.load(Ordering::Relaxed) && !self.active.swap(true, Ordering::AcqRel) {
            self.listener.on_event(self, DirectoryEvent::Active);
        }
    }

    pub fn begin_idle_check(&self) {
        self.active.store(false, Ordering::Release);
    }

    /// Clears the changed flag before checkpoint values are collected, and returns its previous
    /// value.
    pub fn take_changed(&self) -> bool {
        self.changed.swap(false, Ordering::AcqRel)
    }

    /// Fsyncs the directory, making creations, renames and removals in it durable. Blocks.
    pub fn sync_dir(&self) -> io::Result<()> {
        self.open_logs().retry(|| self.env.files.sync_dir(&self.path))
    }

    /// Runs `rename`, which moves deleted partitions out of the way, and makes that durable.
    /// Blocks.
    pub(crate) fn vacate(&self, rename: impl FnOnce()) -> io::Result<()> {
        self.unsynced_deletions.fetch_add(1, Ordering::SeqCst);
        rename();
        self.sync_dir()?;
        self.unsynced_deletions.fetch_sub(1, Ordering::SeqCst);
        Ok(())
    }

    /// True if no crash can bring back an earlier directory with this name.
    pub(crate) fn is_vacant(&self, name: &TopicPartition) -> bool {
        self.manifest.topic_of(name).is_none()
            && matches!(self.env.files.stat(&self.path_of(name)), Ok(None))
            && self.unsynced_deletions.load(Ordering::SeqCst) == 0
    }

    /// Releases the directory. If a clean shutdown marker is given and the directory is online,
    /// deletes the journal and writes the marker. The logs must have been closed. Blocks.
    pub fn close(&self, mark: Option<CleanShutdown>) -> io::Result<()> {
        self.freeze_start_mark();
        let Some(directory) = self.files.lock().take() else { return Ok(()) };
        let Some(mark) = mark else { return Ok(()) };
        if self.is_offline() {
            return Ok(());
        }
        self.journal.close()?;
        if self.new_logs.is_some() {
            highwater_storage::new_logs::remove(self.env.files.as_ref(), &self.path)?;
        }
        self.remove_start_mark();
        directory.close_cleanly(mark)
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A change that requires background work, reported so that a log directory does not depend on the
/// scheduler. Each event is emitted once and not again until that work has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryEvent {
    OffsetsChanged,
    /// The checkpoint files contain entries of deleted topics.
    HasStaleEntries,
    /// A log was written or read, so it holds resources that can be released once it is idle.
    Active,
    /// The free space has come near the floor.
    SpaceIsShort,
}

pub trait DirectoryListener: Debug + Send + Sync {
    /// May be called on an async thread with a partition's lock held, so it must not block.
    fn on_event(&self, directory: &Arc<LogDir>, event: DirectoryEvent);
}
