//! Abandoned groups are packed, and behave the same as unpacked ones.

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;

use super::*;

const GROUPS: usize = 300;

/// Returns the member's epoch.
fn heartbeat(shard: &mut TestGroups, group: &str, epoch: i32) -> i32 {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text("member"))
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![text("t").into()]))
        .with_topic_partitions(Some(Vec::new()));
    let reply = shard.call(GroupCommand::ConsumerHeartbeat(call(1, request)));
    let GroupReply::ConsumerHeartbeat(response) = reply else { panic!("{reply:?}") };
    assert_eq!(response.error_code, 0);
    response.member_epoch
}

/// Creates empty groups `g0`, `g1`, ..., which are classic, consumer and simple groups in rotation.
fn abandoned() -> TestGroups {
    let mut shard = shard();
    shard.topic("t", 2);
    for number in 0..GROUPS {
        let group: &'static str = format!("g{number}").leak();
        match number % 3 {
            0 => Member::join(&mut shard, group, &["t"]).leave(&mut shard),
            1 => [0, -1].into_iter().for_each(|epoch| _ = heartbeat(&mut shard, group, epoch)),
            _ => {}
        }
        commit_simple(&mut shard, group, "t", 1, number as i64);
    }
    shard
}

#[test]
fn abandoned_groups_are_packed_and_still_listed_and_fetched() {
    let mut shard = abandoned();
    let listed = list(&shard, &[], &[]);
    assert_eq!(listed.len(), GROUPS);
    for _ in 0..2 {
        assert!(shard.state_bytes() < GROUPS * 70 + 4_000, "{}", shard.state_bytes());
        assert!(shard.machine.classic.len() <= 1 && shard.machine.consumer.len() <= 1);
        assert_eq!(list(&shard, &["empty"], &["consumer"]).len(), GROUPS / 3);
        assert_eq!(list(&shard, &["stable"], &[]), []);
        for number in 0..GROUPS {
            let offsets = fetch_all(&mut shard, &format!("g{number}"));
            assert_eq!(offsets, [("t".to_owned(), 1, number as i64)]);
        }
        assert_eq!(shard.hard.offsets.group_names().count(), GROUPS);
        shard.restart();
        assert_eq!(list(&shard, &[], &[]), listed);
    }
}

#[test]
fn a_packed_group_continues_its_generations_and_epochs() {
    let mut shard = abandoned();
    let request = JoinGroupRequest::default()
        .with_group_id(text("g0").into())
        .with_session_timeout_ms(30_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol(&["t"])]);
    let reply = shard.call(GroupCommand::Join(call(3, request)));
    let GroupReply::Join(joined) = reply else { panic!("{reply:?}") };
    assert_eq!(joined.generation_id, 3, "joined, left, joined");
    assert_eq!(heartbeat(&mut shard, "g1", 0), 4);
    assert_eq!(list(&shard, &["completingrebalance"], &[]).len(), 1, "not yet in a record");
    assert_eq!(list(&shard, &[], &[]).len(), GROUPS);
    assert_eq!([delete_group(&mut shard, "g3"), delete_group(&mut shard, "g4")], [0, 0]);
    assert_eq!(delete_group(&mut shard, "g0"), 68, "NON_EMPTY_GROUP");
    assert_eq!(list(&shard, &[], &[]).len(), GROUPS - 2);
}

#[test]
fn packed_groups_expire_with_their_retention_and_not_before() {
    let mut shard = abandoned();
    let written = shard.log.len();
    shard.advance_ms(24 * HOUR_MS - 1);
    assert_eq!(shard.log.len(), written);
    shard.advance_ms(HOUR_MS / 2);
    assert_eq!(list(&shard, &[], &[]), []);
    assert!(shard.log.compacted().is_empty());
    assert_eq!(shard.state_bytes(), 0);
}

#[test]
fn single_use_transactional_producers_use_bounded_group_memory() {
    use highwater_types::{TransactionResult, TransactionVersion};
    let mut shard = shard();
    shard.topic("t", 1);
    let open = transactional::producer(0, 0);
    assert_eq!(
        transactional::commit_in(&mut shard, 3, transactional::request(open, "g", 0, 5)),
        [0]
    );
    for id in 1..20_000 {
        let producer = transactional::producer(id, 0);
        let marker =
            transactional::marker(producer, TransactionResult::Abort, TransactionVersion::V1);
        transactional::end(&mut shard, marker).unwrap();
    }
    assert!(shard.state_bytes() < 5_000 * 48, "{}", shard.state_bytes());
    let still_open = call(3, transactional::request(open, "g", 0, 6));
    shard.call(GroupCommand::CommitInTransaction(still_open));
    assert!(shard.effects_emitted.is_empty(), "a producer with an open transaction is not evicted");
}
