//! ShareGroupDescribe.

use highwater_metadata::Image;
use kafka_protocol::messages::TopicName as WireTopicName;
use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid as WireUuid;

use super::assignment;
use super::commands::ShareGroupError;
use super::group::ShareGroup;
use super::records::ShareMemberValue;
use crate::groups::commands::text;
use crate::groups::consumer::partitions::TopicIdPartition;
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
    let topics =
        member.subscribed_topic_names.iter().map(|name| WireTopicName(text(name.as_str())));
    Member::default()
        .with_member_id(text(id.as_str()))
        .with_rack_id(member.rack_id.as_deref().map(text))
        .with_member_epoch(current.epoch)
        .with_client_id(text(&member.client_id))
        .with_client_host(text(&member.client_host))
        .with_subscribed_topic_names(topics.collect())
        .with_assignment(assignment(image, &current.assigned))
}

/// Omits deleted topics, whose names are unknown.
fn assignment(image: &Image, assigned: &[TopicIdPartition]) -> Assignment {
    let topics = assigned.chunk_by(|a, b| a.topic == b.topic).filter_map(|chunk| {
        let topic = image.topic_by_id(chunk[0].topic)?;
        let described = TopicPartitions::default()
            .with_topic_id(WireUuid::from_bytes(topic.id.to_bytes()))
            .with_topic_name(WireTopicName(text(topic.name.as_str())));
        Some(described.with_partitions(chunk.iter().map(|at| at.partition.get()).collect()))
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
