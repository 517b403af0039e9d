//! Which dead letters have been redriven.
//!
//! A redrive commits its position in the dead-letter topic to the consumer group `__redrive.GROUP`,
//! followed by its filter. A dead letter has been redriven if it matches a filter whose position is
//! beyond it, so runs with different filters neither repeat nor hide each other's records.

use std::collections::BTreeMap;

use super::Queue;
use super::filter::Filter;
use super::letter::Letter;
use crate::cli::CommandError;
use crate::kafka::client::{Cluster, CommittedOffset};
use crate::types::{LeaderEpoch, Offset, PartitionIndex};

#[derive(Debug)]
pub(super) struct Positions(Vec<(Filter, BTreeMap<PartitionIndex, Offset>)>);

impl Positions {
    pub(super) async fn load(
        cluster: &mut Cluster,
        queue: &Queue<'_>,
    ) -> Result<Self, CommandError> {
        let (prefix, mut all) = (group_id(queue, &Filter::default()), Vec::new());
        for listed in cluster.list_groups(&[], &[]).await? {
            let Some(filter) = listed.group.strip_prefix(&prefix).and_then(Filter::decode) else {
                continue;
            };
            let committed = cluster.committed(&listed.group).await?.into_iter();
            let of_queue = committed.filter(|it| it.topic == queue.topic);
            all.push((filter, of_queue.map(|it| (it.partition, it.offset)).collect()));
        }
        Ok(Self(all))
    }

    /// Records that everything below `offset` that matches `filter` has been redriven.
    pub(super) async fn commit(
        cluster: &mut Cluster,
        queue: &Queue<'_>,
        filter: &Filter,
        (partition, offset): (PartitionIndex, Offset),
    ) -> Result<(), CommandError> {
        let (group, topic) = (group_id(queue, filter), queue.topic.clone());
        let position =
            CommittedOffset { topic, partition, offset, leader_epoch: LeaderEpoch::NONE };
        let outcomes = cluster.commit(&group, &[position]).await?;
        match outcomes.iter().find_map(|outcome| outcome.refused) {
            None => Ok(()),
            Some(code) => Err(CommandError::Failed(format!(
                "cannot save the position of the redrive in group {group:?}: {code:?}"
            ))),
        }
    }

    /// The offset below which nothing is left for a redrive with `filter`.
    pub(super) fn resume_at(&self, filter: &Filter, partition: PartitionIndex) -> Offset {
        let covering = self.0.iter().filter(|(it, _)| it == filter || *it == Filter::default());
        covering.filter_map(|(_, at)| at.get(&partition)).copied().max().unwrap_or(Offset::ZERO)
    }

    pub(super) fn read_content(&self) -> bool {
        self.0.iter().any(|(filter, _)| filter.reads_content())
    }

    pub(super) fn is_redriven(&self, partition: PartitionIndex, letter: &Letter) -> bool {
        self.0.iter().any(|(filter, at)| {
            at.get(&partition).is_some_and(|at| letter.record.offset < *at)
                && filter.matches(letter)
        })
    }
}

fn group_id(queue: &Queue<'_>, filter: &Filter) -> String {
    format!("__redrive.{}{}", queue.group, filter.encode())
}
