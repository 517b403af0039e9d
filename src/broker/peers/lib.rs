//! Requests and byte streams between the brokers of a cluster
//! (`docs/internals/decisions/27-cluster.md`).
//!
//! A feature declares its messages with `wire_structs!`, lists them in `peer_requests!`, and adds
//! its handler to the [`Routes`] at startup. The transport guarantees:
//!
//! - A request is never repeated. After most errors its outcome is unknown, and it may still start.
//! - The handlers of one sender start in the order of its calls, also across reconnections, though
//!   a request that fails may be left out. Responses arrive in any order.
//! - A handler starts only after a confirmation, so its image has everything that the sender's had.
//!
//! Every broker keeps one link to each member for its own requests, and so notices at once when a
//! process has died. All timeouts are on the network's clock. The tasks end with the incarnation.
//!
//! - `identity` binds the port, and authenticates both ends.
//! - `frame` is the wire format, and the connection that reads and writes it.
//! - `network` follows the members, and has the state of each.
//! - `outbound` opens connections, `inbound` serves them, and `routes` finds the handler.
//! - `router` is the entry point, which also serves a single node.
//! - `stream` is a connection that carries raw bytes.

#![deny(unsafe_code)]

pub mod frame;
mod identity;
mod inbound;
mod network;
mod outbound;
pub mod router;
mod routes;
mod stream;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_env::{self as env, BoxFuture, ByteBudget, Clock, Elapsed};
use highwater_metadata::BrokerRegistration;
use highwater_metadata::etcd::Incarnation;
use highwater_types::{BrokerId, wire};
use parking_lot::Mutex;
use tokio::net::TcpListener;

use self::frame::{Header, Kind};
pub use self::identity::{Detour, PeerListener};
use self::network::Network;
pub use self::routes::{PeerRequest, Routes};
pub use self::stream::PeerStream;

/// The version of all messages. Two brokers use the lower of theirs, so a new field is declared as
/// `field: Type [N..]`, where N is this number after it has been raised.
const VERSION: i16 = 2;

/// This broker's access to the others. Its methods never block, and may be called on any thread.
#[derive(Debug)]
pub struct Peers {
    network: Arc<Network>,
    /// Taken by [`Self::start`].
    socket: Mutex<Option<std::net::TcpListener>>,
}

impl Peers {
    pub fn new(
        listener: PeerListener,
        incarnation: Arc<Incarnation>,
        budget: &ByteBudget,
    ) -> Arc<Self> {
        let network = Arc::new(Network::new(incarnation, listener.tls, listener.detour, budget));
        Arc::new(Self { network, socket: Mutex::new(Some(listener.socket)) })
    }

    /// Connects to the members and serves their requests. Must be called inside the async runtime.
    pub fn start(&self, routes: Arc<Routes>) -> io::Result<()> {
        let socket = self.socket.lock().take().expect("a broker starts once");
        let socket = TcpListener::from_std(socket)?.into();
        self.network.routes.get_or_init(|| routes);
        // Both are detached, because they end with the incarnation.
        drop(env::spawn(inbound::accept(Arc::clone(&self.network), socket)));
        drop(env::spawn(outbound::follow_members(Arc::clone(&self.network))));
        Ok(())
    }

    /// For waits between requests; see [`Incarnation::clock`].
    pub fn clock(&self) -> &Arc<dyn Clock> {
        self.network.incarnation.clock()
    }

    /// False for another run of this broker, which has the same id.
    pub(crate) fn is_own(&self, registration: &BrokerRegistration) -> bool {
        registration.wal() == self.network.incarnation.wal()
    }

    pub fn is_reachable(&self, broker: BrokerId) -> bool {
        self.network.peer(broker).is_ok_and(|peer| !peer.is_link_down.load(Ordering::Relaxed))
    }

    /// Sends a request to a broker, which may be this one. The request is queued before this
    /// returns, and dropping the future does not withdraw it.
    pub fn call<R: PeerRequest>(
        &self,
        broker: BrokerId,
        request: R,
    ) -> BoxFuture<Result<R::Response, PeerError>> {
        let network = Arc::clone(&self.network);
        let timeout = request.timeout();
        let deadline = network.clock().monotonic().saturating_add(timeout);
        let queued = network.peer(broker).and_then(|peer| {
            let version = peer.advertisement.version.min(VERSION);
            let header = Header { key: R::KEY, version, timeout, ..Header::new(Kind::Request, 0) };
            let body = wire::encode(&request, version);
            Ok((peer.queue(network.frame(header, body)?)?, version))
        });
        Box::pin(async move {
            let (call, version) = queued?;
            let remaining = deadline.saturating_sub(network.clock().monotonic());
            let response = network.clock().timeout(remaining, call.response()).await??;
            routes::decode(&response.body, version)
        })
    }

    /// Opens a connection of its own to the broker's [acceptor](Self::accept_streams). Without one,
    /// the error is [`PeerError::Unsupported`].
    pub fn open_stream(&self, broker: BrokerId) -> BoxFuture<Result<PeerStream, PeerError>> {
        let network = Arc::clone(&self.network);
        Box::pin(async move { outbound::open_stream(&network, &network.peer(broker)?).await })
    }

    /// Sets the receiver of the streams that other brokers open. It runs on the async runtime, must
    /// not block, and is dropped when the incarnation ends.
    pub fn accept_streams(&self, acceptor: impl Fn(BrokerId, PeerStream) + Send + Sync + 'static) {
        self.network.set_acceptor(Some(Arc::new(acceptor)));
    }
}

/// A call has no response. Unless a variant says otherwise, the handler may have run, or may still.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The request was not sent. Retriable.
    #[error("there is no connection to the broker")]
    NotLive,
    /// The connection failed, or one of the two brokers has left the cluster. Retriable.
    #[error("the broker is unreachable")]
    Unreachable,
    /// Retriable.
    #[error("the broker did not respond in time")]
    TimedOut,
    /// The handler has not run. Retriable.
    #[error("too many requests between the brokers are in progress")]
    Overloaded,
    /// The handler has not run. A retry succeeds only after an upgrade or a change of settings.
    #[error("the broker does not support the request")]
    Unsupported,
    /// The request or its response exceeds the size of a frame, or the receiver's memory budget.
    #[error("the message is too large to be sent between brokers")]
    TooLarge,
    /// The request or its response could not be decoded, which is a bug.
    #[error("a message between the brokers is malformed")]
    Malformed,
}

impl PeerError {
    /// The index is the code on the wire.
    const ALL: [Self; 7] = [
        Self::NotLive,
        Self::Unreachable,
        Self::TimedOut,
        Self::Overloaded,
        Self::Unsupported,
        Self::TooLarge,
        Self::Malformed,
    ];

    /// False if the request has had no effect, so that any request may be sent again.
    pub fn may_have_run(self) -> bool {
        match self {
            Self::NotLive | Self::Overloaded | Self::Unsupported => false,
            Self::Unreachable | Self::TimedOut | Self::TooLarge | Self::Malformed => true,
        }
    }

    fn code(self) -> i16 {
        self as i16
    }

    /// The code of a later version counts as an unknown outcome.
    fn from_code(code: i16) -> Self {
        let known = usize::try_from(code).ok().and_then(|index| Self::ALL.get(index));
        known.copied().unwrap_or(Self::Unreachable)
    }
}

impl From<Elapsed> for PeerError {
    fn from(_: Elapsed) -> Self {
        Self::TimedOut
    }
}
