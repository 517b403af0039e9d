//! Waits until appended batches are durable.
//!
//! A leader epoch and an offset identify a batch, so any later leader can tell whether it has it.
//! The outcome is therefore known even if the leader that took the append has failed since.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::partition::SyncWaiter;
use highwater_broker_peers::router::PartitionRef;
use highwater_log::Appended;
use highwater_types::wire::wire_structs;
use highwater_types::{LeaderEpoch, Offset};

use super::route::{Operation, Parts, Served, Unserved, from_ms, open_logs, route, to_ms};
use crate::{Broker, Partition, ProduceError, Produced, UnknownOutcome};

/// A batch that a leader has appended.
#[derive(Debug)]
pub(super) struct Written {
    pub(super) target: PartitionRef,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) appended: Appended,
}

wire_structs! {
    struct AwaitDurable {
        timeout_ms: i32,
    }

    struct BatchEnd {
        leader_epoch: LeaderEpoch,
        end_offset: Offset,
    }

    struct Durability {
        is_in_log: bool,
        is_durable: bool,
    }
}

pub(super) async fn wait(
    broker: &Arc<Broker>,
    written: Vec<Result<Written, ProduceError>>,
    timeout: Duration,
) -> Produced {
    let parts = written.iter().flatten().map(|batch| {
        let end_offset = batch.appended.end_offset;
        (batch.target, BatchEnd { leader_epoch: batch.leader_epoch, end_offset })
    });
    let operation = AwaitDurable { timeout_ms: to_ms(timeout) };
    let parts = parts.collect();
    let mut outcomes = route(broker, operation, parts).await.into_iter();
    let results = written.into_iter().map(|written| {
        let appended = written?.appended;
        match outcomes.next().expect("one outcome per appended batch") {
            Ok(Durability { is_durable: true, .. }) => Ok(appended),
            Ok(Durability { is_in_log: true, .. }) => Err(ProduceError::TimedOut),
            Ok(_) => Err(ProduceError::NotDurable),
            Err(Unserved::NoLeader) => Err(UnknownOutcome::LeaderLost.into()),
            Err(unserved) => Err(unserved.into()),
        }
    });
    results.collect()
}

impl Operation for AwaitDurable {
    const KEY: i16 = 301;

    type Part = BatchEnd;
    type Outcome = Durability;

    fn wait(&self) -> Duration {
        from_ms(self.timeout_ms)
    }

    async fn serve(self, broker: Arc<Broker>, parts: Parts<Self>) -> Served<Self> {
        let parts = open_logs(parts).await;
        let waiter = SyncWaiter::new();
        let mut in_log = Vec::with_capacity(parts.len());
        for (located, batch) in &parts {
            let partition = located.partition().filter(|partition| batch.is_in(partition));
            if let Some(partition) = &partition {
                partition.add_sync_waiter(batch.end_offset, &waiter);
            }
            in_log.push(partition.is_some());
        }
        // After a timeout, each partition's synced offset shows what is still unsynced.
        let _ = broker.env.clock.timeout(self.wait(), waiter.completed()).await;
        let outcomes = parts.iter().zip(in_log).map(|((located, batch), is_in_log)| {
            let is_durable = located.partition()?.synced_offset() >= batch.end_offset && is_in_log;
            (is_durable || !located.has_moved(&broker))
                .then_some(Durability { is_in_log, is_durable })
        });
        outcomes.collect()
    }
}

impl BatchEnd {
    fn is_in(&self, partition: &Partition) -> bool {
        let view = partition.offsets().view;
        let epoch = self.leader_epoch;
        let last_offset = self.end_offset.plus(-1);
        let is_of_epoch =
            partition.leader_epoch() == epoch || view.epoch_at(last_offset) == Some(epoch);
        is_of_epoch && last_offset < view.log_end
    }
}
