//! Ends the requests and streams of a user that is deleted.

use std::pin::Pin;
use std::task::{self, Poll};

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, Method};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_broker::BoxFuture;
use highwater_env::Shutdown;
use hyper::body::{Body as _, Frame};

use super::reply;
use crate::error::ApiError;

/// Runs `request`, and sends its response, until `revoked` is requested.
pub(super) async fn run_until(revoked: Shutdown, request: Request, next: Next) -> Response {
    // A user may delete itself, and no deletion returns records.
    if request.method() == Method::DELETE {
        return next.run(request).await;
    }
    let is_grpc = reply::is_grpc(request.headers());
    let response = tokio::select! {
        biased;
        () = revoked.requested() => {
            return if is_grpc { reply::grpc_error(deleted()) } else { deleted().into_response() };
        }
        response = next.run(request) => response,
    };
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let revoked: BoxFuture<()> = Box::pin(async move { revoked.requested().await });
    response.map(|body| Body::new(Revocable { body: Some(body), revoked, is_grpc }))
}

fn deleted() -> ApiError {
    ApiError::new(40101, "the user was deleted")
}

/// A streamed response.
struct Revocable {
    /// `None` after the revocation. Dropping it ends the operation behind it.
    body: Option<Body>,
    revoked: BoxFuture<()>,
    is_grpc: bool,
}

impl hyper::body::Body for Revocable {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = self.get_mut();
        let Some(body) = &mut this.body else { return Poll::Ready(None) };
        if this.revoked.as_mut().poll(cx).is_pending() {
            return Pin::new(body).poll_frame(cx);
        }
        this.body = None;
        let status = tonic::Status::from(deleted());
        let mut trailers = HeaderMap::new();
        if this.is_grpc && status.add_header(&mut trailers).is_ok() {
            return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
        }
        // An error aborts the response, so that it does not pass for a complete one.
        Poll::Ready(Some(Err(axum::Error::new(status))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }
}
