//! The port of `--gateway`. It reaches the broker through a session, and does not depend on the
//! Kafka front end.
//!
//! `port` accepts connections, and `router` lists all routes: those of the crates in the folders
//! `rest`, `grpc` and `registry`, and the files of the web `console`. The crate in `service` has
//! what the APIs share. In a cluster, `forwarding` sends some requests to another broker.

#![deny(unsafe_code)]

mod console;
mod forwarding;
mod known_parameters;
mod port;
mod router;
mod tasks;
mod telemetry;

use std::time::Duration;

pub use self::forwarding::preface;
pub use self::port::GatewayPort;

/// The limit on the headers of a request, also between brokers. Tokens can have many kilobytes.
pub(crate) const HEADER_BYTES_MAX: u32 = 64 * 1024;

/// A connection without a request in progress is closed after one to two of these periods. That
/// also limits the time for sending headers, and for reading a complete response.
pub(crate) const IDLE_PERIOD: Duration = Duration::from_secs(30);
