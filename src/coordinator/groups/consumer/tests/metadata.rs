//! Consumer groups while topics are created, expanded and deleted.

use super::*;

#[test]
fn new_partitions_are_assigned_on_the_next_heartbeat() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    fixture.shard.topic("t", 3);
    let mark = fixture.log_len();
    fixture.heartbeat_owning(&mut a);
    assert_eq!((a.epoch, a.partitions()), (3, vec![0, 1, 2]));
    assert_eq!(fixture.written(mark), ["group 3", "target a", "targets 3", "current a 3"]);
}

#[test]
fn topic_created_after_the_join_is_assigned() {
    let mut fixture = Fixture::new();
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    assert_eq!((a.epoch, a.partitions()), (2, vec![]));
    fixture.shard.topic("t", 2);
    fixture.heartbeat_owning(&mut a);
    assert_eq!((a.epoch, a.partitions()), (3, vec![0, 1]));
}

#[test]
fn deleted_topic_is_revoked() {
    let mut fixture = Fixture::new();
    let t = fixture.shard.topic("t", 1);
    fixture.shard.topic("u", 1);
    let mut a = Consumer::new("a", &["t", "u"]);
    fixture.join(&mut a);
    fixture.shard.delete_topic("u");
    fixture.converge(&mut [&mut a]);
    assert_eq!((a.epoch, a.owned.clone()), (3, [(t, 0)].into_iter().collect()));
    // Recreate the topic under the same name.
    let u = fixture.shard.topic("u", 1);
    fixture.converge(&mut [&mut a]);
    assert_eq!((a.epoch, a.owned.clone()), (4, [(t, 0), (u, 0)].into_iter().collect()));
}

#[test]
fn changes_to_unsubscribed_topics_write_no_records() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    let mark = fixture.log_len();
    fixture.shard.topic("other", 1);
    fixture.shard.topic("other", 2);
    fixture.shard.delete_topic("other");
    fixture.heartbeat_owning(&mut a);
    assert_eq!(fixture.log_len(), mark);
}

#[test]
fn topic_changes_during_downtime_are_detected() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    fixture.shard.topic("t", 2);
    fixture.shard.restart();
    fixture.heartbeat_owning(&mut a);
    assert_eq!((a.epoch, a.partitions()), (3, vec![0, 1]));
}

#[test]
fn empty_subscription_does_not_bump_the_group_epoch() {
    let mut fixture = Fixture::new();
    let mut a = Consumer::new("a", &[]);
    fixture.join(&mut a);
    assert_eq!((a.epoch, a.partitions()), (1, vec![]));
    fixture.shard.restart();
    fixture.heartbeat_owning(&mut a);
    assert_eq!(a.epoch, 1);
}
