//! The HTTP server of the controls of a test broker, on a port of their own. The routes are in
//! `cli/controls`.
//!
//! There is no authentication, so the routes refuse everything that a web page can make a browser
//! send: requests with `Origin` or `Sec-Fetch-Site`, and those whose `Host` is a DNS name that
//! could have been rebound, if they come from a browser or the port is on loopback.

use std::io;
use std::net::{IpAddr, TcpStream};
use std::sync::{Arc, Weak};

use axum::Router;
use axum::extract::{DefaultBodyLimit, Extension, Request, State};
use axum::http::{Method, StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_broker::off_thread;
use serde_json::{Value, json};

use super::connections::Peer;
use super::hosts::{AllowedHosts, is_from_browser};

const BODY_BYTES_MAX: usize = 16 << 20;

/// A request to the controls, with its unparsed JSON body.
#[derive(Debug)]
pub struct ControlRequest {
    pub method: Method,
    pub uri: Uri,
    pub body: Bytes,
    pub client: ControlClient,
}

/// Why a control request failed.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    NotFound(String),
    /// With the methods that the route has.
    #[error("the route does not have this method")]
    WrongMethod(String),
    /// The request is valid, but not in the current state.
    #[error("{0}")]
    Conflict(String),
    #[error("{0}")]
    TimedOut(String),
    #[error("{0}")]
    Failed(String),
}

/// The client of a request that is being executed; `None` if its socket could not be duplicated.
#[derive(Clone, Debug)]
pub struct ControlClient(Option<Weak<TcpStream>>);

impl ControlClient {
    /// `socket` does not block, and is dropped with the connection.
    pub(crate) fn of(socket: Option<&Arc<TcpStream>>) -> Self {
        Self(socket.map(Arc::downgrade))
    }

    /// False once it has closed its connection, or only the sending half. The server does not
    /// notice that by itself, because it still responds in the second case.
    pub fn is_waiting(&self) -> bool {
        let Some(socket) = &self.0 else { return true };
        socket.upgrade().is_some_and(|socket| match socket.peek(&mut [0]) {
            Ok(bytes) => bytes > 0,
            Err(error) => error.kind() == io::ErrorKind::WouldBlock,
        })
    }
}

/// Executes a request and returns the JSON response. It may block.
pub type Controls = Arc<dyn Fn(ControlRequest) -> Result<Value, ControlError> + Send + Sync>;

/// `bound` is the address of the listener.
pub(crate) fn router(controls: Controls, bound: IpAddr) -> Router {
    Router::new()
        .fallback(call)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(middleware::map_response(explain_body_limit))
        .layer(middleware::from_fn_with_state(bound, refuse_browsers))
        .with_state(controls)
}

async fn call(
    State(controls): State<Controls>,
    Extension(peer): Extension<Peer>,
    Extension(client): Extension<ControlClient>,
    (method, uri): (Method, Uri),
    body: Bytes,
) -> Response {
    // A connection with a wait is not closed to make room for a new one.
    let _in_progress = peer.begin_request();
    let request = ControlRequest { method, uri, body, client };
    let error = match off_thread(move || controls(request)).await {
        Ok(body) => return respond(StatusCode::OK, &body),
        Err(error) => error,
    };
    let status = match error {
        ControlError::Invalid(_) => StatusCode::BAD_REQUEST,
        ControlError::NotFound(_) => StatusCode::NOT_FOUND,
        ControlError::WrongMethod(ref allowed) => {
            let response = failure(StatusCode::METHOD_NOT_ALLOWED, &error.to_string());
            return ([(header::ALLOW, allowed)], response).into_response();
        }
        ControlError::Conflict(_) => StatusCode::CONFLICT,
        ControlError::TimedOut(_) => StatusCode::REQUEST_TIMEOUT,
        ControlError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    failure(status, &error.to_string())
}

/// The framework's own response is not JSON.
async fn explain_body_limit(response: Response) -> Response {
    if response.status() != StatusCode::PAYLOAD_TOO_LARGE {
        return response;
    }
    failure(response.status(), &format!("the body has more than {BODY_BYTES_MAX} bytes"))
}

async fn refuse_browsers(State(bound): State<IpAddr>, request: Request, next: Next) -> Response {
    let headers = request.headers();
    if headers.contains_key(header::ORIGIN) || headers.contains_key("sec-fetch-site") {
        return failure(StatusCode::FORBIDDEN, "requests from a web browser are not accepted");
    }
    let checks_host = bound.is_loopback() || is_from_browser(headers);
    if checks_host && !AllowedHosts::default().allow(&request, &[]) {
        return failure(
            StatusCode::FORBIDDEN,
            "the Host header must be localhost or an IP address",
        );
    }
    next.run(request).await
}

fn failure(status: StatusCode, message: &str) -> Response {
    respond(status, &json!({ "error": message }))
}

fn respond(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], format!("{body}\n")).into_response()
}
