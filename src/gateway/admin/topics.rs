//! Topics with their offsets and sizes, and the deletion of records.

use axum::Extension;
use axum::response::Response;
use highwater_broker::session::{DescribableLogs, MetadataView, SCHEMAS_TOPIC, Session, Sizes};
use highwater_broker::topics::is_internal;
use highwater_config::share::accepts_dead_letters;
use highwater_config::{Delivery, DescribedConfig, Overrides};
use highwater_gateway_service::admin::acls::operation_names;
use highwater_gateway_service::admin::page::Page;
use highwater_gateway_service::admin::topics::{self, PartitionDescription, TopicSummary};
use highwater_gateway_service::admin::{blocking, offsets};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_gateway_service::partition_indexes;
use highwater_metadata::Topic;
use highwater_security::acl::Resource;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct TopicsQuery {
    /// Whether to list internal topics too; false by default.
    internal: Option<bool>,
    /// Whether to list the schema registry's `_schemas`; true by default.
    registry: Option<bool>,
    /// Whether to add `sums`; false by default.
    sums: Option<bool>,
    /// `name` by default.
    #[param(inline)]
    sort: Option<TopicOrder>,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum TopicOrder {
    Name,
    Partitions,
    Records,
    Size,
    Retention,
    CleanupPolicy,
}

#[derive(Debug, Serialize, ToSchema)]
struct TopicPage {
    /// The number of matching topics on all pages.
    total: usize,
    topics: Vec<TopicUsage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    sums: Option<TopicSums>,
}

/// Over the matching topics on all pages. A sum is null if one of its parts is unknown.
#[derive(Debug, Serialize, ToSchema)]
struct TopicSums {
    partitions: usize,
    records: Option<i64>,
    size_bytes: Option<u64>,
}

/// A null is unknown. The last four fields need `DescribeConfigs`.
#[derive(Debug, Serialize, ToSchema)]
struct TopicUsage {
    name: String,
    id: String,
    is_internal: bool,
    partitions: usize,
    replication_factor: usize,
    /// The end offsets minus the start offsets, which includes markers and compacted records.
    records: Option<i64>,
    size_bytes: Option<u64>,
    cleanup_policy: Option<String>,
    retention_ms: Option<i64>,
    /// For each partition.
    retention_bytes: Option<i64>,
    /// `regular`, `delay`, `schedule` or `dead_letter`.
    kind: Option<&'static str>,
}

#[derive(Debug, Serialize, ToSchema)]
struct TopicDetails {
    name: String,
    id: String,
    is_internal: bool,
    records: Option<i64>,
    size_bytes: Option<u64>,
    /// What the caller may do with the topic, such as `WRITE`.
    authorized_operations: Vec<String>,
    partitions: Vec<PartitionDetails>,
}

/// The offsets are null while the partition is offline.
#[derive(Debug, Serialize, ToSchema)]
struct PartitionDetails {
    partition: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    start_offset: Option<i64>,
    last_stable_offset: Option<i64>,
    /// The high watermark.
    end_offset: Option<i64>,
    size_bytes: Option<u64>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordDeletions {
    partitions: Vec<RecordDeletion>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RecordDeletion {
    partition: i32,
    /// The first offset to keep, or -1 to delete all records.
    before_offset: i64,
}

#[derive(Debug, Serialize, ToSchema)]
struct RecordDeletionResults {
    partitions: Vec<RecordDeletionResult>,
}

#[derive(Debug, Serialize, ToSchema)]
struct RecordDeletionResult {
    partition: i32,
    start_offset: Option<i64>,
    error: Option<ApiError>,
}

/// List topics with their record counts and sizes
#[utoipa::path(get, path = "/api/v1/topics", params(TopicsQuery, Page),
    responses((status = 200, description = "One page of topics", body = TopicPage)))]
pub(super) async fn list_topic_usage(
    Extension(session): Extension<Session>,
    Query(query): Query<TopicsQuery>,
    Query(page): Query<Page>,
) -> Result<Response, ApiError> {
    let metadata = session.metadata();
    let is_listed = query.filter(&page);
    let topics = metadata.topics().filter(|topic| is_listed(topic));
    let logs = session.logs_for_describe(topics, Sizes::With).await;
    let listed =
        blocking(&session, move |session| list(session, &metadata, &logs, &query, &page)).await;
    reply::measured_json(&session, listed).await
}

impl TopicsQuery {
    fn filter(&self, page: &Page) -> impl Fn(&Topic) -> bool + use<> {
        let lists_internal = self.internal == Some(true);
        let lists_registry = self.registry != Some(false);
        let matcher = page.matcher();
        move |topic| {
            let name = topic.name.as_str();
            (lists_internal || !is_internal(name))
                && (lists_registry || name != SCHEMAS_TOPIC)
                && matcher.matches(name)
        }
    }
}

/// Opens no log. On a single node, only the sums and sorting by size read the directories of topics
/// outside the page.
fn list(
    session: &Session,
    metadata: &MetadataView,
    logs: &DescribableLogs,
    query: &TopicsQuery,
    page: &Page,
) -> TopicPage {
    let mut topics = metadata.sorted_topics();
    let is_listed = query.filter(page);
    topics.retain(|topic| is_listed(topic));
    let total = topics.len();
    let sums = (query.sums == Some(true)).then(|| TopicSums {
        partitions: topics.iter().map(|topic| topic.partitions.len()).sum(),
        records: topics.iter().map(|topic| records(logs, topic)).sum(),
        size_bytes: topics.iter().map(|topic| size_bytes(logs, topic)).sum(),
    });
    let defaults = session.topic_defaults(metadata);
    let policy = |topic: &Topic| Policy::of(session, metadata, &defaults, topic);
    let topics = match query.sort.unwrap_or(TopicOrder::Name) {
        TopicOrder::Name => page.by_name(topics, |topic| topic.name.as_str()),
        TopicOrder::Partitions => page.by_key(topics, |topic| Some(topic.partitions.len())),
        TopicOrder::Records => page.by_key(topics, |topic| records(logs, topic)),
        TopicOrder::Size => page.by_key(topics, |topic| size_bytes(logs, topic)),
        TopicOrder::Retention => page.by_key(topics, |topic| policy(topic).retained_ms()),
        TopicOrder::CleanupPolicy => page.by_key(topics, |topic| policy(topic).cleanup_policy),
    };
    let topics = topics.into_iter().map(|topic| usage(logs, topic, policy(topic)));
    TopicPage { total, topics: topics.collect(), sums }
}

fn usage(logs: &DescribableLogs, topic: &Topic, policy: Policy) -> TopicUsage {
    let TopicSummary { name, id, is_internal, partitions, replication_factor } =
        TopicSummary::of(topic);
    TopicUsage {
        name,
        id,
        is_internal,
        partitions,
        replication_factor,
        records: records(logs, topic),
        size_bytes: size_bytes(logs, topic),
        cleanup_policy: policy.cleanup_policy,
        retention_ms: policy.retention_ms,
        retention_bytes: policy.retention_bytes,
        kind: policy.kind,
    }
}

/// What a list shows of a topic's configs; nothing without `DescribeConfigs`.
struct Policy {
    cleanup_policy: Option<String>,
    retention_ms: Option<i64>,
    retention_bytes: Option<i64>,
    kind: Option<&'static str>,
}

impl Policy {
    fn of(
        session: &Session,
        metadata: &MetadataView,
        defaults: &[DescribedConfig],
        topic: &Topic,
    ) -> Self {
        let overrides = session.topic_overrides(metadata, topic);
        let config = |name: &str| {
            let default = || defaults.iter().find(|config| config.name == name)?.value.as_ref();
            overrides.as_ref()?.get(name).or_else(default).map(|value| value.trim())
        };
        Self {
            cleanup_policy: config("cleanup.policy").map(str::to_owned),
            retention_ms: config("retention.ms").and_then(|value| value.parse().ok()),
            retention_bytes: config("retention.bytes").and_then(|value| value.parse().ok()),
            kind: overrides.as_deref().map(kind),
        }
    }

    /// The maximum if records are never deleted for their age.
    fn retained_ms(&self) -> Option<i64> {
        let is_compacted = self.cleanup_policy.as_deref() == Some("compact");
        self.retention_ms.map(|time| if time < 0 || is_compacted { i64::MAX } else { time })
    }
}

fn kind(overrides: &Overrides) -> &'static str {
    match Delivery::of(overrides) {
        _ if accepts_dead_letters(overrides) => "dead_letter",
        Delivery::Immediate => "regular",
        Delivery::Delayed { .. } => "delay",
        Delivery::Scheduled(_) => "schedule",
    }
}

fn records(logs: &DescribableLogs, topic: &Topic) -> Option<i64> {
    let offsets =
        partition_indexes(topic.partitions.len()).map(|index| logs.get(topic, index).offsets());
    offsets.map(|offsets| offsets.map(|(start, end)| end.get() - start.get())).sum()
}

fn size_bytes(logs: &DescribableLogs, topic: &Topic) -> Option<u64> {
    partition_indexes(topic.partitions.len()).map(|index| logs.size_bytes(topic, index)).sum()
}

/// Get a topic with the offsets and size of each partition
#[utoipa::path(get, path = "/api/v1/topics/{topic}",
    responses((status = 200, description = "The topic", body = TopicDetails)))]
pub(super) async fn get_topic_usage(
    Extension(session): Extension<Session>,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    let topic = topics::describe(&session, &name)?;
    let offsets = offsets::of_topic(&session, &name).await?;
    let partitions = topic.partitions.into_iter().zip(offsets).map(|(state, offsets)| {
        let PartitionDescription { leader, replicas, isr, .. } = state;
        PartitionDetails {
            partition: offsets.partition,
            leader,
            replicas,
            isr,
            start_offset: offsets.start_offset,
            last_stable_offset: offsets.last_stable_offset,
            end_offset: offsets.end_offset,
            size_bytes: offsets.size_bytes,
        }
    });
    let partitions: Vec<_> = partitions.collect();
    let details = TopicDetails {
        name: topic.name,
        id: topic.id,
        is_internal: topic.is_internal,
        records: partitions
            .iter()
            .map(|partition| Some(partition.end_offset? - partition.start_offset?))
            .sum(),
        size_bytes: partitions.iter().map(|partition| partition.size_bytes).sum(),
        authorized_operations: operation_names(
            session.authorized_operations(Resource::topic(&name)),
        ),
        partitions,
    };
    reply::measured_json(&session, details).await
}

/// Delete the records of partitions below an offset
#[utoipa::path(post, path = "/api/v1/topics/{topic}/delete-records", request_body = RecordDeletions,
    responses((status = 200, description = "The result for each partition", body = RecordDeletionResults)))]
pub(super) async fn delete_topic_records(
    Extension(session): Extension<Session>,
    Path(name): Path<String>,
    Json(request): Json<RecordDeletions>,
) -> Result<Response, ApiError> {
    let requested =
        request.partitions.iter().map(|partition| (partition.partition, partition.before_offset));
    let requested: Vec<_> = requested.collect();
    let results = offsets::delete_records(&session, &name, &requested).await?;
    let partitions =
        requested.into_iter().zip(results).map(|((partition, _), result)| RecordDeletionResult {
            partition,
            start_offset: result.as_ref().ok().copied(),
            error: result.err(),
        });
    reply::measured_json(&session, RecordDeletionResults { partitions: partitions.collect() }).await
}
