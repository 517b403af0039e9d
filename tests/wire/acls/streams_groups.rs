//! The rights on the topics of a streams group.

use serde_json::json;

use super::*;
use crate::streams_groups::{HEARTBEAT, describe, join, send};

const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

#[tokio::test(flavor = "multi_thread")]
async fn internal_topics_are_created_and_described_with_the_rights_of_the_caller() {
    let mut cluster = Cluster::start().await;
    let has_changelog =
        |cluster: &Cluster| cluster.broker.broker().metadata.image().topic("log").is_some();
    cluster.grant(&[(READ, GROUP), (DESCRIBE, TOPIC)]).await;
    let joined = join(&mut cluster.tenant, NAME, &[NAME], json!({"Name": "log"})).await;
    assert_eq!(joined["ErrorCode"], TOPIC_AUTHORIZATION_FAILED);

    cluster.create(vec![acl(TENANT_HOST, (DESCRIBE, TOPIC), "log")]).await;
    let joined = join(&mut cluster.tenant, NAME, &[NAME], json!({"Name": "log"})).await;
    let detail = "Internal topics are missing: log; Unauthorized to CREATE on topics log.";
    let statuses = joined["Status"].as_array().unwrap();
    assert!(statuses.contains(&json!({"StatusCode": 3, "StatusDetail": detail})), "{joined}");
    assert!(!has_changelog(&cluster));

    cluster.create(vec![acl(TENANT_HOST, (CREATE, TOPIC), "log")]).await;
    join(&mut cluster.tenant, NAME, &[NAME], json!({"Name": "log"})).await;
    assert!(has_changelog(&cluster));
    assert_eq!(describe(&mut cluster.tenant, NAME).await["ErrorCode"], 0);

    cluster.grant(&[(READ, GROUP), (DESCRIBE, TOPIC)]).await;
    let hidden = describe(&mut cluster.tenant, NAME).await;
    assert_eq!(hidden["ErrorCode"], TOPIC_AUTHORIZATION_FAILED);
    assert!(hidden["Topology"].is_null());
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_an_older_topology_needs_the_rights_on_that_of_the_group() {
    let request = |member: &str, epoch: i32, source: &str| {
        let subtopology = json!({"SubtopologyId": "0", "SourceTopics": [source]});
        json!({
            "GroupId": NAME, "MemberId": member, "RebalanceTimeoutMs": 60_000, "ProcessId": member,
            "Topology": {"Epoch": epoch, "Subtopologies": [subtopology]},
            "ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": [],
        })
    };
    let mut cluster = Cluster::start().await;
    let joined = send(&mut cluster.admin, HEARTBEAT, &request("admin", 1, "hidden")).await;
    assert_eq!(joined["ErrorCode"], 0, "{joined}");
    cluster.grant(&[(READ, GROUP), (DESCRIBE, TOPIC)]).await;
    let refused = send(&mut cluster.tenant, HEARTBEAT, &request("tenant", 0, NAME)).await;
    assert_eq!(refused["ErrorCode"], TOPIC_AUTHORIZATION_FAILED);
    assert!(!refused.to_string().contains("hidden"), "{refused}");

    cluster.create(vec![acl(TENANT_HOST, (DESCRIBE, TOPIC), "hidden")]).await;
    let joined = send(&mut cluster.tenant, HEARTBEAT, &request("tenant", 0, NAME)).await;
    assert_eq!(joined["ErrorCode"], 0, "{joined}");
    cluster.broker.stop().await;
}
