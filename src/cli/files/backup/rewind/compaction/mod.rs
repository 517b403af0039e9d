//! Tells whether compaction may have removed records that a log had at the restore point.
//!
//! The cleaner never passes the last stable offset. If it has passed the one of the restore point,
//! it has acted on later events: a record or a commit that supersedes a key, or an abort. Those may
//! have left no trace, so any record that is missing before the restore point may be their work.

use std::collections::BTreeMap;

use highwater_records::batch::BatchHeader;
use highwater_records::marker::read_marker;
use highwater_records::scan::StoredBatch;
use highwater_types::{Offset, ProducerId, Timestamp, TransactionResult};

use super::point::is_stamped;

#[cfg(test)]
mod tests;

/// Is given the batches of a log in order: first the kept ones, then the discarded ones.
#[derive(Debug)]
pub(super) struct CompactionCheck {
    at: Timestamp,
    is_coordinator_log: bool,
    /// The offset after the kept batches so far, and at least the log start offset.
    next: Offset,
    has_discarded: bool,
    lacks_records: bool,
    /// The first offsets of the open transactions.
    open: BTreeMap<ProducerId, Offset>,
    /// The two-phase transactions of the restore point, until their marker is seen.
    prepared: BTreeMap<ProducerId, Prepared>,
    /// The lowest offset at which a removed record may have been unstable at the restore point.
    first_unstable: Option<Offset>,
}

/// A transaction that can be committed after the restore, even if it was aborted later.
#[derive(Clone, Copy, Debug)]
struct Prepared {
    began: Timestamp,
    /// It has no record below this.
    lower_bound: Offset,
}

impl CompactionCheck {
    /// `prepared` has the start times of the two-phase transactions that include the partition.
    pub fn new(
        at: Timestamp,
        is_coordinator_log: bool,
        log_start: Offset,
        prepared: impl Iterator<Item = (ProducerId, Timestamp)>,
    ) -> Self {
        let unbounded = |(id, began)| (id, Prepared { began, lower_bound: log_start });
        Self {
            at,
            is_coordinator_log,
            next: log_start,
            has_discarded: false,
            lacks_records: false,
            open: BTreeMap::new(),
            prepared: prepared.map(unbounded).collect(),
            first_unstable: None,
        }
    }

    pub fn keep(&mut self, batch: &StoredBatch<'_>) {
        let end = batch.last_offset().plus(1);
        if end <= self.next {
            return;
        }
        match batch.header() {
            Some(header) => self.track(&header),
            // A batch of magic 0 or 1 does not say how many records it had.
            None => self.lacks_records = true,
        }
        self.next = end;
    }

    pub fn discard(&mut self, batch: &StoredBatch<'_>) {
        self.lacks_records |= !self.has_discarded && batch.offset_field() > self.next;
        self.has_discarded = true;
        let Some(header) = batch.header().filter(|header| header.is_control()) else { return };
        if let Some(prepared) = self.prepared.remove(&header.producer_id)
            && read_marker(&header, batch.bytes())
                .is_none_or(|marker| marker.outcome == TransactionResult::Abort)
        {
            self.add_unstable(prepared.lower_bound);
        }
    }

    /// The cleaner has not passed the offset `cleaned`.
    pub fn may_have_removed_records(&self, cleaned: Offset) -> bool {
        let unstable = self.open.values().copied().chain(self.first_unstable);
        let lacks_records = self.lacks_records || (!self.has_discarded && cleaned > self.next);
        lacks_records && cleaned > unstable.fold(self.next, Offset::min)
    }

    fn track(&mut self, header: &BatchHeader) {
        self.lacks_records |=
            header.base_offset > self.next || header.records_count <= header.last_offset_delta;
        // An emptied batch is kept whatever its time, but shows that the cleaner has been there.
        if header.records_count == 0 && header.max_timestamp > self.at {
            self.add_unstable(header.base_offset);
        }
        if header.is_control() {
            self.open.remove(&header.producer_id);
        } else if header.is_transactional() {
            self.open.entry(header.producer_id).or_insert(header.base_offset);
        }
        let has_broker_timestamp = self.is_coordinator_log || is_stamped(header);
        for prepared in self.prepared.values_mut() {
            let is_earlier = (0..prepared.began.get()).contains(&header.max_timestamp.get());
            if has_broker_timestamp && is_earlier {
                prepared.lower_bound = header.last_offset().plus(1);
            }
        }
    }

    fn add_unstable(&mut self, offset: Offset) {
        self.first_unstable = Some(self.first_unstable.map_or(offset, |first| first.min(offset)));
    }
}
