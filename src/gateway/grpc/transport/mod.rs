//! Keeps gRPC calls within the gateway's limits on size, time, memory and streams.
//!
//! tonic has one buffer for each direction of a call. It grows to the largest message and is freed
//! only when the call ends, so it is charged for that long. Decoded requests and encoded responses
//! are charged while they exist.

mod call;
mod codec;
mod decode;
mod inbound;
mod records;
#[cfg(test)]
mod tests;

use std::sync::{Arc, OnceLock};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Method, header};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use parking_lot::Mutex;

pub(super) use self::call::{Call, Inbox, Outbox, Reply, StreamReply};
pub(super) use self::codec::{Encoded, PassThrough};
pub(super) use self::decode::{WithRecords, decode_with_records};
use self::inbound::Inbound;
use crate::broker::ResponsePermit;
use crate::broker::session::Session;
use crate::env::{BytePermit, Pool};
use crate::gateway::http::{Context, reply};
use crate::gateway::service::error::ApiError;
use crate::gateway::service::reserve;
use crate::gateway::service::streams::StreamPermit;

/// A buffer or response up to this size is not charged to the memory budget.
const UNCOUNTED_BYTES_MAX: usize = 16 * 1024;

/// What a call holds until its response has been sent.
#[derive(Debug)]
struct Held {
    /// Set if the call is a stream.
    stream: OnceLock<StreamPermit>,
    /// For the send buffer of a stream.
    send_buffer: Mutex<BytePermit>,
    /// For the response of a unary call.
    response: OnceLock<ResponsePermit>,
}

/// The middleware of every authenticated gRPC service. It gives the request a [`Call`].
pub(super) async fn enter(
    State(context): State<Arc<Context>>,
    session: Session,
    request: Request,
    next: Next,
) -> Response {
    let content_type = request.headers().get(header::CONTENT_TYPE).map(|it| it.as_bytes());
    let is_grpc = matches!(content_type, Some(b"application/grpc" | b"application/grpc+proto"));
    if !is_grpc || request.method() != Method::POST {
        let error = ApiError::new(415, "a gRPC method needs POST with application/grpc");
        return reply::refuse(request, error, session.clock());
    }
    let send_buffer = Mutex::new(session.memory_pool(Pool::Requests).empty_permit());
    let held = Arc::new(Held { stream: OnceLock::new(), send_buffer, response: OnceLock::new() });
    let call = Call::new(session, context, Arc::clone(&held));
    let mut request = request.map(|body| Inbound::wrap(body, call.clone()));
    request.extensions_mut().insert(call);
    let hold = move |bytes| Bytes::from_owner(Owned(bytes, Arc::clone(&held)));
    let response = next.run(request).await;
    response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&hold))))
}

/// A middleware, behind [`enter`], for a service of another crate that has only streams.
pub(super) async fn count_stream(request: Request, next: Next) -> Response {
    match Call::of(request.extensions()).and_then(|call| call.count_stream()) {
        Ok(()) => next.run(request).await,
        Err(status) => status.into_http(),
    }
}

/// Bytes that keep their permit.
struct Owned<P>(Bytes, P);

impl<P> AsRef<[u8]> for Owned<P> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Takes the memory for a buffer of `charged` bytes to grow to `bytes`, if it needs any. The caller
/// then resizes the buffer's permit and drops this one.
async fn reserve_growth(
    session: &Session,
    charged: usize,
    bytes: usize,
) -> Result<Option<BytePermit>, ApiError> {
    if bytes <= charged.max(UNCOUNTED_BYTES_MAX) {
        return Ok(None);
    }
    reserve(session, Pool::Requests, bytes - charged).await.map(Some)
}
