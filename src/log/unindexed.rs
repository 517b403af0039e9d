//! Segments that were found without a transaction index: either nothing was aborted in them, or the file was lost.
//!
//! Only their batches tell which, so such a segment is searched when a reader or the cleaner first needs to know, on that thread. What
//! was found answers from memory while the log is open; the appender writes it down for the next time, and adds nothing to it: an abort
//! begins a new segment. Why: `docs/decisions/13-lost-transaction-indexes.md`.

use std::io;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::access::Access;
use super::batch::BatchHeader;
use super::batch_start::StartScan;
use super::format::aborted_index::AbortedEntry;
use super::log::Log;
use super::producers::Producers;
use super::segment::{FileKind, Segment, file_name};
use super::snapshots;
use super::view::LogView;
use crate::types::{Offset, Timestamp};

/// Stands in for the transaction index of one segment.
#[derive(Debug, Default)]
pub(super) struct Unindexed {
    searched: OnceLock<Searched>,
    /// Held during the search, so that many readers read the segment once.
    searching: Mutex<()>,
    /// All of the segment was searched, and the file is yet to be written.
    is_unsaved: AtomicBool,
}

/// What the batches of a segment say.
#[derive(Debug)]
pub(super) struct Searched {
    /// In the order of their markers. Empty unless the file was lost, and then as large as it was.
    pub(super) aborted: Vec<AbortedEntry>,
    /// No transaction that began below it ends in a later segment.
    pub(super) stable_to: Offset,
    /// Those whose transactions were open at the end.
    producers: Producers,
    /// No damage has ended the search early.
    is_whole: bool,
}

impl LogView {
    /// Is any batch in `from..to` part of a transaction? Meant for what a read has just brought into the page cache. Blocks.
    pub(super) fn has_transactional(&self, from: Offset, to: Offset) -> io::Result<bool> {
        for (number, segment) in self.segments.holding(from).take_while(|(_, s)| s.base < to) {
            let range = from.max(segment.base)..to.min(self.log_end);
            if has_transactional(segment, self.len_of(number), range)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// What was aborted in segment `number`, if it was found without its index. Blocks; the first time for all its batch headers.
    pub(super) fn searched(&self, number: usize) -> io::Result<Option<&Searched>> {
        let segment = &self.segments[number];
        let Some(unindexed) = segment.unindexed() else { return Ok(None) };
        let _one_at_a_time = unindexed.searching.lock();
        if unindexed.searched.get().is_none() {
            let searched = search(segment, self.len_of(number), self.open_before(number)?)?;
            if !searched.aborted.is_empty() {
                let file = segment.files.path(FileKind::TransactionIndex);
                tracing::warn!(file = %file.display(), "the transaction index is missing and is made anew");
            }
            let is_whole = unindexed.searched.get_or_init(|| searched).is_whole;
            unindexed.is_unsaved.store(is_whole, Ordering::Release);
        }
        Ok(unindexed.searched.get())
    }

    /// Producers whose transactions are open where segment `number` begins: from the nearest base where they are known.
    fn open_before(&self, number: usize) -> io::Result<Producers> {
        let mut first = number;
        let mut producers = loop {
            match self.known_open_before(first)? {
                Some(producers) => break producers,
                None if first == 0 => break Producers::default(),
                None => first -= 1,
            }
        };
        for segment in &self.segments.sealed[first..number] {
            producers = search(segment, segment.sealed_len, producers)?.producers;
        }
        Ok(producers)
    }

    /// By the segment's snapshot, from which no open transaction expires, or by the search of the segment in front of it.
    fn known_open_before(&self, number: usize) -> io::Result<Option<Producers>> {
        let snapshot = match self.segments[number].files.open_once(FileKind::Snapshot) {
            Ok(file) => snapshots::decode(&file.read_all()?, END_OF_TIME, 0).ok(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        Ok(snapshot.or_else(|| {
            let before = self.segments[number.checked_sub(1)?].unindexed()?;
            Some(before.searched.get()?.producers.clone())
        }))
    }
}

/// By then all producers have expired that have no transaction open.
const END_OF_TIME: Timestamp = Timestamp::new(i64::MAX);

fn search(segment: &Segment, len: u64, mut producers: Producers) -> io::Result<Searched> {
    let (mut aborted, mut end) = (Vec::new(), segment.base);
    let mut scan = segment.scan_once(segment.base, len)?;
    let mut offsets_rise = true;
    while let Some(start) = scan.next()? {
        offsets_rise &= start.last_offset >= end;
        end = start.last_offset.plus(1);
        let Some(header) = start.header.filter(BatchHeader::is_transactional) else { continue };
        let marker = start.read_marker(scan.file().as_ref())?;
        aborted.extend(producers.apply(&header, marker).and_then(|ended| ended.aborted()));
    }
    producers.expire(END_OF_TIME, 0);
    let stable_to = producers.first_unstable().unwrap_or(end);
    Ok(Searched { aborted, stable_to, producers, is_whole: offsets_rise && scan.position() == len })
}

fn has_transactional(segment: &Segment, len: u64, range: Range<Offset>) -> io::Result<bool> {
    if segment.without_transactions.covers(&range) {
        return Ok(false);
    }
    let Some(first) = segment.find(range.start, len, Access::Blocking)? else { return Ok(false) };
    let mut scan = StartScan::of_cached(segment.open_log(Access::Blocking)?, first.position, len);
    let mut seen_to = range.start;
    while let Some(start) = scan.next()?.filter(|start| start.base_offset < range.end) {
        if start.header.is_some_and(|header| header.is_transactional()) {
            return Ok(true);
        }
        seen_to = start.last_offset.plus(1);
    }
    segment.without_transactions.add(range.start..seen_to);
    Ok(false)
}

/// One stretch of offsets, which grows with a reader that goes on in order, so that the next reader is spared its work.
#[derive(Debug)]
pub(super) struct Stretch(Mutex<Range<Offset>>);

impl Stretch {
    pub(super) fn empty() -> Self {
        Self(Mutex::new(Offset::NONE..Offset::NONE))
    }

    fn covers(&self, range: &Range<Offset>) -> bool {
        let known = self.0.lock();
        known.start <= range.start && range.end <= known.end
    }

    /// Of two that do not touch, the lower one stays: readers go upwards.
    fn add(&self, range: Range<Offset>) {
        let mut known = self.0.lock();
        if known.is_empty() || range.end < known.start {
            *known = range;
        } else if range.start <= known.end {
            *known = known.start.min(range.start)..known.end.max(range.end);
        }
    }
}

impl Log {
    /// True if [`Log::save_searched_indexes`] has something to write.
    pub fn has_searched_indexes(&self) -> bool {
        self.failure.is_none() && self.unsaved_indexes().next().is_some()
    }

    /// Writes the transaction indexes of the segments that were searched. A failure costs no more than another search after the
    /// next start. Blocks; for a sync only where an index was lost.
    pub fn save_searched_indexes(&mut self) {
        for (segment, unindexed) in self.unsaved_indexes() {
            let searched = unindexed.searched.get().expect("only what was searched is unsaved");
            if let Err(error) = self.write_index(segment, &searched.aborted) {
                tracing::warn!(directory = %self.directory.display(), base = %segment.base, %error, "the transaction index is not written");
                return;
            }
            unindexed.is_unsaved.store(false, Ordering::Relaxed);
        }
    }

    fn unsaved_indexes(&self) -> impl Iterator<Item = (&Segment, &Unindexed)> {
        let segments = self.segments.holding(self.log_start);
        let unindexed = segments.filter_map(|(_, segment)| Some((segment, segment.unindexed()?)));
        unindexed.filter(|(_, unindexed)| unindexed.is_unsaved.load(Ordering::Acquire))
    }

    fn write_index(&self, segment: &Segment, aborted: &[AbortedEntry]) -> io::Result<()> {
        if aborted.is_empty() {
            return put_empty_index(segment);
        }
        // Whole or not at all: one that is there is trusted.
        let name = file_name(segment.base, FileKind::TransactionIndex);
        self.write_together(&[(&name, aborted.iter().flat_map(AbortedEntry::encode).collect())])
    }

    /// In a log with transactions, spares the active segment the search after the next start.
    pub(super) fn spare_search(&self) -> io::Result<()> {
        let segment = &self.active.segment;
        let is_known_empty = !segment.may_have_aborted(segment.base);
        if is_known_empty && self.producers.have_seen_markers() {
            put_empty_index(segment)?;
        }
        Ok(())
    }
}

/// Gives a segment an index that says that nothing was aborted, unless it has one. Not synced: without it the segment is searched.
pub(super) fn put_empty_index(segment: &Segment) -> io::Result<()> {
    segment.files.open_or_create(FileKind::TransactionIndex).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stretch_covers_nothing_that_was_skipped() {
        let range = |from, to| Offset::new(from)..Offset::new(to);
        for order in [[(0, 5), (5, 9), (10, 20)], [(10, 20), (5, 9), (0, 5)]] {
            let stretch = Stretch::empty();
            order.into_iter().for_each(|(from, to)| stretch.add(range(from, to)));
            assert!(stretch.covers(&range(0, 9)));
            assert!(!stretch.covers(&range(9, 10)));
        }
    }
}
