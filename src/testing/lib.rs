//! A throwaway broker for tests.
//!
//! The documentation for embedders, with its examples, is that of the module `highwater::testing`.

#![deny(unsafe_code)]
#![warn(missing_docs)]

mod broker;
mod builder;
mod clock;
mod port;
mod run;
mod security;

pub use self::broker::TestBroker;
pub use self::builder::TestBrokerBuilder;
pub use self::port::ReservedPorts;
pub use self::security::ClientSettings;
pub use highwater_app::{BrokerError, Topic};
pub use highwater_kafka::faults::{Action, Fault, FaultId, FaultStatus, InvalidFault, Timing};
pub use highwater_types::error_code::ErrorCode;
