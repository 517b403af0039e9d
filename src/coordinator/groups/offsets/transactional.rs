//! TxnOffsetCommit, and the markers that end transactions (Kafka's
//! `CoordinatorRuntime.scheduleTransactionalWriteOperation` and
//! `OffsetMetadataManager.commitTransactionalOffset`).
//!
//! The first commit of a transaction waits until the transaction coordinator verifies that this
//! partition is part of it, which guarantees that a marker will follow. A marker that arrives
//! during verification may have ended that very transaction. The waiting commits are then rejected,
//! so that no hanging transaction is created.

use highwater_types::error_code::ErrorCode;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, ProducerId, TransactionMarker, Uuid};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::commit::{self, RequestedOffset, exceeds_length};
use super::committed::CommittedOffsets;
use super::producer_state::{self, ProducerStatus};
use super::records::OffsetCommitValue;
use super::verifications::{Enqueued, UnverifiedCommit, producer_of};
use super::{delete, member_epochs};
use crate::GroupId;
use crate::groups::commands::code_of;
use crate::groups::{
    Call, GroupEffect, GroupKind, GroupRecord, GroupReply, GroupShard, GroupTurn, MarkerError,
    classic, with_group,
};
use crate::machine::Token;
use crate::transactions::TransactionError;

/// The first version that supports `TRANSACTION_ABORTABLE` (KIP-890).
const ABORTABLE_SINCE: i16 = 4;

/// The first version that supports `GROUP_ID_NOT_FOUND` and `STALE_MEMBER_EPOCH`.
const PRECISE_ERRORS_SINCE: i16 = 6;

/// Handles TxnOffsetCommit. The offsets take effect when the transaction commits.
pub(crate) fn commit_in_transaction(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: Call<TxnOffsetCommitRequest>,
    token: Token,
) {
    if call.request.group_id.is_empty() {
        return reject(turn, &call, token, ErrorCode::InvalidGroupId);
    }
    match shard.producers.status(producer_of(&call.request)) {
        ProducerStatus::Fenced => reject(turn, &call, token, ErrorCode::InvalidProducerEpoch),
        ProducerStatus::InTransaction => commit(shard, turn, &call, token),
        ProducerStatus::NoTransaction => {
            let waiting = UnverifiedCommit::of(call, token);
            match shard.verifications.enqueue(waiting, || turn.new_id()) {
                Enqueued::NeedsRequest(verification) => {
                    turn.emit(GroupEffect::VerifyTransaction(verification))
                }
                Enqueued::AlreadyInFlight => {}
                Enqueued::Full(commit) => {
                    reject(turn, &commit.call, commit.token, ErrorCode::CoordinatorNotAvailable);
                }
            }
        }
    }
}

pub(crate) fn complete_verification(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    producer: ProducerId,
    effect_id: Uuid,
    result: Result<(), TransactionError>,
) {
    // No commit is waiting if a marker arrived first, or if the shard was reloaded since.
    for UnverifiedCommit { call, token } in shard.verifications.take(producer, effect_id) {
        let status = shard.producers.status(producer_of(&call.request));
        match result {
            // A newer producer epoch was seen during verification.
            Ok(()) if status == ProducerStatus::Fenced => {
                reject(turn, &call, token, ErrorCode::InvalidProducerEpoch);
            }
            Ok(()) => with_group(shard, turn, &call.request.group_id, |shard, turn| {
                commit(shard, turn, &call, token);
            }),
            Err(error) => reject(turn, &call, token, error_code(error, call.version)),
        }
    }
}

/// Writes a transaction marker, whether or not the transaction has offsets in this shard.
pub(crate) fn write_marker(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    marker: TransactionMarker,
) -> Result<(), MarkerError> {
    shard.producers.check_marker(&marker)?;
    for UnverifiedCommit { call, token } in shard.verifications.take_ended(&marker) {
        reject(turn, &call, token, ErrorCode::InvalidTxnState);
    }
    turn.write_marker(marker);
    shard.producers.record_marker(&marker);
    producer_state::schedule(shard, turn);
    Ok(())
}

/// A commit for a known partition does not count as growth, because its memory is freed when the
/// transaction ends.
pub(crate) fn transactional_commit_grows(
    known: &CommittedOffsets,
    request: &TxnOffsetCommitRequest,
) -> bool {
    offsets_of(request).any(|at| commit::offset_grows(known, &request.group_id, at))
}

pub(super) fn offsets_of(
    request: &TxnOffsetCommitRequest,
) -> impl Iterator<Item = RequestedOffset<'_>> + Clone {
    request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|at| RequestedOffset {
            topic: &topic.name,
            partition: at.partition_index,
            metadata: at.committed_metadata.as_deref().unwrap_or(""),
        })
    })
}

/// Maps a verification error as Kafka does (`AddPartitionsToTxnManager` and
/// `handleOperationException`).
fn error_code(error: TransactionError, version: i16) -> ErrorCode {
    match error {
        TransactionError::InvalidRequest => ErrorCode::InvalidRequest,
        TransactionError::InvalidTimeout => ErrorCode::InvalidTransactionTimeout,
        TransactionError::InvalidProducerIdMapping => ErrorCode::InvalidProducerIdMapping,
        TransactionError::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        TransactionError::ConcurrentTransactions => ErrorCode::ConcurrentTransactions,
        TransactionError::Abortable if version >= ABORTABLE_SINCE => {
            ErrorCode::TransactionAbortable
        }
        TransactionError::InvalidState | TransactionError::Abortable => ErrorCode::InvalidTxnState,
        TransactionError::NotFound => ErrorCode::TransactionalIdNotFound,
        TransactionError::NotAvailable => ErrorCode::CoordinatorNotAvailable,
    }
}

/// Writes the offsets of a verified transaction, if the group accepts the commit.
fn commit(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: &Call<TxnOffsetCommitRequest>,
    token: Token,
) {
    let offsets = offsets_of(&call.request);
    let allowed = check(shard, turn, call)
        .and_then(|()| commit::admit(turn, &call.request.group_id, offsets));
    if let Err(error) = allowed {
        return reject(turn, call, token, error);
    }
    let group = GroupId::new(&call.request.group_id);
    let topics = call.request.topics.iter();
    let topics =
        topics.map(|topic| commit_topic(shard, turn, &call.request, &group, topic)).collect();
    producer_state::schedule(shard, turn);
    let response = TxnOffsetCommitResponse::default().with_topics(topics);
    turn.respond(token, GroupReply::CommitInTransaction(response));
}

/// Validates the commit against the group. Unlike OffsetCommit, this ignores the rebalance state,
/// does not renew the session, and accepts a request that names no member.
fn check(
    shard: &GroupShard,
    turn: &GroupTurn<'_>,
    call: &Call<TxnOffsetCommitRequest>,
) -> Result<(), ErrorCode> {
    let request = &call.request;
    let checked = match GroupKind::of(shard, turn.hard(), &request.group_id) {
        Some(GroupKind::Consumer | GroupKind::Streams) => {
            member_epochs::check_commit_in_transaction(turn, request)
        }
        Some(GroupKind::Classic) => classic::check_commit_in_transaction(shard, request),
        // The group has no members.
        Some(GroupKind::Simple) if request.generation_id_or_member_epoch >= 0 => {
            Err(ErrorCode::UnknownMemberId)
        }
        None if request.generation_id_or_member_epoch >= 0 => Err(ErrorCode::GroupIdNotFound),
        Some(GroupKind::Simple) | None => Ok(()),
    };
    checked.map_err(|code| match code {
        ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch
            if call.version < PRECISE_ERRORS_SINCE =>
        {
            ErrorCode::IllegalGeneration
        }
        code => code,
    })
}

fn commit_topic(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    request: &TxnOffsetCommitRequest,
    group: &GroupId,
    requested: &TxnOffsetCommitRequestTopic,
) -> TxnOffsetCommitResponseTopic {
    let producer = producer_of(request);
    let topic = turn.image.topic(&requested.name);
    topic_response(requested, |partition| {
        // The topic was deleted after the request arrived.
        let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let metadata = partition.committed_metadata.as_deref().unwrap_or("");
        if exceeds_length(metadata, shard.settings.offset_metadata_max_bytes) {
            return Err(ErrorCode::OffsetMetadataTooLarge);
        }
        let value = OffsetCommitValue {
            offset: Offset::new(partition.committed_offset),
            leader_epoch: LeaderEpoch::new(partition.committed_leader_epoch),
            metadata: metadata.to_owned(),
            commit_timestamp: turn.now.wall,
            expire_timestamp: None,
            topic_id: topic.id,
        };
        let index = PartitionIndex::new(partition.partition_index);
        delete::before_commit(shard, turn, group, &topic.name, index);
        let record = GroupRecord::OffsetCommit {
            group: group.clone(),
            topic: topic.name.clone(),
            partition: index,
            value: Some(value),
        };
        turn.write_pending(producer, record);
        shard.producers.record_write(producer);
        shard.metrics.group_offset_commits.increment();
        Ok(())
    })
}

fn reject(
    turn: &mut GroupTurn<'_>,
    call: &Call<TxnOffsetCommitRequest>,
    token: Token,
    error: ErrorCode,
) {
    turn.respond(token, transactional_commit_error(&call.request, error));
}

/// The response that fails every partition of `request`.
pub(crate) fn transactional_commit_error(
    request: &TxnOffsetCommitRequest,
    error: ErrorCode,
) -> GroupReply {
    let topics = request.topics.iter().map(|topic| topic_response(topic, |_| Err(error)));
    let response = TxnOffsetCommitResponse::default().with_topics(topics.collect());
    GroupReply::CommitInTransaction(response)
}

fn topic_response(
    requested: &TxnOffsetCommitRequestTopic,
    mut outcome: impl FnMut(&TxnOffsetCommitRequestPartition) -> Result<(), ErrorCode>,
) -> TxnOffsetCommitResponseTopic {
    let partitions = requested.partitions.iter().map(|partition| {
        TxnOffsetCommitResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(code_of(outcome(partition)))
    });
    TxnOffsetCommitResponseTopic::default()
        .with_name(requested.name.clone())
        .with_partitions(partitions.collect())
}
