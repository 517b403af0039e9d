//! The contract between a connection and a handler.
//!
//! A request has two phases: its effect on the broker, and its response. Effects happen in request
//! order. A response may be completed later, while the connection processes further requests.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;

use bytes::BytesMut;
use highwater_broker::session::{Caller, ListenerId};
use highwater_broker::{ResponsePermit, Step};
use highwater_log::Slice;
use smallvec::SmallVec;

/// The client's end of a connection.
#[derive(Debug)]
pub struct Peer {
    pub address: SocketAddr,
    /// The index in the `listeners` setting of the listener that accepted the connection. It
    /// selects the advertised address in responses.
    pub listener: usize,
}

impl From<&Peer> for Caller {
    fn from(peer: &Peer) -> Self {
        Self::anonymous(peer.address, ListenerId::Kafka(peer.listener))
    }
}

/// An encoded response body, without frame length or header: inline bytes interleaved with log
/// slices.
#[derive(Debug, Default)]
pub struct Response {
    /// The parts in wire order. Almost every response has a single inline part.
    pub parts: SmallVec<[ResponsePart; 1]>,
    /// For a large response, the permit for its inline bytes. It is held until they are sent.
    pub memory: Option<ResponsePermit>,
}

impl From<BytesMut> for Response {
    fn from(body: BytesMut) -> Self {
        Self { parts: SmallVec::from_buf([ResponsePart::Inline(body)]), memory: None }
    }
}

impl Response {
    pub fn len(&self) -> usize {
        self.parts.iter().map(ResponsePart::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Attaches `permit`, resized to the inline bytes of the response.
    pub(super) fn with_permit(self, mut permit: ResponsePermit) -> Self {
        permit.resize(self.unaccounted_len());
        Self { memory: Some(permit), ..self }
    }

    /// The inline bytes that no permit accounts for.
    pub fn unaccounted_len(&self) -> usize {
        let inline = |part: &ResponsePart| match part {
            ResponsePart::Inline(bytes) => bytes.len(),
            ResponsePart::Records(_) => 0,
        };
        if self.memory.is_some() { 0 } else { self.parts.iter().map(inline).sum() }
    }
}

#[derive(Debug)]
pub enum ResponsePart {
    Inline(BytesMut),
    /// Record batches that are sent directly from a log.
    Records(Slice),
}

impl ResponsePart {
    pub fn len(&self) -> usize {
        match self {
            Self::Inline(bytes) => bytes.len(),
            Self::Records(slice) => slice.len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A pending response. It is not polled until all earlier responses of the connection have been
/// queued for sending.
pub type Pending = Pin<Box<dyn Future<Output = Result<Response, Disconnect>> + Send>>;

/// An effect that has not happened yet. It yields the handler's outcome, so the response can still
/// be pending (on an fsync, for example) when the connection continues.
pub type Effect = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// The result of a handler. Except for `Serial`, the effect on the broker has already happened, so
/// the connection starts the next request even if the response is pending.
pub enum Outcome {
    Ready(Response),
    /// The effect has happened, and the response is pending (on durability or a long poll).
    Later(Pending),
    /// The effect happens while the future runs. The connection starts no other request until the
    /// future completes, then continues with the outcome that it yields.
    Serial(Effect),
    /// No response is sent (Produce with acks=0).
    NoReply,
    /// The connection is closed without a response, as Kafka does for a malformed request.
    Close(Disconnect),
}

/// The reason for closing a connection without a response. The text is logged.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Disconnect(pub String);

impl Outcome {
    /// A `Serial` outcome whose effect yields the response.
    pub fn serial<F>(response: F) -> Self
    where
        F: Future<Output = Result<Response, Disconnect>> + Send + 'static,
    {
        Self::Serial(Box::pin(async move { response.await.into() }))
    }

    /// Runs a read-only `query` only after the responses to earlier requests. An earlier delayed
    /// fetch may return new records, and a result computed before it would appear to move the log
    /// backwards.
    pub fn after_earlier_responses<T, E>(
        query: impl FnOnce() -> Step<T> + Send + 'static,
        encode: E,
    ) -> Self
    where
        T: Send + 'static,
        E: FnOnce(T) -> Result<Response, Disconnect> + Send + 'static,
    {
        Self::Later(Box::pin(async move { encode(query().finish().await) }))
    }

    /// Converts a broker operation into an outcome. `encode` builds the response from its result.
    pub fn from_step<T, E>(step: Step<T>, encode: E) -> Self
    where
        T: Send + 'static,
        E: FnOnce(T) -> Result<Response, Disconnect> + Send + 'static,
    {
        match step {
            Step::Now(result) => encode(result).into(),
            Step::Later(result) => Self::Later(Box::pin(async move { encode(result.await) })),
            Step::Serial(effect) => {
                Self::Serial(Box::pin(async move { Self::from_step(effect.await, encode) }))
            }
        }
    }
}

impl From<Result<Response, Disconnect>> for Outcome {
    fn from(result: Result<Response, Disconnect>) -> Self {
        match result {
            Ok(response) => Self::Ready(response),
            Err(disconnect) => Self::Close(disconnect),
        }
    }
}

impl std::fmt::Debug for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Ready(_) => "Ready",
            Self::Later(_) => "Later",
            Self::Serial(_) => "Serial",
            Self::NoReply => "NoReply",
            Self::Close(_) => "Close",
        })
    }
}
