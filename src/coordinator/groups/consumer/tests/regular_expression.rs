//! Subscriptions by regular expression.

use super::*;

#[test]
fn pattern_is_resolved_on_join() {
    let mut fixture = Fixture::new();
    let ab = fixture.shard.topic("ab", 1);
    fixture.shard.topic("b", 1);
    let mut a = Consumer::matching("a", "a.*");
    fixture.join(&mut a);
    assert_eq!((a.epoch, a.owned.clone()), (2, [(ab, 0)].into_iter().collect()));
    assert_eq!(
        fixture.written(0),
        ["member a", "regex a.*", "group 2", "target a", "targets 2", "current a 2"]
    );
    let GroupRecord::RegularExpression { value: Some(value), .. } = &fixture.written_since(0)[1]
    else {
        panic!("no regex");
    };
    assert_eq!(value.topics.iter().map(ToString::to_string).collect::<Vec<_>>(), ["ab"]);
    assert_eq!(value.timestamp, fixture.shard.now.wall);
}

#[test]
fn patterns_are_refreshed_at_most_every_ten_seconds() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("a1", 1);
    let mut a = Consumer::matching("a", "a.*");
    fixture.join(&mut a);
    fixture.shard.image.end_offset = highwater_types::Offset::new(7);
    fixture.shard.topic("a2", 1);
    fixture.shard.advance_ms(10_000);
    fixture.heartbeat_owning(&mut a);
    assert_eq!((a.epoch, a.owned.len()), (2, 1));
    fixture.shard.advance_ms(1);
    let mark = fixture.log_len();
    fixture.heartbeat_owning(&mut a);
    assert_eq!((a.epoch, a.owned.len()), (3, 2));
    assert_eq!(fixture.written(mark)[..2], ["regex a.*", "group 3"]);
    let mark = fixture.log_len();
    fixture.shard.advance_ms(20_000);
    fixture.heartbeat_owning(&mut a);
    assert_eq!(fixture.log_len(), mark, "no topic has changed");
}

#[test]
fn patterns_are_refreshed_every_ten_minutes() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("a1", 1);
    let mut a = Consumer::matching("a", "a.*");
    fixture.join(&mut a);
    let mark = fixture.log_len();
    for _ in 0..31 {
        fixture.shard.advance_ms(20_000);
        fixture.heartbeat_owning(&mut a);
    }
    assert_eq!(fixture.written(mark), ["regex a.*"]);
    assert_eq!(a.epoch, 2);
}

#[test]
fn pattern_is_deleted_with_its_last_subscriber() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("a1", 2);
    let mut a = Consumer::matching("a", "a.*");
    let mut b = Consumer::matching("b", "a.*");
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.converge(&mut [&mut a, &mut b]);
    assert_eq!((a.owned.len(), b.owned.len()), (1, 1));
    let mark = fixture.log_len();
    a.pattern = Some("");
    a.topics = Some(vec![]);
    let response = fixture.send(a.full());
    a.apply(&response);
    assert!(!fixture.written(mark).contains(&"-regex a.*".to_owned()));
    fixture.converge(&mut [&mut a, &mut b]);
    assert_eq!((a.owned.len(), b.owned.len()), (0, 2));
    let mark = fixture.log_len();
    fixture.send(Consumer { epoch: -1, ..b.clone() }.delta());
    assert_eq!(
        fixture.written(mark),
        ["-current b", "-target b", "-member b", "-regex a.*", "group 5"]
    );
    assert!(
        !fixture.group().is_subscribed(&highwater_types::TopicName::new("a1").expect("a name"))
    );
}

#[test]
fn member_can_change_its_pattern_and_combine_it_with_names() {
    let mut fixture = Fixture::new();
    for name in ["a1", "b1", "c1"] {
        fixture.shard.topic(name, 1);
    }
    let mut a = Consumer { topics: Some(vec!["c1", "a1"]), ..Consumer::matching("a", "a.*") };
    let mut b = Consumer::new("b", &["b1"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.converge(&mut [&mut a, &mut b]);
    assert_eq!((a.owned.len(), b.owned.len()), (2, 1));
    a.pattern = Some("b.*");
    let mark = fixture.log_len();
    let response = fixture.send(a.full());
    a.apply(&response);
    assert_eq!(fixture.written(mark)[..4], ["member a", "-regex a.*", "regex b.*", "group 4"]);
    fixture.shard.restart();
    fixture.converge(&mut [&mut a, &mut b]);
    assert_eq!(a.owned.len() + b.owned.len(), 3);
}

#[test]
fn pattern_without_matches_picks_up_later_topics() {
    let mut fixture = Fixture::new();
    let mut a = Consumer::matching("a", "a.*");
    fixture.join(&mut a);
    assert_eq!((a.epoch, a.owned.len()), (2, 0));
    fixture.shard.image.end_offset = highwater_types::Offset::new(7);
    fixture.shard.topic("a1", 1);
    fixture.shard.advance_ms(10_001);
    fixture.heartbeat_owning(&mut a);
    assert_eq!(a.owned.len(), 1);
}

#[test]
fn pattern_left_unresolved_by_kafka_is_resolved() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("a1", 1);
    let mut a = Consumer::matching("a", "a.*");
    fixture.join(&mut a);
    let group = crate::GroupId::new(GROUP);
    let end = GroupRecord::RegularExpression { group, expression: "a.*".to_owned(), value: None };
    let log = [fixture.shard.log.records(), vec![GroupShard::encode(&end)]].concat();
    fixture.shard.restart_with(log);
    fixture.converge(&mut [&mut a]);
    assert_eq!(a.owned.len(), 1);
    assert_eq!(fixture.group().resolved_patterns.len(), 1);
}

#[test]
fn a_stored_pattern_that_cannot_be_compiled_keeps_its_partitions() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("a1", 2);
    let mut a = Consumer::matching("a", "a.*");
    fixture.join(&mut a);
    // An earlier release accepted this pattern; RE2/J does not.
    let stored = fixture.written_since(0).into_iter().map(|mut record| {
        match &mut record {
            GroupRecord::RegularExpression { expression, .. } => *expression = "a.++".to_owned(),
            GroupRecord::ConsumerMember { value: Some(member), .. } => {
                member.subscribed_topic_regex = Some("a.++".to_owned());
            }
            _ => {}
        }
        GroupShard::encode(&record)
    });
    fixture.shard.restart_with(stored.collect());
    a.pattern = Some("a.++");
    let mark = fixture.log_len();
    for _ in 0..31 {
        fixture.shard.advance_ms(20_000);
        fixture.heartbeat_owning(&mut a);
    }
    assert_eq!(fixture.written(mark), ["regex a.++"]);
    assert_eq!((a.epoch, a.owned.len()), (2, 2));
}

#[test]
fn only_heartbeats_that_resolve_patterns_run_on_the_blocking_pool() {
    let mut fixture = Fixture::new();
    let mut a = Consumer::matching("a", "a.*");
    let is_slow = |fixture: &Fixture, pattern| {
        let TestGroups { machine, hard, now, .. } = &fixture.shard;
        super::super::may_match_patterns(machine, hard, GROUP, pattern, now.wall)
    };
    assert!(is_slow(&fixture, Some("a.*")) && !is_slow(&fixture, None));
    fixture.join(&mut a);
    assert!(!is_slow(&fixture, Some("a.*")) && is_slow(&fixture, Some("b.*")));
    fixture.shard.image.end_offset = highwater_types::Offset::new(7);
    fixture.shard.topic("a1", 1);
    fixture.shard.advance_ms(10_001);
    assert!(is_slow(&fixture, None), "the pattern is due to be matched again");
}
