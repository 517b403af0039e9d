//! Loads and commits the positions of redrives.

use super::Queue;
use crate::broker::redrive::{Filter, Positions};
use crate::cli::CommandError;
use crate::kafka::client::{Cluster, CommittedOffset};
use crate::types::{LeaderEpoch, Offset, PartitionIndex};

pub(super) async fn load(
    cluster: &mut Cluster,
    queue: &Queue<'_>,
) -> Result<Positions, CommandError> {
    let mut positions = Positions::default();
    for listed in cluster.list_groups(&[], &[]).await? {
        let Some(filter) = Positions::filter_of(queue.group, &listed.group) else { continue };
        let committed = cluster.committed(&listed.group).await?.into_iter();
        let of_queue = committed.filter(|it| it.topic == queue.topic);
        positions.add(filter, of_queue.map(|it| (it.partition, it.offset)).collect());
    }
    Ok(positions)
}

/// Records that everything below `offset` that matches `filter` has been redriven.
pub(super) async fn commit(
    cluster: &mut Cluster,
    queue: &Queue<'_>,
    filter: &Filter,
    (partition, offset): (PartitionIndex, Offset),
) -> Result<(), CommandError> {
    let (group, topic) = (Positions::group_id(queue.group, filter), queue.topic.clone());
    let position = CommittedOffset { topic, partition, offset, leader_epoch: LeaderEpoch::NONE };
    let outcomes = cluster.commit(&group, &[position]).await?;
    match outcomes.iter().find_map(|outcome| outcome.refused) {
        None => Ok(()),
        Some(code) => Err(CommandError::Failed(format!(
            "cannot save the position of the redrive in group {group:?}: {code:?}"
        ))),
    }
}
