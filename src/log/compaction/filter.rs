//! Decides which records of a batch are retained, and writes the result (Kafka's
//! `Cleaner.cleanInto` and `MemoryRecords.filterTo`). Does no I/O.
//!
//! | input | retained |
//! |---|---|
//! | record with a key | unless the mapped range has a newer record with that key |
//! | record without a key | never |
//! | tombstone | like any record, until the delete horizon that the first cleaning sets |
//! | data of an aborted transaction | never |
//! | transaction marker | while its transaction has data, then until the delete horizon |
//! | batch that loses no record | byte for byte |
//! | batch that loses all records | if producer state depends on it, or it ends the round |
//!
//! A retained message of magic 0 or 1 is converted to a magic 2 batch, as in Kafka 4.

use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_records::legacy::{LegacyDamage, LegacyMessages};
use highwater_records::marker::read_marker;
use highwater_records::reader::{ReadRecordError, STORED_BYTES_MAX, for_each_record};
use highwater_records::record::Record;
use highwater_records::scan::{BatchDamage, StoredBatch};
use highwater_types::{Offset, Timestamp};

use super::key_map::{KeyHash, KeyMap, PREFETCH_KEYS};
use super::rewrite::{self, rewrite_batch, rewrite_messages};
use super::source::LastRecords;
use super::spill::NumberedRecords;
use super::superseded::Superseded;
use super::transactions::{CleanedTransactions, MarkerRetention};
use crate::loss::covers_loss;

#[derive(Clone, Copy, Debug)]
pub(super) struct Rules<'r> {
    /// When the round began.
    pub(super) now: Timestamp,
    pub(super) delete_retention_ms: i64,
    /// Tombstones of magic 0 and 1 in this segment are too recent to remove.
    pub(super) keep_legacy_tombstones: bool,
    /// The key of every record below this offset is in the map.
    pub(super) clean_end: Offset,
    /// The end of the round. A batch that ends here is retained, even if empty, to preserve its
    /// last offset.
    pub(super) round_end: Offset,
    pub(super) keys: &'r KeyMap,
    /// The offsets that the map has shown to be superseded.
    pub(super) superseded: &'r Superseded,
    pub(super) last_records: &'r LastRecords,
}

/// Why a batch cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum FilterError {
    #[error(transparent)]
    Damage(#[from] BatchDamage),
    #[error(transparent)]
    Records(#[from] ReadRecordError),
    #[error(transparent)]
    Messages(#[from] LegacyDamage),
    #[error(transparent)]
    Rewrite(#[from] rewrite::RewriteError),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanerStats {
    pub bytes_read: u64,
    pub bytes_kept: u64,
    /// Records read, excluding those of aborted transactions.
    pub records_read: u64,
    pub records_kept: u64,
}

/// Whether a batch without records is retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EmptyBatch {
    Kept,
    Dropped,
}

/// Filters batches in log order.
#[derive(Debug)]
pub(super) struct Filter<'r> {
    rules: Rules<'r>,
    transactions: &'r mut CleanedTransactions,
    /// The records of the current batch and which are retained; fields so that their buffers are
    /// reused.
    records: Vec<Candidate>,
    kept: Vec<bool>,
    stats: &'r mut CleanerStats,
    /// Set if the keys did not fit the map. Every record of the log must then be filtered in order.
    numbered: Option<&'r mut NumberedRecords>,
}

/// The properties of a record that decide whether it is retained.
#[derive(Clone, Copy, Debug)]
struct Candidate {
    key: Option<KeyHash>,
    offset: Offset,
    is_tombstone: bool,
}

/// A summary of the retained records of a batch; `Filter::kept` has the decision for each.
#[derive(Clone, Copy, Debug, Default)]
struct Retained {
    kept: usize,
    tombstones: bool,
}

impl<'r> Filter<'r> {
    pub(super) fn new(
        rules: Rules<'r>,
        transactions: &'r mut CleanedTransactions,
        stats: &'r mut CleanerStats,
    ) -> Self {
        Self { rules, transactions, records: Vec::new(), kept: Vec::new(), stats, numbered: None }
    }

    /// Uses `numbered`, if present, instead of the map.
    pub(super) fn with_numbered(self, numbered: Option<&'r mut NumberedRecords>) -> Self {
        Self { numbered, ..self }
    }

    pub(super) fn add_aborted(&mut self, entries: Vec<AbortedEntry>) {
        self.transactions.add_aborted(entries);
    }

    /// Appends the retained part of `batch`, if any, to `out`. Returns the entry for the
    /// transaction index, if one is needed.
    pub(super) fn filter_batch(
        &mut self,
        batch: &StoredBatch<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<AbortedEntry>, FilterError> {
        let before = out.len();
        self.stats.bytes_read += batch.bytes().len() as u64;
        let aborted = match batch.header() {
            None => {
                batch.verify()?;
                self.filter_messages(batch, out)?;
                None
            }
            Some(header) if header.is_control() => {
                batch.verify()?;
                self.filter_control(&header, batch, out)?
            }
            Some(header) => {
                self.filter_data(&header, batch, out)?;
                None
            }
        };
        self.stats.bytes_kept += (out.len() - before) as u64;
        Ok(aborted)
    }

    fn filter_data(
        &mut self,
        header: &BatchHeader,
        batch: &StoredBatch<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), FilterError> {
        let first_number = self.advance(header.records_count.unsigned_abs().into());
        let is_aborted = self.transactions.on_data_batch(header);
        // A coordinator needs to know of a loss for as long as an earlier record remains.
        let is_loss = covers_loss(header);
        if !is_aborted && !is_loss && self.rules.is_fully_superseded(header) {
            // The checksum was verified when the keys were mapped, and no record of the batch is
            // rewritten.
            self.count(header.records_count, 0);
            self.finish_empty(header, out);
            return Ok(());
        }
        batch.verify()?;
        if is_aborted {
            self.finish_empty(header, out);
            return Ok(());
        }
        if header.base_offset >= self.rules.clean_end || is_loss {
            self.count(header.records_count, header.records_count);
            out.extend_from_slice(batch.bytes());
            return Ok(());
        }
        let retained = self.decide_records(header, batch, first_number)?;
        self.count(header.records_count, retained.kept as i32);
        if retained.kept == 0 {
            self.finish_empty(header, out);
            return Ok(());
        }
        let horizon = self.new_horizon(header, retained.tombstones);
        if horizon.is_none() && retained.kept == self.kept.len() {
            out.extend_from_slice(batch.bytes());
            return Ok(());
        }
        Ok(rewrite_batch(header, batch, &self.kept, horizon, out)?)
    }

    fn filter_control(
        &mut self,
        header: &BatchHeader,
        batch: &StoredBatch<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<AbortedEntry>, FilterError> {
        let retention =
            self.transactions.on_control_batch(header, read_marker(header, batch.bytes()));
        let unneeded = retention == MarkerRetention::Unneeded;
        let is_removed =
            unneeded && header.delete_horizon().is_some_and(|due| due <= self.rules.now);
        self.count(header.records_count, if is_removed { 0 } else { header.records_count });
        if is_removed || header.records_count == 0 {
            self.finish_empty(header, out);
        } else if let Some(horizon) = self.new_horizon(header, unneeded) {
            self.kept.clear();
            self.kept.resize(header.records_count.unsigned_abs() as usize, true);
            rewrite_batch(header, batch, &self.kept, Some(horizon), out)?;
        } else {
            out.extend_from_slice(batch.bytes());
        }
        match retention {
            MarkerRetention::NeededAbort(entry) => Ok(Some(entry)),
            MarkerRetention::Needed | MarkerRetention::Unneeded => Ok(None),
        }
    }

    fn filter_messages(
        &mut self,
        batch: &StoredBatch<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), FilterError> {
        let messages = LegacyMessages::read(batch, STORED_BYTES_MAX)?;
        self.records.clear();
        let candidates = messages.iter().map(|m| self.rules.candidate(m.offset, m.key, m.value));
        self.records.extend(candidates);
        let first_number = self.advance(self.records.len() as u64);
        let retained = self.decide_by_key(first_number, self.rules.keep_legacy_tombstones);
        self.count(self.kept.len() as i32, retained.kept as i32);
        if batch.last_offset() >= self.rules.clean_end && retained.kept == self.kept.len() {
            out.extend_from_slice(batch.bytes());
        } else if retained.kept > 0 {
            let horizon = retained.tombstones.then(|| self.rules.horizon());
            rewrite_messages(batch, &messages, &self.kept, horizon, out)?;
        }
        Ok(())
    }

    fn decide_records(
        &mut self,
        header: &BatchHeader,
        batch: &StoredBatch<'_>,
        first_number: u64,
    ) -> Result<Retained, ReadRecordError> {
        let records = &batch.bytes()[HEADER_LEN..];
        let keep_tombstones = header.delete_horizon().is_none_or(|due| self.rules.now < due);
        if self.rules.covers(header) {
            return self.decide_by_offset(header, records, keep_tombstones);
        }
        self.records.clear();
        let rules = self.rules;
        let candidates = &mut self.records;
        for_each_record(header, records, STORED_BYTES_MAX, |record| {
            let offset = record.offset(header);
            candidates.push(rules.candidate(offset, record.key, record.value));
        })?;
        Ok(self.decide_by_key(first_number, keep_tombstones))
    }

    /// Decides for each record of a batch whose offsets are covered by the bitmap of superseded
    /// records.
    fn decide_by_offset(
        &mut self,
        header: &BatchHeader,
        records: &[u8],
        keep_tombstones: bool,
    ) -> Result<Retained, ReadRecordError> {
        self.kept.clear();
        let mut retained = Retained::default();
        let superseded = self.rules.superseded;
        let kept = &mut self.kept;
        for_each_record(header, records, STORED_BYTES_MAX, |record: &Record<'_>| {
            let is_tombstone = record.value.is_none();
            let keep = !superseded.contains(record.offset(header))
                && record.key.is_some()
                && (!is_tombstone || keep_tombstones);
            retained.add(keep, is_tombstone);
            kept.push(keep);
        })?;
        Ok(retained)
    }

    /// Returns the number of the first of the next `count` records.
    fn advance(&mut self, count: u64) -> u64 {
        self.numbered.as_mut().map_or(0, |numbered| numbered.advance(count))
    }

    /// Decides for each record whether it is retained.
    fn decide_by_key(&mut self, first_number: u64, keep_tombstones: bool) -> Retained {
        if let Some(numbered) = &self.numbered {
            for (number, record) in (first_number..).zip(&mut self.records) {
                // Dropping the key removes the record, as a lookup in the map would.
                record.key.take_if(|_| numbered.is_superseded(number));
            }
        }
        self.kept.clear();
        let mut retained = Retained::default();
        for records in self.records.chunks(PREFETCH_KEYS) {
            self.rules.keys.prefetch(records.iter().filter_map(|record| record.key));
            for record in records {
                let keep = self.rules.keep(record, keep_tombstones);
                retained.add(keep, record.is_tombstone);
                self.kept.push(keep);
            }
        }
        retained
    }

    /// Returns the delete horizon to set now, if the batch needs one. None is set beyond the mapped
    /// range, because the records that a tombstone there deletes may still exist.
    fn new_horizon(&self, header: &BatchHeader, wanted: bool) -> Option<Timestamp> {
        let is_new = wanted && header.delete_horizon().is_none();
        (is_new && header.last_offset() < self.rules.clean_end).then(|| self.rules.horizon())
    }

    fn finish_empty(&self, header: &BatchHeader, out: &mut Vec<u8>) {
        if self.rules.retention_if_empty(header) == EmptyBatch::Kept {
            rewrite::write_empty(header, out);
        }
    }

    fn count(&mut self, read: i32, kept: i32) {
        self.stats.records_read += u64::from(read.unsigned_abs());
        self.stats.records_kept += u64::from(kept.unsigned_abs());
    }
}

impl Retained {
    fn add(&mut self, kept: bool, is_tombstone: bool) {
        self.kept += usize::from(kept);
        self.tombstones |= kept && is_tombstone;
    }
}

impl Rules<'_> {
    #[inline]
    fn candidate(&self, offset: Offset, key: Option<&[u8]>, value: Option<&[u8]>) -> Candidate {
        Candidate { key: key.map(|key| self.keys.hash(key)), offset, is_tombstone: value.is_none() }
    }

    fn is_fully_superseded(&self, header: &BatchHeader) -> bool {
        self.covers(header)
            && self.superseded.count(header) == u64::from(header.records_count.unsigned_abs())
    }

    /// True if the bitmap of superseded records covers the whole batch.
    fn covers(&self, header: &BatchHeader) -> bool {
        header.last_offset() < self.clean_end && self.superseded.covers(header)
    }

    #[inline]
    fn keep(&self, record: &Candidate, keep_tombstones: bool) -> bool {
        if record.offset >= self.clean_end {
            return true;
        }
        let is_newest = |key| self.keys.get(key).is_none_or(|newest| record.offset >= newest);
        let may_be_kept = !record.is_tombstone || keep_tombstones;
        may_be_kept && record.key.is_some_and(is_newest)
    }

    fn horizon(&self) -> Timestamp {
        Timestamp::new(self.now.get().saturating_add(self.delete_retention_ms))
    }

    fn retention_if_empty(&self, header: &BatchHeader) -> EmptyBatch {
        let ends_round = header.last_offset().plus(1) == self.round_end;
        if ends_round || self.last_records.is_last_batch(header) {
            EmptyBatch::Kept
        } else {
            EmptyBatch::Dropped
        }
    }
}

#[cfg(test)]
mod tests;
