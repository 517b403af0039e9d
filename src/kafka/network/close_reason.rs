//! The reasons for which a connection is closed.

use std::io;

use super::frame::FrameError;
use crate::kafka::api_table::Api;
use crate::kafka::handler::Disconnect;

/// Why a connection has ended.
#[derive(Debug, thiserror::Error)]
pub enum End {
    /// The peer closed it.
    #[error("the peer closed it")]
    Peer,
    /// Reading or writing failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// Nothing happened for `connections.max.idle.ms`.
    #[error("idle for connections.max.idle.ms")]
    Idle,
    /// The broker stops.
    #[error("the broker stops")]
    Stopped,
    /// The bytes are no frames.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// A request is answered by closing.
    #[error("{1}")]
    Request(Option<&'static Api>, Disconnect),
    /// A handler panicked.
    #[error("a request handler panicked: {0}")]
    Panic(String),
    /// There was no memory for the next request.
    #[error("no room in the byte budget for a request (highwater.memory.bytes)")]
    Memory,
    /// What had arrived of a frame kept memory from others.
    #[error("a frame came too slowly while others waited for memory (highwater.memory.bytes)")]
    Slow,
    /// A response that the peer did not read kept memory from others.
    #[error(
        "a response was read too slowly while others waited for memory (highwater.memory.bytes)"
    )]
    SlowReader,
}
