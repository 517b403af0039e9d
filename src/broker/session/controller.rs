//! The operations of a controller: describing the quorum, changing feature levels, removing nodes
//! and changing the replicas of partitions (KIP-455).
//!
//! A reassignment copies no data, so the new replicas are recorded at once. The brokers then move
//! the leader, and until they have, the reassignment counts as being in progress.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_broker_operations::admin::Mode;
use highwater_metadata::features::{FeatureRules, FeatureUpdate, InvalidUpdate};
use highwater_metadata::leaders::{LiveBrokers, NO_LEADER};
use highwater_metadata::membership::{
    Membership, MembershipError, NodeRole, ReplicaKey, VoterChange,
};
use highwater_metadata::records::MetadataRecord;
use highwater_metadata::replicas::{ReplicaPlacer, reassign};
use highwater_metadata::{Image, MetadataError, PartitionState, Topic};
use highwater_security::acl::{Operation, Resource};
use highwater_types::{BrokerId, DirectoryId, LeaderEpoch, Offset, PartitionIndex};

use super::{Denied, MetadataView, Session};
use crate::topics::{BATCH_RECORDS_MAX, InvalidAssignment, check_replicas};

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

/// The requested replicas of one partition.
#[derive(Debug)]
pub struct Reassignment<'a> {
    pub topic: &'a str,
    pub partition: PartitionIndex,
    /// `None` cancels a reassignment.
    pub replicas: Option<Vec<BrokerId>>,
}

/// Whether a reassignment may change the replication factor (KIP-860).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FactorChange {
    Allowed,
    Refused,
}

/// Why a partition keeps its replicas.
#[derive(Debug)]
pub enum ReassignmentError {
    UnknownTopic,
    UnknownPartition,
    /// The replicas have been replaced by the time a request could cancel that.
    NothingToCancel,
    Assignment(InvalidAssignment),
    FactorChanged {
        from: usize,
        to: usize,
    },
    /// The request changes more than [`BATCH_RECORDS_MAX`] partitions.
    TooManyRecords,
    Storage(Arc<MetadataError>),
}

/// Finds the partitions whose leader is about to change.
#[derive(Debug)]
pub struct LeaderMoves(LiveBrokers);

impl Session {
    /// Writes all valid reassignments in one append to the metadata log. The results are in request
    /// order. Each partition must be listed only once. Blocks.
    pub fn reassign_partitions<'a>(
        &self,
        requested: impl Iterator<Item = Reassignment<'a>>,
        factor_change: FactorChange,
    ) -> Result<Vec<Result<(), ReassignmentError>>, Denied> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        let broker = self.broker();
        let _changes = broker.admin.lock_changes();
        let image = broker.metadata.image();
        let brokers = ReplicaPlacer::of(&image);
        let mut records = Vec::new();
        let add = |requested| match plan(&image, &brokers, requested, factor_change)? {
            Some(_) if records.len() == BATCH_RECORDS_MAX => Err(ReassignmentError::TooManyRecords),
            record => {
                records.extend(record);
                Ok(())
            }
        };
        let mut results: Vec<_> = requested.map(add).collect();
        drop(image);
        if records.is_empty() {
            return Ok(results);
        }
        let partitions = records.len();
        match broker.metadata.append(records).map_err(Arc::new) {
            Ok(()) => self.audit("reassigned partitions", format_args!("{partitions} partitions")),
            Err(error) => {
                for result in results.iter_mut().filter(|result| result.is_ok()) {
                    *result = Err(ReassignmentError::Storage(Arc::clone(&error)));
                }
            }
        }
        Ok(results)
    }

    /// `None` on a single node.
    pub fn leader_moves(&self, metadata: &MetadataView) -> Option<LeaderMoves> {
        self.deployment().members(&metadata.image).map(LiveBrokers::of).map(LeaderMoves)
    }
}

impl LeaderMoves {
    /// The broker that should lead a partition, unless it does already.
    pub fn next_leader(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        state: &PartitionState,
    ) -> Option<BrokerId> {
        let desired = self.0.desired_leader(topic.name.as_str(), index, &state.replicas);
        desired.filter(|desired| *desired != state.leader)
    }

    /// True if a partition has no leader only because a live broker has just released it.
    pub(super) fn is_released(&self, state: &PartitionState) -> bool {
        state.leader == NO_LEADER
            && self.0.iter().any(|broker| Some(broker.wal()) == state.source_wal())
    }
}

/// Returns `None` if the partition has these replicas already.
fn plan(
    image: &Image,
    brokers: &ReplicaPlacer,
    requested: Reassignment<'_>,
    factor_change: FactorChange,
) -> Result<Option<MetadataRecord>, ReassignmentError> {
    let topic = image.topic(requested.topic).ok_or(ReassignmentError::UnknownTopic)?;
    let state = topic.partition(requested.partition).ok_or(ReassignmentError::UnknownPartition)?;
    let replicas = requested.replicas.ok_or(ReassignmentError::NothingToCancel)?;
    let from = state.replicas.len();
    let to = replicas.len();
    if factor_change == FactorChange::Refused && from != to {
        return Err(ReassignmentError::FactorChanged { from, to });
    }
    check_replicas(brokers, &replicas, None).map_err(ReassignmentError::Assignment)?;
    Ok((replicas != state.replicas).then(|| reassign(topic, requested.partition, replicas)))
}
