//! Reads the batches and single records of a schedule partition. Everything here blocks.

use std::io;
use std::ops::Range;

use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::reader::{RecordReader, STORED_BYTES_MAX};
use highwater_records::record::{Record, Records};
use highwater_records::scan::{StoredBatch, scan};
use highwater_storage::checksum;
use highwater_types::{Offset, ProducerId};

use super::timer::Timer;
use crate::error::invalid_data;
use crate::read::view::{LogView, ReadError, ReadLimit};
use crate::slice::Slice;

/// The size of one sequential read, unless its first batch is larger.
const READ_BYTES: usize = 256 << 10;

/// Reads the batches at the start of `offsets`. The last one may be partial.
pub fn read_batches(view: &LogView, offsets: Range<Offset>) -> io::Result<Vec<u8>> {
    let limit = ReadLimit { end: offsets.end, bytes_max: READ_BYTES, first_batch_whole: true };
    let slice = match view.read_tail(offsets.start, limit).map_err(to_io_error)? {
        Some(slice) => slice,
        None => view.read_files(offsets.start, limit).map_err(to_io_error)?,
    };
    slice.load()
}

/// Iterates over what [`read_batches`] has returned. Fails if its first batch is not whole, or the
/// offsets go back, which no checksum shows. Reading on from there would repeat forever.
pub fn whole_batches(bytes: &[u8]) -> io::Result<impl Iterator<Item = (usize, StoredBatch<'_>)>> {
    if !bytes.is_empty() && StoredBatch::first(bytes).is_none() {
        return Err(invalid_data("a batch has invalid framing"));
    }
    let mut last = None;
    for (_, batch) in scan(bytes) {
        if let Some(last) = last.replace(batch.last_offset())
            && batch.offset_field() <= last
        {
            let text = format!("a batch at offset {} follows offset {last}", batch.offset_field());
            return Err(invalid_data(text));
        }
    }
    Ok(scan(bytes))
}

/// Visits a producer's transactional batches at the start of `offsets`, and returns the offset at
/// which to go on.
pub(super) fn read_transaction(
    view: &LogView,
    producer: ProducerId,
    offsets: Range<Offset>,
    mut visit: impl FnMut(&StoredBatch<'_>) -> io::Result<()>,
) -> io::Result<Offset> {
    let mut next = offsets.end;
    for (_, batch) in whole_batches(&read_batches(view, offsets)?)? {
        if let Some(header) = batch.header()
            && header.is_transactional()
            && header.producer_id == producer
        {
            visit(&batch)?;
        }
        next = batch.last_offset().plus(1);
    }
    Ok(next)
}

/// Verifies a batch, and visits its records unless it is a control batch or a legacy message.
pub fn for_each_record(
    batch: &StoredBatch<'_>,
    mut visit: impl FnMut(&BatchHeader, &Record<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let invalid = |error: &dyn std::fmt::Display| {
        invalid_data(format!("the batch at offset {} is damaged: {error}", batch.offset_field()))
    };
    batch.verify().map_err(|error| invalid(&error))?;
    let Some(header) = batch.header().filter(|header| !header.is_control()) else { return Ok(()) };
    let reader = RecordReader::new(&header, &batch.bytes()[HEADER_LEN..], STORED_BYTES_MAX);
    let mut reader = reader.map_err(|error| invalid(&error))?;
    while let Some(record) = reader.next() {
        visit(&header, &record.map_err(|error| invalid(&error))?)?;
    }
    Ok(())
}

/// Visits the records of `timers`, which must be ascending by offset. Those that are not in the log
/// are left out.
pub fn read_records(
    view: &LogView,
    mut timers: &[Timer],
    mut visit: impl FnMut(&BatchHeader, &Record<'_>),
) -> io::Result<()> {
    timers = &timers[timers.partition_point(|timer| timer.key.offset() < view.log_start)..];
    while let Some(first) = timers.first() {
        let Some((header, slice)) = locate(view, first.key.offset())? else { return Ok(()) };
        let count = timers.partition_point(|timer| timer.key.offset() <= header.last_offset());
        let (mut wanted, rest) = timers.split_at(count.max(1));
        timers = rest;
        while let Some(timer) = wanted.first()
            && read_single(&header, &slice, timer, &mut visit)?
        {
            wanted = &wanted[1..];
        }
        if wanted.is_empty() {
            continue;
        }
        let bytes = slice.load()?;
        let batch = StoredBatch::first(&bytes).ok_or(io::ErrorKind::InvalidData)?;
        for_each_record(&batch, |header, record| {
            let offset = record.offset(header);
            if wanted.binary_search_by_key(&offset, |timer| timer.key.offset()).is_ok() {
                visit(header, record);
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Reads one record of an uncompressed batch by its position. Returns false if it is not there.
fn read_single(
    header: &BatchHeader,
    batch: &Slice,
    timer: &Timer,
    visit: &mut impl FnMut(&BatchHeader, &Record<'_>),
) -> io::Result<bool> {
    let range = timer.position as usize..timer.position as usize + timer.bytes as usize;
    if timer.position == 0 || range.end > batch.len {
        return Ok(false);
    }
    let bytes = batch.load_range(range)?;
    let record = Records::new(&bytes, 1).next().and_then(Result::ok);
    let is_intact = checksum::crc32c(&bytes) == timer.crc;
    let record = record.filter(|record| is_intact && record.offset(header) == timer.key.offset());
    Ok(record.inspect(|record| visit(header, record)).is_some())
}

/// The header of the first batch that ends at or above `offset`.
pub(super) fn header_at(view: &LogView, offset: Offset) -> io::Result<Option<BatchHeader>> {
    Ok(locate(view, offset)?.map(|(header, _)| header))
}

fn locate(view: &LogView, offset: Offset) -> io::Result<Option<(BatchHeader, Slice)>> {
    let one_batch = ReadLimit { end: view.log_end, bytes_max: 1, first_batch_whole: true };
    let slice = view.read_files(offset, one_batch).map_err(to_io_error)?;
    let header = BatchHeader::parse(&slice.load_range(0..HEADER_LEN.min(slice.len))?);
    Ok(header.map(|header| (header, slice)))
}

fn to_io_error(error: ReadError) -> io::Error {
    match error {
        ReadError::Io(error) => error,
        ReadError::OutOfRange { .. } => io::Error::other(error),
    }
}
