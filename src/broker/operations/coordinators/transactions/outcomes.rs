//! Asks the transaction coordinator what became of transactions that are open in a partition: its
//! shards, and then their logs. A producer id does not name its shard, so in a cluster every broker
//! is asked.

use std::sync::Arc;

use futures_util::future::join_all;
use highwater_broker_partitions::registry::transactions::by_producer;
use highwater_broker_peers::peer_requests;
use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::transactions::{OutcomeQuery, RecordedOutcome, TransactionShard};
use highwater_env::{Step, off_thread};
use highwater_types::wire::wire_structs;
use highwater_types::{
    PartitionIndex, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TopicName,
    TopicPartition, TransactionResult,
};

use crate::coordinators::Coordinators;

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
    /// From a leader to a coordinator.
    struct FindOutcomes {
        transactions: Vec<OpenInPartition>,
        shards: Vec<PartitionIndex> [1..],
        /// If not, a transaction that is not covered is reported as unavailable.
        reads_logs: bool [1..] = true,
    }

    struct OpenInPartition {
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        topic: String,
        index: PartitionIndex,
    }
}

peer_requests! {
    /// One for each transaction, in order. Empty if the request is invalid.
    3 FindOutcomes -> Vec<i8>;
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
        if !self.partitions.deployment.leaders_can_move() {
            let shards = self.own_shards::<TransactionShard>();
            return self.find_in(&shards, queries, previous_marker).await;
        }
        // Nearly all are covered, so no broker reads its logs until that is ruled out.
        let transactions = Vec::from_iter(queries.iter().map(OpenInPartition::of));
        let request = FindOutcomes { transactions, shards: Vec::new(), reads_logs: false };
        let mut views = self.ask_all_brokers(request).await;
        let uncovered = uncovered_in(&views);
        if !uncovered.is_empty() {
            let transactions = uncovered.iter().map(|index| OpenInPartition::of(&queries[*index]));
            let request =
                FindOutcomes { transactions: transactions.collect(), ..FindOutcomes::default() };
            for (index, view) in uncovered.iter().zip(self.ask_all_brokers(request).await) {
                views[*index] = view;
            }
        }
        views
    }

    pub(crate) fn serve_outcomes(self: &Arc<Self>, request: FindOutcomes) -> Step<Vec<i8>> {
        let queries: Option<_> = request.transactions.iter().map(OpenInPartition::parse).collect();
        let Some(queries) = queries else { return Step::Now(Vec::new()) };
        let shards = request.shards;
        let this = Arc::clone(self);
        Step::later(async move {
            let views = match request.reads_logs {
                true => this.find_in(&shards, queries, |_| None).await,
                false => this.find_covered(&shards, queries).await,
            };
            views.into_iter().map(CoordinatorView::code).collect()
        })
    }

    /// Sends the request to each coordinator, for its shards.
    async fn ask_all_brokers(&self, request: FindOutcomes) -> Vec<CoordinatorView> {
        let count = request.transactions.len();
        let Some(brokers) = self.shards_by_broker::<TransactionShard>() else {
            return vec![CoordinatorView::Unavailable; count];
        };
        let calls = brokers.into_iter().map(|(broker, shards)| {
            self.router.call(broker, FindOutcomes { shards, ..request.clone() })
        });
        let mut views = vec![CoordinatorView::Recorded(RecordedOutcome::UnknownProducer); count];
        for response in join_all(calls).await {
            let codes = response.unwrap_or_default();
            for (index, view) in views.iter_mut().enumerate() {
                let found = codes.get(index).and_then(|code| CoordinatorView::from_code(*code));
                *view = view.or_better(found.unwrap_or(CoordinatorView::Unavailable));
            }
        }
        views
    }

    async fn find_in(
        self: &Arc<Self>,
        shards: &[PartitionIndex],
        queries: Vec<OutcomeQuery>,
        previous_marker: impl Fn(usize) -> Option<Timestamp> + Send + 'static,
    ) -> Vec<CoordinatorView> {
        let mut views = self.find_covered(shards, queries.clone()).await;
        let uncovered = uncovered_in(&views);
        if uncovered.is_empty() {
            return views;
        }
        let shards = self.without_empty::<TransactionShard>(shards).await;
        let partitions = Arc::clone(&self.partitions);
        let search = move || {
            let complete = |index: &usize| OutcomeQuery {
                previous_marker: previous_marker(*index),
                ..queries[*index].clone()
            };
            let queries = Vec::from_iter(uncovered.iter().map(complete));
            let recorded = partitions.read_outcomes_in(&shards, &queries);
            for (index, recorded) in uncovered.into_iter().zip(recorded) {
                views[index] =
                    recorded.map_or(CoordinatorView::Unavailable, CoordinatorView::Recorded);
            }
            views
        };
        off_thread(search).await
    }

    /// A query for which no loaded shard will send a marker gets [`CoordinatorView::Unavailable`].
    async fn find_covered(
        &self,
        shards: &[PartitionIndex],
        queries: Vec<OutcomeQuery>,
    ) -> Vec<CoordinatorView> {
        let mut views = vec![CoordinatorView::Unavailable; queries.len()];
        let by_producer = by_producer(&queries);
        let visit = move |covered: &mut Vec<usize>, shard: &ShardView<'_, TransactionShard>| {
            for (_, current) in shard.hard.active() {
                let indexes = by_producer.get(&current.producer.id).into_iter().flatten();
                covered.extend(indexes.filter(|index| queries[**index].is_covered_by(current)));
            }
        };
        for index in self.fold_each_of(shards, Vec::new(), visit).await.0 {
            views[index] = CoordinatorView::Covered;
        }
        views
    }
}

fn uncovered_in(views: &[CoordinatorView]) -> Vec<usize> {
    (0..views.len()).filter(|index| views[*index] != CoordinatorView::Covered).collect()
}

impl CoordinatorView {
    fn code(self) -> i8 {
        (0..).zip(VIEWS).find(|(_, view)| *view == self).map_or(0, |(code, _)| code)
    }

    fn from_code(code: i8) -> Option<Self> {
        VIEWS.get(usize::try_from(code).ok()?).copied()
    }

    /// Combines the views of two sets of shards. A producer is unknown only if both say so.
    fn or_better(self, other: Self) -> Self {
        let rank = |view: &Self| match view {
            Self::Recorded(RecordedOutcome::UnknownProducer) => 0,
            Self::Unavailable => 1,
            Self::Recorded(RecordedOutcome::InDoubt) => 2,
            Self::Recorded(_) => 3,
            Self::Covered => 4,
        };
        std::cmp::max_by_key(self, other, rank)
    }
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
