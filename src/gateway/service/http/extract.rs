//! Extractors that fail with an [`ApiError`] and charge the memory budget. They replace axum's.

use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, header};
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Pool};
use http_body_util::BodyExt as _;
use serde::de::DeserializeOwned;

use super::scope::Scope;
use crate::error::ApiError;
use crate::{compute, reserve};

/// The time allowed for a body to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Estimating the memory of a body is at least this many times faster than parsing it.
const ESTIMATE_SPEEDUP: usize = 8;

#[derive(Debug)]
pub struct Path<T>(pub T);

/// The parameters in the query string.
#[derive(Debug)]
pub struct Query<T>(pub T);

/// A body of type `application/json` or `*+json`, nested at most 128 deep. The memory for what a
/// handler makes of it is charged until the handler returns.
#[derive(Debug)]
pub struct Json<T>(pub T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let path = axum::extract::Path::<T>::from_request_parts(parts, state).await;
        path.map(|path| Self(path.0)).map_err(|error| ApiError::new(404, error.body_text()))
    }
}

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let query = axum::extract::Query::<T>::try_from_uri(&parts.uri);
        query.map(|query| Self(query.0)).map_err(|error| {
            let text = error.body_text();
            let cause = text.trim_start_matches("Failed to deserialize query string: ");
            ApiError::new(400, format_args!("invalid parameter: {cause}"))
        })
    }
}

impl<T: DeserializeOwned + Send + 'static, S: Sync> FromRequest<S> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        parse_body(request, |text| serde_json::from_slice(text).map_err(invalid_body))
            .await
            .map(Self)
    }
}

/// A body that may be empty or `null`. One that is declared as empty may have any `Content-Type`.
impl<T: DeserializeOwned + Send + 'static, S: Send + Sync> axum::extract::OptionalFromRequest<S>
    for Json<T>
{
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Option<Self>, ApiError> {
        if request.body().size_hint().exact() == Some(0) || request.body().is_end_stream() {
            return Ok(None);
        }
        let parsed = parse_body(request, |text| match text.trim_ascii() {
            [] => Ok(None),
            _ => serde_json::from_slice::<Option<T>>(text).map_err(invalid_body),
        });
        Ok(parsed.await?.map(Self))
    }
}

/// Like [`Json`], for a parser that borrows from the text. Long work leaves the async thread.
pub async fn parse_body<T: Send + 'static>(
    request: Request,
    parse: impl FnOnce(&[u8]) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let session: Session = from_middleware(request.extensions())?;
    let scope: Scope = from_middleware(request.extensions())?;
    let (text, _text_memory) = receive(request, &session, scope.body_bytes_max()).await?;
    let work_bytes = text.len() / ESTIMATE_SPEEDUP;
    let (estimate, text) = compute(work_bytes, move || (parsed_bytes(&text), text)).await;
    scope.hold(reserve(&session, Pool::DecodedRequests, estimate).await?);
    compute(text.len(), move || parse(&text)).await
}

/// What the middleware has put into the extensions of a request, such as its [`Session`].
pub fn from_middleware<T: Clone + Send + Sync + 'static>(
    extensions: &Extensions,
) -> Result<T, ApiError> {
    extensions.get().cloned().ok_or_else(|| ApiError::new(500, "the route has no session"))
}

/// 400 for a syntax error, and 422 for valid JSON of another shape.
pub fn invalid_body(error: serde_json::Error) -> ApiError {
    let code = if error.is_data() { 422 } else { 400 };
    ApiError::new(code, format_args!("invalid request body: {error}"))
}

/// The `Content-Type` in lower case and without parameters; empty if there is none.
pub fn media_type(headers: &HeaderMap) -> String {
    let value = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    value.and_then(|value| value.split(';').next()).unwrap_or_default().trim().to_ascii_lowercase()
}

/// Returns the offer that comes first in `Accept`, or the first offer for a wildcard or without the
/// header. Fails with 406 if there is none. Weights are ignored.
pub fn negotiate(headers: &HeaderMap, offers: &[&'static str]) -> Result<&'static str, ApiError> {
    let values = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let ranges =
        values.flat_map(|value| value.split(',')).filter_map(|range| range.split(';').next());
    let ranges: Vec<&str> = ranges.map(str::trim).filter(|range| !range.is_empty()).collect();
    let named = ranges
        .iter()
        .find_map(|range| offers.iter().find(|offer| offer.eq_ignore_ascii_case(range)));
    let covers = |range: &&str, offer: &str| {
        *range == "*/*" || range.strip_suffix('*').is_some_and(|kind| offer.starts_with(kind))
    };
    let is_covered =
        |offer: &&&str| ranges.is_empty() || ranges.iter().any(|range| covers(range, offer));
    let chosen = named.or_else(|| offers.iter().find(is_covered)).copied();
    chosen.ok_or_else(|| ApiError::new(406, format!("Accept must allow {}", offers.join(" or "))))
}

/// Reads a whole JSON body. Memory is taken as the bytes arrive, not for the declared length.
async fn receive(
    request: Request,
    session: &Session,
    bytes_max: usize,
) -> Result<(Vec<u8>, BytePermit), ApiError> {
    let media_type = media_type(request.headers());
    if request.body().size_hint().lower() > bytes_max as u64 {
        return Err(too_large(bytes_max));
    }
    if media_type != "application/json" && !media_type.ends_with("+json") {
        let message = "Content-Type must be application/json or a type ending in +json";
        return Err(ApiError::new(415, message));
    }
    if request.headers().get(header::CONTENT_ENCODING).is_some_and(|name| name != "identity") {
        let message = "Content-Encoding is not supported; send the body uncompressed";
        return Err(ApiError::new(415, message));
    }
    let mut body = request.into_body();
    let mut memory = session.memory_pool(Pool::Requests).empty_permit();
    let text = session.clock().timeout(BODY_TIMEOUT, collect(&mut body, &mut memory, bytes_max));
    let text =
        text.await.map_err(|_| ApiError::new(408, "the request body did not arrive in time"))?;
    Ok((text?, memory))
}

async fn collect(
    body: &mut Body,
    memory: &mut BytePermit,
    bytes_max: usize,
) -> Result<Vec<u8>, ApiError> {
    let declared = body.size_hint().exact().map_or(bytes_max, |bytes| bytes as usize);
    let mut text = Vec::new();
    while let Some(frame) = body.frame().await {
        let incomplete = |error| ApiError::new(400, format!("the body is incomplete: {error}"));
        let Ok(chunk) = frame.map_err(incomplete)?.into_data() else { continue };
        let len = text.len() + chunk.len();
        if len > bytes_max {
            return Err(too_large(bytes_max));
        }
        if len > text.capacity() {
            let capacity = (2 * text.len()).min(declared).max(len);
            if !memory.try_grow(capacity) {
                return Err(ApiError::no_memory());
            }
            text.reserve_exact(capacity - text.len());
        }
        text.extend_from_slice(&chunk);
    }
    Ok(text)
}

fn too_large(bytes_max: usize) -> ApiError {
    let message =
        format!("the request body exceeds {bytes_max} bytes (highwater.gateway.request.max.bytes)");
    ApiError::new(413, message)
}

/// Estimates the memory for the parsed text and one more copy, such as record batches. A value can
/// take far more memory than text, so values are counted too.
pub fn parsed_bytes(text: &[u8]) -> usize {
    const OBJECT_BYTES: usize = 256;
    const VALUE_BYTES: usize = 64;
    let overhead = |chunk: &[u8]| {
        let (objects, values) = chunk.iter().fold((0_u8, 0_u8), |(objects, values), &byte| {
            (objects + u8::from(byte == b'{'), values + u8::from(matches!(byte, b'[' | b',')))
        });
        usize::from(objects) * OBJECT_BYTES + usize::from(values) * VALUE_BYTES
    };
    // The counts of a chunk fit a byte, which lets the compiler use vector instructions.
    2 * text.len() + text.chunks(128).map(overhead).sum::<usize>()
}
