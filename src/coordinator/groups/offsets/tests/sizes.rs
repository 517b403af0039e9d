//! Requests whose records would be too large are rejected before any record is built.

use bytes::Bytes;
use kafka_protocol::messages::SyncGroupRequest;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;

use super::*;

const INVALID_COMMIT_OFFSET_SIZE: i16 = 28;

#[test]
fn commit_with_a_long_group_id_beyond_the_batch_limit_is_rejected() {
    let mut shard = shard();
    shard.topic("t", 100);
    let group = "g".repeat(32_000);
    let request = simple(&shard, &group, "t", (0..100).map(|index| at(index, 1)).collect());
    assert_eq!(commit(&mut shard, 9, request), [INVALID_COMMIT_OFFSET_SIZE; 100]);
    let mut request = transactional::request(transactional::producer(7, 0), &group, 0, 1);
    request.topics = vec![request.topics[0].clone(); 100];
    let codes = transactional::commit_in(&mut shard, 3, request);
    assert_eq!(codes, [INVALID_COMMIT_OFFSET_SIZE; 100]);
    assert!(shard.log.is_empty());
    let request = simple(&shard, &group, "t", (0..30).map(|index| at(index, 1)).collect());
    assert_eq!(commit(&mut shard, 9, request), [0; 30], "below 1 MiB, as in Kafka");
}

#[test]
fn a_commit_of_many_partitions_is_accepted_beyond_the_batch_limit() {
    let mut shard = shard();
    shard.topic("t", 5_000);
    let offsets = (0..5_000).map(|index| at(index, 1)).collect();
    let request = simple(&shard, &"g".repeat(255), "t", offsets);
    assert_eq!(commit(&mut shard, 9, request), [0; 5_000]);
}

#[test]
fn oversized_subscription_or_assignment_is_rejected() {
    let mut shard = shard();
    let huge = Bytes::from(vec![0; 33 << 20]);
    let mut join = |protocol| {
        let request = JoinGroupRequest::default()
            .with_group_id(text("g").into())
            .with_session_timeout_ms(30_000)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        let reply = shard.call(GroupCommand::Join(call(3, request)));
        let GroupReply::Join(joined) = reply else { panic!("{reply:?}") };
        joined
    };
    assert_eq!(join(protocol(&[]).with_metadata(huge.clone())).error_code, 10, "MESSAGE_TOO_LARGE");
    let member = join(protocol(&[])).member_id;
    let written = shard.log.len();
    let part = SyncGroupRequestAssignment::default().with_member_id(member.clone());
    let request = SyncGroupRequest::default()
        .with_group_id(text("g").into())
        .with_generation_id(1)
        .with_member_id(member)
        .with_assignments(vec![part.with_assignment(huge)]);
    let reply = shard.call(GroupCommand::Sync(call(3, request)));
    assert!(matches!(&reply, GroupReply::Sync(synced) if synced.error_code == -1), "{reply:?}");
    assert_eq!(shard.log.len(), written);
    assert_eq!(list(&shard, &["preparingrebalance"], &[]).len(), 1);
}

#[test]
fn the_metadata_of_a_repeated_partition_is_copied_once() {
    let mut shard = shard();
    shard.topic("t", 1);
    let offset = at(0, 1).with_committed_metadata(Some(text(&"m".repeat(4_096))));
    let request = simple(&shard, "g", "t", vec![offset]);
    assert_eq!(commit(&mut shard, 9, request), [0]);
    let topic = OffsetFetchRequestTopics::default().with_name(text("t").into());
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(text("g").into())
        .with_topics(Some(vec![topic.with_partition_indexes(vec![0, 0]); 2]));
    let reply = fetch_with(&mut shard, 9, group, false);
    let rows = reply.topics.iter().flat_map(|topic| &topic.partitions);
    let copies: Vec<_> = rows.map(|row| row.metadata.as_ref().unwrap().as_ptr()).collect();
    assert_eq!(copies, [copies[0]; 4]);
}

#[test]
fn new_positions_of_a_redrive_need_room_for_state_that_never_expires() {
    const COORDINATOR_NOT_AVAILABLE: i16 = 15;
    let mut shard = shard();
    shard.topic("t", 2);
    commit_simple(&mut shard, "__redrive.g", "t", 0, 1);
    shard.has_memory = false;
    for (partition, expected) in [(0, 0), (1, COORDINATOR_NOT_AVAILABLE)] {
        let request = simple(&shard, "__redrive.g", "t", vec![at(partition, 2)]);
        assert_eq!(commit(&mut shard, 8, request), [expected]);
    }
}
