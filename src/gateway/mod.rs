//! The HTTP front end: metrics and health checks, on a port that is disabled by default.
//!
//! Its resource use is bounded: few connections, a limited connection lifetime, a timeout for
//! request headers and no request bodies. It reaches the broker through a session and does not
//! depend on the Kafka front end.

mod clock;
mod compat;
mod connections;
#[cfg(feature = "cli")]
mod control;
mod dead_letters;
mod exposition;
mod format;
mod groups;
mod log_dirs;
mod process;
mod quotas;
mod routes;
mod sasl;
mod server;
mod share_delivery;
mod share_groups;
mod tls;
mod topics;
mod transactions;

#[cfg(feature = "cli")]
pub(crate) use control::{ControlError, ControlRequest};
pub use server::{BoundGateway, Gateway};
