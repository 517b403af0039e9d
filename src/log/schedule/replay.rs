//! Applies the log of a schedule partition to its index. Live traffic, a restart and a rebuild all
//! take this path.
//!
//! Transactional batches are skipped at first, so an open transaction holds nothing else back. At
//! its commit marker, replay goes back and applies them.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use highwater_config::Codec;
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::cursor::Cursor;
use highwater_records::scan::StoredBatch;
use highwater_storage::checksum;
use highwater_types::{Offset, ProducerId, TransactionResult};
use twox_hash::XxHash3_128;

use super::checkpoint::ReplayState;
use super::firing_log::{Control, Event, settle_intent};
use super::headers::{Instruction, record_bytes};
use super::index::ScheduleIndex;
use super::reading::{for_each_record, read_batches, read_transaction, whole_batches};
use super::timer::{Timer, TimerKey, target_hash};
use crate::error::invalid_data;
use crate::read::view::LogView;

/// Returns what to add to the due times of a batch to get the scheduler's time.
type Lead<'a> = &'a dyn Fn(&BatchHeader) -> i64;

impl ScheduleIndex {
    /// Makes replay pass missing offsets below `cleaned_to`, which compaction may have reached.
    pub fn expect_gaps_below(&mut self, cleaned_to: Offset) {
        self.gaps_below = cleaned_to;
    }

    /// Applies the next few batches below `end`. After an error the index must be dropped. Blocks.
    pub fn replay(&mut self, view: &LogView, end: Offset, lead: Lead<'_>) -> io::Result<()> {
        self.state.position = self.state.position.max(view.log_start);
        if let Some((producer, next)) = self.state.commit {
            return self.replay_commit(view, producer, next.max(view.log_start), lead);
        }
        let bytes = read_batches(view, self.state.position..end)?;
        if bytes.is_empty() {
            self.skip_to(view, end)?;
        }
        for (start, batch) in whole_batches(&bytes)? {
            if let Some(header) = batch.header() {
                // Only for its first batch does a read tell a gap from a damaged base offset.
                if start > 0 && header.base_offset > self.state.position.max(self.gaps_below) {
                    break;
                }
                self.skip_to(view, header.base_offset)?;
                self.apply_batch(&header, &batch, view.log_start, lead)?;
                self.state.last_batch = (header.base_offset, header.crc);
                self.last_append = Some(header.max_timestamp);
            }
            self.state.position = batch.last_offset().plus(1);
            self.unsaved_bytes += batch.bytes().len();
            if self.state.commit.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// Passes the offsets that compaction has removed before this became a schedule topic. Fails if
    /// they are lost instead, and may have recorded that earlier records have fired.
    fn skip_to(&mut self, view: &LogView, next: Offset) -> io::Result<()> {
        let position = self.state.position;
        if next <= position {
            return Ok(());
        }
        // Only compaction leaves a gap within a segment, so it got further than any file records.
        if next > self.gaps_below && !view.is_in_older_segment(position, next) {
            self.gaps_below = Offset::new(i64::MAX);
        }
        let has_records = self.state.pending.first().is_some() || !self.state.open.is_empty();
        if has_records && next > self.gaps_below {
            let text = format!("offsets {position} to {} are missing", next.plus(-1));
            return Err(invalid_data(text));
        }
        self.state.position = next;
        Ok(())
    }

    fn replay_commit(
        &mut self,
        view: &LogView,
        producer: ProducerId,
        from: Offset,
        lead: Lead<'_>,
    ) -> io::Result<()> {
        let offsets = self.undecided.next(producer, from);
        let apply = |batch: &StoredBatch<'_>| self.apply_records(batch, view.log_start, lead);
        let next = offsets.map(|offsets| read_transaction(view, producer, offsets, apply));
        let next = next.transpose()?.filter(|next| self.undecided.next(producer, *next).is_some());
        self.state.commit = next.map(|next| (producer, next));
        if next.is_none() {
            self.undecided.remove(producer);
        }
        Ok(())
    }

    fn apply_batch(
        &mut self,
        header: &BatchHeader,
        batch: &StoredBatch<'_>,
        log_start: Offset,
        lead: Lead<'_>,
    ) -> io::Result<()> {
        let producer = header.producer_id;
        if header.is_transactional() && !header.is_control() {
            self.state.open.entry(producer).or_insert(header.base_offset);
            self.undecided.add(producer, header.base_offset..header.last_offset().plus(1));
            return Ok(());
        }
        // For a control batch, this only verifies the checksum.
        self.apply_records(batch, log_start, lead)?;
        if !header.is_control() {
            return Ok(());
        }
        match Control::of(header, batch.bytes())? {
            Control::Event(event) => self.apply_event(event),
            Control::Marker(outcome) => {
                let first = self.state.open.remove(&producer);
                let committed = if outcome == TransactionResult::Commit { first } else { None };
                self.state.commit = committed.map(|first| (producer, first));
                if committed.is_none() {
                    self.undecided.remove(producer);
                }
            }
            Control::Other => {}
        }
        Ok(())
    }

    fn apply_event(&mut self, event: Event) {
        let state = &mut self.state;
        match event {
            Event::Intent(intent) => state.intents.push(intent),
            Event::Outcome { target, fired } => {
                settle_intent(&mut state.intents, &target, &fired);
                fired.into_iter().for_each(|(offset, _)| state.pending.remove(offset));
            }
            Event::Expired(offsets) => {
                offsets.into_iter().for_each(|offset| state.pending.remove(offset))
            }
        }
    }

    fn apply_records(
        &mut self,
        batch: &StoredBatch<'_>,
        from: Offset,
        lead: Lead<'_>,
    ) -> io::Result<()> {
        let is_plain = batch.header().is_some_and(|header| header.codec() == Ok(Codec::None));
        let mut position = HEADER_LEN;
        for_each_record(batch, |header, record| {
            let offset = record.offset(header);
            let start = position;
            let encoded = is_plain.then(|| encoded_record(batch.bytes(), start)).flatten();
            position += encoded.map_or(0, <[u8]>::len);
            // A record without valid headers is from before this became a schedule topic.
            let instruction = Instruction::of(record, record.timestamp(header));
            let (Ok(instruction), true) = (instruction, offset >= from) else { return Ok(()) };
            let deliver = match instruction {
                Instruction::Deliver(deliver) => deliver,
                Instruction::CancelId(id) => return self.supersede(id_hash(id), offset).map(drop),
                Instruction::CancelOffset(cancelled) => {
                    if cancelled < offset {
                        self.state.pending.remove(cancelled);
                    }
                    return Ok(());
                }
            };
            let timer = Timer {
                key: TimerKey::new(deliver.due.get().saturating_add(lead(header)), offset),
                target: target_hash(deliver.topic.unwrap_or_default()),
                bytes: encoded.map_or_else(|| record_bytes(record), <[u8]>::len) as u32,
                position: encoded.map_or(0, |_| start as u32),
                crc: encoded.map_or(0, checksum::crc32c),
            };
            self.add(timer, deliver.id.map(id_hash))
        })
    }

    fn add(&mut self, timer: Timer, id: Option<u128>) -> io::Result<()> {
        let offset = timer.key.offset();
        if let Some(id) = id {
            if !self.supersede(id, offset)? {
                return Ok(());
            }
            self.by_id.insert((id, u128::from(offset.get().unsigned_abs())));
        }
        self.state.pending.insert(offset);
        self.by_due_time.insert(timer.to_entry());
        self.wheel.insert(timer);
        Ok(())
    }

    /// Removes the pending record with this id. Returns false, and keeps it, if it is newer than
    /// `offset`, whose transaction was still open. A record thus depends only on later ones, so
    /// that deleting the start of the log never revives one.
    fn supersede(&mut self, id: u128, offset: Offset) -> io::Result<bool> {
        match self.by_id.find(id, &self.state.pending)? {
            Some(newer) if newer > offset => return Ok(false),
            Some(older) => self.state.pending.remove(older),
            None => {}
        }
        Ok(true)
    }
}

/// The record at `position` of an uncompressed batch, with its length prefix.
fn encoded_record(batch: &[u8], position: usize) -> Option<&[u8]> {
    let rest = batch.get(position..)?;
    let mut cursor = Cursor::new(rest);
    let len = usize::try_from(cursor.varint().ok()?).ok()?;
    rest.get(..rest.len() - cursor.rest().len() + len)
}

pub(super) fn id_hash(id: &[u8]) -> u128 {
    XxHash3_128::oneshot(id)
}

/// The last range of a longer transaction covers all of its further batches.
const RANGES_MAX: usize = 1024;
/// The memory of a map entry.
const PRODUCER_BYTES: usize = 64;

/// Where the batches of open transactions are, so that a commit need not read those of others:
/// ascending offset ranges by producer. This is not checkpointed. A range may also contain other
/// batches, which readers skip.
#[derive(Debug, Default)]
pub(super) struct UndecidedBatches(BTreeMap<ProducerId, Vec<Range<Offset>>>);

impl UndecidedBatches {
    /// A checkpoint has only the first offset of each transaction.
    pub(super) fn of(state: &ReplayState) -> Self {
        let open = state.open.iter().map(|(producer, first)| (*producer, *first));
        let mut undecided = Self::default();
        for (producer, first) in open.chain(state.commit) {
            undecided.add(producer, first..state.position);
        }
        undecided
    }

    pub(super) fn add(&mut self, producer: ProducerId, offsets: Range<Offset>) {
        let ranges = self.0.entry(producer).or_default();
        let is_full = ranges.len() >= RANGES_MAX;
        match ranges.last_mut() {
            Some(last) if is_full || last.end == offsets.start => last.end = offsets.end,
            _ => ranges.push(offsets),
        }
    }

    pub(super) fn remove(&mut self, producer: ProducerId) {
        self.0.remove(&producer);
    }

    /// The next offsets from `from` on that may have batches of the producer.
    pub(super) fn next(&self, producer: ProducerId, from: Offset) -> Option<Range<Offset>> {
        let ranges = self.0.get(&producer)?;
        let next = ranges.get(ranges.partition_point(|range| range.end <= from))?;
        Some(next.start.max(from)..next.end)
    }

    pub(super) fn producers(&self) -> impl Iterator<Item = ProducerId> {
        self.0.keys().copied()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let ranges: usize = self.0.values().map(Vec::capacity).sum();
        ranges * size_of::<Range<Offset>>() + self.0.len() * PRODUCER_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_producers_own_ranges_are_read_and_their_number_is_bounded() {
        let producer = ProducerId::new(7);
        let range = |start, end| Offset::new(start)..Offset::new(end);
        let mut undecided = UndecidedBatches::default();
        undecided.add(producer, range(0, 2));
        undecided.add(producer, range(2, 3));
        for start in (1..5_000).map(|number| number * 10) {
            undecided.add(producer, range(start, start + 1));
        }
        let next = |from| undecided.next(producer, Offset::new(from));
        assert_eq!([next(1), next(3)], [Some(range(1, 3)), Some(range(10, 11))]);
        assert_eq!([next(20_000), next(49_991)], [Some(range(20_000, 49_991)), None]);
    }
}
