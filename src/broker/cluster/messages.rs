//! The requests with which a broker takes partitions from their running leader, or leaves a
//! failover to another broker.

use std::time::Duration;

use highwater_broker_peers::router::PartitionRef;
use highwater_broker_peers::{PeerRequest, peer_requests};
use highwater_storage::remote::wal::{AdoptedId, LogId};
use highwater_types::wire::wire_structs;
use highwater_types::{LeaderEpoch, Uuid};

/// The partitions of one round pause together, and their logs are opened together.
pub(super) const ROUND_PARTITIONS_MAX: usize = 256;

wire_structs! {
    /// Asks the leader to stop serving some of the partitions, and to upload their logs.
    struct HandOver {
        /// The write-ahead log of the sender.
        wal: Uuid = Uuid::ZERO,
        /// The sequence of the object that the leader is to write there.
        sequence: i64,
        /// The leader takes back what the sender has not adopted after this time.
        timeout_ms: i32,
        /// False once the sender has waited long enough for the tiering of large logs.
        may_tier_first: bool,
        partitions: Vec<LedPartition>,
    }

    struct LedPartition {
        partition: PartitionRef,
        leader_epoch: LeaderEpoch,
    }

    struct HandedOver {
        error: Option<String>,
        /// Those of the requested partitions that the object stands for. Without any, there is
        /// none.
        partitions: Vec<PartitionRef>,
        /// The size of its batches.
        bytes: i64,
    }

    /// Tells the leader that the sender has given up the partitions that it has requested.
    struct CancelHandOver {
        wal: Uuid = Uuid::ZERO,
    }

    /// Asks a broker to adopt the partitions of a source WAL that the sender should lead.
    struct StandIn {
        source_wal: Uuid = Uuid::ZERO,
    }
}

impl PeerRequest for HandOver {
    const KEY: i16 = 500;
    type Response = HandedOver;

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms.try_into().unwrap_or(0))
    }
}

peer_requests! {
    /// Whether any partition was waiting for the sender.
    501 CancelHandOver -> bool;
    /// Whether the receiver reaches the WAL store, and will try.
    503 StandIn -> bool;
}

impl HandOver {
    pub(super) fn object(&self) -> AdoptedId {
        AdoptedId { wal: self.wal.into(), sequence: self.sequence.cast_unsigned() }
    }
}

impl LedPartition {
    pub(super) fn log_id(&self) -> LogId {
        (self.partition.topic_id, self.partition.index)
    }
}
