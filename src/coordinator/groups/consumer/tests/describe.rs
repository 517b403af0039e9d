//! ConsumerGroupDescribe and ListGroups for consumer groups.

use kafka_protocol::messages::consumer_group_describe_response::{Assignment, DescribedGroup};

use super::*;
use crate::GroupId;

fn describe(fixture: &mut Fixture) -> DescribedGroup {
    match fixture.shard.call(GroupCommand::DescribeConsumer(GroupId::new(GROUP))) {
        GroupReply::DescribeConsumer(described) => described,
        other => panic!("{other:?}"),
    }
}

fn shown(assignment: &Assignment) -> Vec<(String, Vec<i32>)> {
    let topics = assignment.topic_partitions.iter();
    topics.map(|topic| (topic.topic_name.to_string(), topic.partitions.clone())).collect()
}

fn listed_state(fixture: &Fixture) -> String {
    let shard = &fixture.shard;
    let group = shard.machine.summaries(&shard.hard).next().expect("one group");
    assert_eq!(group.group_type, "consumer");
    group.state.to_owned()
}

#[test]
fn describe_returns_current_and_target_assignments() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 2);
    let mut a = Consumer::with_instance("a", "i", &["t"]);
    let mut b = Consumer::matching("b", "t");
    fixture.join(&mut a);
    fixture.join(&mut b);
    let group = describe(&mut fixture);
    assert_eq!(&*group.group_state, "Reconciling");
    assert_eq!((group.group_epoch, group.assignment_epoch), (3, 3));
    assert_eq!(&*group.assignor_name, "uniform");
    let [first, second] = &group.members[..] else { panic!("{group:?}") };
    assert_eq!((&*first.member_id, first.member_epoch), ("a", 2));
    assert_eq!(first.instance_id.as_deref(), Some("i"));
    assert_eq!((&*first.client_id, &*first.client_host), ("client", "/127.0.0.1"));
    assert_eq!(first.subscribed_topic_names, [topic("t")]);
    assert_eq!(shown(&first.assignment), [("t".to_owned(), vec![0, 1])]);
    assert_eq!(shown(&first.target_assignment), [("t".to_owned(), vec![0])]);
    assert_eq!((first.member_type, second.member_type), (1, 1));
    assert_eq!(second.subscribed_topic_regex.as_deref(), Some("t"));
    assert_eq!(shown(&second.assignment), []);
    assert_eq!(shown(&second.target_assignment), [("t".to_owned(), vec![1])]);

    // The first member has received its new assignment but has not confirmed the revocation.
    fixture.send(a.delta());
    let group = describe(&mut fixture);
    assert_eq!(shown(&group.members[0].assignment), [("t".to_owned(), vec![0, 1])]);
}

#[test]
fn group_states_match_kafkas() {
    let mut fixture = Fixture::with(GroupSettings::default());
    fixture.shard.topic("t", 2);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    assert_eq!(listed_state(&fixture), "Stable");
    fixture.join(&mut b);
    assert_eq!(listed_state(&fixture), "Assigning");
    fixture.shard.advance_ms(1_000);
    fixture.heartbeat_owning(&mut a);
    assert_eq!(listed_state(&fixture), "Reconciling");
    fixture.converge(&mut [&mut a, &mut b]);
    assert_eq!(listed_state(&fixture), "Stable");
    for member in [a, b] {
        fixture.send(Consumer { epoch: -1, ..member }.delta());
    }
    assert_eq!(listed_state(&fixture), "Empty");
}

#[test]
fn describe_omits_deleted_topics() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    fixture.shard.topic("u", 1);
    let mut a = Consumer::new("a", &["t", "u"]);
    fixture.join(&mut a);
    fixture.shard.delete_topic("u");
    let group = describe(&mut fixture);
    assert_eq!(shown(&group.members[0].assignment), [("t".to_owned(), vec![0])]);
}
