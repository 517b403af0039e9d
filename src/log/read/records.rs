//! Reads the records in a range of offsets, for the broker to copy them.

use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use highwater_config::Codec;
use highwater_env::{ByteBudget, GrowError};
use highwater_records::batch::HEADER_LEN;
use highwater_records::legacy::LegacyMessages;
use highwater_records::reader::{ReadRecordError, RecordReader, STORED_BYTES_MAX};
use highwater_records::record::Headers;
use highwater_records::scan::StoredBatch;
use highwater_types::{Offset, Timestamp};

use super::view::LogView;
use crate::error::invalid_data;
use crate::segment::access::Access;
use crate::segment::header_scan::HeaderScan;

/// A data record of a batch of any magic.
#[derive(Clone, Copy, Debug)]
pub struct StoredRecord<'a> {
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// `None` before magic 2.
    headers: Option<Headers<'a>>,
    /// The codec of its batch.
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
pub(super) fn visit_records(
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
