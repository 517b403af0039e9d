//! The stream on which a broker forwards the requests of one client connection to the controller.
//!
//! It has the client's version of HTTP, and begins with a `preface` that describes the client. So
//! the controller serves it as it would serve that connection.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Response, Version};
use highwater_broker::BoxFuture;
use highwater_broker::peers::PeerStream;
use highwater_broker::session::SessionFactory;
use highwater_env::Backoff;
use highwater_observe::debug;
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::TokioIo;
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};

use super::preface::{self, Origin, Verdict};
use crate::limits::{HEADER_BYTES_MAX, IDLE_PERIOD};
use crate::tasks::Tasks;

/// How long a request waits for a controller. It then gets 503.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(250));

/// The response bytes that a client may leave unread, for one call and for all.
const STREAM_WINDOW_BYTES: u32 = 64 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 1024 * 1024;

const NO_CONTROLLER: &str = "the cluster has no controller that serves the gateway; try again";
const OTHER_SECURITY: &str = "the gateway of this broker has another security listener than that \
    of the controller; all brokers need the same highwater.gateway.security.listener";

pub(crate) struct Link {
    sessions: SessionFactory,
    origin: Origin,
    tasks: Tasks,
    /// Set once a controller has accepted the way in which this broker authenticates clients.
    is_approved: Arc<AtomicBool>,
    sender: Mutex<Option<Sender>>,
}

pub(super) struct Sender {
    protocol: Protocol,
    last_used: Duration,
}

enum Protocol {
    Http1(http1::SendRequest<Body>),
    Http2(http2::SendRequest<Body>),
}

impl Link {
    /// Connects on first use.
    pub(crate) fn new(
        sessions: SessionFactory,
        origin: Origin,
        tasks: Tasks,
        is_approved: Arc<AtomicBool>,
    ) -> Self {
        Self { sessions, origin, tasks, is_approved, sender: Mutex::default() }
    }

    pub(super) fn may_serve(&self, needs_controller: bool) -> bool {
        self.sessions.is_controller()
            || !needs_controller
                && self.is_approved.load(Ordering::Relaxed)
                && self.sessions.has_gateway_on_every_broker()
    }

    /// Returns a sender that is ready for a request, or `None` if this broker has become the
    /// controller. The error is for the client.
    pub(super) async fn open(
        &self,
        version: Version,
    ) -> Result<Option<MappedMutexGuard<'_, Sender>>, &'static str> {
        let clock = self.sessions.clock();
        let opened = async {
            let mut slot = self.sender.lock().await;
            // The controller closes an idle link, which a request must not run into.
            slot.take_if(|sender| clock.monotonic() >= sender.last_used + IDLE_PERIOD / 2);
            let mut backoff = BACKOFF;
            while !self.sessions.is_controller() {
                if let Some(sender) = slot.as_mut()
                    && sender.protocol.is_ready().await
                {
                    sender.last_used = clock.monotonic();
                    return Ok(MutexGuard::try_map(slot, Option::as_mut).ok());
                }
                *slot = match self.connect(version).await {
                    Ok(Some(protocol)) => Some(Sender { protocol, last_used: clock.monotonic() }),
                    Ok(None) => return Err(OTHER_SECURITY),
                    Err(error) => {
                        debug!(%error, "failed to reach the controller's gateway");
                        backoff.wait(&**clock).await;
                        None
                    }
                };
            }
            Ok(None)
        };
        clock.timeout(CONTROLLER_WAIT_MAX, opened).await.unwrap_or(Err(NO_CONTROLLER))
    }

    /// Returns `None` if the controller authenticates clients in another way.
    async fn connect(&self, version: Version) -> io::Result<Option<Protocol>> {
        let opened = self.sessions.open_stream_to_controller().await;
        let mut stream = opened.map_err(io::Error::other)?;
        if preface::send(&mut stream, &self.origin).await? != Verdict::Accepted {
            return Ok(None);
        }
        self.is_approved.store(true, Ordering::Relaxed);
        self.handshake(stream, version).await.map(Some).map_err(io::Error::other)
    }

    async fn handshake(&self, stream: PeerStream, version: Version) -> hyper::Result<Protocol> {
        let stream = TokioIo::new(stream);
        if version < Version::HTTP_2 {
            let mut builder = http1::Builder::new();
            builder.max_buf_size(HEADER_BYTES_MAX as usize);
            let (sender, connection) = builder.handshake(stream).await?;
            self.tasks.spawn(connection);
            return Ok(Protocol::Http1(sender));
        }
        let mut builder = http2::Builder::new(self.tasks.clone());
        builder
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_header_list_size(HEADER_BYTES_MAX);
        let (sender, connection) = builder.handshake(stream).await?;
        self.tasks.spawn(connection);
        Ok(Protocol::Http2(sender))
    }
}

impl Sender {
    pub(super) fn send(
        &mut self,
        request: Request,
    ) -> BoxFuture<hyper::Result<Response<Incoming>>> {
        match &mut self.protocol {
            Protocol::Http1(sender) => Box::pin(sender.send_request(request)),
            Protocol::Http2(sender) => Box::pin(sender.send_request(request)),
        }
    }
}

impl Protocol {
    /// False if the stream has been closed.
    async fn is_ready(&mut self) -> bool {
        match self {
            Self::Http1(sender) => sender.ready().await.is_ok(),
            Self::Http2(sender) => sender.ready().await.is_ok(),
        }
    }
}
