//! Metrics and health checks over HTTP. It reaches the broker through a session, and does not
//! depend on the Kafka front end.
//!
//! - `server` is the port of `--http`, with few connections and no request bodies. The gateway
//!   shares its `routes`, its `connections` and its check of `hosts`.
//! - `exposition` writes the metrics to a sink, which encodes them as Prometheus text or as OTLP.
//! - `otlp` (Cargo feature `otlp`) pushes the same metrics, and spans, to a collector.

#![deny(unsafe_code)]

mod client_metrics;
pub mod connections;
mod control;
mod exposition;
mod groups;
pub mod hosts;
mod listeners;
#[cfg(feature = "otlp")]
mod otlp;
mod process;
mod quotas;
pub mod routes;
pub mod server;
mod share_groups;
mod storage;
mod topics;
mod transactions;

pub use control::{ControlClient, ControlError, ControlRequest};
#[cfg(feature = "otlp")]
pub use otlp::{OtlpExport, OtlpSettings};
pub use server::{BoundGateway, Gateway, StartupProbes};
