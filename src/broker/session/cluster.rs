//! The cluster as a caller sees it: the brokers' addresses, the controller, and the leadership of
//! partitions.
//!
//! A deposed leader must not respond with stale state. It serves only confirmed records, but an old
//! log end offset or committed offset would make a consumer repeat records, and OFFSET_OUT_OF_RANGE
//! would make it skip them. Such responses wait for [`Session::confirm_leadership`].

use std::borrow::Cow;

use highwater_broker_partitions::deployment::Deployment;
use highwater_metadata::etcd::Deposed;
use highwater_metadata::leaders::{NO_LEADER, is_led_by_controller};
use highwater_metadata::{BrokerRegistration, Image, PartitionState, Topic, cluster_version};
use highwater_observe::RackBytes;
use highwater_security::acl::{Operation, Resource};
use highwater_types::{BrokerId, PartitionIndex};

use super::{ListenerId, MetadataView, Session, TopicRef};
use crate::cluster::{LeaderState, PartitionLeadership, leadership_in_cluster};
use crate::{BoxFuture, Coordinated};

/// A broker and the address at which the caller can reach it (Kafka's `Node`).
#[derive(Clone, Copy, Debug)]
pub struct Node<'a> {
    pub id: BrokerId,
    pub host: &'a str,
    pub port: u16,
    pub rack: Option<&'a str>,
}

/// The brokers of one metadata snapshot, at their listeners with the name of the caller's. As in
/// Kafka, a broker without such a listener is left out. A single node shows only itself.
#[derive(Clone, Copy, Debug)]
pub struct Topology<'a> {
    session: &'a Session,
    /// `None` on a single node.
    cluster: Option<&'a Image>,
}

/// A partition as clients see it.
#[derive(Debug)]
pub struct PartitionView<'a> {
    pub leader: Result<BrokerId, NoLeader>,
    pub replicas: Cow<'a, [BrokerId]>,
    pub isr: Cow<'a, [BrokerId]>,
    pub offline_replicas: Vec<BrokerId>,
}

/// Why the caller cannot reach the leader of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoLeader {
    NotAvailable,
    /// The leader has no listener with the name of the caller's.
    ListenerNotFound,
}

impl Session {
    pub fn rack_bytes(&self) -> &RackBytes {
        &self.broker().data_plane.rack_bytes
    }

    /// Whether a client's rack is this broker's; `None` unless both have one.
    pub fn is_own_rack(&self, rack: &str) -> Option<bool> {
        let own = self.broker().settings.broker_rack.as_deref()?;
        (!rack.is_empty()).then(|| own == rack)
    }

    /// This broker's PUT, GET, LIST and DELETE requests. `None` on a single node, and for a client
    /// that may not describe the cluster.
    pub fn store_requests_per_hour(&self) -> Option<[u64; 4]> {
        let storage = self.broker().partitions.remote_storage()?;
        (self.deployment().disk_is_cache() && self.allows(Operation::Describe, Resource::CLUSTER))
            .then(|| storage.request_rates.per_hour(&storage.store))
    }

    pub fn node_id(&self) -> BrokerId {
        self.broker().settings.node_id
    }

    /// True if partitions can change their leader: by a failure, an election or a reassignment.
    pub fn leaders_can_move(&self) -> bool {
        self.deployment().leaders_can_move()
    }

    /// True if the log directory only caches the object store.
    pub fn disk_is_cache(&self) -> bool {
        self.deployment().disk_is_cache()
    }

    /// `None` on a single node.
    pub fn cluster_version(&self) -> Option<i16> {
        self.deployment().members(&self.broker().metadata.image()).map(cluster_version::of)
    }

    pub(super) fn deployment(&self) -> Deployment {
        self.broker().partitions.deployment
    }

    /// This broker, with the advertised address of the caller's listener. An HTTP caller gets the
    /// address of the first Kafka listener.
    pub fn node(&self) -> Node<'_> {
        let settings = &self.broker().settings;
        let listener = &settings.listeners[self.listener_index()];
        let port = match listener.advertised_port {
            0 => listener.port,
            advertised => advertised,
        };
        let rack = settings.broker_rack.as_deref();
        Node { id: self.node_id(), host: &listener.advertised_host, port, rack }
    }

    pub fn topology<'a>(&'a self, metadata: &'a MetadataView) -> Topology<'a> {
        Topology { session: self, cluster: self.deployment().members(&metadata.image) }
    }

    /// The current leader and the offline replicas of a partition.
    pub fn leadership(&self, partition: &PartitionState) -> PartitionLeadership {
        self.broker().admin().leadership(partition)
    }

    /// The number of registered brokers, and so the highest replication factor.
    pub fn broker_count(&self) -> usize {
        self.broker().admin().broker_count()
    }

    /// In a cluster, if any of `partitions` is unknown here, returns a wait after which this broker
    /// knows all that other brokers have created.
    pub fn catch_up_with<'t>(
        &self,
        mut partitions: impl Iterator<Item = (TopicRef<'t>, PartitionIndex)>,
    ) -> Option<BoxFuture<Result<(), Deposed>>> {
        let may_lag =
            self.leaders_can_move() && !partitions.all(|(topic, index)| self.exists(topic, index));
        may_lag.then(|| self.confirm_leadership()).flatten()
    }

    fn exists(&self, topic: TopicRef<'_>, partition: PartitionIndex) -> bool {
        self.unfiltered_metadata().partition_for_describe(topic, partition).is_some()
    }

    fn listener_index(&self) -> usize {
        match self.caller().listener {
            ListenerId::Kafka(index) => index,
            ListenerId::Http | ListenerId::Internal => 0,
        }
    }

    /// In a cluster, returns a wait after which this broker's state includes everything that any
    /// broker acknowledged before the call.
    pub fn confirm_leadership(&self) -> Option<BoxFuture<Result<(), Deposed>>> {
        self.broker().persistence.confirm_leadership()
    }

    /// As [`Self::confirm_leadership`], only while the metadata is known to be outdated.
    #[inline]
    pub fn catch_up_if_outdated(&self) -> Option<BoxFuture<Result<(), Deposed>>> {
        self.broker().persistence.is_outdated().then(|| self.confirm_leadership()).flatten()
    }

    /// True if a client may have been told that this broker of a cluster coordinates `group`.
    pub fn may_have_coordinated(&self, group: &str) -> bool {
        self.broker().coordinators.may_have_coordinated(group)
    }
}

impl<'a> Topology<'a> {
    /// The live brokers, ordered by id.
    pub fn nodes(&self) -> Vec<Node<'a>> {
        match self.cluster {
            Some(image) => image.brokers.keys().filter_map(|id| self.node(*id)).collect(),
            None => vec![self.session.node()],
        }
    }

    /// The brokers that are registered but not running, ordered by id.
    pub fn fenced_nodes(&self) -> Vec<Node<'a>> {
        let brokers = self.cluster.into_iter().flat_map(|image| image.brokers.values());
        brokers.filter(|broker| broker.fenced).filter_map(|broker| self.address(broker)).collect()
    }

    /// A broker, if it is live.
    pub fn node(&self, id: BrokerId) -> Option<Node<'a>> {
        match self.cluster {
            Some(image) => self.address(image.broker(id).filter(|broker| !broker.fenced)?),
            None => (id == self.session.node_id()).then(|| self.session.node()),
        }
    }

    /// Every broker serves the requests of a controller, so this one stands in for a controller
    /// that the caller cannot reach, or that seems to have died. librdkafka would wait for that one
    /// until its request times out.
    pub fn controller(&self) -> BrokerId {
        let controller = self.cluster.and_then(Image::controller);
        let router = &self.session.broker().router;
        match controller {
            Some(id) if self.node(id).is_some() && router.is_reachable(id) => id,
            _ => self.session.node_id(),
        }
    }

    /// The broker that has the shard of `key` in the coordinator `M`, even while it is adopting it.
    pub fn coordinator<M: Coordinated>(&self, key: &str) -> Option<Node<'a>> {
        self.node(self.session.broker().coordinators.locate::<M>(key)?.0)
    }

    /// In a cluster, the ISR is the live replicas, and a leader that is not a replica is shown as
    /// a further one. The controller's topics list their leader first, as the preferred one.
    pub fn partition<'p>(&self, topic: &Topic, state: &'p PartitionState) -> PartitionView<'p> {
        let Some(image) = self.cluster else { return self.partition_of_single_node(state) };
        let leader = leadership_in_cluster(image, state).leader;
        let mut replicas = state.replicas.clone();
        if leader != NO_LEADER && is_led_by_controller(topic.name.as_str()) {
            replicas.retain(|id| *id != leader);
            replicas.insert(0, leader);
        } else if leader != NO_LEADER && !replicas.contains(&leader) {
            replicas.push(leader);
        }
        let is_live = |id: &BrokerId| image.broker(*id).is_some_and(|broker| !broker.fenced);
        let offline = replicas.iter().copied().filter(|id| self.node(*id).is_none());
        PartitionView {
            leader: match self.node(leader) {
                Some(_) => Ok(leader),
                None if leader == NO_LEADER => Err(NoLeader::NotAvailable),
                None => Err(NoLeader::ListenerNotFound),
            },
            isr: replicas.iter().copied().filter(is_live).collect(),
            offline_replicas: offline.collect(),
            replicas: replicas.into(),
        }
    }

    fn partition_of_single_node<'p>(&self, state: &'p PartitionState) -> PartitionView<'p> {
        let leadership = self.session.leadership(state);
        PartitionView {
            leader: match leadership.state {
                LeaderState::Led => Ok(leadership.leader),
                LeaderState::NoLeader => Err(NoLeader::NotAvailable),
            },
            replicas: Cow::Borrowed(&state.replicas),
            isr: Cow::Borrowed(&state.isr),
            offline_replicas: leadership.offline_replicas,
        }
    }

    fn address(&self, broker: &'a BrokerRegistration) -> Option<Node<'a>> {
        let session = self.session;
        if broker.broker_id == session.node_id() {
            return Some(session.node());
        }
        let listener = &session.broker().settings.listeners[session.listener_index()].name;
        let endpoint = broker.endpoints.iter().find(|endpoint| endpoint.name == *listener)?;
        let rack = broker.rack.as_deref();
        Some(Node { id: broker.broker_id, host: &endpoint.host, port: endpoint.port, rack })
    }
}
