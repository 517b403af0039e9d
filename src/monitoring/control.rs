//! The HTTP routes that control a throwaway broker. Only `highwater dev` serves them, on a port of
//! their own.
//!
//! There is no authentication, so the routes refuse everything that a web page can make a browser
//! send: requests with `Origin` or `Sec-Fetch-Site`, and those whose `Host` is a DNS name that
//! could have been rebound, if they come from a browser or the port is on loopback.

use std::io;
use std::net::{IpAddr, TcpStream};
use std::sync::{Arc, Weak};

use axum::Router;
use axum::extract::rejection::PathRejection;
use axum::extract::{DefaultBodyLimit, Extension, FromRequest, Path, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use highwater_broker::off_thread;
use serde_json::{Map, Value, json};

use super::connections::Peer;
use super::hosts::{AllowedHosts, is_from_browser};

/// The size limit of a request body.
const BODY_BYTES_MAX: usize = 64 * 1024;

const ID_IN_PATH: &str = "the path selects one broker or fault: /brokers/ID/crash, /faults/ID";

/// A request to the controls, with its unparsed JSON body.
#[derive(Debug)]
pub enum ControlRequest {
    Status,
    Broker(i32, BrokerControl),
    AllBrokers(BrokerControl),
    MoveLeader(Bytes),
    GetLeader(String, i32),
    Compact(Bytes),
    WaitUntilStable(Bytes, ControlClient),
    WaitUntilConsumed(Bytes, ControlClient),
    AdvanceClock(Bytes),
    ListFaults,
    AddFault(Bytes),
    ClearFaults,
    GetFault(u64),
    RemoveFault(u64),
}

#[derive(Clone, Copy, Debug)]
pub enum BrokerControl {
    Stop,
    Crash,
    Restart,
    Isolate,
    Heal,
}

/// Why a control request failed.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    NotFound(String),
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
    use ControlRequest::*;
    let faults = get(|to| call(to, ListFaults))
        .post(|to, body| call(to, AddFault(body)))
        .delete(|to, NoFields| call(to, ClearFaults));
    let fault = get(|to, path| call_at(to, path, GetFault))
        .delete(|to, path, NoFields| call_at(to, path, RemoveFault));
    let all = |control| post(move |to, NoFields| call(to, AllBrokers(control)));
    let one =
        |control| post(move |to, path, NoFields| call_at(to, path, move |id| Broker(id, control)));
    let wait = |request: fn(Bytes, ControlClient) -> ControlRequest| {
        post(move |to, Extension(client), peer, body| wait(to, peer, request(body, client)))
    };
    let leader = get(|to, path| call_at(to, path, |(topic, index)| GetLeader(topic, index)));
    Router::new()
        .route("/status", get(|to| call(to, Status)))
        .route("/stop", all(BrokerControl::Stop))
        .route("/restart", all(BrokerControl::Restart))
        .route("/crash", all(BrokerControl::Crash))
        .route("/brokers/{id}/stop", one(BrokerControl::Stop))
        .route("/brokers/{id}/restart", one(BrokerControl::Restart))
        .route("/brokers/{id}/crash", one(BrokerControl::Crash))
        .route("/brokers/{id}/isolate", one(BrokerControl::Isolate))
        .route("/brokers/{id}/heal", one(BrokerControl::Heal))
        .route("/leaders", post(|to, body| call(to, MoveLeader(body))))
        .route("/leaders/{topic}/{partition}", leader)
        .route("/compact", post(|to, body| call(to, Compact(body))))
        .route("/wait/stable", wait(WaitUntilStable))
        .route("/wait/consumed", wait(WaitUntilConsumed))
        .route("/clock/advance", post(|to, body| call(to, AdvanceClock(body))))
        .route("/faults", faults)
        .route("/faults/{id}", fault)
        .fallback(async || failure(StatusCode::NOT_FOUND, "no such route"))
        .method_not_allowed_fallback(async || {
            failure(StatusCode::METHOD_NOT_ALLOWED, "the route does not have this method")
        })
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(middleware::map_response(explain_body_limit))
        .layer(middleware::from_fn(refuse_queries))
        .layer(middleware::from_fn_with_state(bound, refuse_browsers))
        .with_state(controls)
}

/// The body of a route that takes no fields. If they were ignored, a request that was meant for one
/// broker or fault would affect another, or all.
struct NoFields;

impl<S: Sync + Send> FromRequest<S> for NoFields {
    type Rejection = Response;

    async fn from_request(request: Request, state: &S) -> Result<Self, Response> {
        let body =
            Bytes::from_request(request, state).await.map_err(IntoResponse::into_response)?;
        let is_empty = |fields: Option<Map<_, _>>| fields.is_none_or(|fields| fields.is_empty());
        if body.trim_ascii().is_empty() || serde_json::from_slice(&body).is_ok_and(is_empty) {
            return Ok(Self);
        }
        Err(failure(StatusCode::BAD_REQUEST, &format!("this route takes no body; {ID_IN_PATH}")))
    }
}

/// A connection with a wait is not closed to make room for a new one.
async fn wait(
    controls: State<Controls>,
    peer: Extension<Peer>,
    request: ControlRequest,
) -> Response {
    let _in_progress = peer.begin_request();
    call(controls, request).await
}

async fn call_at<T>(
    controls: State<Controls>,
    path: Result<Path<T>, PathRejection>,
    request: impl FnOnce(T) -> ControlRequest,
) -> Response {
    match path {
        Ok(Path(parameters)) => call(controls, request(parameters)).await,
        Err(rejection) => failure(rejection.status(), &rejection.body_text()),
    }
}

async fn call(State(controls): State<Controls>, request: ControlRequest) -> Response {
    let error = match off_thread(move || controls(request)).await {
        Ok(body) => return respond(StatusCode::OK, &body),
        Err(error) => error,
    };
    let status = match error {
        ControlError::Invalid(_) => StatusCode::BAD_REQUEST,
        ControlError::NotFound(_) => StatusCode::NOT_FOUND,
        ControlError::Conflict(_) => StatusCode::CONFLICT,
        ControlError::TimedOut(_) => StatusCode::REQUEST_TIMEOUT,
        ControlError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    failure(status, &error.to_string())
}

async fn refuse_queries(request: Request, next: Next) -> Response {
    if !request.method().is_safe() && request.uri().query().is_some_and(|query| !query.is_empty()) {
        let message =
            format!("no route takes a query; fields go into a JSON body, and {ID_IN_PATH}");
        return failure(StatusCode::BAD_REQUEST, &message);
    }
    next.run(request).await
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
