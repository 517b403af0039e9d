//! Throwaway brokers and clusters for tests.
//!
//! `tap` sees each request of a connection, parsed by `message`. It asks `faults` whether to
//! disturb it, and tells `history` what came of it. `cluster` has the controls.
//!
//! The documentation for embedders, with its examples, is that of the module `highwater::testing`.

#![deny(unsafe_code)]
#![warn(missing_docs)]

mod broker;
mod builder;
mod clock;
mod cluster;
mod error;
mod faults;
mod fixture;
mod history;
mod leaders;
mod message;
mod node;
mod port;
mod run;
mod security;
mod tap;

pub use self::broker::TestBroker;
pub use self::builder::{TestBrokerBuilder, quick_group_defaults};
pub use self::cluster::{Header, NewRecord, Record, TestCluster};
pub use self::error::ControlError;
pub use self::faults::{Action, ChaosReport, Fault, FaultId, FaultStatus, InvalidFault, Timing};
pub use self::history::{
    Finding, FindingKind, GroupReport, Report, Request, RequestFilter, RequestedPartition,
};
pub use self::node::{BrokerState, ClusterBroker};
pub use self::port::ReservedPorts;
pub use self::security::ClientSettings;
pub use highwater_app::{BrokerError, Topic};
pub use highwater_types::error_code::ErrorCode;
