//! Hands out the available records of the batches that a fetch has read.
//!
//! The window limits the new records. As in Kafka, it spans `record_locks_max` offsets from the
//! start offset, so one unfinished record eventually stops the partition. A group with back-off,
//! or whose workers delay records, expects records to stay unfinished: its window counts only the
//! records that are neither waiting nor finished.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_log::BatchSpan;
use highwater_types::Offset;

use super::ranges::{State, Status};
use super::{Acquisitions, Policy, len};

/// The most records of one stored batch that are handed out together. It bounds how far rounding up
/// to the end of a batch exceeds the window.
const BATCH_RECORDS_MAX: i64 = 16_384;

/// How a fetch's record limit is applied (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// It is rounded up to the end of a stored batch.
    BatchOptimized,
    /// It is exact.
    RecordLimit,
}

/// What a member asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim<'a> {
    pub(crate) member: &'a Arc<str>,
    pub(crate) mode: AcquireMode,
    pub(crate) records_max: i64,
    /// New records are split into ranges of about this many, at the ends of stored batches.
    pub(crate) batch_size: i64,
    /// The response already has records of this partition.
    pub(crate) has_records: bool,
}

/// Consecutive records that a member has acquired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcquiredRange {
    pub offsets: Range<Offset>,
    /// 1 for the first delivery.
    pub delivery_count: i16,
    /// Names the load of the share-partition that has their locks.
    pub load_id: i32,
}

#[derive(Debug, Default)]
pub(crate) struct Acquired {
    pub(crate) ranges: Vec<AcquiredRange>,
    /// The response must get no further records of this partition.
    pub(crate) is_final: bool,
}

impl Acquisitions {
    /// Returns the lowest offset from `from` on that could be acquired if the log has it, or `None`
    /// if the window is full.
    pub(crate) fn next_offset(&self, from: Offset, policy: &Policy) -> Option<Offset> {
        if self.room_for_redelivery(policy) <= 0 {
            return None;
        }
        let mut available = self.ranges.available_from(from);
        available
            .find(|(offset, status)| !status.is_new() || self.room_for_new(*offset, policy) > 0)
            .map(|(offset, _)| offset)
    }

    /// Archives what a read has shown to be undeliverable: the offsets in `read` that none of its
    /// `batches` contains, and control and aborted batches.
    pub(crate) fn skip_missing(&mut self, read: Range<Offset>, batches: &[BatchSpan]) {
        let mut next = read.start;
        for batch in batches.iter().filter(|batch| !batch.is_skipped) {
            if next < batch.offsets.start {
                self.archive_unlocked(next..batch.offsets.start);
            }
            next = batch.offsets.end;
        }
        if next < read.end {
            self.archive_unlocked(next..read.end);
        }
    }

    /// Locks available records of `batches` for a member, lowest first.
    pub(crate) fn acquire(
        &mut self,
        claim: Claim<'_>,
        batches: &[BatchSpan],
        policy: &Policy,
        now: Duration,
    ) -> Acquired {
        let Plan { grants, is_final, .. } = self.plan(claim, batches, policy);
        let until = now + policy.lock_duration;
        let mut ranges = Vec::with_capacity(grants.len());
        for (offsets, before) in grants {
            let origin = if before.is_new() { offsets.clone() } else { before.origin.clone() };
            self.counts.redelivered += if before.is_new() { 0 } else { len(&offsets) };
            let state = State::Acquired { member: Arc::clone(claim.member), until };
            let delivery_count = before.delivery_count.saturating_add(1);
            self.ranges.set(offsets.clone(), Status { state, delivery_count, origin });
            ranges.push(AcquiredRange { offsets, delivery_count, load_id: self.load_id });
        }
        Acquired { ranges, is_final }
    }

    fn plan<'a>(&self, claim: Claim<'a>, batches: &[BatchSpan], policy: &'a Policy) -> Plan<'a> {
        let mut plan = Plan::new(claim, policy);
        for batch in batches.iter().filter(|batch| !batch.is_skipped) {
            if plan.records >= claim.records_max {
                break;
            }
            let parts = self.ranges.within(batch.offsets.clone());
            for (offsets, status) in parts.filter(|(_, status)| status.state == State::Available) {
                let room = match (status.is_new(), self.window(policy)) {
                    (true, Window::Span) => self.room_for_new(offsets.start, policy),
                    (true, Window::Count) => {
                        self.room_for_new(offsets.start, policy) - plan.new_records
                    }
                    (false, _) => self.room_for_redelivery(policy) - plan.records,
                };
                if room > 0 && !plan.take(offsets, status, room) {
                    return Plan { is_final: true, ..plan };
                }
            }
        }
        plan
    }

    /// Returns how many new records from `offset` on fit in the window.
    fn room_for_new(&self, offset: Offset, policy: &Policy) -> i64 {
        let totals = self.ranges.totals();
        if totals.unfinished_ranges >= policy.unfinished_ranges_max {
            return 0;
        }
        let used = match self.window(policy) {
            Window::Span => len(&(self.ranges.start().max(self.log_start_offset)..offset)),
            Window::Count => totals.released + totals.acquired + totals.archiving,
        };
        policy.record_locks_max - used
    }

    /// Without back-off, released records are inside the window already. With it, any number may
    /// come due together.
    fn room_for_redelivery(&self, policy: &Policy) -> i64 {
        match self.window(policy) {
            Window::Span => i64::MAX,
            Window::Count => policy.record_locks_max - self.acquired_records(),
        }
    }

    fn window(&self, policy: &Policy) -> Window {
        if policy.backoff.is_some() || self.has_delays { Window::Count } else { Window::Span }
    }
}

/// What `record_locks_max` limits.
#[derive(Clone, Copy)]
enum Window {
    /// The offsets from the start offset on.
    Span,
    /// The records that are neither waiting nor finished.
    Count,
}

/// The records selected so far.
struct Plan<'a> {
    claim: Claim<'a>,
    policy: &'a Policy,
    /// The ranges with their status before the acquisition.
    grants: Vec<(Range<Offset>, Status)>,
    records: i64,
    new_records: i64,
    /// The record limit that the first range has imposed because it failed often.
    throttle: Option<i64>,
    is_final: bool,
}

impl<'a> Plan<'a> {
    fn new(claim: Claim<'a>, policy: &'a Policy) -> Self {
        let grants = Vec::new();
        Self { claim, policy, grants, records: 0, new_records: 0, throttle: None, is_final: false }
    }

    /// Selects as many of `offsets` as the limits allow. Returns false if that is not all of them.
    fn take(&mut self, offsets: Range<Offset>, status: &Status, room: i64) -> bool {
        let limit = match self.claim.mode {
            AcquireMode::BatchOptimized => BATCH_RECORDS_MAX,
            AcquireMode::RecordLimit => room.min(self.claim.records_max - self.records),
        };
        let count = len(&offsets).min(limit).min(self.throttled_limit(status));
        if count > 0 {
            self.grant(offsets.start..offsets.start.plus(count), status);
        }
        count == len(&offsets)
    }

    /// Records that have failed often are delivered only with those of their first delivery.
    fn throttled_limit(&mut self, status: &Status) -> i64 {
        let own = self.policy.throttle(status.delivery_count, len(&status.origin));
        match (self.throttle, own, self.grants.first()) {
            (None, None, _) => i64::MAX,
            (None, Some(limit), None) if !self.claim.has_records => {
                self.throttle = own;
                self.is_final = true;
                limit
            }
            (Some(limit), _, Some((_, first)))
                if first.origin == status.origin
                    && !self.policy.is_last_attempt(status.delivery_count) =>
            {
                limit - self.records
            }
            _ => 0,
        }
    }

    fn grant(&mut self, offsets: Range<Offset>, status: &Status) {
        self.records += len(&offsets);
        self.new_records += if status.is_new() { len(&offsets) } else { 0 };
        let splits = status.is_new() && self.claim.mode == AcquireMode::BatchOptimized;
        match self.grants.last_mut() {
            Some((last, before))
                if last.end == offsets.start
                    && before == status
                    && !(splits && len(last) >= self.claim.batch_size) =>
            {
                last.end = offsets.end;
            }
            _ => self.grants.push((offsets, status.clone())),
        }
    }
}
