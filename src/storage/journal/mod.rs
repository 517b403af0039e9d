//! The write-ahead journal of a log directory: one fsync makes small appends to any number of logs
//! durable (`docs/internals/decisions/25-write-ahead-journal.md`).
//!
//! A batch is written to its segment as usual, and a copy is *staged* here. A *commit* writes all
//! staged batches as one block and syncs it. Two files take turns: when the active one is long
//! enough it is *sealed*, and a *checkpoint* syncs the segments and then *retires* it,
//! so that it can be overwritten. After a crash, `log::StoredJournal` restores what the segments
//! have lost.
//!
//! A retired file keeps its bytes. After records have been deleted, a checkpoint also *erases* both
//! files.
//!
//! The journal never makes an append wait. If it cannot take a batch, the caller syncs the segment.
//!
//! # Locking
//! `staging` is taken under a partition's lock, for one copy. `writer` is held during a commit's
//! I/O, and `checkpointing` during a whole checkpoint. The order is `checkpointing`, `writer`,
//! `staging`, `stats`.

mod block;
mod file;
mod format;
pub mod guard;
pub mod held;
mod listing;
mod reader;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{ByteBudget, Env, is_path_error, is_resource_exhausted};
use highwater_observe::warn;
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::block::Block;
pub use self::file::JournalStats;
use self::file::{FileLimits, JournalFile, Rotation};
pub use self::format::BatchLocation;
use self::format::{BLOCK_BYTES_MAX, Generation};
pub use self::held::DeferredJournal;
pub use self::listing::{ExistenceMark, JournalFiles};
pub use self::reader::{JournalDamage, JournalReader, JournaledBatch};

const FILE_NAMES: [&str; 2] = ["highwater-journal.0", "highwater-journal.1"];

/// Smaller sizes are rounded up to this.
const TOTAL_BYTES_MIN: u64 = 128 << 10;

/// The journal takes at most this fraction of its volume, which retention could not free.
const VOLUME_FRACTION: u64 = 20;

#[derive(Clone, Debug)]
pub struct JournalSettings {
    /// The limit for both files together. With 0, nothing is journaled.
    pub total_bytes: u64,
    /// Larger batches are not journaled.
    pub batch_bytes_max: usize,
    pub broker_epoch: i64,
    pub budget: Arc<ByteBudget>,
}

/// The journal of one log directory. Its files are created by the first commit.
#[derive(Debug)]
pub struct Journal {
    env: Env,
    directory: PathBuf,
    batch_bytes_max: usize,
    limits: FileLimits,
    staging: Mutex<Staging>,
    writer: Mutex<Writer>,
    checkpointing: Mutex<()>,
    file_sealed: Notify,
    stats: Mutex<JournalStats>,
}

#[derive(Debug)]
struct Staging {
    block: Block,
    rotation: Rotation,
    /// False while both files are full, or the journal is suspended.
    is_open: bool,
}

#[derive(Debug)]
struct Writer {
    /// The block being written, which is empty between commits.
    block: Block,
    generation: Generation,
    /// The files by generation number modulo 2, without the sealed one.
    files: [Option<JournalFile>; 2],
    position: u64,
    /// The previous generation, until it is retired.
    sealed: Option<Sealed>,
    /// A block was lost. Commits fail until a checkpoint has synced the logs that it belonged to.
    is_suspended: bool,
}

#[derive(Clone, Debug)]
struct Sealed {
    /// `None` if it could not be created.
    file: Option<JournalFile>,
    ends_suspension: bool,
}

/// Why staged batches are not durable.
#[derive(Debug)]
pub enum CommitError {
    /// The journal is unusable for now, for example on a full disk. Sync the segments instead.
    Suspended,
    /// The disk has failed.
    Io(io::Error),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckpointScope {
    /// Only a file that is sealed.
    FullFiles,
    /// Every batch that has been staged so far.
    Everything,
    /// As `Everything`, and overwrites what the files still have of earlier batches.
    Erasure,
}

impl Journal {
    /// The directory must hold no journal files with entries. Blocks.
    pub fn new(env: &Env, directory: &Path, settings: &JournalSettings) -> Self {
        let volume_bytes = env.files.space(directory).map_or(0, |space| space.total_bytes);
        // Some file systems report no size.
        let share = if volume_bytes == 0 { u64::MAX } else { volume_bytes / VOLUME_FRACTION };
        let file_bytes = settings.total_bytes.min(share).max(TOTAL_BYTES_MIN) / 2;
        let block_bytes = (file_bytes / 4).min(BLOCK_BYTES_MAX as u64);
        let block = || Block::new(&settings.budget, block_bytes as usize);
        let limits = FileLimits { full_at: file_bytes - 2 * block_bytes, len_max: file_bytes };
        let rotation = Rotation::new(limits.full_at);
        Self {
            env: env.clone(),
            directory: directory.to_owned(),
            batch_bytes_max: if settings.total_bytes == 0 { 0 } else { settings.batch_bytes_max },
            limits,
            staging: Mutex::new(Staging { block: block(), rotation, is_open: true }),
            writer: Mutex::new(Writer {
                block: block(),
                generation: Generation { broker_epoch: settings.broker_epoch, number: 0, salt: 0 },
                files: [None, None],
                position: 0,
                sealed: None,
                is_suspended: false,
            }),
            checkpointing: Mutex::new(()),
            file_sealed: Notify::new(),
            stats: Mutex::default(),
        }
    }

    /// False if the settings leave every batch to its segment.
    pub fn is_enabled(&self) -> bool {
        self.batch_bytes_max > 0
    }

    /// True if a batch of this size is small enough to be journaled.
    pub fn accepts(&self, batch_bytes: usize) -> bool {
        batch_bytes <= self.batch_bytes_max
    }

    /// Copies a batch, given in two parts, for the next commit. Returns false if there is no space
    /// for it. Does not block.
    pub fn stage(&self, location: &BatchLocation<'_>, batch: [&[u8]; 2]) -> bool {
        let mut staging = self.staging.lock();
        staging.rotation.add(location);
        staging.is_open && staging.block.push(location, batch)
    }

    /// Makes all staged batches durable, and returns the bytes written. Blocks.
    pub fn commit(&self) -> Result<u64, CommitError> {
        let mut writer = self.writer.lock();
        let written = self.write_staged(&mut writer)?;
        self.rotate_if_due(&mut writer);
        Ok(written)
    }

    /// Completes once a sealed file awaits its checkpoint. Cancel safe.
    pub async fn checkpoint_needed(&self) {
        self.file_sealed.notified().await;
    }

    /// Retires journaled batches. `sync_logs` must sync the segment of every batch that was staged
    /// before it is called. After an error the batches stay in the journal. Blocks.
    pub fn checkpoint(
        &self,
        scope: CheckpointScope,
        mut sync_logs: impl FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        let _checkpointing = self.checkpointing.lock();
        let active = self.writer.lock().generation.number;
        self.retire_sealed(scope, &mut sync_logs)?;
        if scope == CheckpointScope::FullFiles {
            return Ok(());
        }
        // The active file may fill up and be sealed at any time, and only one can be.
        while !self.seal_everything(active)? {
            self.retire_sealed(scope, &mut sync_logs)?;
        }
        self.retire_sealed(scope, &mut sync_logs)?;
        if scope == CheckpointScope::Erasure {
            // Only a sealed file can be erased, so each takes another turn if it needs one.
            for _ in FILE_NAMES {
                self.seal_for_erasure();
                self.retire_sealed(scope, &mut sync_logs)?;
            }
        }
        Ok(())
    }

    pub fn stats(&self) -> JournalStats {
        *self.stats.lock()
    }

    /// The bytes that commits can write during a checkpoint before both files are full.
    pub fn file_bytes_max(&self) -> u64 {
        self.limits.full_at
    }

    /// Deletes the files, once all logs are synced and closed. The caller syncs the directory.
    pub fn close(&self) -> io::Result<()> {
        let mut writer = self.writer.lock();
        self.suspend(&mut writer);
        let is_unused = writer.generation.number == 0 && writer.files[0].is_none();
        writer.files = [None, None];
        writer.sealed = None;
        let files = self.env.files.as_ref();
        if is_unused && !guard::exists(files, &self.directory)? {
            return Ok(());
        }
        let marks = JournalFiles::list(files, &self.directory)?.marks;
        ExistenceMark::remove(files, &self.directory, &marks)?;
        for name in FILE_NAMES {
            files.remove_if_there(&self.directory.join(name))?;
        }
        guard::update(files, &self.directory)
    }

    fn write_staged(&self, writer: &mut Writer) -> Result<u64, CommitError> {
        if writer.is_suspended {
            return Err(CommitError::Suspended);
        }
        std::mem::swap(&mut self.staging.lock().block, &mut writer.block);
        if writer.block.is_empty() {
            return Ok(0);
        }
        let written = self.write_block(writer);
        writer.block.recycle();
        written.inspect_err(|_| self.suspend(writer))
    }

    fn write_block(&self, writer: &mut Writer) -> Result<u64, CommitError> {
        let started_at = self.env.clock.monotonic();
        if writer.position == 0 {
            writer.generation.salt = self.env.random.next_u64();
        }
        let files = self.env.files.as_ref();
        let slot = writer.active_slot();
        let file = match &mut writer.files[slot] {
            Some(file) => file,
            vacant => {
                let created = JournalFile::create(
                    files,
                    &self.directory,
                    slot,
                    writer.generation,
                    self.limits,
                );
                vacant.insert(created.map_err(|error| self.classify(error))?)
            }
        };
        let bytes = writer.block.seal(writer.generation);
        file.extend_to(files, &self.directory, writer.position + bytes.len() as u64)
            .and_then(|()| file.write_block(bytes, writer.position))
            .map_err(|error| self.classify(error))?;
        let written_at = self.env.clock.monotonic();
        file.sync().map_err(CommitError::Io)?;
        writer.position += bytes.len() as u64;
        let synced_at = self.env.clock.monotonic();
        let mut stats = self.stats.lock();
        stats.written_bytes += bytes.len() as u64;
        stats.commits += 1;
        stats.write_time += written_at.saturating_sub(started_at);
        stats.sync_time += synced_at.saturating_sub(written_at);
        stats.last_commit_at = synced_at;
        Ok(bytes.len() as u64)
    }

    fn classify(&self, error: io::Error) -> CommitError {
        if !is_resource_exhausted(&error) && !is_path_error(&error) {
            return CommitError::Io(error);
        }
        warn!(directory = %self.directory.display(), %error, "cannot write the journal; syncing each log separately until the next checkpoint");
        CommitError::Suspended
    }

    fn suspend(&self, writer: &mut Writer) {
        writer.is_suspended = true;
        let mut staging = self.staging.lock();
        staging.is_open = false;
        staging.block.clear();
    }

    /// Continues in the other file if that has been retired. Otherwise the active file grows until
    /// it is full, which stops staging.
    fn rotate_if_due(&self, writer: &mut Writer) {
        let mut staging = self.staging.lock();
        if writer.sealed.is_none() && writer.position >= staging.rotation.due_at() {
            writer.seal();
            staging.rotation.reset();
            self.file_sealed.notify_one();
        }
        let is_full = writer.position >= self.limits.full_at;
        if is_full {
            // The last checkpoint may have failed.
            self.file_sealed.notify_one();
        }
        staging.is_open = !is_full && !writer.is_suspended;
    }

    /// Seals the batches that were staged while `generation` was active. Returns false if the other
    /// file must be retired first.
    fn seal_everything(&self, generation: u64) -> io::Result<bool> {
        let mut writer = self.writer.lock();
        if writer.sealed.is_some() {
            // The first commit of the next generation has written what was left.
            return Ok(writer.generation.number > generation + 1);
        }
        if let Err(CommitError::Io(error)) = self.write_staged(&mut writer) {
            // Not to be mistaken for a write that may be retried.
            return Err(io::Error::other(error));
        }
        if writer.position > 0 || writer.is_suspended {
            writer.seal();
        }
        writer.block.release_if_empty();
        let mut staging = self.staging.lock();
        staging.block.release_if_empty();
        staging.rotation.reset();
        Ok(true)
    }

    fn seal_for_erasure(&self) {
        let mut writer = self.writer.lock();
        if writer.sealed.is_none() && writer.files.iter().flatten().any(|file| !file.is_erased()) {
            writer.seal();
        }
    }

    fn retire_sealed(
        &self,
        scope: CheckpointScope,
        sync_logs: &mut impl FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        let Some(mut sealed) = self.writer.lock().sealed.clone() else { return Ok(()) };
        let started_at = self.env.clock.monotonic();
        sync_logs()?;
        let generation = self.writer.lock().generation;
        sealed.file.iter().try_for_each(|file| file.retire(generation))?;
        if scope == CheckpointScope::Erasure {
            sealed.file.iter_mut().try_for_each(|file| file.erase(generation))?;
        }
        let mut stats = self.stats.lock();
        stats.checkpoints += 1;
        stats.checkpoint_time += self.env.clock.monotonic().saturating_sub(started_at);
        drop(stats);
        let mut writer = self.writer.lock();
        let slot = 1 - writer.active_slot();
        writer.files[slot] = sealed.file;
        writer.sealed = None;
        writer.is_suspended &= !sealed.ends_suspension;
        self.rotate_if_due(&mut writer);
        Ok(())
    }
}

impl Writer {
    fn active_slot(&self) -> usize {
        usize::from(self.generation.number % 2 == 1)
    }

    fn seal(&mut self) {
        let file = self.files[self.active_slot()].take();
        self.sealed = Some(Sealed { file, ends_suspension: self.is_suspended });
        self.generation.number += 1;
        self.position = 0;
    }
}
