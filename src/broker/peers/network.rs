//! The state that all connections of an incarnation share: the members, and the memory.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_env::{ByteBudget, BytePermit, Clock, Mistake, Pool, Shutdown};
use highwater_metadata::etcd::{Incarnation, Member, Members};
use highwater_types::BrokerId;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use super::PeerError;
use super::frame::{BODY_BYTES_MAX, Frame, Header, REQUESTS_MAX};
use super::identity::{Advertisement, Detour, Tls};
use super::routes::Routes;
use super::stream::PeerStream;

/// How long an unknown certificate waits for the list of members to catch up.
const MEMBERS_LAG_MAX: Duration = Duration::from_secs(2);
/// A request of up to this size never waits for memory. The budget may be held by client requests
/// that wait for it.
const SMALL_REQUEST_BYTES: usize = 16 << 10;
/// Short, because later requests of the link wait too.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(1);
/// The estimated TLS state and buffers of a stream. The budget thus limits their number.
const STREAM_BYTES: usize = 32 << 10;

/// The bytes of requests that may wait to be written to one peer.
const UNSENT_BYTES_MAX: usize = BODY_BYTES_MAX;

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

/// The requests that have not been written, each with its share of [`UNSENT_BYTES_MAX`].
pub(super) type Unsent = mpsc::Receiver<(Frame, BytePermit)>;

/// One incarnation of a member: the calls that wait for it, and which of its links is served.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) id: BrokerId,
    pub(super) member: Member,
    pub(super) advertisement: Advertisement,
    /// Is requested when this incarnation or our own has ended.
    pub(super) gone: Shutdown,
    /// From the loss of this broker's link to it, or a failed attempt, until the next link.
    pub(super) is_link_down: AtomicBool,
    /// Held by the link from this peer whose requests are being started.
    pub(super) turn: tokio::sync::Mutex<()>,
    /// The sequence number of the newest link from this peer, and the signal that closes it.
    newest_link: Mutex<(u64, Shutdown)>,
    calls: Mutex<Calls>,
    unsent: mpsc::Sender<(Frame, BytePermit)>,
    unsent_bytes: Arc<ByteBudget>,
}

#[derive(Debug, Default)]
struct Calls {
    last_id: u64,
    waiting: HashMap<u64, oneshot::Sender<Result<Frame, PeerError>>>,
}

/// A queued request. Dropping it discards the response.
#[derive(Debug)]
pub(super) struct Call {
    peer: Arc<Peer>,
    id: u64,
    response: oneshot::Receiver<Result<Frame, PeerError>>,
}

impl Peer {
    /// `None` if the member's advertisement cannot be parsed.
    pub(super) fn new(id: BrokerId, member: &Member) -> Option<(Arc<Self>, Unsent)> {
        let (unsent, receiver) = mpsc::channel(REQUESTS_MAX);
        let peer = Self {
            id,
            member: member.clone(),
            advertisement: Advertisement::parse(&member.peer)?,
            gone: Shutdown::default(),
            is_link_down: AtomicBool::new(false),
            turn: tokio::sync::Mutex::default(),
            newest_link: Mutex::default(),
            calls: Mutex::default(),
            unsent,
            unsent_bytes: ByteBudget::new(UNSENT_BYTES_MAX),
        };
        Some((Arc::new(peer), receiver))
    }

    /// Assigns the correlation id.
    pub(super) fn queue(self: Arc<Self>, mut request: Frame) -> Result<Call, PeerError> {
        let share = self.unsent_bytes.try_take(request.body.len()).ok_or(PeerError::Overloaded)?;
        let mut calls = self.calls.lock();
        if calls.waiting.len() >= REQUESTS_MAX {
            return Err(PeerError::Overloaded);
        }
        calls.last_id += 1;
        let id = calls.last_id;
        let (sender, response) = oneshot::channel();
        request.header.id = id;
        self.unsent.try_send((request, share)).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => PeerError::Overloaded,
            mpsc::error::TrySendError::Closed(_) => PeerError::NotLive,
        })?;
        calls.waiting.insert(id, sender);
        drop(calls);
        Ok(Call { peer: self, id, response })
    }

    pub(super) fn complete(&self, id: u64, outcome: Result<Frame, PeerError>) {
        let caller = self.calls.lock().waiting.remove(&id);
        if let Some(caller) = caller {
            // The caller may just have given up.
            let _ = caller.send(outcome);
        }
    }

    /// Fails every call, whether it was written or not, so that the next link starts empty.
    pub(super) fn fail_calls(&self, unsent: &mut Unsent) {
        let mut calls = self.calls.lock();
        while let Ok((request, _)) = unsent.try_recv() {
            if let Some(caller) = calls.waiting.remove(&request.header.id) {
                // It was never written, so the caller may repeat it.
                let _ = caller.send(Err(PeerError::NotLive));
            }
        }
        calls.waiting.clear();
    }

    /// Closes the previous link from this peer, and returns the signal that closes the new one.
    /// `None` if the link has arrived after its successor.
    pub(super) fn replace_link(&self, sequence: u64) -> Option<Shutdown> {
        let mut newest = self.newest_link.lock();
        (sequence > newest.0).then(|| {
            if !Mistake::KeepReplacedLink.is_planted() {
                newest.1.request();
            }
            *newest = (sequence, Shutdown::default());
            newest.1.clone()
        })
    }
}

impl Call {
    pub(super) async fn response(mut self) -> Result<Frame, PeerError> {
        (&mut self.response).await.unwrap_or(Err(PeerError::Unreachable))
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.peer.calls.lock().waiting.remove(&self.id);
    }
}
