//! Validates manual replica assignments (Kafka's
//! `ReplicationControlManager.validateManualPartitionAssignment`). Unlike in Kafka, all replicas
//! may be fenced, since any live broker can lead meanwhile.

use highwater_metadata::replicas::ReplicaPlacer;
use highwater_types::{BrokerId, PartitionIndex};

/// The requested replicas of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    pub partition: PartitionIndex,
    /// The replicas, with the preferred leader first.
    pub replicas: Vec<BrokerId>,
}

/// Why a manual assignment is rejected (INVALID_REPLICA_ASSIGNMENT). The messages are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAssignment {
    #[error("The manual partition assignment includes an empty replica list.")]
    Empty,
    #[error(
        "The manual partition assignment includes broker {0}, but no such broker is registered."
    )]
    UnknownBroker(BrokerId),
    #[error("The manual partition assignment includes the broker {0} more than once.")]
    Repeated(BrokerId),
    #[error(
        "The manual partition assignment includes a partition with {found} replica(s), but this is not consistent with \
         previous partitions, which have {before} replica(s)."
    )]
    Uneven { found: usize, before: usize },
    #[error("Found multiple manual partition assignments for partition {0}")]
    PartitionTwice(PartitionIndex),
    #[error("partitions should be a consecutive 0-based integer sequence")]
    Gap,
}

/// Validates the replicas of one partition. `before` is the replica count of the previous
/// partitions, if any.
pub fn check_replicas(
    brokers: &ReplicaPlacer,
    replicas: &[BrokerId],
    before: Option<usize>,
) -> Result<(), InvalidAssignment> {
    if replicas.is_empty() {
        return Err(InvalidAssignment::Empty);
    }
    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    for (index, &broker) in sorted.iter().enumerate() {
        if !brokers.is_registered(broker) {
            return Err(InvalidAssignment::UnknownBroker(broker));
        }
        if index > 0 && sorted[index - 1] == broker {
            return Err(InvalidAssignment::Repeated(broker));
        }
    }
    match before {
        Some(before) if before != replicas.len() => {
            Err(InvalidAssignment::Uneven { found: replicas.len(), before })
        }
        _ => Ok(()),
    }
}

/// Validates a complete assignment, and returns the replicas of each partition by index.
pub(super) fn by_index(
    brokers: &ReplicaPlacer,
    assignments: &[Assignment],
) -> Result<Vec<Vec<BrokerId>>, InvalidAssignment> {
    let mut placed: Vec<Option<Vec<BrokerId>>> = vec![None; assignments.len()];
    let mut before = None;
    for assignment in assignments {
        check_replicas(brokers, &assignment.replicas, before)?;
        before = Some(assignment.replicas.len());
        let index = usize::try_from(assignment.partition.get()).ok();
        match index.and_then(|index| placed.get_mut(index)) {
            Some(Some(_)) => return Err(InvalidAssignment::PartitionTwice(assignment.partition)),
            Some(slot) => *slot = Some(assignment.replicas.clone()),
            // An index beyond the number of entries leaves a gap below it.
            None => {}
        }
    }
    placed.into_iter().collect::<Option<_>>().ok_or(InvalidAssignment::Gap)
}
