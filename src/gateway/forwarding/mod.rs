//! Forwards the requests whose services keep state to the broker that has it: the controller, or
//! the coordinator of a group.
//!
//! That broker gets a request as the client has sent it, and authenticates it itself. A request is
//! sent at most once.

mod groups;
mod link;
pub mod preface;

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
use highwater_monitoring::connections::InProgress;
use highwater_observe::debug;
use http_body_util::{BodyStream, StreamBody};
use hyper::body::{Body as _, Frame, Incoming};

use self::groups::GroupRoute;
pub(crate) use self::groups::forward_to_coordinator;
pub(crate) use self::link::Link;
use self::link::{Destination, Sender};

/// The paths of the schema registry that the controller serves, with everything below them.
pub(crate) const REGISTRY_PATHS: [&str; 6] =
    ["/compatibility", "/config", "/contexts", "/mode", "/schemas", "/subjects"];

/// The other paths that the controller serves.
const CONTROLLER_PATHS: [&str; 7] = [
    "/api/v1/subjects",
    // Half messages.
    "/api/v1/half-messages",
    "/api/v1/transactions",
    "/highwater.v1.Transactions",
    // What is polled must come from one broker.
    "/api/v1/client-metrics",
    "/api/v1/history/lag",
    "/api/v1/overview",
];

const BROKER_FAILED: &str = "the broker to which the request was forwarded failed before it \
    responded, so the request may have taken effect";

/// The code of gRPC for a call that can be repeated later.
const UNAVAILABLE: HeaderValue = HeaderValue::from_static("14");

/// In the extensions of a request that another broker has forwarded.
#[derive(Clone, Copy)]
pub(crate) struct Forwarded;

/// Precedes authentication. A request without a [`Link`] in its extensions is served here.
pub(crate) async fn forward_to_controller(mut request: Request, next: Next) -> Response {
    let Some(link) = request.extensions_mut().remove::<Arc<Link>>() else {
        return next.run(request).await;
    };
    let path = request.uri().path();
    let needs_controller =
        is_below_any(path, &REGISTRY_PATHS) || is_below_any(path, &CONTROLLER_PATHS);
    if !link.may_serve(needs_controller) {
        let in_progress = connection_of(&request).peer.begin_request();
        match link.open(Destination::Controller, request.version()).await {
            Ok(Some(sender)) if !link.may_serve(needs_controller) => {
                return relay(request, sender, in_progress).await;
            }
            // This broker has become the controller, or has been approved by it.
            Ok(_) => {}
            Err(error) => return refuse(request, error),
        }
    }
    if let Some(route) = GroupRoute::of(&request, link) {
        request.extensions_mut().insert(route);
    }
    next.run(request).await
}

async fn relay(request: Request, sender: Sender, in_progress: InProgress) -> Response {
    let peer = connection_of(&request).peer.clone();
    let is_grpc = reply::is_grpc(request.headers());
    let response = match sender.send(request).await {
        Ok(response) if is_grpc => response.map(end_with_status),
        Ok(response) => response.map(Body::new),
        Err(error) => {
            debug!(%error, "a request to another broker's gateway failed");
            return match is_grpc {
                true => reply::grpc_error(ApiError::new(503, BROKER_FAILED)),
                false => ApiError::new(504, BROKER_FAILED).into_response(),
            };
        }
    };
    scope::track(response, peer, in_progress, is_grpc)
}

fn refuse(request: Request, error: ApiError) -> Response {
    let clock = Arc::clone(connection_of(&request).session.clock());
    reply::refuse(request, error, &clock)
}

fn connection_of(request: &Request) -> &Connection {
    request.extensions().get().expect("each request has its connection")
}

pub(crate) fn is_below_any(path: &str, prefixes: &[&str]) -> bool {
    let is_below = |prefix: &&str| {
        path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    prefixes.iter().any(is_below)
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
