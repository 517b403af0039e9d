//! Requests and byte streams between the brokers of a cluster
//! (`docs/internals/decisions/27-cluster.md`).
//!
//! A feature declares its messages with `wire_structs!`, implements `PeerRequest`, and adds its
//! handler to the [`Routes`] at startup. The transport guarantees:
//!
//! - A request is never repeated. After most errors its outcome is unknown, and it may still start.
//! - The handlers of one sender start in the order of its calls, also across reconnections, though
//!   a request that fails may be left out. Responses arrive in any order.
//! - A handler starts only after a confirmation, so its image has everything that the sender's had.
//!
//! Every broker keeps one link to each member for its own requests, and so notices at once when a
//! process has died. All timeouts are on the network's clock. The tasks end with the incarnation.
//!
//! - `identity` binds the port, and `tls` authenticates both ends.
//! - `frame` is the wire format, and the connection that reads and writes it.
//! - `network` follows the members, and `peer` is the state of one.
//! - `outbound` opens connections, `inbound` serves them, and `routes` finds the handler.
//! - `router` is the entry point, which also serves a single node.
//! - `stream` is a connection that carries raw bytes.

#![deny(unsafe_code)]

mod error;
pub mod frame;
mod identity;
mod inbound;
mod network;
mod outbound;
mod peer;
pub mod router;
mod routes;
mod stream;
mod tls;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_env::{self as env, BoxFuture, ByteBudget, Clock};
use highwater_metadata::BrokerRegistration;
use highwater_metadata::etcd::Incarnation;
use highwater_types::{BrokerId, wire};
use parking_lot::Mutex;
use tokio::net::TcpListener;

pub use self::error::PeerError;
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
