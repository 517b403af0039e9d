//! The second pass over the logs: opens the segments of one log so that they cover its offsets
//! without a gap or an overlap, while the broker rolls, deletes and replaces segments.
//!
//! Segments are opened newest first and the cleaner works oldest first, so the result is a state
//! that an interrupted compaction could have left: no tombstone is missing while an older value of
//! its key is present. A second directory listing shows whether segments were merged in the
//! meantime.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{File, FileSystem, PinBudget, PinnedFile};
use highwater_log::moving::PARTITION_METADATA;
use highwater_log::{is_divergence_mark, is_loss_mark, read_tier_manifest, topic_id_in};
use highwater_records::format::tier_manifest::TierManifest;
use highwater_records::scan::StoredBatch;
use highwater_types::{Offset, TopicId};

use super::{AttemptError, Role, role};
use crate::backup::remote::RemoteSource;
use crate::dump::scan::{ScanItem, SegmentScanner};

/// The maximum number of directory listings before the attempt fails.
const LISTINGS_MAX: usize = 100;

/// A log whose segments are held open.
#[derive(Debug)]
pub(in crate::backup) struct PinnedLog {
    /// The index of its log directory.
    pub root: usize,
    /// The name of its partition directory.
    pub name: String,
    pub role: Role,
    /// From `partition.metadata`, if that is readable.
    pub topic_id: Option<TopicId>,
    /// Oldest first.
    pub segments: Vec<PinnedSegment>,
    /// False if the log rolled while its segments were being opened.
    pub ends_with_active: bool,
    /// The names of producer snapshots and other small files.
    pub small_files: Vec<String>,
    /// Segments in the middle of the log whose index exists but whose `.log` file is missing.
    pub lost_segments: Vec<Offset>,
    /// Read after the segments were opened.
    pub tier_manifest: Option<Arc<TierManifest>>,
}

#[derive(Clone, Debug)]
pub(in crate::backup) struct PinnedSegment {
    pub base_offset: Offset,
    pub file: Arc<PinnedFile>,
    /// The length of the prefix that belongs to the backup.
    pub bytes: u64,
}

/// The base offset in the name of a `.log` file.
pub(in crate::backup) fn segment_base_offset(name: &str) -> Option<Offset> {
    parse_base_offset(name, ".log")
}

impl PinnedLog {
    /// Returns `None` if the directory no longer exists. Sealed segments are pinned only while more
    /// than `reserved` pins remain for other logs.
    pub(super) fn open(
        files: &dyn FileSystem,
        root: usize,
        directory: &Path,
        pins: &mut PinBudget,
        reserved: usize,
    ) -> Result<Option<Self>, AttemptError> {
        let name = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut opener = Opener { files, directory, pins, reserved, open: BTreeMap::new() };
        let (listing, topic_id) = match opener.run() {
            Ok(Some(found)) => found,
            Ok(None) => return Err(AttemptError::retry(&name, "its segments keep changing")),
            Err(error) if is_missing_directory(&error) => return Ok(None),
            Err(error) => return Err(AttemptError::at(directory)(error)),
        };
        let tier_manifest =
            read_tier_manifest(files, directory).map_err(AttemptError::at(directory))?;
        Ok(Some(Self {
            tier_manifest: tier_manifest.map(|(_, manifest)| Arc::new(manifest)),
            root,
            role: role(&name),
            name,
            topic_id,
            ends_with_active: listing.logs.last() <= opener.open.keys().next_back(),
            segments: opener.open.into_values().collect(),
            lost_segments: listing.lost_segments(),
            small_files: listing.small_files,
        }))
    }

    /// Closes the local segments that the tier manifest has replaced. It is newer than they are, so
    /// it must not reach into the last one: the cleaner may have used records after the snapshot.
    pub(super) fn drop_offloaded(&mut self, is_compacted: bool) -> Result<(), AttemptError> {
        let (Some(manifest), Some(last)) = (&self.tier_manifest, self.segments.last()) else {
            return Ok(());
        };
        let end = if is_compacted { manifest.tiered_end() } else { manifest.local_start };
        if end > last.base_offset || self.topic_id.is_some_and(|id| id != manifest.topic_id) {
            return Err(AttemptError::retry(
                &self.name,
                "the log was tiered past the snapshot time",
            ));
        }
        self.segments.retain(|segment| segment.base_offset >= manifest.local_start);
        self.lost_segments.retain(|base| *base >= manifest.local_start);
        Ok(())
    }

    /// The segments before the local ones, oldest first.
    pub fn remote_segments(&self) -> impl DoubleEndedIterator<Item = RemoteSource> {
        let local_start = self.segments.first().map_or(Offset::ZERO, |first| first.base_offset);
        self.tier_manifest
            .iter()
            .flat_map(move |manifest| RemoteSource::all_below(manifest, local_start))
    }

    /// Visits the batches that belong to the backup, with their segment index and byte position.
    pub fn for_each_batch(
        &self,
        mut visit: impl FnMut(usize, u64, &StoredBatch<'_>),
    ) -> io::Result<()> {
        for (index, segment) in self.segments.iter().enumerate() {
            segment.for_each_batch(|position, batch| visit(index, position, batch))?;
        }
        Ok(())
    }
}

impl PinnedSegment {
    /// Visits the batches with their byte positions, stopping at the first invalid framing.
    pub fn for_each_batch(&self, mut visit: impl FnMut(u64, &StoredBatch<'_>)) -> io::Result<()> {
        let file: Arc<dyn File> = self.file.clone();
        let mut walk = SegmentScanner::new(file, Some(self.bytes))?.unverified();
        while let Some(ScanItem::Batch { position, batch, .. }) = walk.next()? {
            visit(position, &batch);
        }
        Ok(())
    }
}

struct Opener<'a> {
    files: &'a dyn FileSystem,
    directory: &'a Path,
    pins: &'a mut PinBudget,
    reserved: usize,
    open: BTreeMap<Offset, PinnedSegment>,
}

impl Opener<'_> {
    /// Returns `None` if no two consecutive listings agree.
    fn run(&mut self) -> io::Result<Option<(Listing, Option<TopicId>)>> {
        let mut topic_id = topic_id_in(self.files, self.directory)?;
        let mut listing = Listing::read(self.files, self.directory)?;
        for _ in 0..LISTINGS_MAX {
            let known = listing.bases();
            self.open_all(&listing, &known)?;
            listing = Listing::read(self.files, self.directory)?;
            let is_confirmed = self.reconcile(&known, &listing.bases());
            let id_now = topic_id_in(self.files, self.directory)?;
            if id_now != topic_id {
                // The topic was deleted and recreated.
                topic_id = id_now;
                self.open.clear();
            } else if is_confirmed {
                self.drop_replaced(&listing)?;
                return Ok(Some((listing, topic_id)));
            } else if let Some(active) = known.last() {
                self.open.remove(active);
            }
        }
        Ok(None)
    }

    /// Opens the segments that are not open yet, skipping those that no longer exist.
    fn open_all(&mut self, listing: &Listing, bases: &BTreeSet<Offset>) -> io::Result<()> {
        for (index, base) in bases.iter().copied().rev().enumerate() {
            if self.open.contains_key(&base) {
                continue;
            }
            let suffix = if listing.swaps.contains(&base) { ".swap" } else { "" };
            let path = self.directory.join(format!("{:020}.log{suffix}", base.get()));
            match self.pins.open(&path, if index == 0 { 0 } else { self.reserved }) {
                Ok(file) => {
                    let bytes = file.bytes();
                    self.open.insert(
                        base,
                        PinnedSegment { base_offset: base, file: Arc::new(file), bytes },
                    );
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Closes the segments that a new listing shows to be outdated. Returns true if the listings
    /// differ only by new segments at the end and expired segments at the start.
    fn reconcile(&mut self, known: &BTreeSet<Offset>, listed: &BTreeSet<Offset>) -> bool {
        let (Some(newest), Some(first)) = (known.last(), listed.first()) else {
            self.open.clear();
            return known.is_empty();
        };
        let mut is_confirmed = listed.contains(newest);
        for base in known.symmetric_difference(listed).filter(|base| *base <= newest) {
            self.open.remove(base);
            // A merged segment takes the name of the first segment it replaces.
            if let Some(before) = listed.range(..base).next_back() {
                self.open.remove(before);
            }
            is_confirmed &= base < first && self.has_expired(*base);
        }
        is_confirmed && listed.range(..=newest).all(|base| self.open.contains_key(base))
    }

    /// Checks that the segment is really gone: a listing can miss both names of a file that is
    /// being renamed from `.swap`.
    fn has_expired(&self, base: Offset) -> bool {
        [".swap", ""].iter().all(|suffix| {
            let path = self.directory.join(format!("{:020}.log{suffix}", base.get()));
            matches!(self.files.stat(&path), Ok(None))
        })
    }

    /// Drops the segments that a complete `.swap` file replaces, as recovery would.
    fn drop_replaced(&mut self, listing: &Listing) -> io::Result<()> {
        let Some(first) = listing.swaps.first() else { return Ok(()) };
        let mut end = *first;
        for swap in listing.swaps.iter().filter_map(|base| self.open.get(base)) {
            swap.for_each_batch(|_, batch| end = end.max(batch.last_offset().plus(1)))?;
        }
        self.open.retain(|base, _| listing.swaps.contains(base) || !(*first..end).contains(base));
        Ok(())
    }
}

#[derive(Debug, Default)]
struct Listing {
    logs: BTreeSet<Offset>,
    /// Complete cleaner output that has not been renamed to its final name yet.
    swaps: BTreeSet<Offset>,
    indexes: Vec<Offset>,
    /// Whether the cleaner or retention has files with temporary names in the directory.
    is_in_transition: bool,
    small_files: Vec<String>,
}

impl Listing {
    fn read(files: &dyn FileSystem, directory: &Path) -> io::Result<Self> {
        let mut listing = Self::default();
        let mut unfinished = Offset::new(i64::MAX);
        for name in files.list(directory)?.into_iter().map(|entry| entry.name) {
            listing.logs.extend(segment_base_offset(&name));
            listing.swaps.extend(parse_base_offset(&name, ".log.swap"));
            listing.indexes.extend(parse_base_offset(&name, ".index"));
            listing.is_in_transition |= name.ends_with(".swap") || name.ends_with(".deleted");
            if name.ends_with(".cleaned") {
                let base = name.split('.').next().and_then(|stem| parse_base_offset(stem, ""));
                unfinished = base.map_or(unfinished, |base| base.min(unfinished));
            }
            let is_small = name == "leader-epoch-checkpoint" || name == PARTITION_METADATA;
            let is_mark = is_loss_mark(&name) || is_divergence_mark(&name);
            if is_small || is_mark || parse_base_offset(&name, ".snapshot").is_some() {
                listing.small_files.push(name);
            }
        }
        listing.swaps.retain(|base| *base < unfinished);
        listing.small_files.sort();
        Ok(listing)
    }

    fn bases(&self) -> BTreeSet<Offset> {
        self.logs.union(&self.swaps).copied().collect()
    }

    fn lost_segments(&self) -> Vec<Offset> {
        let (Some(first), Some(last), false) =
            (self.logs.first(), self.logs.last(), self.is_in_transition)
        else {
            return Vec::new();
        };
        let is_lost = |base: &&Offset| (first..last).contains(base) && !self.logs.contains(base);
        self.indexes.iter().filter(is_lost).copied().collect()
    }
}

fn parse_base_offset(name: &str, suffix: &str) -> Option<Offset> {
    let stem = name.strip_suffix(suffix)?;
    let is_offset = stem.len() == 20 && stem.bytes().all(|byte| byte.is_ascii_digit());
    if is_offset { stem.parse().ok().map(Offset::new) } else { None }
}

pub(super) fn is_missing_directory(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}
