//! The first pass of a round: finds the newest offset of each key in the dirty part of a log
//! (Kafka's `buildOffsetMap`).

use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::legacy::LegacyMessages;
use highwater_records::marker::read_marker;
use highwater_records::reader::for_each_record;
use highwater_records::record::Record;
use highwater_records::scan::StoredBatch;
use highwater_types::Offset;

use super::key_map::{InsertError, KeyHash, KeyMap, PREFETCH_KEYS};
use super::source::{CleaningSource, SegmentScan};
use super::spill::Spill;
use super::superseded::Superseded;
use super::transactions::CleanedTransactions;
use super::{CleanError, DirtyRange, Throttler};
use crate::segment::Segment;
use crate::validation::compacted_bytes_max;

/// Fills the key map or the spill file.
pub(super) struct Mapping<'m> {
    pub(super) source: &'m CleaningSource,
    pub(super) range: DirtyRange,
    pub(super) keys: &'m mut KeyMap,
    pub(super) target: Target<'m>,
    pub(super) read_bytes: usize,
    pub(super) throttler: &'m dyn Throttler,
    /// The keys of the current batch; a field so that its buffer is reused.
    pub(super) found: Vec<RecordKey>,
}

pub(super) enum Target<'m> {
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
    pub(super) fn run(mut self) -> Result<Offset, CleanError> {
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
