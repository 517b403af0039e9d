//! Asks the transaction coordinator what became of transactions that are open in a partition: its
//! shards, then their logs, and in a cluster the controller.

use std::sync::Arc;

use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::transactions::{OutcomeQuery, RecordedOutcome, TransactionShard};
use highwater_types::wire::wire_structs;
use highwater_types::{
    PartitionIndex, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TopicName,
    TopicPartition, TransactionResult,
};

use crate::coordinators::Coordinators;
use crate::peers::PeerRequest;
use crate::registry::recorded_outcomes::by_producer;
use crate::router::Router;
use crate::step::{Step, off_thread};

/// What the coordinator says about an open transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CoordinatorView {
    /// It will send the partition a marker.
    Covered,
    /// It will send none, and its log says this.
    Recorded(RecordedOutcome),
    Unavailable,
}

/// The index is the code on the wire.
const VIEWS: [CoordinatorView; 8] = [
    CoordinatorView::Unavailable,
    CoordinatorView::Covered,
    CoordinatorView::Recorded(RecordedOutcome::Ended(TransactionResult::Commit)),
    CoordinatorView::Recorded(RecordedOutcome::Ended(TransactionResult::Abort)),
    CoordinatorView::Recorded(RecordedOutcome::Pending),
    CoordinatorView::Recorded(RecordedOutcome::NeverEnded),
    CoordinatorView::Recorded(RecordedOutcome::UnknownProducer),
    CoordinatorView::Recorded(RecordedOutcome::InDoubt),
];

wire_structs! {
    /// From a leader to the controller.
    struct FindOutcomes {
        transactions: Vec<OpenInPartition>,
    }

    struct OpenInPartition {
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        topic: String,
        index: PartitionIndex,
    }
}

impl PeerRequest for FindOutcomes {
    const KEY: i16 = 3;
    /// One for each transaction, in order. Empty if the receiver is not the coordinator.
    type Response = Vec<i8>;
}

impl Coordinators {
    /// Returns a view for each query. `previous_marker` completes the query with the given index,
    /// if the coordinator's log has to be read, and may block. It is not used in a cluster, where a
    /// marker's time is not that of the coordinator's clock.
    pub(super) async fn find_outcomes(
        self: &Arc<Self>,
        queries: Vec<OutcomeQuery>,
        previous_marker: impl Fn(usize) -> Option<Timestamp> + Send + 'static,
    ) -> Vec<CoordinatorView> {
        if !self.partitions.is_coordinator() {
            return find_at_controller(&self.router, &queries).await;
        }
        let uncovered = self.uncovered(queries.clone()).await;
        let mut views = vec![CoordinatorView::Covered; queries.len()];
        if uncovered.is_empty() {
            return views;
        }
        let has_one_clock = !self.partitions.deployment.leaders_can_move();
        let this = Arc::clone(self);
        let search = move || {
            let complete = |index: &usize| OutcomeQuery {
                previous_marker: has_one_clock.then(|| previous_marker(*index)).flatten(),
                ..queries[*index].clone()
            };
            let recorded =
                this.partitions.read_outcomes(&uncovered.iter().map(complete).collect::<Vec<_>>());
            for (index, recorded) in uncovered.into_iter().zip(recorded) {
                views[index] =
                    recorded.map_or(CoordinatorView::Unavailable, CoordinatorView::Recorded);
            }
            views
        };
        off_thread(search).await
    }

    pub(crate) fn serve_outcomes(self: &Arc<Self>, request: FindOutcomes) -> Step<Vec<i8>> {
        let queries: Option<_> = request.transactions.iter().map(OpenInPartition::parse).collect();
        let Some(queries) = queries.filter(|_| self.partitions.is_coordinator()) else {
            return Step::Now(Vec::new());
        };
        let code_of =
            |view| (0..).zip(VIEWS).find(|entry| entry.1 == view).map_or(0, |entry| entry.0);
        let this = Arc::clone(self);
        Step::later(async move {
            this.find_outcomes(queries, |_| None).await.into_iter().map(code_of).collect()
        })
    }

    /// Returns the indexes of the queries for which no loaded shard will send a marker.
    async fn uncovered(&self, queries: Vec<OutcomeQuery>) -> Vec<usize> {
        let mut is_covered = vec![false; queries.len()];
        let by_producer = by_producer(&queries);
        let visit = move |covered: &mut Vec<usize>, shard: &ShardView<'_, TransactionShard>| {
            for (_, current) in shard.hard.active() {
                let indexes = by_producer.get(&current.producer.id).into_iter().flatten();
                covered.extend(indexes.filter(|index| queries[**index].is_covered_by(current)));
            }
        };
        for index in self.fold_shards(Vec::new(), visit).await.0 {
            is_covered[index] = true;
        }
        (0..is_covered.len()).filter(|index| !is_covered[*index]).collect()
    }
}

async fn find_at_controller(router: &Router, queries: &[OutcomeQuery]) -> Vec<CoordinatorView> {
    let transactions = queries.iter().map(OpenInPartition::of).collect();
    let codes = router.call_controller(FindOutcomes { transactions }).await.unwrap_or_default();
    let view_at = |index| VIEWS.get(usize::try_from(*codes.get(index)?).ok()?).copied();
    (0..queries.len()).map(|index| view_at(index).unwrap_or(CoordinatorView::Unavailable)).collect()
}

impl OpenInPartition {
    fn of(query: &OutcomeQuery) -> Self {
        Self {
            producer_id: query.producer.id,
            producer_epoch: query.producer.epoch,
            topic: query.partition.topic.as_str().to_owned(),
            index: query.partition.partition,
        }
    }

    fn parse(&self) -> Option<OutcomeQuery> {
        let topic = TopicName::new(&self.topic).ok()?;
        Some(OutcomeQuery {
            producer: ProducerIdAndEpoch { id: self.producer_id, epoch: self.producer_epoch },
            partition: TopicPartition { topic, partition: self.index },
            last_timestamp: Timestamp::NONE,
            previous_marker: None,
        })
    }
}
