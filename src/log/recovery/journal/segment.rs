//! Compares the journaled batches of one segment with its file, and writes those that it lacks.
//!
//! A batch is written only if the segment reaches its position and no other valid batch covers that
//! position, so that a stale entry cannot damage a log. A batch that differs only in the fields
//! outside its checksum is no other batch, but a damaged copy.

use std::io;
use std::sync::Arc;

use highwater_env::{File, is_disk_full};
use highwater_storage::journal::JournalReader;

use super::plan::Batches;
use crate::recovery::recover_segment::bypass_cache;
use crate::segment::scan::BatchReader;
use crate::write::directory_sync::sync_or_drop_cache;

/// How a segment differs from its journaled batches.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Difference {
    /// The batches that it lacks, and that a replay writes.
    pub(super) lacking: u64,
    /// The batches from the first whose position has another batch, or is beyond the end.
    pub(super) conflicting: u64,
    /// The first of those is beyond the end.
    pub(super) has_gap: bool,
}

/// What happens to a batch whose position is beyond the end of its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gaps {
    Conflict,
    /// It is written after zeros, which a repair then finds as damage.
    Leave,
}

/// Writes the lacking batches. All batches but the conflicting ones are durable afterwards. Blocks.
pub(super) fn restore(
    file: &Arc<dyn File>,
    reader: &JournalReader,
    batches: &Batches,
    gaps: Gaps,
) -> io::Result<Difference> {
    bypass_cache(file.as_ref())?;
    let len = file.len()?;
    let restored = compare(file, reader, batches, gaps, |batch, at| file.write_all_at(batch, at));
    if restored.as_ref().is_err_and(is_disk_full) {
        // The log stays offline, so the others may as well have the space.
        file.set_len(len)?;
    }
    let difference = restored?;
    if difference.lacking > 0 {
        sync_or_drop_cache(file.as_ref())?;
    }
    Ok(difference)
}

/// Calls `on_lacking` with each batch that the file lacks, and its position. Blocks.
pub(super) fn compare(
    file: &Arc<dyn File>,
    reader: &JournalReader,
    batches: &Batches,
    gaps: Gaps,
    mut on_lacking: impl FnMut(&[u8], u64) -> io::Result<()>,
) -> io::Result<Difference> {
    let mut len = file.len()?;
    let mut lacking = 0;
    let mut batch = Vec::new();
    let mut found = Vec::new();
    let mut valid_prefix = BatchReader::new(Arc::clone(file), 0, len);
    for (done, (position, journaled)) in batches.iter().enumerate() {
        let position = u64::from(*position);
        reader.read(*journaled, &mut batch)?;
        found.resize(batch.len(), 0);
        let read = file.read_at(&mut found, position)?;
        if found[..read] == batch {
            continue;
        }
        // A lost write reads as zeros. Anything else costs a scan.
        let is_hole = found[..read].iter().zip(&batch).all(|(is, was)| is == was || *is == 0);
        let has_gap = position > len && gaps == Gaps::Conflict;
        let is_own = is_hole || has_same_contents(&found[..read], &batch);
        if has_gap || (!is_own && has_valid_batch_at(&mut valid_prefix, position)?) {
            return Ok(Difference { lacking, conflicting: (batches.len() - done) as u64, has_gap });
        }
        on_lacking(&batch, position)?;
        let end = position + batch.len() as u64;
        len = len.max(end);
        valid_prefix = BatchReader::new(Arc::clone(file), end, len);
        lacking += 1;
    }
    Ok(Difference { lacking, conflicting: 0, has_gap: false })
}

/// Compares the checksums of two batches, and all that they cover.
fn has_same_contents(found: &[u8], batch: &[u8]) -> bool {
    const AT_MAGIC: usize = 16;
    found.get(AT_MAGIC..).is_some_and(|contents| batch.get(AT_MAGIC..) == Some(contents))
}

/// True if the valid batches at the reader's position extend beyond `position`.
fn has_valid_batch_at(reader: &mut BatchReader, position: u64) -> io::Result<bool> {
    while reader.position() <= position {
        if reader.next()?.is_none_or(|(_, batch)| batch.verify().is_err()) {
            return Ok(false);
        }
    }
    Ok(true)
}
