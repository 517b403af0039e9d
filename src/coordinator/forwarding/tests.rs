use std::fmt::Debug;

use highwater_types::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp,
    TopicId, TopicName, TopicPartition, TransactionResult, TransactionVersion,
};

use super::*;
use crate::groups::plain_member::{self, KnownPartition, Report, Sender};
use crate::groups::share::{
    self, ShareGroupCommand, ShareGroupError, ShareGroupReply, TopicIdPartition,
};
use crate::groups::streams::StreamsCommand;
use crate::groups::{GroupCommand, GroupReply, GroupShard, admin_requests};
use crate::transactions::{
    End, InitProducer, Partitions, TransactionCommand, TransactionDescription, TransactionError,
    TransactionReply, TransactionShard, TransactionState, TwoPhase,
};

const TOPIC_ID: TopicId = TopicId::from_bytes([7; 16]);
const INDEX: PartitionIndex = PartitionIndex::new(3);
const SHARED: TopicIdPartition = TopicIdPartition { topic: TOPIC_ID, partition: INDEX };
const PRODUCER: ProducerIdAndEpoch =
    ProducerIdAndEpoch { id: ProducerId::new(5), epoch: ProducerEpoch::new(2) };

/// Also requires that no part of the encoding is valid.
#[track_caller]
fn assert_survives<T: Debug>(
    value: &T,
    encode: fn(&T) -> Option<Bytes>,
    decode: fn(&[u8]) -> Option<T>,
) {
    let bytes = encode(value).unwrap();
    assert_eq!(format!("{:?}", decode(&bytes).unwrap()), format!("{value:?}"));
    for length in 0..bytes.len() {
        assert!(decode(&bytes[..length]).is_none(), "{length} bytes of {value:?}");
    }
}

fn client() -> Client {
    Client { id: "client".into(), host: "/192.0.2.1".into() }
}

fn partitions() -> Vec<TopicPartition> {
    vec![TopicPartition { topic: TopicName::new("t").unwrap(), partition: INDEX }]
}

fn transaction_requests() -> Vec<TransactionCommand> {
    let id = || "id".into();
    let init = |current, two_phase| InitProducer {
        id: id(),
        timeout_ms: 9,
        current,
        version: 4,
        two_phase,
    };
    let end = |outcome, version| End { id: id(), producer: PRODUCER, outcome, version };
    let add =
        |version| Partitions { id: id(), producer: PRODUCER, partitions: partitions(), version };
    vec![
        TransactionCommand::InitProducer(init(Some(PRODUCER), TwoPhase::default())),
        TransactionCommand::AddPartitions(add(TransactionVersion::V1)),
        TransactionCommand::AddPartitions(add(TransactionVersion::V2)),
        TransactionCommand::End(end(TransactionResult::Commit, TransactionVersion::V1)),
        TransactionCommand::End(end(TransactionResult::Abort, TransactionVersion::V2)),
        TransactionCommand::Describe(id()),
        TransactionCommand::InitProducer(init(
            None,
            TwoPhase { is_enabled: true, keeps_prepared: false },
        )),
    ]
}

fn transaction_replies() -> [TransactionReply; 6] {
    let description = TransactionDescription {
        state: TransactionState::PrepareAbort,
        timeout_ms: 9,
        start: Timestamp::new(8),
        producer: PRODUCER,
        partitions: partitions(),
    };
    [
        TransactionReply::InitProducer(Ok(PRODUCER)),
        TransactionReply::AddPartitions(Ok(())),
        TransactionReply::AddPartitions(Err(TransactionError::NotAvailable)),
        TransactionReply::End(Err(TransactionError::ProducerFenced)),
        TransactionReply::Describe(Ok(description)),
        TransactionReply::Describe(Err(TransactionError::NotFound)),
    ]
}

#[test]
fn the_commands_of_the_gateway_for_groups_arrive_unchanged() {
    let sender = || Sender { group: "g", member_id: "m", member_epoch: 4, client: client() };
    let known = KnownPartition { topic: "t", topic_id: TOPIC_ID, index: INDEX };
    let topics = ["t".to_owned()];
    let report = Report { topics: &topics, pattern: "t.*", owned: &[(TOPIC_ID, INDEX)].into() };
    let mut groups: [GroupCommand; _] = [
        sender().heartbeat(Some(report)).into(),
        sender().heartbeat(None).into(),
        sender().commit(&[(known, Offset::new(6), LeaderEpoch::new(2), "note")]).into(),
        plain_member::fetch_offsets("g", &[known], true).into(),
        admin_requests::fetch_offsets("g").request.into(),
        admin_requests::delete_offsets("g", "t", 2).request.into(),
        admin_requests::delete_group("g").request.into(),
        admin_requests::describe_classic("g").request.into(),
        admin_requests::describe_consumer("g").request.into(),
    ];
    *groups[0].caller_mut().unwrap() = "caller".into();
    let offsets = vec![(SHARED, Some(Offset::ZERO)), (SHARED, None)];
    let share = [
        share::requests::Heartbeat::new(client(), "g", "m", 0, Some(&topics)).into(),
        ShareGroupCommand::Describe("g".into()),
        ShareGroupCommand::ListPartitions("g".into()),
        ShareGroupCommand::ResetOffsets { group: "g".into(), offsets },
        ShareGroupCommand::DeleteOffsets { group: "g".into(), topics: vec![TOPIC_ID] },
    ];
    let streams = GroupCommand::Streams(StreamsCommand::Describe("g".into()));
    for command in groups.into_iter().chain(share.map(GroupCommand::Share)).chain([streams]) {
        assert_survives(&command, GroupShard::encode_command, GroupShard::decode_command);
    }
    assert_eq!(GroupShard::encode_command(&GroupCommand::Overview), None);
}

#[test]
fn the_results_for_the_administrator_of_a_share_group_arrive_unchanged() {
    let errors = [
        ShareGroupError::UnknownGroup("g".into()),
        ShareGroupError::OtherGroupType("g".into()),
        ShareGroupError::NotEmpty,
        ShareGroupError::StateUnavailable,
        ShareGroupError::DeadLettersWaiting,
    ];
    let successes = [
        ShareGroupReply::ListPartitions(vec![SHARED]),
        ShareGroupReply::ResetOffsets(Ok(())),
        ShareGroupReply::DeleteOffsets(Ok(vec![TOPIC_ID])),
    ];
    let failures = errors.map(|error| ShareGroupReply::DeleteOffsets(Err(error)));
    for reply in successes.into_iter().chain(failures).map(GroupReply::Share) {
        assert_survives(&reply, GroupShard::encode_reply, GroupShard::decode_reply);
    }
}

#[test]
fn the_commands_for_transactions_and_their_replies_arrive_unchanged() {
    for request in transaction_requests() {
        assert_survives(
            &request,
            TransactionShard::encode_command,
            TransactionShard::decode_command,
        );
    }
    for reply in transaction_replies() {
        assert_survives(&reply, TransactionShard::encode_reply, TransactionShard::decode_reply);
    }
}

#[test]
fn the_reply_to_another_command_is_not_accepted() {
    let init = TransactionShard::encode_command(&transaction_requests()[0]).unwrap();
    let is_accepted = transaction_replies().map(|reply| {
        let reply = TransactionShard::encode_reply(&reply).unwrap();
        TransactionShard::decode_reply_to(&init, &reply).is_some()
    });
    assert_eq!(is_accepted, [true, false, false, false, false, false]);
}

#[test]
fn no_changed_byte_causes_a_panic() {
    let requests = transaction_requests();
    let replies = transaction_replies();
    let commands = requests.iter().map(TransactionShard::encode_command);
    for bytes in commands.chain(replies.iter().map(TransactionShard::encode_reply)).flatten() {
        for (position, byte) in (0..bytes.len()).flat_map(|at| (0..=255).map(move |to| (at, to))) {
            let mut changed = bytes.to_vec();
            changed[position] = byte;
            drop(TransactionShard::decode_command(&changed));
            drop(TransactionShard::decode_reply(&changed));
        }
    }
}
