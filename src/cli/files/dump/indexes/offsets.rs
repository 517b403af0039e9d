//! The offset index (`.index`), which maps the last offset of a batch to its position.

use std::io;

use highwater_records::format::offset_index::{ENTRY_LEN, OffsetEntry};
use highwater_types::Offset;

use super::{IndexKind, SegmentCursor};
use crate::dump::DumpError;
use crate::dump::entry::Entry;
use crate::dump::output::Output;

/// Checks each entry against the previous entry and the segment.
pub(in crate::dump) struct OffsetIndex {
    previous: OffsetEntry,
    log: Option<SegmentCursor>,
}

impl IndexKind<ENTRY_LEN> for OffsetIndex {
    type Entry = OffsetEntry;

    const NAME: &'static str = "offset index";

    fn begin(base: Offset, log: Option<SegmentCursor>) -> Self {
        Self { previous: OffsetEntry { offset: base.plus(-1), position: 0 }, log }
    }

    fn may_be_zero(_file_bytes: u64) -> bool {
        false
    }

    fn offset(entry: OffsetEntry) -> Offset {
        entry.offset
    }

    fn show(entry: OffsetEntry) -> Entry {
        let shown = Entry::new("entry").with("offset", entry.offset.get());
        shown.with("position", u64::from(entry.position))
    }

    fn check(
        &mut self,
        at: u64,
        entry: OffsetEntry,
        output: &mut Output<'_>,
    ) -> Result<(), DumpError> {
        let previous = std::mem::replace(&mut self.previous, entry);
        let in_order = check_order(at, previous, entry, output)?;
        match &mut self.log {
            Some(log) if in_order => check(at, entry, log, output),
            _ => Ok(()),
        }
    }
}

fn check_order(
    at: u64,
    previous: OffsetEntry,
    entry: OffsetEntry,
    output: &mut Output<'_>,
) -> io::Result<bool> {
    if entry.offset > previous.offset && entry.position > previous.position {
        return Ok(true);
    }
    let text = format!(
        "entries out of order: offset {} at {} follows offset {} at {}",
        entry.offset, entry.position, previous.offset, previous.position
    );
    output.problem(Some(at), &text)?;
    Ok(false)
}

/// As in Kafka, the batch at the indexed position must end with the indexed offset.
fn check(
    at: u64,
    entry: OffsetEntry,
    log: &mut SegmentCursor,
    output: &mut Output<'_>,
) -> Result<(), DumpError> {
    let position = u64::from(entry.position);
    while log.current.is_some_and(|batch| batch.position < position) {
        log.advance().map_err(DumpError::Read)?;
    }
    let what = match log.current {
        Some(batch) if batch.position == position && batch.last_offset == entry.offset => {
            return Ok(());
        }
        Some(batch) if batch.position == position => {
            format!("where the batch ends at offset {}", batch.last_offset)
        }
        Some(_) => "which is not the start of a batch".to_owned(),
        None => format!("past the last batch of the {}-byte segment", log.scanner.end()),
    };
    let text =
        format!("the entry for offset {} points to position {position}, {what}", entry.offset);
    Ok(output.problem(Some(at), &text)?)
}
