//! ConsumerGroupDescribe (KIP-848; KIP-1099 for the member type).

use highwater_metadata::Image;
use kafka_protocol::messages::TopicName as WireTopicName;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use kafka_protocol::protocol::StrBytes;

use super::group::ConsumerGroup;
use super::member::Member;
use super::partitions::{TopicIdPartition, by_existing_topic};
use crate::groups::commands::{text, wire_id};
use crate::groups::{GroupShard, GroupTurn, check_response_size};
use crate::{GroupId, InstanceId, MemberId};

const CLASSIC: i8 = 0;
const CONSUMER: i8 = 1;

/// Builds the v1 response; v0 lacks `member_type`.
pub(crate) fn describe(shard: &GroupShard, turn: &GroupTurn<'_>, id: &GroupId) -> DescribedGroup {
    let response = DescribedGroup::default().with_group_id(text(id.as_str()).into());
    let Some(group) = turn.consumer_group(id) else { return response };
    let bytes = group.members().map(|(id, member)| member_bytes(turn.image, group, id, member));
    if let Err(error) = check_response_size(turn, id.as_str(), bytes.sum()) {
        return response.with_error_code(error.number());
    }
    let assignor = group.assignor(&shard.settings.consumer_assignors);
    let members =
        group.members().map(|(id, member)| describe_member(turn.image, group, id, member));
    response
        .with_group_state(StrBytes::from_static_str(group.state()))
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.target.epoch)
        .with_assignor_name(text(assignor.unwrap_or_default()))
        .with_members(members.collect())
}

/// Estimates a member's part of the response, which repeats the topic names for each.
fn member_bytes(image: &Image, group: &ConsumerGroup, id: &MemberId, member: &Member) -> usize {
    let names =
        member.topics().iter().map(|topic| size_of::<WireTopicName>() + topic.as_str().len());
    let targets = group.target_of(id.as_str()).chunk_by(|a, b| a.topic == b.topic).map(|chunk| {
        let name = image.topic_by_id(chunk[0].topic).map_or(0, |topic| topic.name.as_str().len());
        size_of::<TopicPartitions>() + name + chunk.len() * size_of::<i32>()
    });
    // The current assignment is about as large as the target.
    size_of::<DescribedMember>() + names.sum::<usize>() + 2 * targets.sum::<usize>()
}

fn describe_member(
    image: &Image,
    group: &ConsumerGroup,
    id: &MemberId,
    member: &Member,
) -> DescribedMember {
    let subscription = &member.subscription;
    let names = member.topics().iter().map(|name| WireTopicName(text(name.as_str())));
    // Partitions pending revocation are reported as assigned, as in Kafka 4.3 and later.
    let current = &member.current;
    let mut assigned: Vec<_> =
        current.assigned.iter().chain(&current.pending_revocation).map(|held| held.id).collect();
    assigned.sort_unstable();
    DescribedMember::default()
        .with_member_id(text(id.as_str()))
        .with_instance_id(member.instance().map(InstanceId::as_str).map(text))
        .with_rack_id(subscription.rack_id.as_deref().map(text))
        .with_member_epoch(member.current.epoch)
        .with_client_id(text(&subscription.client_id))
        .with_client_host(text(&subscription.client_host))
        .with_subscribed_topic_names(names.collect())
        .with_subscribed_topic_regex(subscription.subscribed_topic_regex.as_deref().map(text))
        .with_assignment(assignment(image, &assigned))
        .with_target_assignment(assignment(image, group.target_of(id.as_str())))
        .with_member_type(if member.is_classic() { CLASSIC } else { CONSUMER })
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
