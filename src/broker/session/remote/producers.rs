//! The producer state of the partitions that list this broker as a follower.
//!
//! Kafka's followers respond to DescribeProducers from their copy, and `kafka-transactions.sh
//! find-hanging --broker-id` fails if one does not. A follower here has no copy, so it asks the
//! leader.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_peers::router::PartitionRef;
use highwater_log::ActiveProducer;
use highwater_security::acl;
use highwater_types::wire::{NoneAs, StructReader, StructWriter, Wire, WireError, wire_structs};
use highwater_types::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp};
use tokio::runtime::Handle;

use super::route::{Located, NoArguments, Operation, Parts, Served, route};
use crate::session::{Session, TopicRef};
use crate::{Broker, off_thread};

#[derive(Clone, Copy, Debug)]
pub(crate) struct ListProducers;

wire_structs! {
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

impl Session {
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
