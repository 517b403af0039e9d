//! The soft state of a streams group that has members, including the list of all members' endpoints
//! and partitions, which interactive queries need.
//!
//! Every member gets the whole list after every change, so responses share one copy. A large list
//! is rebuilt at most once per heartbeat interval, and only when no response holds it. Otherwise a
//! rebalance would take quadratic time, and unread responses unbounded memory.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_config::streams::StreamsSettings;
use highwater_types::wire::Wire;

use super::group::{Member, StreamsGroup};
use super::messages::{EndpointPartitions, HeartbeatRequest, TaskIds, TaskOffset, TopicPartitions};
use super::tasks::Tasks;
use super::topology::ConfiguredTopology;
use crate::footprint::FootprintPart;
use crate::groups::consumer::member::JOIN_EPOCH;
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
        if owned.without_epochs().eq(assigned.without_epochs()) {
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

const LARGE_BYTES: usize = 64 << 10;

type List = Arc<Vec<EndpointPartitions>>;

#[derive(Debug)]
pub(super) struct Endpoints {
    /// Changes whenever the partitions of an endpoint do.
    pub(super) epoch: i32,
    /// The last list, and the epoch that it was built in.
    published: Option<(i32, List)>,
    /// When a large list was built, by the monotonic clock.
    built_large_at: Option<Duration>,
    /// The memory of `published`.
    footprint: FootprintPart,
}

impl Endpoints {
    pub(super) fn new(footprint: &Footprint) -> Self {
        Self { epoch: 0, published: None, built_large_at: None, footprint: footprint.part() }
    }

    pub(super) fn invalidate(&mut self) {
        self.epoch = self.epoch.wrapping_add(1) & i32::MAX;
    }

    /// True if the list is outdated and may be rebuilt at `now`.
    pub(super) fn is_due(&self, now: Duration, interval: Duration) -> bool {
        let is_current = self.published.as_ref().is_some_and(|(epoch, _)| *epoch == self.epoch);
        let is_shared =
            self.published.as_ref().is_some_and(|(_, endpoints)| Arc::strong_count(endpoints) > 1);
        !is_current && self.built_large_at.is_none_or(|at| now >= at + interval && !is_shared)
    }

    /// Keeps the previous list if a large one has grown and `may_grow` denies that.
    pub(super) fn rebuild(
        &mut self,
        group: &StreamsGroup,
        topology: &ConfiguredTopology,
        now: Duration,
        may_grow: impl FnOnce() -> bool,
    ) {
        let list =
            Vec::from_iter(group.members.values().filter_map(|member| of_member(member, topology)));
        let bytes = list.heap_bytes();
        let old_bytes = self.footprint.bytes();
        self.built_large_at = (bytes >= LARGE_BYTES).then_some(now);
        if bytes < LARGE_BYTES || bytes <= old_bytes || may_grow() {
            self.footprint.subtract(old_bytes);
            self.footprint.add(bytes);
            self.published = Some((self.epoch, Arc::new(list)));
        }
    }

    /// The epoch for the sender of `request`, and its list unless the sender has that.
    pub(super) fn update_for(&self, request: &HeartbeatRequest) -> (i32, Option<List>) {
        match &self.published {
            Some((epoch, list)) if !knows(request, *epoch) && !self.is_known_to(request) => {
                (*epoch, Some(Arc::clone(list)))
            }
            _ => (request.endpoint_information_epoch, None),
        }
    }

    pub(super) fn is_known_to(&self, request: &HeartbeatRequest) -> bool {
        knows(request, self.epoch)
    }
}

/// The epoch restarts in an empty group, so that of a returning member may match by chance.
fn knows(request: &HeartbeatRequest, epoch: i32) -> bool {
    request.endpoint_information_epoch == epoch
        && (request.member_epoch != JOIN_EPOCH || epoch == 0)
}

fn of_member(member: &Member, topology: &ConfiguredTopology) -> Option<EndpointPartitions> {
    let endpoint = member.metadata.user_endpoint.clone()?;
    let tasks = member.current.assigned.to_lists();
    Some(EndpointPartitions {
        endpoint,
        active: input_partitions(topology, &tasks.active),
        standby: input_partitions(topology, &[tasks.standby, tasks.warmup].concat()),
    })
}

fn input_partitions(topology: &ConfiguredTopology, tasks: &[TaskIds]) -> Vec<TopicPartitions> {
    let mut all = Vec::new();
    for TaskIds { subtopology_id, partitions } in tasks {
        let Some(subtopology) = topology.subtopologies.get(subtopology_id.as_str()) else {
            continue;
        };
        for (topic, count) in &subtopology.inputs {
            let existing = &partitions[..partitions.partition_point(|partition| partition < count)];
            if !existing.is_empty() {
                all.push(TopicPartitions { topic: topic.clone(), partitions: existing.to_vec() });
            }
        }
    }
    all
}
