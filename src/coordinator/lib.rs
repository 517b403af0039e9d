//! The group and transaction coordinators: deterministic state machines, and the runtime that gives
//! each shard a log, a mailbox and timers.
//!
//! A shard is one partition of an internal topic. Its hard state is the result of replaying that
//! partition's records. Everything else, such as pending requests and deadlines, is soft state and
//! is lost on restart. A command executes in one [`Turn`](machine::Turn), in which it writes
//! records, responds to callers and sets timers. A record changes the hard state immediately,
//! through the same function that replays it after a restart. The runtime appends the records of a
//! burst of commands together and releases the responses once the records are durable. If the
//! append fails, the shard is reloaded from its log.
//!
//! The state machines use no clock, task, lock or file; `machine` is their only interface.

#![deny(unsafe_code)]

mod footprint;
pub mod forwarding;
pub mod groups;
mod ids;
pub mod java;
pub mod machine;
pub mod offset_reset;
mod packed;
pub mod pattern;
mod record_codec;
mod request;
pub mod runtime;
pub mod share_state;
#[cfg(test)]
mod test_schedule;
#[cfg(test)]
mod test_shard;
mod timers;
mod topic_counts;
pub mod transactions;

pub use footprint::Footprint;
pub use groups::{records, share, streams};
pub use ids::{GroupId, InstanceId, MemberId, TransactionalId};
pub use request::Request;

/// Begins the ids of the groups in which redrives of dead letters commit their positions.
pub const REDRIVE_GROUP_PREFIX: &str = "__redrive.";
