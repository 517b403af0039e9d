//! The timers of a shard of groups.

use crate::{GroupId, MemberId};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum GroupTimer {
    Classic(GroupId, ClassicTimer),
    Consumer(GroupId, MemberId, ConsumerTimer),
    /// The session timeout of a member of a share group.
    ShareSession(GroupId, MemberId),
    /// The end of the backoff after a failed change of share state.
    ShareRetry(GroupId),
    /// The session timeout of a member of a streams group.
    StreamsSession(GroupId, MemberId),
    /// The time that a member of a streams group has to revoke its tasks.
    StreamsRebalance(GroupId, MemberId),
    /// The next check for expired offsets.
    OffsetExpiry,
    /// The next step of a deletion that spans several turns.
    Deletions,
    /// The next check for expired producer state.
    ProducerExpiry,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ClassicTimer {
    /// The session timeout of a member.
    Session(MemberId),
    /// The time that a pending member has to join with its new id.
    Pending(MemberId),
    /// The end of the join phase: the rebalance timeout or the initial rebalance delay.
    Join,
    /// The time that members have to send SyncGroup.
    Sync,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConsumerTimer {
    /// The session timeout of a member.
    Session,
    /// The time that a member has to revoke its partitions.
    Rebalance,
    /// The time that a classic member has to rejoin.
    Join,
    /// The time that a classic member has to send SyncGroup.
    Sync,
}

impl ConsumerTimer {
    pub(super) fn of(self, group: &GroupId, member: &MemberId) -> GroupTimer {
        GroupTimer::Consumer(group.clone(), member.clone(), self)
    }
}
