//! Serves one connection.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::Uri;
use hyper::body::Incoming;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::security;
use crate::broker::ConnectionVerdict;
use crate::broker::session::{Caller, ListenerId};
use crate::env::{self, Shutdown};
use crate::gateway::connections::Peer;
use crate::gateway::http::{Connection, Context};

/// The limit on the headers of a request. Tokens can have many kilobytes.
const HEADER_BYTES_MAX: u32 = 64 * 1024;

/// The limits of one HTTP/2 connection: its requests at a time, and the bytes that it may send
/// before a handler reads them.
const STREAMS_MAX: u32 = 64;
const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 512 * 1024;

/// A connection without a request in progress is closed after one to two of these periods. That
/// also limits the time for sending headers, and for reading a complete response.
const IDLE_PERIOD: Duration = Duration::from_secs(30);

/// The time allowed for sending the remaining responses of a closing connection.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// When TCP starts to probe a silent client, whose streams would otherwise stay open.
const KEEPALIVE_TIME: Duration = Duration::from_secs(60);

/// What every connection needs.
pub(super) struct Server {
    pub(super) router: Router,
    pub(super) context: Arc<Context>,
    /// An index into the `listeners` setting.
    pub(super) security_listener: usize,
}

/// Spawns the tasks of one connection: its own, and one for each HTTP/2 request.
#[derive(Clone)]
pub(super) struct Tasks {
    /// Cancels the tasks of this connection.
    pub(super) close: Shutdown,
    /// Cancels those of all connections.
    pub(super) abort: Shutdown,
    /// Nothing is sent; the port waits for every clone to be dropped.
    pub(super) alive: mpsc::Sender<()>,
}

impl Tasks {
    pub(super) fn spawn(&self, task: impl Future + Send + 'static) {
        let Self { close, abort, alive } = self.clone();
        drop(env::spawn(async move {
            let _alive = alive;
            tokio::select! {
                biased;
                () = close.requested() => {}
                () = abort.requested() => {}
                _ = task => {}
            }
        }));
    }
}

impl<F: Future + Send + 'static> hyper::rt::Executor<F> for Tasks {
    fn execute(&self, task: F) {
        self.spawn(task);
    }
}

impl Server {
    pub(super) async fn serve(self: Arc<Self>, socket: TcpStream, peer: Peer, tasks: Tasks) {
        if let Err(error) = self.establish(socket, &peer, tasks).await {
            tracing::debug!(%error, client = %peer.address, "gateway connection closed");
        }
        peer.deregister();
        peer.close.request();
    }

    async fn establish(&self, socket: TcpStream, peer: &Peer, tasks: Tasks) -> io::Result<()> {
        socket.set_nodelay(true)?;
        SockRef::from(&socket).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_TIME))?;
        let Context { sessions, settings, stopping, .. } = &*self.context;
        match sessions.admit_connection(peer.address.ip()) {
            ConnectionVerdict::ServeAfter(delay) if delay.is_zero() => {}
            ConnectionVerdict::ServeAfter(delay) => sessions.clock().sleep(delay).await,
            ConnectionVerdict::CloseAfter(delay) => {
                sessions.clock().sleep(delay).await;
                return Err(io::Error::other("connection_creation_rate is exceeded"));
            }
        }
        let listener = &settings.listeners[self.security_listener];
        let caller = Caller::anonymous(peer.address, ListenerId::Kafka(self.security_listener));
        let session = sessions.open(caller);
        let tls = session.tls_listeners().iter().find(|tls| tls.name == listener.name);
        let connection = Connection {
            peer: peer.clone(),
            local_address: socket.local_addr()?.ip().to_canonical(),
            has_tls: tls.is_some(),
            session: session.clone(),
        };
        let Some(tls) = tls else {
            return self.exchange(Box::new(socket), connection, tasks).await;
        };
        let (stream, principal, _memory) = tokio::select! {
            accepted = security::handshake(&self.context, &session, tls, socket) => accepted?,
            () = stopping.requested() => return Ok(()),
        };
        let connection = Connection { session: session.authenticated_as(principal), ..connection };
        self.exchange(Box::new(stream), connection, tasks).await
    }

    async fn exchange(
        &self,
        stream: Box<dyn Stream>,
        connection: Connection,
        tasks: Tasks,
    ) -> io::Result<()> {
        let (peer, routes) =
            (connection.peer.clone(), TowerToHyperService::new(self.router.clone()));
        let service = service_fn(move |mut request: hyper::Request<Incoming>| {
            connection.peer.touch();
            request.extensions_mut().insert(connection.peer.clone());
            request.extensions_mut().insert(connection.clone());
            remove_final_slash(request.uri_mut());
            routes.call(request)
        });
        let mut http = auto::Builder::new(tasks);
        http.http1().header_read_timeout(None).max_buf_size(HEADER_BYTES_MAX as usize);
        // The broker sends the heartbeats of a gRPC stream's group member, so it must notice a dead
        // client within the session timeout. TCP takes minutes, and overlooks a frozen process.
        let session_ms = self.context.layers().number("group.consumer.session.timeout.ms");
        let ping_period = Duration::from_millis(session_ms.unsigned_abs()) / 2;
        http.http2()
            .timer(TokioTimer::new())
            .keep_alive_interval(ping_period)
            .keep_alive_timeout(ping_period)
            .max_header_list_size(HEADER_BYTES_MAX)
            .max_concurrent_streams(STREAMS_MAX)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let mut serving = std::pin::pin!(http.serve_connection(TokioIo::new(stream), service));
        tokio::select! {
            ended = serving.as_mut() => return ended.map_err(io::Error::other),
            () = self.context.stopping.requested() => {}
            () = peer.idle_for(IDLE_PERIOD) => {}
        }
        serving.as_mut().graceful_shutdown();
        let drained = self.context.sessions.clock().timeout(DRAIN_TIMEOUT, serving).await;
        drained.unwrap_or(Ok(())).map_err(io::Error::other)
    }
}

/// Confluent's servers ignore a final slash, and many examples have one.
fn remove_final_slash(uri: &mut Uri) {
    let Some(path) = uri.path().strip_suffix('/').filter(|path| !path.is_empty()) else { return };
    let target = uri.query().map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"));
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = target.parse().ok();
    if let Ok(shorter) = Uri::from_parts(parts) {
        *uri = shorter;
    }
}

/// A plaintext or TLS stream. As a trait object, it keeps one copy of hyper in the binary.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}
