//! One incarnation of a member: the calls that wait for it, and which of its links is served.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use highwater_env::{ByteBudget, BytePermit, Mistake, Shutdown};
use highwater_metadata::etcd::Member;
use highwater_types::BrokerId;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::error::PeerError;
use super::frame::{BODY_BYTES_MAX, Frame, REQUESTS_MAX};
use super::identity::Advertisement;

/// The bytes of requests that may wait to be written to one peer.
const UNSENT_BYTES_MAX: usize = BODY_BYTES_MAX;

/// The requests that have not been written, each with its share of [`UNSENT_BYTES_MAX`].
pub(super) type Unsent = mpsc::Receiver<(Frame, BytePermit)>;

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
