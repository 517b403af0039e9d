//! Changes of share state that overlap, fail or are interrupted.

use super::*;

/// A group without members that has acknowledged records in both partitions of `t`.
fn used_group() -> (Fixture, TopicId) {
    let mut fixture = Fixture::new();
    let topic = fixture.topic("t", 2);
    let mut members = [Member::new("a", &["t"])];
    fixture.settle(&mut members);
    fixture.leave(&mut members[0]);
    fixture.states.values_mut().for_each(|offset| *offset = Some(Offset::new(7)));
    (fixture, topic)
}

fn offsets(fixture: &Fixture) -> Vec<Option<i64>> {
    fixture.states.values().map(|offset| offset.map(Offset::get)).collect()
}

#[test]
fn an_interrupted_deletion_is_finished_after_a_restart() {
    let (mut fixture, topic) = used_group();
    fixture.administer(Administration::DeleteOffsets(vec![topic]));
    let effect = fixture.take_effect().unwrap();
    fixture.change_states(&effect, 1);
    fixture.restart();
    fixture.complete_effects();
    assert_eq!((offsets(&fixture), fixture.initialized()), (vec![], vec![]));
}

#[test]
fn an_interrupted_reset_discards_nothing_that_it_has_not_reached() {
    let (mut fixture, topic) = used_group();
    let to_zero = [0, 1].map(|index| (TopicIdPartition::new(topic, index), Some(Offset::ZERO)));
    fixture.administer(Administration::ResetOffsets(to_zero.into()));
    let effect = fixture.take_effect().unwrap();
    fixture.change_states(&effect, 1);
    fixture.restart();
    fixture.complete_effects();
    assert_eq!(offsets(&fixture), [Some(0), Some(7)]);
}

#[test]
fn a_member_that_joins_during_a_deletion_keeps_the_group_and_gets_new_state() {
    let (mut fixture, _) = used_group();
    let deletion = fixture.administer(Administration::DeleteGroup);
    let mut members = [Member::new("b", &["t"])];
    fixture.heartbeat(&mut members[0]);
    assert_eq!(members[0].assigned, []);
    fixture.settle(&mut members);
    let reply = fixture.shard.take(deletion);
    let Some(GroupReply::DeleteGroup(result)) = reply else { panic!("{reply:?}") };
    assert_eq!(result.error_code, ShareGroupError::NotEmpty.code().number());
    assert_eq!((offsets(&fixture), members[0].assigned.len()), (vec![None, None], 2));
}

#[test]
fn a_failed_initialization_is_repeated_after_a_backoff() {
    let mut fixture = Fixture::new();
    fixture.topic("t", 1);
    let mut member = Member::new("a", &["t"]);
    fixture.heartbeat(&mut member);
    let effect = fixture.take_effect().unwrap();
    fixture.report(effect, false);
    fixture.heartbeat(&mut member);
    assert!(fixture.take_effect().is_none() && member.assigned.is_empty());
    fixture.shard.advance_ms(2_000);
    fixture.complete_effects();
    fixture.heartbeat(&mut member);
    assert_eq!(member.assigned.len(), 1);
}

#[test]
fn state_that_the_share_coordinator_has_lost_starts_at_zero() {
    let (mut fixture, _) = used_group();
    fixture.states.pop_first();
    fixture.settle(&mut [Member::new("b", &["t"])]);
    assert_eq!(offsets(&fixture), [Some(0), Some(7)]);
}

#[test]
fn added_partitions_start_at_zero_whether_or_not_the_group_has_members() {
    let (mut fixture, _) = used_group();
    fixture.topic("t", 3);
    let mut members = [Member::new("b", &["t"])];
    fixture.settle(&mut members);
    fixture.topic("t", 4);
    fixture.heartbeat(&mut members[0]);
    fixture.restart();
    fixture.settle(&mut members);
    assert_eq!(offsets(&fixture), [Some(7), Some(7), Some(0), Some(0)]);
}

#[test]
fn only_a_topic_that_is_newer_than_the_subscription_starts_at_zero() {
    let mut fixture = Fixture::new();
    let old = fixture.topic("old", 1);
    let mut members = [Member::new("a", &["old", "new"])];
    fixture.settle(&mut members);
    fixture.leave(&mut members[0]);
    fixture.restart();
    let new = fixture.topic("new", 1);
    fixture.settle(&mut [Member::new("b", &["old", "new"])]);
    let start = |topic| fixture.states[&TopicIdPartition::new(topic, 0)];
    assert_eq!((start(old), start(new)), (None, Some(Offset::ZERO)));
}

#[test]
fn a_topic_that_is_created_again_starts_at_zero_until_its_offsets_are_deleted() {
    let (mut fixture, _) = used_group();
    fixture.delete_topic("t");
    fixture.restart();
    let topic = fixture.topic("t", 2);
    let mut members = [Member::new("b", &["t"])];
    fixture.settle(&mut members);
    assert_eq!(offsets(&fixture), [Some(0), Some(0)]);

    fixture.leave(&mut members[0]);
    fixture.administer(Administration::DeleteOffsets(vec![topic]));
    fixture.complete_effects();
    fixture.settle(&mut [Member::new("c", &["t"])]);
    assert_eq!(offsets(&fixture), [None, None]);
}

#[test]
fn an_awaited_topic_is_stored_in_a_tagged_field() {
    let mut fixture = Fixture::new();
    fixture.heartbeat(&mut Member::new("a", &["new"]));
    let record =
        fixture.shard.log.records().into_iter().find(|record| record.key.starts_with(&[0, 15]));
    // The version, three empty arrays, and one field: its tag, its size, its version, one name.
    let expected = b"\x00\x00\x01\x01\x01\x01\xd7\x90\x01\x06\x01\x02\x04new";
    assert_eq!(record.unwrap().value.as_deref(), Some(&expected[..]));
}

#[test]
fn the_queue_of_requests_is_bounded() {
    let (mut fixture, topic) = used_group();
    let request = || Administration::DeleteOffsets(vec![topic]);
    let tokens: Vec<_> = (0..100).map(|_| fixture.administer(request())).collect();
    fixture.complete_effects();
    let replies = tokens.into_iter().map(|token| fixture.shard.take(token).expect("a response"));
    let succeeded = replies
        .filter(|reply| matches!(reply, GroupReply::Share(ShareGroupReply::DeleteOffsets(Ok(_)))));
    // One was running, and the others were queued.
    assert_eq!(succeeded.count(), 1 + 64);
}
