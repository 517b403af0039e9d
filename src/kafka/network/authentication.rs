//! The stage of a connection on a secured listener before its client is known.
//!
//! Anyone who can reach the port gets this far, so the stage has a deadline and a limited number of
//! slots. When they are taken, new connections wait in the backlog, and each frees one by closing
//! the oldest connection that has had [`GRACE`] to finish. Silent connections therefore cannot keep
//! others out for a whole deadline, and a burst of real clients is only queued.
//!
//! [`Authenticator::identify`] lists the steps. Each of them is covered by these limits.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker::ResponseMemory;
use highwater_config::{BrokerSettings, SecurityProtocol};
use highwater_env::{ByteBudget, BytePermit, Clock, Pool, Sleep};
use highwater_observe::Metrics;
use highwater_security::tls::TlsListeners;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::close_reason::{CloseReason, TlsError};
use super::control::{ShutdownMode, ShutdownSignal};
use super::dispatch::Dispatch;
use super::frame::{FrameError, length_error};
use super::metrics::RequestMetrics;
use super::outbox::Outbox;
use super::response_queue::{Progress, ResponseQueue};
use super::sasl::{LoginError, Reply};
use super::tls::Handshakes;
use super::transport::Transport;
use crate::Outcome;

/// There is one slot per this many bytes of the memory budget. A connection in this stage holds
/// less than 64 KiB, so all of them together get at most an eighth.
const BUDGET_BYTES_PER_SLOT: usize = 512 * 1024;

/// How long a connection is safe from being closed to free its slot.
const GRACE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Authenticator {
    /// In the order of the `listeners` setting.
    protocols: Vec<SecurityProtocol>,
    tls: Arc<TlsListeners>,
    handshakes: Handshakes,
    login_memory: Arc<ByteBudget>,
    response_memory: Arc<ResponseMemory>,
    metrics: RequestMetrics,
    slots: Arc<Semaphore>,
    /// Wakes the oldest connection that is past its grace period.
    slot_wanted: Notify,
    timeout: Duration,
    clock: Arc<dyn Clock>,
}

/// A connection that has a slot.
#[derive(Debug)]
pub struct Unauthenticated {
    authenticator: Arc<Authenticator>,
    listener: usize,
    _slot: OwnedSemaphorePermit,
}

impl Authenticator {
    /// Returns `None` if every listener is plaintext.
    pub fn new(
        settings: &BrokerSettings,
        tls: &Arc<TlsListeners>,
        budget: &ByteBudget,
        response_memory: &Arc<ResponseMemory>,
        metrics: &Arc<Metrics>,
        clock: &Arc<dyn Clock>,
    ) -> Option<Arc<Self>> {
        let protocols: Vec<_> = settings
            .listeners
            .iter()
            .map(|listener| settings.security_protocol(listener))
            .collect();
        if protocols.iter().all(|protocol| *protocol == SecurityProtocol::Plaintext) {
            return None;
        }
        let threads = settings.request_threads_max();
        Some(Arc::new(Self {
            protocols,
            tls: Arc::clone(tls),
            handshakes: Handshakes::new(budget.pool(Pool::Tls), Arc::clone(clock), threads),
            login_memory: budget.pool(Pool::Logins),
            response_memory: Arc::clone(response_memory),
            metrics: RequestMetrics::new(Arc::clone(metrics), Arc::clone(clock)),
            slots: Arc::new(Semaphore::new((budget.limit_bytes() / BUDGET_BYTES_PER_SLOT).max(1))),
            slot_wanted: Notify::new(),
            timeout: settings.authentication_timeout(),
            clock: Arc::clone(clock),
        }))
    }

    /// Waits for a slot for a new connection. Returns `None` if its listener is plaintext.
    pub async fn admit(self: &Arc<Self>, listener: usize) -> Option<Unauthenticated> {
        if self.protocols[listener] == SecurityProtocol::Plaintext {
            return None;
        }
        if self.slots.available_permits() == 0 {
            self.slot_wanted.notify_one();
        }
        let slot = Arc::clone(&self.slots).acquire_owned().await;
        let slot = slot.expect("the semaphore is never closed");
        Some(Unauthenticated { authenticator: Arc::clone(self), listener, _slot: slot })
    }

    /// Runs the steps of the listener's security protocol, which leave the principal in `dispatch`.
    async fn identify(
        &self,
        socket: TcpStream,
        listener: usize,
        dispatch: &mut Dispatch,
    ) -> Result<Transport, CloseReason> {
        let protocol = self.protocols[listener];
        let mut stream = if protocol.uses_tls() {
            let tls = self.tls.get(listener).ok_or(TlsError::NotLoaded)?;
            let (stream, principal) = self.handshakes.accept(socket, tls).await?;
            if !protocol.uses_sasl() {
                dispatch.authenticate_as(principal);
            }
            Transport::Tls(Box::new(stream))
        } else {
            Transport::Plain(socket)
        };
        if protocol.uses_sasl() {
            let metrics = self.metrics.clone().of_connection(dispatch.connection());
            let memory = &self.login_memory;
            let outbox = Outbox::new(Arc::clone(&self.response_memory));
            Login { stream: &mut stream, dispatch, metrics, outbox, memory }.run().await?;
        }
        Ok(stream)
    }

    /// Completes when the calling connection must give up its slot.
    async fn evicted(&self, grace: Sleep) {
        grace.await;
        self.slot_wanted.notified().await;
        // A notification is stale if another connection has left in the meantime.
        while self.slots.available_permits() > 0 {
            self.slot_wanted.notified().await;
        }
    }
}

impl Unauthenticated {
    pub async fn authenticate(
        self,
        socket: TcpStream,
        dispatch: &mut Dispatch,
        shutdown: &ShutdownSignal,
    ) -> Result<Transport, CloseReason> {
        let authenticator = &self.authenticator;
        let grace = authenticator.clock.sleep(GRACE);
        let stopping = poll_fn(|cx| match shutdown.mode(cx) {
            ShutdownMode::Running => Poll::Pending,
            ShutdownMode::Drain | ShutdownMode::Abort => Poll::Ready(()),
        });
        tokio::select! {
            biased;
            () = stopping => Err(CloseReason::Shutdown),
            () = authenticator.clock.sleep(authenticator.timeout) => {
                Err(CloseReason::AuthenticationTimeout)
            }
            () = authenticator.evicted(grace) => Err(CloseReason::AuthenticationEvicted),
            identified = authenticator.identify(socket, self.listener, dispatch) => identified,
        }
    }
}

/// A frame up to this size is covered by the connection's slot, so clients that fill the pool with
/// large frames do not keep out ordinary ones.
const FREE_BYTES: usize = 16 * 1024;

/// Reads and responds to the requests of a SASL connection until its first login has succeeded. The
/// caller limits its time.
///
/// Frames are read one at a time and to the byte. Whatever a client has sent after its login is
/// therefore still unread when the connection is either handed on or closed.
pub(super) struct Login<'a> {
    pub(super) stream: &'a mut Transport,
    pub(super) dispatch: &'a mut Dispatch,
    pub(super) metrics: RequestMetrics,
    pub(super) outbox: Outbox,
    /// The pool for frames above [`FREE_BYTES`].
    pub(super) memory: &'a Arc<ByteBudget>,
}

impl Login<'_> {
    pub(super) async fn run(mut self) -> Result<(), CloseReason> {
        let mut responses = ResponseQueue::new(self.metrics.clone(), Arc::clone(self.memory));
        loop {
            let gate = self.dispatch.gate().ok_or(LoginError::NotLoaded)?;
            if gate.is_ready() {
                return Ok(());
            }
            if gate.is_rejected() {
                return Err(LoginError::Rejected.into());
            }
            let limit = gate.listener().frame_bytes_max;
            let is_bare = gate.expects_bare_token();
            let (frame, _permit) = self.read_frame(limit).await?;
            if is_bare {
                let reply = without_panic(|| self.dispatch.bare_token(&frame))?;
                self.send_bare(reply.ok_or(LoginError::NotLoaded)?).await?;
            } else {
                let bytes = frame.len();
                let started = without_panic(|| self.dispatch.start(frame))?;
                responses.push(started, bytes, &mut self.outbox);
                self.send(&mut responses).await?;
            }
        }
    }

    /// The buffer grows with the bytes received, not with the announced length.
    async fn read_frame(&mut self, limit: usize) -> Result<(Bytes, BytePermit), CloseReason> {
        let mut prefix = [0; 4];
        self.read_exact(&mut prefix).await?;
        let length = u32::from_be_bytes(prefix) as usize;
        if length > limit {
            return Err(match length_error(prefix, limit) {
                FrameError::Length { .. } => LoginError::TooLarge { length, limit }.into(),
                other_protocol => other_protocol.into(),
            });
        }
        let mut frame = Vec::new();
        let mut permit = self.memory.empty_permit();
        while frame.len() < length {
            let filled = frame.len();
            let size = length.min(FREE_BYTES.max(2 * frame.len()));
            if size > FREE_BYTES && !permit.try_grow(size) {
                return Err(LoginError::Memory.into());
            }
            frame.reserve_exact(size - filled);
            frame.resize(size, 0);
            self.read_exact(&mut frame[filled..]).await?;
        }
        Ok((frame.into(), permit))
    }

    async fn read_exact(&mut self, buffer: &mut [u8]) -> Result<(), CloseReason> {
        match self.stream.read_exact(buffer).await {
            Ok(_) => Ok(()),
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                Err(CloseReason::ClientClosed)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Sends the one response in `responses`, and fails if its request closes the connection.
    async fn send(&mut self, responses: &mut ResponseQueue) -> Result<(), CloseReason> {
        let result = poll_fn(|cx| {
            loop {
                return match responses.poll(&mut self.outbox, cx) {
                    Progress::Close(reason) => Poll::Ready(Err(reason)),
                    _ if responses.is_empty() => Poll::Ready(Ok(())),
                    Progress::Some => continue,
                    Progress::None => Poll::Pending,
                };
            }
        });
        let result = result.await;
        result.and(self.flush().await)
    }

    async fn send_bare(
        &mut self,
        Reply { mut outcome, failure }: Reply,
    ) -> Result<(), CloseReason> {
        if let Outcome::Serial(delay) = outcome {
            outcome = delay.await;
        }
        if let Outcome::Ready(token) = outcome {
            let length = u32::try_from(token.len()).expect("the broker's tokens are short");
            self.outbox.push(&length.to_be_bytes(), token);
            self.flush().await?;
        }
        failure.map_or(Ok(()), |error| Err(error.into()))
    }

    async fn flush(&mut self) -> Result<(), CloseReason> {
        Ok(poll_fn(|cx| self.outbox.poll_flush(self.stream, cx)).await?)
    }
}

/// A panic closes only this connection.
fn without_panic<T>(work: impl FnOnce() -> T) -> Result<T, CloseReason> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| CloseReason::of_panic(panic.as_ref()))
}
