//! The list of all members' endpoints and partitions, which interactive queries need.
//!
//! Every member gets the whole list after every change, so responses share one copy. A large list
//! is rebuilt at most once per heartbeat interval, and only when no response holds it. Otherwise a
//! rebalance would take quadratic time, and unread responses unbounded memory.

use std::sync::Arc;
use std::time::Duration;

use highwater_types::wire::Wire;

use super::group::{Member, StreamsGroup};
use super::messages::{EndpointPartitions, HeartbeatRequest, TaskIds, TopicPartitions};
use super::topology::ConfiguredTopology;
use crate::Footprint;
use crate::footprint::FootprintPart;
use crate::groups::consumer::member::JOIN_EPOCH;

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
