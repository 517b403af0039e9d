//! Changes to the members of the cluster: voters (KIP-853) and the registrations of brokers and
//! controllers.
//!
//! This node is the only member, so it can neither leave nor be joined. Registrations that other
//! nodes left in a directory taken over from Kafka can be removed. Messages are Kafka's where it
//! has the same error.
//!
//! A cluster has no voters. Its brokers register themselves, and a fenced one can be removed.

use std::fmt;

use highwater_types::{BrokerId, DirectoryId};

use super::change::MetadataError;
use super::image::Image;
use super::records::{
    MetadataRecord, OpaqueChange, OpaqueKey, UnregisterBroker, controller_unregistration_supported,
};
use super::replicas::replace_broker;

/// The identity of a voter (Kafka's `ReplicaKey`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaKey {
    pub id: BrokerId,
    /// Zero in a static quorum.
    pub directory: DirectoryId,
}

impl fmt::Display for ReplicaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplicaKey(id={}, directoryId={})", self.id, self.directory)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterChange {
    Add,
    Remove,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRole {
    Broker,
    Controller,
}

#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    #[error("The given id \"{given}\" doesn't match the cluster id \"{actual}\"")]
    AnotherCluster { given: String, actual: String },
    #[error("{0:?} voter request didn't include a valid voter")]
    InvalidVoter(VoterChange),
    #[error("The voters cannot be changed because the kraft.version feature is 0")]
    StaticQuorum,
    #[error("The voter id for {requested} is already part of the set of voters [{voter}].")]
    DuplicateVoter { requested: ReplicaKey, voter: ReplicaKey },
    #[error("Cannot remove voter {requested} from the set of voters [{voter}]")]
    VoterNotFound { requested: ReplicaKey, voter: ReplicaKey },
    #[error("Highwater runs as a single node, so no voter can be added.")]
    SingleNode,
    #[error("Node {0} is the only node of this cluster and cannot be removed.")]
    OnlyNode(BrokerId),
    #[error(
        "The brokers of this cluster use etcd instead of a quorum, so there are no voters to change."
    )]
    NoQuorum,
    #[error("Broker {0} is running. Stop it before unregistering it.")]
    LiveBroker(BrokerId),
    #[error("Broker ID {0} is not currently registered")]
    UnknownBroker(BrokerId),
    #[error("Controller ID {0} is not currently registered.")]
    UnknownController(BrokerId),
    #[error("The current MetadataVersion is too old to support controller unregistration.")]
    MetadataVersionTooOld,
    #[error(transparent)]
    Storage(#[from] MetadataError),
}

#[derive(Debug)]
pub struct Membership<'a> {
    pub image: &'a Image,
    pub node: BrokerId,
}

impl Membership<'_> {
    /// This node as the only voter.
    pub fn voter(&self) -> ReplicaKey {
        let recorded = self.image.quorum.voters.first();
        let directory = recorded.map_or(DirectoryId::ZERO, |voter| voter.directory_id);
        ReplicaKey { id: self.node, directory }
    }

    /// Why a change of the voters is rejected, as every change is.
    pub fn reject_voter_change(
        &self,
        change: VoterChange,
        cluster_id: Option<&str>,
        requested: ReplicaKey,
    ) -> MembershipError {
        let actual = &self.image.cluster_id;
        let voter = self.voter();
        if let Some(given) = cluster_id.filter(|given| given != actual) {
            return MembershipError::AnotherCluster { given: given.into(), actual: actual.clone() };
        }
        match change {
            _ if requested.id.get() < 0 || requested.directory.is_zero() => {
                MembershipError::InvalidVoter(change)
            }
            _ if self.image.quorum.kraft_version == 0 => MembershipError::StaticQuorum,
            VoterChange::Add if requested.id == voter.id => {
                MembershipError::DuplicateVoter { requested, voter }
            }
            VoterChange::Add => MembershipError::SingleNode,
            VoterChange::Remove if requested == voter => MembershipError::OnlyNode(self.node),
            VoterChange::Remove => MembershipError::VoterNotFound { requested, voter },
        }
    }

    /// Returns the records that remove a fenced broker of a cluster, also from all replica lists.
    pub fn unregister_fenced(&self, id: BrokerId) -> Result<Vec<MetadataRecord>, MembershipError> {
        if self.image.broker(id).is_some_and(|broker| !broker.fenced) {
            return Err(MembershipError::LiveBroker(id));
        }
        let record = self.unregister(NodeRole::Broker, id)?;
        let mut records = replace_broker(self.image, id);
        records.push(record);
        Ok(records)
    }

    pub fn unregister(
        &self,
        role: NodeRole,
        id: BrokerId,
    ) -> Result<MetadataRecord, MembershipError> {
        let level = self.image.metadata_version();
        match role {
            NodeRole::Controller if !controller_unregistration_supported(level) => {
                Err(MembershipError::MetadataVersionTooOld)
            }
            _ if id == self.node => Err(MembershipError::OnlyNode(id)),
            NodeRole::Broker => {
                let broker = self.image.broker(id).ok_or(MembershipError::UnknownBroker(id))?;
                let record = UnregisterBroker { broker_id: id, broker_epoch: broker.broker_epoch };
                Ok(MetadataRecord::UnregisterBroker(record))
            }
            NodeRole::Controller => {
                let registration = self.image.opaque.get(&OpaqueKey::Controller(id.get()));
                registration.ok_or(MembershipError::UnknownController(id))?;
                Ok(MetadataRecord::Opaque(OpaqueChange::unregister_controller(id.get())))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::METADATA_VERSION;
    use crate::records::Versioned;

    #[test]
    fn only_another_registered_controller_can_be_unregistered() {
        let mut image = Image::default();
        Arc::make_mut(&mut image.features).insert(METADATA_VERSION.to_owned(), 33);
        for id in [1, 2] {
            Arc::make_mut(&mut image.opaque).insert(OpaqueKey::Controller(id), Arc::from([]));
        }
        let members = Membership { image: &image, node: BrokerId::new(1) };
        let unregister = |id| members.unregister(NodeRole::Controller, BrokerId::new(id));
        assert!(matches!(unregister(1), Err(MembershipError::OnlyNode(_))));
        assert!(matches!(unregister(3), Err(MembershipError::UnknownController(_))));
        let record = unregister(2).unwrap().at_level(33);
        // Frame 1, type 29, version 0, the id and no tags (`UnregisterControllerRecord.json`).
        assert_eq!(record.encode(), [1, 29, 0, 0, 0, 0, 2, 0]);
        assert_eq!(Versioned::decode(&record.encode()), Ok(record));
    }
}
