//! Forwards the requests whose services keep state to the broker that has it: the controller, or
//! the coordinator of a group.
//!
//! That broker gets a request as the client has sent it, and authenticates it itself. A request is
//! sent at most once.

mod link;
pub mod preface;

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use axum::RequestExt as _;
use axum::body::Body;
use axum::extract::{RawPathParams, Request, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use highwater_broker::session::Session;
use highwater_gateway_grpc::{CallKind, read_group};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::{Connection, Context, reply, scope};
use highwater_monitoring::connections::InProgress;
use highwater_observe::debug;
use http_body_util::{BodyStream, StreamBody};
use hyper::body::{Body as _, Frame, Incoming};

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

/// Below these paths, the parameter `group` names the group.
const GROUP_PATHS: [&str; 2] = ["/consumers", "/api/v1/queues"];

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

/// In the extensions of a request that concerns one group.
#[derive(Clone)]
struct GroupRoute {
    link: Arc<Link>,
    /// `None` if the path names the group, and not the first message of a gRPC call.
    call: Option<CallKind>,
    /// Authentication removes this header from the request.
    authorization: Option<HeaderValue>,
}

/// Forwards a request for a group's consumer instances, receivers or redrive to its coordinator.
/// This follows authentication, because it may buffer a message, and create `__consumer_offsets`.
pub(crate) async fn forward_to_coordinator(
    State(context): State<Arc<Context>>,
    mut request: Request,
    next: Next,
) -> Response {
    let Some(route) = request.extensions_mut().remove::<GroupRoute>() else {
        return next.run(request).await;
    };
    match route.call {
        Some(CallKind::Stream) => respond_at_once(route.serve(context, request, next)),
        Some(CallKind::Unary) | None => route.serve(context, request, next).await,
    }
}

impl GroupRoute {
    fn of(request: &Request, link: Arc<Link>) -> Option<Self> {
        let path = request.uri().path();
        let call =
            if reply::is_grpc(request.headers()) { CallKind::with_group(path) } else { None };
        let concerns_group = call.is_some() || is_below_any(path, &GROUP_PATHS);
        concerns_group.then(|| {
            let authorization = request.headers().get(header::AUTHORIZATION).cloned();
            Self { link, call, authorization }
        })
    }

    async fn serve(self, context: Arc<Context>, mut request: Request, next: Next) -> Response {
        let in_progress = connection_of(&request).peer.begin_request();
        match self.find_coordinator(&context, &mut request).await {
            Ok(Some(sender)) => {
                let authorization = self.authorization.map(|value| (header::AUTHORIZATION, value));
                request.headers_mut().remove(header::AUTHORIZATION);
                request.headers_mut().extend(authorization);
                relay(request, sender, in_progress).await
            }
            Ok(None) => {
                drop(in_progress);
                next.run(request).await
            }
            Err(error) => refuse(request, error),
        }
    }

    /// Returns `None` if this broker serves the request. That includes one without a valid group,
    /// which its handler refuses.
    async fn find_coordinator(
        &self,
        context: &Context,
        request: &mut Request,
    ) -> Result<Option<Sender>, ApiError> {
        let session = request.extensions().get::<Session>().expect("it is authenticated").clone();
        let message = match self.call {
            Some(kind) => Some(read_group(context, &session, kind, request.body_mut()).await?),
            None => None,
        };
        let group = match &message {
            Some(message) => message.group.clone(),
            None => group_in_path(request).await,
        };
        let Some(group) = group else { return Ok(None) };
        let created = session.find_group_coordinator().finish().await;
        created.map_err(|error| ApiError::new(503, error))?;
        self.link.open(Destination::Coordinator(&group), request.version()).await
    }
}

async fn group_in_path(request: &mut Request) -> Option<String> {
    let parameters = request.extract_parts::<RawPathParams>().await.ok()?;
    parameters.iter().find(|(name, _)| *name == "group").map(|(_, group)| group.to_owned())
}

/// Sends the headers of a gRPC stream before `response` is ready, because a client may wait for
/// them before it sends its first message.
fn respond_at_once(response: impl Future<Output = Response> + Send + 'static) -> Response {
    let frames = stream::once(response).flat_map(|response| {
        let (head, body) = response.into_parts();
        if !head.headers.contains_key("grpc-status") {
            return BodyStream::new(body).boxed();
        }
        let status = head.headers.iter().filter(|(name, _)| name.as_str().starts_with("grpc-"));
        let trailers: HeaderMap =
            status.map(|(name, value)| (name.clone(), value.clone())).collect();
        stream::once(ready(Ok(Frame::trailers(trailers)))).boxed()
    });
    let content_type = [(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"))];
    (content_type, Body::new(StreamBody::new(frames))).into_response()
}
