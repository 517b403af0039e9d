//! The streams on which a broker forwards the requests of one client connection to other brokers.
//!
//! Each has the client's version of HTTP, and begins with a `preface` that describes the client. So
//! the other broker serves it as it would serve that connection.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Response, Version};
use highwater_broker::BoxFuture;
use highwater_broker::peers::PeerStream;
use highwater_broker::session::{Session, SessionFactory};
use highwater_env::Backoff;
use highwater_gateway_service::error::ApiError;
use highwater_observe::debug;
use highwater_types::BrokerId;
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMappedMutexGuard, OwnedMutexGuard};

use super::preface::{self, Origin, Verdict};
use crate::tasks::Tasks;
use crate::{HEADER_BYTES_MAX, IDLE_PERIOD};

/// How long a request waits for its broker. It then gets 503.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(5);
const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(20);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(250));

/// Beyond this, the stream that was used longest ago is closed when its requests have ended.
const STREAMS_MAX: usize = 8;

/// The response bytes that a client may leave unread, for one call and for all.
const STREAM_WINDOW_BYTES: u32 = 64 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 1024 * 1024;

const NO_CONTROLLER: &str = "the cluster has no controller that serves the gateway; try again";
const NO_COORDINATOR: &str = "the group's coordinator is not available, or has no gateway; try \
    again, and check that all brokers have highwater.gateway.listen";

pub(crate) struct Link {
    sessions: SessionFactory,
    /// That of the connection, which has not logged in.
    session: Session,
    origin: Origin,
    tasks: Tasks,
    /// Set once a controller has accepted the way in which this broker authenticates clients.
    is_approved: Arc<AtomicBool>,
    /// The most recently used one is first.
    streams: Mutex<VecDeque<(BrokerId, Slot)>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Destination<'a> {
    Controller,
    /// That of this group.
    Coordinator(&'a str),
}

/// A stream that is ready for one request.
pub(super) struct Sender(OwnedMappedMutexGuard<Option<Stream>, Stream>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Here,
    Other(BrokerId),
    Unknown,
}

type Slot = Arc<AsyncMutex<Option<Stream>>>;

struct Stream {
    protocol: Protocol,
    last_used: Duration,
}

enum Protocol {
    Http1(http1::SendRequest<Body>),
    Http2(http2::SendRequest<Body>),
}

enum ConnectError {
    /// The other broker authenticates clients in another way.
    OtherSecurity,
    Failed(io::Error),
}

impl Link {
    /// Connects on first use.
    pub(crate) fn new(
        sessions: SessionFactory,
        session: Session,
        origin: Origin,
        tasks: Tasks,
        is_approved: Arc<AtomicBool>,
    ) -> Self {
        Self { sessions, session, origin, tasks, is_approved, streams: Mutex::default() }
    }

    pub(super) fn may_serve(&self, needs_controller: bool) -> bool {
        self.sessions.is_controller()
            || !needs_controller && self.is_approved.load(Ordering::Relaxed)
    }

    /// Returns `None` if this broker is the destination.
    pub(super) async fn open(
        &self,
        destination: Destination<'_>,
        version: Version,
    ) -> Result<Option<Sender>, ApiError> {
        let clock = self.sessions.clock();
        let opened = async {
            let mut backoff = BACKOFF;
            loop {
                match self.locate(destination) {
                    Place::Here => return Ok(None),
                    Place::Unknown => {}
                    Place::Other(broker) => match self.reach(destination, broker, version).await {
                        Ok(sender) => return Ok(Some(sender)),
                        Err(ConnectError::OtherSecurity) => return Err(other_security(broker)),
                        Err(ConnectError::Failed(error)) => {
                            debug!(%error, %broker, "failed to reach another broker's gateway");
                        }
                    },
                }
                backoff.wait(&**clock).await;
            }
        };
        let (wait, unavailable) = match destination {
            Destination::Controller => (CONTROLLER_WAIT_MAX, NO_CONTROLLER),
            Destination::Coordinator(_) => (COORDINATOR_WAIT_MAX, NO_COORDINATOR),
        };
        clock.timeout(wait, opened).await.unwrap_or_else(|_| Err(ApiError::new(503, unavailable)))
    }

    fn locate(&self, destination: Destination<'_>) -> Place {
        let own_id = self.session.node_id();
        let broker = match destination {
            Destination::Controller if self.sessions.is_controller() => Some(own_id),
            // This broker may be named before it has adopted the controller's topics.
            Destination::Controller => self.sessions.controller().filter(|id| *id != own_id),
            Destination::Coordinator(group) => self.session.group_coordinator(group),
        };
        match broker {
            Some(broker) if broker == own_id => Place::Here,
            Some(broker) => Place::Other(broker),
            None => Place::Unknown,
        }
    }

    async fn reach(
        &self,
        destination: Destination<'_>,
        broker: BrokerId,
        version: Version,
    ) -> Result<Sender, ConnectError> {
        let clock = self.sessions.clock();
        let mut slot = self.slot(broker).lock_owned().await;
        // The other broker closes an idle stream, which a request must not run into.
        let mut kept =
            slot.take().filter(|kept| clock.monotonic() < kept.last_used + IDLE_PERIOD / 2);
        let is_ready = match &mut kept {
            Some(kept) => kept.protocol.is_ready().await,
            None => false,
        };
        let protocol = match kept {
            Some(kept) if is_ready => kept.protocol,
            _ => self.connect(destination, broker, version).await?,
        };
        let stream = Stream { protocol, last_used: clock.monotonic() };
        Ok(Sender(OwnedMutexGuard::map(slot, |slot| slot.insert(stream))))
    }

    fn slot(&self, broker: BrokerId) -> Slot {
        let mut streams = self.streams.lock();
        let position = streams.iter().position(|(known, _)| *known == broker);
        let known = position.and_then(|position| streams.remove(position));
        let slot = known.map(|(_, slot)| slot).unwrap_or_default();
        streams.push_front((broker, Arc::clone(&slot)));
        streams.truncate(STREAMS_MAX);
        slot
    }

    /// The other broker forwards a request again if the destination has moved. It needs a new
    /// stream for that, and so newer metadata than this broker, which rules out a cycle.
    async fn connect(
        &self,
        destination: Destination<'_>,
        broker: BrokerId,
        version: Version,
    ) -> Result<Protocol, ConnectError> {
        if let Some(confirmed) = self.session.confirm_leadership() {
            confirmed.await.map_err(io::Error::other)?;
        }
        if self.locate(destination) != Place::Other(broker) {
            return Err(io::Error::other("the destination has moved").into());
        }
        let mut stream = self.sessions.open_stream(broker).await.map_err(io::Error::other)?;
        if preface::send(&mut stream, &self.origin).await? != Verdict::Accepted {
            return Err(ConnectError::OtherSecurity);
        }
        if matches!(destination, Destination::Controller) {
            self.is_approved.store(true, Ordering::Relaxed);
        }
        Ok(self.handshake(stream, version).await.map_err(io::Error::other)?)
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
    /// The stream is free for the next request when this returns.
    pub(super) fn send(mut self, request: Request) -> BoxFuture<hyper::Result<Response<Incoming>>> {
        match &mut self.0.protocol {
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

impl From<io::Error> for ConnectError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

fn other_security(broker: BrokerId) -> ApiError {
    let message = format!(
        "the gateway of this broker has another security listener than that of broker {broker}; \
         all brokers need the same highwater.gateway.security.listener"
    );
    ApiError::new(503, message)
}
