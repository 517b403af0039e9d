//! Accepts connections on all listeners and tracks the open ones.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dashmap::DashMap;
use highwater_broker::session::{Caller, SessionFactory};
use highwater_broker::{BoxFuture, Broker};
use highwater_env::{ListeningSocket, Shutdown, descriptor_limit, spawn, spawn_blocking};
use highwater_observe::{Warning, debug, warn};
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::arrival_order::ArrivalOrder;
use super::authentication::{Authenticator, Unauthenticated};
use super::close_reason::CloseReason;
use super::connection::Connection;
use super::control::{ShutdownMode, ShutdownSignal};
use super::dispatch::Dispatch;
use super::frame::FrameError;
use super::limits::{ConnectionLimits, ConnectionSlot, CreationRate, HeldConnections};
use super::listener::BoundListeners;
use super::metrics;
use super::rate_limited_log::{Cause, RateLimitedLog};
use super::sasl::LoginError;
use super::transport::Transport;
use crate::api_table::Api;
use crate::handler::Peer;
use crate::intercept::Interception;

/// The backoff after `accept` ran out of file descriptors or memory. A closing connection ends it
/// early.
const ACCEPT_BACKOFF: Duration = Duration::from_secs(1);

/// How long to wait for aborted connections, each of which needs only one poll.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Server {
    stop: Shutdown,
    /// One for each listener, and one that watches the TLS stores.
    tasks: Vec<JoinHandle<()>>,
    connections: Arc<Connections>,
}

/// The state shared by acceptors and connections.
#[derive(Debug)]
struct Connections {
    broker: Arc<Broker>,
    limits: Arc<ConnectionLimits>,
    creation_rate: CreationRate,
    /// `None` if every listener is plaintext.
    authenticator: Option<Arc<Authenticator>>,
    rate_limited_log: RateLimitedLog,
    next_id: AtomicU64,
    open: DashMap<u64, Arc<ShutdownSignal>>,
    /// Notified whenever a connection closes.
    closed: Notify,
    interception: Option<Interception>,
    arrival_order: ArrivalOrder,
}

/// Accepts connections on `bound` and serves them with `broker`.
pub fn serve(bound: BoundListeners, broker: Arc<Broker>) -> Server {
    let connections = Arc::new(Connections {
        limits: ConnectionLimits::new(Arc::clone(&broker.dynamic_config), descriptor_limit()),
        creation_rate: CreationRate::new(
            Arc::clone(&broker.dynamic_config),
            Arc::clone(&broker.env.clock),
        ),
        authenticator: Authenticator::new(
            &broker.settings,
            &broker.tls,
            &broker.budget,
            &broker.response_memory,
            &broker.metrics,
            &broker.env.clock,
        ),
        rate_limited_log: RateLimitedLog::new(Arc::clone(&broker.env.clock)),
        next_id: AtomicU64::new(0),
        open: DashMap::new(),
        closed: Notify::new(),
        interception: bound.interception,
        arrival_order: ArrivalOrder::default(),
        broker,
    });
    let stop = Shutdown::default();
    let acceptor = |(index, socket): (usize, ListeningSocket)| {
        let connections = Arc::clone(&connections);
        let stop = stop.clone();
        spawn(async move {
            tokio::select! {
                () = stop.requested() => {}
                () = connections.accept_all(index, &socket) => {}
            }
        })
    };
    let mut tasks: Vec<_> = bound.sockets.into_iter().enumerate().map(acceptor).collect();
    tasks.extend(watch_tls_stores(&connections.broker, &stop));
    Server { stop, tasks, connections }
}

/// Spawns the task that reloads changed key and trust stores, if there are any.
fn watch_tls_stores(broker: &Arc<Broker>, stop: &Shutdown) -> Option<JoinHandle<()>> {
    let interval = broker.tls.all().first().and_then(|_| broker.settings.tls_reload_interval())?;
    let broker = Arc::clone(broker);
    let stop = stop.clone();
    let watch = async move {
        loop {
            broker.env.clock.sleep(interval).await;
            let broker = Arc::clone(&broker);
            // A panic has already been reported, and the next check may succeed.
            let _ = spawn_blocking(move || broker.reload_tls_stores()).await;
        }
    };
    Some(spawn(async move {
        tokio::select! {
            () = stop.requested() => {}
            () = watch => {}
        }
    }))
}

impl Server {
    /// Stops accepting, lets connections complete their in-flight requests for at most `timeout`,
    /// then closes them. Delayed fetches are not waited for.
    pub async fn stop(self, timeout: Duration) {
        self.stop.request();
        for task in self.tasks {
            // The task exits on the shutdown signal. A panic in it has already been reported.
            let _ = task.await;
        }
        self.connections.request_shutdown(ShutdownMode::Drain);
        let clock = &self.connections.broker.env.clock;
        if clock.timeout(timeout, self.connections.all_closed()).await.is_err() {
            warn!(timeout = ?timeout, "shutdown timed out; closing connections with in-flight requests");
            self.connections.request_shutdown(ShutdownMode::Abort);
            // A task that has not exited by then is stuck in a handler, and shutdown continues
            // without it.
            let _ = clock.timeout(ABORT_TIMEOUT, self.connections.all_closed()).await;
        }
    }

    pub fn connections(&self) -> usize {
        self.connections.open.len()
    }
}

impl Connections {
    async fn accept_all(self: &Arc<Self>, listener: usize, socket: &TcpListener) {
        let sessions = SessionFactory::new(Arc::clone(&self.broker));
        let mut held = HeldConnections::new(sessions, Arc::clone(&self.broker.metrics));
        loop {
            if let Some(full) = self.limits.limit_reached() {
                self.rate_limited_log.not_accepting(Cause::ConnectionLimit, &full);
                let subject = format!("listener {}", self.broker.settings.listeners[listener].name);
                let _warning = Warning::new(&self.broker.health, subject, full.to_string());
                self.limits.wait_for_slot().await;
            }
            match held.accept(socket).await {
                Ok((stream, address)) => {
                    self.throttle(listener).await;
                    match self.limits.admit(address.ip()).await {
                        Some(admission) => {
                            let pending = match &self.authenticator {
                                Some(authenticator) => authenticator.admit(listener).await,
                                None => None,
                            };
                            self.start(stream, &Peer { address, listener }, admission, pending);
                        }
                        None => self.reject(address),
                    }
                }
                Err(error) => self.back_off(error).await,
            }
        }
    }

    /// Delays a connection that exceeds the creation rate, and with it those in the backlog.
    async fn throttle(&self, listener: usize) {
        let wait = self.creation_rate.record_connection(listener);
        if !wait.is_zero() {
            self.broker.metrics.connections_held_back.increment();
            self.broker.env.clock.sleep(wait).await;
        }
    }

    /// Handles an `accept` error. If the client aborted, retries at once. If file descriptors or
    /// memory are exhausted, backs off instead of spinning.
    async fn back_off(&self, error: io::Error) {
        use io::ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted};
        if matches!(error.kind(), ConnectionAborted | ConnectionReset | Interrupted) {
            return;
        }
        self.rate_limited_log.not_accepting(Cause::AcceptFailed, &AcceptError(error));
        // Retry in either case.
        let _ = self.broker.env.clock.timeout(ACCEPT_BACKOFF, self.closed.notified()).await;
    }

    fn reject(&self, address: SocketAddr) {
        self.broker.metrics.connections_refused.increment();
        let reason = "too many connections from this address (max.connections.per.ip)";
        self.rate_limited_log.closed(address, Cause::PerIpLimit, &reason);
    }

    /// Starts the task of a connection. `pending` is `None` on a plaintext listener.
    fn start(
        self: &Arc<Self>,
        stream: TcpStream,
        peer: &Peer,
        admission: ConnectionSlot,
        pending: Option<Unauthenticated>,
    ) {
        if let Err(error) = configure_socket(&stream) {
            debug!(peer = %peer.address, %error, "connection closed before its first request");
            return;
        }
        let control = Arc::new(ShutdownSignal::default());
        let broker = Arc::clone(&self.broker);
        let shutdown = Arc::clone(&control);
        let order = self.arrival_order.clone();
        let mut dispatch = Dispatch::new(Arc::clone(&broker), Caller::from(peer), Api::find, order);
        dispatch.interceptor = self.interception.as_ref().map(|source| source.connect(&broker));
        let Some(pending) = pending else {
            let connection = Connection::new(Transport::Plain(stream), dispatch, broker, shutdown);
            return self.track(peer.address, control, admission, Box::pin(connection.run()));
        };
        let serve = async move {
            // Boxed, so that the task does not keep the handshake's memory for its whole life.
            match Box::pin(pending.authenticate(stream, &mut dispatch, &shutdown)).await {
                Ok(stream) => {
                    debug!(caller = ?dispatch.caller().to_string(), "client authenticated");
                    Connection::new(stream, dispatch, broker, shutdown).run().await
                }
                Err(reason) => reason,
            }
        };
        self.track(peer.address, control, admission, Box::pin(serve));
    }

    /// Spawns `connection` and counts it as open until it completes.
    fn track(
        self: &Arc<Self>,
        address: SocketAddr,
        control: Arc<ShutdownSignal>,
        admission: ConnectionSlot,
        connection: BoxFuture<CloseReason>,
    ) {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.open.insert(id, control);
        let connections = Arc::clone(self);
        self.broker.metrics.connections_accepted.increment();
        self.broker.metrics.connections.increment();
        // The task is not joined: `run` catches panics, and `open` shows when it has exited.
        spawn(async move {
            let reason = connection.await;
            connections.log_close(address, &reason);
            connections.broker.metrics.connections.decrement();
            metrics::record_close(&connections.broker.metrics, &reason);
            drop(admission);
            connections.open.remove(&id);
            connections.closed.notify_waiters();
        });
    }

    fn log_close(&self, peer: SocketAddr, reason: &CloseReason) {
        let cause = match reason {
            CloseReason::Io(error) if !is_network_error(error) => Cause::Io,
            CloseReason::ClientClosed
            | CloseReason::Io(_)
            | CloseReason::Idle
            | CloseReason::Revoked
            | CloseReason::Shutdown => {
                return debug!(%peer, "connection closed: {reason}");
            }
            CloseReason::Frame(FrameError::Length { .. } | FrameError::Budget { .. }) => {
                Cause::Length
            }
            CloseReason::Frame(FrameError::Tls) => Cause::Tls,
            CloseReason::Frame(FrameError::Http) => Cause::Http,
            CloseReason::Request(api, _) => Cause::Request(api.map_or(-1, |api| api.key)),
            CloseReason::Tls(error) => Cause::Handshake(error.kind()),
            CloseReason::AuthenticationTimeout | CloseReason::AuthenticationEvicted => {
                Cause::Unauthenticated
            }
            // It is in the audit log.
            CloseReason::Sasl(error) if matches!(**error, LoginError::Rejected) => return,
            CloseReason::Sasl(error) => Cause::Login(std::mem::discriminant(&**error)),
            CloseReason::Panic(_) => Cause::Panic,
            CloseReason::Memory | CloseReason::SlowSender | CloseReason::SlowReader => {
                Cause::Memory
            }
        };
        self.rate_limited_log.closed(peer, cause, reason);
    }

    fn request_shutdown(&self, mode: ShutdownMode) {
        let open: Vec<_> = self.open.iter().map(|entry| Arc::clone(entry.value())).collect();
        open.iter().for_each(|control| control.request_shutdown(mode));
    }

    async fn all_closed(&self) {
        loop {
            let ended = self.closed.notified();
            tokio::pin!(ended);
            ended.as_mut().enable();
            if self.open.is_empty() {
                return;
            }
            ended.await;
        }
    }
}

/// True if the error came from the client or the network, not from a file being sent.
fn is_network_error(error: &io::Error) -> bool {
    use io::ErrorKind::*;
    matches!(
        error.kind(),
        BrokenPipe
            | ConnectionAborted
            | ConnectionReset
            | HostUnreachable
            | NetworkDown
            | NetworkUnreachable
            | NotConnected
            | TimedOut
    )
}

fn configure_socket(stream: &TcpStream) -> io::Result<()> {
    // Responses are written whole, so Nagle's algorithm would only delay them.
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_keepalive(true)
}

#[derive(Debug, thiserror::Error)]
#[error("failed to accept a connection: {0}; retrying")]
struct AcceptError(io::Error);
