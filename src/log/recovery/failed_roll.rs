//! Finds the empty segment of a failed roll, after which release 18a26b4 went on appending to the
//! previous segment.

use std::io;
use std::path::Path;

use highwater_env::{FileSystem, OpenMode, SEGMENT_FILE_BYTES_MAX};
use highwater_records::format::offset_index::ENTRY_LEN;
use highwater_types::Offset;

use crate::segment::batch_reader::BatchReader;
use crate::segment::{FileKind, file_name};

/// Returns the base offsets of the empty segments that lie inside their predecessor. `segments` has
/// base offsets and lengths, in order. Reads files only if a segment is empty. Blocks.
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
