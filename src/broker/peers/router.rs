//! Sends a request to the broker that leads a partition, or to the controller.
//!
//! A request to this broker is a direct call of its handler. On a single node every leader is this
//! broker, so the same operations run there as in a cluster. Other brokers are reached through
//! `peers`, which states the guarantees of a call.

use std::collections::BTreeMap;
use std::future::ready;
use std::io;
use std::sync::{Arc, OnceLock};

use futures_util::future::join_all;
use highwater_env::{BoxFuture, Clock};
use highwater_metadata::leaders::NO_LEADER;
use highwater_metadata::{Image, MetadataStore, PartitionState};
use highwater_records::scan::StoredBatch;
use highwater_types::wire::wire_structs;
use highwater_types::{BrokerId, PartitionIndex, TopicId};
use tokio::sync::watch;

use crate::{PeerError, PeerRequest, PeerStream, Peers, Routes};

/// Its methods never block, and may be called on any thread.
#[derive(Debug)]
pub struct Router {
    node_id: BrokerId,
    metadata: Arc<MetadataStore>,
    clock: Arc<dyn Clock>,
    metadata_changes: watch::Receiver<()>,
    /// Set once this broker serves requests.
    routes: OnceLock<Arc<Routes>>,
    peers: Option<Arc<Peers>>,
}

wire_structs! {
    /// A partition, in a request between brokers. The default does not exist.
    #[derive(Copy, Hash)]
    struct PartitionRef {
        topic_id: TopicId = TopicId::ZERO,
        index: PartitionIndex,
    }
}

impl PartitionRef {
    pub fn new(topic_id: TopicId, index: PartitionIndex) -> Self {
        Self { topic_id, index }
    }

    /// `None` if the partition does not exist.
    pub fn state(self, image: &Image) -> Option<&PartitionState> {
        image.topic_by_id(self.topic_id)?.partition(self.index)
    }
}

/// The partitions and coordinator shards that a caller can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Those that this broker leads.
    Local,
    /// All of them, through their leaders.
    Cluster,
}

/// Why a partition has no result. Its leader may have handled the request nevertheless.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaderCallError {
    #[error("the partition has no leader")]
    NoLeader,
    #[error("the request to broker {0} failed: {1}")]
    Failed(BrokerId, PeerError),
}

impl Router {
    pub fn new(
        node_id: BrokerId,
        metadata: Arc<MetadataStore>,
        clock: &Arc<dyn Clock>,
        peers: Option<Arc<Peers>>,
    ) -> Arc<Self> {
        let (changed, metadata_changes) = watch::channel(());
        metadata.subscribe(Box::new(move |_, _| changed.send_replace(())));
        let clock = Arc::clone(peers.as_ref().map_or(clock, |peers| peers.clock()));
        let routes = OnceLock::new();
        Arc::new(Self { node_id, metadata, clock, metadata_changes, routes, peers })
    }

    /// Starts serving requests, including this broker's own. Must be called inside the async
    /// runtime.
    pub fn start(&self, routes: Routes) -> io::Result<()> {
        let routes = self.routes.get_or_init(|| Arc::new(routes));
        self.peers.iter().try_for_each(|peers| peers.start(Arc::clone(routes)))
    }

    /// For waits between requests.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Is notified of each new image, which may name other leaders.
    pub fn metadata_changes(&self) -> watch::Receiver<()> {
        self.metadata_changes.clone()
    }

    /// The leader of a partition, if that is another broker which can be called.
    pub fn remote_leader(&self, state: &PartitionState) -> Option<BrokerId> {
        let is_remote = state.leader != self.node_id && state.leader != NO_LEADER;
        (is_remote && self.peers.is_some()).then_some(state.leader)
    }

    /// As [`by_leader`], for the leaders that are other brokers which can be called.
    pub fn by_remote_leader<I, C: Default + Extend<I>>(
        &self,
        image: &Image,
        items: impl Iterator<Item = (PartitionRef, I)>,
    ) -> BTreeMap<BrokerId, C> {
        group(items, |partition| self.remote_leader(partition.state(image)?))
    }

    /// False for a broker that has lost its lease or its link, which precedes its fencing.
    pub fn is_reachable(&self, broker: BrokerId) -> bool {
        self.peers.as_ref().is_none_or(|peers| peers.is_reachable(broker))
    }

    /// True if this run of the broker leads the partition.
    pub fn leads(&self, image: &Image, state: &PartitionState) -> bool {
        self.is_this_run(image, state.leader)
    }

    /// False for another broker, and for a later run of this one, which has the same id.
    pub fn is_this_run(&self, image: &Image, broker: BrokerId) -> bool {
        let is_own = |peers: &Arc<Peers>| {
            image.broker(self.node_id).is_some_and(|broker| peers.is_own(broker))
        };
        broker == self.node_id && self.peers.as_ref().is_none_or(is_own)
    }

    /// The request has started or is queued when this returns. A call to this broker has no
    /// timeout, and makes progress only while its future is polled.
    pub fn call<R: PeerRequest>(
        &self,
        broker: BrokerId,
        request: R,
    ) -> BoxFuture<Result<R::Response, PeerError>> {
        let called = match broker == self.node_id {
            true => self.call_own_handler(request),
            false => self.peers.as_ref().map(|peers| peers.call(broker, request)),
        };
        called.unwrap_or_else(|| Box::pin(ready(Err(PeerError::NotLive))))
    }

    /// As [`Self::call`], to the controller of the current image. It may have been replaced, or not
    /// serve its topics yet, so the handler must check.
    pub fn call_controller<R: PeerRequest>(
        &self,
        request: R,
    ) -> BoxFuture<Result<R::Response, PeerError>> {
        match self.metadata.image().controller() {
            Some(controller) => self.call(controller, request),
            None => Box::pin(ready(Err(PeerError::NotLive))),
        }
    }

    /// Returns the result of each item, in order. `request` combines the items of one leader.
    pub fn call_leaders<I, T, R, F>(
        &self,
        image: &Image,
        items: Vec<(PartitionRef, I)>,
        request: F,
    ) -> impl Future<Output = Vec<Result<T, LeaderCallError>>> + Send + use<I, T, R, F>
    where
        T: Send,
        R: PeerRequest<Response = Vec<T>>,
        F: Fn(Vec<I>) -> R,
    {
        let mut results: Vec<_> = items.iter().map(|_| Err(LeaderCallError::NoLeader)).collect();
        let numbered = items
            .into_iter()
            .enumerate()
            .map(|(position, (partition, item))| (partition, (position, item)));
        let leaders: BTreeMap<_, (Vec<usize>, Vec<I>)> =
            group(numbered, |partition| leader_of(image, partition));
        let mut called = Vec::with_capacity(leaders.len());
        let mut calls = Vec::with_capacity(leaders.len());
        for (leader, (positions, items)) in leaders {
            called.push((leader, positions));
            calls.push(self.call(leader, request(items)));
        }
        async move {
            for ((leader, positions), response) in called.into_iter().zip(join_all(calls).await) {
                let mut responses = response.map(Vec::into_iter);
                for position in positions {
                    let responses = responses.as_mut().map_err(|error| *error);
                    let response = responses
                        .and_then(|responses| responses.next().ok_or(PeerError::Malformed));
                    results[position] =
                        response.map_err(|error| LeaderCallError::Failed(leader, error));
                }
            }
            results
        }
    }

    /// Opens a connection of its own to another broker's [acceptor](Self::accept_streams).
    pub async fn open_stream(&self, broker: BrokerId) -> Result<PeerStream, PeerError> {
        match &self.peers {
            Some(peers) if broker != self.node_id => peers.open_stream(broker).await,
            _ => Err(PeerError::NotLive),
        }
    }

    /// See [`Peers::accept_streams`].
    pub fn accept_streams(&self, acceptor: impl Fn(BrokerId, PeerStream) + Send + Sync + 'static) {
        if let Some(peers) = &self.peers {
            peers.accept_streams(acceptor);
        }
    }

    fn call_own_handler<R: PeerRequest>(
        &self,
        request: R,
    ) -> Option<BoxFuture<Result<R::Response, PeerError>>> {
        let step = self.routes.get()?.handler::<R>()(self.node_id, request)?;
        Some(Box::pin(async move { Ok(step.finish().await) }))
    }
}

/// Returns `None` if the partition has no leader, or does not exist.
pub fn leader_of(image: &Image, partition: PartitionRef) -> Option<BrokerId> {
    let state = partition.state(image)?;
    (state.leader != NO_LEADER).then_some(state.leader)
}

/// Groups items by the leader of their partition, which may be [`NO_LEADER`]. The key is `None` for
/// the partitions that do not exist.
pub fn by_leader<I>(
    image: &Image,
    items: impl Iterator<Item = (PartitionRef, I)>,
) -> BTreeMap<Option<BrokerId>, Vec<I>> {
    group(items, |partition| Some(partition.state(image).map(|state| state.leader)))
}

/// Leaves out the items whose partition has no key.
fn group<K: Ord, I, C: Default + Extend<I>>(
    items: impl Iterator<Item = (PartitionRef, I)>,
    key_of: impl Fn(PartitionRef) -> Option<K>,
) -> BTreeMap<K, C> {
    let mut groups = BTreeMap::<K, C>::new();
    for (partition, item) in items {
        if let Some(key) = key_of(partition) {
            groups.entry(key).or_default().extend([item]);
        }
    }
    groups
}

/// True if bytes from a peer are one intact batch of records without a producer, as a broker builds
/// it. Only then may they be appended without the validation of a produce request.
pub fn is_plain_batch(bytes: &[u8]) -> bool {
    let batch = StoredBatch::first(bytes).filter(|batch| batch.bytes().len() == bytes.len());
    let header = batch.filter(|batch| batch.verify().is_ok()).and_then(|batch| batch.header());
    header.is_some_and(|header| {
        let is_dense = header.last_offset_delta.checked_add(1) == Some(header.records_count);
        is_dense && !header.has_producer_id() && !header.is_control() && !header.is_transactional()
    })
}
