//! The log cleaner's state for one partition.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::{Mutex, MutexGuard};

use crate::types::{Offset, Timestamp};

/// Tracks the cleaner's progress and pending checks for one log.
#[derive(Debug)]
pub struct CleaningState {
    /// Held while the log is cleaned or its segments are deleted, so that the two never overlap.
    busy: Mutex<()>,
    /// The first dirty offset, or -1 if the log has never been cleaned.
    cleaned_to: AtomicI64,
    /// A check is scheduled or queued, so further changes need not schedule another.
    planned: AtomicBool,
    /// The cleaner needs another check when the last stable offset or the synced offset advances.
    waits_for_settled: AtomicBool,
    /// The wall-clock time of the next timed check.
    next_look: AtomicI64,
    uncleanable: AtomicBool,
}

impl CleaningState {
    /// `cleaned_to` is the log's entry in the cleaner checkpoint.
    pub fn new(cleaned_to: Option<Offset>) -> Self {
        Self {
            busy: Mutex::new(()),
            cleaned_to: AtomicI64::new(cleaned_to.unwrap_or(Offset::NONE).get()),
            planned: AtomicBool::new(false),
            waits_for_settled: AtomicBool::new(false),
            next_look: AtomicI64::new(i64::MIN),
            uncleanable: AtomicBool::new(false),
        }
    }

    /// Waits until the log is not being cleaned. Take this lock before the partition's lock.
    /// Blocks.
    pub fn lock(&self) -> MutexGuard<'_, ()> {
        self.busy.lock()
    }

    /// Returns `None` if the log is being cleaned.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, ()>> {
        self.busy.try_lock()
    }

    /// Returns the first dirty offset, as stored in `cleaner-offset-checkpoint`.
    pub fn cleaned_to(&self) -> Option<Offset> {
        let offset = Offset::new(self.cleaned_to.load(Ordering::Acquire));
        (offset >= Offset::ZERO).then_some(offset)
    }

    pub(in crate::broker) fn set_cleaned_to(&self, offset: Offset) {
        self.cleaned_to.store(offset.get(), Ordering::Release);
    }

    /// Marks a check as pending. Returns true if the caller must schedule it.
    pub fn plan(&self) -> bool {
        !self.planned.swap(true, Ordering::AcqRel)
    }

    /// Marks the start of a check. Later changes require another one.
    pub(in crate::broker) fn begin_look(&self) {
        self.planned.store(false, Ordering::Release);
    }

    /// Returns true once after each call of [`CleaningState::recheck_on_advance`].
    pub fn take_waits_for_settled(&self) -> bool {
        // Load first: every append reaches this, and the flag is rarely set.
        self.waits_for_settled.load(Ordering::Relaxed)
            && self.waits_for_settled.swap(false, Ordering::AcqRel)
    }

    pub(in crate::broker) fn wait_for_settled(&self) {
        self.waits_for_settled.store(true, Ordering::Release);
    }

    /// Returns true if the caller must schedule a check for `at`, because none is scheduled between
    /// `now` and then.
    pub(in crate::broker) fn plan_at(&self, at: Timestamp, now: Timestamp) -> bool {
        let planned = self.next_look.load(Ordering::Acquire);
        let is_earlier = planned < now.get() || at.get() < planned;
        if is_earlier {
            self.next_look.store(at.get(), Ordering::Release);
        }
        is_earlier
    }

    /// Returns true if cleaning this log has failed since startup.
    pub fn is_uncleanable(&self) -> bool {
        self.uncleanable.load(Ordering::Acquire)
    }

    /// Returns true on the first call.
    pub(in crate::broker) fn mark_uncleanable(&self) -> bool {
        !self.uncleanable.swap(true, Ordering::AcqRel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_look_is_planned_at_a_time() {
        let state = CleaningState::new(None);
        assert!(state.plan());
        assert!(!state.plan());
        state.begin_look();
        assert!(state.plan());
    }

    #[test]
    fn a_look_at_a_time_is_planned_again_only_if_it_is_earlier_or_the_old_one_is_over() {
        let state = CleaningState::new(None);
        let at = Timestamp::new;
        assert!(state.plan_at(at(100), at(0)));
        assert!(!state.plan_at(at(100), at(10)));
        assert!(!state.plan_at(at(200), at(10)));
        assert!(state.plan_at(at(50), at(10)));
        assert!(state.plan_at(at(300), at(101)));
    }

    #[test]
    fn offsets_below_zero_are_none() {
        assert_eq!(CleaningState::new(None).cleaned_to(), None);
        let state = CleaningState::new(Some(Offset::ZERO));
        assert_eq!(state.cleaned_to(), Some(Offset::ZERO));
        state.set_cleaned_to(Offset::new(5));
        assert_eq!(state.cleaned_to(), Some(Offset::new(5)));
    }
}
