//! One log directory as the broker runs it: its sync thread, its state, what its checkpoints said at the start.
//!
//! A failed write or sync takes the directory offline for the life of the process: nothing is appended to it any more, reads
//! answer KAFKA_STORAGE_ERROR, and it never gets the mark of a clean stop. If no directory is left the broker stops.

mod checkpoints;
mod disk_full;
mod events;
mod failures;
pub(super) mod open_logs;
mod stale_entries;
pub(super) mod stalls;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use self::checkpoints::read_checkpoint;
pub(super) use self::checkpoints::{CHECKPOINTS, Incoming};
use self::disk_full::Room;
pub(super) use self::events::{DirectoryEvent, DirectoryListener};
pub(super) use self::failures::DirectoryFailures;
pub use self::failures::FailedDirectory;
use self::open_logs::OpenLogs;
use self::stale_entries::StaleEntries;
use crate::env::Env;
use crate::log::LogStartCheckpoint;
use crate::observe::{Health, Metrics};
use crate::storage::manifest::Manifest;
use crate::storage::{
    Checkpoint, CleanShutdown, LastStop, LogDirectory, OffsetCheckpoint, OpenDirectoryError,
    boot_mark,
};
use crate::types::{DirectoryId, TopicPartition};

/// How long a slow append is remembered.
const STALL_MEMORY: Duration = Duration::from_millis(100);

/// One log directory in use.
#[derive(Debug)]
pub struct DataDirectory {
    env: Env,
    path: PathBuf,
    id: DirectoryId,
    last_stop: LastStop,
    /// The previous run ended without a reboot or a failed sync.
    cache_survived: bool,
    /// As found at the start; what was not opened in this life is written back unchanged.
    recovery_points: OffsetCheckpoint,
    log_starts: OffsetCheckpoint,
    log_start_checkpoint: LogStartCheckpoint,
    high_watermarks: OffsetCheckpoint,
    cleaned: OffsetCheckpoint,
    stale: StaleEntries,
    manifest: Manifest,
    /// Copies that are about to become logs here: what the checkpoints say of them.
    incoming: Mutex<BTreeMap<TopicPartition, Incoming>>,
    /// Held from collecting the values of a checkpoint until they are written, so that older ones never come last.
    checkpointing: Mutex<()>,
    /// Taken out by the clean stop, which consumes it.
    files: Mutex<Option<LogDirectory>>,
    listener: Arc<dyn DirectoryListener>,
    offline: OnceLock<String>,
    failures: Arc<DirectoryFailures>,
    /// Something that a checkpoint holds has moved since the last one.
    changed: AtomicBool,
    /// Some of its logs were written to and have not been put to rest since; a look at them is planned.
    awake: AtomicBool,
    /// Monotonic milliseconds until which appends keep off the async threads.
    stalled_until_ms: AtomicU64,
    room: Room,
}

impl DataDirectory {
    /// Reads the checkpoints and starts the sync threads. Blocks.
    pub(super) fn start(
        env: &Env,
        directory: LogDirectory,
        listener: Arc<dyn DirectoryListener>,
        failures: Arc<DirectoryFailures>,
    ) -> Result<Arc<Self>, OpenDirectoryError> {
        let path = directory.path().to_owned();
        let manifest = Manifest::recover(&env.files, &path)
            .map_err(|source| OpenDirectoryError::Io { path: Manifest::path_in(&path), source })?;
        let read = |kind| read_checkpoint(&directory, kind);
        let [recovery_points, log_starts, high_watermarks, cleaned] = [
            read(Checkpoint::RecoveryPoint)?,
            read(Checkpoint::LogStart)?,
            read(Checkpoint::HighWatermark)?,
            read(Checkpoint::Cleaner)?,
        ];
        let all = [&recovery_points, &log_starts, &high_watermarks, &cleaned];
        let some_are_lost = all.iter().any(|checkpoint| checkpoint.is_none());
        let directory = Arc::new(Self {
            env: env.clone(),
            id: directory.directory_id(),
            last_stop: directory.last_stop(),
            cache_survived: boot_mark::is_current(env.files.as_ref(), &path),
            recovery_points: recovery_points.unwrap_or_default(),
            log_start_checkpoint: match log_starts {
                Some(_) => LogStartCheckpoint::Read,
                None => LogStartCheckpoint::Lost,
            },
            log_starts: log_starts.unwrap_or_default(),
            high_watermarks: high_watermarks.unwrap_or_default(),
            cleaned: cleaned.unwrap_or_default(),
            stale: StaleEntries::default(),
            manifest,
            incoming: Mutex::default(),
            checkpointing: Mutex::new(()),
            files: Mutex::new(Some(directory)),
            path,
            listener,
            offline: OnceLock::new(),
            failures,
            changed: AtomicBool::new(false),
            awake: AtomicBool::new(false),
            stalled_until_ms: AtomicU64::new(0),
            room: Room::default(),
        });
        if !directory.needs_recovery() {
            directory.mark_recovered();
        }
        if some_are_lost {
            // They are written also where nothing happens.
            directory.mark_changed();
        }
        Ok(directory)
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// `directory.id`.
    pub fn id(&self) -> DirectoryId {
        self.id
    }

    /// Clock, randomness, files.
    pub fn env(&self) -> &Env {
        &self.env
    }

    /// What the broker counts.
    pub fn metrics(&self) -> &Metrics {
        &self.failures.metrics
    }

    /// True once a write or sync failed.
    pub fn is_offline(&self) -> bool {
        self.offline.get().is_some()
    }

    /// True if the last owner did not stop cleanly, so that logs are recovered when they are opened.
    pub fn needs_recovery(&self) -> bool {
        self.last_stop == LastStop::Unclean
    }

    /// No log awaits recovery, so none has a hole that a power cut has left.
    pub(in crate::broker) fn mark_recovered(&self) {
        boot_mark::set(self.env.files.as_ref(), &self.path);
        // It may have failed meanwhile.
        if self.is_offline() {
            boot_mark::clear(self.env.files.as_ref(), &self.path);
        }
    }

    pub(in crate::broker) fn stale_entries(&self) -> &StaleEntries {
        &self.stale
    }

    pub(in crate::broker) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The logs that hold descriptors, in this and all other log directories.
    pub(in crate::broker) fn open_logs(&self) -> &OpenLogs {
        &self.failures.open_logs
    }

    pub(crate) fn health(&self) -> &Arc<Health> {
        &self.failures.health
    }

    /// Takes it offline for good.
    pub fn fail(&self, reason: &str) {
        if self.offline.set(reason.to_owned()).is_ok() {
            tracing::error!(directory = %self.path.display(), reason, "log directory goes offline");
            boot_mark::clear(self.env.files.as_ref(), &self.path);
            self.failures.one_failed(self, reason);
        }
    }

    /// An append was refused because the disk is full or no further file may be opened.
    pub fn append_refused(&self, partition: &dyn Display, error: &io::Error) {
        self.failures.metrics.no_room.increment();
        if let Some(refused) = self.room.refused(self.env.clock.monotonic()) {
            tracing::error!(directory = %self.path.display(), %partition, %error, refused, "no room: producers are told to try again");
        }
    }

    /// An append was taken.
    pub fn appended(&self) {
        if self.room.appended() {
            tracing::info!(directory = %self.path.display(), "there is room again: producers are served");
        }
    }

    /// An append took long: for a while the next ones go by way of the blocking pool, so that they hold nobody else up.
    pub fn note_stall(&self, now: Duration) {
        self.stalled_until_ms
            .fetch_max(millis(now.saturating_add(STALL_MEMORY)), Ordering::Relaxed);
    }

    /// True shortly after an append took long.
    pub fn is_stalled(&self, now: Duration) -> bool {
        millis(now) < self.stalled_until_ms.load(Ordering::Relaxed)
    }

    /// Something that a checkpoint holds has moved: plans the next one.
    pub fn mark_changed(self: &Arc<Self>) {
        // The load first: appends come here millions of times between two checkpoints and must not write the line.
        if !self.changed.load(Ordering::Relaxed) && !self.changed.swap(true, Ordering::AcqRel) {
            self.listener.on_event(self, DirectoryEvent::OffsetsChanged);
        }
    }

    /// One of its logs was written to: plans a look at which of them are idle.
    pub fn mark_awake(self: &Arc<Self>) {
        // The load first, as in `mark_changed`.
        if !self.awake.load(Ordering::Relaxed) && !self.awake.swap(true, Ordering::AcqRel) {
            self.listener.on_event(self, DirectoryEvent::Active);
        }
    }

    /// Clears that mark before the look.
    pub fn begin_rest(&self) {
        self.awake.store(false, Ordering::Release);
    }

    /// Clears the mark before the values are collected; true if it was set.
    pub fn take_changed(&self) -> bool {
        self.changed.swap(false, Ordering::AcqRel)
    }

    /// Makes creations, renames and removals in it durable. Blocks.
    pub fn sync_names(&self) -> io::Result<()> {
        self.open_logs().retry(|| self.env.files.sync_dir(&self.path))
    }

    /// Ends the sync thread and, if `mark` is given and nothing failed, marks the clean stop. Blocks.
    pub fn close(&self, mark: Option<CleanShutdown>) -> io::Result<()> {
        let Some(directory) = self.files.lock().take() else { return Ok(()) };
        mark.filter(|_| !self.is_offline()).map_or(Ok(()), |mark| directory.close_cleanly(mark))
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
