//! The pending responses of one connection, in request order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use highwater_env::{ByteBudget, BytePermit};

use super::close_reason::CloseReason;
use super::dispatch::Started;
use super::header::ResponseHead;
use super::metrics::RequestMetrics;
use super::outbox::Outbox;
use crate::api_table::Api;
use crate::handler::{Disconnect, Effect, Outcome, Pending, Response};

/// The maximum number of delayed fetches with a pending response. Each holds per-partition state of
/// about ten times its request size for as long as the client chooses. Two are allowed so that
/// requests after a delayed fetch are started and a disconnect is noticed.
const LONG_POLLS_MAX: usize = 2;
/// The maximum total size of requests with a pending response.
const IN_FLIGHT_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The memory that those requests may hold outside the budget; one request may exceed it. More is
/// taken from the budget in steps of this size.
const UNCOUNTED_BYTES_MAX: usize = 16 * 1024;
/// The most that is taken like that. librdkafka sends a request for each partition, so thousands
/// can wait for one write to an object store.
const BORROWED_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The memory of any pending response: its entry, its future and its waiters.
const PENDING_BYTES_MIN: usize = 2 * 1024;
/// The entries that an empty queue keeps room for.
const KEPT_ENTRIES: usize = 16;
/// The maximum size of ready responses queued after a pending one; one response may exceed it.
const READY_BYTES_MAX: usize = 64 * 1024;

/// Responses in request order. Only the first is polled: the requests have already taken effect,
/// and a later response cannot be sent earlier.
pub struct ResponseQueue {
    metrics: RequestMetrics,
    waiting: VecDeque<InFlight>,
    /// An effect that must complete before the next request starts. Its response comes after all
    /// queued ones.
    effect: Option<(Request, Effect)>,
    /// The total size of the requests in `waiting`.
    bytes: usize,
    /// The memory that they hold without a permit of their own.
    uncounted_bytes: usize,
    /// Covers what that exceeds [`UNCOUNTED_BYTES_MAX`] by.
    borrowed: BytePermit,
    pool: Arc<ByteBudget>,
    long_polls: usize,
    /// The total size of the ready responses in `waiting`.
    ready_bytes: usize,
    /// If set, the connection closes after the queued responses are sent.
    end: Option<CloseReason>,
}

/// The part of a request that is needed to send its response.
#[derive(Clone, Copy, Debug)]
struct Request {
    api: Option<&'static Api>,
    head: ResponseHead,
    bytes: usize,
    uncounted_bytes: usize,
    is_for_coordinator: bool,
    /// When it was read, on the monotonic clock.
    read_at: Duration,
}

impl Request {
    fn is_long_poll(&self) -> bool {
        self.api.is_some_and(Api::is_long_poll)
    }
}

struct InFlight {
    request: Request,
    response: QueuedResponse,
}

enum QueuedResponse {
    Ready(Response),
    Later(Pending),
}

#[derive(Debug)]
pub enum Progress {
    /// Progress was made, so more requests may be started.
    Some,
    None,
    /// The connection must close once the outbox is empty.
    Close(CloseReason),
}

impl ResponseQueue {
    pub fn new(metrics: RequestMetrics, pool: Arc<ByteBudget>) -> Self {
        Self {
            metrics,
            waiting: VecDeque::new(),
            effect: None,
            bytes: 0,
            uncounted_bytes: 0,
            borrowed: pool.empty_permit(),
            pool,
            long_polls: 0,
            ready_bytes: 0,
            end: None,
        }
    }

    pub fn has_capacity(&self) -> bool {
        self.effect.is_none()
            && self.end.is_none()
            && self.long_polls < LONG_POLLS_MAX
            && self.bytes < IN_FLIGHT_BYTES_MAX
            && self.uncounted_bytes < UNCOUNTED_BYTES_MAX + self.borrowed.bytes()
            && self.ready_bytes < READY_BYTES_MAX
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.effect.is_none() && self.end.is_none()
    }

    pub fn is_long_poll(&self) -> bool {
        self.waiting.front().is_some_and(|waiting| waiting.request.is_long_poll())
    }

    pub fn is_mirror_command(&self) -> bool {
        let api = self.waiting.front().and_then(|waiting| waiting.request.api);
        api.is_some_and(|api| api.key == highwater_broker::mirror::MirrorRequest::API_KEY)
    }

    /// If a request has not reached its coordinator yet, returns when it was read.
    pub fn waits_for_coordinator_since(&self) -> Option<Duration> {
        let (request, _) = self.effect.as_ref()?;
        request.is_for_coordinator.then_some(request.read_at)
    }

    /// If the next response is that of a coordinator, returns when its request was read.
    pub fn awaits_coordinator_since(&self) -> Option<Duration> {
        let request = &self.waiting.front()?.request;
        request.is_for_coordinator.then_some(request.read_at)
    }

    /// An effect that is no longer polled must be dropped, because others may wait for its turn.
    pub fn cancel_effect(&mut self) {
        self.effect = None;
    }

    /// Closes the connection after the responses queued so far.
    pub fn end(&mut self, end: CloseReason) {
        self.end = Some(end);
    }

    pub fn push(&mut self, started: Started, bytes: usize, outbox: &mut Outbox) {
        let Started { api, version, head, read_at, is_for_coordinator, .. } = started;
        self.metrics.record_request(api, version, bytes);
        let uncounted_bytes = started.uncounted_bytes.max(PENDING_BYTES_MIN);
        let request = Request { api, head, bytes, uncounted_bytes, is_for_coordinator, read_at };
        self.handle_outcome(request, started.outcome, outbox);
        if let Some(error) = started.then_close {
            self.end(CloseReason::Sasl(error));
        }
    }

    /// Moves responses to `outbox` in order as they become ready.
    pub fn poll(&mut self, outbox: &mut Outbox, cx: &mut Context<'_>) -> Progress {
        let mut progress = Progress::None;
        if let Some((request, effect)) = &mut self.effect
            && let Poll::Ready(outcome) = effect.as_mut().poll(cx)
        {
            let request = *request;
            self.effect = None;
            self.handle_outcome(request, outcome, outbox);
            progress = Progress::Some;
        }
        while let Some(first) = self.waiting.front_mut() {
            let response = match &mut first.response {
                QueuedResponse::Ready(response) => {
                    self.ready_bytes -= response.unaccounted_len();
                    Ok(std::mem::take(response))
                }
                QueuedResponse::Later(pending) => match pending.as_mut().poll(cx) {
                    Poll::Ready(response) => response,
                    Poll::Pending => return progress,
                },
            };
            let request = first.request;
            self.waiting.pop_front();
            self.bytes -= request.bytes;
            self.uncounted_bytes -= request.uncounted_bytes;
            self.long_polls -= usize::from(request.is_long_poll());
            self.return_memory();
            progress = Progress::Some;
            if let Err(disconnect) =
                response.and_then(|response| send(&self.metrics, request, response, outbox))
            {
                return Progress::Close(CloseReason::Request(request.api, disconnect));
            }
        }
        self.end.take_if(|_| self.effect.is_none()).map_or(progress, Progress::Close)
    }

    fn handle_outcome(&mut self, mut request: Request, outcome: Outcome, outbox: &mut Outbox) {
        match outcome {
            // The hot path bypasses the empty queue.
            Outcome::Ready(response) if self.waiting.is_empty() => {
                if let Err(disconnect) = send(&self.metrics, request, response, outbox) {
                    self.end(CloseReason::Request(request.api, disconnect));
                }
            }
            Outcome::Ready(response) => {
                self.ready_bytes += response.unaccounted_len();
                request.uncounted_bytes = request.uncounted_bytes.max(response.unaccounted_len());
                self.enqueue(request, QueuedResponse::Ready(response));
            }
            Outcome::Later(pending) => self.enqueue(request, QueuedResponse::Later(pending)),
            Outcome::Serial(effect) => self.effect = Some((request, effect)),
            Outcome::NoReply => {}
            Outcome::Close(disconnect) => self.end(CloseReason::Request(request.api, disconnect)),
        }
    }

    fn enqueue(&mut self, request: Request, response: QueuedResponse) {
        self.bytes += request.bytes;
        self.uncounted_bytes += request.uncounted_bytes;
        self.long_polls += usize::from(request.is_long_poll());
        self.waiting.push_back(InFlight { request, response });
        if self.uncounted_bytes >= UNCOUNTED_BYTES_MAX + self.borrowed.bytes() {
            self.borrow_memory();
        }
    }

    /// Leaves half of the pool to the requests that cannot do without it.
    fn borrow_memory(&mut self) {
        let bytes = self.uncounted_bytes / UNCOUNTED_BYTES_MAX * UNCOUNTED_BYTES_MAX;
        if bytes <= BORROWED_BYTES_MAX && self.pool.used_bytes() < self.pool.limit_bytes() / 2 {
            self.borrowed.try_grow(bytes);
        }
    }

    fn return_memory(&mut self) {
        let needed = self.uncounted_bytes.next_multiple_of(UNCOUNTED_BYTES_MAX);
        if needed < self.borrowed.bytes() {
            self.borrowed.resize(needed);
            self.waiting.shrink_to(KEPT_ENTRIES.max(2 * self.waiting.len()));
        }
    }
}

fn send(
    metrics: &RequestMetrics,
    request: Request,
    response: Response,
    outbox: &mut Outbox,
) -> Result<(), Disconnect> {
    let too_long = || Disconnect(format!("a response of {} bytes is too long", response.len()));
    let (head, len) = request.head.encode(response.len()).ok_or_else(too_long)?;
    metrics.record_response(request.api, request.read_at, len + response.len());
    outbox.push(&head[..len], response);
    Ok(())
}
