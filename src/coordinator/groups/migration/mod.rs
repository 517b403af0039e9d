//! Online migration between classic and consumer groups (KIP-848,
//! `group.consumer.migration.policy`), built on both `classic` and `consumer`.
//!
//! A classic group is upgraded when the first member of the consumer protocol joins. Its classic
//! members stay, keep using JoinGroup, SyncGroup and Heartbeat, and learn of rebalances from their
//! heartbeats. The group is downgraded when the last member of the consumer protocol leaves.
//!
//! Deviation from Kafka: a fenced member whose group has been downgraded in the meantime gets
//! `UNKNOWN_MEMBER_ID` and rejoins. Kafka returns `GROUP_ID_NOT_FOUND`, which is fatal to its
//! client.

mod classic_join;
mod classic_members;
pub(super) mod consumer_heartbeat;
pub(super) mod consumer_protocol;
mod downgrade;
mod upgrade;

pub(super) use classic_join::join;
pub(super) use classic_members::{heartbeat, leave, sync};
pub(super) use downgrade::remove_members;
pub(super) use upgrade::upgrade_if_classic;
