//! The state of every offset from the start offset on, stored as ranges.
//!
//! The ranges are contiguous, equal neighbours are merged, and the first is never finished. Indexes
//! find the next available range and the next deadline without a scan.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_types::Offset;

use super::len;

/// The memory of one range with its index entry, in tree nodes that are half full.
const RANGE_BYTES: usize = 208;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Available,
    Acquired {
        member: Arc<str>,
        until: Duration,
    },
    /// In back-off.
    Waiting {
        until: Duration,
    },
    /// The dead letter is being written.
    Archiving,
    Acknowledged,
    Archived,
}

/// What the records of one range have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) state: State,
    pub(super) delivery_count: i16,
    /// The range in which the records were first delivered; empty once that no longer matters.
    pub(super) origin: Range<Offset>,
}

/// The status of a record that has never been delivered.
static NEW: Status = Status::new(State::Available, 0);

impl Status {
    pub(super) const fn new(state: State, delivery_count: i16) -> Self {
        Self { state, delivery_count, origin: Offset::ZERO..Offset::ZERO }
    }

    pub(super) fn with(&self, state: State) -> Self {
        let status = Self::new(state, self.delivery_count);
        if status.is_finished() { status } else { Self { origin: self.origin.clone(), ..status } }
    }

    pub(super) fn is_new(&self) -> bool {
        self.state == State::Available && self.delivery_count == 0
    }

    pub(super) fn is_finished(&self) -> bool {
        matches!(self.state, State::Acknowledged | State::Archived)
    }

    pub(super) fn is_held_by(&self, holder: &str) -> bool {
        matches!(&self.state, State::Acquired { member, .. } if **member == *holder)
    }

    fn deadline(&self) -> Option<Duration> {
        match self.state {
            State::Acquired { until, .. } | State::Waiting { until } => Some(until),
            _ => None,
        }
    }
}

/// Sums over all ranges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    /// Available records that have been delivered before.
    pub(super) released: i64,
    pub(super) acquired: i64,
    pub(super) waiting: i64,
    pub(super) archiving: i64,
    /// Also counted as finished.
    pub(super) archived: i64,
    pub(super) finished: i64,
    pub(super) finished_ranges: i64,
    /// Ranges that have been delivered and are not finished.
    pub(super) unfinished_ranges: i64,
}

impl Totals {
    /// Adds a range if `sign` is 1, and subtracts it if it is -1.
    fn count(&mut self, offsets: &Range<Offset>, status: &Status, sign: i64) {
        if status.state == State::Archived {
            self.archived += sign * len(offsets);
        }
        let (records, ranges) = match status.state {
            State::Available if status.is_new() => return,
            State::Available => (&mut self.released, &mut self.unfinished_ranges),
            State::Acquired { .. } => (&mut self.acquired, &mut self.unfinished_ranges),
            State::Waiting { .. } => (&mut self.waiting, &mut self.unfinished_ranges),
            State::Archiving => (&mut self.archiving, &mut self.unfinished_ranges),
            State::Acknowledged | State::Archived => {
                (&mut self.finished, &mut self.finished_ranges)
            }
        };
        *records += sign * len(offsets);
        *ranges += sign;
    }
}

#[derive(Debug)]
pub(super) struct Ranges {
    /// Everything below these offsets is finished, and everything above is new.
    span: Range<Offset>,
    /// The end and status of each range, by its first offset.
    by_first: BTreeMap<Offset, (Offset, Status)>,
    available: BTreeSet<Offset>,
    deadlines: BTreeSet<(Duration, Offset)>,
    totals: Totals,
}

impl Ranges {
    pub(super) fn new(start: Offset) -> Self {
        Self {
            span: start..start,
            by_first: BTreeMap::new(),
            available: BTreeSet::new(),
            deadlines: BTreeSet::new(),
            totals: Totals::default(),
        }
    }

    pub(super) fn start(&self) -> Offset {
        self.span.start
    }

    pub(super) fn end(&self) -> Offset {
        self.span.end
    }

    pub(super) fn count(&self) -> usize {
        self.by_first.len()
    }

    pub(super) fn totals(&self) -> &Totals {
        &self.totals
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.count() * RANGE_BYTES
    }

    /// Returns the parts of `offsets` from the start offset on, in order.
    pub(super) fn within(
        &self,
        offsets: Range<Offset>,
    ) -> impl Iterator<Item = (Range<Offset>, &Status)> {
        let first = self.first_of(offsets.start).min(offsets.end);
        let stored = self.by_first.range(first..offsets.end);
        stored
            .map(|(first, (end, status))| (*first..*end, status))
            .chain([(self.end()..offsets.end, &NEW)])
            .map(move |(part, status)| {
                (part.start.max(offsets.start)..part.end.min(offsets.end), status)
            })
            .filter(|(part, _)| !part.is_empty())
    }

    /// Returns the first offset of each available range from `from` on, in order. The last is that
    /// of the new records after all ranges.
    pub(super) fn available_from(&self, from: Offset) -> impl Iterator<Item = (Offset, &Status)> {
        let stored = self.available.range(self.first_of(from)..);
        stored
            .map(|first| (*first, &self.by_first[first].1))
            .chain([(self.end(), &NEW)])
            .map(move |(first, status)| (first.max(from), status))
    }

    /// Returns the acquired and waiting ranges, earliest deadline first.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = (Duration, Range<Offset>, &Status)> {
        self.deadlines.iter().map(|(deadline, first)| {
            let (end, status) = &self.by_first[first];
            (*deadline, *first..*end, status)
        })
    }

    /// Sets the status of `offsets`, and moves the start offset past what is finished.
    pub(super) fn set(&mut self, offsets: Range<Offset>, status: Status) {
        let offsets = offsets.start.max(self.start())..offsets.end;
        if offsets.is_empty() {
            return;
        }
        if self.end() < offsets.start {
            self.insert_merged(self.end()..offsets.start, NEW.clone());
        }
        self.span.end = self.end().max(offsets.end);
        self.split_at(offsets.start);
        self.split_at(offsets.end);
        while let Some((&first, _)) = self.by_first.range(offsets.clone()).next() {
            self.remove(first);
        }
        self.insert_merged(offsets, status);
        while self.by_first.first_key_value().is_some_and(|(_, (_, first))| first.is_finished()) {
            self.span.start = self.remove(self.start()).0;
        }
    }

    /// Returns the first offset of the range that contains `offset`, or `offset` if none does.
    fn first_of(&self, offset: Offset) -> Offset {
        let floor = self.by_first.range(..=offset).next_back();
        floor.filter(|(_, (end, _))| offset < *end).map_or(offset, |(first, _)| *first)
    }

    fn split_at(&mut self, offset: Offset) {
        let first = self.first_of(offset);
        if first < offset {
            let (end, status) = self.remove(first);
            self.insert(first..offset, status.clone());
            self.insert(offset..end, status);
        }
    }

    fn insert_merged(&mut self, mut offsets: Range<Offset>, status: Status) {
        if let Some((&first, (_, before))) = self.by_first.range(..offsets.start).next_back()
            && *before == status
        {
            self.remove(first);
            offsets.start = first;
        }
        if self.by_first.get(&offsets.end).is_some_and(|(_, after)| *after == status) {
            offsets.end = self.remove(offsets.end).0;
        }
        self.insert(offsets, status);
    }

    fn insert(&mut self, offsets: Range<Offset>, status: Status) {
        self.totals.count(&offsets, &status, 1);
        if let Some(deadline) = status.deadline() {
            self.deadlines.insert((deadline, offsets.start));
        } else if status.state == State::Available {
            self.available.insert(offsets.start);
        }
        self.by_first.insert(offsets.start, (offsets.end, status));
    }

    fn remove(&mut self, first: Offset) -> (Offset, Status) {
        let (end, status) = self.by_first.remove(&first).expect("a range begins at this offset");
        self.totals.count(&(first..end), &status, -1);
        if let Some(deadline) = status.deadline() {
            self.deadlines.remove(&(deadline, first));
        } else if status.state == State::Available {
            self.available.remove(&first);
        }
        (end, status)
    }
}
