//! What an authenticated request holds: its time, its memory and its connection. Its response is
//! also delayed here if the caller is over a quota.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::Duration;

use axum::Extension;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::http::header;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Clock};
use highwater_monitoring::connections::{InProgress, Peer};
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;

use super::{Connection, Context, reply};
use crate::error::ApiError;
use crate::quotas;

/// The time until the headers of a response. A gRPC call has no limit, since it may be a stream.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// The state of a request, in its extensions.
#[derive(Clone, Debug)]
pub(super) struct Scope {
    context: Arc<Context>,
    memory: Arc<Mutex<Vec<BytePermit>>>,
}

impl Scope {
    pub(super) fn body_bytes_max(&self) -> usize {
        self.context.request_bytes_max
    }

    pub(super) fn advertised_url(&self) -> Option<&str> {
        self.context.advertised_url.as_deref()
    }

    /// Keeps `permit` until the handler has returned.
    pub(super) fn hold(&self, permit: BytePermit) {
        self.memory.lock().push(permit);
    }
}

pub async fn enter(
    State(context): State<Arc<Context>>,
    Extension(connection): Extension<Connection>,
    Extension(session): Extension<Session>,
    mut request: Request,
    next: Next,
) -> Response {
    let in_progress = connection.peer.begin_request();
    let scope = Scope { context: Arc::clone(&context), memory: Arc::default() };
    request.extensions_mut().insert(scope.clone());
    let is_grpc = reply::is_grpc(request.headers());
    let response = if is_grpc {
        quotas::measured(&session, next.run(request)).await
    } else {
        let clock = context.sessions.clock();
        let request = drain_on_drop(request, clock);
        let response =
            clock.timeout(REQUEST_TIMEOUT, quotas::measured(&session, next.run(request))).await;
        response.unwrap_or_else(|_| ApiError::new(504, "the request timed out").into_response())
    };
    // A throttled caller must not hold memory.
    drop(scope);
    quotas::pause(&session, &context.stopping).await;
    track(response, connection.peer, in_progress, is_grpc)
}

/// Keeps a request in progress for as long as its response is.
pub fn track(response: Response, peer: Peer, in_progress: InProgress, is_grpc: bool) -> Response {
    let in_progress = Some(in_progress);
    response.map(|body| Body::new(Tracked { body, peer, in_progress, is_grpc }))
}

/// A response body whose request is in progress while the connection waits for its next frame. A
/// client that stops reading thus becomes idle, and loses its connection and the memory of the
/// response. A gRPC call is in progress until it ends, since not reading is its flow control.
struct Tracked {
    body: Body,
    peer: Peer,
    in_progress: Option<InProgress>,
    is_grpc: bool,
}

impl HttpBody for Tracked {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if frame.is_ready() && !self.is_grpc {
            self.in_progress = None;
            self.peer.touch();
        } else if self.in_progress.is_none() {
            self.in_progress = Some(self.peer.begin_request());
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

struct Draining {
    body: Body,
    /// False while the client waits for `100 Continue`, and once the body has ended.
    is_arriving: bool,
    clock: Arc<dyn Clock>,
}

/// Drains the body of a request whose handler has not read it, such as one for an unknown route.
/// Otherwise the connection would be closed under a client that is about to reuse it.
fn drain_on_drop(request: Request, clock: &Arc<dyn Clock>) -> Request {
    if request.body().is_end_stream() {
        return request;
    }
    let is_arriving = !request.headers().contains_key(header::EXPECT);
    request.map(|body| Body::new(Draining { body, is_arriving, clock: Arc::clone(clock) }))
}

impl HttpBody for Draining {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        self.is_arriving = !matches!(frame, Poll::Ready(None | Some(Err(_))));
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Draining {
    fn drop(&mut self) {
        if self.is_arriving {
            reply::discard(Request::new(std::mem::take(&mut self.body)), &self.clock);
        }
    }
}
