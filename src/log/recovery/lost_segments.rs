//! Finds lost segments from the manifest, the file names and the indexes of a partition directory,
//! without changing it. Recovery, `highwater repair` and `highwater backup` share these tests.
//!
//! A log that has lost its oldest segments gets a mark, an empty file in the partition directory:
//!
//! ```text
//! highwater-lost-offsets.v1.<first offset>.<last offset>
//! ```
//!
//! After a crash, only the first startup can tell that loss from retention. The mark keeps the
//! partition offline at later ones, until the segments are back or a repair has covered their
//! offsets. Kafka ignores the file.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{FileSystem, OpenMode, Overlay, SEGMENT_FILE_BYTES_MAX};
use highwater_records::format::aborted_index::{self, AbortedEntry};
use highwater_records::format::offset_index::OffsetIndex;
use highwater_records::format::time_index::TimeIndex;
use highwater_records::format::{leader_epochs, tier_manifest};
use highwater_storage::ListedSegment;
use highwater_types::Offset;

use super::complete_swaps::{complete_swaps, end_offset_of};
use super::damage::{DamageRules, base_offsets_of};
use super::tier_manifest::read_tier_manifest;
use crate::segment::{FileKind, Suffix, base_offset_of, file_name};
use crate::write::append::LEADER_EPOCH_CHECKPOINT;

impl DamageRules {
    /// Returns the offsets below the first segment that were lost, as a mark among `names` says, or
    /// as the files show if the checkpoint has all deletions. Reads files only if the log starts
    /// above its checkpoint entry. Blocks.
    pub fn lost_start(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        names: &BTreeSet<String>,
    ) -> Option<Range<Offset>> {
        let first_base = *base_offsets_of(names, FileKind::Log).first()?;
        let marked = names.iter().filter_map(|name| parse(name));
        let marked = marked.filter(|lost| !self.is_deleted_below(lost.end));
        let marked = marked.map(|lost| lost.start.max(self.log_start_offset));
        let found = self.unexplained_start(files, directory, names, first_base);
        let start = marked.chain(found).min()?;
        (start < first_base).then_some(start..first_base)
    }

    /// Every deletion must show in the checkpoint, in a `.deleted` file among `names` or, after
    /// Kafka, in the leader epoch cache.
    fn unexplained_start(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        names: &BTreeSet<String>,
        first_base: Offset,
    ) -> Option<Offset> {
        let recorded = self.expected_start().filter(|start| *start < first_base)?;
        if !self.has_all_deletions
            || names.iter().any(|name| name.ends_with(Suffix::Swap.as_str()))
            || self.may_start_remotely(files, directory, names)
        {
            return None;
        }
        let epochs = files.read(&directory.join(LEADER_EPOCH_CHECKPOINT)).ok()??;
        let start = leader_epochs::decode(&epochs).ok()?.first()?.start.max(recorded);
        let lost = start..first_base;
        let is_lost = !lost.is_empty()
            && self.has_kept_segment_of(start)
            && !awaits_removal(files, directory, names, &lost);
        is_lost.then_some(start)
    }

    /// Returns the offsets of each listed segment that is missing or has lost its end, apart from
    /// the oldest ones. Of the newest, only the first offset is known. Blocks.
    pub(crate) fn lost_listed(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        names: &BTreeSet<String>,
    ) -> io::Result<Vec<Range<Offset>>> {
        let bases = base_offsets_of(names, FileKind::Log);
        let mut lost = Vec::new();
        for (number, listed) in self.listed.iter().enumerate() {
            let base = listed.base_offset;
            let end = self.listed.get(number + 1).map_or(base.plus(1), |next| next.base_offset);
            let was_empty =
                self.was_closed() && listed.len_bytes == 0 && self.synced_offset() == base;
            if was_empty || self.is_deleted_below(end) || is_whole(files, directory, listed)? {
                continue;
            }
            let Some(last) = bases.range(..end).next_back() else { continue };
            // An interrupted repair may have covered the offsets already.
            let path = directory.join(file_name(*last, FileKind::Log));
            if end_offset_of(files, &path, *last)? < end && !is_uploaded(files, directory, end) {
                lost.push(base..end);
            }
        }
        Ok(lost)
    }

    /// Returns the base offset of a missing segment for which recovery would refuse the log.
    /// Blocks.
    pub fn lost_segment(
        &self,
        files: &Arc<dyn FileSystem>,
        directory: &Path,
        names: BTreeSet<String>,
    ) -> io::Result<Option<Offset>> {
        let files = Overlay::new(Arc::clone(files));
        let names = complete_swaps(&files, directory, names)?;
        self.first_lost_segment(&files, directory, &names)
    }

    /// As [`DamageRules::lost_segment`], once interrupted swaps are complete.
    pub(super) fn first_lost_segment(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        names: &BTreeSet<String>,
    ) -> io::Result<Option<Offset>> {
        let indexed = self.missing_segment(files, directory, names)?;
        let listed = self.lost_listed(files, directory, names)?.first().map(|lost| lost.start);
        Ok(self.missing_last_segment(names).or(indexed).or(listed))
    }

    /// Remote segments leave no file when they expire, so after a crash even an empty tier manifest
    /// explains a later start.
    fn may_start_remotely(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        names: &BTreeSet<String>,
    ) -> bool {
        let lists_nothing = || {
            let found = read_tier_manifest(files, directory);
            found.is_ok_and(|found| found.is_none_or(|(_, manifest)| manifest.segments.is_empty()))
        };
        names.iter().any(|name| name.starts_with(tier_manifest::FILE_NAME))
            && !(self.was_closed() && lists_nothing())
    }
}

fn is_whole(files: &dyn FileSystem, directory: &Path, listed: &ListedSegment) -> io::Result<bool> {
    let stat = files.stat(&directory.join(file_name(listed.base_offset, FileKind::Log)))?;
    Ok(stat.is_some_and(|stat| stat.len_bytes >= listed.len_bytes))
}

/// True if the object store has the offsets below `end`. Recovery then serves the uploads.
fn is_uploaded(files: &dyn FileSystem, directory: &Path, end: Offset) -> bool {
    let found = read_tier_manifest(files, directory);
    found.is_ok_and(|found| found.is_some_and(|(_, manifest)| end <= manifest.tiered_end()))
}

/// True if a segment that retention has renamed may have some of `offsets`.
fn awaits_removal(
    files: &dyn FileSystem,
    directory: &Path,
    names: &BTreeSet<String>,
    offsets: &Range<Offset>,
) -> bool {
    let newest = names.iter().rev().find_map(|name| {
        let base = base_offset_of(name).filter(|base| *base < offsets.end)?;
        let suffix = name.strip_prefix(&file_name(base, FileKind::Log))?;
        suffix.ends_with(Suffix::Deleted.as_str()).then_some((base, name))
    });
    newest.is_some_and(|(base, name)| {
        base >= offsets.start
            || !end_offset_of(files, &directory.join(name), base)
                .is_ok_and(|end| end <= offsets.start)
    })
}

const PREFIX: &str = "highwater-lost-offsets.v1.";
const OFFSET_MAX: i64 = i64::MAX - 1;

pub fn is_loss_mark(name: &str) -> bool {
    parse(name).is_some()
}

/// Returns the lost offsets, if `name` is that of a mark.
pub(crate) fn parse(name: &str) -> Option<Range<Offset>> {
    let (first, last) = name.strip_prefix(PREFIX)?.split_once('.')?;
    let first: i64 = first.parse().ok()?;
    let last: i64 = last.parse().ok()?;
    ((0..=last).contains(&first) && last < OFFSET_MAX)
        .then(|| Offset::new(first)..Offset::new(last + 1))
}

/// Leaves only the mark for `lost` in a directory that has the files `names`. Blocks.
pub(crate) fn replace<'a>(
    files: &dyn FileSystem,
    directory: &Path,
    names: impl IntoIterator<Item = &'a String>,
    lost: Option<&Range<Offset>>,
) -> io::Result<()> {
    let marks = names.into_iter().filter(|name| is_loss_mark(name));
    let (current, outdated): (Vec<_>, Vec<_>) =
        marks.partition(|name| parse(name).as_ref() == lost);
    if let Some(lost) = lost.filter(|_| current.is_empty()) {
        let name = format!("{PREFIX}{}.{}", lost.start, lost.end.plus(-1));
        files.open(&directory.join(name), OpenMode::CreateOrTruncate)?.sync()?;
        files.sync_dir(directory)?;
    }
    outdated.into_iter().try_for_each(|name| files.remove_if_there(&directory.join(name)))
}

/// The index files in a partition directory, which may name lost batches. Its methods block.
pub(crate) struct IndexFiles<'a> {
    pub(crate) files: &'a dyn FileSystem,
    pub(crate) directory: &'a Path,
}

impl IndexFiles<'_> {
    /// Returns `None` if the transaction index of the segment is missing or invalid.
    pub(crate) fn aborted(&self, base: Offset) -> io::Result<Option<Vec<AbortedEntry>>> {
        let bytes = self.read(base, FileKind::TransactionIndex)?;
        Ok(bytes.and_then(|bytes| aborted_index::decode(&bytes, base).ok()))
    }

    /// The offsets that the last entry of each index of the segment names.
    pub(crate) fn last_offsets(&self, base: Offset) -> io::Result<Vec<Offset>> {
        let offsets = self.read(base, FileKind::OffsetIndex)?.unwrap_or_default();
        let times = self.read(base, FileKind::TimeIndex)?.unwrap_or_default();
        // Kafka preallocates both with zeros.
        let offset = OffsetIndex::new(&offsets, base).last().filter(|last| last.position > 0);
        let time = TimeIndex::new(&times, base).last().filter(|last| last.timestamp.get() > 0);
        let abort = self.aborted(base)?.unwrap_or_default().pop();
        let named = [
            offset.map(|last| last.offset),
            time.map(|last| last.offset),
            abort.map(|last| last.last_offset),
        ];
        Ok(named.into_iter().flatten().collect())
    }

    fn read(&self, base: Offset, kind: FileKind) -> io::Result<Option<Vec<u8>>> {
        self.files.read_up_to(&self.directory.join(file_name(base, kind)), SEGMENT_FILE_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_of_version_1_with_a_range_is_a_mark() {
        let lost = parse("highwater-lost-offsets.v1.40.41");
        assert_eq!(lost, Some(Offset::new(40)..Offset::new(42)));
        for rest in ["v2.0.1", "v1.2.1", "v1.-1.2", "v1.0.9223372036854775807", "v1.0", "v1.0.1.x"]
        {
            assert_eq!(parse(&format!("highwater-lost-offsets.{rest}")), None, "{rest}");
        }
    }
}
