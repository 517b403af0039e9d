//! The records that unfinished work keeps from being deleted: those that are pending in a schedule
//! partition, those that prove a firing in a target until its outcome is durable, those whose
//! dead letters are not written yet, and those that wait for a redelivery to a share group.

use std::sync::Arc;

use highwater_types::Offset;
use tokio::sync::watch;

use super::Partition;
use super::firing_leases::FiringLeases;
use super::index_queries::IndexQueries;

#[derive(Debug, Default)]
pub(super) struct Holds {
    taken: Vec<(HoldReason, Offset)>,
    leases: FiringLeases,
    schedule: Option<ScheduleProgress>,
    queries: IndexQueries,
}

/// How far the scheduler of a partition has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduleProgress {
    /// It has read the log up to here.
    pub replayed: Offset,
    /// The first offset that is pending or may become so.
    pub first_needed: Offset,
    pub pending: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldReason {
    /// DeleteRecords waits for it, as for a firing.
    DeadLetter,
    /// An attempt to write the dead letter has failed, so DeleteRecords is refused at once.
    FailingDeadLetter,
    /// It stops only retention. DeleteRecords and compaction may remove any record of a queue.
    Redelivery,
}

/// Keeps retention, compaction and DeleteRecords below an offset until it is dropped.
#[derive(Debug)]
pub struct Hold {
    partition: Arc<Partition>,
    reason: HoldReason,
    from: Offset,
}

impl Partition {
    /// Returns the first offset that retention, compaction and DeleteRecords must leave alone.
    pub fn first_held(&self) -> Option<Offset> {
        let firsts = [self.first_pending(), self.first_leased(), self.first_dead_letter()];
        firsts.into_iter().flatten().min()
    }

    /// Returns the first offset that local retention must leave alone. The leases of other brokers
    /// can last for minutes, which must not fill this one's cache.
    pub(super) fn first_held_locally(&self) -> Option<Offset> {
        let leased = self.holds.get().and_then(|holds| holds.borrow().leases.first_held_locally());
        leased.into_iter().chain(self.first_pending()).min()
    }

    /// For each cause of a hold, its name and the number of offsets that it keeps.
    pub fn held_offsets(&self) -> [(&'static str, u64); 4] {
        [
            ("pending", self.count_offsets_from(self.first_pending())),
            ("firing", self.count_offsets_from(self.first_leased())),
            ("dead_letter", self.count_offsets_from(self.first_dead_letter())),
            ("redelivery", self.count_offsets_from(self.first_held_for(HoldReason::Redelivery))),
        ]
    }

    fn count_offsets_from(&self, first: Option<Offset>) -> u64 {
        let Some(first) = first else { return 0 };
        let view = self.view();
        u64::try_from(view.log_end.get() - first.max(view.log_start).get()).unwrap_or(0)
    }

    fn first_dead_letter(&self) -> Option<Offset> {
        let reasons = [HoldReason::DeadLetter, HoldReason::FailingDeadLetter];
        reasons.into_iter().filter_map(|reason| self.first_held_for(reason)).min()
    }

    fn first_leased(&self) -> Option<Offset> {
        self.holds.get()?.borrow().leases.first_held()
    }

    pub fn first_held_for(&self, reason: HoldReason) -> Option<Offset> {
        self.holds.get()?.borrow().first_for(reason)
    }

    /// Returns the first offset of a schedule partition that may be pending. Until its scheduler
    /// has read the log, every offset may be.
    pub fn first_pending(&self) -> Option<Offset> {
        self.topic.policy().delivery.schedule()?;
        Some(self.schedule_progress().map_or(Offset::ZERO, |progress| progress.first_needed))
    }

    /// Returns `None` while the partition has no scheduler that has read its log.
    pub fn schedule_progress(&self) -> Option<ScheduleProgress> {
        self.holds.get()?.borrow().schedule
    }

    /// Waits until only pending records and failing dead letters hold offsets below `end`. Cancel
    /// safe.
    pub async fn holds_settled(&self, end: Offset) {
        let is_schedule = self.topic.policy().delivery.schedule().is_some();
        if !is_schedule && self.holds.get().is_none() {
            return;
        }
        let is_settled = |holds: &Holds| {
            let firsts = [holds.first_for(HoldReason::DeadLetter), holds.leases.first_held()];
            firsts.into_iter().flatten().all(|from| from >= end)
                && (!is_schedule || holds.schedule.is_some_and(|schedule| schedule.replayed >= end))
        };
        // The partition keeps the sender alive, so this cannot fail.
        let _ = self.holds().subscribe().wait_for(is_settled).await;
    }

    pub fn hold(self: &Arc<Self>, reason: HoldReason, from: Offset) -> Hold {
        self.holds().send_modify(|holds| holds.taken.push((reason, from)));
        Hold { partition: Arc::clone(self), reason, from }
    }

    pub fn set_schedule_progress(&self, progress: Option<ScheduleProgress>) {
        self.holds().send_modify(|holds| holds.schedule = progress);
    }

    pub fn has_index_queries(&self) -> bool {
        self.holds.get().is_some_and(|holds| !holds.borrow().queries.is_empty())
    }

    pub(super) fn change_leases<T>(&self, change: impl FnOnce(&mut FiringLeases) -> T) -> T {
        self.change_holds(|holds| change(&mut holds.leases))
    }

    pub(super) fn change_queries<T>(&self, change: impl FnOnce(&mut IndexQueries) -> T) -> T {
        self.change_holds(|holds| change(&mut holds.queries))
    }

    fn change_holds<T>(&self, change: impl FnOnce(&mut Holds) -> T) -> T {
        let mut result = None;
        self.holds().send_modify(|holds| result = Some(change(holds)));
        result.expect("send_modify has called the closure")
    }

    /// Resumes the cleaner, if a hold has stopped it.
    pub(super) fn recheck_cleaning_after_hold(&self) {
        if self.cleaning().take_recheck_on_advance() {
            self.to_arc().request_cleaning_check();
        }
    }

    fn holds(&self) -> &watch::Sender<Holds> {
        self.holds.get_or_init(|| watch::Sender::new(Holds::default()))
    }
}

impl Holds {
    fn first_for(&self, wanted: HoldReason) -> Option<Offset> {
        self.taken.iter().filter(|(reason, _)| *reason == wanted).map(|(_, from)| *from).min()
    }
}

impl Hold {
    pub fn first_offset(&self) -> Offset {
        self.from
    }

    /// Takes another hold on the same partition before this one ends.
    pub fn replace(self, reason: HoldReason, from: Offset) -> Self {
        self.partition.hold(reason, from)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let this = (self.reason, self.from);
        self.partition.holds().send_modify(|holds| {
            if let Some(position) = holds.taken.iter().position(|taken| *taken == this) {
                holds.taken.swap_remove(position);
            }
        });
        self.partition.recheck_cleaning_after_hold();
    }
}
