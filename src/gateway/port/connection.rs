//! Serves one connection: that of a client, or a stream on which another broker forwards requests.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::{self, Poll};
use std::time::Duration;

use axum::http::{Uri, header};
use highwater_broker::ConnectionVerdict;
use highwater_broker::activity::{Protocol, TrackedConnection};
use highwater_broker::peers::PeerStream;
use highwater_broker::session::{Caller, Session};
use highwater_gateway_service::http::{Connection, Context};
use highwater_monitoring::connections::{Connections, Peer};
use highwater_observe::debug;
use highwater_security::Principal;
use highwater_types::BrokerId;
use hyper::body::Incoming;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::security;
use crate::forwarding::preface::{self, Origin, Verdict};
use crate::forwarding::{Forwarded, Link};
use crate::router::Services;
use crate::tasks::Tasks;
use crate::{HEADER_BYTES_MAX, IDLE_PERIOD};

/// The limits of one HTTP/2 connection: its requests at a time, and the bytes that it may send
/// before a handler reads them.
const STREAMS_MAX: u32 = 64;
const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 512 * 1024;

/// The time allowed for sending the remaining responses of a closing connection.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// When TCP starts to probe a silent client, whose streams would otherwise stay open.
const KEEPALIVE_TIME: Duration = Duration::from_secs(60);

const PREFACE_TIMEOUT: Duration = Duration::from_secs(5);

/// What every connection needs.
pub(super) struct Server {
    pub(super) services: Arc<Services>,
    pub(super) context: Arc<Context>,
    /// An index into the `listeners` setting.
    security_listener: usize,
    /// The name and the protocol of that listener.
    pub(super) security: String,
    /// See [`Link`].
    is_approved: Arc<AtomicBool>,
}

/// The other end of a connection.
enum Remote {
    Client,
    Broker,
}

impl Server {
    pub(super) fn new(context: Arc<Context>, security_listener: usize) -> Self {
        let listener = &context.settings.listeners[security_listener];
        let security =
            format!("{}:{}", listener.name, context.settings.security_protocol(listener));
        Self {
            services: Services::start(&context),
            context,
            security_listener,
            security,
            is_approved: Arc::default(),
        }
    }

    pub(super) async fn serve(self: Arc<Self>, socket: TcpStream, peer: Peer, tasks: Tasks) {
        Self::close(&peer, self.establish(socket, &peer, tasks).await);
    }

    pub(super) fn close(peer: &Peer, served: io::Result<()>) {
        if let Err(error) = served {
            debug!(%error, client = %peer.address, "gateway connection closed");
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
        let caller = Caller::of_gateway(peer.address, self.security_listener);
        let session = sessions.open(caller);
        let tls = session.tls_listeners().iter().find(|tls| tls.name == listener.name);
        let hosts = settings.listeners.iter().map(|listener| listener.advertised_host.clone());
        let origin = Origin {
            client: peer.address,
            local_address: socket.local_addr()?.ip().to_canonical(),
            principal: Principal::ANONYMOUS,
            has_tls: tls.is_some(),
            security: self.security.clone(),
            hosts: hosts.collect(),
        };
        let Some(tls) = tls else {
            return self.exchange(Box::new(socket), origin, peer, tasks, Remote::Client).await;
        };
        let (stream, principal, _memory) = tokio::select! {
            accepted = security::handshake(&self.context, &session, tls, socket) => accepted?,
            () = stopping.requested() => return Ok(()),
        };
        self.exchange(Box::new(stream), Origin { principal, ..origin }, peer, tasks, Remote::Client)
            .await
    }

    /// A single node needs none.
    fn link(&self, origin: Origin, tasks: &Tasks, session: &Session) -> Option<Arc<Link>> {
        session.leaders_can_move().then(|| {
            let sessions = self.context.sessions.clone();
            let is_approved = Arc::clone(&self.is_approved);
            Arc::new(Link::new(sessions, session.clone(), origin, tasks.clone(), is_approved))
        })
    }

    fn connection(&self, peer: &Peer, origin: Origin) -> Connection {
        let Origin { client, local_address, principal, has_tls, hosts, .. } = origin;
        let caller = Caller { principal, ..Caller::of_gateway(client, self.security_listener) };
        let session = self.context.sessions.open(caller);
        Connection { peer: peer.clone(), local_address, has_tls, hosts: hosts.into(), session }
    }

    /// Serves the requests of one connection.
    async fn exchange(
        &self,
        stream: Box<dyn Stream>,
        origin: Origin,
        peer: &Peer,
        tasks: Tasks,
        remote: Remote,
    ) -> io::Result<()> {
        let is_forwarded = matches!(remote, Remote::Broker);
        let routes = TowerToHyperService::new(self.services.router().await);
        let connection = self.connection(peer, origin.clone());
        // The broker that has accepted a client lists and counts its connection.
        let stream = if is_forwarded { stream } else { counted(stream, &connection.session) };
        let link = self.link(origin, &tasks, &connection.session);
        let service = service_fn(move |mut request: hyper::Request<Incoming>| {
            connection.peer.touch();
            if let Some(counters) = connection.session.connection() {
                counters.count_request();
                let agent = request.headers().get(header::USER_AGENT);
                counters.set_software(agent.and_then(|text| text.to_str().ok()).unwrap_or(""));
            }
            request.extensions_mut().insert(connection.peer.clone());
            request.extensions_mut().insert(connection.clone());
            if let Some(link) = &link {
                request.extensions_mut().insert(Arc::clone(link));
            }
            if is_forwarded {
                request.extensions_mut().insert(Forwarded);
            }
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
            // A request that has arrived before a stop is read first, and so gets its response.
            biased;
            ended = serving.as_mut() => return ended.map_err(io::Error::other),
            () = self.context.stopping.requested() => {}
            () = peer.idle_for(IDLE_PERIOD) => {}
        }
        serving.as_mut().graceful_shutdown();
        let drained = self.context.sessions.clock().timeout(DRAIN_TIMEOUT, serving).await;
        drained.unwrap_or(Ok(())).map_err(io::Error::other)
    }

    /// Serves a stream that the broker `sender` has opened to this one.
    pub(super) async fn receive(
        self: Arc<Self>,
        sender: BrokerId,
        mut stream: PeerStream,
        connections: Arc<Connections>,
        tasks: Tasks,
    ) {
        let clock = self.context.sessions.clock();
        let negotiated = clock.timeout(PREFACE_TIMEOUT, self.negotiate(&mut stream)).await;
        let origin = match negotiated.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(Some(origin)) => origin,
            Ok(None) => return,
            Err(error) => return debug!(%error, %sender, "forwarded connection closed"),
        };
        let peer = connections.admit(origin.client);
        let tasks = Tasks { close: peer.close.clone(), ..tasks };
        tasks.clone().spawn(async move {
            let served =
                self.exchange(Box::new(stream), origin, &peer, tasks, Remote::Broker).await;
            Self::close(&peer, served);
        });
    }

    /// Returns `None` if there is no connection to serve.
    async fn negotiate(&self, stream: &mut PeerStream) -> io::Result<Option<Origin>> {
        let origin = preface::receive(stream).await?;
        // Otherwise a client could choose the weaker of two ways to authenticate.
        if origin.security != self.security {
            return preface::respond(stream, Verdict::OtherSecurity).await.map(|()| None);
        }
        preface::respond(stream, Verdict::Accepted).await.map(|()| Some(origin))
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
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Counts the bytes of a client's connection, for the list of connections and the history.
///
/// The connection is listed for as long as the returned stream exists.
fn counted(stream: Box<dyn Stream>, session: &Session) -> Box<dyn Stream> {
    match session.track_connection(Protocol::Http) {
        Some(connection) => Box::new(Counted { stream, connection }),
        None => stream,
    }
}

struct Counted {
    stream: Box<dyn Stream>,
    connection: TrackedConnection,
}

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        self.connection.count_received(buffer.filled().len() - before);
        read
    }
}

impl AsyncWrite for Counted {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        if let Poll::Ready(Ok(bytes)) = written {
            self.connection.count_sent(bytes);
        }
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
