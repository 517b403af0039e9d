//! The effective settings of each subject as typed values, and the checks that span several keys.

pub(crate) mod authorizer;
pub(crate) mod broker;
pub(crate) mod cleaner;
pub(crate) mod cluster;
pub(crate) mod connection_limits;
pub(crate) mod delivery;
pub mod gateway;
pub(crate) mod group_bounds;
pub(crate) mod listeners;
pub mod mirror;
pub(crate) mod paths;
pub(crate) mod quota_windows;
pub mod schema_registry;
pub mod share;
pub mod streams;
pub(crate) mod tiering;
pub(crate) mod topic;
pub(crate) mod unsupported;
pub(crate) mod wal_store;
