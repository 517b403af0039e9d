//! Accepts connections on all listeners and tracks the open ones.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dashmap::DashMap;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::close_reason::End;
use super::connection::Connection;
use super::control::{Control, Wish};
use super::creation_rate::CreationRate;
use super::frame::FrameError;
use super::limits::{Admission, Limits};
use super::listener::Bound;
use super::metrics;
use super::rate_limited_log::{Cause, Complaints};
use crate::broker::Broker;
use crate::env::{Shutdown, descriptor_limit, spawn};
use crate::kafka::api_table::Route;
use crate::kafka::handler::Peer;

/// The backoff after `accept` ran out of file descriptors or memory. A closing connection ends it
/// early.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

/// How long to wait for aborted connections, each of which needs only one poll.
const ABORT_WAIT: Duration = Duration::from_secs(1);

/// A running socket server.
#[derive(Debug)]
pub struct Server {
    stop: Shutdown,
    acceptors: Vec<JoinHandle<()>>,
    connections: Arc<Connections>,
}

/// The state shared by acceptors and connections.
#[derive(Debug)]
struct Connections {
    broker: Arc<Broker>,
    limits: Arc<Limits>,
    creation_rate: CreationRate,
    complaints: Complaints,
    next_id: AtomicU64,
    open: DashMap<u64, Arc<Control>>,
    /// Notified whenever a connection closes.
    ended: Notify,
}

/// Accepts connections on `bound` and serves them with `broker`.
pub fn serve(bound: Bound, broker: Arc<Broker>) -> Server {
    let connections = Arc::new(Connections {
        limits: Limits::new(Arc::clone(&broker.in_force), descriptor_limit()),
        creation_rate: CreationRate::new(
            Arc::clone(&broker.in_force),
            Arc::clone(&broker.env.clock),
        ),
        complaints: Complaints::new(Arc::clone(&broker.env.clock)),
        next_id: AtomicU64::new(0),
        open: DashMap::new(),
        ended: Notify::new(),
        broker,
    });
    let stop = Shutdown::default();
    let acceptor = |(index, socket)| {
        let (connections, stop) = (Arc::clone(&connections), stop.clone());
        spawn(async move {
            tokio::select! {
                () = stop.requested() => {}
                () = connections.accept_all(index, &socket) => {}
            }
        })
    };
    let acceptors = bound.sockets.into_iter().enumerate().map(acceptor).collect();
    Server { stop, acceptors, connections }
}

impl Server {
    /// Stops accepting, lets connections complete their in-flight requests for at most `timeout`,
    /// then closes them. Delayed fetches are not waited for.
    pub async fn stop(self, within: Duration) {
        self.stop.request();
        for acceptor in self.acceptors {
            // The acceptor exits on the shutdown signal. A panic in it has already been reported.
            let _ = acceptor.await;
        }
        self.connections.ask(Wish::Finish);
        let clock = &self.connections.broker.env.clock;
        if clock.timeout(within, self.connections.all_ended()).await.is_err() {
            tracing::warn!(timeout = ?within, "shutdown timed out; closing connections with in-flight requests");
            self.connections.ask(Wish::Abort);
            // A task that has not exited by then is stuck in a handler, and shutdown continues
            // without it.
            let _ = clock.timeout(ABORT_WAIT, self.connections.all_ended()).await;
        }
    }

    /// Returns the number of open connections.
    pub fn connections(&self) -> usize {
        self.connections.open.len()
    }
}

impl Connections {
    async fn accept_all(self: &Arc<Self>, listener: usize, socket: &TcpListener) {
        loop {
            if let Some(full) = self.limits.full() {
                self.complaints.waiting(Cause::NoRoom, &full);
                self.limits.room().await;
            }
            match socket.accept().await {
                Ok((stream, mut address)) => {
                    // A dual-stack socket reports IPv4 clients as ::ffff:a.b.c.d.
                    address.set_ip(address.ip().to_canonical());
                    self.hold_back(listener).await;
                    match self.limits.admit(address.ip()).await {
                        Some(admission) => {
                            self.start(stream, Peer { address, listener }, admission);
                        }
                        None => self.refuse(address),
                    }
                }
                Err(error) => self.pause_after(error).await,
            }
        }
    }

    /// Delays a connection that exceeds the creation rate, and with it those in the backlog.
    async fn hold_back(&self, listener: usize) {
        let wait = self.creation_rate.arrive(listener);
        if !wait.is_zero() {
            self.broker.metrics.connections_held_back.increment();
            self.broker.env.clock.sleep(wait).await;
        }
    }

    /// Handles an `accept` error. If the client aborted, retries at once. If file descriptors or
    /// memory are exhausted, backs off instead of spinning.
    async fn pause_after(&self, error: io::Error) {
        use io::ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted};
        if matches!(error.kind(), ConnectionAborted | ConnectionReset | Interrupted) {
            return;
        }
        self.complaints.waiting(Cause::NotAccepted, &NotAccepted(error));
        // Retry in either case.
        let _ = self.broker.env.clock.timeout(ACCEPT_PAUSE, self.ended.notified()).await;
    }

    fn refuse(&self, address: SocketAddr) {
        self.broker.metrics.connections_refused.increment();
        let why = "too many connections from this address (max.connections.per.ip)";
        self.complaints.closed(address, Cause::Connections, &why);
    }

    fn start(self: &Arc<Self>, stream: TcpStream, peer: Peer, admission: Admission) {
        if let Err(error) = prepare(&stream) {
            tracing::debug!(peer = %peer.address, %error, "connection closed before its first request");
            return;
        }
        let control = Arc::new(Control::default());
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.open.insert(id, Arc::clone(&control));
        let address = peer.address;
        let connection =
            Connection::new(stream, peer, Arc::clone(&self.broker), control, Route::find);
        let connections = Arc::clone(self);
        self.broker.metrics.connections_accepted.increment();
        self.broker.metrics.connections.increment();
        // The task is not joined: `run` catches panics, and `open` shows when it has exited.
        spawn(async move {
            let end = connection.run().await;
            connections.log(address, &end);
            connections.broker.metrics.connections.decrement();
            metrics::closed(&connections.broker.metrics, &end);
            drop(admission);
            connections.open.remove(&id);
            connections.ended.notify_waiters();
        });
    }

    fn log(&self, peer: SocketAddr, end: &End) {
        let cause = match end {
            End::Io(error) if !is_network_error(error) => Cause::Io,
            End::Peer | End::Io(_) | End::Idle | End::Stopped => {
                return tracing::debug!(%peer, "connection closed: {end}");
            }
            End::Frame(FrameError::Length { .. } | FrameError::Budget { .. }) => Cause::Length,
            End::Frame(FrameError::Tls) => Cause::Tls,
            End::Frame(FrameError::Http) => Cause::Http,
            End::Request(api, _) => Cause::Request(api.map_or(-1, |api| api.key)),
            End::Panic(_) => Cause::Panic,
            End::Memory | End::Slow | End::SlowReader => Cause::Memory,
        };
        self.complaints.closed(peer, cause, end);
    }

    fn ask(&self, wish: Wish) {
        let open: Vec<_> = self.open.iter().map(|entry| Arc::clone(entry.value())).collect();
        open.iter().for_each(|control| control.ask(wish));
    }

    async fn all_ended(&self) {
        loop {
            let ended = self.ended.notified();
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

fn prepare(stream: &TcpStream) -> io::Result<()> {
    // Responses are written whole, so Nagle's algorithm would only delay them.
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_keepalive(true)
}

/// An error from `accept`.
#[derive(Debug, thiserror::Error)]
#[error("failed to accept a connection: {0}; retrying")]
struct NotAccepted(io::Error);
