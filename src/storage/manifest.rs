//! `highwater-partition-manifest`: which partitions have had a log in this log directory, and
//! which segments those logs have (`segment_lists`).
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
use highwater_types::{TopicId, TopicPartition};
use parking_lot::Mutex;

use crate::checkpoint_file::partition_from_fields;
use crate::checksum;
use crate::segment_lists::{Change, ListedSegment, NO_EPOCH, SegmentLists};

const FILE_NAME: &str = "highwater-partition-manifest";
const VERSION: &str = "1";

/// The file is not rewritten while it has at most this many obsolete lines.
const OBSOLETE_LINES_MIN: usize = 100;

/// The id of the topic that each partition's log belongs to, or last belonged to.
pub type Entries = HashMap<TopicPartition, TopicId>;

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
    segments: SegmentLists,
    /// A broker keeps the lists of segments up to date.
    is_running: bool,
    /// The line of this run, until it is written.
    unwritten_run: Option<String>,
    /// Lines in the file, including superseded and invalid ones.
    lines: usize,
    len_bytes: u64,
    /// Also after a failed append, which may have written anything.
    ends_mid_line: bool,
    /// The file cannot be accessed; entries are kept in memory only.
    is_inaccessible: bool,
    /// Opened by the first append, which also syncs the directory.
    file: Option<Arc<dyn File>>,
}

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
        if !new.is_empty() {
            self.append(state, new.iter().map(|partition| encode_entry(partition, topic)))?;
        }
        state.entries.extend(new.into_iter().map(|partition| (partition.clone(), topic)));
        Ok(())
    }

    /// Continues the lists of segments if the previous run was the last to keep them, and otherwise
    /// drops them. After an error, the next run drops them unless a later append succeeds. Blocks.
    pub fn begin_run(&self, previous_epoch: Option<i64>, broker_epoch: i64) -> io::Result<()> {
        let mut state = self.state.lock();
        let run = Change::Run { previous_epoch: previous_epoch.unwrap_or(NO_EPOCH), broker_epoch };
        let line = encode_line(&run.to_string());
        state.segments.apply(run);
        state.is_running = true;
        state.unwritten_run = Some(line);
        if state.segments.logs.is_empty() {
            return Ok(());
        }
        self.append_change(&mut state, None)?;
        drop(state);
        self.sync()
    }

    /// Returns the segments that a log must have, in order, if the last broker to use the directory
    /// had this epoch.
    pub fn segments_of(
        &self,
        topic: TopicId,
        name: &TopicPartition,
        broker_epoch: i64,
    ) -> Vec<ListedSegment> {
        let state = self.state.lock();
        if state.segments.broker_epoch != Some(broker_epoch) {
            return Vec::new();
        }
        state.segments.of(topic, name).to_vec()
    }

    /// Replaces the list of a log's segments without syncing it. Only an empty one is accepted
    /// before [`Manifest::begin_run`]. Blocks.
    pub fn list_segments(
        &self,
        topic: TopicId,
        name: &TopicPartition,
        segments: &[ListedSegment],
    ) -> io::Result<()> {
        let mut state = self.state.lock();
        let is_unchanged = state.segments.of(topic, name) == segments && !state.ends_mid_line;
        if is_unchanged || !(state.is_running || segments.is_empty()) {
            return Ok(());
        }
        let change = state.segments.change_to(topic, name, segments);
        self.append_change(&mut state, Some(change))
    }

    /// Durably drops the list of a log whose segments a command changes. Blocks.
    pub fn unlist_segments(
        files: &Arc<dyn FileSystem>,
        directory: &Path,
        topic: TopicId,
        name: &TopicPartition,
    ) -> io::Result<()> {
        let manifest = Self::load(files, directory)?;
        manifest.list_segments(topic, name, &[])?;
        manifest.sync()
    }

    /// Appends the line of this run if it is missing, and then that of `change`.
    fn append_change(&self, state: &mut State, change: Option<Change>) -> io::Result<()> {
        let line = change.as_ref().map(|change| encode_line(&change.to_string()));
        let run = state.unwritten_run.clone();
        self.append(state, run.into_iter().chain(line))?;
        state.unwritten_run = None;
        if let Some(change) = change {
            state.segments.apply(change);
        }
        Ok(())
    }

    fn append(&self, state: &mut State, lines: impl Iterator<Item = String>) -> io::Result<()> {
        if state.is_inaccessible {
            return Ok(());
        }
        let lines: Vec<String> = lines.collect();
        let text = String::from(if state.ends_mid_line { "\n" } else { "" }) + &lines.concat();
        let file = self.open(state)?;
        // After a failure the next append overwrites whatever was written.
        let written = file.write_all_at(text.as_bytes(), state.len_bytes);
        state.ends_mid_line = written.is_err();
        written?;
        state.len_bytes += text.len() as u64;
        state.lines += lines.len();
        self.appended.fetch_add(1, Ordering::AcqRel);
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
        state.segments.logs.retain(|partition, (topic, _)| keep(partition, *topic));
        let lines_max = 2 * (state.entries.len() + state.segments.logs.len()) + OBSOLETE_LINES_MIN;
        if state.lines <= lines_max { Ok(()) } else { self.rewrite(&mut state) }
    }

    /// Removes every line with one of these ids from the file. Blocks.
    pub fn forget(&self, topics: &[TopicId]) -> io::Result<()> {
        let mut state = self.state.lock();
        state.entries.retain(|_, topic| !topics.contains(topic));
        state.segments.logs.retain(|_, (topic, _)| !topics.contains(topic));
        // An entry that was dropped earlier may still have its line.
        if state.lines <= state.entries.len() { Ok(()) } else { self.rewrite(&mut state) }
    }

    fn rewrite(&self, state: &mut State) -> io::Result<()> {
        let entries = state.entries.iter().map(|(name, topic)| encode_entry(name, *topic));
        let changes = state.segments.snapshot();
        let changes = changes.iter().map(|change| encode_line(&change.to_string()));
        let lines: Vec<String> = entries.chain(changes).collect();
        let text = lines.concat();
        let written = write_atomically(self.files.as_ref(), &self.path, text.as_bytes());
        // The rename may have happened even if the call failed, so the old handle is of no use.
        // Appending at the old length is safe for either file: a hole is an invalid line.
        if let Some(file) = state.file.take() {
            file.sync()?;
        }
        self.synced.fetch_max(self.appended.load(Ordering::Acquire), Ordering::AcqRel);
        state.ends_mid_line = written.is_err();
        written?;
        state.unwritten_run = None;
        state.lines = lines.len();
        state.len_bytes = text.len() as u64;
        Ok(())
    }
}

impl State {
    fn decode(bytes: &[u8], path: &Path) -> Self {
        let mut state = Self {
            len_bytes: bytes.len() as u64,
            ends_mid_line: bytes.last().is_some_and(|byte| *byte != b'\n'),
            ..Self::default()
        };
        let mut invalid = 0;
        for line in bytes.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            state.lines += 1;
            let fields = verified_fields(line).unwrap_or_default();
            if let Some((partition, topic)) = decode_entry(&fields) {
                state.entries.insert(partition, topic);
            } else if let Some(change) = Change::parse(&fields) {
                state.segments.apply(change);
            } else {
                // The line may have removed a segment from any list.
                state.segments.logs.clear();
                invalid += 1;
            }
        }
        if invalid > 0 {
            warn!(file = %path.display(), lines = invalid, "skipping invalid lines of the partition manifest; a partition is recorded again when its log is opened");
        }
        state
    }
}

fn encode_entry(partition: &TopicPartition, topic: TopicId) -> String {
    encode_line(&format!("{VERSION} {topic} {} {}", partition.topic, partition.partition))
}

fn encode_line(text: &str) -> String {
    format!("{text} {:08x}\n", checksum::crc32c(text.as_bytes()))
}

fn verified_fields(line: &[u8]) -> Option<Vec<&str>> {
    let (text, checksum) = str::from_utf8(line).ok()?.rsplit_once(' ')?;
    let is_valid = u32::from_str_radix(checksum, 16).ok()? == checksum::crc32c(text.as_bytes());
    is_valid.then(|| text.split(' ').collect())
}

fn decode_entry(fields: &[&str]) -> Option<(TopicPartition, TopicId)> {
    let [VERSION, id, topic, partition] = fields[..] else { return None };
    Some((partition_from_fields(topic, partition)?, id.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use highwater_env::{Disk, Random, SeededRandom};
    use highwater_types::{Offset, PartitionIndex, TopicName, Uuid};

    use super::*;

    /// Version 1. The checksums were computed with an independent CRC-32C implementation.
    const FIXTURE: &[u8] = include_bytes!("../../tests/golden/partition-manifest-v1");
    const SEGMENTS: &[u8] = include_bytes!("../../tests/golden/partition-manifest-v2");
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

    fn listed(segments: &[(i64, u64)]) -> Vec<ListedSegment> {
        let listed = segments.iter().map(|&(base_offset, len_bytes)| ListedSegment {
            base_offset: Offset::new(base_offset),
            len_bytes,
        });
        listed.collect()
    }

    #[test]
    fn version_2_lists_segments_until_another_broker_has_run() {
        let directory = tempfile::tempdir().unwrap();
        let manifest = load(directory.path());
        manifest.begin_run(None, 7).unwrap();
        let cleaned = listed(&[(0, 90), (20, 700), (30, 0)]);
        let rolled = [listed(&[(0, 500), (10, 0)]), listed(&[(0, 500), (10, 600), (20, 0)])];
        for segments in rolled.iter().chain([&listed(&[(20, 0)]), &cleaned]) {
            manifest.list_segments(OLD, &orders(0), segments).unwrap();
        }
        load(directory.path()).begin_run(Some(7), 12).unwrap();
        assert_eq!(Disk.read(&Manifest::path_in(directory.path())).unwrap().unwrap(), SEGMENTS);
        let manifest = load(directory.path());
        assert_eq!(manifest.segments_of(OLD, &orders(0), 12), cleaned);
        assert_eq!(manifest.segments_of(NEW, &orders(0), 12), []);
        assert_eq!(manifest.segments_of(OLD, &orders(0), 15), []);

        manifest.begin_run(Some(15), 20).unwrap();
        manifest.list_segments(OLD, &orders(1), &cleaned).unwrap();
        assert_eq!(load(directory.path()).segments_of(OLD, &orders(0), 20), []);
        manifest.forget(&[NEW]).unwrap();
        assert_eq!(load(directory.path()).segments_of(OLD, &orders(1), 20), cleaned);
    }

    #[test]
    fn damage_never_brings_back_a_segment_that_was_unlisted() {
        let written = listed(&[(0, 90), (20, 700), (30, 0)]);
        for position in 0..SEGMENTS.len() {
            let flipped = (0..8).map(|bit| {
                let mut bytes = SEGMENTS.to_vec();
                bytes[position] ^= 1 << bit;
                bytes
            });
            for bytes in flipped.chain([SEGMENTS[..position].to_vec()]) {
                let lists = State::decode(&bytes, Path::new("manifest")).segments;
                let is_true = lists.of(OLD, &orders(0)).iter().all(|found| written.contains(found));
                assert!(is_true || lists.broker_epoch != Some(12), "{bytes:?}");
            }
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
