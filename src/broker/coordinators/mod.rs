//! Hosts the group and transaction coordinators.

pub(super) mod group_lag;
pub(super) mod group_metrics;
pub(super) mod groups;
pub(super) mod producer_ids;
pub(super) mod shard_log;
pub(super) mod shards;
pub(super) mod transactions;
