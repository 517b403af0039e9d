//! Decides which files go into the archive, and how much of each.
//!
//! Indexes, transaction indexes, recovery points and high watermarks are omitted. The restore, or
//! the first startup on the restored directory, rebuilds them from the logs.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode, PinnedFile};
use highwater_log::moving::PARTITION_METADATA;
use highwater_log::schedule::CHECKPOINT_FILE;
use highwater_log::topic_id_in;
use highwater_records::format::partition_metadata;
use highwater_storage::{Checkpoint, METADATA_DIRECTORY, MetaProperties, checksum};
use highwater_types::{Offset, TopicId};

use super::BackupError;
use super::capture::Capture;
use super::log_dirs::LogDirs;
use super::manifest::Manifest;
use super::remote::{RemoteSegments, RemoteSource};
use super::snapshot::{PinnedLog, segment_base_offset};
use super::verify::ExpectedEnd;

/// The number of bytes at the end of a segment prefix whose checksum identifies the segment.
const TAIL_BYTES: u64 = 4096;

/// The suffixes a segment file can have: none, the cleaner's, and that of a pending deletion.
const SEGMENT_SUFFIXES: [&str; 3] = ["", ".swap", ".deleted"];

/// A file to be archived.
#[derive(Clone, Debug)]
pub(super) struct Source {
    /// The index of its log directory.
    pub root: usize,
    /// The path relative to the log directory.
    pub path: String,
    pub origin: Origin,
}

#[derive(Clone, Debug)]
pub(super) enum Origin {
    Prefix(Prefix),
    /// A small file that is read whole at copy time. It is skipped if it no longer exists or its
    /// directory no longer belongs to this topic; the broker then rebuilds it.
    SmallFile(Option<TopicId>),
    /// Contents that were captured with the snapshot.
    Captured(Vec<u8>),
}

/// A prefix of an append-only file.
#[derive(Clone, Debug, Default)]
pub(super) struct Prefix {
    pub bytes: u64,
    /// Identifies the version of the file. For a remote segment it is the checksum of its object.
    pub tail_crc: u32,
    /// `None` if the file is not pinned and is opened by name at copy time.
    pub file: Option<Arc<dyn File>>,
    /// Whether only retention can delete the segment, in which case the archived log starts after
    /// it.
    pub may_expire: bool,
    pub end: ExpectedEnd,
    /// The object of a remote segment. A resumed backup looks it up again.
    pub remote: Option<RemoteSource>,
}

pub(super) enum Contents {
    Prefix(Arc<dyn File>, u64),
    Bytes(Vec<u8>),
}

/// All files of the archive, in archive order.
#[derive(Debug)]
pub(super) struct Plan {
    pub sources: Vec<Source>,
    /// The manifest, without its members.
    pub manifest: Manifest,
}

impl Plan {
    pub fn new(log_dirs: &LogDirs, capture: &Capture) -> Result<Self, BackupError> {
        let mut sources = metadata(log_dirs, capture)?;
        for (root, bytes) in capture.log_start_checkpoints.iter().enumerate() {
            let path = Checkpoint::LogStart.file_name().to_owned();
            let origin = bytes.clone().map(Origin::Captured);
            sources.extend(origin.map(|origin| Source { root, path, origin }));
        }
        for log in &capture.logs {
            let path = log_dirs.paths[log.root].join(&log.name);
            sources.extend(small_files(log));
            sources.extend(schedule_index(log, capture).map_err(BackupError::at(&path))?);
            sources.extend(segments(log, capture).map_err(BackupError::at(&path))?);
        }
        // `meta.properties` comes last, so that a partly extracted directory is not mistaken for a
        // complete one.
        for (root, identity) in log_dirs.identities.iter().enumerate() {
            let from = Origin::Captured(identity.encode(capture.snapshot_time));
            sources.push(Source { root, path: MetaProperties::FILE_NAME.to_owned(), origin: from });
        }
        let identity = log_dirs.identity();
        let manifest = Manifest {
            cluster_id: identity.cluster_id.clone(),
            node_id: identity.node_id.get(),
            snapshot_time: capture.snapshot_time,
            directories: log_dirs.paths.len(),
            partitions: capture.logs.len() as u64,
            cleaner_offsets: None,
            problems: problems(capture),
            synced_offsets: lost_ends(capture),
            members: Vec::new(),
        };
        Ok(Self { sources, manifest })
    }

    /// The number of bytes to copy, not counting small files.
    pub fn bytes(&self) -> u64 {
        self.sources.iter().map(known_bytes).sum()
    }
}

fn known_bytes(source: &Source) -> u64 {
    match &source.origin {
        Origin::Prefix(prefix) => prefix.bytes,
        Origin::Captured(captured) => captured.len() as u64,
        Origin::SmallFile(_) => 0,
    }
}

impl Source {
    fn new(root: usize, directory: &str, name: &str, origin: Origin) -> Self {
        Self { root, path: format!("{directory}/{name}"), origin }
    }

    /// Returns `None` for a small file that no longer exists and for a segment deleted by
    /// retention.
    pub fn open(
        &self,
        files: &dyn FileSystem,
        log_dirs: &LogDirs,
        remote: &RemoteSegments,
    ) -> Result<Option<Contents>, BackupError> {
        let path = log_dirs.paths[self.root].join(&self.path);
        let opened = match &self.origin {
            Origin::Captured(bytes) => Ok(Some(Contents::Bytes(bytes.clone()))),
            Origin::SmallFile(topic_id) => read_small_file(files, &path, *topic_id),
            Origin::Prefix(prefix) => match prefix.open(files, &path, remote) {
                Ok(Some(file)) => Ok(Some(Contents::Prefix(file, prefix.bytes))),
                Ok(None) if prefix.may_expire && has_expired(files, &path) => Ok(None),
                Ok(None) => return Err(BackupError::Changed { path: path.display().to_string() }),
                Err(error) => Err(error),
            },
        };
        opened.map_err(BackupError::at(&path))
    }

    /// The partition directory name and base offset, if this is a segment of a topic partition.
    pub fn segment(&self) -> Option<(&str, Offset)> {
        let (directory, name) = self.path.split_once('/')?;
        (directory != METADATA_DIRECTORY).then_some((directory, segment_base_offset(name)?))
    }
}

impl Prefix {
    fn new(file: &Arc<PinnedFile>, bytes: u64) -> io::Result<Self> {
        let tail_crc = match tail_crc_of(file.as_ref(), bytes) {
            // The segment is unpinned and already deleted; this is handled at copy time.
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            crc => crc?,
        };
        let file = file.is_pinned().then(|| Arc::clone(file) as Arc<dyn File>);
        Ok(Self { bytes, tail_crc, file, ..Self::default() })
    }

    fn open(
        &self,
        files: &dyn FileSystem,
        path: &Path,
        remote: &RemoteSegments,
    ) -> io::Result<Option<Arc<dyn File>>> {
        if self.file.is_some() {
            return Ok(self.file.clone());
        }
        if let Some(source) = &self.remote {
            return remote.open(source).map(Some);
        }
        for suffix in SEGMENT_SUFFIXES {
            match files.open(&super::with_suffix(path, suffix), OpenMode::ReadOnly) {
                Ok(file) if self.matches(file.as_ref()) => return Ok(Some(file)),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        // The broker may have moved the segment to the object store.
        let Some(source) = RemoteSource::find(files, path)? else { return Ok(None) };
        let file = remote.open(&source)?;
        Ok((source.checksum() == self.tail_crc || self.matches(file.as_ref())).then_some(file))
    }

    pub fn matches(&self, file: &dyn File) -> bool {
        tail_crc_of(file, self.bytes).is_ok_and(|crc| crc == self.tail_crc)
    }
}

/// Whether the log now starts after this segment.
fn has_expired(files: &dyn FileSystem, segment: &Path) -> bool {
    let base = segment.file_name().and_then(|name| segment_base_offset(name.to_str()?));
    let entries = segment.parent().and_then(|directory| files.list(directory).ok());
    let first = entries.iter().flatten().filter_map(|entry| segment_base_offset(&entry.name)).min();
    first > base
}

fn read_small_file(
    files: &dyn FileSystem,
    path: &Path,
    topic_id: Option<TopicId>,
) -> io::Result<Option<Contents>> {
    let bytes = files.read(path)?;
    if let (Some(directory), Some(_)) = (path.parent(), topic_id)
        && topic_id_in(files, directory)? != topic_id
    {
        return Ok(None);
    }
    Ok(bytes.map(Contents::Bytes))
}

fn metadata(log_dirs: &LogDirs, capture: &Capture) -> Result<Vec<Source>, BackupError> {
    let root = log_dirs.metadata_index;
    let directory = log_dirs.metadata_path();
    let mut sources = Vec::new();
    for file in &capture.metadata {
        let prefix = Prefix::new(&file.file, file.bytes).map_err(BackupError::at(&directory))?;
        sources.push(Source::new(root, METADATA_DIRECTORY, &file.name, Origin::Prefix(prefix)));
    }
    sources.push(Source::new(root, METADATA_DIRECTORY, "quorum-state", Origin::SmallFile(None)));
    Ok(sources)
}

fn small_files(log: &PinnedLog) -> impl Iterator<Item = Source> {
    let newest = log.segments.last().map_or(-1, |segment| segment.base_offset.get());
    // Recovery would discard producer snapshots taken after the snapshot time.
    let is_wanted = move |name: &&String| {
        let offset = name.strip_suffix(".snapshot").and_then(|stem| stem.parse::<i64>().ok());
        offset.is_none_or(|offset| offset <= newest)
    };
    log.small_files.iter().filter(is_wanted).map(|name| {
        let from = match log.topic_id {
            Some(id) if name == PARTITION_METADATA => {
                Origin::Captured(partition_metadata::encode(id))
            }
            topic_id => Origin::SmallFile(topic_id),
        };
        Source::new(log.root, &log.name, name, from)
    })
}

fn schedule_index(log: &PinnedLog, capture: &Capture) -> io::Result<Vec<Source>> {
    let Some(index) = capture.schedule_indexes.get(&log.name) else { return Ok(Vec::new()) };
    let checkpoint = Origin::Captured(index.checkpoint.clone());
    let mut sources = vec![Source::new(log.root, &log.name, CHECKPOINT_FILE, checkpoint)];
    for (name, file) in &index.runs {
        let run = Origin::Prefix(Prefix::new(file, file.bytes())?);
        sources.push(Source::new(log.root, &log.name, name, run));
    }
    Ok(sources)
}

/// Lists the segments newest first, so that a segment that expires before it is copied leaves no
/// gap.
fn segments(log: &PinnedLog, capture: &Capture) -> io::Result<Vec<Source>> {
    let mut sources = Vec::with_capacity(log.segments.len());
    let is_compacted = capture.compacted.contains(&log.name);
    let cleaned_to = capture.cleaned_to.get(&log.name).copied();
    let gaps_below = if is_compacted { cleaned_to } else { Some(Offset::ZERO) };
    let mut next_base = None;
    for segment in log.segments.iter().rev() {
        let mut prefix = Prefix::new(&segment.file, segment.bytes)?;
        match (next_base.replace(segment.base_offset), gaps_below) {
            (None, _) => {
                let synced = capture.recovery_points.get(&log.name).copied();
                let offset = synced.unwrap_or(Offset::ZERO);
                prefix.end = ExpectedEnd { offset, has_next: false, gaps_below };
            }
            (Some(_), None) => {}
            (Some(next_base), Some(_)) => {
                prefix.may_expire = !is_compacted;
                let mut lost = log.lost_segments.iter().copied();
                // A missing segment is reported by itself.
                let lost = lost.find(|base| (segment.base_offset..next_base).contains(base));
                let offset = lost.unwrap_or(next_base);
                prefix.end = ExpectedEnd { offset, has_next: true, gaps_below };
            }
        }
        let path = format!("{}/{:020}.log", log.name, segment.base_offset.get());
        sources.push(Source { root: log.root, path, origin: Origin::Prefix(prefix) });
    }
    for source in log.remote_segments().rev() {
        let path = format!("{}/{:020}.log", log.name, source.base_offset().get());
        let prefix = Prefix {
            bytes: source.bytes(),
            tail_crc: source.checksum(),
            may_expire: !is_compacted,
            remote: Some(source),
            ..Prefix::default()
        };
        sources.push(Source { root: log.root, path, origin: Origin::Prefix(prefix) });
    }
    Ok(sources)
}

/// An offset that each log with a lost end had reached. A missing log counts as having had a
/// record, since only a recovery point above zero keeps the restored partition offline.
fn lost_ends(capture: &Capture) -> BTreeMap<String, Offset> {
    let missing = capture.missing.iter().map(|name| {
        let synced = capture.recovery_points.get(name).copied();
        (name.clone(), synced.unwrap_or(Offset::new(1)))
    });
    let mut ends = BTreeMap::new();
    for (name, end) in capture.losses.iter().filter_map(|loss| loss.reached.clone()).chain(missing)
    {
        let highest = ends.entry(name).or_insert(end);
        *highest = end.max(*highest);
    }
    ends
}

/// The problems that are known before anything is copied.
fn problems(capture: &Capture) -> Vec<String> {
    let missing = capture.missing.iter();
    let mut problems: Vec<String> = missing
        .map(|name| format!("{name}: the partition directory is missing or empty"))
        .collect();
    for log in &capture.logs {
        let name = &log.name;
        let lost = log.lost_segments.iter().map(|base| base.get());
        problems.extend(lost.map(|base| format!("{name}/{base:020}.log: the segment is missing")));
    }
    problems.extend(capture.losses.iter().map(|loss| loss.text.clone()));
    problems
}

/// The checksum of the end of a prefix. Batches contain their offsets, so a different version of
/// the segment does not have the same bytes at that position.
fn tail_crc_of(file: &dyn File, bytes: u64) -> io::Result<u32> {
    let len = bytes.min(TAIL_BYTES);
    let mut tail = vec![0; usize::try_from(len).unwrap_or_default()];
    let read = file.read_at(&mut tail, bytes - len)?;
    if (read as u64) < len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(checksum::crc32c(&tail))
}

impl Contents {
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Prefix(_, bytes) => *bytes,
            Self::Bytes(bytes) => bytes.len() as u64,
        }
    }
}
