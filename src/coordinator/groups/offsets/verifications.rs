//! Transactional commits that await verification by the transaction coordinator (KIP-890).
//!
//! This is soft state: waiting commits fail when the shard is unloaded. Effect ids are random, so a
//! result that arrives after a reload matches nothing.
//!
//! The strings of a request are slices of its frame, which keeps the connection's whole read buffer
//! alive. The connection accounts for that buffer only while it is open, so a waiting request is
//! copied and counted as state of its shard.

use std::collections::HashMap;

use highwater_types::{
    ProducerEpoch, ProducerId, ProducerIdAndEpoch, TransactionMarker, TransactionVersion, Uuid,
};
use kafka_protocol::messages::TxnOffsetCommitRequest;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use crate::TransactionalId;
use crate::groups::commands::text;
use crate::groups::{Call, VerifyTransaction};
use crate::machine::Token;

/// The first TxnOffsetCommit version that adds the partition to the transaction implicitly
/// (KIP-890).
const IMPLICIT_ADD_SINCE: i16 = 5;

/// The most memory that waiting commits may use per shard: about ten thousand single-partition
/// commits, while verification takes milliseconds. Further commits fail with
/// `COORDINATOR_NOT_AVAILABLE`, which clients retry.
pub(crate) const WAITING_BYTES_MAX: usize = 4 * 1024 * 1024;

#[derive(Debug)]
pub(crate) enum Enqueued {
    /// The commit is queued, and the caller must emit this verification request.
    NeedsRequest(VerifyTransaction),
    /// The commit is queued for a verification that is already in flight.
    AlreadyInFlight,
    Full(Box<UnverifiedCommit>),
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
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    pub(crate) fn enqueue(
        &mut self,
        waiting: UnverifiedCommit,
        new_id: impl FnOnce() -> Uuid,
    ) -> Enqueued {
        let bytes = waiting.bytes();
        if self.waiting_bytes + bytes > WAITING_BYTES_MAX {
            return Enqueued::Full(Box::new(waiting));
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
        let request =
            VerifyTransaction { effect_id: new_id(), transactional_id, producer, version };
        of_producer.push(Verification { request: request.clone(), waiting: vec![waiting] });
        Enqueued::NeedsRequest(request)
    }

    pub(crate) fn take(&mut self, producer: ProducerId, effect_id: Uuid) -> Vec<UnverifiedCommit> {
        self.take_if(producer, |request| request.effect_id == effect_id)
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

#[derive(Debug)]
pub(crate) struct UnverifiedCommit {
    pub(crate) call: Call<TxnOffsetCommitRequest>,
    pub(crate) token: Token,
}

impl UnverifiedCommit {
    /// Copies the request, which releases its frame.
    pub(crate) fn of(call: Call<TxnOffsetCommitRequest>, token: Token) -> Self {
        let Call { version, client, request, .. } = call;
        Self { call: Call::new(version, client, copy(request)), token }
    }

    pub(crate) fn bytes(&self) -> usize {
        let request = &self.call.request;
        let strings = [&request.transactional_id.0, &request.group_id.0, &request.member_id];
        let strings = strings.into_iter().chain(&request.group_instance_id);
        let topics = request.topics.iter().map(topic_bytes);
        size_of::<Self>() + strings.map(|text| text.len()).sum::<usize>() + topics.sum::<usize>()
    }
}

pub(crate) fn producer_of(request: &TxnOffsetCommitRequest) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        id: ProducerId::new(request.producer_id.0),
        epoch: ProducerEpoch::new(request.producer_epoch),
    }
}

fn topic_bytes(topic: &TxnOffsetCommitRequestTopic) -> usize {
    let metadata = topic.partitions.iter().filter_map(|at| at.committed_metadata.as_ref());
    let strings = topic.name.len() + metadata.map(|text| text.len()).sum::<usize>();
    let partitions = topic.partitions.len() * size_of::<TxnOffsetCommitRequestPartition>();
    size_of::<TxnOffsetCommitRequestTopic>() + partitions + strings
}

/// Copies the request into owned strings. Unknown tagged fields are dropped.
fn copy(request: TxnOffsetCommitRequest) -> TxnOffsetCommitRequest {
    TxnOffsetCommitRequest::default()
        .with_transactional_id(text(&request.transactional_id).into())
        .with_group_id(text(&request.group_id).into())
        .with_producer_id(request.producer_id)
        .with_producer_epoch(request.producer_epoch)
        .with_generation_id_or_member_epoch(request.generation_id_or_member_epoch)
        .with_member_id(text(&request.member_id))
        .with_group_instance_id(request.group_instance_id.as_deref().map(text))
        .with_topics(request.topics.iter().map(copy_topic).collect())
}

fn copy_topic(topic: &TxnOffsetCommitRequestTopic) -> TxnOffsetCommitRequestTopic {
    let partitions = topic.partitions.iter().map(|at| {
        TxnOffsetCommitRequestPartition::default()
            .with_partition_index(at.partition_index)
            .with_committed_offset(at.committed_offset)
            .with_committed_leader_epoch(at.committed_leader_epoch)
            .with_committed_metadata(at.committed_metadata.as_deref().map(text))
    });
    TxnOffsetCommitRequestTopic::default()
        .with_name(text(&topic.name).into())
        .with_partitions(partitions.collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use kafka_protocol::protocol::{Decodable, Encodable};

    use super::*;
    use crate::groups::Client;

    /// A request with every field set, decoded from a frame.
    fn in_frame() -> (TxnOffsetCommitRequest, Bytes) {
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(3)
            .with_committed_offset(4)
            .with_committed_leader_epoch(5)
            .with_committed_metadata(Some(text("metadata")));
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(text("topic").into())
            .with_partitions(vec![partition.clone(), partition.with_committed_metadata(None)]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text("id").into())
            .with_group_id(text("group").into())
            .with_producer_id(1.into())
            .with_producer_epoch(2)
            .with_generation_id_or_member_epoch(6)
            .with_member_id(text("member"))
            .with_group_instance_id(Some(text("instance")))
            .with_topics(vec![topic]);
        let mut frame = Vec::new();
        request.encode(&mut frame, 5).expect("version 5 has every field");
        let frame = Bytes::from(frame);
        let request = TxnOffsetCommitRequest::decode(&mut frame.clone(), 5).expect("just encoded");
        (request, frame)
    }

    #[test]
    fn copy_equals_the_request_and_releases_its_frame() {
        let (request, frame) = in_frame();
        let client = Client { id: Arc::from("client"), host: Arc::from("/127.0.0.1") };
        let call = Call::new(5, client, request.clone());
        let waiting = UnverifiedCommit::of(call, Token(1));
        assert_eq!(waiting.call.request, request);
        drop(request);
        assert!(frame.is_unique(), "the copy must not reference the frame");
        let strings = "id".len() + "group".len() + "member".len() + "instance".len();
        let topic = "topic".len() + "metadata".len();
        let structures = size_of::<UnverifiedCommit>()
            + size_of::<TxnOffsetCommitRequestTopic>()
            + 2 * size_of::<TxnOffsetCommitRequestPartition>();
        assert_eq!(waiting.bytes(), strings + topic + structures);
    }
}
