//! Builds responses, and the URLs in them.

use std::fmt::{self, Display};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::HttpBody as _;
use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_broker::session::Session;
use highwater_broker::{ResponsePermit, off_thread};
use highwater_env as env;
use highwater_env::{Clock, Pool};
use highwater_observe::StatusClass;
use http_body_util::BodyExt as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use tonic::Code;

use super::Connection;
use super::scope::Scope;
use crate::compute;
use crate::error::ApiError;

pub const JSON: &str = "application/json";

/// How long the body of a refused request is read and dropped.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

/// A response up to this size is not charged to the memory budget.
pub const UNCOUNTED_BYTES_MAX: usize = 16 * 1024;

/// A DNS name and a port. With a longer or missing host, links are relative.
const HOST_BYTES_MAX: usize = 260;

/// All characters but the unreserved ones of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

// With the types of responses erased, the code that sends them is compiled once.
type WriteOnce = Box<dyn FnOnce(&mut Vec<u8>) -> serde_json::Result<()> + Send>;
type WriteTwice = Box<dyn Fn(&mut Sink<'_>) -> serde_json::Result<()> + Send>;

/// One type for both passes of [`measured_json`], so that they share a serializer.
enum Sink<'a> {
    Count { bytes: &'a mut usize, bytes_max: usize },
    Text(&'a mut Vec<u8>),
}

/// A small JSON response.
pub fn json(media_type: &'static str, value: &impl Serialize) -> Response {
    match serde_json::to_vec(value) {
        Ok(text) => with_type(media_type, text.into()),
        Err(error) => ApiError::new(500, error).into_response(),
    }
}

/// A JSON response that grows with the request or the broker's state, to about `bytes`. It is built
/// off the async threads, and charged to the memory budget until it has been sent.
pub fn large_json<T: Serialize>(
    session: &Session,
    media_type: &'static str,
    bytes: usize,
    build: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<Response, ApiError>> + Send {
    large_text(session, media_type, bytes, Box::new(|text| serde_json::to_writer(text, &build())))
}

/// Like [`large_json`] for a size that is hard to estimate. `value` is serialized twice: first only
/// to learn how much memory it needs.
pub fn measured_json(
    session: &Session,
    value: impl Serialize + Send + 'static,
) -> impl Future<Output = Result<Response, ApiError>> + Send {
    measured_text(session, Box::new(move |sink| serde_json::to_writer(sink, &value)))
}

async fn measured_text(session: &Session, write: WriteTwice) -> Result<Response, ApiError> {
    let bytes_max = session.response_memory().response_bytes_max();
    let (bytes, write) = off_thread(move || {
        let mut bytes = 0;
        let counted = write(&mut Sink::Count { bytes: &mut bytes, bytes_max });
        (counted.map(|()| bytes), write)
    })
    .await;
    let bytes = bytes.map_err(|_| {
        let message =
            format!("the response exceeds {bytes_max} bytes, half of highwater.memory.bytes");
        ApiError::new(413, message)
    })?;
    large_text(session, JSON, bytes, Box::new(move |text| write(&mut Sink::Text(text)))).await
}

async fn large_text(
    session: &Session,
    media_type: &'static str,
    bytes: usize,
    write: WriteOnce,
) -> Result<Response, ApiError> {
    let memory = memory_for(session, bytes).await?;
    let capacity = bytes.min(session.response_memory().limit_bytes());
    let text = compute(bytes, move || {
        let mut text = Vec::with_capacity(capacity);
        write(&mut text).map_err(|error| ApiError::new(500, error))?;
        Ok::<_, ApiError>(match memory {
            Some(memory) => charged(text, memory),
            None => text.into(),
        })
    });
    Ok(with_type(media_type, text.await?))
}

/// Returns `None` if a response of this size is not charged.
pub async fn memory_for(
    session: &Session,
    bytes: usize,
) -> Result<Option<ResponsePermit>, ApiError> {
    if bytes <= UNCOUNTED_BYTES_MAX {
        return Ok(None);
    }
    session.response_memory().take(bytes).await.map(Some).ok_or_else(ApiError::no_memory)
}

/// Keeps `memory`, adjusted to the size of `text`, until the text has been sent.
pub fn charged(mut text: Vec<u8>, mut memory: ResponsePermit) -> Bytes {
    text.shrink_to_fit();
    memory.resize(text.len());
    Bytes::from_owner(Charged { text, _memory: memory })
}

/// Charges the results of a write until they have been sent, even beyond the limit: refusing them
/// would make the client write again. The memory of the request must have covered their size.
pub fn charged_results(session: &Session, mut text: Vec<u8>) -> Bytes {
    text.shrink_to_fit();
    let mut memory = session.memory_pool(Pool::Responses).empty_permit();
    memory.resize(text.len());
    Bytes::from_owner(Charged { text, _memory: memory })
}

/// Like [`large_json`] for any body or part of one, whose work `bytes` does not bound.
pub async fn build_charged(
    session: &Session,
    bytes: usize,
    build: impl FnOnce() -> Vec<u8> + Send + 'static,
) -> Result<Bytes, ApiError> {
    let memory = session.response_memory().take(bytes).await.ok_or_else(ApiError::no_memory)?;
    Ok(off_thread(move || charged(build(), memory)).await)
}

/// Responds with `error` in the protocol of `request`, whose body has not been read.
pub fn refuse(request: Request, error: ApiError, clock: &Arc<dyn Clock>) -> Response {
    let is_grpc = is_grpc(request.headers());
    discard(request, clock);
    if is_grpc { grpc_error(error) } else { error.into_response() }
}

pub fn grpc_error(error: ApiError) -> Response {
    tonic::Status::from(error).into_http()
}

pub fn is_grpc(headers: &HeaderMap) -> bool {
    headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// A gRPC call that fails before its first message has HTTP status 200, and its code in the
/// headers. That code has the class that `google.rpc.Code` gives it.
pub fn status_class(response: &Response) -> StatusClass {
    let code = response.headers().get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()));
    match code {
        None | Some(Code::Ok) => match response.status().as_u16() {
            ..300 => StatusClass::Success,
            300..400 => StatusClass::Redirection,
            400..500 => StatusClass::ClientError,
            500.. => StatusClass::ServerError,
        },
        Some(
            Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss,
        ) => StatusClass::ServerError,
        Some(_) => StatusClass::ClientError,
    }
}

/// Reads the rest of a refused request for a while. Otherwise a client that is still sending would
/// see a reset connection instead of the response.
pub(crate) fn discard(request: Request, clock: &Arc<dyn Clock>) {
    if request.body().is_end_stream() || request.headers().contains_key(header::EXPECT) {
        return;
    }
    let mut body = request.into_body();
    let reading = async move { while let Some(Ok(_)) = body.frame().await {} };
    // The task is detached. It ends with the connection at the latest.
    drop(env::spawn(clock.timeout(DISCARD_TIMEOUT, reading)));
}

pub fn with_type(media_type: &'static str, body: Bytes) -> Response {
    ([(header::CONTENT_TYPE, HeaderValue::from_static(media_type))], body).into_response()
}

impl io::Write for Sink<'_> {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        self.write_all(piece).map(|()| piece.len())
    }

    fn write_all(&mut self, piece: &[u8]) -> io::Result<()> {
        match self {
            Self::Text(text) => text.extend_from_slice(piece),
            Self::Count { bytes, bytes_max } => {
                **bytes += piece.len();
                if **bytes > *bytes_max {
                    return Err(io::ErrorKind::OutOfMemory.into());
                }
            }
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Charged<Permit> {
    text: Vec<u8>,
    _memory: Permit,
}

impl<Permit> AsRef<[u8]> for Charged<Permit> {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

/// The URL of the gateway without a final slash: the advertised one, or else that of the request.
#[derive(Debug)]
pub struct RootUrl(pub String);

/// Text in which all but the unreserved characters of RFC 3986 are percent-encoded.
pub struct Encoded<'a>(pub &'a str);

impl RootUrl {
    pub fn of(parts: &Parts) -> Self {
        if let Some(url) = parts.extensions.get::<Scope>().and_then(Scope::advertised_url) {
            return Self(url.trim_end_matches('/').to_owned());
        }
        let has_tls =
            parts.extensions.get::<Connection>().is_some_and(|connection| connection.has_tls);
        let scheme = if has_tls { "https" } else { "http" };
        let in_header = || parts.headers.get(header::HOST)?.to_str().ok();
        let host = parts.uri.authority().map(|authority| authority.as_str()).or_else(in_header);
        let host = host.filter(|host| host.len() <= HOST_BYTES_MAX);
        Self(host.map(|host| format!("{scheme}://{host}")).unwrap_or_default())
    }
}

impl<S: Sync> FromRequestParts<S> for RootUrl {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        Ok(Self::of(parts))
    }
}

impl Display for Encoded<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        utf8_percent_encode(self.0, ENCODED).fmt(f)
    }
}
