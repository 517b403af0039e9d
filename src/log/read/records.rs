//! Reads a log record by record: a range of offsets, for the broker to copy them, or the whole log
//! with its transaction markers, from which coordinators load their state.

use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use highwater_config::Codec;
use highwater_env::{ByteBudget, GrowError};
use highwater_records::batch::HEADER_LEN;
use highwater_records::legacy::LegacyMessages;
use highwater_records::marker::read_marker;
use highwater_records::reader::{ReadRecordError, RecordReader, STORED_BYTES_MAX};
use highwater_records::record::Headers;
use highwater_records::scan::StoredBatch;
use highwater_types::{Offset, ProducerId, Timestamp, TransactionResult};

use super::view::LogView;
use crate::error::invalid_data;
use crate::loss::covers_loss;
use crate::segment::scan::{BatchReader, HeaderScan};
use crate::segment::{Access, FileKind};

/// A data record of a batch of any magic.
#[derive(Clone, Copy, Debug)]
pub struct StoredRecord<'a> {
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// `None` before magic 2.
    headers: Option<Headers<'a>>,
    pub codec: Codec,
    pub is_transactional: bool,
}

impl StoredRecord<'_> {
    pub fn headers(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> + Clone {
        self.headers.iter().flat_map(Headers::iter)
    }
}

type Visitor<'v> = dyn FnMut(StoredRecord<'_>) -> ControlFlow<()> + 'v;

impl LogView {
    /// Visits the data records in `range` in order, including those of aborted transactions.
    /// Decompression is charged to `budget`. Blocks.
    ///
    /// Corruption, or a record that can never fit the budget, is an error of kind `InvalidData`.
    pub fn read_records(
        &self,
        range: Range<Offset>,
        budget: &Arc<ByteBudget>,
        visit: &mut Visitor<'_>,
    ) -> io::Result<()> {
        let range = range.start.max(self.log_start)..range.end.min(self.log_end);
        if range.is_empty() {
            return Ok(());
        }
        for (number, segment) in self.segments.iter_from(range.start) {
            let mut from = range.start.max(segment.base_offset);
            if from >= range.end {
                break;
            }
            if let Some(first) = self.locate(number, from, Access::Blocking)? {
                let position = first?.position;
                let end = self.visit_segment(number, position, &range, budget, visit)?;
                let ControlFlow::Continue(end) = end else { break };
                from = end;
            }
            self.check_gap(number, from, Access::Blocking)?;
        }
        Ok(())
    }

    /// Visits the batches from `position` on. Continues with the offset after the last one.
    fn visit_segment(
        &self,
        number: usize,
        position: u64,
        range: &Range<Offset>,
        budget: &Arc<ByteBudget>,
        visit: &mut Visitor<'_>,
    ) -> io::Result<ControlFlow<(), Offset>> {
        let file = self.segments[number].open_log(Access::Blocking)?;
        let scan = HeaderScan::new(Arc::clone(&file), position, self.segment_len(number));
        let mut scan = self.verifying_scan(number, scan)?;
        let mut end = range.start;
        while let Some(next) = scan.next()? {
            let located =
                next.map_err(|corrupt| self.report_corrupt(number, corrupt, Access::Blocking))?;
            let bytes = located.read_batch(file.as_ref())?;
            let batch = StoredBatch::first(&bytes).ok_or(io::ErrorKind::InvalidData)?;
            end = located.last_offset.plus(1);
            if visit_batch(&batch, range, budget, visit)?.is_break() || end >= range.end {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(end))
    }
}

/// [`LogView::read_records`] for one batch. An exhausted budget is an error of kind `OutOfMemory`.
pub fn visit_batch(
    batch: &StoredBatch<'_>,
    range: &Range<Offset>,
    budget: &Arc<ByteBudget>,
    visit: &mut Visitor<'_>,
) -> io::Result<ControlFlow<()>> {
    visit_records(batch, range, Some(budget), visit)
}

/// As [`visit_batch`]. Without a budget, decompression is not accounted.
fn visit_records(
    batch: &StoredBatch<'_>,
    range: &Range<Offset>,
    budget: Option<&Arc<ByteBudget>>,
    visit: &mut Visitor<'_>,
) -> io::Result<ControlFlow<()>> {
    batch.verify().map_err(invalid_data)?;
    let Some(header) = batch.header() else {
        let messages = LegacyMessages::read(batch, STORED_BYTES_MAX).map_err(invalid_data)?;
        let mut wanted = messages.iter().filter(|message| range.contains(&message.offset));
        return Ok(wanted.try_for_each(|message| {
            visit(StoredRecord {
                offset: message.offset,
                timestamp: message.timestamp,
                key: message.key,
                value: message.value,
                headers: None,
                codec: Codec::None,
                is_transactional: false,
            })
        }));
    };
    if header.is_control() {
        return Ok(ControlFlow::Continue(()));
    }
    let codec = header.codec().map_err(invalid_data)?;
    let is_transactional = header.is_transactional();
    let reader = RecordReader::new(&header, &batch.bytes()[HEADER_LEN..], STORED_BYTES_MAX);
    let mut reader = reader.map_err(invalid_data)?.with_budget(budget);
    while let Some(record) = reader.next() {
        let record = record.map_err(read_error)?;
        let offset = record.offset(&header);
        let stored = StoredRecord {
            offset,
            timestamp: record.timestamp(&header),
            key: record.key,
            value: record.value,
            headers: Some(record.headers),
            codec,
            is_transactional,
        };
        if offset >= range.end || offset >= range.start && visit(stored).is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

fn read_error(error: ReadRecordError) -> io::Error {
    match error {
        ReadRecordError::Memory(GrowError::Now) => {
            io::Error::new(io::ErrorKind::OutOfMemory, error)
        }
        _ => invalid_data(error),
    }
}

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
