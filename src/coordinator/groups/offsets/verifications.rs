//! Transactional commits that await verification by the transaction coordinator (KIP-890).
//!
//! This is soft state: waiting commits fail when the shard is unloaded. Effect ids are random, so a
//! result that arrives after a reload matches nothing.

use std::collections::HashMap;

use highwater_types::{ProducerId, TransactionMarker, TransactionVersion, Uuid};

use super::unverified_commit::{UnverifiedCommit, producer_of};
use crate::TransactionalId;
use crate::groups::VerifyTransaction;

/// The first TxnOffsetCommit version that adds the partition to the transaction implicitly
/// (KIP-890).
const IMPLICIT_ADD_SINCE: i16 = 5;

/// The most memory that waiting commits may use per shard: about ten thousand single-partition
/// commits, while verification takes milliseconds. Further commits fail with
/// `COORDINATOR_NOT_AVAILABLE`, which clients retry.
pub(crate) const WAITING_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The result of queueing an unverified commit.
#[derive(Debug)]
pub(crate) enum Enqueued {
    /// The commit is queued, and the caller must emit this verification request.
    NeedsRequest(VerifyTransaction),
    /// The commit is queued for a verification that is already in flight.
    AlreadyInFlight,
    /// The queue is full.
    Full(UnverifiedCommit),
}

/// The verifications in flight in a shard, by producer id.
#[derive(Debug, Default)]
pub struct Verifications {
    by_producer: HashMap<ProducerId, Vec<Verification>>,
    waiting_bytes: usize,
}

/// One verification request and the commits that wait for it.
#[derive(Debug)]
struct Verification {
    request: VerifyTransaction,
    /// In arrival order.
    waiting: Vec<UnverifiedCommit>,
}

impl Verifications {
    /// The memory used by waiting commits.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Queues a commit until its transaction is verified.
    pub(crate) fn enqueue(
        &mut self,
        waiting: UnverifiedCommit,
        new_id: impl FnOnce() -> Uuid,
    ) -> Enqueued {
        let bytes = waiting.bytes();
        if self.waiting_bytes + bytes > WAITING_BYTES_MAX {
            return Enqueued::Full(waiting);
        }
        self.waiting_bytes += bytes;
        let call = &waiting.call;
        let producer = producer_of(&call.request);
        let version = match call.version {
            IMPLICIT_ADD_SINCE.. => TransactionVersion::V2,
            _ => TransactionVersion::V1,
        };
        let id = &call.request.transactional_id;
        let of_producer = self.by_producer.entry(producer.id).or_default();
        let known = of_producer.iter_mut().find(|known| {
            let request = &known.request;
            (request.producer, request.version) == (producer, version)
                && request.transactional_id.as_str() == id.as_str()
        });
        if let Some(known) = known {
            known.waiting.push(waiting);
            return Enqueued::AlreadyInFlight;
        }
        let transactional_id = TransactionalId::new(id);
        let request = VerifyTransaction { errand: new_id(), transactional_id, producer, version };
        of_producer.push(Verification { request: request.clone(), waiting: vec![waiting] });
        Enqueued::NeedsRequest(request)
    }

    /// Removes and returns the commits that wait for the given effect.
    pub(crate) fn take(&mut self, producer: ProducerId, effect_id: Uuid) -> Vec<UnverifiedCommit> {
        self.take_if(producer, |request| request.errand == effect_id)
    }

    /// Removes and returns the commits whose transaction `marker` may have ended.
    pub(crate) fn take_ended(&mut self, marker: &TransactionMarker) -> Vec<UnverifiedCommit> {
        self.take_if(marker.producer.id, |request| {
            // Under transaction version 2, the next transaction has the epoch of the previous
            // marker.
            request.version == TransactionVersion::V1 || request.producer != marker.producer
        })
    }

    fn take_if(
        &mut self,
        producer: ProducerId,
        is_taken: impl Fn(&VerifyTransaction) -> bool,
    ) -> Vec<UnverifiedCommit> {
        let Some(of_producer) = self.by_producer.get_mut(&producer) else { return Vec::new() };
        let taken = of_producer.extract_if(.., |known| is_taken(&known.request));
        let taken: Vec<UnverifiedCommit> = taken.flat_map(|known| known.waiting).collect();
        self.waiting_bytes -= taken.iter().map(UnverifiedCommit::bytes).sum::<usize>();
        if of_producer.is_empty() {
            self.by_producer.remove(&producer);
        }
        taken
    }
}
