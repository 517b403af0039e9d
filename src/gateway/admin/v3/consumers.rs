//! The members of a consumer group, and their assignments.

use highwater_gateway_rest::v3::request::{Failure, GroupPath, PartitionPath, Reply, not_found};
use highwater_gateway_rest::v3::resource::{Cluster, Relationship, Resource, ResourceList, one};
use highwater_gateway_service::admin::groups::{AssignedPartition, GroupMember, describe};
use highwater_gateway_service::http::Routes;
use highwater_gateway_service::http::extract::Path;
use highwater_gateway_service::http::links::Encoded;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::routes;

use super::{groups, partitions};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(v3_list_consumers))
        .routes(routes!(v3_get_consumer))
        .routes(routes!(v3_list_assignments))
        .routes(routes!(v3_get_assignment))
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
    let url = groups::locate(&path.group).0 + "/consumers";
    let entry = move |cluster: &Cluster, member: &_| ConsumerData::of(cluster, &path.group, member);
    cluster.list("KafkaConsumerList", &url, members, entry).await
}

/// Get a member of a group
#[utoipa::path(get, path = "/consumer-groups/{group}/consumers/{consumer_id}",
    responses((status = 200, description = "The member", body = ConsumerData)))]
async fn v3_get_consumer(cluster: Cluster, Path(path): Path<ConsumerPath>) -> Reply {
    Ok(one(&ConsumerData::of(&cluster, &path.group, &find(&cluster, &path).await?)))
}

/// List the partitions that are assigned to a member
#[utoipa::path(get, path = "/consumer-groups/{group}/consumers/{consumer_id}/assignments",
    responses((status = 200, description = "The assignments", body = ResourceList<ConsumerAssignmentData>)))]
async fn v3_list_assignments(cluster: Cluster, Path(path): Path<ConsumerPath>) -> Reply {
    let assignment = find(&cluster, &path).await?.assignment;
    let url = locate(&path.group, &path.consumer_id).0 + "/assignments";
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
    if !find(&cluster, &path).await?.assignment.contains(&wanted) {
        return Err(not_found(format_args!("Assignment {}-{}", wanted.topic, wanted.partition)));
    }
    Ok(one(&ConsumerAssignmentData::of(&cluster, &path, &wanted)))
}

async fn find(cluster: &Cluster, path: &ConsumerPath) -> Result<GroupMember, Failure> {
    let mut members = describe(&cluster.session, &path.group).await?.members.into_iter();
    let found = members.find(|member| member.member_id == path.consumer_id);
    found.ok_or_else(|| not_found(format_args!("Consumer {}", path.consumer_id)))
}

/// The path and the resource name of a member.
fn locate(group: &str, member: &str) -> (String, String) {
    let (path, name) = groups::locate(group);
    let member = Encoded(member);
    (format!("{path}/consumers/{member}"), format!("{name}/consumer={member}"))
}

impl ConsumerData {
    fn of(cluster: &Cluster, group: &str, member: &GroupMember) -> Self {
        let (path, name) = locate(group, &member.member_id);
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
        let (path, name) = locate(group, consumer_id);
        let path = format!("{path}/assignments/{topic}/partitions/{partition}");
        let name = format!("{name}/assignment={topic}/partition={partition}");
        let lag = format!("{}/lags/{topic}/partitions/{partition}", groups::locate(group).0);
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
