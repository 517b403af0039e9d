//! The state that all connections of an incarnation share: the members, and the memory.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_env::{ByteBudget, BytePermit, Clock, Pool};
use highwater_metadata::etcd::{Incarnation, Members};
use highwater_types::BrokerId;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::error::PeerError;
use super::frame::{BODY_BYTES_MAX, Frame, Header};
use super::identity::Detour;
use super::peer::{Peer, Unsent};
use super::routes::Routes;
use super::stream::PeerStream;
use super::tls::Tls;

/// How long an unknown certificate waits for the list of members to catch up.
const MEMBERS_LAG_MAX: Duration = Duration::from_secs(2);
/// A request of up to this size never waits for memory. The budget may be held by client requests
/// that wait for it.
const SMALL_REQUEST_BYTES: usize = 16 << 10;
/// Short, because later requests of the link wait too.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(1);
/// The estimated TLS state and buffers of a stream. The budget thus limits their number.
const STREAM_BYTES: usize = 32 << 10;

pub(super) type Acceptor = Arc<dyn Fn(BrokerId, PeerStream) + Send + Sync>;

pub(super) struct Network {
    pub(super) incarnation: Arc<Incarnation>,
    pub(super) tls: Tls,
    /// Set before the first connection.
    pub(super) routes: OnceLock<Arc<Routes>>,
    acceptor: Mutex<Option<Acceptor>>,
    peers: watch::Sender<BTreeMap<BrokerId, Arc<Peer>>>,
    links_opened: AtomicU64,
    detour: Option<Arc<dyn Detour>>,
    frame_memory: Arc<ByteBudget>,
    stream_memory: Arc<ByteBudget>,
}

impl Network {
    pub(super) fn new(
        incarnation: Arc<Incarnation>,
        tls: Tls,
        detour: Option<Arc<dyn Detour>>,
        budget: &ByteBudget,
    ) -> Self {
        Self {
            incarnation,
            tls,
            routes: OnceLock::new(),
            acceptor: Mutex::new(None),
            peers: watch::Sender::default(),
            links_opened: AtomicU64::new(0),
            detour,
            frame_memory: budget.pool(Pool::Requests),
            stream_memory: budget.pool(Pool::Tls),
        }
    }

    pub(super) fn clock(&self) -> &dyn Clock {
        self.incarnation.clock().as_ref()
    }

    pub(super) fn address_of(&self, peer: &Peer) -> String {
        let advertised = &peer.advertisement.address;
        self.detour.as_ref().map_or_else(|| advertised.clone(), |detour| detour.to(advertised))
    }

    pub(super) fn peer(&self, id: BrokerId) -> Result<Arc<Peer>, PeerError> {
        self.peers.borrow().get(&id).cloned().ok_or(PeerError::NotLive)
    }

    /// Counts across peers, because a member whose lease has lapsed returns as a new peer, and
    /// still remembers the last link of this broker.
    pub(super) fn next_link_sequence(&self) -> u64 {
        self.links_opened.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) async fn identify(&self, fingerprint: &str) -> Option<Arc<Peer>> {
        let find = |peers: &BTreeMap<BrokerId, Arc<Peer>>| {
            peers.values().find(|peer| peer.advertisement.fingerprint == fingerprint).cloned()
        };
        let mut peers = self.peers.subscribe();
        let listed = peers.wait_for(|peers| find(peers).is_some());
        let listed = self.clock().timeout(MEMBERS_LAG_MAX, listed).await.ok()?.ok()?;
        find(&listed)
    }

    /// Ends the peers that are no longer members, and returns the new ones.
    pub(super) fn set_members(&self, members: &Members) -> Vec<(Arc<Peer>, Unsent)> {
        let mut added = Vec::new();
        self.peers.send_modify(|peers| {
            let left = peers.extract_if(.., |id, peer| members.get(id) != Some(&peer.member));
            left.for_each(|(_, peer)| peer.gone.request());
            let joined = members.iter().filter(|(id, _)| !peers.contains_key(id));
            added.extend(joined.filter_map(|(id, member)| Peer::new(*id, member)));
            peers.extend(added.iter().map(|(peer, _)| (peer.id, Arc::clone(peer))));
        });
        added
    }

    pub(super) fn acceptor(&self) -> Option<Acceptor> {
        self.acceptor.lock().clone()
    }

    pub(super) fn set_acceptor(&self, mut acceptor: Option<Acceptor>) {
        let mut current = self.acceptor.lock();
        if self.incarnation.ended().is_requested() {
            acceptor = None;
        }
        *current = acceptor;
    }

    /// Completes a frame, and charges its body to the budget.
    pub(super) fn frame(&self, header: Header, body: Vec<u8>) -> Result<Frame, PeerError> {
        if body.len() > BODY_BYTES_MAX {
            return Err(PeerError::TooLarge);
        }
        let memory = Some(self.charge(body.len()));
        Ok(Frame { header: Header { body_bytes: body.len(), ..header }, body, memory })
    }

    /// Charges memory that cannot be refused. Clients wait if that exceeds the budget.
    pub(super) fn charge(&self, bytes: usize) -> BytePermit {
        let mut permit = self.frame_memory.empty_permit();
        permit.resize(bytes);
        permit
    }

    /// Reserves the memory for an incoming request.
    pub(super) async fn admit(&self, bytes: usize) -> Result<BytePermit, PeerError> {
        if bytes <= SMALL_REQUEST_BYTES {
            return Ok(self.charge(bytes));
        }
        let taken = self.clock().timeout(MEMORY_WAIT_MAX, self.frame_memory.take(bytes)).await;
        taken.map_err(|_| PeerError::Overloaded)?.ok_or(PeerError::TooLarge)
    }

    pub(super) fn admit_stream(&self) -> Result<BytePermit, PeerError> {
        self.stream_memory.try_take(STREAM_BYTES).ok_or(PeerError::Overloaded)
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("tls", &self.tls).finish_non_exhaustive()
    }
}
