//! What a target of scheduled records grants to the schedule partitions
//! (`docs/internals/decisions/21-scheduled-delivery.md`): a fencing token for one firing, and a
//! hold on the fired records.
//!
//! Leases are not stored, so a partition that is opened again accepts no earlier token. They
//! expire, because their source may never return, unless it is on this broker. An expired token is
//! refused, and an expired hold becomes *unclaimed*: it lasts until the schedule partitions report
//! that they do not need it. So no clock is part of the fencing.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_broker_peers::router::PartitionRef;
use highwater_env::{self as env, Clock};
use highwater_types::wire::wire_structs;
use highwater_types::{LeaderEpoch, Offset};

use super::{Partition, PartitionEvent};

/// How long a lease lasts after its last use. It is many times the duration of a failover.
const LEASE_DURATION: Duration = Duration::from_secs(5 * 60);

/// A schedule partition.
type Source = PartitionRef;

wire_structs! {
    /// Is never issued twice: a leader epoch belongs to one run of one broker.
    struct FiringToken {
        leader_epoch: LeaderEpoch,
        serial: i64,
    }
}

#[derive(Debug, Default)]
pub(super) struct FiringLeases {
    by_source: HashMap<Source, Lease>,
    unclaimed: Option<UnclaimedHold>,
    has_task: bool,
}

/// Keeps the records that may prove firings for which no source has a lease: those that an earlier
/// leader has held, and those of expired leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnclaimedHold {
    from: Offset,
    /// Changes whenever the hold takes over further firings.
    serial: i64,
}

#[derive(Debug, Default)]
struct Lease {
    /// The only token with which the source may append.
    token: Option<FiringToken>,
    /// The number of [`AdmittedFiring`]s.
    appends: usize,
    /// The first held offset, and the token that releases it.
    hold: Option<(Offset, FiringToken)>,
    /// The source, if it was on this broker when it took the hold.
    holder: Weak<Partition>,
    expires: Duration,
}

/// A firing whose token was valid. No search of its source begins until this is dropped.
#[derive(Debug)]
pub struct AdmittedFiring<'a> {
    partition: &'a Partition,
    source: Source,
}

impl Partition {
    /// Returns a token for the next firing of `source`, and revokes the previous one.
    pub fn issue_firing_token(&self, source: Source) -> FiringToken {
        let token = self.new_token();
        self.renew_lease(source, |lease| lease.token = Some(token.clone()));
        token
    }

    /// Spends `token`, or returns `None` if it is not valid. The source appends only after its
    /// earlier outcomes are durable, so the hold moves to the log end offset.
    pub fn admit_firing(
        &self,
        source: Source,
        holder: &Weak<Self>,
        token: &FiringToken,
    ) -> Option<AdmittedFiring<'_>> {
        let log_end = self.view().log_end;
        self.renew_lease(source, |lease| {
            lease.hold = Some((log_end, lease.token.take_if(|valid| valid == token)?));
            lease.holder = Weak::clone(holder);
            lease.appends += 1;
            Some(AdmittedFiring { partition: self, source })
        })
    }

    /// Revokes the token of `source` before a search, and holds the log from `from` on. Returns
    /// the token that releases the hold, or `None` if a firing is being appended right now.
    pub fn fence_firings(
        &self,
        source: Source,
        holder: &Weak<Self>,
        from: Offset,
    ) -> Option<FiringToken> {
        let token = self.new_token();
        self.renew_lease(source, |lease| {
            let from = lease.hold.as_ref().map_or(from, |(held, _)| from.min(*held));
            lease.token = None;
            lease.hold = Some((from, token.clone()));
            lease.holder = Weak::clone(holder);
            (lease.appends == 0).then_some(token)
        })
    }

    /// Ends the hold of `source`, unless a later firing or search has taken it over.
    pub fn release_firing_hold(&self, source: Source, token: &FiringToken) {
        self.change_leases(|leases| {
            if let Some(lease) = leases.by_source.get_mut(&source) {
                lease.hold.take_if(|(_, holder)| holder == token);
            }
        });
        self.recheck_cleaning_after_hold();
    }

    /// Holds the log from `from` on, until no source needs to search it.
    pub(crate) fn hold_unclaimed(&self, from: Offset) {
        self.change_leases(|leases| self.extend_unclaimed(leases, from));
    }

    pub fn unclaimed_hold(&self) -> Option<UnclaimedHold> {
        self.change_leases(|leases| leases.unclaimed)
    }

    /// Returns false if the hold has been extended since it was read.
    pub fn end_unclaimed_hold(&self, hold: UnclaimedHold) -> bool {
        let ended = self.change_leases(|leases| leases.unclaimed.take_if(|held| *held == hold));
        self.recheck_cleaning_after_hold();
        ended.is_some()
    }

    /// True while this is an open partition of a schedule topic.
    pub fn is_scheduling(&self) -> bool {
        let is_closed = self.is_released() || self.is_retired();
        let policy = self.topic.policy();
        policy.delivery.schedule().is_some() && !policy.is_read_only && !is_closed
    }

    fn new_token(&self) -> FiringToken {
        let serial = self.topic.delivery_context.next_token_serial();
        FiringToken { leader_epoch: self.leader_epoch(), serial }
    }

    fn renew_lease<T>(&self, source: Source, change: impl FnOnce(&mut Lease) -> T) -> T {
        let expires = self.clock().monotonic() + LEASE_DURATION;
        self.change_leases(|leases| {
            self.watch_leases(leases);
            let lease = leases.by_source.entry(source).or_default();
            lease.expires = expires;
            change(lease)
        })
    }

    fn extend_unclaimed(&self, leases: &mut FiringLeases, from: Offset) {
        let serial = self.topic.delivery_context.next_token_serial();
        let from = leases.unclaimed.map_or(from, |hold| hold.from.min(from));
        if leases.unclaimed.replace(UnclaimedHold { from, serial }).is_none() {
            self.emit(PartitionEvent::HoldUnclaimed);
        }
    }

    /// Returns the next expiry. If there is none, the task must end.
    fn expire(&self, leases: &mut FiringLeases) -> Option<Duration> {
        let now = self.clock().monotonic();
        for lease in leases.by_source.values_mut().filter(|lease| lease.is_in_use()) {
            lease.expires = now + LEASE_DURATION;
        }
        let expired = leases.by_source.extract_if(|_, lease| lease.expires <= now);
        if let Some(from) = expired.filter_map(|(_, lease)| Some(lease.hold?.0)).min() {
            self.extend_unclaimed(leases, from);
        }
        let next = leases.by_source.values().map(|lease| lease.expires).min();
        leases.has_task = next.is_some();
        next
    }

    fn watch_leases(&self, leases: &mut FiringLeases) {
        if !std::mem::replace(&mut leases.has_task, true) {
            drop(env::spawn(expire_leases(self.downgrade(), Arc::clone(self.clock()))));
        }
    }

    fn clock(&self) -> &Arc<dyn Clock> {
        &self.topic.delivery_context.clock
    }
}

impl FiringLeases {
    pub(super) fn first_held(&self) -> Option<Offset> {
        let leased = self.by_source.values().filter_map(|lease| Some(lease.hold.as_ref()?.0));
        leased.chain(self.unclaimed.map(|hold| hold.from)).min()
    }

    /// Leaves out the holds of other brokers.
    pub(super) fn first_held_locally(&self) -> Option<Offset> {
        let local = self.by_source.values().filter(|lease| lease.holder.strong_count() > 0);
        local.filter_map(|lease| Some(lease.hold.as_ref()?.0)).min()
    }
}

impl Lease {
    fn is_in_use(&self) -> bool {
        let has_holder = || self.holder.upgrade().is_some_and(|source| source.is_scheduling());
        self.appends > 0 || self.hold.is_some() && has_holder()
    }
}

impl Drop for AdmittedFiring<'_> {
    fn drop(&mut self) {
        self.partition.renew_lease(self.source, |lease| lease.appends -= 1);
    }
}

/// Runs until no lease is left, or the partition is found closed. All leases last equally long, so
/// a new one never expires before the one that this waits for.
async fn expire_leases(partition: Weak<Partition>, clock: Arc<dyn Clock>) {
    let expire = || {
        let partition = partition.upgrade()?;
        partition.change_leases(|leases| partition.expire(leases))
    };
    while let Some(next) = expire() {
        clock.sleep_until(next).await;
    }
}
