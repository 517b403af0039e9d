//! DescribeProducers and WriteTxnMarkers, which tools use to find and abort hanging transactions
//! (KIP-664).

use std::sync::Arc;

use highwater_broker_partitions::registry::{Lookup, OpenPartitionError};
use highwater_env::BoxFuture;
use highwater_log::ActiveProducer;
use highwater_types::{ProducerEpoch, ProducerIdAndEpoch, TopicPartition, TransactionMarker};

use super::markers::WriteMarkerError;
use crate::coordinators::Coordinators;

/// One producer's entry in a WriteTxnMarkers request.
#[derive(Clone, Debug)]
pub struct WriteMarker {
    pub marker: TransactionMarker,
    pub partitions: Vec<TopicPartition>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DescribeProducersError {
    /// UNKNOWN_TOPIC_OR_PARTITION.
    #[error("there is no such partition")]
    UnknownPartition,
    /// NOT_LEADER_OR_FOLLOWER.
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// KAFKA_STORAGE_ERROR.
    #[error("the log directory failed")]
    Storage,
}

impl Coordinators {
    /// Handles WriteTxnMarkers: writes each transaction marker once, without retries and without
    /// informing the transaction coordinator. Returns one result per marker and partition, in
    /// order, once the written markers are durable.
    pub fn write_transaction_markers(
        self: &Arc<Self>,
        requested: Vec<WriteMarker>,
    ) -> BoxFuture<Vec<Vec<Result<(), WriteMarkerError>>>> {
        let coordinators = Arc::clone(self);
        Box::pin(async move {
            let mut results = Vec::with_capacity(requested.len());
            for WriteMarker { marker, partitions } in &requested {
                let ProducerIdAndEpoch { id, epoch } = marker.producer;
                results.push(match id.get() < 0 || epoch == ProducerEpoch::NONE {
                    true => partitions.iter().map(|_| Err(WriteMarkerError::NoProducer)).collect(),
                    false => coordinators.write_markers(marker, partitions).await,
                });
            }
            results
        })
    }

    /// Returns the active producers of a partition, ordered by id. Blocks if the log must be
    /// opened.
    pub fn describe_producers(
        &self,
        found: Lookup,
    ) -> Result<Vec<ActiveProducer>, DescribeProducersError> {
        let opened = found.open_existing().map_err(|error| match error {
            OpenPartitionError::Removed => DescribeProducersError::UnknownPartition,
            OpenPartitionError::NotLeader(_) => DescribeProducersError::NotLeader,
            _ => DescribeProducersError::Storage,
        });
        let Some(partition) = opened? else { return Ok(Vec::new()) };
        if partition.is_retired() {
            return Err(match partition.is_released() {
                true => DescribeProducersError::NotLeader,
                false => DescribeProducersError::UnknownPartition,
            });
        }
        if partition.directory().is_offline() {
            return Err(DescribeProducersError::Storage);
        }
        Ok(partition.lock().log.active_producers())
    }
}
