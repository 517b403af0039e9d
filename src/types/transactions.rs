//! Transactional producers and transaction markers.

use std::fmt;

use super::{ProducerEpoch, ProducerId};

/// A producer id with its epoch (Kafka's `ProducerIdAndEpoch`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProducerIdAndEpoch {
    pub id: ProducerId,
    /// The producer epoch. A higher epoch fences lower ones.
    pub epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    /// No producer: −1 and −1.
    pub const NONE: Self = Self { id: ProducerId::NONE, epoch: ProducerEpoch::NONE };
}

impl fmt::Display for ProducerIdAndEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "producer {} epoch {}", self.id, self.epoch)
    }
}

/// How a transaction ends (Kafka's `TransactionResult`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransactionResult {
    /// The transaction's records become visible to `read_committed` consumers.
    Commit,
    /// `read_committed` consumers skip the transaction's records.
    Abort,
}

/// A transaction marker, which ends a transaction in one partition (Kafka's
/// `EndTransactionMarker`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionMarker {
    /// The transaction's producer. The marker's epoch is higher than that of the records under
    /// transaction version 2 (KIP-890), or if the producer was fenced.
    pub producer: ProducerIdAndEpoch,
    pub outcome: TransactionResult,
    /// The leader epoch of the coordinator's partition. Markers from an older coordinator are
    /// rejected.
    pub coordinator_epoch: i32,
    pub version: TransactionVersion,
}

/// The transaction protocol, as selected by the client's request versions (Kafka's
/// `TransactionVersion`). Versions 0 and 1 differ only in the coordinator's record format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum TransactionVersion {
    /// Partitions are added with AddPartitionsToTxn, and the epoch does not change between
    /// transactions (KIP-98).
    #[default]
    V1,
    /// Partitions are added implicitly by Produce, and the epoch is bumped after every transaction
    /// (KIP-890).
    V2,
}
