//! TxnOffsetCommit and transaction markers. Error codes are those of Kafka 4.4.

use TransactionVersion::{V1, V2};
use highwater_types::error_code::ErrorCode;
use highwater_types::{
    ProducerEpoch, ProducerId, ProducerIdAndEpoch, TransactionMarker, TransactionVersion,
};
use kafka_protocol::messages::TxnOffsetCommitRequest;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::*;
use crate::groups::offsets::verifications::WAITING_BYTES_MAX;
use crate::groups::{GroupEffect, MarkerError, VerifyTransaction};
use crate::machine::{Token, TransactionResult, Write};
use crate::transactions::TransactionError;

/// API versions and their transaction versions: from v5 on, a commit adds the partition implicitly.
const VERSIONS: [(i16, TransactionVersion); 2] = [(4, V1), (5, V2)];

pub(super) fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id: ProducerId::new(id), epoch: ProducerEpoch::new(epoch) }
}

fn in_topic(topic: &str, partition: i32, offset: i64) -> TxnOffsetCommitRequestTopic {
    let partition = TxnOffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(-1)
        .with_committed_metadata(Some(text("")));
    TxnOffsetCommitRequestTopic::default()
        .with_name(text(topic).into())
        .with_partitions(vec![partition])
}

/// A commit of one offset of topic `t` that names no member.
pub(super) fn request(
    of: ProducerIdAndEpoch,
    group: &str,
    partition: i32,
    offset: i64,
) -> TxnOffsetCommitRequest {
    TxnOffsetCommitRequest::default()
        .with_transactional_id(text(&format!("tx-{}", of.id)).into())
        .with_group_id(text(group).into())
        .with_producer_id(of.id.get().into())
        .with_producer_epoch(of.epoch.get())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![in_topic("t", partition, offset)])
}

fn send(shard: &mut TestGroups, version: i16, request: TxnOffsetCommitRequest) -> Token {
    shard.send(GroupCommand::CommitInTransaction(call(version, request)))
}

/// The partitions' error codes, if the response has been sent.
fn response_codes(shard: &mut TestGroups, token: Token) -> Option<Vec<i16>> {
    match shard.take(token)? {
        GroupReply::CommitInTransaction(response) => {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            Some(partitions.map(|partition| partition.error_code).collect())
        }
        other => panic!("{other:?}"),
    }
}

/// Takes the one verification request emitted since the last call.
fn verification_request(shard: &mut TestGroups) -> VerifyTransaction {
    let emitted = std::mem::take(&mut shard.effects_emitted);
    let [GroupEffect::VerifyTransaction(verification)] = &emitted[..] else {
        panic!("{emitted:?}")
    };
    verification.clone()
}

fn complete_verification(
    shard: &mut TestGroups,
    verification: &VerifyTransaction,
    result: Result<(), TransactionError>,
) {
    let response = GroupCommand::TransactionVerified {
        effect_id: verification.effect_id,
        producer: verification.producer.id,
        verdict: result,
    };
    assert!(matches!(shard.call(response), GroupReply::TransactionVerified));
}

/// Sends a commit, and accepts its verification request if there is one.
pub(super) fn commit_in(
    shard: &mut TestGroups,
    version: i16,
    request: TxnOffsetCommitRequest,
) -> Vec<i16> {
    let token = send(shard, version, request);
    if !shard.effects_emitted.is_empty() {
        let verification = verification_request(shard);
        complete_verification(shard, &verification, Ok(()));
    }
    response_codes(shard, token).expect("a response")
}

pub(super) fn marker(
    of: ProducerIdAndEpoch,
    outcome: TransactionResult,
    version: TransactionVersion,
) -> TransactionMarker {
    TransactionMarker { producer: of, outcome, coordinator_epoch: 0, version }
}

pub(super) fn end(shard: &mut TestGroups, marker: TransactionMarker) -> Result<(), MarkerError> {
    match shard.call(GroupCommand::EndTransaction(marker)) {
        GroupReply::EndTransaction(taken) => taken,
        other => panic!("{other:?}"),
    }
}

fn with_topic() -> TestGroups {
    let mut shard = shard();
    shard.topic("t", 3);
    shard
}

#[test]
fn first_commit_of_a_transaction_waits_for_verification() {
    for (version, rules) in VERSIONS {
        let mut shard = with_topic();
        let p = producer(7, 3);
        let token = send(&mut shard, version, request(p, "g", 0, 5));
        assert_eq!(response_codes(&mut shard, token), None);
        assert!(shard.log.is_empty());
        let verification = verification_request(&mut shard);
        assert_eq!((verification.producer, verification.version), (p, rules));
        assert_eq!(verification.transactional_id.as_str(), "tx-7");
        complete_verification(&mut shard, &verification, Ok(()));
        assert_eq!(response_codes(&mut shard, token), Some(vec![0]));
        assert!(matches!(shard.log.entries(), [Write::Pending(by, _)] if *by == p));
        // The transaction is now open in this shard, for all of its groups.
        let token = send(&mut shard, version, request(p, "other", 1, 6));
        assert_eq!(response_codes(&mut shard, token), Some(vec![0]));
        assert!(shard.effects_emitted.is_empty());
    }
}

#[test]
fn waiting_commits_share_one_verification_and_keep_their_order() {
    let mut shard = with_topic();
    let p = producer(7, 0);
    let first = send(&mut shard, 5, request(p, "g", 0, 5));
    let second = send(&mut shard, 5, request(p, "g", 0, 6));
    let other = send(&mut shard, 5, request(p, "other", 0, 7));
    let verification = verification_request(&mut shard);
    complete_verification(&mut shard, &verification, Ok(()));
    for token in [first, second, other] {
        assert_eq!(response_codes(&mut shard, token), Some(vec![0]));
    }
    assert_eq!(end(&mut shard, marker(producer(7, 1), TransactionResult::Commit, V2)), Ok(()));
    assert_eq!(offset(&mut shard, "g", "t", 0), 6);
    assert_eq!(offset(&mut shard, "other", "t", 0), 7);
}

#[test]
fn waiting_commits_are_accounted_and_bounded() {
    const COORDINATOR_NOT_AVAILABLE: i16 = 15;
    let mut shard = with_topic();
    let p = producer(7, 3);
    let large = |partition| {
        let mut request = request(p, "g", partition, 5);
        let metadata = "m".repeat(WAITING_BYTES_MAX / 3);
        request.topics[0].partitions[0].committed_metadata = Some(text(&metadata));
        request
    };
    let before = shard.state_bytes();
    let waiting = [send(&mut shard, 5, large(0)), send(&mut shard, 5, large(1))];
    let verification = verification_request(&mut shard);
    assert!(shard.state_bytes() > before + WAITING_BYTES_MAX / 2);
    let token = send(&mut shard, 5, large(2));
    assert_eq!(response_codes(&mut shard, token), Some(vec![COORDINATOR_NOT_AVAILABLE]));
    let small = send(&mut shard, 5, request(p, "g", 2, 6));
    assert_eq!(response_codes(&mut shard, small), None, "a small commit still fits");
    complete_verification(
        &mut shard,
        &verification,
        Err(TransactionError::InvalidProducerIdMapping),
    );
    for token in waiting.into_iter().chain([small]) {
        assert_eq!(response_codes(&mut shard, token), Some(vec![49]));
    }
    assert_eq!(shard.state_bytes(), before);
    let token = send(&mut shard, 5, large(2));
    assert_eq!(response_codes(&mut shard, token), None, "a large commit fits again");
}

#[test]
fn commits_with_another_version_id_or_epoch_are_verified_separately() {
    let mut shard = with_topic();
    let p = producer(7, 0);
    send(&mut shard, 5, request(p, "g", 0, 5));
    send(&mut shard, 4, request(p, "g", 0, 5));
    let named = request(p, "g", 0, 5).with_transactional_id(text("another").into());
    send(&mut shard, 4, named);
    send(&mut shard, 4, request(producer(7, 1), "g", 0, 5));
    assert_eq!(shard.effects_emitted.len(), 4);
}

#[test]
fn verification_error_is_mapped_for_the_request_version() {
    use TransactionError as Why;
    for (why, version, code) in [
        (Why::InvalidRequest, 4, ErrorCode::InvalidRequest),
        (Why::InvalidProducerIdMapping, 0, ErrorCode::InvalidProducerIdMapping),
        (Why::ProducerFenced, 0, ErrorCode::InvalidProducerEpoch),
        (Why::ProducerFenced, 5, ErrorCode::InvalidProducerEpoch),
        (Why::ConcurrentTransactions, 3, ErrorCode::ConcurrentTransactions),
        (Why::ConcurrentTransactions, 5, ErrorCode::ConcurrentTransactions),
        (Why::InvalidState, 5, ErrorCode::InvalidTxnState),
        (Why::Abortable, 3, ErrorCode::InvalidTxnState),
        (Why::Abortable, 4, ErrorCode::TransactionAbortable),
        (Why::NotAvailable, 5, ErrorCode::CoordinatorNotAvailable),
    ] {
        let mut shard = with_topic();
        let token = send(&mut shard, version, request(producer(7, 0), "g", 0, 5));
        let verification = verification_request(&mut shard);
        complete_verification(&mut shard, &verification, Err(why));
        let response = response_codes(&mut shard, token);
        assert_eq!(response, Some(vec![code.number()]), "{why:?} in version {version}");
        assert!(shard.log.is_empty());
    }
}

#[test]
fn marker_during_verification_rejects_the_waiting_commits() {
    for (version, rules) in VERSIONS {
        let mut shard = with_topic();
        let p = producer(7, 0);
        let token = send(&mut shard, version, request(p, "g", 0, 5));
        let verification = verification_request(&mut shard);
        let ending = if rules == V1 { p } else { producer(7, 1) };
        assert_eq!(end(&mut shard, marker(ending, TransactionResult::Abort, rules)), Ok(()));
        let code = ErrorCode::InvalidTxnState.number();
        assert_eq!(response_codes(&mut shard, token), Some(vec![code]));
        complete_verification(&mut shard, &verification, Ok(()));
        assert!(matches!(shard.log.entries(), [Write::Marker(_)]), "nothing was written");
        let again = send(&mut shard, version, request(ending, "g", 0, 5));
        assert_eq!(response_codes(&mut shard, again), None);
        let second_verification = verification_request(&mut shard);
        assert_ne!(second_verification.effect_id, verification.effect_id);
    }
}

#[test]
fn v2_transaction_starts_in_the_epoch_of_the_previous_marker() {
    let mut shard = with_topic();
    let p = producer(7, 1);
    let token = send(&mut shard, 5, request(p, "g", 0, 5));
    let verification = verification_request(&mut shard);
    // The marker of the previous transaction, which ran in epoch 0.
    assert_eq!(end(&mut shard, marker(p, TransactionResult::Commit, V2)), Ok(()));
    assert_eq!(response_codes(&mut shard, token), None);
    complete_verification(&mut shard, &verification, Ok(()));
    assert_eq!(response_codes(&mut shard, token), Some(vec![0]));
    let late = end(&mut shard, marker(p, TransactionResult::Commit, V2));
    assert_eq!(late, Err(MarkerError::ProducerEpoch), "it would end the next transaction");
}

#[test]
fn older_producer_epoch_is_fenced_and_newer_one_is_verified() {
    let mut shard = with_topic();
    assert_eq!(commit_in(&mut shard, 5, request(producer(7, 4), "g", 0, 5)), [0]);
    let fenced = vec![ErrorCode::InvalidProducerEpoch.number()];
    let token = send(&mut shard, 5, request(producer(7, 3), "g", 0, 5));
    assert_eq!(response_codes(&mut shard, token), Some(fenced.clone()));
    assert!(shard.effects_emitted.is_empty());
    let token = send(&mut shard, 5, request(producer(7, 5), "g", 0, 5));
    assert_eq!(response_codes(&mut shard, token), None);
    let verification = verification_request(&mut shard);
    assert_eq!(verification.producer, producer(7, 5));
    complete_verification(&mut shard, &verification, Ok(()));
    assert_eq!(response_codes(&mut shard, token), Some(vec![0]));
    let token = send(&mut shard, 5, request(producer(7, 4), "g", 0, 5));
    assert_eq!(response_codes(&mut shard, token), Some(fenced));
}

#[test]
fn waiting_commit_is_fenced_by_a_newer_epoch_verified_first() {
    let mut shard = with_topic();
    let old = send(&mut shard, 5, request(producer(7, 3), "g", 0, 5));
    let old_verification = verification_request(&mut shard);
    assert_eq!(commit_in(&mut shard, 5, request(producer(7, 4), "g", 0, 6)), [0]);
    complete_verification(&mut shard, &old_verification, Ok(()));
    let fenced = vec![ErrorCode::InvalidProducerEpoch.number()];
    assert_eq!(response_codes(&mut shard, old), Some(fenced));
}

#[test]
fn fencing_survives_compaction_and_restart() {
    let mut shard = with_topic();
    assert_eq!(commit_in(&mut shard, 4, request(producer(7, 3), "g", 0, 5)), [0]);
    assert_eq!(end(&mut shard, marker(producer(7, 4), TransactionResult::Abort, V1)), Ok(()));
    for _ in 0..2 {
        let token = send(&mut shard, 4, request(producer(7, 3), "g", 0, 5));
        let fenced = ErrorCode::InvalidProducerEpoch.number();
        assert_eq!(response_codes(&mut shard, token), Some(vec![fenced]));
        // Compaction removes the transaction's records, but the log keeps its producer state.
        shard.log.compact();
        shard.restart();
    }
}

#[test]
fn marker_is_written_even_without_pending_offsets() {
    let mut shard = with_topic();
    let ending = marker(producer(7, 0), TransactionResult::Commit, V1);
    assert_eq!(end(&mut shard, ending), Ok(()));
    assert_eq!(shard.log.entries(), [Write::Marker(ending)]);
    assert_eq!(list(&shard, &[], &[]), []);
}

#[test]
fn markers_with_stale_producer_or_coordinator_epochs_are_rejected() {
    let by = |epoch, coordinator_epoch, version| TransactionMarker {
        producer: producer(7, epoch),
        outcome: TransactionResult::Abort,
        coordinator_epoch,
        version,
    };
    let fenced = Err(MarkerError::ProducerEpoch);
    let coordinator = Err(MarkerError::CoordinatorFenced);
    // After a marker with producer epoch 5 and coordinator epoch 3.
    for (late, taken) in [
        (by(5, 3, V1), Ok(())),
        (by(6, 3, V1), Ok(())),
        (by(4, 3, V1), fenced),
        (by(4, 9, V1), fenced),
        (by(5, 2, V1), coordinator),
        (by(6, 2, V2), coordinator),
        (by(5, 3, V2), Ok(())),
        (by(4, 3, V2), fenced),
    ] {
        let mut shard = with_topic();
        assert_eq!(end(&mut shard, by(5, 3, V1)), Ok(()));
        shard.restart();
        let written = shard.log.len();
        assert_eq!(end(&mut shard, late), taken, "{late:?}");
        assert_eq!(shard.log.len() - written, usize::from(taken.is_ok()), "{late:?}");
    }
    // While a transaction of epoch 5 is open.
    for (late, taken) in [
        (by(5, 0, V1), Ok(())),
        (by(5, 0, V2), fenced),
        (by(6, 0, V2), Ok(())),
        (by(4, 0, V1), fenced),
    ] {
        let mut shard = with_topic();
        assert_eq!(commit_in(&mut shard, 4, request(producer(7, 5), "g", 0, 1)), [0]);
        shard.restart();
        assert_eq!(end(&mut shard, late), taken, "{late:?}");
        assert_eq!(fetch(&mut shard, "g", "t", 0).error_code == 88, taken.is_err(), "{late:?}");
    }
}

#[test]
fn transactional_offsets_follow_the_outcome_across_restarts() {
    for (version, rules) in VERSIONS {
        for outcome in [TransactionResult::Commit, TransactionResult::Abort] {
            let mut shard = with_topic();
            let p = producer(7, 0);
            commit_simple(&mut shard, "g", "t", 0, 1);
            assert_eq!(commit_in(&mut shard, version, request(p, "g", 0, 5)), [0]);
            shard.restart();
            let read = fetch(&mut shard, "g", "t", 0);
            assert_eq!((read.error_code, read.committed_offset), (88, -1));
            assert_eq!(fetch_all(&mut shard, "g"), [("t".to_owned(), 0, 1)]);
            // The transaction is still open in this shard, so no verification is needed.
            let token = send(&mut shard, version, request(p, "g", 1, 6));
            assert_eq!(response_codes(&mut shard, token), Some(vec![0]));
            let ending = if rules == V1 { p } else { producer(7, 1) };
            assert_eq!(end(&mut shard, marker(ending, outcome, rules)), Ok(()));
            let counts = match outcome {
                TransactionResult::Commit => [5, 6],
                TransactionResult::Abort => [1, -1],
            };
            for _ in 0..2 {
                let offsets = [0, 1].map(|at| offset(&mut shard, "g", "t", at));
                assert_eq!(offsets, counts, "{outcome:?}");
                shard.log.compact();
                shard.restart();
            }
        }
    }
}

#[test]
fn verification_result_from_before_a_reload_is_ignored() {
    let mut shard = with_topic();
    let p = producer(7, 0);
    send(&mut shard, 4, request(p, "g", 0, 5));
    let verification = verification_request(&mut shard);
    shard.restart();
    let token = send(&mut shard, 4, request(p, "g", 0, 5));
    complete_verification(&mut shard, &verification, Ok(()));
    assert_eq!(response_codes(&mut shard, token), None);
    assert!(shard.log.is_empty());
}

#[test]
fn empty_group_id_is_rejected_before_verification() {
    let mut shard = with_topic();
    let token = send(&mut shard, 5, request(producer(7, 0), "", 0, 5));
    let code = ErrorCode::InvalidGroupId.number();
    assert_eq!(response_codes(&mut shard, token), Some(vec![code]));
    assert!(shard.effects_emitted.is_empty());
}

#[test]
fn group_is_validated_after_verification() {
    let mut shard = with_topic();
    let p = producer(7, 0);
    let illegal = ErrorCode::IllegalGeneration.number();
    let of_generation =
        |generation| request(p, "g", 0, 5).with_generation_id_or_member_epoch(generation);
    for (version, code) in [(3, illegal), (5, illegal), (6, ErrorCode::GroupIdNotFound.number())] {
        let token = send(&mut shard, version, of_generation(0));
        assert_eq!(response_codes(&mut shard, token), None);
        let verification = verification_request(&mut shard);
        complete_verification(&mut shard, &verification, Ok(()));
        assert_eq!(response_codes(&mut shard, token), Some(vec![code]), "there is no such group");
    }
    commit_simple(&mut shard, "g", "t", 0, 1);
    let unknown = ErrorCode::UnknownMemberId.number();
    assert_eq!(commit_in(&mut shard, 5, of_generation(0)), [unknown], "a group of offsets only");
    assert_eq!(commit_in(&mut shard, 5, of_generation(-1)), [0]);
}

#[test]
fn invalid_partitions_fail_individually() {
    let mut shard = with_topic();
    let p = producer(7, 0);
    let mut long = in_topic("t", 1, 5);
    long.partitions[0].committed_metadata = Some(text(&"x".repeat(4_097)));
    let mut fits = in_topic("t", 2, 6);
    fits.partitions[0].committed_metadata = Some(text(&"x".repeat(4_096)));
    let topics = vec![in_topic("gone", 0, 4), long, fits];
    let codes = commit_in(&mut shard, 5, request(p, "g", 0, 0).with_topics(topics));
    assert_eq!(
        codes,
        [
            ErrorCode::UnknownTopicOrPartition.number(),
            ErrorCode::OffsetMetadataTooLarge.number(),
            0
        ]
    );
    assert_eq!(shard.log.len(), 1);
}

#[test]
fn rejected_commit_opens_no_transaction() {
    let mut shard = with_topic();
    let p = producer(7, 0);
    let unknown_member = request(p, "g", 0, 5).with_generation_id_or_member_epoch(3);
    assert_ne!(commit_in(&mut shard, 5, unknown_member), [0]);
    let token = send(&mut shard, 5, request(p, "g", 0, 5));
    assert_eq!(response_codes(&mut shard, token), None, "the commit must be verified again");
}

#[test]
fn producer_state_expires_no_earlier_than_in_the_log() {
    const EXPIRATION_MS: u64 = 86_400_000;
    const CHECK_INTERVAL_MS: u64 = 600_000;
    let mut shard = with_topic();
    let idle = shard.machine.producers.footprint_bytes();
    assert_eq!(commit_in(&mut shard, 4, request(producer(1, 0), "g", 0, 5)), [0]);
    for id in 2..1_000 {
        assert_eq!(end(&mut shard, marker(producer(id, 1), TransactionResult::Abort, V1)), Ok(()));
    }
    let knows = |shard: &mut TestGroups, id| {
        let token = send(shard, 4, request(producer(id, 0), "g", 0, 5));
        shard.effects_emitted.clear();
        response_codes(shard, token) == Some(vec![ErrorCode::InvalidProducerEpoch.number()])
    };
    shard.advance_ms(EXPIRATION_MS + CHECK_INTERVAL_MS);
    assert!(knows(&mut shard, 2), "the log may still know it");
    assert_eq!(end(&mut shard, marker(producer(3, 1), TransactionResult::Abort, V1)), Ok(()));
    shard.advance_ms(EXPIRATION_MS + CHECK_INTERVAL_MS);
    assert_eq!([2, 3].map(|id| knows(&mut shard, id)), [false, true]);
    shard.advance_ms(10 * EXPIRATION_MS);
    assert!(!knows(&mut shard, 3));
    let token = send(&mut shard, 4, request(producer(1, 0), "g", 0, 6));
    assert_eq!(response_codes(&mut shard, token), Some(vec![0]), "its transaction is open");
    assert_eq!(end(&mut shard, marker(producer(1, 0), TransactionResult::Abort, V1)), Ok(()));
    shard.advance_ms(10 * EXPIRATION_MS);
    assert_eq!(shard.machine.producers.footprint_bytes(), idle);
}
