//! The hard and soft state of a consumer group (Kafka's `ConsumerGroup`).
//!
//! The shard owns the group, which changes only when a record is applied. This module has the
//! queries and the bookkeeping that keeps counters consistent. A member uses about 0.9 KiB
//! including its session timer and a 22-character id, an assigned partition about 100 bytes
//! (measured with 10,000 of each), and the group another 3.5 KiB. Members share topic names.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_metadata::{Image, Topic};
use highwater_types::{Timestamp, TopicName};

use super::footprint;
use super::member::{CurrentAssignment, Member, MemberWithId};
use super::partitions::{PartitionOwners, Target, TopicIdPartition};
use super::records::{ConsumerMemberValue, RegularExpressionValue};
use crate::packed::{Packer, Unpacker};
use crate::{InstanceId, MemberId};

#[derive(Debug, Default)]
pub struct ConsumerGroup {
    /// The group epoch, bumped by every change that requires a new target assignment.
    pub(crate) epoch: i32,
    /// The hash of the subscribed topics' metadata at the start of the epoch.
    pub(crate) metadata_hash: i64,
    /// True if the log holds a record of type 4, written by Kafka before 4.1. The next change
    /// deletes it with a tombstone.
    pub(crate) has_partitions_record: bool,
    pub(crate) target: TargetAssignment,
    /// The topics that each regular expression resolved to.
    pub(crate) resolved_patterns: BTreeMap<String, RegularExpressionValue>,
    members: BTreeMap<MemberId, Member>,
    static_members: HashMap<InstanceId, MemberId>,
    owners: PartitionOwners,
    /// The subscription counts of each topic.
    topics: HashMap<TopicName, Subscribers>,
    /// The number of members that subscribe to each regular expression.
    patterns: BTreeMap<String, usize>,
    /// The number of members that request each server-side assignor.
    assignors: BTreeMap<String, usize>,
    /// The number of classic members, and how many of them support each protocol.
    classic_members: usize,
    classic_protocols: BTreeMap<String, usize>,
    /// The estimated memory used by members, target assignments and resolved expressions.
    bytes: usize,
}

/// The assignment that the group converges to.
#[derive(Debug, Default)]
pub(crate) struct TargetAssignment {
    /// The group epoch that it was computed for; -1 while the group is being deleted.
    pub(crate) epoch: i32,
    /// When it was computed; 0 or less if unknown.
    pub(crate) timestamp: Timestamp,
    pub(crate) members: HashMap<MemberId, Target>,
}

/// The number of members that name a topic, and of resolved regular expressions that match it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Subscribers {
    by_name: usize,
    by_pattern: usize,
}

#[derive(Debug, Default)]
pub struct ConsumerSoftState {
    /// False if subscribed topics may have changed, even before the shard was loaded. The next
    /// heartbeat then recomputes the metadata hash.
    pub(crate) is_hash_current: bool,
}

impl ConsumerGroup {
    /// Creates a group. The group epoch and assignment epoch start at 1, so the first member gets
    /// epoch 2 (Kafka's `ModernGroup` since 4.3).
    pub(crate) fn new() -> Self {
        let target = TargetAssignment { epoch: 1, ..TargetAssignment::default() };
        Self { epoch: 1, target, ..Self::default() }
    }

    /// True if the group has no members, targets or resolved expressions, so that it can be packed.
    pub(crate) fn is_idle(&self) -> bool {
        self.members.is_empty()
            && self.target.members.is_empty()
            && self.resolved_patterns.is_empty()
    }

    /// Packs the group, which must be [idle](Self::is_idle).
    pub(crate) fn pack(&self, packer: &mut Packer) {
        packer.int(self.epoch);
        packer.int(self.metadata_hash);
        packer.count(usize::from(self.has_partitions_record));
        packer.int(self.target.epoch);
        packer.int(self.target.timestamp.get());
    }

    pub(crate) fn unpack(fields: &mut Unpacker<'_>) -> Self {
        Self {
            epoch: fields.int(),
            metadata_hash: fields.int(),
            has_partitions_record: fields.count() == 1,
            target: TargetAssignment {
                epoch: fields.int(),
                timestamp: Timestamp::new(fields.int()),
                members: HashMap::new(),
            },
            ..Self::default()
        }
    }

    pub(crate) fn footprint_bytes(&self) -> usize {
        footprint::GROUP_BYTES + self.bytes
    }

    /// Iterates over the members, sorted by id.
    pub(crate) fn members(&self) -> impl ExactSizeIterator<Item = MemberWithId<'_>> {
        self.members.iter()
    }

    pub(crate) fn member(&self, id: &str) -> Option<&Member> {
        self.members.get(id)
    }

    pub(crate) fn member_with_id(&self, id: &str) -> Option<MemberWithId<'_>> {
        self.members.get_key_value(id)
    }

    pub(crate) fn static_member(&self, instance: &str) -> Option<MemberWithId<'_>> {
        self.member_with_id(self.static_members.get(instance)?.as_str())
    }

    /// The member that has the instance id of a request, or else its member id.
    pub(crate) fn known_member(&self, id: &str, instance: Option<&str>) -> Option<&Member> {
        let by_instance = instance.and_then(|instance| self.static_member(instance));
        by_instance.map(|(_, member)| member).or_else(|| self.member(id))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(crate) fn owners(&self) -> &PartitionOwners {
        &self.owners
    }

    /// The topics subscribed to by name or regular expression, including names that do not exist.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.topics.keys()
    }

    pub(crate) fn existing_topics<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = &'a Arc<Topic>> {
        self.topics().filter_map(|name| image.topic(name.as_str()))
    }

    pub(crate) fn is_subscribed(&self, topic: &TopicName) -> bool {
        self.topics.contains_key(topic)
    }

    pub(crate) fn patterns(&self) -> impl ExactSizeIterator<Item = &str> {
        self.patterns.keys().map(String::as_str)
    }

    pub(crate) fn pattern_subscribers(&self, pattern: &str) -> usize {
        self.patterns.get(pattern).copied().unwrap_or(0)
    }

    /// The topics that a member subscribes to by name or regular expression. An unresolved
    /// expression matches nothing.
    pub(crate) fn subscription<'a>(
        &'a self,
        member: &'a Member,
    ) -> impl Iterator<Item = &'a TopicName> + 'a {
        let resolved = member.pattern().and_then(|pattern| self.resolved_patterns.get(pattern));
        let matched = resolved.into_iter().flat_map(|resolved| &resolved.topics);
        let named = member.topics();
        named.iter().chain(matched.filter(move |topic| named.binary_search(topic).is_err()))
    }

    /// The first of `supported` among those that the most members request.
    pub(crate) fn assignor<'a>(&self, supported: &'a [String]) -> Option<&'a str> {
        let by_votes = supported.iter().rev().max_by_key(|name| self.assignors.get(*name));
        by_votes.map(String::as_str)
    }

    /// True if all members subscribe to the same topic names, or all to the same regular expression
    /// and no names.
    pub(crate) fn is_homogeneous(&self) -> bool {
        let members = self.members.len();
        match self.patterns.values().next() {
            None => self.topics.values().all(|subscribers| subscribers.by_name == members),
            Some(one) => {
                let by_pattern = Subscribers { by_name: 0, by_pattern: 1 };
                *one == members
                    && self.topics.values().all(|subscribers| *subscribers == by_pattern)
            }
        }
    }

    pub(crate) fn classic_members(&self) -> usize {
        self.classic_members
    }

    pub(crate) fn classic_protocol_supporters(&self, protocol: &str) -> usize {
        self.classic_protocols.get(protocol).copied().unwrap_or(0)
    }

    /// The member's target assignment; empty if none was computed yet.
    pub(crate) fn target_of(&self, member: &str) -> &[TopicIdPartition] {
        self.target.members.get(member).map_or(&[], Vec::as_slice)
    }

    /// The state name used by ListGroups. Takes time linear in the number of members.
    pub(crate) fn state(&self) -> &'static str {
        let is_reconciled = |member: &Member| member.current.is_reconciled_to(self.target.epoch);
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.target.epoch {
            "Assigning"
        } else if !self.members.values().all(is_reconciled) {
            "Reconciling"
        } else {
            "Stable"
        }
    }
}

/// Mutators, used only when a record is applied.
impl ConsumerGroup {
    pub(crate) fn set_subscription(
        &mut self,
        id: &MemberId,
        mut subscription: ConsumerMemberValue,
    ) {
        self.intern_topic_names(&mut subscription);
        self.ensure_member(id);
        let Some(member) = self.members.get_mut(id) else { return };
        let old = std::mem::replace(&mut member.subscription, subscription.clone());
        self.bytes += footprint::subscription_bytes(&subscription);
        self.bytes -= footprint::subscription_bytes(&old);
        self.unindex_subscription(id, &old);
        self.index_subscription(id, &subscription);
    }

    pub(crate) fn set_current(&mut self, id: &MemberId, current: CurrentAssignment) {
        self.ensure_member(id);
        let Some(member) = self.members.get_mut(id) else { return };
        self.bytes += footprint::current_bytes(&current);
        self.bytes -= footprint::current_bytes(&member.current);
        self.owners.remove(&member.current.assigned);
        self.owners.remove(&member.current.pending_revocation);
        self.owners.add(&current.assigned);
        self.owners.add(&current.pending_revocation);
        member.current = current;
    }

    /// Sets a member's target assignment, or removes it if `target` is `None`.
    pub(crate) fn set_target(&mut self, id: &MemberId, target: Option<Target>) {
        self.bytes += target.as_deref().map_or(0, size_of_val);
        let old = match target {
            Some(target) => self.target.members.insert(id.clone(), target),
            None => self.target.members.remove(id),
        };
        self.bytes -= old.as_deref().map_or(0, size_of_val);
    }

    fn ensure_member(&mut self, id: &MemberId) {
        if !self.members.contains_key(id) {
            let member = Member::new();
            self.bytes += footprint::member_bytes(id, &member);
            self.members.insert(id.clone(), member);
        }
    }

    pub(crate) fn remove_member(&mut self, id: &MemberId) {
        let Some(member) = self.members.remove(id) else { return };
        self.bytes -= footprint::member_bytes(id, &member);
        self.owners.remove(&member.current.assigned);
        self.owners.remove(&member.current.pending_revocation);
        self.unindex_subscription(id, &member.subscription);
    }

    pub(crate) fn set_resolved(&mut self, pattern: &str, resolved: Option<RegularExpressionValue>) {
        if let Some(old) = self.resolved_patterns.remove(pattern) {
            for topic in &old.topics {
                self.unsubscribe(topic, Subscribers { by_name: 0, by_pattern: 1 });
            }
            self.bytes -= footprint::resolved_bytes(pattern, &old);
        }
        if let Some(mut resolved) = resolved {
            resolved.topics.sort_unstable();
            resolved.topics.dedup();
            for topic in &resolved.topics {
                self.topics.entry(topic.clone()).or_default().by_pattern += 1;
            }
            self.bytes += footprint::resolved_bytes(pattern, &resolved);
            self.resolved_patterns.insert(pattern.to_owned(), resolved);
        }
    }

    /// Sorts the subscribed topic names and interns them, so that members share one allocation per
    /// name.
    fn intern_topic_names(&self, subscription: &mut ConsumerMemberValue) {
        subscription.subscribed_topic_names.sort_unstable();
        subscription.subscribed_topic_names.dedup();
        for name in &mut subscription.subscribed_topic_names {
            if let Some((known, _)) = self.topics.get_key_value(name) {
                *name = known.clone();
            }
        }
    }

    fn index_subscription(&mut self, id: &MemberId, subscription: &ConsumerMemberValue) {
        for topic in &subscription.subscribed_topic_names {
            self.topics.entry(topic.clone()).or_default().by_name += 1;
        }
        if let Some(instance) = &subscription.instance_id {
            self.static_members.insert(instance.clone(), id.clone());
        }
        if let Some(pattern) = super::member::pattern(subscription) {
            *self.patterns.entry(pattern.to_owned()).or_default() += 1;
        }
        if let Some(assignor) = &subscription.server_assignor {
            *self.assignors.entry(assignor.clone()).or_default() += 1;
        }
        if let Some(classic) = &subscription.classic {
            self.classic_members += 1;
            for (protocol, _) in &classic.supported_protocols {
                *self.classic_protocols.entry(protocol.clone()).or_default() += 1;
            }
        }
    }

    fn unindex_subscription(&mut self, id: &MemberId, subscription: &ConsumerMemberValue) {
        for topic in &subscription.subscribed_topic_names {
            self.unsubscribe(topic, Subscribers { by_name: 1, by_pattern: 0 });
        }
        if let Some(instance) = &subscription.instance_id
            && self.static_members.get(instance) == Some(id)
        {
            self.static_members.remove(instance);
        }
        if let Some(pattern) = super::member::pattern(subscription) {
            decrement(&mut self.patterns, pattern);
        }
        if let Some(assignor) = &subscription.server_assignor {
            decrement(&mut self.assignors, assignor);
        }
        if let Some(classic) = &subscription.classic {
            self.classic_members -= 1;
            for (protocol, _) in &classic.supported_protocols {
                decrement(&mut self.classic_protocols, protocol);
            }
        }
    }

    fn unsubscribe(&mut self, topic: &TopicName, less: Subscribers) {
        let Some(subscribers) = self.topics.get_mut(topic) else { return };
        subscribers.by_name -= less.by_name;
        subscribers.by_pattern -= less.by_pattern;
        if *subscribers == Subscribers::default() {
            self.topics.remove(topic);
        }
    }
}

fn decrement(counts: &mut BTreeMap<String, usize>, name: &str) {
    if let Some(count) = counts.get_mut(name) {
        *count -= 1;
        if *count == 0 {
            counts.remove(name);
        }
    }
}
