//! Finds the group that a call concerns, so that a cluster can forward it to the coordinator.

use std::future::{pending, ready};

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Pool};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::Context;
use highwater_gateway_service::reserve;
use highwater_gateway_service::streams::login_expiry;
use http_body_util::BodyExt as _;
use prost::Message;

use super::call::STOPPING;
use super::decode::FIELD_BYTES_MAX;
use super::inbound::{LOGIN_EXPIRED, MESSAGE_LATE, MESSAGE_TIMEOUT};
use super::{PREFIX_BYTES, UNCOUNTED_BYTES_MAX};

/// A call whose first message names a share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    Unary,
    Stream,
}

#[derive(Debug)]
pub struct FirstMessage {
    /// `None` if the message is invalid or too large, which its handler reports.
    pub group: Option<String>,
    _memory: Option<BytePermit>,
}

/// Any unary request of these services, and `ReceiveStreamRequest.Open`.
#[derive(Clone, PartialEq, Message)]
struct WithGroup {
    #[prost(string, tag = "1")]
    group: String,
}

#[derive(Clone, PartialEq, Message)]
struct WithOpen {
    #[prost(message, optional, tag = "1")]
    open: Option<WithGroup>,
}

impl CallKind {
    /// Returns `None` unless `path` is a method of a service that keeps state for share groups.
    pub fn with_group(path: &str) -> Option<Self> {
        match path.strip_prefix("/highwater.v1.")?.split_once('/')? {
            ("Queues", "ReceiveStream") => Some(Self::Stream),
            ("Queues" | "DeadLetters", _) => Some(Self::Unary),
            _ => None,
        }
    }

    fn group_in(self, message: &[u8]) -> Option<String> {
        let named = match self {
            Self::Unary => WithGroup::decode(message).ok()?,
            Self::Stream => WithOpen::decode(message).ok()?.open?,
        };
        Some(named.group).filter(|group| !group.is_empty())
    }
}

/// Reads the first message of `body`, and puts it back.
pub async fn read_group(
    context: &Context,
    session: &Session,
    kind: CallKind,
    body: &mut Body,
) -> Result<FirstMessage, ApiError> {
    let mut buffer = BytesMut::new();
    if kind == CallKind::Stream {
        wait_for_first_byte(context, session, body, &mut buffer).await?;
    }
    let read = read_message(session, kind, body, &mut buffer);
    let message = session.clock().timeout(MESSAGE_TIMEOUT, read).await;
    let rest = std::mem::take(body).into_data_stream();
    *body = Body::from_stream(stream::once(ready(Ok::<Bytes, _>(buffer.freeze()))).chain(rest));
    message.unwrap_or_else(|_| Err(ApiError::new(408, MESSAGE_LATE)))
}

/// A stream may be silent for as long as its login is valid.
async fn wait_for_first_byte(
    context: &Context,
    session: &Session,
    body: &mut Body,
    buffer: &mut BytesMut,
) -> Result<(), ApiError> {
    let _stream = context.streams.open()?;
    let login_expired = async {
        match login_expiry(session) {
            Some(time) => session.clock().sleep_until(time).await,
            None => pending().await,
        }
    };
    tokio::select! {
        biased;
        () = context.stopping.requested() => Err(ApiError::new(503, STOPPING)),
        () = login_expired => Err(ApiError::new(503, LOGIN_EXPIRED)),
        filled = fill(body, buffer, 1) => filled,
    }
}

async fn read_message(
    session: &Session,
    kind: CallKind,
    body: &mut Body,
    buffer: &mut BytesMut,
) -> Result<FirstMessage, ApiError> {
    fill(body, buffer, PREFIX_BYTES).await?;
    let length = buffer.first_chunk::<PREFIX_BYTES>().map(|[_, length @ ..]| *length);
    let length = length.map(|length| u32::from_be_bytes(length) as usize);
    let Some(length) = length.filter(|length| *length <= FIELD_BYTES_MAX) else {
        return Ok(FirstMessage { group: None, _memory: None });
    };
    // The group may be a copy of the whole message.
    let memory = match length {
        ..=UNCOUNTED_BYTES_MAX => None,
        _ => Some(reserve(session, Pool::Requests, 2 * length).await?),
    };
    let end = PREFIX_BYTES + length;
    buffer.reserve(end.saturating_sub(buffer.len()));
    fill(body, buffer, end).await?;
    let group = buffer.get(PREFIX_BYTES..end).and_then(|message| kind.group_in(message));
    Ok(FirstMessage { group, _memory: memory })
}

/// Reads until `buffer` has at least `bytes`, or the body has ended.
async fn fill(body: &mut Body, buffer: &mut BytesMut, bytes: usize) -> Result<(), ApiError> {
    let broken = |error| ApiError::new(400, format_args!("the request is incomplete: {error}"));
    while buffer.len() < bytes
        && let Some(frame) = body.frame().await
    {
        buffer.extend_from_slice(&frame.map_err(broken)?.into_data().unwrap_or_default());
    }
    Ok(())
}
