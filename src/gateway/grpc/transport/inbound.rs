//! Watches the body of a request on its way to tonic, which would buffer it without a time limit
//! and outside the memory budget.

use std::future::{pending, poll_fn};
use std::task::Poll;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream::try_unfold;
use highwater_env::{BytePermit, Pool};
use highwater_gateway_service::reserve;
use highwater_gateway_service::streams::login_expiry;
use http_body_util::BodyExt as _;
use tonic::Status;

use super::{Call, PREFIX_BYTES, UNCOUNTED_BYTES_MAX};

/// The time allowed for the request of a unary call, and for a started message of a stream.
pub(super) const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) const MESSAGE_LATE: &str = "the message did not arrive in time";
pub(super) const LOGIN_EXPIRED: &str =
    "the login has expired (its token, or connections.max.reauth.ms); open a new stream";

/// While others wait for memory, streams that have sent nothing for [`IDLE_TIME`] may keep this
/// fraction (1/n) of the budget in their buffers, in equal parts.
const IDLE_BUDGET_SHARE: usize = 2;
const IDLE_TIME: Duration = Duration::from_secs(1);

pub(super) struct Inbound {
    body: Body,
    call: Call,
    /// Received and not yet passed on.
    rest: Bytes,
    framing: Framing,
    /// For tonic's receive buffer.
    memory: BytePermit,
    /// The time spent waiting for the client, as opposed to the handler, in this message.
    waited: Duration,
    /// When a stream must end, so that the client logs in again. On the monotonic clock.
    login_expires_at: Option<Duration>,
}

/// The position in the current message.
#[derive(Debug, Default)]
pub struct Framing {
    prefix: [u8; PREFIX_BYTES],
    /// Including the prefix. Zero between messages.
    received: usize,
}

impl Inbound {
    pub(super) fn wrap(body: Body, call: Call) -> Body {
        let memory = call.session.memory_pool(Pool::Requests).empty_permit();
        let login_expires_at = login_expiry(&call.session);
        let inbound = Self {
            body,
            call,
            rest: Bytes::new(),
            framing: Framing::default(),
            memory,
            waited: Duration::ZERO,
            login_expires_at,
        };
        Body::from_stream(try_unfold(inbound, async |mut inbound| {
            Ok::<_, Status>(inbound.next().await?.map(|chunk| (chunk, inbound)))
        }))
    }

    /// Returns the next bytes, all of one message, so that tonic never buffers more than one.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        while self.rest.is_empty() {
            let Some(chunk) = self.receive().await? else { return Ok(None) };
            self.rest = chunk;
        }
        let buffered = self.framing.received;
        let used = self.framing.advance(&self.rest, self.call.context.request_bytes_max)?;
        let charged = self.memory.bytes();
        let needed = buffered + used;
        if needed > charged.max(UNCOUNTED_BYTES_MAX) {
            let _growth = reserve(&self.call.session, Pool::Requests, needed - charged).await?;
            self.memory.resize(needed);
        }
        Ok(Some(self.rest.split_to(used)))
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, Status> {
        let call = &self.call;
        let clock = self.call.session.clock();
        let frame = if call.held.stream.get().is_some() && self.framing.received == 0 {
            self.waited = Duration::ZERO;
            tokio::select! {
                biased;
                () = call.context.stopping.requested() => return Err(super::call::stopping()),
                status = login_expired(call, self.login_expires_at) => return Err(status),
                frame = self.body.frame() => frame,
                status = evicted(call, self.memory.bytes()) => return Err(status),
            }
        } else {
            let start = clock.monotonic();
            let left = MESSAGE_TIMEOUT.saturating_sub(self.waited);
            let frame = clock.timeout(left, self.body.frame()).await;
            self.waited += clock.monotonic().saturating_sub(start);
            frame.map_err(|_| Status::deadline_exceeded(MESSAGE_LATE))?
        };
        // tonic would take the code CANCELLED for the end of the requests.
        let broken = |error| Status::aborted(format!("the request is incomplete: {error}"));
        Ok(frame.transpose().map_err(broken)?.and_then(|frame| frame.into_data().ok()))
    }
}

/// Completes when a stream that waits for a request must free its buffer.
async fn evicted(Call { session, context, .. }: &Call, buffer_bytes: usize) -> Status {
    session.clock().sleep(IDLE_TIME).await;
    let streams_max = context.layers().size("highwater.gateway.streams.max").max(1);
    if buffer_bytes <= context.settings.memory_bytes / IDLE_BUDGET_SHARE / streams_max {
        return pending().await;
    }
    session.memory_pool(Pool::Requests).wait_for_waiter().await;
    Status::unavailable(
        "the stream is idle and its memory is needed (highwater.memory.bytes); open a new one",
    )
}

async fn login_expired(call: &Call, expires_at: Option<Duration>) -> Status {
    let Some(expires_at) = expires_at else { return pending().await };
    let clock = call.session.clock();
    let mut timer = clock.sleep_until(expires_at);
    // A timer fires late, so a client that always has a request would outrun it.
    poll_fn(|cx| match clock.monotonic() >= expires_at {
        true => Poll::Ready(()),
        false => timer.as_mut().poll(cx),
    })
    .await;
    Status::unavailable(LOGIN_EXPIRED)
}

impl Framing {
    /// Returns how many of `bytes` belong to the current message, and moves past them.
    pub fn advance(&mut self, bytes: &[u8], bytes_max: usize) -> Result<usize, Status> {
        let start = self.received;
        if let Some(missing) = self.prefix.get_mut(start..) {
            let count = missing.len().min(bytes.len());
            missing[..count].copy_from_slice(&bytes[..count]);
        }
        if start + bytes.len() < PREFIX_BYTES {
            self.received += bytes.len();
            return Ok(bytes.len());
        }
        let [_, length @ ..] = self.prefix;
        let length = u32::from_be_bytes(length) as usize;
        if length > bytes_max {
            return Err(Status::resource_exhausted(format!(
                "the message has {length} bytes, and highwater.gateway.request.max.bytes allows \
                 {bytes_max}"
            )));
        }
        let missing = PREFIX_BYTES + length - start;
        self.received = if bytes.len() < missing { start + bytes.len() } else { 0 };
        Ok(missing.min(bytes.len()))
    }
}
