//! `highwater-partition-manifest`: which partitions have had a log in this log directory.
//!
//! A partition gets its directory on first use, so a missing directory cannot distinguish a
//! partition that was never written to from one whose data was removed. The manifest does. It is
//! append-only text, one entry per line; the last entry for a partition wins:
//!
//! ```text
//! <version 1> <topic id> <topic> <partition> <CRC-32C of the text before the last space, hex>
//! ```
//!
//! An entry is appended only after the partition's directory and first segment are durable, so a
//! crash never leaves an entry without them. Invalid lines are skipped. Kafka ignores the file.
//! Any thread may append; it is synced before any record depends on the log's own files.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_env::{File, FileSystem, OpenMode, is_path_error, write_atomically};
use highwater_observe::{error, warn};
use highwater_types::{PartitionIndex, TopicId, TopicName, TopicPartition};
use parking_lot::Mutex;

use crate::checksum;

const FILE_NAME: &str = "highwater-partition-manifest";
const VERSION: &str = "1";

/// The file is not rewritten while it has at most this many obsolete lines.
const OBSOLETE_LINES_MIN: usize = 100;

/// The id of the topic that each partition's log belongs to, or last belonged to.
pub type Entries = HashMap<TopicPartition, TopicId>;

/// The manifest of one log directory.
#[derive(Debug)]
pub struct Manifest {
    files: Arc<dyn FileSystem>,
    directory: PathBuf,
    path: PathBuf,
    state: Mutex<State>,
    /// Appends made in this run.
    appended: AtomicU64,
    /// How many of them are durable.
    synced: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    entries: Entries,
    /// Lines in the file, including superseded and invalid ones.
    lines: usize,
    len_bytes: u64,
    ends_mid_line: bool,
    /// The file cannot be accessed; entries are kept in memory only.
    is_inaccessible: bool,
    /// Opened by the first append, which also syncs the directory.
    file: Option<Arc<dyn File>>,
}

/// Appends that still have to be synced.
#[derive(Debug)]
pub struct UnsyncedAppends {
    pub file: Arc<dyn File>,
    count: u64,
}

impl Manifest {
    /// Like [`Manifest::load`], for the broker that owns the directory. An entry that exists only
    /// in the page cache would never be written again, so this syncs the file and reads it from
    /// disk.
    pub fn recover(files: &Arc<dyn FileSystem>, directory: &Path) -> io::Result<Self> {
        match files.open(&Self::path_in(directory), OpenMode::ReadOnly) {
            Ok(file) => file.sync().and_then(|()| file.drop_cache())?,
            Err(error) if is_path_error(&error) => {}
            Err(error) => return Err(error),
        }
        Self::load(files, directory)
    }

    /// Reads the manifest of a log directory; a missing one is empty. Blocks.
    pub fn load(files: &Arc<dyn FileSystem>, directory: &Path) -> io::Result<Self> {
        Self::load_file(files, directory, Self::path_in(directory))
    }

    /// As [`Manifest::load`], for another file of this format in `directory`.
    pub(crate) fn load_file(
        files: &Arc<dyn FileSystem>,
        directory: &Path,
        path: PathBuf,
    ) -> io::Result<Self> {
        let state = match files.read(&path) {
            Ok(bytes) => State::decode(&bytes.unwrap_or_default(), &path),
            Err(error) if is_path_error(&error) => {
                error!(file = %path.display(), %error, "cannot read the partition manifest; only checkpoints will reveal a removed partition directory");
                State { is_inaccessible: true, ..State::default() }
            }
            Err(error) => return Err(error),
        };
        Ok(Self {
            files: Arc::clone(files),
            directory: directory.to_owned(),
            path,
            state: Mutex::new(state),
            appended: AtomicU64::new(0),
            synced: AtomicU64::new(0),
        })
    }

    /// Returns the entries of a manifest that is not open. Blocks.
    pub fn read_entries(files: &dyn FileSystem, directory: &Path) -> io::Result<Entries> {
        let path = Self::path_in(directory);
        Ok(State::decode(&files.read(&path)?.unwrap_or_default(), &path).entries)
    }

    pub fn path_in(directory: &Path) -> PathBuf {
        directory.join(FILE_NAME)
    }

    /// Returns the id of the topic that last had a log for this partition here.
    pub fn topic_of(&self, partition: &TopicPartition) -> Option<TopicId> {
        self.state.lock().entries.get(partition).copied()
    }

    pub fn entries(&self) -> Entries {
        self.state.lock().entries.clone()
    }

    /// Appends the missing entries without syncing them. Blocks.
    pub fn record(&self, topic: TopicId, partitions: &[TopicPartition]) -> io::Result<()> {
        self.record_in(&mut self.state.lock(), topic, partitions)
    }

    /// As [`Manifest::record`], unless the partition has an entry, which may be a later topic's.
    pub fn record_first(&self, topic: TopicId, partition: TopicPartition) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.entries.contains_key(&partition) {
            return Ok(());
        }
        self.record_in(&mut state, topic, &[partition])
    }

    fn record_in(
        &self,
        state: &mut State,
        topic: TopicId,
        partitions: &[TopicPartition],
    ) -> io::Result<()> {
        let is_new = |partition: &&TopicPartition| state.entries.get(*partition) != Some(&topic);
        let new: Vec<&TopicPartition> = partitions.iter().filter(is_new).collect();
        if !new.is_empty() && !state.is_inaccessible {
            let mut text = String::from(if state.ends_mid_line { "\n" } else { "" });
            text.extend(new.iter().map(|partition| encode_line(partition, topic)));
            // After a failure the next append overwrites whatever was written.
            self.open(state)?.write_all_at(text.as_bytes(), state.len_bytes)?;
            state.len_bytes += text.len() as u64;
            state.lines += new.len();
            state.ends_mid_line = false;
            self.appended.fetch_add(1, Ordering::AcqRel);
        }
        state.entries.extend(new.into_iter().map(|partition| (partition.clone(), topic)));
        Ok(())
    }

    fn open(&self, state: &mut State) -> io::Result<Arc<dyn File>> {
        if let Some(file) = &state.file {
            return Ok(Arc::clone(file));
        }
        let file = self.files.open(&self.path, OpenMode::CreateOrKeep)?;
        self.files.sync_dir(&self.directory)?;
        Ok(Arc::clone(state.file.insert(file)))
    }

    /// The file, if it has unsynced appends. Takes no lock otherwise.
    pub fn unsynced(&self) -> Option<UnsyncedAppends> {
        let count = self.appended.load(Ordering::Acquire);
        if count <= self.synced.load(Ordering::Acquire) {
            return None;
        }
        Some(UnsyncedAppends { file: self.state.lock().file.clone()?, count })
    }

    /// Records that the caller has synced `appends.file`.
    pub fn mark_synced(&self, appends: &UnsyncedAppends) {
        self.synced.fetch_max(appends.count, Ordering::AcqRel);
    }

    /// Makes all appends durable. Blocks.
    pub fn sync(&self) -> io::Result<()> {
        let Some(appends) = self.unsynced() else { return Ok(()) };
        appends.file.sync()?;
        self.mark_synced(&appends);
        Ok(())
    }

    /// Drops entries, and rewrites the file once most of its lines are obsolete. Blocks.
    pub fn retain(&self, keep: impl Fn(&TopicPartition, TopicId) -> bool) -> io::Result<()> {
        let mut state = self.state.lock();
        state.entries.retain(|partition, topic| keep(partition, *topic));
        if state.lines <= 2 * state.entries.len() + OBSOLETE_LINES_MIN {
            return Ok(());
        }
        self.rewrite(&mut state)
    }

    /// Removes every line with one of these ids from the file. Blocks.
    pub fn forget(&self, topics: &[TopicId]) -> io::Result<()> {
        let mut state = self.state.lock();
        state.entries.retain(|_, topic| !topics.contains(topic));
        // An entry that was dropped earlier may still have its line.
        if state.lines <= state.entries.len() { Ok(()) } else { self.rewrite(&mut state) }
    }

    fn rewrite(&self, state: &mut State) -> io::Result<()> {
        let lines = state.entries.iter().map(|(partition, topic)| encode_line(partition, *topic));
        let text: String = lines.collect();
        let written = write_atomically(self.files.as_ref(), &self.path, text.as_bytes());
        // The rename may have happened even if the call failed, so the old handle is of no use.
        // Appending at the old length is safe for either file: a hole is an invalid line.
        if let Some(file) = state.file.take() {
            file.sync()?;
        }
        self.synced.fetch_max(self.appended.load(Ordering::Acquire), Ordering::AcqRel);
        state.ends_mid_line = written.is_err();
        written?;
        state.lines = state.entries.len();
        state.len_bytes = text.len() as u64;
        Ok(())
    }
}

impl State {
    fn decode(bytes: &[u8], path: &Path) -> Self {
        let lines = || bytes.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        let valid: Vec<_> = lines().filter_map(decode_line).collect();
        let count = lines().count();
        if valid.len() < count {
            warn!(file = %path.display(), lines = count - valid.len(), "skipping invalid lines of the partition manifest; a partition is recorded again when its log is opened");
        }
        Self {
            entries: valid.into_iter().collect(),
            lines: count,
            len_bytes: bytes.len() as u64,
            ends_mid_line: bytes.last().is_some_and(|byte| *byte != b'\n'),
            ..Self::default()
        }
    }
}

fn encode_line(partition: &TopicPartition, topic: TopicId) -> String {
    let entry = format!("{VERSION} {topic} {} {}", partition.topic, partition.partition);
    format!("{entry} {:08x}\n", checksum::crc32c(entry.as_bytes()))
}

fn decode_line(line: &[u8]) -> Option<(TopicPartition, TopicId)> {
    let (entry, checksum) = str::from_utf8(line).ok()?.rsplit_once(' ')?;
    if u32::from_str_radix(checksum, 16).ok()? != checksum::crc32c(entry.as_bytes()) {
        return None;
    }
    let [VERSION, id, topic, partition] = entry.split(' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let topic = TopicName::new(topic).ok()?;
    let partition = PartitionIndex::new(partition.parse().ok()?);
    Some((TopicPartition { topic, partition }, id.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use highwater_env::{Disk, Random, SeededRandom};
    use highwater_types::Uuid;

    use super::*;

    /// Version 1. The checksums were computed with an independent CRC-32C implementation.
    const FIXTURE: &[u8] = include_bytes!("../../tests/golden/partition-manifest-v1");
    const OLD: TopicId = Uuid::from_bytes([1; 16]);
    const NEW: TopicId = Uuid::from_bytes([2; 16]);

    fn orders(index: i32) -> TopicPartition {
        let topic = TopicName::new("orders").unwrap();
        TopicPartition { topic, partition: PartitionIndex::new(index) }
    }

    fn load(directory: &Path) -> Manifest {
        Manifest::load(&(Arc::new(Disk) as Arc<dyn FileSystem>), directory).unwrap()
    }

    #[test]
    fn version_1_is_written_byte_for_byte_and_the_last_entry_wins() {
        let directory = tempfile::tempdir().unwrap();
        let manifest = load(directory.path());
        manifest.record(OLD, &[orders(0), orders(1)]).unwrap();
        manifest.record(OLD, &[orders(1)]).unwrap();
        manifest.record(NEW, &[orders(0)]).unwrap();
        assert_eq!(Disk.read(&Manifest::path_in(directory.path())).unwrap().unwrap(), FIXTURE);
        let expected = Entries::from([(orders(0), NEW), (orders(1), OLD)]);
        assert_eq!(load(directory.path()).entries(), expected);
    }

    #[test]
    fn damage_never_invents_an_entry_or_hides_a_later_one() {
        let random = SeededRandom::new(15);
        let below = |bound: usize| (random.next_u64() % bound as u64) as usize;
        let directory = tempfile::tempdir().unwrap();
        let written = [(orders(0), OLD), (orders(1), OLD), (orders(0), NEW), (orders(7), NEW)];
        for _ in 0..100 {
            let mut bytes = FIXTURE.to_vec();
            bytes[below(FIXTURE.len())] ^= 1 << below(8);
            bytes.truncate(below(FIXTURE.len() + 1));
            let path = Manifest::path_in(directory.path());
            Disk.open(&path, OpenMode::CreateOrTruncate).unwrap().write_all_at(&bytes, 0).unwrap();
            load(directory.path()).record(NEW, &[orders(7)]).unwrap();
            let entries = load(directory.path()).entries();
            assert_eq!(entries.get(&orders(7)), Some(&NEW), "{bytes:?}");
            assert!(entries.into_iter().all(|entry| written.contains(&entry)), "{bytes:?}");
        }
    }

    #[test]
    fn a_rewrite_drops_obsolete_lines_and_appends_continue() {
        let directory = tempfile::tempdir().unwrap();
        let manifest = load(directory.path());
        manifest.record(OLD, &(0..200).map(orders).collect::<Vec<_>>()).unwrap();
        manifest.record(NEW, &[orders(0)]).unwrap();
        manifest.retain(|_, topic| topic == NEW).unwrap();
        manifest.record(NEW, &[orders(1)]).unwrap();
        let expected = Entries::from([(orders(0), NEW), (orders(1), NEW)]);
        assert_eq!(load(directory.path()).entries(), expected);
    }
}
