//! The states of a transaction and their valid transitions (Kafka's `TransactionState`).

use TransactionState::*;

/// The state of a transactional id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransactionState {
    /// The producer is initialized and has not started a transaction.
    Empty,
    /// Partitions have been added.
    Ongoing,
    /// The commit is decided, and markers are being written.
    PrepareCommit,
    /// The abort is decided, and markers are being written.
    PrepareAbort,
    /// All commit markers have been written.
    CompleteCommit,
    /// All abort markers have been written.
    CompleteAbort,
    /// The transactional id has expired. Kafka uses this state only in memory; this broker never
    /// enters it.
    Dead,
    /// The producer is being fenced. Kafka uses this state only in memory; this broker never enters
    /// it.
    PrepareEpochFence,
}

impl TransactionState {
    /// All states, ordered by id.
    pub const ALL: [Self; 8] = [
        Empty,
        Ongoing,
        PrepareCommit,
        PrepareAbort,
        CompleteCommit,
        CompleteAbort,
        Dead,
        PrepareEpochFence,
    ];

    /// The name used by DescribeTransactions and ListTransactions.
    pub fn name(self) -> &'static str {
        match self {
            Empty => "Empty",
            Ongoing => "Ongoing",
            PrepareCommit => "PrepareCommit",
            PrepareAbort => "PrepareAbort",
            CompleteCommit => "CompleteCommit",
            CompleteAbort => "CompleteAbort",
            Dead => "Dead",
            PrepareEpochFence => "PrepareEpochFence",
        }
    }

    /// The inverse of [`Self::name`]; case-sensitive, as in Kafka.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }

    /// The id used in records.
    pub(super) fn id(self) -> i8 {
        self as i8
    }

    /// The inverse of [`Self::id`].
    pub(super) fn of_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.id() == id)
    }

    /// True while markers are being written: the outcome is decided and the transaction accepts no
    /// changes.
    pub fn is_ending(self) -> bool {
        matches!(self, PrepareCommit | PrepareAbort)
    }

    /// True if a record may have this state.
    pub(super) fn is_persistent(self) -> bool {
        !matches!(self, Dead | PrepareEpochFence)
    }

    /// True if no transaction is open, so a new one may start and the transactional id may expire.
    pub(super) fn is_idle(self) -> bool {
        matches!(self, Empty | CompleteCommit | CompleteAbort)
    }

    /// True if the transition from `before` to this state is valid.
    pub(super) fn is_valid_transition_from(self, before: Self) -> bool {
        match self {
            Empty | Dead => before.is_idle(),
            Ongoing => before.is_idle() || before == Ongoing,
            PrepareCommit | PrepareEpochFence => before == Ongoing,
            // Transaction version 2 may abort without an ongoing transaction, because the producer
            // cannot always know whether one started.
            PrepareAbort => before.is_idle() || matches!(before, Ongoing | PrepareEpochFence),
            CompleteCommit => before == PrepareCommit,
            CompleteAbort => before == PrepareAbort,
        }
    }
}
