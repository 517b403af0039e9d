//! Expiration of offsets and groups, with a retention of one day and a check interval of one hour.

use super::*;

#[test]
fn offsets_of_simple_consumers_expire_a_day_after_their_commit() {
    let mut shard = shard();
    shard.topic("t", 2);
    commit_simple(&mut shard, "g", "t", 0, 1);
    shard.advance_ms(12 * HOUR_MS);
    commit_simple(&mut shard, "g", "t", 1, 2);
    shard.advance_ms(12 * HOUR_MS - 1);
    assert_eq!(offset(&mut shard, "g", "t", 0), 1);
    shard.advance_ms(1);
    assert_eq!(fetch_all(&mut shard, "g"), [("t".to_owned(), 1, 2)]);
    shard.advance_ms(12 * HOUR_MS);
    assert_eq!((list(&shard, &[], &[]), shard.log.compacted().len()), (Vec::new(), 0));
}

#[test]
fn restarts_do_not_affect_offset_retention() {
    let mut shard = shard();
    shard.topic("t", 1);
    commit_simple(&mut shard, "simple", "t", 0, 1);
    let member = Member::join(&mut shard, "left", &["t"]);
    let request = member.request(&shard, 1, "t", 5);
    assert_eq!(commit(&mut shard, 9, request), [0]);
    member.leave(&mut shard);
    for _ in 0..23 {
        shard.advance_ms(HOUR_MS);
        shard.restart();
        assert_eq!(offset(&mut shard, "simple", "t", 0), 1);
        assert_eq!(offset(&mut shard, "left", "t", 0), 5);
    }
    // Reach the first check after the retention has passed.
    shard.advance_ms(HOUR_MS);
    assert_eq!((list(&shard, &[], &[]), shard.log.compacted().len()), (Vec::new(), 0));
}

#[test]
fn request_retention_overrides_the_brokers() {
    let mut shard = shard();
    shard.topic("t", 1);
    let retention_ms = 2 * HOUR_MS as i64;
    let request = simple(&shard, "g", "t", vec![at(0, 1)]).with_retention_time_ms(retention_ms);
    assert_eq!(commit(&mut shard, 4, request), [0]);
    shard.advance_ms(2 * HOUR_MS - 1);
    assert_eq!(offset(&mut shard, "g", "t", 0), 1);
    shard.advance_ms(1);
    assert_eq!(offset(&mut shard, "g", "t", 0), -1);
}

#[test]
fn offsets_of_a_group_expire_a_day_after_its_last_member_left() {
    let mut shard = shard();
    shard.topic("t", 1);
    let member = Member::join(&mut shard, "g", &["t"]);
    let request = member.request(&shard, 1, "t", 5);
    assert_eq!(commit(&mut shard, 9, request), [0]);
    // Commits keep the member's session alive.
    for _ in 0..4 * 3_600 {
        shard.advance_ms(20_000);
        let request = member.request(&shard, 1, "t", 6);
        assert_eq!(commit(&mut shard, 9, request), [0]);
    }
    member.leave(&mut shard);
    shard.advance_ms(23 * HOUR_MS);
    shard.restart();
    assert_eq!(offset(&mut shard, "g", "t", 0), 6);
    shard.advance_ms(2 * HOUR_MS);
    assert_eq!(offset(&mut shard, "g", "t", 0), -1);
    assert_eq!((list(&shard, &[], &[]), shard.log.compacted().len()), (Vec::new(), 0));
}

#[test]
fn active_group_expires_only_offsets_of_unsubscribed_topics() {
    let mut shard = shard();
    shard.topic("t", 1);
    shard.topic("former", 1);
    let member = Member::join(&mut shard, "g", &["t"]);
    for topic in ["t", "former"] {
        let request = member.request(&shard, 1, topic, 5);
        assert_eq!(commit(&mut shard, 9, request), [0]);
    }
    let heartbeat = kafka_protocol::messages::HeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_generation_id(1)
        .with_member_id(text(&member.id));
    for _ in 0..25 * 180 {
        shard.advance_ms(20_000);
        shard.call(GroupCommand::Heartbeat(call(3, heartbeat.clone())));
    }
    assert_eq!(fetch_all(&mut shard, "g"), [("t".to_owned(), 0, 5)]);
}

#[test]
fn empty_group_without_offsets_is_deleted_at_the_next_check() {
    let mut shard = shard();
    shard.topic("t", 1);
    let member = Member::join(&mut shard, "g", &["t"]);
    member.leave(&mut shard);
    shard.advance_ms(HOUR_MS - 1);
    assert_eq!(list(&shard, &[], &[]).len(), 1);
    shard.advance_ms(1);
    assert_eq!((list(&shard, &[], &[]), shard.log.compacted().len()), (Vec::new(), 0));
}

#[test]
fn expiration_covers_all_groups_over_several_turns() {
    let mut shard = shard();
    shard.topic("t", 1);
    for group in 0..2_500 {
        commit_simple(&mut shard, &format!("g{group}"), "t", 0, 1);
    }
    shard.advance_ms(24 * HOUR_MS);
    let mut left = 2_500;
    while left == 2_500 {
        shard.advance_ms(1);
        left = list(&shard, &[], &[]).len();
    }
    assert!(left >= 1_500, "{left}");
    shard.advance_ms(10);
    assert_eq!(list(&shard, &[], &[]).len(), 0);
}
