//! What a broker does for a request, once a session has checked the caller's rights.
//!
//! An operation takes partitions that were looked up in the registry, and returns a
//! [`Step`](highwater_env::Step) that is either complete or must be awaited.
//!
//! The modules form layers; each uses only those listed before it:
//!
//! - `telemetry`: the metrics that clients push.
//! - `admin`: topics, configs and log directories.
//! - `coordinators`: hosts the group, transaction and share coordinators.
//! - `data`: produce, fetch, and the other requests about records.

#![deny(unsafe_code)]

pub mod admin;
pub mod coordinators;
pub mod data;
pub mod telemetry;
