//! Ends or renews locks: by acknowledgement, or because their holder has left.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_types::Offset;

use super::ranges::{State, Status};
use super::{Acquisitions, BACKOFF_GRACE, DELAY_GRACE, Delayed, Policy, Undeliverable, len};
use crate::dead_letters::DeadLetterCause;

/// What a member says about a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record for the application.
    Gap,
    Accept,
    /// Processing failed and may succeed later.
    Release,
    /// Processing cannot succeed.
    Reject,
    /// Processing needs more time (KIP-1222).
    Renew,
    /// The broker has not passed the record on to a worker, so the delivery does not count. Kafka's
    /// protocol has no such type.
    Revoke,
}

impl AcknowledgeType {
    /// The types that clients send, in the order of the variants, which is that of Kafka's ids.
    pub const ALL: [Self; 5] = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];

    pub fn name(self) -> &'static str {
        ["gap", "accept", "release", "reject", "renew", "revoke"][self as usize]
    }
}

/// One verdict on consecutive records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    pub offsets: Range<Offset>,
    pub kind: AcknowledgeType,
    /// Restricts it to this delivery of the records, which must still be locked. It tells apart
    /// workers that share a member.
    pub delivery_count: Option<i16>,
    /// Restricts it to the locks of this load of the share-partition.
    pub load_id: Option<i32>,
    /// Only for a release or a rejection.
    pub failure: Option<Arc<Failure>>,
}

/// What a worker of the gateway adds to a release or a rejection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    /// For the dead letter, if the group gives up on the record now.
    pub reason: Option<Arc<str>>,
    /// Replaces the group's back-off for this release.
    pub delay: Option<Duration>,
}

impl Failure {
    pub const DELAY_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);
}

impl Acknowledgement {
    /// Applies to any delivery of the records, as in Kafka's protocol.
    pub fn new(offsets: Range<Offset>, kind: AcknowledgeType) -> Self {
        Self { offsets, kind, delivery_count: None, load_id: None, failure: None }
    }
}

/// Why none of a member's acknowledgements for a partition took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AcknowledgeError {
    #[error("The acknowledged ranges must be non-empty, ascending and disjoint.")]
    Unordered,
    #[error("Offset {0} is past the acquired records.")]
    NeverAcquired(Offset),
    #[error("Offset {0} is not acquired: its lock has expired, or it was acknowledged before.")]
    NotAcquired(Offset),
    /// Only if the acknowledgement names a delivery.
    #[error("This delivery of offset {0} was accepted before.")]
    AlreadyAccepted(Offset),
    #[error("Offset {0} is acquired by another member.")]
    OtherMember(Offset),
    #[error("Renewing acquisition locks is not enabled for the group.")]
    RenewDisabled,
}

impl Acquisitions {
    /// Applies all acknowledgements or none. Offsets below the start offset are ignored.
    pub(crate) fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        policy: &Policy,
        now: Duration,
    ) -> Result<(), AcknowledgeError> {
        let mut previous_end = Offset::NONE;
        for acknowledgement @ Acknowledgement { offsets, .. } in acknowledgements {
            if offsets.is_empty() || offsets.start < previous_end {
                return Err(AcknowledgeError::Unordered);
            }
            previous_end = offsets.end;
            self.check(member, acknowledgement, policy)?;
        }
        for acknowledgement @ Acknowledgement { offsets, kind, .. } in acknowledgements {
            for (offsets, status) in self.select(offsets.clone(), |_| true) {
                if let Some(count) = self.counts.acknowledged.get_mut(*kind as usize) {
                    *count += len(&offsets);
                }
                self.apply(acknowledgement, offsets, status, policy, now);
            }
        }
        Ok(())
    }

    pub(crate) fn release_member(&mut self, member: &str, policy: &Policy, now: Duration) {
        let held = self.ranges.deadlines().filter(|(.., status)| status.is_held_by(member));
        let held: Vec<_> = held.map(|(_, offsets, status)| (offsets, status.clone())).collect();
        for (offsets, status) in held {
            self.release(offsets, &status, policy, now, None);
        }
    }

    /// Undoes the deliveries to the members that are gone.
    pub(crate) fn revoke(&mut self, is_gone: impl Fn(&str) -> bool) {
        let is_revoked =
            |state: &State| matches!(state, State::Acquired { member, .. } if is_gone(member));
        for (offsets, status) in self.select(self.ranges.start()..self.ranges.end(), is_revoked) {
            self.undo_delivery(offsets, &status);
        }
    }

    /// Has the effect of a reload. Nothing is written, because a delivery is stored only when it
    /// ends.
    fn undo_delivery(&mut self, offsets: Range<Offset>, status: &Status) {
        let before = match status.delivery_count - 1 {
            0 => Status::new(State::Available, 0),
            delivery_count => Status { delivery_count, ..status.with(State::Available) },
        };
        let first_kept = self.log_start_offset.clamp(offsets.start, offsets.end);
        self.ranges.set(offsets.clone(), before);
        self.archive_unlocked(offsets.start..first_kept);
    }

    fn check(
        &self,
        member: &str,
        Acknowledgement { offsets, kind, delivery_count, load_id, .. }: &Acknowledgement,
        policy: &Policy,
    ) -> Result<(), AcknowledgeError> {
        if load_id.is_some_and(|id| id != self.load_id) {
            return Err(AcknowledgeError::NotAcquired(offsets.start));
        }
        if *kind == AcknowledgeType::Accept
            && delivery_count.is_some_and(|count| self.accepted.contains(offsets, count))
        {
            return Err(AcknowledgeError::AlreadyAccepted(offsets.start));
        }
        if delivery_count.is_some() && offsets.start < self.ranges.start() {
            return Err(AcknowledgeError::NotAcquired(offsets.start));
        }
        // With nothing in flight, Kafka reports a wrong state instead: a restart has the same look.
        if offsets.end > self.ranges.end() && self.ranges.count() > 0 {
            return Err(AcknowledgeError::NeverAcquired(offsets.start.max(self.ranges.end())));
        }
        self.ranges.within(offsets.clone()).try_for_each(|(part, status)| match status.state {
            State::Acquired { .. } if !status.is_held_by(member) => {
                Err(AcknowledgeError::OtherMember(part.start))
            }
            _ if delivery_count.is_some_and(|count| count != status.delivery_count) => {
                Err(AcknowledgeError::NotAcquired(part.start))
            }
            State::Acquired { .. } if *kind == AcknowledgeType::Renew && !policy.renew_enabled => {
                Err(AcknowledgeError::RenewDisabled)
            }
            State::Acquired { .. } => Ok(()),
            _ => Err(AcknowledgeError::NotAcquired(part.start)),
        })
    }

    fn apply(
        &mut self,
        Acknowledgement { kind, delivery_count, failure, .. }: &Acknowledgement,
        offsets: Range<Offset>,
        mut status: Status,
        policy: &Policy,
        now: Duration,
    ) {
        let failure = failure.as_deref();
        match kind {
            AcknowledgeType::Gap => self.change(offsets, status.with(State::Archived)),
            AcknowledgeType::Accept => {
                if let Some(count) = delivery_count {
                    self.accepted.insert(offsets.clone(), *count);
                }
                self.change(offsets, status.with(State::Acknowledged));
            }
            AcknowledgeType::Release => self.release(offsets, &status, policy, now, failure),
            AcknowledgeType::Reject => {
                self.give_up(offsets, &status, DeadLetterCause::Rejected, policy, failure);
            }
            AcknowledgeType::Renew => {
                if let State::Acquired { until, .. } = &mut status.state {
                    *until = now + policy.lock_duration;
                }
                self.ranges.set(offsets, status);
            }
            AcknowledgeType::Revoke => self.undo_delivery(offsets, &status),
        }
    }

    /// Ends a delivery that failed at `failed_at`.
    pub(super) fn release(
        &mut self,
        offsets: Range<Offset>,
        status: &Status,
        policy: &Policy,
        failed_at: Duration,
        failure: Option<&Failure>,
    ) {
        let first_kept = self.log_start_offset.clamp(offsets.start, offsets.end);
        self.change(offsets.start..first_kept, status.with(State::Archived));
        let offsets = first_kept..offsets.end;
        if status.delivery_count >= policy.delivery_count_limit {
            return self.give_up(offsets, status, DeadLetterCause::DeliveryLimit, policy, failure);
        }
        let delivery_count = status.delivery_count;
        let own_delay = failure.and_then(|failure| failure.delay);
        if let Some(delay) = own_delay {
            self.has_delays = true;
            self.delayed.push(Delayed { offsets: offsets.clone(), delivery_count, delay });
        }
        let wait = own_delay.or_else(|| policy.delay(delivery_count, &self.jitter));
        let Some(wait) = wait.filter(|wait| !wait.is_zero()) else {
            return self.change(offsets, status.with(State::Available));
        };
        let until = failed_at.saturating_add(wait);
        let grace = if own_delay.is_some() { DELAY_GRACE } else { BACKOFF_GRACE };
        self.retain(offsets.end, until.saturating_add(grace));
        self.change(offsets, status.with(State::Waiting { until }));
    }

    fn give_up(
        &mut self,
        offsets: Range<Offset>,
        status: &Status,
        cause: DeadLetterCause,
        policy: &Policy,
        failure: Option<&Failure>,
    ) {
        if !policy.has_dead_letters || offsets.is_empty() {
            return self.change(offsets, status.with(State::Archived));
        }
        self.change(offsets.clone(), status.with(State::Archiving));
        let delivery_count = status.delivery_count;
        let reason = failure.and_then(|failure| failure.reason.clone());
        let undeliverable = Undeliverable {
            offsets,
            delivery_count,
            cause,
            reason,
            given_up_at: None,
            is_restored: false,
        };
        self.reason_bytes += undeliverable.reason_bytes();
        self.undeliverable.push(undeliverable);
    }
}

/// More than one request or the default window can have. The lowest runs are forgotten first.
const RUNS_MAX: usize = 2_048;

/// The memory of a run, in a node that is half full.
const RUN_BYTES: usize = 2 * size_of::<(Offset, Run)>();

/// The recent acceptances, also below the start offset, so that a worker whose response was lost
/// can repeat its acknowledgement. It has runs of consecutive offsets, by their first offset.
#[derive(Debug, Default)]
pub(super) struct Accepted(BTreeMap<Offset, Run>);

#[derive(Clone, Copy, Debug)]
struct Run {
    end: Offset,
    delivery_count: i16,
}

impl Accepted {
    pub(super) fn insert(&mut self, offsets: Range<Offset>, delivery_count: i16) {
        let is_alike = |run: &Run| run.delivery_count == delivery_count;
        let mut end = offsets.end;
        if let Some(next) = self.0.get(&end).copied().filter(is_alike) {
            self.0.remove(&end);
            end = next.end;
        }
        match self.0.range_mut(..offsets.start).next_back() {
            Some((_, run)) if run.end == offsets.start && is_alike(run) => run.end = end,
            _ => drop(self.0.insert(offsets.start, Run { end, delivery_count })),
        }
        if self.0.len() > RUNS_MAX {
            self.0.pop_first();
        }
    }

    pub(super) fn contains(&self, offsets: &Range<Offset>, delivery_count: i16) -> bool {
        let run = self.0.range(..=offsets.start).next_back();
        run.is_some_and(|(_, run)| offsets.end <= run.end && run.delivery_count == delivery_count)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.len() * RUN_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(offset: i64) -> Range<Offset> {
        Offset::new(offset)..Offset::new(offset + 1)
    }

    #[test]
    fn runs_are_merged_in_any_order_and_only_the_lowest_are_forgotten() {
        let mut accepted = Accepted::default();
        for offset in (0..1_000).map(|index| index ^ 5) {
            accepted.insert(one(offset), 1);
        }
        assert_eq!(accepted.0.len(), 1);
        assert!(accepted.contains(&one(0), 1) && accepted.contains(&one(999), 1));
        assert!(!accepted.contains(&one(0), 2) && !accepted.contains(&one(1_000), 1));
        (0..RUNS_MAX as i64).for_each(|index| accepted.insert(one(1_001 + 2 * index), 1));
        assert!(!accepted.contains(&one(0), 1) && accepted.contains(&one(1_001), 1));
    }
}
