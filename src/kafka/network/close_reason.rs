//! The reasons for which a connection is closed.

use std::any::Any;
use std::io;

use super::frame::FrameError;
use super::sasl::LoginError;
use super::tls_error::TlsError;
use crate::api_table::Api;
use crate::handler::Disconnect;

/// Why a connection was closed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    #[error("closed by the client")]
    ClientClosed,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("idle for connections.max.idle.ms, or without offsets after AddOffsetsToTxn")]
    Idle,
    #[error("the broker is shutting down")]
    Shutdown,
    /// The input is not a valid frame.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// A request is invalid, or its failure is signalled by closing the connection.
    #[error("{1}")]
    Request(Option<&'static Api>, Disconnect),
    #[error("a request handler panicked: {0}")]
    Panic(String),
    /// Waiting for memory for the next request timed out.
    #[error("timed out waiting for memory for a request (highwater.memory.bytes)")]
    Memory,
    /// A partial frame held memory that others were waiting for.
    #[error("a request arrived too slowly while others waited for memory (highwater.memory.bytes)")]
    SlowSender,
    /// An unread response held memory that others were waiting for.
    #[error(
        "a response was read too slowly while others waited for memory (highwater.memory.bytes)"
    )]
    SlowReader,
    #[error("{0}")]
    Tls(#[from] TlsError),
    #[error(
        "the client did not complete its handshake and login in time (highwater.authentication.timeout.ms)"
    )]
    AuthenticationTimeout,
    /// A slow handshake held a slot that a new connection was waiting for.
    #[error(
        "too many connections are in their handshake, and this one was the oldest; set max.connections.per.ip, or raise highwater.memory.bytes"
    )]
    AuthenticationEvicted,
    #[error("the client's user or delegation token was deleted")]
    Revoked,
    /// Boxed, because every request's path has room for a reason.
    #[error("{0}")]
    Sasl(Box<LoginError>),
}

impl CloseReason {
    pub(super) fn of_panic(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        Self::Panic(text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default())
    }
}

impl From<LoginError> for CloseReason {
    fn from(error: LoginError) -> Self {
        Self::Sasl(Box::new(error))
    }
}
