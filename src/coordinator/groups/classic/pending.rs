//! Pending members: those that received a member id (KIP-394) and have not joined with it yet.
//!
//! Each one expires after its session timeout. Kafka does not limit their number; here the oldest
//! is evicted at [`PENDING_MAX`]. Its client gets `UNKNOWN_MEMBER_ID` and requests a new id.

use std::collections::{BTreeMap, HashMap};

use crate::MemberId;

/// The most pending members per group. Each uses about 300 bytes including its timer.
pub(crate) const PENDING_MAX: usize = 10_000;

/// The pending members of a group.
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
