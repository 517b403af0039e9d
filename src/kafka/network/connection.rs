//! The task that serves one connection.
//!
//! Each wake-up loops until it cannot make progress: start every complete request, move ready
//! responses to the outbox, write, read. A request with an immediate response costs one read and
//! one write. The runtime infers from a short read that the socket is empty, the response is copied
//! into an existing buffer, and nothing is queued, locked, timed or passed to another task. A read
//! that fills the buffer suggests that the client is pipelining, so small responses are then held
//! back to share a write with the next.
//!
//! Requests are started in arrival order, even while earlier responses are pending, and responses
//! are sent in that order. Reading stops while the limits of [`super::response_queue`] are reached,
//! the client is not reading its responses, or a quota throttles it. Requests that have already
//! been read then wait too.
//!
//! A client that half-closes the connection still receives its pending responses, except those of
//! delayed fetches and of requests that have long waited for a coordinator.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use highwater_broker::{BoxFuture, Broker};
use highwater_env::{ByteBudget, BytePermit, Pool, Sleep};

use super::close_reason::CloseReason;
use super::control::{ShutdownMode, ShutdownSignal};
use super::dispatch::Dispatch;
use super::frame::{FrameLimits, FrameReader};
use super::idle::{IdleAction, IdleTimer, WaitingFor};
use super::metrics::RequestMetrics;
use super::outbox::Outbox;
use super::response_queue::{Progress, ResponseQueue};
use super::transport::Transport;

/// No request is started while more than this many bytes are unsent.
const UNSENT_BYTES_MAX: usize = 1024 * 1024;

/// The unsent bytes that a connection may hold without a permit.
const UNSENT_BYTES_FREE: usize = 16 * 1024;

/// Responses up to this total may be held back to share a write. It covers acknowledgements but not
/// fetched records.
const COALESCED_BYTES_MAX: usize = 4 * 1024;

/// The granularity of the permit for unsent bytes.
const UNSENT_BYTES_STEP: usize = 64 * 1024;

/// The bytes read before the task yields. Yielding wakes another thread, which steals the task. At
/// 128 KiB that costs 15 to 19% of the CPU time of 64 KiB Produce requests without improving the
/// latency of other connections.
const YIELD_AFTER_BYTES: usize = 512 * 1024;

/// A connection that waits longer than this for memory is closed, because its partial frames may
/// hold memory that others need. This is shorter than the 30 seconds for which a large response
/// waits.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(15);

/// While others wait for memory, a partial frame must receive this many bytes per progress check
/// (five seconds).
const READ_PROGRESS_BYTES_MIN: usize = 64 * 1024;

/// The same minimum for sending a response that holds memory.
const WRITE_PROGRESS_BYTES_MIN: usize = 64 * 1024;

/// How long a delayed fetch may keep waiting after the client has stopped sending. A client that
/// has disconnected is indistinguishable from one that has half-closed.
const HALF_CLOSED_POLL_MAX: Duration = Duration::from_secs(2);

/// A client that disconnects while its request has waited this long for a coordinator may have
/// timed out.
const CLIENT_TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// After a restart of the broker, librdkafka 2.10 and later can wait between AddOffsetsToTxn and
/// TxnOffsetCommit until one of its connections closes (librdkafka#5511). That helps only once it
/// has forgotten the former coordinator, which takes this long.
const ANNOUNCED_OFFSETS_IDLE_MAX: Duration = Duration::from_secs(15);

/// Polling a connection completes only with the reason for closing it.
type PollClose = Poll<Result<Infallible, CloseReason>>;

pub struct Connection {
    stream: Transport,
    frames: FrameReader,
    dispatch: Dispatch,
    responses: ResponseQueue,
    outbox: Outbox,
    idle: IdleTimer,
    shutdown: Arc<ShutdownSignal>,
    broker: Arc<Broker>,
    /// The memory pool for request frames.
    budget: Arc<ByteBudget>,
    /// The permit for unsent responses.
    unsent: Option<BytePermit>,
    /// A pending wait for memory for the read buffer.
    pending_permit: Option<Pin<Box<dyn Future<Output = Option<BytePermit>> + Send>>>,
    /// If set, nothing more is read or started, and the connection closes once the outbox is empty.
    closing: Option<CloseReason>,
    /// The bytes read since the last progress check.
    read_bytes: usize,
    /// At the last check, the connection was reading a partial frame.
    held_partial_frame: bool,
    /// The bytes written since the last progress check.
    written_bytes: usize,
    /// At the last check, a response held memory.
    held_response: bool,
    /// The deadline for delayed fetches, set when the client stops sending.
    half_closed: Option<Pin<Box<Sleep>>>,
    /// The rest of the client's throttle time.
    pause: Option<BoxFuture<()>>,
    /// Completes when the client's user or delegation token is deleted.
    revocation: Option<BoxFuture<()>>,
    is_revoked: bool,
}

impl Connection {
    pub fn new(
        stream: Transport,
        dispatch: Dispatch,
        broker: Arc<Broker>,
        shutdown: Arc<ShutdownSignal>,
    ) -> Self {
        let settings = &broker.settings;
        let max_idle =
            u64::try_from(settings.connections_max_idle_ms).ok().map(Duration::from_millis);
        Self {
            stream,
            frames: FrameReader::new(FrameLimits {
                frame_bytes: settings.socket_request_max_bytes,
                budget_bytes: broker.budget.limit_bytes(),
            }),
            responses: ResponseQueue::new(
                RequestMetrics::new(Arc::clone(&broker.metrics), Arc::clone(&broker.env.clock))
                    .of_connection(dispatch.connection()),
                broker.budget.pool(Pool::DecodedRequests),
            ),
            outbox: Outbox::new(Arc::clone(&broker.response_memory)),
            idle: IdleTimer::new(&*broker.env.clock, max_idle),
            shutdown,
            broker: Arc::clone(&broker),
            budget: broker.budget.pool(Pool::Requests),
            unsent: None,
            pending_permit: None,
            closing: None,
            read_bytes: 0,
            held_partial_frame: false,
            written_bytes: 0,
            held_response: false,
            half_closed: None,
            pause: None,
            revocation: None,
            is_revoked: false,
            dispatch,
        }
    }

    pub async fn run(mut self) -> CloseReason {
        poll_fn(|cx| {
            // A panic closes only this connection, and any inconsistent state is dropped with it.
            let polled = catch_unwind(AssertUnwindSafe(|| self.poll(cx)));
            let polled = polled
                .unwrap_or_else(|panic| Poll::Ready(Err(CloseReason::of_panic(panic.as_ref()))));
            polled.map(|Err(reason)| reason)
        })
        .await
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> PollClose {
        let mut read = 0;
        let mut has_more = false;
        loop {
            // Checked after every read, so that requests arriving after shutdown are not started.
            if self.shutdown.mode(cx) != ShutdownMode::Running {
                return self.poll_shutdown(cx);
            }
            let all_started = self.closing.is_some() || self.poll_requests(cx);
            let should_yield = read >= YIELD_AFTER_BYTES;
            let coalesce = has_more
                && !should_yield
                && all_started
                && self.closing.is_none()
                && self.outbox.len() <= COALESCED_BYTES_MAX;
            let flushed = if coalesce { Poll::Ready(()) } else { self.poll_flush(cx)? };
            if self.closing.is_some() {
                self.responses.cancel_effect();
                return self.poll_closing(flushed, cx);
            }
            if !all_started {
                if flushed.is_ready() && self.responses.has_capacity() && self.pause.is_none() {
                    continue;
                }
                return self.poll_idle(cx);
            }
            if should_yield {
                cx.waker().wake_by_ref();
                return self.poll_idle(cx);
            }
            match self.poll_fill(cx)? {
                Poll::Pending | Poll::Ready(0) if coalesce => {
                    // No further request has arrived, so flush the responses that were held back.
                    has_more = false;
                    continue;
                }
                Poll::Ready(0) => {
                    self.responses.end(CloseReason::ClientClosed);
                    if let Some(interceptor) = &self.dispatch.interceptor {
                        interceptor.client_closed();
                    }
                    let deadline = self.broker.env.clock.sleep(HALF_CLOSED_POLL_MAX);
                    self.half_closed = Some(Box::pin(deadline));
                    continue;
                }
                Poll::Ready(bytes) => {
                    read += bytes;
                    self.read_bytes += bytes;
                }
                Poll::Pending => return self.poll_idle(cx),
            }
            has_more = self.frames.was_filled();
            self.idle.touch();
        }
    }

    /// Starts buffered requests and collects ready responses until neither makes progress. Returns
    /// true if no complete request remains.
    fn poll_requests(&mut self, cx: &mut Context<'_>) -> bool {
        loop {
            if self.is_request_abandoned() {
                self.closing = Some(CloseReason::ClientClosed);
                return true;
            }
            // A delayed fetch would return records that were written after the deletion.
            if self.poll_revocation(cx) && self.responses.is_long_poll() {
                self.closing = Some(CloseReason::Revoked);
                return true;
            }
            let all_started = self.start_requests(cx);
            match self.responses.poll(&mut self.outbox, cx) {
                Progress::Some if !all_started => {}
                Progress::Some | Progress::None if self.is_poll_abandoned(cx) => {
                    self.closing = Some(CloseReason::ClientClosed);
                    return true;
                }
                Progress::Some | Progress::None => return all_started,
                Progress::Close(reason) => {
                    self.closing = Some(reason);
                    return true;
                }
            }
        }
    }

    /// True once the client's credential is deleted. No further request is then started, but the
    /// pending ones get their responses, since one of them may be that deletion.
    fn poll_revocation(&mut self, cx: &mut Context<'_>) -> bool {
        if let Some(renewed) = self.dispatch.take_revocation() {
            self.revocation = Some(renewed);
        }
        if self.revocation.take_if(|revocation| revocation.as_mut().poll(cx).is_ready()).is_some() {
            self.is_revoked = true;
            self.responses.end(CloseReason::Revoked);
        }
        self.is_revoked
    }

    /// True if a waiting request must not take effect, because its client may have given up on it.
    /// It would fence a producer that has started since, or leave a group with a dead member.
    fn is_request_abandoned(&self) -> bool {
        let since = self.responses.waits_for_coordinator_since();
        since.or_else(|| self.may_wait_for_shard_since()).is_some_and(|since| {
            self.broker.env.clock.monotonic() >= since + CLIENT_TIMEOUT_MIN
                && self.stream.is_closed_by_client()
        })
    }

    /// A shard that is being adopted drops the commands whose connections have been closed.
    fn may_wait_for_shard_since(&self) -> Option<Duration> {
        let since = self.responses.awaits_coordinator_since()?;
        self.dispatch.leaders_can_move().then_some(since)
    }

    /// True if a request still waits for data or a shard well after its client stopped sending.
    /// A command of the mirror ends at once, because its operator has interrupted it.
    fn is_poll_abandoned(&mut self, cx: &mut Context<'_>) -> bool {
        if self.half_closed.is_some() && self.responses.is_mirror_command() {
            return true;
        }
        let is_waiting = self.half_closed.is_some()
            && (self.responses.is_long_poll() || self.may_wait_for_shard_since().is_some());
        is_waiting
            && self
                .half_closed
                .as_mut()
                .is_some_and(|deadline| deadline.as_mut().poll(cx).is_ready())
    }

    /// Calls the handlers of the complete buffered requests. Returns true if none remains.
    fn start_requests(&mut self, cx: &mut Context<'_>) -> bool {
        loop {
            let is_slow = self.outbox.len() > UNSENT_BYTES_MAX || !self.reserve_unsent();
            if self.poll_pause(cx).is_pending() || is_slow || !self.responses.has_capacity() {
                return false;
            }
            match self.frames.next_frame() {
                Ok(Some(frame)) => {
                    let bytes = frame.len();
                    let started = self.dispatch.start(frame);
                    self.responses.push(started, bytes, &mut self.outbox);
                }
                Ok(None) => return true,
                Err(error) => self.responses.end(error.into()),
            }
        }
    }

    /// Waits out the client's throttle time, which the client may be ignoring.
    fn poll_pause(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(cx));
            }
            self.pause = self.dispatch.take_pause();
            if self.pause.is_none() {
                return Poll::Ready(());
            }
        }
    }

    /// Acquires a permit for a large backlog of unsent responses. Returns false if the budget is
    /// exhausted, in which case no request is started until the client reads some.
    fn reserve_unsent(&mut self) -> bool {
        let unsent = self.outbox.unaccounted_len();
        if unsent <= UNSENT_BYTES_FREE {
            // The hot path: responses are sent as soon as they are ready.
            self.unsent = None;
            return true;
        }
        if self.unsent.as_ref().is_some_and(|permit| permit.bytes() >= unsent) {
            return true;
        }
        self.unsent = None;
        self.unsent = self.budget.try_take(unsent.next_multiple_of(UNSENT_BYTES_STEP));
        self.unsent.is_some()
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let before = self.outbox.len();
        let flushed = self.outbox.poll_flush(&mut self.stream, cx);
        if self.outbox.len() < before {
            self.written_bytes += before - self.outbox.len();
            self.idle.touch();
        }
        flushed
    }

    /// Closes once the last responses are sent. A client that does not read them hits the idle
    /// timeout.
    fn poll_closing(&mut self, flushed: Poll<()>, cx: &mut Context<'_>) -> PollClose {
        let is_done = flushed.is_ready() && self.stream.poll_close(cx).is_ready();
        if is_done && let Some(reason) = self.closing.take() {
            return Poll::Ready(Err(reason));
        }
        self.poll_idle(cx)
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<Result<usize, CloseReason>> {
        if self.budget.is_exhausted() && self.pending_permit.is_none() {
            self.frames.shrink(&self.budget);
        }
        self.frames.reclaim_retired();
        if self.frames.is_released() {
            // A silent connection holds no buffer.
            ready!(self.stream.poll_read_ready(cx))?;
        }
        while let Some(size) = self.frames.prepare_read() {
            let permit = ready!(self.poll_permit(size, cx))?;
            self.frames.grow(permit);
        }
        self.frames.poll_read(&mut self.stream, cx).map_err(CloseReason::from)
    }

    /// Acquires memory for the read buffer, waiting if necessary.
    fn poll_permit(
        &mut self,
        size: usize,
        cx: &mut Context<'_>,
    ) -> Poll<Result<BytePermit, CloseReason>> {
        let Some(waiting) = &mut self.pending_permit else {
            if let Some(permit) = self.budget.try_take(size) {
                return Poll::Ready(Ok(permit));
            }
            let budget = Arc::clone(&self.budget);
            let clock = Arc::clone(&self.broker.env.clock);
            let take = async move {
                clock.timeout(MEMORY_TIMEOUT, budget.take(size)).await.ok().flatten()
            };
            self.pending_permit = Some(Box::pin(take));
            let queued = self.poll_permit(size, cx);
            self.broker.evict_caches_if_short();
            return queued;
        };
        let permit = ready!(waiting.as_mut().poll(cx));
        self.pending_permit = None;
        Poll::Ready(permit.ok_or(CloseReason::Memory))
    }

    fn poll_idle(&mut self, cx: &mut Context<'_>) -> PollClose {
        loop {
            let action = ready!(self.idle.poll(self.waiting_for(), cx));
            if self.pause.is_some() {
                // A long pause must not keep the buffer of a large request from other clients.
                self.frames.shrink(&self.budget);
            }
            match action {
                IdleAction::CheckProgress if self.is_slow_sender() => {
                    return Poll::Ready(Err(CloseReason::SlowSender));
                }
                IdleAction::CheckProgress if self.is_slow_reader() => {
                    return Poll::Ready(Err(CloseReason::SlowReader));
                }
                IdleAction::CheckProgress => self.frames.reclaim_retired(),
                IdleAction::Close => return Poll::Ready(Err(CloseReason::Idle)),
                IdleAction::Release => {
                    self.frames.release();
                    self.outbox.release();
                    if self.dispatch.has_announced_offsets() {
                        self.idle.close_within(ANNOUNCED_OFFSETS_IDLE_MAX);
                    }
                }
            }
        }
    }

    fn waiting_for(&self) -> WaitingFor {
        if self.closing.is_none() && !self.responses.is_empty() {
            WaitingFor::Responses
        } else if self.frames.holds_partial_frame() || self.holds_response() {
            WaitingFor::Transfer
        } else {
            WaitingFor::NextRequest
        }
    }

    /// True if a barely progressing frame holds memory that others are waiting for.
    fn is_slow_sender(&mut self) -> bool {
        // The client is not at fault if the connection has stopped reading.
        let reads = self.pending_permit.is_none()
            && self.responses.has_capacity()
            && self.outbox.len() <= UNSENT_BYTES_MAX;
        let holds = reads && self.frames.holds_partial_frame();
        let held = std::mem::replace(&mut self.held_partial_frame, holds);
        let read = std::mem::take(&mut self.read_bytes);
        held && holds && read < READ_PROGRESS_BYTES_MIN && self.budget.has_waiters()
    }

    /// True if a barely read response holds memory that others are waiting for.
    fn is_slow_reader(&mut self) -> bool {
        let holds = self.holds_response();
        let held = std::mem::replace(&mut self.held_response, holds);
        let written = std::mem::take(&mut self.written_bytes);
        held && holds && written < WRITE_PROGRESS_BYTES_MIN && self.budget.has_waiters()
    }

    fn holds_response(&self) -> bool {
        self.outbox.unaccounted_len() + self.stream.unsent_len() > UNSENT_BYTES_FREE
            || self.outbox.holds_permit()
    }

    /// Handles shutdown: sends the pending responses and starts no new request. Delayed fetches are
    /// dropped.
    fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> PollClose {
        if self.shutdown.mode(cx) == ShutdownMode::Abort {
            return Poll::Ready(Err(CloseReason::Shutdown));
        }
        let progress = self.responses.poll(&mut self.outbox, cx);
        let flushed = self.outbox.poll_flush(&mut self.stream, cx)?;
        let has_pending = !self.responses.is_empty() && !self.responses.is_long_poll();
        if flushed.is_pending() || (has_pending && !matches!(progress, Progress::Close(..))) {
            return Poll::Pending;
        }
        Poll::Ready(Err(CloseReason::Shutdown))
    }
}
