//! Throwaway brokers and clusters for tests.
//!
//! The documentation for embedders, with its examples, is that of the module `highwater::testing`.

#![deny(unsafe_code)]
#![warn(missing_docs)]

mod broker;
mod builder;
mod clock;
mod cluster;
mod error;
mod fixture;
mod node;
mod port;
mod run;
mod security;

pub use self::broker::TestBroker;
pub use self::builder::TestBrokerBuilder;
pub use self::cluster::TestCluster;
pub use self::error::ControlError;
pub use self::node::{BrokerState, ClusterBroker};
pub use self::port::ReservedPorts;
pub use self::security::ClientSettings;
pub use highwater_app::{BrokerError, Topic};
pub use highwater_kafka::faults::{Action, Fault, FaultId, FaultStatus, InvalidFault, Timing};
pub use highwater_types::error_code::ErrorCode;
