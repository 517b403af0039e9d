//! Keeps gRPC calls within the gateway's limits on size, time, memory and streams.
//!
//! tonic's receive buffer grows to the largest message of a call and is freed only when the call
//! ends, so it is charged for that long. Decoded requests and encoded responses are charged while
//! they exist.

mod call;
mod decode;
mod dispatch;
mod first_message;
mod inbound;
mod outbound;

use std::sync::{Arc, OnceLock};

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{self, header};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use highwater_broker::ResponsePermit;
use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::Context;
use highwater_gateway_service::http::reply::{self, UNCOUNTED_BYTES_MAX};
use highwater_gateway_service::streams::StreamPermit;
use highwater_monitoring::connections::Peer;
use tokio::sync::oneshot;

pub(super) use self::call::{Call, Inbox, Outbox, Reply, StreamReply};
pub use self::decode::{EXPANSION_MAX, EncodedRecords, Outline};
pub(super) use self::decode::{WithRecords, decode_with_records};
pub(super) use self::dispatch::{Encoded, Method, Service, serve_stream, serve_unary};
pub use self::first_message::{CallKind, FirstMessage, read_group};
pub use self::inbound::Framing;
use self::inbound::Inbound;
use self::outbound::{Outbound, Progress};

/// The compression flag and the length in front of each message.
const PREFIX_BYTES: usize = 5;

/// What a call holds until its response has been sent.
#[derive(Debug, Default)]
struct Held {
    /// Set if the call is a stream.
    stream: OnceLock<StreamPermit>,
    /// For the response of a unary call.
    response: OnceLock<ResponsePermit>,
    progress: Arc<Progress>,
    /// Set if the call can hold memory while it waits for the client to read.
    watch: OnceLock<oneshot::Sender<()>>,
}

/// The middleware of every authenticated gRPC service. It gives the request a [`Call`].
pub(super) async fn enter(
    State(context): State<Arc<Context>>,
    Extension(peer): Extension<Peer>,
    Extension(session): Extension<Session>,
    request: Request,
    next: Next,
) -> Response {
    let content_type = request.headers().get(header::CONTENT_TYPE).map(|value| value.as_bytes());
    let is_grpc = matches!(content_type, Some(b"application/grpc" | b"application/grpc+proto"));
    if !is_grpc || request.method() != http::Method::POST {
        let error = ApiError::new(415, "a gRPC method needs POST with application/grpc");
        return reply::refuse(request, error, session.clock());
    }
    let held = Arc::new(Held::default());
    let call = Call { session, context, peer, held: Arc::clone(&held), _request_memory: None };
    let mut request = request.map(|body| Inbound::wrap(body, call.clone()));
    request.extensions_mut().insert(call);
    Outbound::wrap(next.run(request).await, held)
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
