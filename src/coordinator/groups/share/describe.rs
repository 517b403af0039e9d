//! ShareGroupDescribe.

use highwater_metadata::Image;
use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::protocol::StrBytes;

use super::assignment;
use super::commands::ShareGroupError;
use super::group::ShareGroup;
use super::records::ShareMemberValue;
use crate::groups::commands::{text, wire_id};
use crate::groups::consumer::partitions::{TopicIdPartition, by_existing_topic};
use crate::groups::{GroupTurn, check_response_size};
use crate::{GroupId, MemberId};

/// The response repeats the name of each subscribed topic in the assignment, so it can be larger
/// than the state.
const RESPONSE_BYTES_PER_STATE_BYTE: usize = 2;

/// The caller sets the group id.
pub(super) fn describe(turn: &GroupTurn<'_>, id: &GroupId) -> DescribedGroup {
    let Some(group) = turn.share_group(id) else {
        return ShareGroupError::UnknownGroup(id.clone()).described_group();
    };
    let bytes = group.bytes() * RESPONSE_BYTES_PER_STATE_BYTE;
    if let Err(error) = check_response_size(turn, id.as_str(), bytes) {
        return DescribedGroup::default().with_error_code(error.number());
    }
    let members =
        group.members.iter().map(|(id, member)| describe_member(turn.image, group, id, member));
    DescribedGroup::default()
        .with_group_state(StrBytes::from_static_str(group.state()))
        .with_group_epoch(group.metadata.epoch)
        .with_assignment_epoch(group.target_epoch.assignment_epoch)
        .with_assignor_name(StrBytes::from_static_str(assignment::NAME))
        .with_members(members.collect())
}

fn describe_member(
    image: &Image,
    group: &ShareGroup,
    id: &MemberId,
    member: &ShareMemberValue,
) -> Member {
    let current = group.current_of(id);
    let topics = member.subscribed_topic_names.iter().map(|name| text(name.as_str()).into());
    Member::default()
        .with_member_id(text(id.as_str()))
        .with_rack_id(member.rack_id.as_deref().map(text))
        .with_member_epoch(current.epoch)
        .with_client_id(text(&member.client_id))
        .with_client_host(text(&member.client_host))
        .with_subscribed_topic_names(topics.collect())
        .with_assignment(assignment(image, &current.assigned))
}

fn assignment(image: &Image, partitions: &[TopicIdPartition]) -> Assignment {
    let topics = by_existing_topic(image, partitions).map(|(topic, indexes)| {
        TopicPartitions::default()
            .with_topic_id(wire_id(topic.id))
            .with_topic_name(text(topic.name.as_str()).into())
            .with_partitions(indexes)
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
