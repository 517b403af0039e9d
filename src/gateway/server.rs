//! Accepts connections and serves them with the routes. Whatever a peer does, it holds one of a few connections, a few
//! kilobytes, and both for a bounded time.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinHandle;

use super::connections::{Connections, Peer};
use super::routes;
use crate::broker::session::SessionFactory;
use crate::env::{Clock, Shutdown, spawn};

/// Connections that may wait to be accepted.
const BACKLOG: u32 = 128;

/// What peers may take.
#[derive(Clone, Copy, Debug)]
struct Limits {
    /// Connections served at once; a further one closes the one that has been idle for longest.
    connections: usize,
    /// A request's head must be there within this time, also the next one of a connection that is kept.
    head_within: Duration,
    /// A connection is not kept for longer: one that never reads its answers gives its place back.
    kept_for: Duration,
    /// After that, or at a stop, what is being answered must be taken within this time.
    finish_within: Duration,
}

const LIMITS: Limits = Limits {
    connections: 32,
    head_within: Duration::from_secs(30),
    kept_for: Duration::from_secs(300),
    finish_within: Duration::from_secs(10),
};

/// Bytes of a request's head; the smallest that the HTTP library takes.
const HEAD_BYTES_MAX: usize = 8 * 1024;

/// After `accept` found no descriptor or memory.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

/// A running HTTP port.
#[derive(Debug)]
pub struct Gateway {
    address: SocketAddr,
    stop: Shutdown,
    acceptor: JoinHandle<()>,
}

/// An HTTP port that is bound and not yet served: connections wait in the backlog.
#[derive(Debug)]
pub struct BoundGateway {
    address: SocketAddr,
    listener: TcpListener,
}

impl BoundGateway {
    /// Binds `address`: `host:port`, or `:port` or `0.0.0.0:port` for all IPv4 and IPv6 addresses.
    pub async fn bind(address: &str) -> io::Result<Self> {
        let wildcard_port = address.strip_prefix("0.0.0.0").unwrap_or(address).strip_prefix(':');
        let Some(port) = wildcard_port.and_then(|port| port.parse().ok()) else {
            let listener = TcpListener::bind(address).await?;
            return Ok(Self { address: listener.local_addr()?, listener });
        };
        let listener = match listen_dual_stack(port) {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await?
            }
            listener => listener?,
        };
        let address = (Ipv4Addr::UNSPECIFIED, listener.local_addr()?.port()).into();
        Ok(Self { address, listener })
    }

    /// Starts accepting connections. Each request gets a session from `sessions`.
    pub(super) fn serve_sessions(self, sessions: SessionFactory) -> Gateway {
        let clock = Arc::clone(sessions.clock());
        self.serve_routes(routes::router(sessions), LIMITS, clock)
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
    /// The address bound.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting and closes idle connections; answers that are being written are finished by their own tasks.
    pub async fn stop(self) {
        self.stop.request();
        // A panic in it has been reported when it happened.
        let _ = self.acceptor.await;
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

async fn accept_all(listener: TcpListener, shared: Shared) {
    let Shared { limits, clock, stop, .. } = &shared;
    let connections = Connections::new(limits.connections, Arc::clone(clock));
    loop {
        let accepted = tokio::select! {
            () = stop.requested() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, address)) => {
                let peer = connections.admit(address);
                let serving = serve(stream, shared.clone(), peer.clone());
                // Not joined: it ends with its peer, with its time-out, with `stop`, or to make room.
                drop(spawn(async move {
                    tokio::select! {
                        () = serving => {}
                        () = peer.close.requested() => {}
                    }
                    peer.leave();
                }));
                // A request that has already arrived is read before later connections push it out.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                tracing::warn!(%error, "an HTTP connection cannot be accepted");
                clock.sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve(stream: TcpStream, shared: Shared, peer: Peer) {
    let Shared { router, limits, clock, stop } = shared;
    let routes = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        peer.touch();
        request.extensions_mut().insert(peer.clone());
        routes.call(request)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).half_close(true);
    http.header_read_timeout(limits.head_within).max_buf_size(HEAD_BYTES_MAX);
    let connection = http.serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => Some(ended),
        () = stop.requested() => None,
        () = clock.sleep(limits.kept_for) => None,
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            connection.as_mut().graceful_shutdown();
            // What is not taken by then is lost to the peer.
            clock.timeout(limits.finish_within, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "HTTP connection closed");
    }
}

#[cfg(test)]
mod tests;
