//! The HTTP server. Whatever a client does, it can hold only one of a few connections and a few
//! kilobytes, for a bounded time.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use highwater_broker::session::SessionFactory;
use highwater_config::BrokerSettings;
use highwater_env::{Clock, ListeningSocket, Shutdown, spawn};
use highwater_observe::{debug, warn};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinHandle;

use super::connections::{Connections, Peer};
use super::control::{self, ControlClient};
use super::routes;

/// The name under which users select the events of this module.
const LOG_TARGET: &str = "highwater::gateway::server";

const BACKLOG: u32 = 128;

#[derive(Clone, Copy, Debug)]
struct Limits {
    /// The maximum number of connections. A further one closes the connection that has been idle
    /// longest.
    connections: usize,
    /// The time allowed for a request's headers to arrive, including the next request on a
    /// keep-alive connection.
    header_timeout: Duration,
    /// The maximum lifetime of a connection, so that a client that never reads releases its slot.
    max_lifetime: Duration,
    /// The time allowed for sending a response in progress, after that lifetime or at shutdown.
    drain_timeout: Duration,
    /// Whether requests get a [`ControlClient`], which takes a second descriptor per connection.
    watches_clients: bool,
}

const LIMITS: Limits = Limits {
    connections: 32,
    header_timeout: Duration::from_secs(30),
    max_lifetime: Duration::from_secs(300),
    drain_timeout: Duration::from_secs(10),
    watches_clients: false,
};

/// Each wait of a test keeps its connection for as long as the test has asked.
const CONTROL_LIMITS: Limits =
    Limits { connections: 512, max_lifetime: Duration::MAX, watches_clients: true, ..LIMITS };

/// The maximum size of a request's headers. This is the lowest limit that hyper accepts.
const HEADER_BYTES_MAX: usize = 8 * 1024;

/// The backoff after `accept` fails, typically for lack of file descriptors or memory.
const ACCEPT_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Gateway {
    address: SocketAddr,
    stop: Shutdown,
    acceptor: JoinHandle<()>,
}

/// An HTTP port that is bound but not yet accepting. Connections wait in the backlog.
#[derive(Debug)]
pub struct BoundGateway {
    pub address: SocketAddr,
    pub listener: ListeningSocket,
}

impl BoundGateway {
    /// Binds `address`: `host:port`, or `:port` or `0.0.0.0:port` for all IPv4 and IPv6 addresses.
    pub async fn bind(address: &str) -> io::Result<Self> {
        let wildcard_port = address.strip_prefix("0.0.0.0").unwrap_or(address).strip_prefix(':');
        let Some(port) = wildcard_port.and_then(|port| port.parse().ok()) else {
            let listener = TcpListener::bind(address).await?;
            return Ok(Self { address: listener.local_addr()?, listener: listener.into() });
        };
        let listener = match listen_dual_stack(port) {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await?
            }
            listener => listener?,
        };
        let address = (Ipv4Addr::UNSPECIFIED, listener.local_addr()?.port()).into();
        Ok(Self { address, listener: listener.into() })
    }

    /// Starts accepting connections. Each request gets a session from `sessions`.
    pub fn serve(self, sessions: SessionFactory) -> Gateway {
        let clock = Arc::clone(sessions.clock());
        self.serve_routes(routes::router(sessions), LIMITS, clock)
    }

    /// Starts answering the probes of a broker that is joining its cluster.
    pub fn serve_startup(self, settings: &BrokerSettings, clock: Arc<dyn Clock>) -> StartupProbes {
        StartupProbes(Some(self.serve_routes(routes::startup_router(settings), LIMITS, clock)))
    }

    /// Starts accepting connections to the controls of `highwater dev`.
    pub fn serve_controls(self, controls: control::Controls, clock: Arc<dyn Clock>) -> Gateway {
        let router = control::router(controls, self.address.ip());
        self.serve_routes(router, CONTROL_LIMITS, clock)
    }

    fn serve_routes(self, router: Router, limits: Limits, clock: Arc<dyn Clock>) -> Gateway {
        let stop = Shutdown::default();
        let shared = Shared { router, limits, clock, stop: stop.clone() };
        let acceptor = spawn(accept_all(self.listener, shared));
        Gateway { address: self.address, stop, acceptor }
    }
}

/// Fails on a system without IPv6.
fn listen_dual_stack(port: u16) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    SockRef::from(&socket).set_only_v6(false)?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv6Addr::UNSPECIFIED, port).into())?;
    socket.listen(BACKLOG)
}

impl Gateway {
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting and closes idle connections. Responses in progress are finished by their own
    /// tasks.
    pub async fn stop(self) {
        self.stop.request();
        // A panic in the task has already been logged.
        let _ = self.acceptor.await;
    }
}

/// A server that also stops when it is dropped, because joining a cluster can be cancelled.
#[derive(Debug)]
pub struct StartupProbes(Option<Gateway>);

impl StartupProbes {
    /// Returns once the port is free.
    pub async fn stop(mut self) {
        if let Some(server) = self.0.take() {
            server.stop().await;
        }
    }
}

impl Drop for StartupProbes {
    fn drop(&mut self) {
        self.0.iter().for_each(|server| server.stop.request());
    }
}

/// What every connection of the port needs.
#[derive(Clone)]
struct Shared {
    router: Router,
    limits: Limits,
    clock: Arc<dyn Clock>,
    stop: Shutdown,
}

async fn accept_all(listener: ListeningSocket, shared: Shared) {
    let Shared { limits, clock, stop, .. } = &shared;
    let connections = Connections::new(limits.connections, Arc::clone(clock));
    loop {
        let (stream, address) = tokio::select! {
            () = stop.requested() => return,
            accepted = accept(&listener, &**clock) => accepted,
        };
        let peer = connections.admit(address);
        let serving = serve(stream, shared.clone(), peer.clone());
        // The task is detached. It ends when the client disconnects, on a timeout, at shutdown or
        // on eviction.
        drop(spawn(async move {
            tokio::select! {
                () = serving => {}
                () = peer.close.requested() => {}
            }
            peer.deregister();
        }));
        // Let the new task read a request that has already arrived, before later connections can
        // evict it.
        tokio::task::yield_now().await;
    }
}

/// Waits for the next connection. Cancel safe.
pub async fn accept(listener: &TcpListener, clock: &dyn Clock) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => {
                warn!(target: LOG_TARGET, %error, "failed to accept an HTTP connection; retrying");
                clock.sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

async fn serve(stream: TcpStream, shared: Shared, peer: Peer) {
    let Shared { router, limits, clock, stop } = shared;
    let routes = TowerToHyperService::new(router);
    let watched = limits.watches_clients.then(|| SockRef::from(&stream).try_clone().ok());
    let watched = watched.flatten().map(|socket| Arc::new(socket.into()));
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        peer.touch();
        request.extensions_mut().insert(peer.clone());
        if limits.watches_clients {
            request.extensions_mut().insert(ControlClient::of(watched.as_ref()));
        }
        routes.call(request)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).half_close(true);
    http.header_read_timeout(limits.header_timeout).max_buf_size(HEADER_BYTES_MAX);
    let connection = http.serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => Some(ended),
        () = stop.requested() => None,
        () = clock.sleep(limits.max_lifetime) => None,
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            connection.as_mut().graceful_shutdown();
            // Data that the client has not read by the deadline is discarded.
            clock.timeout(limits.drain_timeout, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        debug!(target: LOG_TARGET, %error, "HTTP connection closed");
    }
}

#[cfg(test)]
mod tests;
