//! Changing the replicas of partitions in a cluster (KIP-455).
//!
//! No data is copied, so the new replicas are recorded at once. The brokers then move the leader,
//! and until they have, the reassignment counts as being in progress.

use std::sync::Arc;

use highwater_metadata::leaders::{LiveBrokers, NO_LEADER};
use highwater_metadata::records::MetadataRecord;
use highwater_metadata::replicas::{ReplicaPlacer, reassign};
use highwater_metadata::{Image, MetadataError, PartitionState, Topic};
use highwater_security::acl::{Operation, Resource};
use highwater_types::{BrokerId, PartitionIndex};

use super::{Denied, MetadataView, Session};
use crate::topics::{BATCH_RECORDS_MAX, InvalidAssignment, check_replicas};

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
