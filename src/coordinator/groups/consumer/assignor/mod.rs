//! The server-side assignors: pure functions from members, subscriptions and the previous target
//! assignment to a new one.
//!
//! Topics and members are identified by index. A homogeneous group takes O(partitions + members ·
//! log members); a heterogeneous group takes O(subscriptions · log members + partitions) per round.

mod range;
mod uniform;

use highwater_types::TopicId;

use super::partitions::{Target, TopicIdPartition};

const UNASSIGNED: u32 = u32::MAX;

#[derive(Debug)]
pub(super) struct AssignmentSpec<'a> {
    /// The subscribed topics that exist, sorted by id.
    pub(super) topics: Vec<AssignedTopic>,
    /// The members, sorted by id.
    pub(super) members: Vec<Subscriber<'a>>,
    pub(super) subscriptions: Subscriptions,
    /// `None` if racks make no difference.
    pub(super) racks: Option<Racks>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct AssignedTopic {
    pub(super) id: TopicId,
    pub(super) partitions: u32,
}

#[derive(Debug)]
pub(super) struct Subscriber<'a> {
    pub(super) instance: Option<&'a str>,
    /// The member's previous target assignment.
    pub(super) target: &'a [TopicIdPartition],
}

#[derive(Debug)]
pub(super) enum Subscriptions {
    /// All members subscribe to all topics.
    Homogeneous,
    /// The topic indices of each member, in ascending order.
    Heterogeneous(Vec<Vec<usize>>),
}

/// The number of a rack that has a broker. `None` for any other rack, or none.
pub(super) type Rack = Option<usize>;

#[derive(Clone, Debug)]
pub(super) struct Racks {
    pub(super) of_members: Vec<Rack>,
    /// By topic and partition.
    pub(super) of_partitions: Vec<Vec<Rack>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Assignor {
    /// Balanced and sticky.
    Uniform,
    /// Assigns contiguous ranges per topic, which co-partitions topics with equal partition counts.
    Range,
}

impl Assignor {
    /// Looks up an assignor by its name in `group.consumer.assignors`.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        match name {
            "uniform" => Some(Self::Uniform),
            "range" => Some(Self::Range),
            _ => None,
        }
    }
}

/// Returns the target assignment of each member, in the order of `spec.members`.
pub(super) fn assign(assignor: Assignor, spec: &AssignmentSpec<'_>) -> Vec<Target> {
    let owners = match assignor {
        Assignor::Range => range::assign(spec),
        Assignor::Uniform => uniform::assign(spec),
    };
    owners.into_targets(spec)
}

/// The owning member of each partition, indexed by topic and partition.
#[derive(Debug)]
struct Owners(Vec<Vec<u32>>);

impl Owners {
    fn none(spec: &AssignmentSpec<'_>) -> Self {
        Self(spec.topics.iter().map(|topic| vec![UNASSIGNED; topic.partitions as usize]).collect())
    }

    /// Retains each previously assigned partition that still exists, if `may_have(member, topic)`
    /// allows it.
    fn from_previous(spec: &AssignmentSpec<'_>, may_have: impl Fn(usize, usize) -> bool) -> Self {
        let mut owners = Self::none(spec);
        for (member, subscriber) in spec.members.iter().enumerate() {
            for of_topic in subscriber.target.chunk_by(|a, b| a.topic == b.topic) {
                let topic = spec.topics.binary_search_by(|topic| topic.id.cmp(&of_topic[0].topic));
                if let Ok(topic) = topic
                    && may_have(member, topic)
                {
                    owners.keep(topic, of_topic, member);
                }
            }
        }
        owners
    }

    fn keep(&mut self, topic: usize, partitions: &[TopicIdPartition], member: usize) {
        for at in partitions {
            let index = usize::try_from(at.partition.get()).unwrap_or(usize::MAX);
            if let Some(owner) = self.0[topic].get_mut(index)
                && *owner == UNASSIGNED
            {
                *owner = owner_index(member);
            }
        }
    }

    /// The number of partitions assigned to each member.
    fn loads(&self, members: usize) -> Vec<usize> {
        let mut loads = vec![0; members];
        for owner in self.0.iter().flatten().filter(|owner| **owner != UNASSIGNED) {
            loads[*owner as usize] += 1;
        }
        loads
    }

    /// Iterates by topic and partition, so that each target assignment comes out sorted.
    fn into_targets(self, spec: &AssignmentSpec<'_>) -> Vec<Target> {
        let mut targets: Vec<Target> =
            self.loads(spec.members.len()).into_iter().map(Target::with_capacity).collect();
        for (topic, owners) in spec.topics.iter().zip(self.0) {
            for (partition, owner) in (0_i32..).zip(owners) {
                if let Some(target) = targets.get_mut(owner as usize) {
                    target.push(TopicIdPartition::new(topic.id, partition));
                }
            }
        }
        targets
    }
}

/// A group has far fewer than 2^32 members, since each join request takes dozens of bytes.
fn owner_index(member: usize) -> u32 {
    u32::try_from(member).unwrap_or(UNASSIGNED)
}
