//! DescribeGroups for classic groups.

use kafka_protocol::messages::describe_groups_response::DescribedGroup;

use super::*;
use crate::groups::classic;

impl Fixture {
    fn described(&self) -> DescribedGroup {
        classic::describe(&self.shard.machine, &GroupId::new(GROUP))
    }
}

#[test]
fn stable_group_is_described_with_subscriptions_and_assignments() {
    let mut fixture = Fixture::new();
    let members = fixture.form_group(vec![Consumer::with_instance("i"), Consumer::new()]);
    let described = fixture.described();
    assert_eq!((&**described.group_id, &*described.group_state), (GROUP, "Stable"));
    assert_eq!((&*described.protocol_type, &*described.protocol_data), ("consumer", "range"));
    assert_eq!((described.error_code, described.members.len()), (0, 2));
    for member in &members {
        let shown =
            described.members.iter().find(|shown| shown.member_id == text(&member.member_id));
        let shown = shown.expect("a member");
        assert_eq!(shown.group_instance_id.as_deref(), member.instance);
        assert_eq!((&*shown.client_id, &*shown.client_host), ("client", "/127.0.0.1"));
        assert_eq!(shown.member_metadata, topics(&["t"]));
        assert_eq!(shown.member_assignment, member.member_id.as_bytes());
    }
}

#[test]
fn rebalancing_group_is_described_without_subscriptions() {
    let (mut fixture, members) = Fixture::stable(2);
    fixture.join(&members[0]);
    let described = fixture.described();
    assert_eq!((&*described.group_state, &*described.protocol_data), ("PreparingRebalance", ""));
    assert_eq!(described.members.len(), 2);
    assert!(described.members.iter().all(|member| member.member_metadata.is_empty()));
    assert!(described.members.iter().all(|member| !member.member_assignment.is_empty()));
}

#[test]
fn empty_group_keeps_its_protocol_type() {
    let (mut fixture, members) = Fixture::stable(1);
    fixture.leave_one(&members[0]);
    let described = fixture.described();
    assert_eq!((&*described.group_state, &*described.protocol_type), ("Empty", "consumer"));
    assert_eq!((&*described.protocol_data, described.members.len()), ("", 0));
    assert_eq!(fixture.shard.machine.classic_protocol_type(&GroupId::new(GROUP)), "consumer");
}

#[test]
fn unknown_group_is_described_as_dead() {
    let fixture = Fixture::new();
    assert_eq!(&*fixture.described().group_state, "Dead");
    assert_eq!(fixture.size(), 0);
}
