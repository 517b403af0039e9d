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

use super::key_map::{KEYS_AT_A_TIME, KeyHash, KeyMap};
use super::last_records::LastRecords;
use super::rewrite::{self, rewrite_batch, rewrite_messages};
use super::spill::NumberedRecords;
use super::superseded::Superseded;
use super::transactions::{MarkerFate, Transactions};
use crate::log::codec::batch::{BatchHeader, HEADER_LEN};
use crate::log::codec::legacy::{LegacyDamage, LegacyMessages};
use crate::log::codec::marker::read_marker;
use crate::log::codec::reader::{ReadRecordError, STORED_BYTES_MAX, each_record};
use crate::log::codec::record::Record;
use crate::log::codec::scan::{BatchDamage, StoredBatch};
use crate::log::format::aborted_index::AbortedEntry;
use crate::types::{Offset, Timestamp};

/// The parameters of one round.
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
    pub(super) producers: &'r LastRecords,
}

/// Why a batch cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum BatchProblem {
    #[error(transparent)]
    Damage(#[from] BatchDamage),
    #[error(transparent)]
    Records(#[from] ReadRecordError),
    #[error(transparent)]
    Messages(#[from] LegacyDamage),
    #[error(transparent)]
    Rewrite(#[from] rewrite::RewriteError),
}

/// Statistics of a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Bytes of batches read.
    pub bytes_read: u64,
    /// Bytes of batches retained.
    pub bytes_kept: u64,
    /// Records read, excluding those of aborted transactions.
    pub records_read: u64,
    /// Records retained.
    pub records_kept: u64,
}

/// Whether a batch without records is retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Empty {
    Kept,
    Dropped,
}

/// Filters batches in log order.
#[derive(Debug)]
pub(super) struct Filter<'r> {
    rules: Rules<'r>,
    transactions: &'r mut Transactions,
    /// The records of the current batch and which are retained; fields so that their buffers are
    /// reused.
    records: Vec<Candidate>,
    kept: Vec<bool>,
    tally: &'r mut Tally,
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
struct Found {
    kept: usize,
    tombstones: bool,
}

impl<'r> Filter<'r> {
    pub(super) fn new(
        rules: Rules<'r>,
        transactions: &'r mut Transactions,
        tally: &'r mut Tally,
    ) -> Self {
        Self { rules, transactions, records: Vec::new(), kept: Vec::new(), tally, numbered: None }
    }

    /// Uses `numbered`, if present, instead of the map.
    pub(super) fn with_numbered(self, numbered: Option<&'r mut NumberedRecords>) -> Self {
        Self { numbered, ..self }
    }

    /// As [`CleanedTransactions::add_aborted`].
    pub(super) fn announce(&mut self, entries: Vec<AbortedEntry>) {
        self.transactions.announce(entries);
    }

    /// Appends the retained part of `batch`, if any, to `out`. Returns the entry for the
    /// transaction index, if one is needed.
    pub(super) fn pass(
        &mut self,
        batch: &StoredBatch<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<AbortedEntry>, BatchProblem> {
        let before = out.len();
        self.tally.bytes_read += batch.bytes().len() as u64;
        let aborted = match batch.header() {
            None => {
                batch.verify()?;
                self.pass_messages(batch, out)?;
                None
            }
            Some(header) if header.is_control() => {
                batch.verify()?;
                self.pass_control(&header, batch, out)?
            }
            Some(header) => {
                self.pass_data(&header, batch, out)?;
                None
            }
        };
        self.tally.bytes_kept += (out.len() - before) as u64;
        Ok(aborted)
    }

    fn pass_data(
        &mut self,
        header: &BatchHeader,
        batch: &StoredBatch<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), BatchProblem> {
        let first_number = self.advance(header.records_count.unsigned_abs().into());
        let is_aborted = self.transactions.pass_data(header);
        if !is_aborted && self.rules.supersede_all_of(header) {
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
        if header.base_offset >= self.rules.clean_end {
            self.count(header.records_count, header.records_count);
            out.extend_from_slice(batch.bytes());
            return Ok(());
        }
        let found = self.look_at_records(header, batch, first_number)?;
        self.count(header.records_count, found.kept as i32);
        if found.kept == 0 {
            self.finish_empty(header, out);
            return Ok(());
        }
        let horizon = self.new_horizon(header, found.tombstones);
        if horizon.is_none() && found.kept == self.kept.len() {
            out.extend_from_slice(batch.bytes());
            return Ok(());
        }
        Ok(rewrite_batch(header, batch, &self.kept, horizon, out)?)
    }

    fn pass_control(
        &mut self,
        header: &BatchHeader,
        batch: &StoredBatch<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<AbortedEntry>, BatchProblem> {
        let fate = self.transactions.pass_control(header, read_marker(header, batch.bytes()));
        let unneeded = fate == MarkerFate::Unneeded;
        let goes = unneeded && header.delete_horizon().is_some_and(|due| due <= self.rules.now);
        self.count(header.records_count, if goes { 0 } else { header.records_count });
        if goes || header.records_count == 0 {
            self.finish_empty(header, out);
        } else if let Some(horizon) = self.new_horizon(header, unneeded) {
            self.kept.clear();
            self.kept.resize(header.records_count.unsigned_abs() as usize, true);
            rewrite_batch(header, batch, &self.kept, Some(horizon), out)?;
        } else {
            out.extend_from_slice(batch.bytes());
        }
        match fate {
            MarkerFate::NeededAbort(entry) => Ok(Some(entry)),
            MarkerFate::Needed | MarkerFate::Unneeded => Ok(None),
        }
    }

    fn pass_messages(
        &mut self,
        batch: &StoredBatch<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), BatchProblem> {
        let messages = LegacyMessages::read(batch, STORED_BYTES_MAX)?;
        self.records.clear();
        let candidates = messages.iter().map(|m| self.rules.candidate(m.offset, m.key, m.value));
        self.records.extend(candidates);
        let first_number = self.advance(self.records.len() as u64);
        let found = self.judge(first_number, self.rules.keep_legacy_tombstones);
        self.count(self.kept.len() as i32, found.kept as i32);
        if batch.last_offset() >= self.rules.clean_end && found.kept == self.kept.len() {
            out.extend_from_slice(batch.bytes());
        } else if found.kept > 0 {
            let horizon = found.tombstones.then(|| self.rules.horizon());
            rewrite_messages(batch, &messages, &self.kept, horizon, out)?;
        }
        Ok(())
    }

    fn look_at_records(
        &mut self,
        header: &BatchHeader,
        batch: &StoredBatch<'_>,
        first_number: u64,
    ) -> Result<Found, ReadRecordError> {
        let records = &batch.bytes()[HEADER_LEN..];
        let keep_tombstones = header.delete_horizon().is_none_or(|due| self.rules.now < due);
        if self.rules.know_all_of(header) {
            return self.look_up_offsets(header, records, keep_tombstones);
        }
        self.records.clear();
        let (rules, candidates) = (self.rules, &mut self.records);
        each_record(header, records, STORED_BYTES_MAX, |record| {
            let offset = record.offset(header);
            candidates.push(rules.candidate(offset, record.key, record.value));
        })?;
        Ok(self.judge(first_number, keep_tombstones))
    }

    /// Decides for each record of a batch whose offsets are covered by the bitmap of superseded
    /// records.
    fn look_up_offsets(
        &mut self,
        header: &BatchHeader,
        records: &[u8],
        keep_tombstones: bool,
    ) -> Result<Found, ReadRecordError> {
        self.kept.clear();
        let mut found = Found::default();
        let (superseded, kept) = (self.rules.superseded, &mut self.kept);
        each_record(header, records, STORED_BYTES_MAX, |record: &Record<'_>| {
            let is_tombstone = record.value.is_none();
            let keep = !superseded.has(record.offset(header))
                && record.key.is_some()
                && (!is_tombstone || keep_tombstones);
            found.add(keep, is_tombstone);
            kept.push(keep);
        })?;
        Ok(found)
    }

    /// Returns the number of the first of the next `count` records.
    fn advance(&mut self, count: u64) -> u64 {
        self.numbered.as_mut().map_or(0, |numbered| numbered.advance(count))
    }

    /// Decides for each record whether it is retained.
    fn judge(&mut self, first_number: u64, keep_tombstones: bool) -> Found {
        if let Some(numbered) = &self.numbered {
            for (number, record) in (first_number..).zip(&mut self.records) {
                // Dropping the key removes the record, as a lookup in the map would.
                record.key.take_if(|_| numbered.is_superseded(number));
            }
        }
        self.kept.clear();
        let mut found = Found::default();
        for records in self.records.chunks(KEYS_AT_A_TIME) {
            self.rules.keys.fetch(records.iter().filter_map(|record| record.key));
            for record in records {
                let keep = self.rules.keep(record, keep_tombstones);
                found.add(keep, record.is_tombstone);
                self.kept.push(keep);
            }
        }
        found
    }

    /// Returns the delete horizon to set now, if the batch needs one. None is set beyond the mapped
    /// range, because the records that a tombstone there deletes may still exist.
    fn new_horizon(&self, header: &BatchHeader, wanted: bool) -> Option<Timestamp> {
        let is_new = wanted && header.delete_horizon().is_none();
        (is_new && header.last_offset() < self.rules.clean_end).then(|| self.rules.horizon())
    }

    fn finish_empty(&self, header: &BatchHeader, out: &mut Vec<u8>) {
        if self.rules.fate_if_empty(header) == Empty::Kept {
            rewrite::write_empty(header, out);
        }
    }

    fn count(&mut self, read: i32, kept: i32) {
        self.tally.records_read += u64::from(read.unsigned_abs());
        self.tally.records_kept += u64::from(kept.unsigned_abs());
    }
}

impl Found {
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

    /// True if every record of the batch is superseded.
    fn supersede_all_of(&self, header: &BatchHeader) -> bool {
        self.know_all_of(header)
            && self.superseded.count(header) == u64::from(header.records_count.unsigned_abs())
    }

    /// True if the bitmap of superseded records covers the whole batch.
    fn know_all_of(&self, header: &BatchHeader) -> bool {
        header.last_offset() < self.clean_end && self.superseded.knows(header)
    }

    #[inline]
    fn keep(&self, record: &Candidate, keep_tombstones: bool) -> bool {
        if record.offset >= self.clean_end {
            return true;
        }
        let is_newest = |key| self.keys.get(key).is_none_or(|newest| record.offset >= newest);
        let may_stay = !record.is_tombstone || keep_tombstones;
        may_stay && record.key.is_some_and(is_newest)
    }

    fn horizon(&self) -> Timestamp {
        Timestamp::new(self.now.get().saturating_add(self.delete_retention_ms))
    }

    fn fate_if_empty(&self, header: &BatchHeader) -> Empty {
        let ends_round = header.last_offset().plus(1) == self.round_end;
        if ends_round || self.producers.need(header) { Empty::Kept } else { Empty::Dropped }
    }
}

#[cfg(test)]
mod tests;
