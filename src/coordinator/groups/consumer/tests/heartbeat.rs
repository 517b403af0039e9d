//! ConsumerGroupHeartbeat: joining, reconciling and leaving.

use highwater_metadata::ConfigResource;
use highwater_types::error_code::ErrorCode;

use super::*;
use crate::GroupId;

#[test]
fn first_member_gets_all_partitions_on_join() {
    let mut fixture = Fixture::new();
    let topic = fixture.shard.topic("t", 3);
    let a = Consumer::new("a", &["t"]);
    let response = fixture.send(a.full());
    assert_eq!(response.error_code, 0);
    assert_eq!(response.member_id.as_deref(), Some("a"));
    assert_eq!((response.member_epoch, response.heartbeat_interval_ms), (2, 5_000));
    assert_eq!(assigned(&response), Some((0..3).map(|at| (topic, at)).collect()));
    assert_eq!(
        fixture.written(0),
        ["member a", "group 2", "target a", "targets 2", "current a 2"],
        "in the order of Kafka"
    );
}

#[test]
fn member_metadata_is_persisted_on_join() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let request = Consumer::new("a", &["t", "gone", "t"]).full().with_rack_id(Some(text("r")));
    fixture.send(request);
    let GroupRecord::ConsumerMember { value: Some(value), .. } = &fixture.written_since(0)[0]
    else {
        panic!("no member");
    };
    let names: Vec<_> = value.subscribed_topic_names.iter().map(ToString::to_string).collect();
    assert_eq!(names, ["gone", "t"]);
    assert_eq!(value.rack_id.as_deref(), Some("r"));
    assert_eq!(value.subscribed_topic_regex.as_deref(), Some(""));
    assert_eq!((value.client_id.as_str(), value.client_host.as_str()), ("client", "/127.0.0.1"));
    assert_eq!(value.rebalance_timeout_ms, REBALANCE_MS);
    assert_eq!((&value.server_assignor, &value.classic), (&None, &None));
}

#[test]
fn unchanged_heartbeat_writes_no_record_and_omits_the_assignment() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 3);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    let mark = fixture.log_len();
    for request in [a.delta(), a.owning()] {
        let response = fixture.send(request);
        assert_eq!((response.error_code, response.member_epoch), (0, 2));
        assert_eq!(response.assignment, None);
    }
    assert_eq!(fixture.log_len(), mark);
}

#[test]
fn full_heartbeat_returns_the_assignment() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 3);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    let mark = fixture.log_len();
    let response = fixture.send(a.full());
    assert_eq!(assigned(&response), Some(a.owned.clone()));
    assert_eq!(fixture.log_len(), mark);
}

#[test]
fn second_member_waits_until_the_first_has_revoked() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 4);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    let mark = fixture.log_len();
    fixture.join(&mut b);
    assert_eq!((b.epoch, b.partitions()), (3, vec![]));
    assert_eq!(
        fixture.written(mark),
        ["member b", "group 3", "target a", "target b", "targets 3", "current b 3"]
    );

    // The first member must revoke, and stays in its epoch until it confirms.
    let response = fixture.send(a.delta());
    assert_eq!(response.member_epoch, 2);
    assert_eq!(assigned(&response).map(|assigned| assigned.len()), Some(2));
    let response = fixture.send(a.owning());
    assert_eq!(
        (response.member_epoch, response.assignment),
        (2, None),
        "it still owns the partitions"
    );
    fixture.heartbeat_owning(&mut b);
    assert_eq!((b.epoch, b.partitions()), (3, vec![]));

    a.owned.retain(|at| at.1 < 2);
    fixture.heartbeat_owning(&mut a);
    assert_eq!((a.epoch, a.partitions()), (3, vec![0, 1]));
    fixture.heartbeat_owning(&mut b);
    assert_eq!((b.epoch, b.partitions()), (3, vec![2, 3]));
}

#[test]
fn previous_epoch_is_accepted_after_a_lost_response() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 4);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.heartbeat_owning(&mut a);
    let before = a.clone();
    fixture.heartbeat_owning(&mut a);
    assert_eq!((before.epoch, a.epoch), (2, 3));

    assert_eq!(fixture.send(before.owning()).member_epoch, 3);
    let fenced = Some(ErrorCode::FencedMemberEpoch);
    assert_eq!(fixture.error(before.delta()), fenced, "the request omits the owned partitions");
    let mut greedy = before.clone();
    greedy.owned.insert((a.owned.first().expect("some").0, 3));
    assert_eq!(
        fixture.error(greedy.owning()),
        fenced,
        "it owns a partition that is not assigned to it"
    );
    let mut request = before.owning();
    let topics = request.topic_partitions.as_mut().expect("it lists its partitions");
    topics[0].partitions.clear();
    assert_eq!(fixture.send(request.clone()).member_epoch, 3);
    request
        .topic_partitions
        .iter_mut()
        .flatten()
        .for_each(|topic| topic.topic_id = Default::default());
    assert_eq!(fixture.error(request), fenced, "it lists a topic that is not assigned to it");
    let older = Consumer { epoch: 7, ..a.clone() };
    assert_eq!(fixture.error(older.owning()), fenced, "no such epoch yet");
    assert_eq!(fixture.send(a.owning()).member_epoch, 3, "the current epoch is still accepted");
}

#[test]
fn rejoining_member_keeps_its_assignment() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 2);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    let mark = fixture.log_len();
    fixture.join(&mut a);
    assert_eq!((a.epoch, a.partitions()), (2, vec![0, 1]));
    assert_eq!(fixture.log_len(), mark);
}

#[test]
fn leave_releases_partitions_immediately() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 4);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.converge(&mut [&mut a, &mut b]);
    let mark = fixture.log_len();
    let response = fixture.send(Consumer { epoch: -1, ..a.clone() }.delta());
    assert_eq!((response.error_code, response.member_epoch), (0, -1));
    assert_eq!(response.member_id.as_deref(), Some("a"));
    assert_eq!((&response.assignment, response.heartbeat_interval_ms), (&None, 0));
    assert_eq!(fixture.written(mark), ["-current a", "-target a", "-member a", "group 4"]);
    fixture.heartbeat_owning(&mut b);
    assert_eq!((b.epoch, b.partitions()), (4, vec![0, 1, 2, 3]));
}

#[test]
fn last_member_leaving_makes_the_group_empty() {
    let mut fixture = Fixture::with(GroupSettings::default());
    fixture.shard.topic("t", 1);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    let mark = fixture.log_len();
    fixture.send(Consumer { epoch: -1, ..a.clone() }.delta());
    assert_eq!(
        fixture.written(mark),
        ["-current a", "-target a", "-member a", "group 3", "targets 3"]
    );
    assert_eq!(fixture.group().state(), "Empty");

    // The next member does not wait for the assignment interval.
    fixture.join(&mut a);
    assert_eq!((a.epoch, a.partitions()), (4, vec![0]));
}

#[test]
fn a_group_is_deleted_with_kafkas_tombstones() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let mut a = Consumer::matching("a", "t.*");
    fixture.join(&mut a);
    let delete = || GroupCommand::DeleteGroup(GroupId::new(GROUP));
    let GroupReply::DeleteGroup(result) = fixture.shard.call(delete()) else { panic!() };
    assert_eq!(result.error_code, ErrorCode::NonEmptyGroup.number());
    fixture.send(Consumer { epoch: -1, ..a.clone() }.delta());
    let mark = fixture.log_len();
    let GroupReply::DeleteGroup(result) = fixture.shard.call(delete()) else { panic!() };
    assert_eq!(result.error_code, 0);
    assert_eq!(fixture.written(mark), ["-targets", "-partitions", "-group"]);
    assert!(!fixture.has_group());
    assert_eq!(fixture.shard.log.compacted().len(), 0, "nothing is left in the log");
}

#[test]
fn v0_join_gets_a_generated_member_id() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let response = fixture.send_version(0, Consumer::new("", &["t"]).full());
    let id = response.member_id.expect("an id").to_string();
    assert_eq!((response.error_code, id.len()), (0, 22));
    assert!(fixture.is_member(&id));
}

#[test]
fn full_group_rejects_only_new_members() {
    let mut fixture = Fixture::with(GroupSettings { consumer_max_size: 1, ..settings() });
    fixture.shard.topic("t", 1);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    let full = Some(ErrorCode::GroupMaxSizeReached);
    assert_eq!(fixture.error(Consumer::new("b", &["t"]).full()), full);
    fixture.heartbeat_owning(&mut a);
    fixture.join(&mut a);
}

#[test]
fn members_vote_for_the_assignor() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 3);
    fixture.shard.topic("u", 3);
    let range = |id| Consumer { assignor: Some("range"), ..Consumer::new(id, &["t", "u"]) };
    let mut a = range("a");
    let mut b = range("b");
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.converge(&mut [&mut a, &mut b]);
    assert_eq!(a.partitions(), [0, 1, 0, 1], "range co-partitions the two topics");
    assert_eq!(b.partitions(), [2, 2]);

    // One member switches to `uniform`. The tie goes to the assignor that is configured first.
    let mark = fixture.log_len();
    let uniform = Consumer { assignor: Some("uniform"), ..a.clone() };
    let response = fixture.send(uniform.full());
    a.apply(&response);
    assert!(fixture.written(mark).contains(&"group 4".to_owned()), "{:?}", fixture.written(mark));
    fixture.converge(&mut [&mut a, &mut b]);
    assert_eq!((a.owned.len(), b.owned.len()), (3, 3));
}

#[test]
fn unsubscribed_topics_are_revoked_before_the_next_target_assignment() {
    let mut fixture = Fixture::with(GroupSettings::default());
    let t = fixture.shard.topic("t", 2);
    fixture.shard.topic("u", 2);
    let mut a = Consumer::new("a", &["t", "u"]);
    fixture.join(&mut a);
    assert_eq!(a.owned.len(), 4);
    // The assignment interval has not passed, so the target is still the old one.
    a.topics = Some(vec!["t"]);
    let response = fixture.send(a.full());
    assert_eq!(assigned(&response), Some((0..2).map(|at| (t, at)).collect()));
    assert_eq!(fixture.group().target.epoch, 2);
    a.apply(&response);
    fixture.shard.advance_ms(1_000);
    fixture.converge(&mut [&mut a]);
    assert_eq!((a.epoch, a.owned.len()), (3, 2));
}

#[test]
fn assignment_interval_batches_concurrent_joins() {
    let mut fixture = Fixture::with(GroupSettings::default());
    fixture.shard.topic("t", 6);
    let mut members: Vec<_> = (0..3).map(|n| Consumer::new(&format!("m{n}"), &["t"])).collect();
    for member in &mut members {
        fixture.join(member);
    }
    assert_eq!(members[0].owned.len(), 6);
    assert_eq!((members[1].epoch, members[1].owned.len()), (2, 0), "in the epoch of the target");
    assert_eq!((fixture.group().epoch, fixture.group().target.epoch), (4, 2));
    fixture.shard.advance_ms(999);
    fixture.heartbeat_owning(&mut members[0]);
    assert_eq!(fixture.group().target.epoch, 2);
    fixture.shard.advance_ms(1);
    let mut members: Vec<&mut Consumer> = members.iter_mut().collect();
    fixture.converge(&mut members);
    assert_eq!(fixture.group().target.epoch, 4);
    assert!(members.iter().all(|member| member.owned.len() == 2));
}

#[test]
fn group_config_overrides_are_clamped_to_broker_bounds() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let own =
        [("consumer.heartbeat.interval.ms", "7000"), ("consumer.session.timeout.ms", "999999")];
    let own = own.map(|(name, value)| (name.to_owned(), value.to_owned())).into_iter().collect();
    let resource = ConfigResource::Group(GROUP.to_owned());
    std::sync::Arc::make_mut(&mut fixture.shard.image.configs)
        .insert(resource, std::sync::Arc::new(own));
    let a = Consumer::new("a", &["t"]);
    assert_eq!(fixture.send(a.full()).heartbeat_interval_ms, 7_000);
    fixture.shard.advance_ms(59_999);
    assert!(fixture.is_member("a"));
    fixture.shard.advance_ms(1);
    assert!(!fixture.is_member("a"), "clamped to the broker's maximum of 60 s");
}

#[test]
fn assignment_interval_is_a_dynamic_config() {
    use highwater_types::BrokerId;
    let mut fixture = Fixture::with(GroupSettings::default());
    fixture.shard.topic("t", 2);
    let a = Consumer::new("a", &["t"]);
    let b = Consumer::new("b", &["t"]);
    let epoch = |fixture: &Fixture| (fixture.group().epoch, fixture.group().target.epoch);
    fixture.send(a.full());
    fixture.send(b.full());
    let (group, target) = epoch(&fixture);
    assert!(target < group, "the interval of a second is not over");
    let mut set = |resource: ConfigResource, value: &str| {
        let key = "group.consumer.assignment.interval.ms".to_owned();
        let values = [(key, value.to_owned())].into_iter().collect();
        std::sync::Arc::make_mut(&mut fixture.shard.image.configs)
            .insert(resource, std::sync::Arc::new(values));
        fixture.send(b.full());
        epoch(&fixture)
    };
    assert_eq!(set(ConfigResource::ClusterDefault, "500"), (group, target));
    assert_eq!(set(ConfigResource::Broker(BrokerId::new(1)), "0"), (group, group));
}
