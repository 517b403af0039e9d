//! The socket server (Kafka's `SocketServer`): listeners, connections, framing and in-order
//! responses.
//!
//! Each connection is one task, with no queue between the socket and the handlers. The task reads
//! frames, calls the handlers in order, polls pending responses in order and writes them. See
//! `connection` for the details. On a secured listener, `authentication` comes first.

mod arrival_order;
mod authentication;
mod close_reason;
mod connection;
mod control;
mod dispatch;
pub mod frame;
mod header;
mod idle;
mod limits;
mod listener;
mod metrics;
mod outbox;
mod rate_limited_log;
mod response_queue;
mod sasl;
mod sendfile;
mod server;
mod throttle;
mod tls;
mod transport;

pub use listener::{BindError, BoundListeners, bind};
pub use server::{Server, serve};

#[cfg(test)]
mod tests;
