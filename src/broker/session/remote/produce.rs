//! Appends batches on their leaders, and waits until they are durable.
//!
//! The leader responds after the append, and a second request waits. So a stream's next batches
//! follow in order without waiting for the object store, as on a single node.
//!
//! A leader epoch and an offset identify a batch, so any later leader can tell whether it has it.
//! The outcome is therefore known even if the leader that took the append has failed since.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker_operations::data::produce::WhileMoving;
use highwater_broker_partitions::partition::SyncWaiter;
use highwater_broker_peers::router::PartitionRef;
use highwater_coordinator::transactions::TransactionError;
use highwater_log::{Appended, validate_framing};
use highwater_security::Principal;
use highwater_types::wire::wire_structs;
use highwater_types::{LeaderEpoch, Offset, Timestamp, TransactionVersion};

use super::codes::{decode_produce_error, encode_produce_error};
use super::route::{
    Located, Operation, Parts, Served, Unserved, from_ms, open_logs, partition_of, route, to_ms,
};
use crate::session::{Caller, ListenerId, Session};
use crate::{
    Acks, Broker, Lookup, Partition, PartitionAppendError, Produce, ProduceBatch, ProduceError,
    ProduceTransaction, Produced, Step, UnknownOutcome,
};

wire_structs! {
    struct Append {
        /// For the rights on the targets of scheduled records. Null if no ACLs apply.
        producer: Option<Producer>,
        zstd_allowed: bool,
        transactional_id: Option<String>,
        is_transaction_v2: bool,
    }

    struct Producer {
        principal_type: String,
        principal_name: String,
        host: String,
    }

    struct AppendOutcome {
        error_code: i8,
        error_message: String,
        base_offset: Offset,
        end_offset: Offset,
        log_append_time: Timestamp,
        log_start_offset: Offset,
        is_duplicate: bool,
        leader_epoch: LeaderEpoch,
    }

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

impl Session {
    /// The caller's rights on the topics have been checked.
    pub(crate) fn produce_on_leaders(&self, request: Produce) -> Step<Produced> {
        let Produce { acks, timeout, zstd_allowed, transaction, batches } = request;
        let version = transaction.as_ref().map(|transaction| transaction.version);
        let append = Append {
            producer: self.subject().map(|_| Producer::of(self.caller())),
            zstd_allowed,
            is_transaction_v2: version == Some(TransactionVersion::V2),
            transactional_id: transaction.map(|transaction| transaction.id.as_str().to_owned()),
        };
        let targets: Vec<_> = batches.iter().map(|batch| partition_of(&batch.partition)).collect();
        let parts =
            targets.iter().cloned().zip(batches.into_iter().map(|batch| batch.records)).collect();
        let broker = Arc::clone(self.broker());
        Step::serial(async move {
            let outcomes = route(&broker, append, parts).await.into_iter().zip(targets);
            let written = outcomes.map(|(outcome, target)| outcome?.into_written(target));
            let written: Vec<_> = written.collect();
            if acks == Acks::None {
                return Step::Now(written.into_iter().map(|result| Ok(result?.appended)).collect());
            }
            Step::later(async move { wait_until_durable(&broker, written, timeout).await })
        })
    }
}

impl Operation for Append {
    const KEY: i16 = 300;

    type Part = Bytes;
    type Outcome = AppendOutcome;

    /// The leader recognizes a repeated batch of an idempotent producer.
    fn is_repeatable(records: &Bytes) -> bool {
        validate_framing(records, true).is_ok_and(|header| header.has_producer_id())
    }

    async fn serve(self, broker: Arc<Broker>, parts: Parts<Self>) -> Served<Self> {
        let (mut located, records): (Vec<_>, Vec<_>) = open_logs(parts).await.into_iter().unzip();
        // An outcome has the leader epoch from the located log, so no other may take the batch.
        for located in located.iter_mut().filter(|located| located.lookup.lacks_leader()) {
            located.lookup = Lookup::Unknown;
        }
        let request = self.into_request(&broker, &located, records);
        let produced = broker.data_plane.produce_with(request, WhileMoving::Fail).finish().await;
        let outcomes = produced.into_iter().zip(&located).map(|(result, located)| match result {
            Ok(appended) => Some(AppendOutcome::of(appended, located)),
            Err(error) if has_no_effect(&error) && located.has_moved(&broker) => None,
            Err(ProduceError::Transaction(TransactionError::NotAvailable)) => None,
            Err(error) => {
                let (error_code, error_message) = encode_produce_error(error);
                Some(AppendOutcome { error_code, error_message, ..AppendOutcome::default() })
            }
        });
        outcomes.collect()
    }
}

/// Only a failed or pending write can have left a batch in the log.
fn has_no_effect(error: &ProduceError) -> bool {
    !matches!(
        error,
        ProduceError::Append(PartitionAppendError::Log(_)) | ProduceError::OutcomeUnknown(_)
    )
}

impl Append {
    fn into_request(self, broker: &Arc<Broker>, found: &[Located], records: Vec<Bytes>) -> Produce {
        let producer =
            self.producer.map(|producer| Session::new(Arc::clone(broker), producer.into_caller()));
        let batches = found.iter().zip(records).map(|(located, records)| {
            let mut batch = ProduceBatch::new(located.lookup.clone(), records);
            batch.rights = producer.as_ref().and_then(Session::write_rights);
            batch
        });
        let version =
            if self.is_transaction_v2 { TransactionVersion::V2 } else { TransactionVersion::V1 };
        Produce {
            // The syncs are requested all the same.
            acks: Acks::None,
            timeout: Duration::ZERO,
            zstd_allowed: self.zstd_allowed,
            transaction: self
                .transactional_id
                .map(|id| ProduceTransaction { id: id.as_str().into(), version }),
            batches: batches.collect(),
        }
    }
}

impl Producer {
    fn of(caller: &Caller) -> Self {
        Self {
            principal_type: caller.principal.principal_type().to_owned(),
            principal_name: caller.principal.name().to_owned(),
            host: caller.address.ip().to_string(),
        }
    }

    fn into_caller(self) -> Caller {
        let host: IpAddr = self.host.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let principal = Principal::new(&self.principal_type, &self.principal_name);
        Caller { principal, ..Caller::anonymous((host, 0).into(), ListenerId::Http) }
    }
}

impl AppendOutcome {
    fn of(appended: Appended, located: &Located) -> Self {
        // A duplicate can be of an earlier epoch.
        let leader_epoch = located.lookup.as_open().map_or(LeaderEpoch::NONE, |partition| {
            let stored = partition.offsets().view.epoch_at(appended.base_offset);
            stored.unwrap_or_else(|| partition.leader_epoch())
        });
        Self {
            base_offset: appended.base_offset,
            end_offset: appended.end_offset,
            log_append_time: appended.log_append_time,
            log_start_offset: appended.log_start,
            is_duplicate: appended.duplicate,
            leader_epoch,
            ..Self::default()
        }
    }

    fn into_written(self, target: PartitionRef) -> Result<Written, ProduceError> {
        if self.error_code != 0 {
            return Err(decode_produce_error(self.error_code, self.error_message));
        }
        let appended = Appended {
            base_offset: self.base_offset,
            end_offset: self.end_offset,
            log_append_time: self.log_append_time,
            log_start: self.log_start_offset,
            duplicate: self.is_duplicate,
        };
        Ok(Written { target, leader_epoch: self.leader_epoch, appended })
    }
}

impl From<Unserved> for ProduceError {
    fn from(unserved: Unserved) -> Self {
        match unserved {
            Unserved::UnknownPartition => Self::UnknownPartition,
            Unserved::NoLeader => Self::NoLeader,
            Unserved::NoResponse(leader) => UnknownOutcome::NoResponse(leader).into(),
        }
    }
}

/// A batch that a leader has appended.
#[derive(Debug)]
pub(super) struct Written {
    pub(super) target: PartitionRef,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) appended: Appended,
}

async fn wait_until_durable(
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
            let partition = located.lookup.as_open().filter(|partition| batch.is_in(partition));
            if let Some(partition) = &partition {
                partition.add_sync_waiter(batch.end_offset, &waiter);
            }
            in_log.push(partition.is_some());
        }
        // After a timeout, each partition's synced offset shows what is still unsynced.
        let _ = broker.env.clock.timeout(self.wait(), waiter.completed()).await;
        let outcomes = parts.iter().zip(in_log).map(|((located, batch), is_in_log)| {
            let is_durable =
                located.lookup.as_open()?.synced_offset() >= batch.end_offset && is_in_log;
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
