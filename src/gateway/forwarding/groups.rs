//! Forwards a request for a group's consumer instances, receivers or redrive to its coordinator.
//!
//! This follows authentication, because it may buffer a message, and create `__consumer_offsets`.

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
use highwater_gateway_service::http::{Context, reply};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;

use super::link::{Destination, Link, Sender};
use super::{connection_of, is_below_any, refuse, relay};

/// Below these paths, the parameter `group` names the group.
const GROUP_PATHS: [&str; 2] = ["/consumers", "/api/v1/queues"];

/// In the extensions of a request that concerns one group.
#[derive(Clone)]
pub(super) struct GroupRoute {
    link: Arc<Link>,
    /// `None` if the path names the group, and not the first message of a gRPC call.
    call: Option<CallKind>,
    /// Authentication removes this header from the request.
    authorization: Option<HeaderValue>,
}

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
    pub(super) fn of(request: &Request, link: Arc<Link>) -> Option<Self> {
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
