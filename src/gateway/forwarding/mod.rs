//! Decides which requests only the controller of a cluster can serve, and forwards them.
//!
//! The controller gets a request as the client has sent it, and authenticates it itself. A request
//! is sent at most once.

mod link;
pub(crate) mod preface;

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::{Connection, reply, scope};
use highwater_observe::debug;
use http_body_util::{BodyStream, StreamBody};
use hyper::body::{Body as _, Frame, Incoming};

pub(crate) use self::link::Link;

/// The paths whose services keep state between requests, with everything below them.
const CONTROLLER_PATHS: [&str; 15] = [
    // The schema registry.
    "/compatibility",
    "/config",
    "/contexts",
    "/mode",
    "/schemas",
    "/subjects",
    // Consumer instances, receivers and redrives.
    "/consumers",
    "/api/v1/queues",
    "/highwater.v1.DeadLetters",
    "/highwater.v1.Queues",
    // Half messages.
    "/api/v1/half-messages",
    "/api/v1/transactions",
    "/highwater.v1.Transactions",
    // The console derives rates from these counters, so they must come from one broker.
    "/api/v1/client-metrics",
    "/api/v1/overview",
];

const CONTROLLER_FAILED: &str =
    "the controller failed before it responded, so the request may have taken effect";

/// The code of gRPC for a call that can be repeated later.
const UNAVAILABLE: HeaderValue = HeaderValue::from_static("14");

/// A request without a [`Link`] in its extensions is served here.
pub(crate) async fn forward_if_needed(mut request: Request, next: Next) -> Response {
    let Some(link) = request.extensions_mut().remove::<Arc<Link>>() else {
        return next.run(request).await;
    };
    let needs_controller = needs_controller(request.uri().path());
    if link.may_serve(needs_controller) {
        return next.run(request).await;
    }
    let Connection { peer, session, .. } =
        request.extensions().get::<Connection>().expect("each request has its connection").clone();
    let in_progress = peer.begin_request();
    let mut sender = match link.open(request.version()).await {
        Ok(Some(sender)) if !link.may_serve(needs_controller) => sender,
        Ok(sender) => {
            drop((sender, in_progress));
            return next.run(request).await;
        }
        Err(why) => return reply::refuse(request, ApiError::new(503, why), session.clock()),
    };
    let is_grpc = reply::is_grpc(request.headers());
    let pending = sender.send(request);
    drop(sender);
    let response = match pending.await {
        Ok(response) if is_grpc => response.map(end_with_status),
        Ok(response) => response.map(Body::new),
        Err(error) => {
            debug!(%error, "a request to the controller's gateway failed");
            return match is_grpc {
                true => reply::grpc_error(ApiError::new(503, CONTROLLER_FAILED)),
                false => ApiError::new(504, CONTROLLER_FAILED).into_response(),
            };
        }
    };
    scope::track(response, peer, in_progress, is_grpc)
}

fn needs_controller(path: &str) -> bool {
    let is_below = |prefix: &&str| {
        path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    CONTROLLER_PATHS.iter().any(is_below)
}

/// A gRPC client takes a stream that is reset for an internal error, and does not call again.
fn end_with_status(body: Incoming) -> Body {
    if body.is_end_stream() {
        return Body::empty();
    }
    let unavailable = || {
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", UNAVAILABLE);
        Frame::trailers(trailers)
    };
    let frames = BodyStream::new(body)
        .map(move |frame| Ok::<_, Infallible>(frame.unwrap_or_else(|_| unavailable())));
    Body::new(StreamBody::new(frames))
}
