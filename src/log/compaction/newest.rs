//! The first pass of a round: finds the newest record of each key in the dirty part of a log
//! (Kafka's `buildOffsetMap`), with the key map in memory or, if the keys do not fit, through a
//! spill file.

use std::sync::Arc;

use highwater_env::ByteBudget;
use highwater_observe::warn;
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::legacy::LegacyMessages;
use highwater_records::marker::read_marker;
use highwater_records::reader::for_each_record;
use highwater_records::record::Record;
use highwater_records::scan::StoredBatch;
use highwater_types::Offset;

use super::key_map::{InsertError, KeyHash, KeyMap, PREFETCH_KEYS};
use super::source::{CleaningSource, SegmentScan};
use super::spill::{NumberedRecords, SPILL_MEMORY_BYTES_MIN, Spill};
use super::superseded::Superseded;
use super::transactions::CleanedTransactions;
use super::{CleanError, CleaningLimits, DirtyRange, Throttler};
use crate::segment::Segment;
use crate::validation::compacted_bytes_max;

/// The bitmap of superseded records may use this fraction of the key map's memory in addition. A
/// 128 MiB map, which is full at five million keys, gets bits for 67 million records.
const BITMAP_DIVISOR: usize = 16;

#[derive(Debug)]
pub(super) struct NewestRecords {
    pub(super) keys: KeyMap,
    pub(super) superseded: Superseded,
    /// Replaces the other two fields, which are then empty.
    pub(super) numbered: Option<NumberedRecords>,
    /// The result covers all records below this offset.
    pub(super) end: Offset,
}

pub(super) struct FirstPass<'p> {
    pub(super) source: &'p CleaningSource,
    pub(super) range: DirtyRange,
    pub(super) limits: CleaningLimits,
    pub(super) budget: &'p Arc<ByteBudget>,
    pub(super) throttler: &'p dyn Throttler,
}

impl FirstPass<'_> {
    /// Maps as much of the range as possible. Blocks.
    pub(super) fn run(&self) -> Result<NewestRecords, CleanError> {
        let mapped = self.map()?;
        let mapped_to = mapped.end;
        if mapped_to >= self.range.to || self.limits.keys.bytes_max < SPILL_MEMORY_BYTES_MIN {
            return Ok(mapped);
        }
        drop(mapped);
        match self.spill() {
            Ok(spilled) if spilled.end >= mapped_to => return Ok(spilled),
            // The clean part alone has more records than the bitmap can hold.
            Ok(_) => {}
            Err(error @ (CleanError::NoRoom | CleanError::NoMemory)) => warn!(
                directory = %self.source.directory.display(), %error,
                "failed to spill the cleaner's keys to a temporary file; cleaning the log in several rounds"
            ),
            Err(error) => return Err(error),
        }
        self.map()
    }

    fn map(&self) -> Result<NewestRecords, CleanError> {
        let mut keys = self.empty_map();
        let bits_max = self.limits.keys.bytes_max / BITMAP_DIVISOR;
        let mut superseded = Superseded::new(self.range.from, bits_max, Arc::clone(self.budget));
        let end = self.read(self.range, &mut keys, Target::Map(&mut superseded))?;
        Ok(NewestRecords { keys, superseded, numbered: None, end })
    }

    /// Reads the clean part too, since no map will remain in which to look up its keys.
    fn spill(&self) -> Result<NewestRecords, CleanError> {
        let mut keys = self.empty_map();
        let mut spill = Spill::create(self.source, self.limits.keys, self.budget)?;
        let whole = DirtyRange { from: Offset::ZERO, to: self.range.to };
        let end = self.read(whole, &mut keys, Target::Spill(&mut spill))?;
        let superseded = Superseded::new(self.range.from, 0, Arc::clone(self.budget));
        Ok(NewestRecords { keys, superseded, numbered: Some(spill.resolve(self.throttler)?), end })
    }

    fn empty_map(&self) -> KeyMap {
        KeyMap::new(self.limits.keys, Arc::clone(self.budget), self.source.env.random.next_u64())
    }

    fn read(
        &self,
        range: DirtyRange,
        keys: &mut KeyMap,
        target: Target<'_>,
    ) -> Result<Offset, CleanError> {
        Mapping {
            source: self.source,
            range,
            keys,
            target,
            read_bytes: self.limits.buffer_bytes,
            throttler: self.throttler,
            found: Vec::new(),
        }
        .run()
    }
}

/// Fills the key map or the spill file.
struct Mapping<'m> {
    source: &'m CleaningSource,
    range: DirtyRange,
    keys: &'m mut KeyMap,
    target: Target<'m>,
    read_bytes: usize,
    throttler: &'m dyn Throttler,
    /// The keys of the current batch; a field so that its buffer is reused.
    found: Vec<RecordKey>,
}

enum Target<'m> {
    /// The key map; superseded offsets are marked in this bitmap.
    Map(&'m mut Superseded),
    /// The spill file; the key map only computes the hashes.
    Spill(&'m mut Spill),
}

pub(super) struct RecordKey {
    hash: KeyHash,
    offset: Offset,
    /// The index of the record in its batch.
    index: u32,
}

/// The map became full within a batch.
struct MapFull(InsertError);

struct Progress {
    /// The offset after the last batch whose keys are all in the map.
    end: Offset,
    transactions: CleanedTransactions,
}

impl Mapping<'_> {
    /// Maps the range, or as much as fits. Returns the offset after the last completely mapped
    /// batch. Blocks.
    fn run(mut self) -> Result<Offset, CleanError> {
        let DirtyRange { from, to } = self.range;
        if from >= to {
            return Ok(from);
        }
        let mut progress = Progress { end: from, transactions: CleanedTransactions::default() };
        for (segment, end) in self.source.segments_between(from, to) {
            if let Some(MapFull(full)) = self.map_segment(&segment, end, &mut progress)? {
                return match full {
                    _ if progress.end > from => Ok(progress.end),
                    InsertError::Limit => Err(CleanError::KeysDoNotFit { offset: progress.end }),
                    InsertError::Memory => Err(CleanError::NoMemory),
                };
            }
            // An earlier cleaning may have left a gap before the next segment.
            progress.end = progress.end.max(end);
        }
        Ok(progress.end)
    }

    fn map_segment(
        &mut self,
        segment: &Segment,
        end: Offset,
        progress: &mut Progress,
    ) -> Result<Option<MapFull>, CleanError> {
        let mut scan =
            SegmentScan::begin(self.source, segment, end, self.range.from, self.read_bytes)?;
        let mut aborted = self.source.aborted_in(segment.base_offset.max(self.range.from)..end);
        loop {
            let Some(batch) = scan.next()? else { return Ok(None) };
            let len = batch.bytes().len();
            let last_offset = batch.last_offset();
            if matches!(self.target, Target::Map(_)) {
                // Count the dirty part only once for this pass, even if it is read again for the
                // spill file.
                self.throttler.has_read(len as u64);
            }
            self.throttler.go_on(len as u64).map_err(|_| CleanError::Stopped)?;
            if let Err(damage) = batch.verify() {
                return Err(scan.damaged(len, damage));
            }
            progress.transactions.add_aborted(aborted.due_at(&batch)?);
            self.found.clear();
            let records = match batch.header() {
                None => self.find_in_messages(&batch),
                Some(header) if header.is_control() => {
                    let marker = read_marker(&header, batch.bytes());
                    progress.transactions.on_control_batch(&header, marker);
                    Ok(0)
                }
                Some(header) if progress.transactions.on_data_batch(&header) => {
                    Ok(header.records_count.unsigned_abs())
                }
                Some(header) => self.find_in_records(&header, &batch),
            };
            let records = records.map_err(|reason| scan.damaged(len, reason))?;
            if let Err(full) = self.store_batch_keys(records)? {
                return Ok(Some(MapFull(full)));
            }
            progress.end = progress.end.max(last_offset.plus(1));
        }
    }

    /// Returns the number of records.
    fn find_in_records(
        &mut self,
        header: &BatchHeader,
        batch: &StoredBatch<'_>,
    ) -> Result<u32, String> {
        let records = &batch.bytes()[HEADER_LEN..];
        let mut count = 0;
        let bytes_max = compacted_bytes_max(&self.source.settings);
        let found = |record: &Record<'_>| {
            self.found(record.offset(header), count, record.key);
            count += 1;
        };
        for_each_record(header, records, bytes_max, found).map_err(|error| error.to_string())?;
        Ok(count)
    }

    /// Returns the number of messages.
    fn find_in_messages(&mut self, batch: &StoredBatch<'_>) -> Result<u32, String> {
        let bytes_max = compacted_bytes_max(&self.source.settings);
        let messages = LegacyMessages::read(batch, bytes_max).map_err(|error| error.to_string())?;
        let mut count = 0;
        for message in messages.iter() {
            self.found(message.offset, count, message.key);
            count += 1;
        }
        Ok(count)
    }

    #[inline]
    fn found(&mut self, offset: Offset, index: u32, key: Option<&[u8]>) {
        if let Some(key) = key
            && offset >= self.range.from
        {
            self.found.push(RecordKey { hash: self.keys.hash(key), offset, index });
        }
    }

    /// Stores the collected keys of a batch of `records` records.
    fn store_batch_keys(&mut self, records: u32) -> Result<Result<(), InsertError>, CleanError> {
        match &mut self.target {
            Target::Map(superseded) => Ok(put_in_map(&self.found, self.keys, superseded)),
            Target::Spill(spill) => match spill.number(records.into()) {
                Ok(first) => {
                    let put = |key: &RecordKey| spill.put(key.hash, first + u64::from(key.index));
                    self.found.iter().try_for_each(put).map(Ok).map_err(CleanError::from_write)
                }
                Err(full) => Ok(Err(full)),
            },
        }
    }
}

fn put_in_map(
    found: &[RecordKey],
    keys: &mut KeyMap,
    superseded: &mut Superseded,
) -> Result<(), InsertError> {
    for found in found.chunks(PREFETCH_KEYS) {
        keys.prefetch(found.iter().map(|key| key.hash));
        for key in found {
            if let Some(older) = keys.put(key.hash, key.offset)? {
                superseded.mark(older);
            }
        }
    }
    Ok(())
}
