//! The members of a classic group with their supported protocols, and the pending members: those
//! that received a member id (KIP-394) and have not joined with it yet.
//!
//! A pending member expires after its session timeout. Kafka does not limit their number; here the
//! oldest is evicted at [`PENDING_MAX`]. Its client gets `UNKNOWN_MEMBER_ID` and asks for a new id.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;

use crate::groups::Client;
use crate::machine::Token;
use crate::{InstanceId, MemberId};

/// Kafka's `ClassicGroupMember`. The member id is its key in the group.
#[derive(Debug)]
pub struct Member {
    pub instance: Option<InstanceId>,
    pub client: Client,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    pub protocols: Protocols,
    /// The assignment from the leader in this generation; empty until the leader has sent it.
    pub assignment: Bytes,
    /// True if the member was added in this rebalance. It sends no heartbeats yet, and its session
    /// timer runs the new-member join timeout.
    pub(crate) is_new: bool,
    pub(crate) awaiting: Awaiting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Awaiting {
    No,
    /// JoinGroup, sent when the join phase completes.
    Join(Token),
    /// SyncGroup, sent when the leader has provided the assignment.
    Sync(Token),
}

impl Awaiting {
    pub(crate) fn is_sync(self) -> bool {
        matches!(self, Self::Sync(_))
    }

    pub(crate) fn is_any(self) -> bool {
        self != Self::No
    }
}

impl Member {
    /// Creates a member that awaits no response.
    pub fn new(client: Client, protocols: Protocols) -> Self {
        Self {
            instance: None,
            client,
            rebalance_timeout_ms: 0,
            session_timeout_ms: 0,
            protocols,
            assignment: Bytes::new(),
            is_new: false,
            awaiting: Awaiting::No,
        }
    }

    /// True for a static member, which keeps its assignment across restarts (KIP-345).
    pub fn is_static(&self) -> bool {
        self.instance.is_some()
    }

    pub(crate) fn is_awaiting_join(&self) -> bool {
        matches!(self.awaiting, Awaiting::Join(_))
    }

    /// True if an expired session must not remove the member, because it cannot send heartbeats
    /// while it awaits a response. A new member is removed regardless.
    pub(crate) fn is_exempt_from_heartbeat(&self) -> bool {
        !self.is_new && self.awaiting != Awaiting::No
    }
}

/// The protocols that a member supports with its metadata for each, most preferred first. Names are
/// unique.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Protocols(Box<[(Arc<str>, Bytes)]>);

impl Protocols {
    /// Keeps the first entry for each name. The bytes must not be slices of a request frame.
    pub fn new(protocols: impl IntoIterator<Item = (Arc<str>, Bytes)>) -> Self {
        let mut known = HashSet::new();
        let is_first = |(name, _): &(Arc<str>, Bytes)| known.insert(Arc::clone(name));
        Self(protocols.into_iter().filter(is_first).collect())
    }

    /// Copies the protocols of a JoinGroup request out of its frame.
    pub(crate) fn from_request(protocols: &[JoinGroupRequestProtocol]) -> Self {
        Self::new(protocols.iter().map(copy_protocol))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Bytes)> {
        self.0.iter().map(|(name, subscription)| (name, subscription))
    }

    pub fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.iter().map(|(name, _)| name)
    }

    /// The member's metadata for `protocol`, if it supports that protocol.
    pub fn subscription(&self, protocol: &str) -> Option<&Bytes> {
        self.0.iter().find(|(name, _)| &**name == protocol).map(|(_, subscription)| subscription)
    }
}

fn copy_protocol(protocol: &JoinGroupRequestProtocol) -> (Arc<str>, Bytes) {
    (Arc::from(protocol.name.as_str()), Bytes::copy_from_slice(&protocol.metadata))
}

/// The most pending members per group. Each uses about 300 bytes including its timer.
pub(crate) const PENDING_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct PendingMembers {
    sequences: HashMap<MemberId, u64>,
    by_age: BTreeMap<u64, MemberId>,
    next_sequence: u64,
}

impl PendingMembers {
    /// Adds a new pending member. If that exceeds the limit, removes and returns the oldest.
    pub(crate) fn add(&mut self, id: MemberId) -> Option<MemberId> {
        self.sequences.insert(id.clone(), self.next_sequence);
        self.by_age.insert(self.next_sequence, id);
        self.next_sequence += 1;
        if self.sequences.len() <= PENDING_MAX {
            return None;
        }
        let (_, oldest) = self.by_age.pop_first()?;
        self.sequences.remove(&oldest);
        Some(oldest)
    }

    /// Returns true if the member was pending.
    pub(crate) fn remove(&mut self, id: &MemberId) -> bool {
        let number = self.sequences.remove(id);
        number.is_some_and(|number| self.by_age.remove(&number).is_some())
    }

    pub(crate) fn get(&self, id: &str) -> Option<&MemberId> {
        self.sequences.get_key_value(id).map(|(id, _)| id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.sequences.is_empty()
    }

    /// Iterates from the oldest to the newest.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &MemberId> {
        self.by_age.values()
    }
}
