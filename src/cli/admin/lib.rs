//! The commands that administer a broker or a cluster.
//!
//! Release builds barely optimize this crate, so work for each record belongs in a lower one.

#![deny(unsafe_code)]

pub mod acl;
pub mod cluster;
pub mod config;
pub mod dirs;
mod each;
pub mod group;
pub mod mirror;
pub mod queue;
pub mod quota;
#[cfg(feature = "gateway")]
pub mod schema;
pub mod store;
pub mod tier;
pub mod token;
pub mod topic;
pub mod txn;
pub mod user;
