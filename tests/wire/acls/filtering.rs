//! Lists, alternative rights, and the rules that span several requests.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, ConsumerGroupHeartbeatResponse,
    CreateTopicsResponse, DescribeClusterResponse, FetchResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    InitProducerIdResponse, ProduceResponse,
};

use super::requests::Request;
use super::*;
use crate::calls::produce_request;
use crate::records::batch;

const NO_ERROR: [i16; 0] = [];

#[tokio::test(flavor = "multi_thread")]
async fn lists_contain_only_what_the_caller_may_describe() {
    let mut cluster = Cluster::start().await;
    let offsets = [(DESCRIBE, GROUP), (DESCRIBE, TOPIC)];
    for (key, version, values, rights) in [
        (3, 12, "~", &[(READ, TOPIC)][..]),
        (75, 0, "[] 100", &[(DESCRIBE, TOPIC)]),
        (16, 5, "[] []", &[(DESCRIBE, GROUP)]),
        (16, 5, "[] []", &[(DESCRIBE, CLUSTER)]),
        (66, 2, "[] [] -1 ~", &[(WRITE, TXN_ID)]),
        (9, 7, "_ ~", &offsets),
        (35, 4, "~", &[(DESCRIBE, CLUSTER)]),
        (74, 1, "[]", &[(DESCRIBE_CONFIGS, CLUSTER)]),
    ] {
        let request = Request::new(key, version, values);
        cluster.grant(&rights[..rights.len() - 1]).await;
        assert!(!contains(&request.send(&mut cluster.tenant).await, NAME), "{request:?}");
        cluster.grant(rights).await;
        let listed = request.send(&mut cluster.tenant).await;
        assert!(contains(&listed, NAME), "{request:?}");
        let sees_everything = rights[0].1 == CLUSTER;
        assert!(sees_everything || !contains(&listed, "__consumer_offsets"), "{request:?}");
    }
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn alternative_rights_suffice() {
    let mut cluster = Cluster::start().await;
    for (key, version, values, right) in [
        (22, 4, "~ 60000 -1 -1", (WRITE, TOPIC)),
        (23, 4, "-1", (CLUSTER_ACTION, CLUSTER)),
        (27, 1, "_ 7", (ALTER, CLUSTER)),
        (20, 5, "_ _ 0 _ _ 30000", (DELETE, CLUSTER)),
        (19, 4, "_ _ 1 1 [] [] 30000", (CREATE, CLUSTER)),
    ] {
        cluster.grant(&[right]).await;
        let request = Request::new(key, version, values);
        assert_eq!(request.codes(&mut cluster.tenant).await, NO_ERROR, "{request:?}");
    }
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_topic_or_group_does_not_fail_the_others_in_the_request() {
    let mut cluster = Cluster::start().await;
    cluster.topic("other").await;
    cluster.grant(&[(WRITE, TOPIC), (DESCRIBE, GROUP)]).await;
    let mut request = produce_request("other", 0, Some(batch(&[b"a"])));
    request.topic_data.extend(produce_request(NAME, 0, Some(batch(&[b"b"]))).topic_data);
    let response: ProduceResponse = call(&mut cluster.tenant, 0, 9, &request).await;
    let results = response.responses.iter().map(|topic| &topic.partition_responses[0]);
    let results: Vec<_> = results.map(|result| (result.error_code, result.base_offset)).collect();
    assert_eq!(results, [(29, -1), (0, 1)]);
    let keys = vec![text("other"), text(NAME)];
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
    let response: FindCoordinatorResponse = call(&mut cluster.tenant, 10, 4, &request).await;
    assert_eq!(
        response.coordinators.iter().map(|coordinator| coordinator.error_code).collect::<Vec<_>>(),
        [30, 0]
    );
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn list_offsets_reports_a_denial_before_an_unknown_isolation_level() {
    let mut cluster = Cluster::start().await;
    let request = Request::new(2, 7, "-1 17");
    assert_eq!(request.codes(&mut cluster.tenant).await, [29]);
    cluster.grant(&[(DESCRIBE, TOPIC)]).await;
    assert_eq!(request.codes(&mut cluster.tenant).await, [-1]);
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_config_change_is_reported_before_a_denial() {
    let mut cluster = Cluster::start().await;
    let config = |key: &str, value: Option<&str>| {
        AlterableConfig::default().with_name(text(key)).with_value(value.map(text))
    };
    let set = config("retention.ms", Some("1"));
    // Topics, brokers, loggers, client metrics and groups.
    for (resource_type, denial) in [(2, 29), (4, 31), (8, 31), (16, 31), (32, 30)] {
        let resource = |name: &str, configs| {
            AlterConfigsResource::default()
                .with_resource_type(resource_type)
                .with_resource_name(text(name))
                .with_configs(configs)
        };
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![
            resource("repeated", vec![set.clone()]),
            resource(NAME, vec![set.clone()]),
            resource("repeated", vec![set.clone()]),
            resource("repeated-key", vec![set.clone(), set.clone()]),
            resource("null", vec![config("retention.ms", None)]),
        ]);
        let response: IncrementalAlterConfigsResponse =
            call(&mut cluster.tenant, 44, 1, &request).await;
        let codes: Vec<_> = response.responses.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [42, denial, 42, 42, 42], "resource type {resource_type}");
    }
    let replace_by_null = Request::new(33, 2, "_ 2 _ _ retention.ms ~");
    assert_eq!(replace_by_null.codes(&mut cluster.tenant).await, [42]);
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_by_both_name_and_id_gets_its_name_back_without_any_right() {
    let mut cluster = Cluster::start().await;
    let request = Request { topic_id: [7; 16], ..Request::new(20, 6, "_ _ _ _ _ 30000") };
    let response = request.send(&mut cluster.tenant).await;
    assert!(contains(&response, NAME));
    assert_eq!(request.codes_in(response), [42]);
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_quota_change_has_its_entity_as_it_was_sent() {
    let mut cluster = Cluster::start().await;
    let user = EntityData::default().with_entity_type(text("user")).with_entity_name(None);
    let entry = EntryData::default().with_entity(vec![user.clone(), user]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let response: AlterClientQuotasResponse = call(&mut cluster.tenant, 49, 1, &request).await;
    assert_eq!((response.entries[0].error_code, response.entries[0].entity.len()), (31, 2));
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn creating_and_deleting_a_topic_have_rights_of_their_own() {
    let mut cluster = Cluster::start().await;
    let delete = Request::new(20, 5, "_ _ 0 _ _ 30000");
    let auto_create = Request::new(3, 9, "_ 0 _ 1");
    cluster.grant(&[(DESCRIBE, TOPIC)]).await;
    assert_eq!(delete.codes(&mut cluster.tenant).await, [29]);
    assert_eq!(delete.codes(&mut cluster.admin).await, NO_ERROR);
    assert_eq!(delete.codes(&mut cluster.tenant).await, [3]);
    assert_eq!(auto_create.codes(&mut cluster.tenant).await, [29]);
    cluster.grant(&[(CREATE, TOPIC)]).await;
    assert_eq!(auto_create.codes(&mut cluster.tenant).await, [29]);
    let created = Request::new(19, 7, "_ _ 1 1 [] [] 30000").send(&mut cluster.tenant).await;
    let created = decoded::<CreateTopicsResponse>(7, &created).topics.remove(0);
    assert_eq!((created.error_code, created.topic_config_error_code), (0, 29));
    assert_eq!((created.num_partitions, created.configs), (-1, Some(Vec::new())));
    delete.send(&mut cluster.admin).await;
    cluster.grant(&[(CREATE, TOPIC), (DESCRIBE, TOPIC)]).await;
    assert_eq!(auto_create.codes(&mut cluster.tenant).await, NO_ERROR);
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn authorized_operations_are_those_granted_and_implied() {
    let mut cluster = Cluster::start().await;
    cluster.grant(&[(WRITE, TOPIC), (ALTER_CONFIGS, TOPIC), (CREATE, CLUSTER)]).await;
    let response = Request::new(3, 9, "_ 0 _ 0 1 1").send(&mut cluster.tenant).await;
    let response: MetadataResponse = decoded(9, &response);
    let expected = 1 << WRITE | 1 << DESCRIBE | 1 << DESCRIBE_CONFIGS | 1 << ALTER_CONFIGS;
    assert_eq!(response.topics[0].topic_authorized_operations, expected);
    assert_eq!(response.cluster_authorized_operations, 0, "needs Describe");
    cluster.grant(&[(ALTER, CLUSTER)]).await;
    let response = Request::new(60, 1, "1 1").send(&mut cluster.tenant).await;
    let response: DescribeClusterResponse = decoded(1, &response);
    assert_eq!(response.cluster_authorized_operations, 1 << ALTER | 1 << DESCRIBE);
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_right_applies_to_the_idle_partitions_of_a_fetch_session() {
    let mut cluster = Cluster::start().await;
    cluster.grant(&[(READ, TOPIC)]).await;
    let full = Request::new(1, 12, "-1 0 0 9999 0 0 0 _ _ _ _ 0 -1 1 -1 -1 9999 []");
    let id = decoded::<FetchResponse>(12, &full.send(&mut cluster.tenant).await).session_id;
    let [first, second, third] = [1, 2, 3].map(|epoch| format!("-1 0 0 9999 0 {id} {epoch} [] []"));
    assert_eq!(Request::new(1, 12, &first).codes(&mut cluster.tenant).await, NO_ERROR);
    cluster.grant(&[]).await;
    assert_eq!(Request::new(1, 12, &second).codes(&mut cluster.tenant).await, [29]);
    Request::new(0, 9, "~ -1 30000").send(&mut cluster.admin).await;
    assert!(!contains(&Request::new(1, 12, &third).send(&mut cluster.tenant).await, "payload"));
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_regular_expression_matches_only_describable_topics_and_hidden_ones_fail_a_description() {
    let mut cluster = Cluster::start().await;
    let visible = cluster.topic(NAME).await;
    cluster.topic("second").await;
    cluster.grant(&[(READ, GROUP), (DESCRIBE, TOPIC)]).await;
    let joined =
        Request::new(68, 1, "_ member 0 ~ ~ 60000 [] sec.* ~ []").send(&mut cluster.tenant);
    let joined: ConsumerGroupHeartbeatResponse = decoded(1, &joined.await);
    let assigned = joined.assignment.expect("an assignment").topic_partitions;
    assert_eq!(
        assigned.iter().map(|topic| topic.topic_id.into_bytes()).collect::<Vec<_>>(),
        [visible]
    );
    let describe = Request::new(69, 1, "");
    assert_eq!(describe.codes(&mut cluster.tenant).await, NO_ERROR);
    cluster.grant(&[(READ, GROUP)]).await;
    let described = describe.send(&mut cluster.tenant).await;
    assert!(!contains(&described, "member"));
    assert_eq!(describe.codes_in(described), [29]);
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_described_transaction_omits_hidden_topics() {
    let mut cluster = Cluster::start().await;
    cluster.topic("other").await;
    let producer = Request::new(22, 1, "_ 60000").send(&mut cluster.admin).await;
    let producer: InitProducerIdResponse = decoded(1, &producer);
    let add = format!("[] _ {} {} _ other", producer.producer_id.0, producer.producer_epoch);
    assert_eq!(Request::new(24, 3, &add).codes(&mut cluster.admin).await, NO_ERROR);
    cluster.grant(&[(DESCRIBE, TXN_ID)]).await;
    let describe = Request::new(65, 0, "");
    assert!(contains(&describe.send(&mut cluster.admin).await, "other"));
    let described = describe.send(&mut cluster.tenant).await;
    assert!(contains(&described, "Ongoing") && !contains(&described, "other"));
    cluster.broker.stop().await;
}
