//! The cache of downloaded blocks. Each block is a file, so the page cache and `sendfile` serve it
//! as they serve a local segment, and an evicted block stays valid for those who have it open.
//!
//! A miss starts one download for all readers. A reader then waits for it, unless it runs in
//! [`without_waiting`]. The files are never synced, and are deleted at startup.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use highwater_env::{self as env, ByteBudget, BytePermit, File, FileSystem, OpenMode};
use highwater_observe::{LogInterval, StoreOperation, error, warn};
use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;

use super::objects::StoreError;
use super::store::Store;

pub const BLOCK_BYTES: u64 = 4 << 20;
/// Smaller entries count as this much, which bounds their number.
const ENTRY_BYTES_MIN: u64 = 64 << 10;
const CAPACITY_BYTES_MIN: u64 = 8 * BLOCK_BYTES;
const DOWNLOADS_MAX: u64 = 32;
/// Concurrent downloads may replace one part in this many of the cache. A read that needs several
/// blocks would otherwise lose the first before the last arrives.
const CAPACITY_PARTS: u64 = 4;

thread_local! {
    static MAY_WAIT: Cell<bool> = const { Cell::new(true) };
}

/// Runs `read` so that a cache miss is an error for which [`is_cache_miss`] is true. The caller
/// tries again once [`BlockCache::watch_downloads`] reports a change.
pub fn without_waiting<T>(read: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            MAY_WAIT.set(self.0);
        }
    }
    let _restore = Restore(MAY_WAIT.replace(false));
    read()
}

pub(super) fn may_wait() -> bool {
    MAY_WAIT.get()
}

#[derive(Debug, thiserror::Error)]
#[error("a block of a remote segment is being downloaded")]
struct CacheMiss;

pub fn is_cache_miss(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|source| source.is::<CacheMiss>())
}

/// A range of an object that is downloaded as a whole.
#[derive(Clone, Debug)]
pub(super) struct Block<'a> {
    pub(super) key: Key,
    pub(super) object: &'a str,
    pub(super) range: Range<u64>,
}

/// The id of an object and the number of a block in it.
pub(super) type Key = (u64, u64);

#[derive(Debug)]
pub struct BlockCache {
    store: Arc<Store>,
    files: Arc<dyn FileSystem>,
    directory: PathBuf,
    capacity_bytes: u64,
    downloads_max: usize,
    memory: Arc<ByteBudget>,
    state: Mutex<State>,
    /// Both announce the end of any download.
    finished: Condvar,
    changes: watch::Sender<()>,
    failure_log: LogInterval<10>,
}

#[derive(Debug, Default)]
struct State {
    entries: HashMap<Key, Entry>,
    /// The keys of finished entries by their last use.
    by_use: BTreeMap<u64, Key>,
    /// Orders uses, and numbers files.
    counter: u64,
    /// Includes the downloads in progress.
    bytes: u64,
    /// The bytes that were read ahead and have not been used yet.
    unread_bytes: u64,
    downloads: usize,
    /// Blocks to read ahead as downloads end. A reader that waits for a block requests no others.
    queued: VecDeque<QueuedBlock>,
    /// The buffers of ended downloads, which save later ones their page faults. They are kept while
    /// any download is in progress, and so never outnumber the concurrent downloads.
    spare_buffers: Vec<(BytesMut, BytePermit)>,
}

#[derive(Debug)]
struct QueuedBlock {
    key: Key,
    object: String,
    range: Range<u64>,
}

#[derive(Debug)]
struct Entry {
    file_number: u64,
    bytes: u64,
    is_unread: bool,
    /// The positions in the object that a reader has verified since this download.
    verified: Range<u64>,
    /// The result of the download, and the last use; `None` while it is in progress.
    outcome: Option<(Result<(), StoreError>, u64)>,
}

impl BlockCache {
    /// Downloads use up to half of `memory`.
    pub fn new(
        store: Arc<Store>,
        files: Arc<dyn FileSystem>,
        directory: PathBuf,
        capacity_bytes: u64,
        memory: &Arc<ByteBudget>,
    ) -> Arc<Self> {
        let capacity_bytes = capacity_bytes.max(CAPACITY_BYTES_MIN);
        let in_flight = (memory.limit_bytes() as u64 / 2).min(capacity_bytes / CAPACITY_PARTS);
        Arc::new(Self {
            store,
            files,
            directory,
            capacity_bytes,
            downloads_max: (in_flight / BLOCK_BYTES).clamp(1, DOWNLOADS_MAX) as usize,
            memory: Arc::clone(memory),
            state: Mutex::default(),
            finished: Condvar::new(),
            changes: watch::Sender::new(()),
            failure_log: LogInterval::new(),
        })
    }

    /// The receiver changes whenever a download ends.
    pub fn watch_downloads(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// The most bytes that one read can keep in the cache until all of them have arrived.
    pub(super) fn read_bytes_max(&self) -> u64 {
        self.capacity_bytes / 2
    }

    /// How many blocks a reader downloads ahead at a time.
    pub(super) fn read_ahead_blocks(&self) -> usize {
        (self.downloads_max - 1).min(8)
    }

    /// Deletes the cache's directory. Blocks.
    pub fn remove_files(&self) -> io::Result<()> {
        match self.files.remove_dir_all(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    pub(super) fn contains(&self, key: Key) -> bool {
        self.state.lock().entries.contains_key(&key)
    }

    /// Returns the verified range that touches a block; it is empty if there is none.
    pub(super) fn verified(&self, key: Key) -> Range<u64> {
        self.state.lock().entries.get(&key).map_or(0..0, |entry| entry.verified.clone())
    }

    /// Merges `range` in. Of two disjoint ranges the lower one is kept, since readers move upwards.
    pub(super) fn mark_verified(&self, key: Key, range: &Range<u64>) {
        let mut state = self.state.lock();
        let Some(Entry { verified, .. }) = state.entries.get_mut(&key) else { return };
        if verified.is_empty() || range.end < verified.start {
            *verified = range.clone();
        } else if range.start <= verified.end {
            *verified = verified.start.min(range.start)..verified.end.max(range.end);
        }
    }

    /// Drops the downloaded blocks of an object that has damaged content. Blocks.
    pub(super) fn discard(&self, object: u64, name: &str) {
        if self.failure_log.is_due(self.store.clock.monotonic().as_secs()) {
            error!(
                object = name,
                "a batch of a remote segment is corrupt; it is downloaded again for each read until the object is restored"
            );
        }
        let mut state = self.state.lock();
        let keys = Vec::from_iter(state.by_use.values().copied().filter(|key| key.0 == object));
        let file_numbers = Vec::from_iter(keys.into_iter().filter_map(|key| state.remove(key)));
        drop(state);
        self.remove_blocks(&file_numbers);
    }

    /// Opens the file of a block. Blocks.
    pub(super) fn open(self: &Arc<Self>, block: &Block<'_>) -> io::Result<Arc<dyn File>> {
        loop {
            let file_number = self.find(block)?;
            let is_whole = |file: &Arc<dyn File>| file.len().is_ok_and(|len| len == block.len());
            match self.files.open(&self.path(file_number), OpenMode::ReadOnly) {
                Ok(file) if is_whole(&file) => return Ok(file),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                // The block was just evicted, or somebody has changed the directory.
                Ok(_) | Err(_) => self.state.lock().forget_file(block.key, file_number),
            }
        }
    }

    /// Starts or queues the download of a block that will probably be read. Does not block.
    pub(super) fn prefetch(self: &Arc<Self>, block: &Block<'_>) {
        let mut state = self.state.lock();
        let key = block.key;
        let is_known =
            state.entries.contains_key(&key) || state.queued.iter().any(|queued| queued.key == key);
        if !is_known && state.queued.len() < 2 * self.downloads_max {
            let object = block.object.to_owned();
            state.queued.push_back(QueuedBlock { key, object, range: block.range.clone() });
            self.start_queued(&mut state);
        }
    }

    /// Leaves one download and half of the cache to the blocks that are certain to be read.
    fn start_queued(self: &Arc<Self>, state: &mut State) {
        while state.downloads + 1 < self.downloads_max
            && let Some(QueuedBlock { key, object, range }) = state.queued.pop_front()
        {
            let block = Block { key, object: &object, range };
            let has_room = state.unread_bytes + block.len() <= self.capacity_bytes / 2;
            if has_room && !state.entries.contains_key(&key) {
                self.start_download(state, &block, true);
            }
        }
    }

    /// Returns the number of the block's file.
    fn find(self: &Arc<Self>, block: &Block<'_>) -> io::Result<u64> {
        let mut state = self.state.lock();
        loop {
            match state.use_entry(block.key) {
                Some(Some(found)) => {
                    self.store.metrics.cache_hits.add(u64::from(found.is_ok()));
                    return Ok(found?);
                }
                None if state.downloads < self.downloads_max => {
                    self.store.metrics.cache_misses.increment();
                    self.start_download(&mut state, block, false);
                }
                Some(None) | None => {}
            }
            if !may_wait() {
                return Err(io::Error::other(CacheMiss));
            }
            self.finished.wait(&mut state);
        }
    }

    fn start_download(self: &Arc<Self>, state: &mut State, block: &Block<'_>, is_unread: bool) {
        let key = block.key;
        let len = block.len();
        let file_number = state.begin_download(key, len.max(ENTRY_BYTES_MIN), is_unread);
        let evicted = state.evict_to(self.capacity_bytes);
        let spare = state.spare_buffers.pop();
        let (buffer, mut memory) =
            spare.unwrap_or_else(|| (BytesMut::new(), self.memory.empty_permit()));
        memory.resize(buffer.capacity().max(len as usize));
        let request = self.store.objects.get_into(block.object, block.range.clone(), buffer);
        let request = self.store.measured(StoreOperation::Get, request);
        let this = Arc::clone(self);
        let object = block.object.to_owned();
        self.store.runtime.spawn(async move {
            let downloaded = request.await.and_then(|bytes| match bytes.len() as u64 == len {
                true => Ok(bytes),
                false => Err(StoreError::Unavailable(format!("{object} is too short"))),
            });
            env::spawn_blocking(move || {
                this.remove_blocks(&evicted);
                let stored = downloaded.and_then(|bytes| {
                    this.write_block(file_number, &bytes)?;
                    this.keep_buffer(bytes, memory);
                    Ok(())
                });
                this.finish_download(key, stored);
            });
        });
    }

    fn write_block(&self, file_number: u64, bytes: &Bytes) -> Result<(), StoreError> {
        self.store.metrics.downloaded_bytes.add(bytes.len() as u64);
        let write = || {
            self.files.create_dir_all(&self.directory)?;
            let file = self.files.open(&self.path(file_number), OpenMode::CreateOrTruncate)?;
            file.write_all_at(bytes, 0)
        };
        let written = write().or_else(|_| {
            // The disk may be full.
            let mut state = self.state.lock();
            let half = state.bytes / 2;
            let evicted = state.evict_to(half);
            drop(state);
            self.remove_blocks(&evicted);
            write()
        });
        written.map_err(|error| {
            self.remove_blocks(&[file_number]);
            let directory = self.directory.display();
            StoreError::Unavailable(format!("cannot write to the cache in {directory}: {error}"))
        })
    }

    /// Only a buffer for a whole block is kept, because a smaller one might have to grow.
    fn keep_buffer(&self, bytes: Bytes, memory: BytePermit) {
        if let Ok(mut buffer) = bytes.try_into_mut()
            && buffer.capacity() as u64 == BLOCK_BYTES
        {
            buffer.clear();
            self.state.lock().spare_buffers.push((buffer, memory));
        }
    }

    fn finish_download(self: &Arc<Self>, key: Key, result: Result<(), StoreError>) {
        if let Err(error) = &result
            && !matches!(error, StoreError::Closed)
            && self.failure_log.is_due(self.store.clock.monotonic().as_secs())
        {
            warn!(%error, "failed to download a block of a remote segment; its readers get KAFKA_STORAGE_ERROR and retry");
        }
        let mut state = self.state.lock();
        if result.is_err() {
            state.queued.clear();
        }
        state.end_download(key, result);
        self.start_queued(&mut state);
        self.store.metrics.cache_bytes.set(state.bytes.cast_signed());
        // Freed after the lock is released.
        let unused = (state.downloads == 0).then(|| std::mem::take(&mut state.spare_buffers));
        drop((state, unused));
        self.finished.notify_all();
        self.changes.send_replace(());
    }

    fn remove_blocks(&self, file_numbers: &[u64]) {
        for file_number in file_numbers {
            // The next startup deletes what is left.
            let _ = self.files.remove_file(&self.path(*file_number));
        }
    }

    fn path(&self, file_number: u64) -> PathBuf {
        self.directory.join(format!("{file_number}.block"))
    }
}

impl Block<'_> {
    fn len(&self) -> u64 {
        self.range.end - self.range.start
    }
}

impl State {
    /// Returns `None` for an unknown block, and `Some(None)` for one that is being downloaded. A
    /// failure is returned once, so that the next reader tries again.
    fn use_entry(&mut self, key: Key) -> Option<Option<Result<u64, StoreError>>> {
        let entry = self.entries.get_mut(&key)?;
        if std::mem::take(&mut entry.is_unread) {
            self.unread_bytes -= entry.bytes;
        }
        let Some((result, last_use)) = &mut entry.outcome else { return Some(None) };
        if let Err(error) = result.clone() {
            self.remove(key);
            return Some(Some(Err(error)));
        }
        self.counter += 1;
        self.by_use.remove(&std::mem::replace(last_use, self.counter));
        self.by_use.insert(self.counter, key);
        Some(Some(Ok(entry.file_number)))
    }

    fn begin_download(&mut self, key: Key, bytes: u64, is_unread: bool) -> u64 {
        self.counter += 1;
        self.downloads += 1;
        self.bytes += bytes;
        self.unread_bytes += if is_unread { bytes } else { 0 };
        let file_number = self.counter;
        let entry = Entry { file_number, bytes, is_unread, verified: 0..0, outcome: None };
        self.entries.insert(key, entry);
        file_number
    }

    fn end_download(&mut self, key: Key, result: Result<(), StoreError>) {
        self.downloads -= 1;
        self.counter += 1;
        let entry = self.entries.get_mut(&key).expect("only finished entries are removed");
        if result.is_err() && entry.is_unread {
            self.remove(key);
            return;
        }
        entry.outcome = Some((result, self.counter));
        self.by_use.insert(self.counter, key);
    }

    /// Removes the least recently used entries, and returns the numbers of their files.
    fn evict_to(&mut self, bytes: u64) -> Vec<u64> {
        let mut evicted = Vec::new();
        while self.bytes > bytes
            && let Some((_, &key)) = self.by_use.first_key_value()
        {
            evicted.extend(self.remove(key));
        }
        evicted
    }

    fn forget_file(&mut self, key: Key, file_number: u64) {
        if self.entries.get(&key).is_some_and(|entry| entry.file_number == file_number) {
            self.remove(key);
        }
    }

    fn remove(&mut self, key: Key) -> Option<u64> {
        let Entry { file_number, bytes, is_unread, outcome, .. } = self.entries.remove(&key)?;
        self.bytes -= bytes;
        self.unread_bytes -= if is_unread { bytes } else { 0 };
        if let Some((_, last_use)) = outcome {
            self.by_use.remove(&last_use);
        }
        Some(file_number)
    }
}
