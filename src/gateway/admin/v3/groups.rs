//! Consumer groups, their lag, their members and the assignments of those.

use std::collections::HashMap;

use highwater_gateway_rest::v3::resource::{Cluster, Relationship, Resource, ResourceList, one};
use highwater_gateway_rest::v3::{Failure, GroupPath, PartitionPath, Reply, not_found};
use highwater_gateway_service::admin::acls::constant_name;
use highwater_gateway_service::admin::groups::{
    self, AssignedPartition, GroupDescription, GroupMember, UNKNOWN_GROUP, describe,
};
use highwater_gateway_service::admin::lag::{self, PartitionLag};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::Routes;
use highwater_gateway_service::http::extract::Path;
use highwater_gateway_service::http::reply::Encoded;
use highwater_types::lag::TotalLag;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::routes;

use super::partitions;

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(v3_list_groups))
        .routes(routes!(v3_get_group))
        .routes(routes!(v3_list_lags))
        .routes(routes!(v3_get_lag))
        .routes(routes!(v3_get_lag_summary))
        .routes(routes!(v3_list_consumers))
        .routes(routes!(v3_get_consumer))
        .routes(routes!(v3_list_assignments))
        .routes(routes!(v3_get_assignment))
}

#[derive(Debug, Serialize, ToSchema)]
struct ConsumerGroupData {
    #[serde(flatten)]
    resource: Resource,
    consumer_group_id: String,
    /// It only stores offsets, and has never had a member.
    is_simple: bool,
    partition_assignor: String,
    /// Such as `STABLE`, `PREPARING_REBALANCE` or `EMPTY`.
    state: String,
    /// `CLASSIC`, `CONSUMER` or `STREAMS`.
    r#type: String,
    /// It is of type `CONSUMER`, and has members of the classic protocol.
    is_mixed_consumer_group: bool,
    coordinator: Relationship,
    consumers: Relationship,
    lag_summary: Relationship,
}

/// The ids are empty if the partition is not assigned.
#[derive(Debug, Serialize, ToSchema)]
struct ConsumerLagData {
    #[serde(flatten)]
    resource: Resource,
    consumer_group_id: String,
    topic_name: String,
    partition_id: i32,
    current_offset: i64,
    log_end_offset: i64,
    lag: i64,
    consumer_id: String,
    instance_id: Option<String>,
    client_id: String,
}

#[derive(Debug, Serialize, ToSchema)]
struct ConsumerGroupLagSummaryData {
    #[serde(flatten)]
    resource: Resource,
    consumer_group_id: String,
    max_lag_consumer_id: String,
    max_lag_instance_id: Option<String>,
    max_lag_client_id: String,
    max_lag_topic_name: String,
    max_lag_partition_id: i32,
    max_lag: i64,
    total_lag: i64,
    /// Present and true if `total_lag` leaves out partitions that have records but no committed
    /// offset.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_lag_partial: bool,
    max_lag_consumer: Relationship,
    max_lag_partition: Relationship,
}

/// What [`ConsumerGroupData`] shows of a group.
struct Outline {
    /// Without members.
    group: GroupDescription,
    is_mixed: bool,
}

/// What [`ConsumerLagData`] needs of a group: its id, and its members by id.
struct Lags {
    total: TotalLag,
    group: String,
    members: HashMap<String, GroupMember>,
}

/// List consumer groups
#[utoipa::path(get, path = "/consumer-groups",
    responses((status = 200, description = "The groups", body = ResourceList<ConsumerGroupData>)))]
async fn v3_list_groups(cluster: Cluster) -> Reply {
    let mut outlines = Vec::new();
    for listed in groups::list(&cluster.session).await? {
        // Groups of other protocols, such as those of Kafka Connect, have no consumers.
        if !matches!(listed.protocol_type.as_str(), "" | "consumer") {
            continue;
        }
        match groups::describe(&cluster.session, &listed.id).await {
            Ok(group) => outlines.push(Outline::of(group)),
            Err(deleted) if deleted.error_code == UNKNOWN_GROUP => {}
            Err(error) => return Err(error.into()),
        }
    }
    let entry = ConsumerGroupData::of;
    cluster.list("KafkaConsumerGroupList", "/consumer-groups", outlines, entry).await
}

/// Get a consumer group
#[utoipa::path(get, path = "/consumer-groups/{group}",
    responses((status = 200, description = "The group", body = ConsumerGroupData)))]
async fn v3_get_group(cluster: Cluster, Path(path): Path<GroupPath>) -> Reply {
    let group = groups::describe(&cluster.session, &path.group).await?;
    Ok(one(&ConsumerGroupData::of(&cluster, &Outline::of(group))))
}

/// List the lag of a group in each partition, the largest first
#[utoipa::path(get, path = "/consumer-groups/{group}/lags",
    responses((status = 200, description = "The lags", body = ResourceList<ConsumerLagData>)))]
async fn v3_list_lags(cluster: Cluster, Path(path): Path<GroupPath>) -> Reply {
    let (lags, partitions) = Lags::fetch(&cluster, &path.group).await?;
    let url = locate(&path.group).0 + "/lags";
    let entry = move |cluster: &Cluster, partition: &_| lags.data(cluster, partition);
    cluster.list("KafkaConsumerLagList", &url, partitions, entry).await
}

/// Get the lag of a group in a partition
#[utoipa::path(get, path = "/consumer-groups/{group}/lags/{topic}/partitions/{partition}",
    responses((status = 200, description = "The lag", body = ConsumerLagData)))]
async fn v3_get_lag(
    cluster: Cluster,
    Path(path): Path<GroupPath>,
    Path(wanted): Path<PartitionPath>,
) -> Reply {
    let (lags, partitions) = Lags::fetch(&cluster, &path.group).await?;
    let PartitionPath { topic, partition } = wanted;
    let found = partitions.iter().find(|lag| lag.topic == topic && lag.partition == partition);
    let missing = || not_found(format_args!("A committed offset in {topic}-{partition}"));
    Ok(one(&lags.data(&cluster, found.ok_or_else(missing)?)))
}

/// Get the total and the largest lag of a group
#[utoipa::path(get, path = "/consumer-groups/{group}/lag-summary",
    responses((status = 200, description = "The summary", body = ConsumerGroupLagSummaryData)))]
async fn v3_get_lag_summary(cluster: Cluster, Path(path): Path<GroupPath>) -> Reply {
    let (lags, partitions) = Lags::fetch(&cluster, &path.group).await?;
    let max = lags.data(&cluster, &partitions[0]);
    let (url, name) = locate(&path.group);
    let kind = "KafkaConsumerGroupLagSummary";
    let consumer = Encoded(&max.consumer_id);
    Ok(one(&ConsumerGroupLagSummaryData {
        resource: cluster.resource(kind, format!("{url}/lag-summary"), name + "/lag-summary"),
        max_lag_consumer: cluster.link(format!("{url}/consumers/{consumer}")),
        max_lag_partition: cluster.link(partitions::locate(&max.topic_name, max.partition_id).0),
        consumer_group_id: max.consumer_group_id,
        max_lag_consumer_id: max.consumer_id,
        max_lag_instance_id: max.instance_id,
        max_lag_client_id: max.client_id,
        max_lag_topic_name: max.topic_name,
        max_lag_partition_id: max.partition_id,
        max_lag: max.lag,
        total_lag: lags.total.records.unwrap_or_default(),
        is_lag_partial: lags.total.is_partial,
    }))
}

/// The path and the resource name of a group.
fn locate(group: &str) -> (String, String) {
    let group = Encoded(group);
    (format!("/consumer-groups/{group}"), format!("/consumer-group={group}"))
}

impl Outline {
    fn of(mut group: GroupDescription) -> Self {
        let members = std::mem::take(&mut group.members);
        let has_classic = members.iter().any(|member| member.uses_classic_protocol);
        Self { is_mixed: group.group_type == "consumer" && has_classic, group }
    }
}

impl ConsumerGroupData {
    fn of(cluster: &Cluster, Outline { group, is_mixed }: &Outline) -> Self {
        let (path, name) = locate(&group.id);
        let session = &cluster.session;
        let coordinator = session.group_coordinator(&group.id).unwrap_or(session.node_id());
        Self {
            resource: cluster.resource("KafkaConsumerGroup", &path, name),
            consumer_group_id: group.id.clone(),
            is_simple: group.protocol_type.is_empty(),
            partition_assignor: group.assignor.clone(),
            state: constant_name(&group.state),
            r#type: constant_name(group.group_type),
            is_mixed_consumer_group: *is_mixed,
            coordinator: cluster.link(format_args!("/brokers/{coordinator}")),
            consumers: cluster.link(format_args!("{path}/consumers")),
            lag_summary: cluster.link(format_args!("{path}/lag-summary")),
        }
    }
}

impl Lags {
    /// Also returns the partitions: at least one, all with a known lag, the largest first.
    async fn fetch(cluster: &Cluster, id: &str) -> Result<(Self, Vec<PartitionLag>), Failure> {
        let group = groups::describe(&cluster.session, id).await?;
        let mut partitions = lag::of_group(&cluster.session, &group).await?;
        let total = lag::total(&cluster.session, &partitions).await;
        partitions.retain(|partition| partition.committed_offset.is_some());
        if partitions.is_empty() {
            return Err(not_found(format_args!("Offsets of consumer group {id}")));
        }
        if let Some(PartitionLag { topic, partition, .. }) =
            partitions.iter().find(|partition| partition.lag.is_none())
        {
            let message = format!("the lag is unknown, because {topic}-{partition} is offline");
            return Err(ApiError::new(503, message).into());
        }
        partitions.sort_by_key(|partition| std::cmp::Reverse(partition.lag));
        let members = group.members.into_iter().map(|member| (member.member_id.clone(), member));
        Ok((Self { total, group: group.id, members: members.collect() }, partitions))
    }

    fn data(&self, cluster: &Cluster, lag: &PartitionLag) -> ConsumerLagData {
        let (path, name) = locate(&self.group);
        let PartitionLag { topic, partition, .. } = lag;
        let path = format!("{path}/lags/{topic}/partitions/{partition}");
        let name = format!("{name}/lag={topic}/partition={partition}");
        let member = lag.member_id.as_ref().and_then(|id| self.members.get(id));
        ConsumerLagData {
            resource: cluster.resource("KafkaConsumerLag", path, name),
            consumer_group_id: self.group.clone(),
            topic_name: topic.clone(),
            partition_id: *partition,
            current_offset: lag.committed_offset.unwrap_or_default(),
            log_end_offset: lag.end_offset.unwrap_or_default(),
            lag: lag.lag.unwrap_or_default(),
            consumer_id: lag.member_id.clone().unwrap_or_default(),
            instance_id: member.and_then(|member| member.instance_id.clone()),
            client_id: member.map(|member| member.client_id.clone()).unwrap_or_default(),
        }
    }
}

#[derive(Debug, Deserialize)]
struct ConsumerPath {
    group: String,
    consumer_id: String,
}

#[derive(Debug, Serialize, ToSchema)]
struct ConsumerData {
    #[serde(flatten)]
    resource: Resource,
    consumer_group_id: String,
    consumer_id: String,
    instance_id: Option<String>,
    client_id: String,
    assignments: Relationship,
}

#[derive(Debug, Serialize, ToSchema)]
struct ConsumerAssignmentData {
    #[serde(flatten)]
    resource: Resource,
    consumer_group_id: String,
    consumer_id: String,
    topic_name: String,
    partition_id: i32,
    partition: Relationship,
    lag: Relationship,
}

/// List the members of a group
#[utoipa::path(get, path = "/consumer-groups/{group}/consumers",
    responses((status = 200, description = "The members", body = ResourceList<ConsumerData>)))]
async fn v3_list_consumers(cluster: Cluster, Path(path): Path<GroupPath>) -> Reply {
    let members = describe(&cluster.session, &path.group).await?.members;
    let url = locate(&path.group).0 + "/consumers";
    let entry = move |cluster: &Cluster, member: &_| ConsumerData::of(cluster, &path.group, member);
    cluster.list("KafkaConsumerList", &url, members, entry).await
}

/// Get a member of a group
#[utoipa::path(get, path = "/consumer-groups/{group}/consumers/{consumer_id}",
    responses((status = 200, description = "The member", body = ConsumerData)))]
async fn v3_get_consumer(cluster: Cluster, Path(path): Path<ConsumerPath>) -> Reply {
    Ok(one(&ConsumerData::of(&cluster, &path.group, &find_consumer(&cluster, &path).await?)))
}

/// List the partitions that are assigned to a member
#[utoipa::path(get, path = "/consumer-groups/{group}/consumers/{consumer_id}/assignments",
    responses((status = 200, description = "The assignments", body = ResourceList<ConsumerAssignmentData>)))]
async fn v3_list_assignments(cluster: Cluster, Path(path): Path<ConsumerPath>) -> Reply {
    let assignment = find_consumer(&cluster, &path).await?.assignment;
    let url = locate_consumer(&path.group, &path.consumer_id).0 + "/assignments";
    let entry =
        move |cluster: &Cluster, assigned: &_| ConsumerAssignmentData::of(cluster, &path, assigned);
    cluster.list("KafkaConsumerAssignmentList", &url, assignment, entry).await
}

/// Get the assignment of a partition to a member
#[utoipa::path(get,
    path = "/consumer-groups/{group}/consumers/{consumer_id}/assignments/{topic}/partitions/{partition}",
    responses((status = 200, description = "The assignment", body = ConsumerAssignmentData)))]
async fn v3_get_assignment(
    cluster: Cluster,
    Path(path): Path<ConsumerPath>,
    Path(wanted): Path<PartitionPath>,
) -> Reply {
    let wanted = AssignedPartition { topic: wanted.topic, partition: wanted.partition };
    if !find_consumer(&cluster, &path).await?.assignment.contains(&wanted) {
        return Err(not_found(format_args!("Assignment {}-{}", wanted.topic, wanted.partition)));
    }
    Ok(one(&ConsumerAssignmentData::of(&cluster, &path, &wanted)))
}

async fn find_consumer(cluster: &Cluster, path: &ConsumerPath) -> Result<GroupMember, Failure> {
    let mut members = describe(&cluster.session, &path.group).await?.members.into_iter();
    let found = members.find(|member| member.member_id == path.consumer_id);
    found.ok_or_else(|| not_found(format_args!("Consumer {}", path.consumer_id)))
}

/// The path and the resource name of a member.
fn locate_consumer(group: &str, member: &str) -> (String, String) {
    let (path, name) = locate(group);
    let member = Encoded(member);
    (format!("{path}/consumers/{member}"), format!("{name}/consumer={member}"))
}

impl ConsumerData {
    fn of(cluster: &Cluster, group: &str, member: &GroupMember) -> Self {
        let (path, name) = locate_consumer(group, &member.member_id);
        Self {
            resource: cluster.resource("KafkaConsumer", &path, name),
            consumer_group_id: group.to_owned(),
            consumer_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            assignments: cluster.link(path + "/assignments"),
        }
    }
}

impl ConsumerAssignmentData {
    fn of(cluster: &Cluster, consumer: &ConsumerPath, assigned: &AssignedPartition) -> Self {
        let ConsumerPath { group, consumer_id } = consumer;
        let AssignedPartition { topic, partition } = assigned;
        let (path, name) = locate_consumer(group, consumer_id);
        let path = format!("{path}/assignments/{topic}/partitions/{partition}");
        let name = format!("{name}/assignment={topic}/partition={partition}");
        let lag = format!("{}/lags/{topic}/partitions/{partition}", locate(group).0);
        Self {
            resource: cluster.resource("KafkaConsumerAssignment", path, name),
            consumer_group_id: group.clone(),
            consumer_id: consumer_id.clone(),
            topic_name: topic.clone(),
            partition_id: *partition,
            partition: cluster.link(partitions::locate(topic, *partition).0),
            lag: cluster.link(lag),
        }
    }
}
