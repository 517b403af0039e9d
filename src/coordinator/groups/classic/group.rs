//! The soft state of a classic group (Kafka's `ClassicGroup`): its members and the protocols that
//! they support.
//!
//! This module only does bookkeeping. Every method keeps the counters consistent; none sets a timer
//! or sends a response.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use highwater_types::error_code::ErrorCode;
use highwater_types::{Timestamp, TopicName};

use super::consumer_protocol::{self, PROTOCOL_TYPE};
use super::footprint::{GROUP_BYTES, member_bytes, pending_bytes, protocols_bytes};
use super::member::{Awaiting, Member, PendingMembers, Protocols};
use crate::footprint::FootprintPart;
use crate::{Footprint, GroupId, InstanceId, MemberId, java};

#[derive(Debug)]
pub struct ClassicGroup {
    pub(crate) id: GroupId,
    pub(crate) state: State,
    /// The wall-clock time of the last state transition; -1 if the record did not include it.
    pub(crate) state_timestamp: Timestamp,
    pub(crate) generation: i32,
    /// The protocol type of all members. It is retained after the last member has left.
    pub(crate) protocol_type: Option<Arc<str>>,
    /// The protocol selected for this generation.
    pub(crate) protocol: Option<Arc<str>>,
    pub(crate) leader: Option<MemberId>,
    /// Members of this generation that have not sent SyncGroup yet.
    pub(crate) pending_sync_members: BTreeSet<MemberId>,
    /// Members that received a member id and have not joined with it yet.
    pub(crate) pending: PendingMembers,
    /// The initial rebalance delay, while it is running.
    pub(crate) initial_delay: Option<InitialDelay>,
    /// The subscribed topics, or `None` if the subscriptions cannot be parsed.
    pub(crate) topics: Option<BTreeSet<Box<str>>>,
    members: BTreeMap<MemberId, Member>,
    static_members: HashMap<InstanceId, MemberId>,
    /// The number of members that await a JoinGroup response.
    awaiting_join_count: usize,
    /// The number of members that support each protocol.
    supported_protocols: HashMap<Arc<str>, usize>,
    footprint: FootprintPart,
}

/// Kafka's `ClassicGroupState`, without `Dead`: a dead group is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Empty,
    /// The group is waiting for its members to rejoin.
    PreparingRebalance,
    /// The group is waiting for the leader's assignment.
    CompletingRebalance,
    /// Every member has its assignment or can fetch it with SyncGroup.
    Stable,
}

/// The state of `group.initial.rebalance.delay.ms`. The delay is extended while new members arrive,
/// up to the group's rebalance timeout.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InitialDelay {
    pub(crate) delay_ms: i32,
    pub(crate) remaining_ms: i32,
    pub(crate) has_new_member: bool,
}

impl State {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

impl ClassicGroup {
    pub(crate) fn new(id: GroupId, now: Timestamp, footprint: &Footprint) -> Self {
        let mut footprint = footprint.part();
        footprint.add(GROUP_BYTES + id.as_str().len());
        Self {
            id,
            state: State::Empty,
            state_timestamp: now,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            pending_sync_members: BTreeSet::new(),
            pending: PendingMembers::default(),
            initial_delay: None,
            topics: None,
            members: BTreeMap::new(),
            static_members: HashMap::new(),
            awaiting_join_count: 0,
            supported_protocols: HashMap::new(),
            footprint,
        }
    }

    /// Iterates over the members, sorted by id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = (&MemberId, &Member)> {
        self.members.iter()
    }

    pub(crate) fn member(&self, id: &str) -> Option<&Member> {
        self.members.get(id)
    }

    pub(crate) fn has_member(&self, id: &str) -> bool {
        self.members.contains_key(id)
    }

    pub(crate) fn member_ids(&self) -> Vec<MemberId> {
        self.members.keys().cloned().collect()
    }

    pub(crate) fn static_member(&self, instance: &str) -> Option<&MemberId> {
        self.static_members.get(instance)
    }

    pub(crate) fn is_leader(&self, id: &str) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.as_str() == id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state == State::Empty
    }

    /// True if the protocol type is `consumer`, so that subscriptions have a known format.
    pub(crate) fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(PROTOCOL_TYPE)
    }

    /// True if a member subscribes to `topic`. A consumer whose subscription cannot be parsed is
    /// assumed to subscribe to every topic.
    pub(crate) fn is_subscribed(&self, topic: &TopicName) -> bool {
        match &self.topics {
            Some(topics) => topics.contains(topic.as_str()),
            None => self.uses_consumer_protocol(),
        }
    }

    /// True if the soft state holds nothing beyond the group's record and can be dropped.
    pub(crate) fn is_idle(&self) -> bool {
        self.state == State::Empty && self.pending.is_empty()
    }

    pub(crate) fn num_awaiting_join(&self) -> usize {
        self.awaiting_join_count
    }

    pub(crate) fn has_all_members_joined(&self) -> bool {
        self.awaiting_join_count == self.members.len() && self.pending.is_empty()
    }

    /// The estimated memory used by the group, excluding its record.
    pub(crate) fn footprint_bytes(&self) -> usize {
        self.footprint.bytes()
    }

    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0).max(0)
    }

    /// Validates the member id and instance id of a request, and returns the stored id. Copies no
    /// string, because it runs for every heartbeat.
    pub(crate) fn validate_member(
        &self,
        id: &str,
        instance: Option<&str>,
    ) -> Result<MemberId, ErrorCode> {
        if let Some(instance) = instance {
            match self.static_member(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(known) if known.as_str() != id => {
                    return Err(ErrorCode::FencedInstanceId);
                }
                Some(_) => {}
            }
        }
        let known = self.members.get_key_value(id);
        known.map(|(id, _)| id.clone()).ok_or(ErrorCode::UnknownMemberId)
    }
}

/// Membership changes.
impl ClassicGroup {
    /// Adds a new or pending member. The caller has validated its protocols.
    pub(crate) fn add(&mut self, id: MemberId, protocol_type: &Arc<str>, member: Member) {
        debug_assert!(!self.has_member(id.as_str()), "{id} is a member already");
        if self.members.is_empty() {
            self.protocol_type = Some(Arc::clone(protocol_type));
        }
        if let Some(instance) = &member.instance {
            self.static_members.insert(instance.clone(), id.clone());
        }
        self.leader.get_or_insert_with(|| id.clone());
        self.awaiting_join_count += usize::from(member.is_awaiting_join());
        increment_protocols(&mut self.supported_protocols, &member.protocols);
        self.remove_pending(&id);
        self.footprint.add(member_bytes(&id, &member) + member.assignment.len());
        self.members.insert(id, member);
    }

    /// Adds a pending member. Returns the oldest pending member if it was evicted to stay within
    /// the limit.
    pub(crate) fn add_pending(&mut self, id: MemberId) -> Option<MemberId> {
        self.footprint.add(pending_bytes(&id));
        let oldest = self.pending.add(id)?;
        self.footprint.subtract(pending_bytes(&oldest));
        Some(oldest)
    }

    pub(crate) fn remove_pending(&mut self, id: &MemberId) {
        if self.pending.remove(id) {
            self.footprint.subtract(pending_bytes(id));
        }
    }

    /// Removes a member or pending member. The caller must have responded to its awaited request.
    pub(crate) fn remove(&mut self, id: &MemberId) -> Option<Member> {
        self.remove_pending(id);
        self.pending_sync_members.remove(id);
        let member = self.members.remove(id);
        if let Some(member) = &member {
            self.footprint.subtract(member_bytes(id, member) + member.assignment.len());
            self.awaiting_join_count -= usize::from(member.is_awaiting_join());
            decrement_protocols(&mut self.supported_protocols, &member.protocols);
            if let Some(instance) = &member.instance {
                self.static_members.remove(instance);
            }
        }
        if self.is_leader(id.as_str()) {
            self.leader = self.members.keys().next().cloned();
        }
        member
    }

    pub(crate) fn replace_member_id(&mut self, old: &MemberId, new: &MemberId) {
        let Some(member) = self.members.remove(old) else { return };
        if let Some(instance) = &member.instance {
            self.static_members.insert(instance.clone(), new.clone());
        }
        if self.is_leader(old.as_str()) {
            self.leader = Some(new.clone());
        }
        if self.pending_sync_members.remove(old) {
            self.pending_sync_members.insert(new.clone());
        }
        self.footprint.add(member_bytes(new, &member));
        self.footprint.subtract(member_bytes(old, &member));
        self.members.insert(new.clone(), member);
    }

    pub(crate) fn set_protocols(&mut self, id: &MemberId, protocols: Protocols) {
        let Some(member) = self.members.get_mut(id) else { return };
        decrement_protocols(&mut self.supported_protocols, &member.protocols);
        increment_protocols(&mut self.supported_protocols, &protocols);
        self.footprint.add(protocols_bytes(&protocols));
        self.footprint.subtract(protocols_bytes(&member.protocols));
        member.protocols = protocols;
    }

    pub(crate) fn set_assignment(&mut self, id: &MemberId, assignment: Bytes) {
        let Some(member) = self.members.get_mut(id) else { return };
        self.footprint.add(assignment.len());
        self.footprint.subtract(member.assignment.len());
        member.assignment = assignment;
    }

    /// Sets the response that a member awaits, and returns the previous one.
    pub(crate) fn set_awaiting(&mut self, id: &MemberId, waiting: Awaiting) -> Awaiting {
        let Some(member) = self.members.get_mut(id) else { return Awaiting::No };
        self.awaiting_join_count -= usize::from(member.is_awaiting_join());
        let before = std::mem::replace(&mut member.awaiting, waiting);
        self.awaiting_join_count += usize::from(member.is_awaiting_join());
        before
    }

    /// Must not be used to change protocols, the assignment or the awaited response, which have
    /// counters.
    pub(crate) fn member_mut(&mut self, id: &str) -> Option<&mut Member> {
        self.members.get_mut(id)
    }

    /// Clears and returns the awaited responses that `matches` selects. The caller must send them.
    pub(crate) fn take_awaiting(
        &mut self,
        matches: fn(Awaiting) -> bool,
    ) -> Vec<(MemberId, Awaiting)> {
        let mut taken = Vec::new();
        for (id, member) in self.members.iter_mut().filter(|(_, member)| matches(member.awaiting)) {
            self.awaiting_join_count -= usize::from(member.is_awaiting_join());
            taken.push((id.clone(), std::mem::replace(&mut member.awaiting, Awaiting::No)));
        }
        taken
    }

    pub(crate) fn clear_assignments(&mut self) {
        for member in self.members.values_mut() {
            self.footprint.subtract(member.assignment.len());
            member.assignment = Bytes::new();
        }
    }

    /// Keeps the leader if it has rejoined, and otherwise elects the first member that has. Returns
    /// `None` if no member has rejoined.
    pub(crate) fn elect_joined_leader(&mut self) -> Option<&MemberId> {
        let leader = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        if !leader.is_some_and(Member::is_awaiting_join) {
            let first = self.members.iter().find(|(_, member)| member.is_awaiting_join());
            self.leader = Some(first?.0.clone());
        }
        self.leader.as_ref()
    }

    pub(crate) fn next_generation(&mut self, now: Timestamp) {
        self.generation = self.generation.wrapping_add(1).max(0);
        self.protocol = self.select_protocol();
        self.topics = self.subscribed_topics();
        self.pending_sync_members.clear();
        let is_empty = self.members.is_empty();
        self.transition_to(if is_empty { State::Empty } else { State::CompletingRebalance }, now);
    }

    pub(crate) fn transition_to(&mut self, state: State, now: Timestamp) {
        self.state = state;
        self.state_timestamp = now;
    }
}

/// Protocol selection and subscriptions.
impl ClassicGroup {
    /// True if a member with this protocol type and these protocols is compatible with the group.
    pub(crate) fn supports(&self, protocol_type: &str, protocols: &Protocols) -> bool {
        if self.state == State::Empty {
            return !protocol_type.is_empty() && protocols.names().next().is_some();
        }
        let supporters = |name: &Arc<str>| self.supported_protocols.get(name).copied().unwrap_or(0);
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.names().any(|name| supporters(name) == self.members.len())
    }

    /// Each member votes for its most preferred protocol among those that all members support. A
    /// tie goes to the name that comes first in Kafka's hash map of the votes.
    pub(crate) fn select_protocol(&self) -> Option<Arc<str>> {
        let is_common =
            |name: &&Arc<str>| self.supported_protocols.get(*name) == Some(&self.members.len());
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(choice) = member.protocols.names().find(is_common) {
                *votes.entry(choice).or_default() += 1;
            }
        }
        let bucket = |name: &str| java::bucket_of(name, votes.len(), java::DEFAULT_BUCKETS);
        let most = votes.iter().min_by_key(|(name, count)| (Reverse(**count), bucket(name)));
        most.map(|(name, _)| Arc::clone(name))
    }

    /// A member's metadata for the protocol of this generation.
    pub(crate) fn subscription_of(&self, member: &Member) -> Bytes {
        let protocol = self.protocol.as_deref().unwrap_or("");
        member.protocols.subscription(protocol).cloned().unwrap_or_default()
    }

    pub(crate) fn subscribed_topics(&self) -> Option<BTreeSet<Box<str>>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            consumer_protocol::read_topics(&self.subscription_of(member), &mut topics).ok()?;
        }
        Some(topics)
    }
}

fn increment_protocols(counts: &mut HashMap<Arc<str>, usize>, protocols: &Protocols) {
    for name in protocols.names() {
        *counts.entry(Arc::clone(name)).or_default() += 1;
    }
}

fn decrement_protocols(counts: &mut HashMap<Arc<str>, usize>, protocols: &Protocols) {
    for name in protocols.names() {
        if let Some(count) = counts.get_mut(name) {
            *count -= 1;
            if *count == 0 {
                counts.remove(name);
            }
        }
    }
}
