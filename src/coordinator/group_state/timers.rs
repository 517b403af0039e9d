//! The timers of a shard of groups.

use crate::coordinator::{GroupId, MemberId};

/// Timers of a shard of groups.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum GroupTimer {
    /// Of a group of the classic protocol.
    Classic(GroupId, ClassicTimer),
    /// Of a group of the new protocol.
    Consumer(GroupId, ConsumerTimer),
    /// The next look for offsets that have expired.
    OffsetExpiry,
    /// The next part of a deletion.
    Deletions,
    /// The next look for producers that are silent.
    ProducerExpiry,
}

/// Timers of a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ClassicTimer {
    /// A member was not heard of.
    Session(MemberId),
    /// A member that was given an id did not come back with it.
    Pending(MemberId),
    /// Members did not join in time.
    Join,
    /// Members did not ask for their assignment in time.
    Sync,
}

/// Timers of a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ConsumerTimer {
    /// A member was not heard of.
    Session(MemberId),
    /// A member did not let its partitions go in time.
    Rebalance(MemberId),
    /// A member of the classic protocol did not join again in time.
    Join(MemberId),
    /// A member of the classic protocol did not ask for its assignment in time.
    Sync(MemberId),
}
