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
mod limits;
mod port;
mod request_metrics;
mod request_spans;
mod router;
mod tasks;

pub use self::forwarding::preface;
pub use self::port::GatewayPort;
