//! OffsetDelete, DeleteGroups, DescribeGroups, ConsumerGroupDescribe and ListGroups.

use super::*;

#[test]
fn offset_delete_rejects_subscribed_topics() {
    let mut shard = shard();
    shard.topic("t", 2);
    shard.topic("u", 2);
    assert_eq!(delete(&mut shard, "g", "t", &[0]), (69, vec![]));
    let member = Member::join(&mut shard, "g", &["t"]);
    for topic in ["t", "u"] {
        let request = member.request(&shard, 1, topic, 5);
        assert_eq!(commit(&mut shard, 9, request), [0]);
    }
    assert_eq!(delete(&mut shard, "g", "t", &[0, 1]), (0, vec![86, 86]));
    // The second partition has no offset, which is not an error.
    assert_eq!(delete(&mut shard, "g", "u", &[0, 1]), (0, vec![0, 0]));
    assert_eq!(offset(&mut shard, "g", "t", 0), 5);
    assert_eq!(offset(&mut shard, "g", "u", 0), -1);
    member.leave(&mut shard);
    assert_eq!(delete(&mut shard, "g", "t", &[0]), (0, vec![0]));
    shard.restart();
    assert_eq!(fetch_all(&mut shard, "g"), []);
}

#[test]
fn empty_group_is_deleted_with_its_offsets() {
    let mut shard = shard();
    shard.topic("t", 1);
    let member = Member::join(&mut shard, "g", &["t"]);
    let request = member.request(&shard, 1, "t", 5);
    assert_eq!(commit(&mut shard, 9, request), [0]);
    commit_simple(&mut shard, "simple", "t", 0, 5);
    assert_eq!(delete_group(&mut shard, "g"), 68);
    assert_eq!(offset(&mut shard, "g", "t", 0), 5);
    member.leave(&mut shard);
    for group in ["g", "simple"] {
        assert_eq!(delete_group(&mut shard, group), 0);
        assert_eq!(delete_group(&mut shard, group), 69);
    }
    assert_eq!(shard.log.compacted().len(), 0);
    shard.restart();
    assert_eq!(list(&shard, &[], &[]), []);
}

fn commit_many(shard: &mut TestGroups, group: &str, topic: &str, partitions: i32) {
    let request = simple(shard, group, topic, (0..partitions).map(|index| at(index, 5)).collect());
    assert!(commit(shard, 9, request).iter().all(|code| *code == 0));
}

/// Advances the clock until no more records are written. Returns the number written by each turn.
fn turns(shard: &mut TestGroups) -> Vec<usize> {
    let mut turns = Vec::new();
    loop {
        let before = shard.log.len();
        shard.advance_ms(1);
        match shard.log.len() - before {
            0 => return turns,
            written => turns.push(written),
        }
    }
}

#[test]
fn large_group_is_deleted_over_several_turns_before_the_response() {
    let mut shard = shard();
    shard.topic("t", 2_500);
    commit_many(&mut shard, "g", "t", 2_500);
    let before = shard.log.len();
    let token = shard.send(GroupCommand::DeleteGroup("g".into()));
    assert_eq!(shard.log.len() - before, 1_000);
    assert!(shard.take(token).is_none(), "it is not deleted yet");
    commit_simple(&mut shard, "other", "t", 0, 5);
    assert_eq!(turns(&mut shard), [1_000, 500]);
    let Some(GroupReply::DeleteGroup(deleted)) = shard.take(token) else {
        panic!("no response");
    };
    assert_eq!(deleted.error_code, 0);
    assert_eq!(delete_group(&mut shard, "g"), 69);
    shard.restart();
    assert_eq!(fetch_all(&mut shard, "g"), []);
    assert_eq!(offset(&mut shard, "other", "t", 0), 5);
}

#[test]
fn member_joining_during_deletion_keeps_the_group() {
    let mut shard = shard();
    shard.topic("t", 2_500);
    commit_many(&mut shard, "g", "t", 2_500);
    let token = shard.send(GroupCommand::DeleteGroup("g".into()));
    Member::join(&mut shard, "g", &["t"]);
    turns(&mut shard);
    let Some(GroupReply::DeleteGroup(deleted)) = shard.take(token) else {
        panic!("no response");
    };
    assert_eq!(deleted.error_code, 68);
    assert_eq!(fetch_all(&mut shard, "g").len(), 1_500);
}

#[test]
fn offsets_of_a_deleted_topic_are_deleted_over_several_turns() {
    let mut shard = shard();
    shard.topic("t", 900);
    shard.topic("kept", 1);
    for group in ["a", "b", "c"] {
        commit_many(&mut shard, group, "t", 900);
        commit_simple(&mut shard, group, "kept", 0, 5);
    }
    let before = shard.log.len();
    shard.delete_topic("t");
    assert_eq!(shard.log.len() - before, 1_000);
    // The topic is recreated during the deletion. The remaining offsets still belong to the old
    // topic.
    shard.topic("t", 900);
    commit_simple(&mut shard, "a", "t", 0, 9);
    assert_eq!(turns(&mut shard).len(), 1);
    let left = |shard: &mut TestGroups, group| fetch_all(shard, group).len();
    assert_eq!(["a", "b", "c"].map(|group| left(&mut shard, group)), [2, 1, 1]);
    assert_eq!(offset(&mut shard, "a", "t", 0), 9);
}

fn describe(
    shard: &mut TestGroups,
    version: i16,
    group: &str,
) -> kafka_protocol::messages::describe_groups_response::DescribedGroup {
    let command = GroupCommand::DescribeClassic { version, group: group.into() };
    let GroupReply::DescribeClassic(described) = shard.call(command) else {
        panic!("unexpected response type")
    };
    described
}

#[test]
fn unknown_group_is_dead_or_not_found_depending_on_version() {
    let mut shard = shard();
    let old = describe(&mut shard, 5, "g");
    assert_eq!((old.error_code, &*old.group_state, old.error_message), (0, "Dead", None));
    let new = describe(&mut shard, 6, "g");
    assert_eq!((new.error_code, &*new.group_state), (69, "Dead"));
    assert_eq!(new.error_message.as_deref(), Some("Group g not found."));
}

#[test]
fn each_group_type_is_described_by_its_own_api() {
    let mut shard = shard();
    shard.topic("t", 1);
    Member::join(&mut shard, "classic", &["t"]);
    commit_simple(&mut shard, "simple", "t", 0, 1);
    join_new(&mut shard, "new");

    let classic = describe(&mut shard, 5, "classic");
    assert_eq!((&*classic.group_state, classic.members.len()), ("Stable", 1));
    let simple = describe(&mut shard, 6, "simple");
    assert_eq!((simple.error_code, &*simple.group_state), (0, "Empty"));
    assert_eq!((&*simple.protocol_type, simple.members.len()), ("", 0));
    let other = describe(&mut shard, 6, "new");
    assert_eq!((other.error_code, &*other.group_state), (69, "Dead"));
    assert_eq!(other.error_message.as_deref(), Some("Group new is not a classic group."));
    assert_eq!(describe(&mut shard, 5, "new").error_code, 0);

    let mut describe_new = |group: &str| {
        let command = GroupCommand::DescribeConsumer(group.into());
        let GroupReply::DescribeConsumer(described) = shard.call(command) else {
            panic!("unexpected response type")
        };
        (described.error_code, described.error_message.map(|message| message.to_string()))
    };
    assert_eq!(describe_new("new").0, 0);
    for (group, message) in [
        ("classic", "Group classic is not a consumer group."),
        ("simple", "Group simple is not a consumer group."),
        ("nobody", "Group nobody not found."),
    ] {
        assert_eq!(describe_new(group), (69, Some(message.to_owned())));
    }
}

/// Joins a member of the consumer protocol.
fn join_new(shard: &mut TestGroups, group: &str) {
    let request = kafka_protocol::messages::ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text("m"))
        .with_member_epoch(0)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![text("t").into()]))
        .with_topic_partitions(Some(Vec::new()));
    let reply = shard.call(GroupCommand::ConsumerHeartbeat(call(1, request)));
    let GroupReply::ConsumerHeartbeat(joined) = reply else { panic!("{reply:?}") };
    assert_eq!(joined.error_code, 0, "{:?}", joined.error_message);
}

#[test]
fn list_filters_by_state_and_type_ignoring_case() {
    let mut shard = shard();
    shard.topic("t", 1);
    let member = Member::join(&mut shard, "left", &["t"]);
    member.leave(&mut shard);
    Member::join(&mut shard, "stable", &["t"]);
    commit_simple(&mut shard, "simple", "t", 0, 1);
    commit_simple(&mut shard, "left", "t", 0, 1);
    join_new(&mut shard, "new");

    let names = |groups: Vec<(String, String, String)>| {
        groups.into_iter().map(|(name, _, _)| name).collect::<Vec<_>>()
    };
    let all = list(&shard, &[], &[]);
    let expected = [
        ("left", "Empty", "classic"),
        ("new", "Stable", "consumer"),
        ("simple", "Empty", "classic"),
        ("stable", "Stable", "classic"),
    ];
    assert_eq!(all, expected.map(|(a, b, c)| (a.to_owned(), b.to_owned(), c.to_owned())));
    assert_eq!(names(list(&shard, &["empty"], &[])), ["left", "simple"]);
    assert_eq!(names(list(&shard, &["stable", "nonsense"], &["CLASSIC"])), ["stable"]);
    assert_eq!(names(list(&shard, &[], &["consumer"])), ["new"]);
    assert_eq!(names(list(&shard, &["nonsense"], &[])), [] as [&str; 0]);
}

#[test]
fn the_overview_has_every_group_with_members_and_offsets() {
    let mut shard = shard();
    shard.topic("t", 1);
    let member = Member::join(&mut shard, "g", &["t"]);
    let request = member.request(&shard, 1, "t", 5);
    assert_eq!(commit(&mut shard, 9, request), [0]);
    let reply = shard.call(GroupCommand::Overview);
    let GroupReply::Overview(groups) = reply else { panic!("{reply:?}") };
    assert_eq!(groups.len(), 1);
    let group = &groups[0];
    assert_eq!((group.state, group.group_type, group.members), ("Stable", "classic", 1));
    assert_eq!(group.offsets.len(), 1);
    assert_eq!(group.offsets[0].1.get(), 5);
}
