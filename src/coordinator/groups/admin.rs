//! DescribeGroups, ConsumerGroupDescribe and the overview for metrics, for groups of every type.

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::protocol::StrBytes;

use super::commands::text;
use super::{GroupKind, GroupReply, GroupShard, GroupTurn, GroupsHard, classic, consumer};
use crate::GroupId;

/// The first DescribeGroups version that returns `GROUP_ID_NOT_FOUND`. Older versions report an
/// unknown group as `Dead`.
const GROUP_ID_NOT_FOUND_SINCE: i16 = 6;

pub(super) const NOT_CLASSIC: &str = "is not a classic group";
pub(super) const NOT_CONSUMER: &str = "is not a consumer group";

/// DescribeGroups. The response for an unknown group depends on the version.
pub(super) fn describe_classic(
    shard: &GroupShard,
    hard: &GroupsHard,
    version: i16,
    group: &GroupId,
) -> DescribedGroup {
    match GroupKind::of(shard, hard, group.as_str()) {
        Some(GroupKind::Classic) => classic::describe(shard, group),
        Some(GroupKind::Simple) => in_state(group, "Empty"),
        Some(GroupKind::Consumer | GroupKind::Streams) => not_classic(version, group, NOT_CLASSIC),
        None => not_classic(version, group, "not found"),
    }
}

fn in_state(group: &GroupId, state: &'static str) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(text(group.as_str()).into())
        .with_group_state(StrBytes::from_static_str(state))
}

pub(super) fn not_classic(version: i16, group: &GroupId, reason: &str) -> DescribedGroup {
    let dead = in_state(group, "Dead");
    if version < GROUP_ID_NOT_FOUND_SINCE {
        return dead;
    }
    dead.with_error_code(ErrorCode::GroupIdNotFound.number())
        .with_error_message(Some(message(group, reason)))
}

pub(super) fn describe_consumer(
    shard: &GroupShard,
    turn: &GroupTurn<'_>,
    group: &GroupId,
) -> DescribedConsumerGroup {
    match GroupKind::of(shard, turn.hard(), group.as_str()) {
        Some(GroupKind::Consumer) => consumer::describe(shard, turn, group),
        Some(GroupKind::Classic | GroupKind::Streams | GroupKind::Simple) => {
            not_consumer(group, NOT_CONSUMER)
        }
        None => not_consumer(group, "not found"),
    }
}

pub(super) fn not_consumer(group: &GroupId, reason: &str) -> DescribedConsumerGroup {
    DescribedConsumerGroup::default()
        .with_group_id(text(group.as_str()).into())
        .with_error_code(ErrorCode::GroupIdNotFound.number())
        .with_error_message(Some(message(group, reason)))
}

/// Every group with its committed offsets, for metrics.
pub(super) fn overview(shard: &GroupShard, hard: &GroupsHard) -> GroupReply {
    let groups = shard.summaries_without_share_groups(hard);
    GroupReply::Overview(groups.map(|group| group.to_overview(hard)).collect())
}

pub(super) fn message(group: &GroupId, reason: &str) -> StrBytes {
    StrBytes::from_string(format!("Group {group} {reason}."))
}
