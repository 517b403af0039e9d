//! StreamsGroupDescribe.

use highwater_metadata::Image;
use highwater_types::wire::Wire;

use super::activity::Activity;
use super::admission::HeartbeatError;
use super::group::{Member, StreamsGroup};
use super::messages::{
    DescribedGroup, DescribedMember, DescribedSubtopology, DescribedTopology, InternalTopic,
    TaskOffset, Topology,
};
use super::{StreamsGroups, assignor};
use crate::groups::{GroupTurn, check_response_size};
use crate::{GroupId, MemberId};

/// The caller sets the group id.
pub(super) fn describe(
    shard: &StreamsGroups,
    turn: &GroupTurn<'_>,
    id: &GroupId,
) -> DescribedGroup {
    let Some(group) = turn.streams_group(id) else {
        return failed(&HeartbeatError::UnknownGroup(id.clone()));
    };
    let activity = shard.active.get(id);
    let reported = group.members.keys().filter_map(|member| activity?.offsets_of(member));
    let reported =
        reported.map(|reported| reported.offsets.heap_bytes() + reported.end_offsets.heap_bytes());
    let bytes = group.bytes() + reported.sum::<usize>();
    if let Err(code) = check_response_size(turn, id.as_str(), bytes) {
        return DescribedGroup::failed(code, None);
    }
    let is_validated =
        |topology: &Topology| topology.epoch == group.metadata.validated_topology_epoch;
    let topology = group.topology.as_deref();
    DescribedGroup {
        group_state: group.state().name().to_owned(),
        group_epoch: group.metadata.epoch,
        assignment_epoch: group.target_epoch.assignment_epoch,
        topology: topology.map(|topology| {
            describe_topology(topology, is_validated(topology).then_some(turn.image))
        }),
        members: group
            .members
            .iter()
            .map(|(id, member)| describe_member(group, activity, id, member))
            .collect(),
        assignor_name: Some(assignor::NAME.to_owned()),
        ..DescribedGroup::default()
    }
}

pub(super) fn failed(error: &HeartbeatError) -> DescribedGroup {
    DescribedGroup::failed(error.code(), Some(error.to_string()))
}

/// With an image, internal topics have their actual partition counts instead of the requested ones.
fn describe_topology(topology: &Topology, image: Option<&Image>) -> DescribedTopology {
    let described = topology.subtopologies.iter().map(|subtopology| DescribedSubtopology {
        id: subtopology.id.clone(),
        source_topics: sorted_names(&subtopology.source_topics),
        repartition_sink_topics: sorted_names(&subtopology.repartition_sink_topics),
        changelog_topics: describe_internal(image, &subtopology.changelog_topics),
        repartition_source_topics: describe_internal(image, &subtopology.repartition_source_topics),
    });
    let mut subtopologies: Vec<_> = described.collect();
    subtopologies.sort_unstable_by(|a, b| a.id.cmp(&b.id));
    DescribedTopology { epoch: topology.epoch, subtopologies: Some(subtopologies) }
}

fn describe_internal(image: Option<&Image>, topics: &[InternalTopic]) -> Vec<InternalTopic> {
    let mut topics = topics.to_vec();
    topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    for topic in &mut topics {
        let count =
            image.and_then(|image| image.topic(&topic.name)?.partitions.len().try_into().ok());
        topic.partitions = count.unwrap_or(topic.partitions);
    }
    topics
}

fn sorted_names(names: &[String]) -> Vec<String> {
    let mut names = names.to_vec();
    names.sort_unstable();
    names
}

fn describe_member(
    group: &StreamsGroup,
    activity: Option<&Activity>,
    id: &MemberId,
    member: &Member,
) -> DescribedMember {
    let metadata = member.metadata.clone();
    let reported = activity.and_then(|activity| activity.offsets_of(id));
    DescribedMember {
        member_id: id.to_string(),
        member_epoch: member.current.epoch,
        instance_id: metadata.instance_id,
        rack_id: metadata.rack_id,
        client_id: metadata.client_id,
        client_host: metadata.client_host,
        topology_epoch: metadata.topology_epoch,
        process_id: metadata.process_id,
        user_endpoint: metadata.user_endpoint,
        client_tags: metadata.client_tags,
        task_offsets: reported.map_or(Vec::new(), |reported| sorted_offsets(&reported.offsets)),
        task_end_offsets: reported
            .map_or(Vec::new(), |reported| sorted_offsets(&reported.end_offsets)),
        assignment: member.current.assigned.to_lists(),
        target_assignment: group.target_of(id).to_lists(),
        is_classic: false,
    }
}

fn sorted_offsets(offsets: &[TaskOffset]) -> Vec<TaskOffset> {
    let mut offsets = offsets.to_vec();
    offsets.sort_by(|a, b| (&a.subtopology_id, a.partition).cmp(&(&b.subtopology_id, b.partition)));
    offsets
}
