//! The operations of a controller: describing the quorum, changing feature levels and removing
//! nodes.

use std::collections::BTreeMap;

use highwater_broker_operations::admin::Mode;
use highwater_metadata::features::{FeatureRules, FeatureUpdate, InvalidUpdate};
use highwater_metadata::membership::{
    Membership, MembershipError, NodeRole, ReplicaKey, VoterChange,
};
use highwater_metadata::{Image, MetadataError};
use highwater_security::acl::{Operation, Resource};
use highwater_types::{BrokerId, DirectoryId, LeaderEpoch, Offset};

use super::{Denied, Session};

/// The quorum of the metadata log, whose leader and only voter is the controller.
#[derive(Debug)]
pub struct QuorumDescription {
    pub leader: ReplicaKey,
    pub leader_epoch: LeaderEpoch,
    /// Also the log end offset, since a record is committed once it is synced.
    pub high_watermark: Offset,
    /// The name, host and port of the controller listeners in the metadata log.
    pub listeners: Vec<(String, String, u16)>,
}

#[derive(Debug, thiserror::Error)]
pub enum UpdateFeaturesError {
    #[error("The update failed for all features since the following feature had an error: {0}")]
    Invalid(#[from] InvalidUpdate),
    #[error(transparent)]
    Storage(#[from] MetadataError),
    #[error(transparent)]
    Denied(#[from] Denied),
}

/// Why no node was added or removed.
#[derive(Debug, thiserror::Error)]
pub enum MembershipChangeError {
    #[error(transparent)]
    Rejected(#[from] MembershipError),
    #[error(transparent)]
    Denied(#[from] Denied),
}

impl Session {
    pub fn describe_quorum(&self) -> Result<QuorumDescription, Denied> {
        let image = self.cluster_metadata(Operation::Describe)?.image;
        let members = self.deployment().members(&image);
        if let Some(controller) = members.and_then(|image| image.broker(image.controller()?)) {
            let listeners =
                controller.endpoints.iter().map(|at| (at.name.clone(), at.host.clone(), at.port));
            // Each controller has registered later than the one before.
            let epoch = controller.broker_epoch.try_into().unwrap_or(i32::MAX);
            return Ok(QuorumDescription {
                leader: ReplicaKey { id: controller.broker_id, directory: DirectoryId::ZERO },
                leader_epoch: LeaderEpoch::new(epoch),
                high_watermark: image.end_offset,
                listeners: listeners.collect(),
            });
        }
        let voters = image.quorum.voters.iter();
        Ok(QuorumDescription {
            leader: self.membership(&image).voter(),
            leader_epoch: self.broker().metadata.leader_epoch(),
            high_watermark: image.end_offset,
            listeners: voters.flat_map(|voter| voter.endpoints.clone()).collect(),
        })
    }

    /// Applies all updates or none. Blocks until the metadata log is synced.
    pub fn update_features(
        &self,
        updates: &BTreeMap<&str, FeatureUpdate>,
        mode: Mode,
    ) -> Result<(), UpdateFeaturesError> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        let broker = self.broker();
        let _changes = broker.admin.lock_changes();
        let levels = FeatureRules {
            image: &broker.metadata.image(),
            node: self.node_id(),
            log_directory_count: broker.settings.log_dirs.len(),
        }
        .plan(updates)?;
        if mode == Mode::Apply && !levels.is_empty() {
            broker.metadata.set_feature_levels(&levels)?;
            for changed in levels {
                self.audit_with("changed a feature level", changed.name, changed.level);
            }
        }
        Ok(())
    }

    /// Removes the registration of another node. Blocks until the metadata log is synced.
    pub fn unregister(&self, role: NodeRole, id: BrokerId) -> Result<(), MembershipChangeError> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        let broker = self.broker();
        let _changes = broker.admin.lock_changes();
        let records = match role {
            NodeRole::Broker if self.leaders_can_move() => {
                self.membership(&broker.metadata.image()).unregister_fenced(id)?
            }
            _ => vec![self.membership(&broker.metadata.image()).unregister(role, id)?],
        };
        broker.metadata.append(records).map_err(MembershipError::from)?;
        self.audit("unregistered a node", id);
        Ok(())
    }

    /// Always fails, because this node is the only voter, or there are none.
    pub fn change_voters(
        &self,
        change: VoterChange,
        cluster_id: Option<&str>,
        voter: ReplicaKey,
    ) -> Result<(), MembershipChangeError> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        if self.leaders_can_move() {
            return Err(MembershipError::NoQuorum.into());
        }
        let image = self.broker().metadata.image();
        Err(self.membership(&image).reject_voter_change(change, cluster_id, voter).into())
    }

    fn membership<'a>(&self, image: &'a Image) -> Membership<'a> {
        Membership { image, node: self.node_id() }
    }
}
