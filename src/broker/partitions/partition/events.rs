//! The events that a partition reports to its listener.
//!
//! A partition does not know the sync threads, the scheduler or the cleaner. It reports what has
//! happened, and the listener decides which work follows. Events are plain values that are
//! delivered synchronously, so emitting one allocates nothing and takes no lock.

use std::fmt::Debug;

use super::Partition;

/// Something that happened to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionEvent {
    /// The first batch since the last sync was appended, and it needs no immediate sync.
    Appended,
    Rolled,
    /// The partition must be synced now. Not emitted again until the sync work has been taken.
    SyncRequested,
    /// The log's files must be synced so that they can be closed. No response waits for that.
    ClosingSyncRequested,
    Synced,
    /// The sync that retention was waiting for has completed.
    RetentionUnblocked,
    LastStableOffsetAdvanced,
    /// The log may need cleaning, for example because it was opened or its config changed.
    CleaningCheckRequested,
    /// A tiered log was opened or reconfigured, or has a newly synced segment.
    TieringRequested,
    /// A partition of a schedule topic was opened, or its config has changed.
    SchedulerNeeded,
    /// The log is held for firings of which no schedule partition has a lease.
    HoldUnclaimed,
    /// The log has opened files, and holds at least this many file descriptors.
    Active {
        descriptors: usize,
    },
    /// The log has closed its files, or will never use them again.
    Idle,
    /// An operation on the log failed because the process is out of file descriptors.
    OutOfDescriptors,
}

pub trait PartitionListener: Debug + Send + Sync {
    /// May be called on an async thread with the partition's lock held, so it must neither block
    /// nor take that lock.
    fn on_event(&self, partition: &Partition, event: PartitionEvent);
}
