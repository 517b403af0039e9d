//! The entries of a waiting fetch in the purgatories.

use std::sync::Arc;

use highwater_broker_operations::data::fetch::purgatory_of;
use highwater_broker_partitions::partition::{Competitors, DelayedFetch};

use super::read::{Outcome, Reading, Source, Target};
use super::{Fetcher, Progress, ShareFetchLimits};
use crate::share::group::GroupSettings;
use crate::share::sessions::ShareSession;

/// Removes its entries on drop.
pub(super) struct Registration {
    pub(super) waiter: Arc<DelayedFetch>,
    /// What the fetch waits for.
    pub(super) progress: Progress,
    session: Arc<ShareSession>,
    settings: Arc<GroupSettings>,
    limits: ShareFetchLimits,
    /// The fetch takes any record, so it waits in the queue of each share-partition. Other fetches
    /// would pass their turn to each other for ever.
    is_queued: bool,
    targets: Vec<Target>,
}

impl Registration {
    pub(super) fn new(fetcher: &Fetcher, progress: Progress) -> Self {
        let Fetcher { session, settings, limits, only_watches, .. } = fetcher;
        let missing = if let Progress::Waiting(bytes) = progress { bytes } else { 1 };
        let takes_any_record = !only_watches
            && limits.bytes_min <= 1
            && limits.bytes_max > 0
            && limits.records_max > 0;
        let targets = fetcher.targets.iter().filter(|target| target.error.is_none());
        let copies =
            targets.map(|target| Target::new(Arc::clone(&target.share), target.log.clone()));
        let this = Self {
            waiter: DelayedFetch::new(missing),
            progress,
            session: Arc::clone(session),
            settings: Arc::clone(settings),
            limits: *limits,
            is_queued: takes_any_record && progress == Progress::Waiting(1),
            targets: copies.collect(),
        };
        session.waiters.register(&this.waiter, settings.isolation(), usize::MAX);
        fetcher.set.wake_on_change(&this.waiter);
        this.targets.iter().for_each(|target| this.register(target));
        session.group.delivery.metrics.fetches_waiting.increment();
        this
    }

    fn register(&self, target: &Target) {
        let isolation = self.settings.isolation();
        target.share.waiters.register(&self.waiter, isolation, usize::MAX);
        let Some(log) = purgatory_of(&target.log) else { return };
        // While the window is full, appends change nothing.
        if !target.has_room(&self.settings) {
            return;
        }
        if self.is_queued {
            log.join_queue(self.competitors(target), &self.waiter);
        } else {
            log.register(&self.waiter, isolation, usize::MAX);
        }
    }

    fn deregister(&self, mut target: Target) {
        target.share.waiters.deregister(&self.waiter);
        let Some(log) = purgatory_of(&target.log) else { return };
        if !self.is_queued {
            return log.deregister(&self.waiter);
        }
        let competitors = self.competitors(&target);
        log.leave_queue(competitors, &self.waiter);
        // Only a fetch that has been woken can have had the turn.
        if self.waiter.is_satisfied() && self.may_have_records(&mut target) {
            purgatory_of(&target.log).inspect(|log| log.wake_next(competitors));
        }
    }

    fn may_have_records(&self, target: &mut Target) -> bool {
        let Self { session, settings, limits, .. } = self;
        let reading = Reading { session, settings, limits: *limits, source: Source::Cached };
        let is_known = matches!(target.check_for_records(reading), Outcome::Finished);
        !is_known || target.has_records || target.error.is_some()
    }

    fn competitors(&self, target: &Target) -> Competitors {
        let owner = Arc::as_ptr(&target.share).addr();
        Competitors { owner, reads_committed: self.settings.configured.read_committed }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.session.waiters.deregister(&self.waiter);
        for target in std::mem::take(&mut self.targets) {
            self.deregister(target);
        }
        self.session.group.delivery.metrics.fetches_waiting.decrement();
    }
}
