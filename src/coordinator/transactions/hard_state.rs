//! The hard state of a shard: the latest record of each transactional id.
//!
//! An id without an open transaction is stored packed, in about 30 bytes plus the id itself.

use std::collections::{HashMap, HashSet};

use highwater_types::{
    ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TopicPartition, TransactionVersion,
};

use super::{Transaction, TransactionRecord, TransactionState};
use crate::TransactionalId;
use crate::machine::Entry;
use crate::packed::{PackedMap, Packer, ScanCursor, Unpacker};

/// The estimated size of an open transaction: its entry, its timer and its topic ids.
const ID_BYTES: usize = size_of::<TransactionalId>() * 2 + size_of::<Transaction>() + 400;

/// The estimated size of a partition. It is stored twice while markers are written, and may own its
/// topic name.
const PARTITION_BYTES: usize = size_of::<TopicPartition>() * 2 + 48;

#[derive(Debug, Default)]
pub struct TransactionsHard {
    /// Ids whose transaction is ongoing or prepared.
    active: HashMap<TransactionalId, Transaction>,
    active_bytes: usize,
    idle: PackedMap,
    /// Ids that have not been idle since a loss in the log; see `losses`.
    doubtful: HashSet<TransactionalId>,
    doubtful_bytes: usize,
}

impl TransactionsHard {
    pub(super) fn lookup(&self, id: &str) -> Option<Transaction> {
        self.active.get(id).cloned().or_else(|| self.idle.get(id).map(unpack))
    }

    /// Ids whose ongoing transaction an external system decides, in arbitrary order.
    pub fn two_phase_ids(&self) -> impl Iterator<Item = &TransactionalId> {
        self.active().filter_map(|(id, transaction)| {
            let is_ongoing = transaction.state == TransactionState::Ongoing;
            (is_ongoing && transaction.deadline().is_none()).then_some(id)
        })
    }

    /// Ids whose transaction is ongoing or prepared, in arbitrary order.
    pub fn active(&self) -> impl Iterator<Item = (&TransactionalId, &Transaction)> {
        self.active.iter()
    }

    /// Ids without an open transaction, in arbitrary order.
    pub fn idle(&self) -> impl Iterator<Item = (&str, Transaction)> {
        self.idle.iter().map(|(id, packed)| (id, unpack(packed)))
    }

    /// The next idle ids of a scan, each with the time of its last use.
    pub(super) fn scan_idle(
        &self,
        cursor: &mut ScanCursor,
        ids_max: usize,
    ) -> Vec<(Timestamp, &str)> {
        let entries = self.idle.scan(cursor, ids_max).into_iter();
        entries.map(|(id, packed)| (Timestamp::new(Unpacker::new(packed).int()), id)).collect()
    }

    pub(super) fn bytes(&self) -> usize {
        self.active_bytes + self.doubtful_bytes + self.idle.footprint_bytes()
    }

    pub(super) fn doubtful(&self) -> &HashSet<TransactionalId> {
        &self.doubtful
    }

    pub(super) fn apply_loss(&mut self) {
        let idle = self.idle.iter().map(|(id, _)| TransactionalId::from(id));
        self.doubtful = self.active.keys().cloned().chain(idle).collect();
        let ids: usize = self.doubtful.iter().map(|id| id.as_str().len()).sum();
        self.doubtful_bytes = ids + self.doubtful.capacity() * size_of::<TransactionalId>();
    }

    pub(super) fn apply(&mut self, entry: &Entry<TransactionRecord>) {
        // Neither Kafka nor this broker writes to this topic transactionally.
        let Entry::Record(TransactionRecord { id, value }) = entry else { return };
        let is_idle = value.as_ref().is_none_or(|(transaction, _)| transaction.state.is_idle());
        if is_idle && self.doubtful.remove(id) && self.doubtful.is_empty() {
            self.doubtful.shrink_to_fit();
            self.doubtful_bytes = 0;
        }
        let before = self.active.remove(id);
        self.active_bytes -= before.as_ref().map_or(0, |before| bytes_of(id, before));
        match value {
            Some((idle, _)) if idle.state.is_idle() => {
                self.idle.insert(id.as_str(), pack(idle).as_bytes());
                return;
            }
            Some((transaction, _)) => {
                self.active_bytes += bytes_of(id, transaction);
                self.active.insert(id.clone(), transaction.clone());
            }
            None => {}
        }
        if before.is_none() {
            self.idle.remove(id.as_str());
        }
    }
}

/// The time of the last use comes first, for scans. An idle id has no partitions.
fn pack(idle: &Transaction) -> Packer {
    let mut packer = Packer::default();
    packer.int(idle.last_update.get());
    packer.int(idle.producer.id.get());
    packer.int(idle.producer.epoch.get());
    packer.int(idle.previous_id.get());
    packer.int(idle.next_id.get());
    packer.int(idle.next_epoch.get());
    packer.int(idle.last_epoch.get());
    packer.int(idle.timeout_ms);
    packer.int(idle.state.id());
    let start = (idle.start != Timestamp::NONE).then(|| idle.start.get());
    packer.int(start.is_some());
    packer.int(start.map_or(0, |start| start.wrapping_sub(idle.last_update.get())));
    packer.int(idle.version == TransactionVersion::V2);
    packer
}

fn unpack(packed: &[u8]) -> Transaction {
    let mut fields = Unpacker::new(packed);
    let last_update = Timestamp::new(fields.int());
    Transaction {
        last_update,
        producer: ProducerIdAndEpoch {
            id: ProducerId::new(fields.int()),
            epoch: ProducerEpoch::new(fields.int()),
        },
        previous_id: ProducerId::new(fields.int()),
        next_id: ProducerId::new(fields.int()),
        next_epoch: ProducerEpoch::new(fields.int()),
        last_epoch: ProducerEpoch::new(fields.int()),
        timeout_ms: fields.int(),
        state: TransactionState::of_id(fields.int()).expect("a state was packed"),
        start: match (fields.int::<i8>(), fields.int::<i64>()) {
            (0, _) => Timestamp::NONE,
            (_, relative) => Timestamp::new(relative.wrapping_add(last_update.get())),
        },
        version: match fields.int::<i8>() {
            0 => TransactionVersion::V1,
            _ => TransactionVersion::V2,
        },
        partitions: std::sync::Arc::default(),
    }
}

fn bytes_of(id: &TransactionalId, transaction: &Transaction) -> usize {
    ID_BYTES + id.as_str().len() + transaction.partitions.len() * PARTITION_BYTES
}
