//! The soft state of a streams group that has members.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_config::streams::StreamsSettings;
use highwater_types::wire::Wire;

use super::endpoints::Endpoints;
use super::messages::{HeartbeatRequest, TaskOffset};
use super::tasks::Tasks;
use super::topology::ConfiguredTopology;
use crate::footprint::FootprintPart;
use crate::{Footprint, MemberId};

/// An activity with its map entry and settings.
const ACTIVITY_BYTES: usize = 1024;

/// A member's entry in the map of offsets.
const OFFSETS_BYTES: usize = 2 * size_of::<(MemberId, ReportedOffsets)>();

#[derive(Debug)]
pub(super) struct Activity {
    /// `None` until the first heartbeat after a load.
    pub(super) resolved: Option<Resolved>,
    /// False if the metadata has changed since `resolved` was computed.
    pub(super) is_current: bool,
    /// When the initial rebalance delay ends, by the monotonic clock.
    pub(super) delayed_until: Duration,
    pub(super) endpoints: Endpoints,
    /// The member that has asked the whole application to shut down.
    pub(super) shutdown_requester: Option<MemberId>,
    /// The members that have reported exactly their assigned tasks since these last changed.
    confirmed: HashSet<MemberId>,
    offsets: HashMap<MemberId, ReportedOffsets>,
    resolved_bytes: usize,
    footprint: FootprintPart,
}

/// What follows for a group from one metadata image.
#[derive(Clone, Debug)]
pub(super) struct Resolved {
    pub(super) settings: Arc<StreamsSettings>,
    pub(super) topology: Arc<ConfiguredTopology>,
}

/// The progress of a member's local state.
#[derive(Debug, Default)]
pub(super) struct ReportedOffsets {
    pub(super) offsets: Vec<TaskOffset>,
    pub(super) end_offsets: Vec<TaskOffset>,
}

impl ReportedOffsets {
    fn bytes(&self) -> usize {
        OFFSETS_BYTES + self.offsets.heap_bytes() + self.end_offsets.heap_bytes()
    }
}

impl Activity {
    pub(super) fn new(footprint: &Footprint) -> Self {
        let endpoints = Endpoints::new(footprint);
        let mut footprint = footprint.part();
        footprint.add(ACTIVITY_BYTES);
        Self {
            resolved: None,
            is_current: false,
            delayed_until: Duration::ZERO,
            endpoints,
            shutdown_requester: None,
            confirmed: HashSet::new(),
            offsets: HashMap::new(),
            resolved_bytes: 0,
            footprint,
        }
    }

    /// `bytes` is an upper bound on the memory of `resolved`.
    pub(super) fn set_resolved(&mut self, resolved: Resolved, bytes: usize) {
        self.footprint.subtract(std::mem::replace(&mut self.resolved_bytes, bytes));
        self.footprint.add(bytes);
        self.resolved = Some(resolved);
        self.is_current = true;
    }

    /// True if the member reports other tasks than `assigned` and has never confirmed those, so
    /// that it may have missed the response with them.
    pub(super) fn has_missed(
        &mut self,
        member: &MemberId,
        owned: &Tasks,
        assigned: &Tasks,
    ) -> bool {
        if owned
            .iter()
            .map(|entry| (entry.0, entry.1))
            .eq(assigned.iter().map(|entry| (entry.0, entry.1)))
        {
            self.confirmed.insert(member.clone());
        }
        !self.confirmed.contains(member)
    }

    pub(super) fn await_confirmation(&mut self, member: &MemberId) {
        self.confirmed.remove(member);
    }

    pub(super) fn forget(&mut self, member: &MemberId) {
        self.confirmed.remove(member);
        self.take_offsets(member);
    }

    pub(super) fn offsets_of(&self, member: &MemberId) -> Option<&ReportedOffsets> {
        self.offsets.get(member)
    }

    /// Stores the offsets in a heartbeat. They are only hints, so they are dropped if they need
    /// more memory than before and `may_grow` denies it.
    pub(super) fn report_offsets(
        &mut self,
        member: &MemberId,
        request: &HeartbeatRequest,
        may_grow: impl FnOnce() -> bool,
    ) {
        if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
            return;
        }
        let old = self.take_offsets(member).unwrap_or_default();
        let old_bytes = old.bytes();
        let new = ReportedOffsets {
            offsets: request.task_offsets.clone().unwrap_or(old.offsets),
            end_offsets: request.task_end_offsets.clone().unwrap_or(old.end_offsets),
        };
        if new.bytes() <= old_bytes || may_grow() {
            self.footprint.add(new.bytes());
            self.offsets.insert(member.clone(), new);
        }
    }

    fn take_offsets(&mut self, member: &MemberId) -> Option<ReportedOffsets> {
        self.offsets.remove(member).inspect(|old| self.footprint.subtract(old.bytes()))
    }
}
