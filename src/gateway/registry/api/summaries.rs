//! The subjects without their schemas, a page at a time. Confluent's API has no such route.

use axum::response::Response;
use highwater_broker::session::{MetadataView, TopicRef};
use highwater_gateway_service::admin::page::Page;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::Query;
use highwater_gateway_service::http::reply;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::Access;
use super::shapes::ITEM_BYTES;
use crate::queries::{Deleted, Prefix, View};
use crate::store::model::SchemaVersion;
use crate::store::names;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct SummariesQuery {
    /// Only the subjects of this topic, in all contexts.
    topic: Option<String>,
    /// Lists the subjects of which every version is soft-deleted instead.
    deleted: Option<bool>,
    /// `name` by default, which lists the default context first.
    #[param(inline)]
    sort: Option<SubjectOrder>,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum SubjectOrder {
    Name,
    Format,
    Version,
    Id,
}

#[derive(Debug, Serialize, ToSchema)]
struct SubjectPage {
    /// The number of matching subjects on all pages.
    total: usize,
    subjects: Vec<SubjectSummary>,
}

/// A subject and its latest version.
#[derive(Debug, Serialize, ToSchema)]
struct SubjectSummary {
    /// With its context, as in `:.lab:readings-value`.
    subject: String,
    /// The topic that its name refers to, if that exists and the caller may describe it.
    topic: Option<String>,
    /// `AVRO`, `PROTOBUF` or `JSON`, or null if the registry cannot use the stored schema.
    format: Option<&'static str>,
    version: i32,
    id: i32,
}

/// List the subjects of all contexts with their latest versions
#[utoipa::path(get, path = "/api/v1/subjects", params(SummariesQuery, Page),
    responses((status = 200, description = "One page of subjects", body = SubjectPage)))]
pub(super) async fn list_subject_summaries(
    access: Access,
    Query(query): Query<SummariesQuery>,
    Query(page): Query<Page>,
) -> Result<Response, ApiError> {
    let listed = access.scan(move |view| list(view, &query, &page)).await?;
    let bytes = listed.subjects.iter().map(|listed| ITEM_BYTES + 2 * listed.subject.len()).sum();
    reply::large_json(&access.session, reply::JSON, bytes, move || listed).await
}

fn list(view: View<'_>, query: &SummariesQuery, page: &Page) -> SubjectPage {
    let deleted = if query.deleted == Some(true) { Deleted::Only } else { Deleted::Hidden };
    let prefix = Prefix { context: None, name: query.topic.clone().unwrap_or_default() };
    let matcher = page.matcher();
    let is_listed = |subject: &str| {
        matcher.matches(subject)
            && query.topic.as_deref().is_none_or(|topic| topic_of(subject) == Some(topic))
    };
    let subjects = view.subjects(&prefix, deleted).filter(|subject| is_listed(subject));
    let mut latest: Vec<&SchemaVersion> =
        subjects.filter_map(|subject| view.version(subject, None, deleted).ok()).collect();
    latest.sort_unstable_by(|a, b| names::split(&a.subject).cmp(&names::split(&b.subject)));
    let total = latest.len();
    let shown = match query.sort.unwrap_or(SubjectOrder::Name) {
        SubjectOrder::Name => page.by_name(latest, |latest| &latest.subject),
        SubjectOrder::Format => page.by_key(latest, |latest| format_of(latest)),
        SubjectOrder::Version => page.by_key(latest, |latest| Some(latest.version)),
        SubjectOrder::Id => page.by_key(latest, |latest| Some(latest.id)),
    };
    let metadata = view.session.metadata();
    let subjects = shown.into_iter().map(|latest| SubjectSummary::of(latest, &metadata));
    SubjectPage { total, subjects: subjects.collect() }
}

fn format_of(SchemaVersion { definition, .. }: &SchemaVersion) -> Option<&'static str> {
    (!definition.is_unusable).then(|| definition.format.name())
}

/// Serializers name a subject `TOPIC-key`, `TOPIC-value`, or `TOPIC-` and a record's full name.
fn topic_of(subject: &str) -> Option<&str> {
    let (topic, rest) = names::split(subject).1.rsplit_once('-')?;
    (rest == "key" || rest == "value" || rest.contains('.')).then_some(topic)
}

impl SubjectSummary {
    fn of(latest: &SchemaVersion, metadata: &MetadataView) -> Self {
        let exists = |topic: &&str| metadata.topic_for_describe(TopicRef::Name(topic)).is_some();
        Self {
            subject: latest.subject.to_string(),
            topic: topic_of(&latest.subject).filter(exists).map(str::to_owned),
            format: format_of(latest),
            version: latest.version,
            id: latest.id,
        }
    }
}
