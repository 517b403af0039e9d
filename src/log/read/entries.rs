//! A scan of every record of a log in order, with which coordinators load their state.

use std::io;
use std::ops::ControlFlow;

use highwater_records::marker::read_marker;
use highwater_records::scan::StoredBatch;
use highwater_types::{Offset, ProducerId, TransactionResult};

use super::records::visit_records;
use super::view::LogView;
use crate::error::invalid_data;
use crate::loss::covers_loss;
use crate::segment::FileKind;
use crate::segment::batch_reader::BatchReader;

/// A record or transaction marker with its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEntry<'a> {
    pub offset: Offset,
    pub kind: LogEntryKind<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogEntryKind<'a> {
    /// A data record; a key or value of `None` is null.
    Record {
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        /// The producer id, if the record is transactional.
        transaction: Option<ProducerId>,
    },
    Commit(ProducerId),
    Abort(ProducerId),
}

/// What a scan of a log finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scanned<'a> {
    Entry(LogEntry<'a>),
    /// A repair has given up records here.
    Loss,
}

impl LogView {
    /// Calls `each` for every entry from the log start offset to the log end offset, including
    /// those above the high watermark. Blocks. Corruption is an error of kind `InvalidData`.
    pub fn read_entries(&self, each: &mut dyn FnMut(LogEntry<'_>)) -> io::Result<()> {
        self.scan_entries(&mut |scanned| match scanned {
            Scanned::Entry(entry) => each(entry),
            Scanned::Loss => {}
        })
    }

    /// As [`Self::read_entries`], with the losses between them.
    pub fn scan_entries(&self, each: &mut dyn FnMut(Scanned<'_>)) -> io::Result<()> {
        for (number, segment) in self.segments.iter_from(self.log_start) {
            let len = self.segment_len(number);
            if len == 0 {
                // An empty segment may not have a file yet.
                continue;
            }
            let file = segment.files.open(FileKind::Log)?;
            let mut batches = BatchReader::new(file, 0, len);
            let mut remaining = segment.base_offset..self.segment_end_offset(number);
            while let Some((position, batch)) = batches.next()? {
                let first = batch.header().map_or(batch.last_offset(), |header| header.base_offset);
                if first < remaining.start || !remaining.contains(&batch.last_offset()) {
                    return Err(corrupt_batch(segment.base_offset, position));
                }
                remaining.start = batch.last_offset().plus(1);
                if batch.last_offset() >= self.log_start {
                    read_batch(&batch, self.log_start, &mut |entry| each(Scanned::Entry(entry)))?;
                    if batch.header().is_some_and(|header| covers_loss(&header)) {
                        each(Scanned::Loss);
                    }
                }
            }
            if batches.position() < len && !remaining.is_empty() {
                return Err(corrupt_batch(segment.base_offset, batches.position()));
            }
            if number < self.segments.sealed.len() {
                segment.files.close();
            }
        }
        Ok(())
    }
}

fn read_batch(
    batch: &StoredBatch<'_>,
    from: Offset,
    each: &mut dyn FnMut(LogEntry<'_>),
) -> io::Result<()> {
    let header = batch.header();
    let transactional = header.filter(|header| header.is_transactional());
    let transaction = transactional.map(|header| header.producer_id);
    // This also verifies a control batch, which has no record to visit.
    let _ = visit_records(batch, &(from..Offset::new(i64::MAX)), None, &mut |record| {
        let kind = LogEntryKind::Record { key: record.key, value: record.value, transaction };
        each(LogEntry { offset: record.offset, kind });
        ControlFlow::Continue(())
    })?;
    if let Some(header) = header
        && header.is_control()
        && let Some(marker) = read_marker(&header, batch.bytes())
    {
        let kind = match marker.outcome {
            TransactionResult::Commit => LogEntryKind::Commit(header.producer_id),
            TransactionResult::Abort => LogEntryKind::Abort(header.producer_id),
        };
        each(LogEntry { offset: header.base_offset, kind });
    }
    Ok(())
}

fn corrupt_batch(base: Offset, position: u64) -> io::Error {
    invalid_data(format!("segment {base} has a corrupt batch at or before position {position}"))
}
