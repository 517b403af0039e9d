//! Lists the segments in a partition directory, and finds the empty ones that a failed roll has
//! left.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{FileSystem, OpenMode, SEGMENT_FILE_BYTES_MAX};
use highwater_observe::warn;
use highwater_records::format::offset_index::ENTRY_LEN;
use highwater_records::format::{offset_index, time_index};
use highwater_types::Offset;

use crate::segment::findings::is_damage;
use crate::segment::index::{EntryCounts, SegmentIndex};
use crate::segment::scan::BatchReader;
use crate::segment::{FileKind, Segment, SegmentFiles, base_offset_of, file_name, txn_index};

/// A segment as found on disk, before recovery.
#[derive(Clone, Debug)]
pub(crate) struct DiscoveredSegment {
    pub(crate) segment: Arc<Segment>,
    /// The length of the `.log` file.
    pub(crate) len: u64,
    /// An index is missing or malformed.
    pub(crate) must_be_rebuilt: bool,
    pub(crate) has_transaction_index: bool,
}

impl DiscoveredSegment {
    /// Accepts the segment, which ends at offset `end`, without a scan. Readers verify what they
    /// use.
    pub(crate) fn trust_up_to(&self, end: Offset) {
        self.segment.set_preexisting(self.len, end, self.has_transaction_index);
    }
}

/// Returns all segments in order, and deletes index files that have no `.log`.
pub(crate) fn discover_segments(
    files: &Arc<dyn FileSystem>,
    directory: &Arc<Path>,
    names: &BTreeSet<String>,
) -> io::Result<Vec<DiscoveredSegment>> {
    let is_log = |base_offset: Offset| names.contains(&file_name(base_offset, FileKind::Log));
    let mut found = Vec::new();
    for name in names {
        let Some(base_offset) = base_offset_of(name) else { continue };
        if *name == file_name(base_offset, FileKind::Log) {
            found.push(discover_segment(files, directory, names, base_offset)?);
        } else if !is_log(base_offset) && is_index(name) {
            let path = directory.join(name);
            // A power failure during a roll can leave an empty one.
            if files.stat(&path)?.is_some_and(|stat| stat.len_bytes > 0) {
                warn!(directory = %directory.display(), name, "deleting an index whose segment is missing; unless retention deleted that segment, its records are lost");
            }
            files.remove_file(&path)?;
        }
    }
    let lengths = found.iter().map(|found| (found.segment.base_offset, found.len));
    for base in overtaken_segments(files.as_ref(), directory, lengths)? {
        warn!(directory = %directory.display(), %base, "deleting an empty segment that a failed roll has left inside its predecessor");
        for kind in
            [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TransactionIndex, FileKind::Log]
        {
            files.remove_if_there(&directory.join(file_name(base, kind)))?;
        }
        files.sync_dir(directory)?;
        found.retain(|found| found.segment.base_offset != base);
    }
    Ok(found)
}

fn is_index(name: &str) -> bool {
    let kinds = [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TransactionIndex];
    kinds.iter().any(|kind| name.ends_with(&format!(".{}", kind.extension())))
}

fn discover_segment(
    files: &Arc<dyn FileSystem>,
    directory: &Arc<Path>,
    names: &BTreeSet<String>,
    base_offset: Offset,
) -> io::Result<DiscoveredSegment> {
    let segment_files = SegmentFiles::new(Arc::clone(files), Arc::clone(directory), base_offset);
    let len_of = |kind| -> io::Result<Option<u64>> {
        if !names.contains(&file_name(base_offset, kind)) {
            return Ok(None);
        }
        Ok(files.stat(&segment_files.path(kind))?.map(|stat| stat.len_bytes))
    };
    let len = len_of(FileKind::Log)?.unwrap_or(0);
    let offsets =
        len_of(FileKind::OffsetIndex)?.and_then(|len| entries(len, offset_index::ENTRY_LEN));
    let times = len_of(FileKind::TimeIndex)?.and_then(|len| entries(len, time_index::ENTRY_LEN));
    // An empty segment has no index files yet.
    let mut must_be_rebuilt = len > 0 && (offsets.is_none() || times.is_none());
    let counts = EntryCounts { offsets: offsets.unwrap_or(0), times: times.unwrap_or(0) };
    let index = Arc::new(SegmentIndex::new(base_offset, counts));
    let segment = Segment::new(base_offset, Arc::new(segment_files), index, len);
    let has_transaction_index = names.contains(&file_name(base_offset, FileKind::TransactionIndex));
    if has_transaction_index {
        match txn_index::read(&segment) {
            Ok(aborted) => segment.set_aborted(&aborted),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => must_be_rebuilt = true,
            Err(error) => return Err(error),
        }
    }
    Ok(DiscoveredSegment {
        segment: Arc::new(segment),
        len,
        must_be_rebuilt,
        has_transaction_index,
    })
}

/// Number of entries, `None` if the last one is torn.
fn entries(len: u64, entry_len: usize) -> Option<usize> {
    let len = usize::try_from(len).ok()?;
    len.is_multiple_of(entry_len).then_some(len / entry_len)
}

impl DiscoveredSegment {
    /// Reports each missing or malformed index of a segment that was completely synced.
    pub(crate) fn report_unusable_indexes(&self) -> io::Result<()> {
        let files = &self.segment.files;
        let kinds = [
            (FileKind::OffsetIndex, offset_index::ENTRY_LEN),
            (FileKind::TimeIndex, time_index::ENTRY_LEN),
        ];
        for (kind, entry_len) in kinds {
            match files.open_once(kind).and_then(|file| file.len()) {
                Ok(len) if len.is_multiple_of(entry_len as u64) => {}
                Ok(_) => files.report_index(kind, "the index ends within an entry"),
                Err(error) if is_damage(&error) => files.report_index(kind, "the index is missing"),
                Err(error) => return Err(error),
            }
        }
        if self.has_transaction_index
            && let Err(error) = txn_index::read(&self.segment)
        {
            files.report_index(FileKind::TransactionIndex, &error.to_string());
        }
        Ok(())
    }
}

/// Returns the base offsets of the empty segments that lie inside their predecessor, to which an
/// earlier release went on appending after a failed roll. `segments` has base offsets and lengths,
/// in order. Reads files only if a segment is empty. Blocks.
pub(crate) fn overtaken_segments(
    files: &dyn FileSystem,
    directory: &Path,
    segments: impl Iterator<Item = (Offset, u64)>,
) -> io::Result<Vec<Offset>> {
    let mut overtaken = Vec::new();
    let mut previous = None;
    for (base, len) in segments {
        if len > 0 {
            previous = Some((base, len));
        } else if let Some(previous) = previous
            && reaches(files, directory, previous, base)?
        {
            overtaken.push(base);
        }
    }
    Ok(overtaken)
}

/// True if one of its batches ends just below `offset`, and a valid one begins there.
fn reaches(
    files: &dyn FileSystem,
    directory: &Path,
    (base, len): (Offset, u64),
    offset: Offset,
) -> io::Result<bool> {
    let index = files.read_up_to(
        &directory.join(file_name(base, FileKind::OffsetIndex)),
        SEGMENT_FILE_BYTES_MAX,
    )?;
    let index = index.unwrap_or_default();
    let entries = index.as_chunks::<ENTRY_LEN>().0.iter().map(|entry| u64::from_be_bytes(*entry));
    let below = entries.take_while(|entry| *entry > 0 && base.plus((entry >> 32) as i64) < offset);
    let position = below.last().map_or(0, |entry| entry & u64::from(u32::MAX));
    let file = files.open(&directory.join(file_name(base, FileKind::Log)), OpenMode::ReadOnly)?;
    let mut reader = BatchReader::new(file, position.min(len), len);
    let mut end = None;
    while let Some((_, batch)) = reader.next()? {
        if batch.offset_field() >= offset {
            return Ok(end == Some(offset)
                && batch.offset_field() == offset
                && batch.verify().is_ok());
        }
        end = Some(batch.last_offset().plus(1));
    }
    Ok(false)
}
