//! The helpers of a sync thread: they fsync the files of one group in parallel, and start writing
//! journaled segments early.
//!
//! Concurrent fsyncs on one file system share journal commits: 500 dirty files took 1.6 s one at a
//! time, and 50 ms sixteen at a time. Worker threads are started when a group first needs them, and
//! sleep between groups.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

use highwater_env::{File, FileSystem, is_resource_exhausted, spawn_thread};
use highwater_log::{SyncWork, sync_new_log};
use highwater_observe::warn;
use parking_lot::{Condvar, Mutex};

/// The worker threads of one sync thread.
#[derive(Debug)]
pub(super) struct SyncPool {
    files: Arc<dyn FileSystem>,
    shared: Arc<Shared>,
    workers: usize,
    /// The maximum number of concurrent fsyncs, including the sync thread's own.
    parallel_max: usize,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<PoolState>,
    work: Condvar,
    done: Condvar,
}

#[derive(Debug, Default)]
struct PoolState {
    waiting: Vec<Target>,
    running: usize,
    failed: Vec<SyncFailed>,
    closing: bool,
}

#[derive(Debug)]
pub(super) struct SyncFailed {
    /// The index of the `SyncWork` that it belongs to.
    pub(super) work: usize,
    pub(super) error: io::Error,
    pub(super) is_directory: bool,
}

impl SyncFailed {
    /// True if a directory fsync failed for lack of file descriptors or disk space, so no pages
    /// were dropped.
    pub(super) fn is_retriable(&self) -> bool {
        self.is_directory && is_resource_exhausted(&self.error)
    }
}

#[derive(Debug)]
struct Target {
    work: usize,
    kind: TargetKind,
}

#[derive(Debug)]
enum TargetKind {
    File(Arc<dyn File>),
    Directory(PathBuf),
    NewLog(PathBuf),
}

impl SyncPool {
    /// Creates a pool without starting any thread.
    pub(super) fn new(files: Arc<dyn FileSystem>, parallel_max: usize) -> Self {
        Self { files, shared: Arc::default(), workers: 0, parallel_max }
    }

    /// Syncs everything in `works`, each with its directory if the log is new, and returns the
    /// failures. No fsync is still running on return.
    pub(super) fn sync_all<'a>(
        &mut self,
        works: impl Iterator<Item = (&'a SyncWork, Option<PathBuf>)>,
    ) -> Vec<SyncFailed> {
        let mut files = Vec::new();
        let mut directories = Vec::new();
        for (index, (work, new_log)) in works.enumerate() {
            let target = |kind| Target { work: index, kind };
            files.extend(work.files.iter().cloned().map(TargetKind::File).map(target));
            directories
                .extend(work.directories.iter().cloned().map(TargetKind::Directory).map(target));
            directories.extend(new_log.map(TargetKind::NewLog).map(target));
        }
        // Sync files before directories: a crash in between must not leave a directory entry for a
        // partly written file.
        let mut failed = self.sync_parallel(files);
        // Still sync the directories of the other works: one may fail alone, and the durable files
        // of the rest must be reachable.
        directories.retain(|target| failed.iter().all(|failed| failed.work != target.work));
        failed.extend(self.sync_parallel(directories));
        failed
    }

    fn sync_parallel(&mut self, targets: Vec<Target>) -> Vec<SyncFailed> {
        if let [] | [_] = targets.as_slice() {
            let failed = targets.iter().filter_map(|target| target.sync(self.files.as_ref()).err());
            return failed.collect();
        }
        let workers = targets.len().min(self.parallel_max) - 1;
        self.start_workers(workers);
        self.shared.state.lock().waiting = targets;
        (0..workers).for_each(|_| {
            self.shared.work.notify_one();
        });
        self.shared.run(self.files.as_ref(), WhenIdle::Return);
        self.shared.finish()
    }

    fn start_workers(&mut self, wanted: usize) {
        while self.workers < wanted {
            let shared = Arc::clone(&self.shared);
            let files = Arc::clone(&self.files);
            let started =
                spawn_thread("sync-helper", move || shared.run(files.as_ref(), WhenIdle::Sleep));
            if let Err(error) = started {
                warn!(%error, "failed to start a sync worker thread; continuing with fewer parallel syncs");
                return;
            }
            self.workers += 1;
        }
    }
}

impl Drop for SyncPool {
    fn drop(&mut self) {
        self.shared.state.lock().closing = true;
        self.shared.work.notify_all();
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WhenIdle {
    /// Used by the sync thread itself.
    Return,
    /// Used by worker threads.
    Sleep,
}

impl Shared {
    fn run(&self, files: &dyn FileSystem, when_idle: WhenIdle) {
        let mut state = self.state.lock();
        loop {
            if let Some(target) = state.waiting.pop() {
                state.running += 1;
                drop(state);
                let result = target.sync(files);
                state = self.state.lock();
                state.running -= 1;
                state.failed.extend(result.err());
                if state.running == 0 && state.waiting.is_empty() {
                    self.done.notify_one();
                }
            } else if when_idle == WhenIdle::Return || state.closing {
                return;
            } else {
                self.work.wait(&mut state);
            }
        }
    }

    /// Waits for the workers' remaining fsyncs.
    fn finish(&self) -> Vec<SyncFailed> {
        let mut state = self.state.lock();
        while state.running > 0 {
            self.done.wait(&mut state);
        }
        std::mem::take(&mut state.failed)
    }
}

impl Target {
    fn sync(&self, files: &dyn FileSystem) -> Result<(), SyncFailed> {
        let synced = match &self.kind {
            // Pages that could not be written stay in the page cache, marked clean. A later run
            // must not trust them.
            TargetKind::File(file) => file.sync().inspect_err(|_| _ = file.drop_cache()),
            TargetKind::Directory(path) => files.sync_dir(path),
            TargetKind::NewLog(path) => sync_new_log(files, path),
        };
        let is_directory = !matches!(self.kind, TargetKind::File(_));
        synced.map_err(|error| SyncFailed { work: self.work, error, is_directory })
    }
}

/// Further files are skipped, and left to their next sync.
const QUEUED_MAX: usize = 16;

/// Starts writing journaled segments to the disk early, without making them durable.
///
/// Otherwise a checkpoint or a roll would queue up to a whole journal file of data at once, and the
/// commits behind it would wait. Starting the writes takes CPU time, so a separate thread does it.
/// It starts with the first file, and ends when this is dropped.
#[derive(Debug, Default)]
pub(super) struct WriteBack(Option<SyncSender<Arc<dyn File>>>);

impl WriteBack {
    /// Best effort. Never blocks.
    pub(super) fn start(&mut self, file: Arc<dyn File>) {
        if self.0.is_none() {
            let (sender, files) = sync_channel::<Arc<dyn File>>(QUEUED_MAX);
            let run = move || files.iter().for_each(|file| file.begin_sync());
            self.0 = spawn_thread("write-back", run).ok().map(|_| sender);
        }
        if let Some(sender) = &self.0 {
            let _ = sender.try_send(file);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use highwater_env::{Disk, OpenMode};
    use highwater_types::Offset;

    use super::*;

    fn work(file: &Path, directory: &Path) -> SyncWork {
        let file = Disk.open(file, OpenMode::ReadOnly).expect("the file exists");
        let directories = vec![directory.to_owned()];
        SyncWork { files: vec![file], directories, end: Offset::ZERO, sealed_to: Offset::ZERO }
    }

    /// A device file cannot be fsynced, and the error from a missing directory shows that its fsync
    /// was attempted.
    #[test]
    fn directories_are_synced_only_for_works_whose_files_were_synced() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("file");
        let missing = directory.path().join("missing");
        Disk.open(&file, OpenMode::CreateNew).expect("a file");
        let unsyncable = Path::new("/dev/null");
        let works = [unsyncable, &file, unsyncable, &file].map(|file| work(file, &missing));
        for parallel_max in [1, 16] {
            let mut pool = SyncPool::new(Arc::new(Disk), parallel_max);
            let mut failed = pool.sync_all(works.iter().map(|work| (work, None)));
            failed.sort_by_key(|failed| failed.work);
            let kinds = failed.iter().map(|failed| (failed.work, failed.error.kind()));
            let file = io::ErrorKind::InvalidInput;
            let name = io::ErrorKind::NotFound;
            assert_eq!(kinds.collect::<Vec<_>>(), [(0, file), (1, name), (2, file), (3, name)]);
        }
    }
}
