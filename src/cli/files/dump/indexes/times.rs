//! The time index (`.timeindex`), which maps the largest timestamp so far to the last offset of the
//! first batch that reached it.

use std::io;

use highwater_records::format::time_index::{ENTRY_LEN, TimeEntry};
use highwater_types::{Offset, Timestamp};

use super::{IndexKind, SegmentCursor};
use crate::dump::DumpError;
use crate::dump::entry::Entry;
use crate::dump::output::Output;

/// Checks each entry against the previous entry, the segment, and the largest timestamp of the
/// batches before it.
pub(in crate::dump) struct TimeIndex {
    previous: TimeEntry,
    log: Option<SegmentCursor>,
    largest: Timestamp,
}

impl IndexKind<ENTRY_LEN> for TimeIndex {
    type Entry = TimeEntry;

    const NAME: &'static str = "time index";

    fn begin(base: Offset, log: Option<SegmentCursor>) -> Self {
        let previous = TimeEntry { timestamp: Timestamp::NONE, offset: base };
        Self { previous, log, largest: Timestamp::NONE }
    }

    /// A single all-zero entry is valid: a record with timestamp 0.
    fn may_be_zero(file_bytes: u64) -> bool {
        file_bytes <= ENTRY_LEN as u64
    }

    fn offset(entry: TimeEntry) -> Offset {
        entry.offset
    }

    fn show(entry: TimeEntry) -> Entry {
        let shown = Entry::new("entry").time("timestamp", entry.timestamp);
        shown.with("offset", entry.offset.get())
    }

    fn check(
        &mut self,
        at: u64,
        entry: TimeEntry,
        output: &mut Output<'_>,
    ) -> Result<(), DumpError> {
        let previous = std::mem::replace(&mut self.previous, entry);
        if check_order(at, previous, entry, output)? {
            self.check_with_log(at, entry, output)?;
        }
        Ok(())
    }
}

impl TimeIndex {
    /// As in Kafka, a batch must end with the indexed offset and have the indexed timestamp. In
    /// addition no earlier batch may have a larger timestamp, which lookups by timestamp rely on.
    fn check_with_log(
        &mut self,
        at: u64,
        entry: TimeEntry,
        output: &mut Output<'_>,
    ) -> Result<(), DumpError> {
        let Some(log) = &mut self.log else { return Ok(()) };
        while let Some(batch) = log.current.filter(|batch| batch.last_offset < entry.offset) {
            self.largest = self.largest.max(batch.max_timestamp);
            log.advance().map_err(DumpError::Read)?;
        }
        let what = match log.current {
            Some(batch) if batch.last_offset != entry.offset => {
                "which is not the last offset of a batch".to_owned()
            }
            Some(batch) if batch.max_timestamp != entry.timestamp => {
                format!("but that batch has timestamp {}", batch.max_timestamp)
            }
            Some(_) if self.largest > entry.timestamp => {
                format!("but an earlier record has timestamp {}", self.largest)
            }
            Some(_) => return Ok(()),
            None => "which is past the last batch of the segment".to_owned(),
        };
        let text =
            format!("timestamp {} is indexed at offset {}, {what}", entry.timestamp, entry.offset);
        Ok(output.problem(Some(at), &text)?)
    }
}

fn check_order(
    at: u64,
    previous: TimeEntry,
    entry: TimeEntry,
    output: &mut Output<'_>,
) -> io::Result<bool> {
    if entry.timestamp > previous.timestamp && entry.offset >= previous.offset {
        return Ok(true);
    }
    let text = format!(
        "entries out of order: timestamp {} at offset {} follows timestamp {} at offset {}",
        entry.timestamp, entry.offset, previous.timestamp, previous.offset
    );
    output.problem(Some(at), &text)?;
    Ok(false)
}
