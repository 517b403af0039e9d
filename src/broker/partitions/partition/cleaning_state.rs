//! The log cleaner's state for one partition.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use highwater_types::{Offset, Timestamp};
use parking_lot::{Mutex, MutexGuard};

/// Tracks the cleaner's progress and pending checks for one log.
#[derive(Debug)]
pub struct CleaningState {
    /// Held while the log is cleaned or its segments are deleted, so that the two never overlap.
    cleaning_lock: Mutex<()>,
    /// The first dirty offset, or -1 if the log has never been cleaned.
    cleaned_to: AtomicI64,
    /// In a read-only topic, the source is known to compact the records below this offset too.
    confirmed_to: AtomicI64,
    /// A check is scheduled or queued, so further changes need not schedule another.
    is_pending: AtomicBool,
    /// The cleaner needs another check when the last stable offset or the synced offset advances.
    rechecks_on_advance: AtomicBool,
    /// The wall-clock time of the next timed check.
    next_check: AtomicI64,
    uncleanable: AtomicBool,
}

impl CleaningState {
    /// `cleaned_to` is the log's entry in the cleaner checkpoint.
    pub fn new(cleaned_to: Option<Offset>) -> Self {
        Self {
            cleaning_lock: Mutex::new(()),
            cleaned_to: AtomicI64::new(cleaned_to.unwrap_or(Offset::NONE).get()),
            confirmed_to: AtomicI64::new(0),
            is_pending: AtomicBool::new(false),
            rechecks_on_advance: AtomicBool::new(false),
            next_check: AtomicI64::new(i64::MIN),
            uncleanable: AtomicBool::new(false),
        }
    }

    /// Waits until the log is not being cleaned. Take this lock before the partition's lock.
    /// Blocks.
    pub fn lock(&self) -> MutexGuard<'_, ()> {
        self.cleaning_lock.lock()
    }

    /// Returns `None` if the log is being cleaned.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, ()>> {
        self.cleaning_lock.try_lock()
    }

    /// Returns the first dirty offset, as stored in `cleaner-offset-checkpoint`.
    pub fn cleaned_to(&self) -> Option<Offset> {
        let offset = Offset::new(self.cleaned_to.load(Ordering::Acquire));
        (offset >= Offset::ZERO).then_some(offset)
    }

    pub fn set_cleaned_to(&self, offset: Offset) {
        self.cleaned_to.store(offset.get(), Ordering::Release);
    }

    pub(crate) fn confirmed_to(&self) -> Offset {
        Offset::new(self.confirmed_to.load(Ordering::Acquire))
    }

    /// Returns true if the caller must request a check.
    pub fn confirm_to(&self, offset: Offset) -> bool {
        self.confirmed_to.swap(offset.get(), Ordering::AcqRel) < offset.get()
            && self.take_recheck_on_advance()
    }

    /// Marks a check as pending. Returns true if the caller must schedule it.
    pub fn mark_pending(&self) -> bool {
        !self.is_pending.swap(true, Ordering::AcqRel)
    }

    /// Marks the start of a check. Later changes require another one.
    pub(crate) fn begin_check(&self) {
        self.is_pending.store(false, Ordering::Release);
    }

    /// Returns true once after each call of [`CleaningState::recheck_on_advance`].
    pub fn take_recheck_on_advance(&self) -> bool {
        // Load first: every append reaches this, and the flag is rarely set.
        self.rechecks_on_advance.load(Ordering::Relaxed)
            && self.rechecks_on_advance.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn recheck_on_advance(&self) {
        self.rechecks_on_advance.store(true, Ordering::Release);
    }

    /// Returns true if the caller must schedule a check for `at`, because none is scheduled between
    /// `now` and then.
    pub(crate) fn mark_scheduled_at(&self, at: Timestamp, now: Timestamp) -> bool {
        let scheduled_at = self.next_check.load(Ordering::Acquire);
        let is_earlier = scheduled_at < now.get() || at.get() < scheduled_at;
        if is_earlier {
            self.next_check.store(at.get(), Ordering::Release);
        }
        is_earlier
    }

    /// Returns true if cleaning this log has failed since startup.
    pub fn is_uncleanable(&self) -> bool {
        self.uncleanable.load(Ordering::Acquire)
    }

    /// Returns true on the first call.
    pub(crate) fn mark_uncleanable(&self) -> bool {
        !self.uncleanable.swap(true, Ordering::AcqRel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_check_is_pending_at_a_time() {
        let state = CleaningState::new(None);
        assert!(state.mark_pending());
        assert!(!state.mark_pending());
        state.begin_check();
        assert!(state.mark_pending());
    }

    #[test]
    fn a_timed_check_is_rescheduled_only_if_it_is_earlier_or_the_old_one_has_passed() {
        let state = CleaningState::new(None);
        let at = Timestamp::new;
        assert!(state.mark_scheduled_at(at(100), at(0)));
        assert!(!state.mark_scheduled_at(at(100), at(10)));
        assert!(!state.mark_scheduled_at(at(200), at(10)));
        assert!(state.mark_scheduled_at(at(50), at(10)));
        assert!(state.mark_scheduled_at(at(300), at(101)));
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
