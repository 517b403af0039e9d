//! What only the leader knows about a log: its offsets, its size and its producer state.

use std::collections::HashMap;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_peers::router::PartitionRef;
use highwater_log::ActiveProducer;
use highwater_metadata::Topic;
use highwater_security::acl::{self, Resource};
use highwater_types::wire::{NoneAs, StructReader, StructWriter, Wire, WireError, wire_structs};
use highwater_types::{
    Offset, PartitionIndex, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp,
};
use tokio::runtime::Handle;

use super::route::{Located, NoArguments, Operation, Parts, Served, Unserved, partition_of, route};
use crate::session::monitoring::inventory::{DescribableLog, DescribableLogs, LogSummary, Sizes};
use crate::session::{LeaderError, Session, TopicRef};
use crate::{BoxFuture, Broker, DescribeProducersError, off_thread};

wire_structs! {
    struct DescribeLogs {
        with_sizes: bool,
    }

    struct FindSequence {
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
    }

    struct LastSequence {
        is_offline: bool,
        /// -1 if the producer has not written to the partition in this epoch.
        sequence: i32,
    }

    struct Producers {
        /// `None` if the log cannot be read.
        producers: Option<Vec<Producer>>,
    }

    struct Producer {
        id: ProducerId,
        epoch: ProducerEpoch,
        last_sequence: i32,
        last_timestamp: Timestamp,
        coordinator_epoch: i32,
        transaction_start: Option<Offset> as NoneAs<-1>,
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ListProducers;

impl Session {
    /// The logs of `topics`, which the caller has found in its metadata. In a cluster this asks the
    /// leaders, and a log whose leader does not respond soon is unavailable.
    pub fn logs_for_describe<'a>(
        &self,
        topics: impl Iterator<Item = &'a Topic>,
        sizes: Sizes,
    ) -> BoxFuture<DescribableLogs> {
        let session = self.clone();
        if !self.routes_to_leaders() {
            return Box::pin(ready(DescribableLogs::new(session, None)));
        }
        let mut names = Vec::new();
        for topic in topics {
            let indexes = (0..).take(topic.partitions.len()).map(PartitionIndex::new);
            names.extend(indexes.map(|index| (topic.id, index)));
        }
        let parts = names.iter().map(|(id, index)| (PartitionRef::new(*id, *index), NoArguments));
        let operation = DescribeLogs { with_sizes: sizes == Sizes::With };
        let parts = parts.collect();
        Box::pin(async move {
            let outcomes = route(session.broker(), operation, parts).await;
            let outcomes = names.into_iter().zip(outcomes);
            let known = outcomes.filter_map(|(at, outcome)| Some((at, outcome.ok()?)));
            DescribableLogs::new(session, Some(known.collect()))
        })
    }

    /// The sequence number of the last record that `producer` has written to a partition.
    pub async fn last_sequence(
        &self,
        topic: &str,
        partition: PartitionIndex,
        producer: ProducerIdAndEpoch,
    ) -> Result<Option<i32>, LeaderError<DescribeProducersError>> {
        self.authorize(acl::Operation::Read, Resource::topic(topic))
            .map_err(LeaderError::Denied)?;
        let operation = FindSequence { producer_id: producer.id, producer_epoch: producer.epoch };
        let parts = vec![(partition_of(&self.find(TopicRef::Name(topic), partition)), NoArguments)];
        match route(self.broker(), operation, parts).await.remove(0) {
            Ok(last) if last.is_offline => {
                Err(LeaderError::Failed(DescribeProducersError::Storage))
            }
            Ok(last) => Ok((last.sequence >= 0).then_some(last.sequence)),
            Err(Unserved::UnknownPartition) => {
                Err(LeaderError::Failed(DescribeProducersError::UnknownPartition))
            }
            Err(Unserved::NoLeader | Unserved::NoResponse(_)) => Err(LeaderError::NotLeader),
        }
    }

    /// Kafka's followers respond to DescribeProducers from their copy, and `kafka-transactions.sh
    /// find-hanging --broker-id` fails if one does not. A follower here has no copy, so it asks the
    /// leader.
    ///
    /// Leaves out the partitions that this broker does not follow, that the caller may not read,
    /// or whose leader does not respond soon. Blocks.
    pub fn followed_producers<'a>(
        &self,
        partitions: impl Iterator<Item = (&'a str, PartitionIndex)>,
    ) -> HashMap<(&'a str, PartitionIndex), Vec<ActiveProducer>> {
        if !self.leaders_can_move() {
            return HashMap::new();
        }
        let metadata = self.metadata();
        let node = self.node_id();
        let followed = partitions.filter_map(|(name, index)| {
            let topic = metadata.topic_for(acl::Operation::Read, TopicRef::Name(name)).ok()??;
            let state = topic.partition(index)?;
            let is_follower = state.leader != node && state.replicas.contains(&node);
            is_follower.then(|| ((name, index), (PartitionRef::new(topic.id, index), NoArguments)))
        });
        let (names, parts): (Vec<_>, Vec<_>) = followed.unzip();
        let outcomes = Handle::current().block_on(route(self.broker(), ListProducers, parts));
        let known = names.into_iter().zip(outcomes).filter_map(|(name, outcome)| {
            Some((name, outcome.ok()?.producers?.iter().map(Producer::to_active).collect()))
        });
        known.collect()
    }
}

impl Operation for DescribeLogs {
    const KEY: i16 = 305;

    type Part = NoArguments;
    type Outcome = LogSummary;

    /// A listing is more useful with gaps than late.
    const LEADER_WAIT_MAX: Duration = Duration::from_secs(2);

    async fn serve(self, broker: Arc<Broker>, parts: Parts<Self>) -> Served<Self> {
        let summarize = move |(located, _): (Located, NoArguments)| {
            let log = DescribableLog::local(located.lookup.clone());
            let (start, end) = log.offsets().unwrap_or((Offset::NONE, Offset::NONE));
            let size = if self.with_sizes { log.size_bytes() } else { None };
            // The local segments are only a cache.
            let open = located.lookup.as_open();
            let remote_bytes = open.map_or(0, |partition| partition.offsets().view.remote_bytes());
            let size = size.and_then(|size| i64::try_from(size + remote_bytes).ok());
            (!located.has_moved(&broker)).then(|| LogSummary {
                log_start_offset: start,
                high_watermark: end,
                size_bytes: size.unwrap_or(-1),
                ..LogSummary::default()
            })
        };
        off_thread(move || parts.into_iter().map(summarize).collect()).await
    }
}

impl Operation for FindSequence {
    const KEY: i16 = 306;

    type Part = NoArguments;
    type Outcome = LastSequence;

    async fn serve(self, broker: Arc<Broker>, parts: Parts<Self>) -> Served<Self> {
        let find = move |(located, _): (Located, NoArguments)| {
            let described = broker.coordinators.describe_producers(located.lookup.clone());
            let producers = located.unless_moved(&broker, described)?;
            let own = (self.producer_id, self.producer_epoch);
            let found =
                producers.iter().flatten().find(|producer| (producer.id, producer.epoch) == own);
            let sequence = found.map_or(-1, |found| found.last_sequence);
            Some(LastSequence { is_offline: producers.is_err(), sequence })
        };
        off_thread(move || parts.into_iter().map(find).collect()).await
    }
}

impl Operation for ListProducers {
    const KEY: i16 = 400;

    type Part = NoArguments;
    type Outcome = Producers;

    /// The caller holds an admin permit meanwhile.
    const LEADER_WAIT_MAX: Duration = Duration::from_secs(2);

    async fn serve(self, broker: Arc<Broker>, parts: Parts<Self>) -> Served<Self> {
        let list = move |(located, _): (Located, NoArguments)| {
            let described = broker.coordinators.describe_producers(located.lookup.clone());
            let active = located.unless_moved(&broker, described)?.ok();
            let producers = active.map(|producers| producers.iter().map(Producer::new).collect());
            Some(Producers { producers })
        };
        off_thread(move || parts.into_iter().map(list).collect()).await
    }
}

impl Wire for ListProducers {
    fn read(_: &mut StructReader<'_>, _: i16) -> Result<Self, WireError> {
        Ok(Self)
    }

    fn write(&self, _: &mut StructWriter, _: i16) {}
}

impl Producer {
    fn new(active: &ActiveProducer) -> Self {
        Self {
            id: active.id,
            epoch: active.epoch,
            last_sequence: active.last_sequence,
            last_timestamp: active.last_timestamp,
            coordinator_epoch: active.coordinator_epoch,
            transaction_start: active.transaction_start,
        }
    }

    fn to_active(&self) -> ActiveProducer {
        ActiveProducer {
            id: self.id,
            epoch: self.epoch,
            last_sequence: self.last_sequence,
            last_timestamp: self.last_timestamp,
            coordinator_epoch: self.coordinator_epoch,
            transaction_start: self.transaction_start,
        }
    }
}
