//! The events that a log directory reports, so that it does not depend on the scheduler.

use std::fmt::Debug;
use std::sync::Arc;

use super::LogDir;

/// A change in a log directory that requires background work. Each event is emitted once and not
/// again until that work has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryEvent {
    OffsetsChanged,
    /// The checkpoint files contain entries of deleted topics.
    HasStaleEntries,
    /// A log was written or read, so it holds resources that can be released once it is idle.
    Active,
    /// The free space has come near the floor.
    SpaceIsShort,
}

pub trait DirectoryListener: Debug + Send + Sync {
    /// May be called on an async thread with a partition's lock held, so it must not block.
    fn on_event(&self, directory: &Arc<LogDir>, event: DirectoryEvent);
}
