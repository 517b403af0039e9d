//! Produces a record in the form in which a search shows it, and makes examples of that form.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use highwater_broker::session::{Session, TopicRef};
use highwater_broker::{Acks, off_thread};
use highwater_env::Pool;
use highwater_gateway_registry::{KnownSchema, RecordsFor, SchemaSelector, states_doubt};
use highwater_gateway_schema::payload::{Encoding, Payload, embed};
use highwater_gateway_service::admin::topics;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_gateway_service::produce::{NewRecord, partition_of_key, produce};
use highwater_gateway_service::reserve;
use highwater_log::{OwnedHeader, RecordPart, Route};
use highwater_security::acl::Operation;
use highwater_types::PartitionIndex;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::Browser;
use super::read::timestamp;

/// Confluent's code for a subject that does not exist.
const SUBJECT_NOT_FOUND: u32 = 40401;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ShownTopic {
    /// Writes only to the topic with this id, and so never creates one.
    topic_id: Option<String>,
}

// A misspelled `value` must not write a tombstone.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PayloadRecord {
    /// By default the key decides: as in the Java client, or in a compacted topic by the hash that
    /// its keys have.
    partition: Option<i32>,
    /// Ignored, so that a record of a search can be sent as it is.
    #[serde(rename = "offset")]
    _offset: Option<i64>,
    /// Milliseconds since the Unix epoch; by default the current time.
    timestamp: Option<u64>,
    key: Option<Payload>,
    value: Option<Payload>,
    #[serde(default)]
    headers: Vec<PayloadHeader>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct PayloadHeader {
    key: String,
    value: Option<Payload>,
}

#[derive(Debug, Serialize, ToSchema)]
struct RecordPosition {
    partition: i32,
    offset: i64,
    timestamp: i64,
}

/// Each is null if the topic has no such subject that the caller may read.
#[derive(Debug, Serialize, ToSchema)]
struct RecordExample {
    key: Option<SchemaExample>,
    value: Option<SchemaExample>,
}

#[derive(Debug, Serialize, ToSchema)]
struct SchemaExample {
    subject: String,
    /// The latest.
    version: i32,
    /// Its data is null, with an error, if the schema has no example.
    payload: Payload,
}

/// Produce a record as it is shown
#[utoipa::path(post, path = "/api/v1/topics/{topic}/records",
    params(("topic" = String, Path), ShownTopic), request_body = PayloadRecord,
    responses(
        (status = 200, description = "Where the record was written", body = RecordPosition),
        (status = "default", description = "The record was refused", body = ApiError),
    ))]
pub(super) async fn produce_shown_record(
    Extension(session): Extension<Session>,
    State(browser): State<Arc<Browser>>,
    Path(topic): Path<String>,
    Query(shown): Query<ShownTopic>,
    Json(record): Json<PayloadRecord>,
) -> Result<Response, ApiError> {
    session.authorize_topic(Operation::Write, TopicRef::Name(&topic))?;
    let headers: Vec<_> =
        off_thread(|| record.headers.into_iter().map(to_header).collect::<Result<_, _>>()).await?;
    let key = browser.part(&session, &topic, RecordPart::Key, record.key, &headers).await?;
    let value = browser.part(&session, &topic, RecordPart::Value, record.value, &headers).await?;
    let partition = record.partition.map(PartitionIndex::new);
    let timestamp = record.timestamp.map(timestamp);
    let record = off_thread(move || -> Result<_, ApiError> {
        let key = key.map(|key| key.encode(&headers)).transpose()?;
        let value = value.map(|value| value.encode(&headers)).transpose()?;
        Ok(NewRecord { partition, timestamp, key, value, headers })
    });
    let mut record = record.await?;
    // The defaults of a schema can make a record larger than its text.
    let bytes: usize = record.key.iter().chain(&record.value).map(Vec::len).sum();
    let _memory = reserve(&session, Pool::DecodedRequests, 2 * bytes).await?;
    if let Some(id) = shown.topic_id
        && topics::summarize(&session, &topic)?.id != id
    {
        let message = format!("{topic} has been deleted and created again; nothing was written");
        return Err(ApiError::new(409, message));
    }
    if let (None, Some(key)) = (record.partition, &record.key) {
        let value = record.value.as_deref();
        let stopping = &browser.context.stopping;
        record.partition = Some(partition_of_key(&session, &topic, key, value, stopping).await?);
    }
    let mut results = produce(&session, &topic, vec![record], Acks::All, None).await?;
    let written =
        results.pop().expect("one result for each record").map_err(Arc::unwrap_or_clone)?;
    let position = RecordPosition {
        partition: written.partition.get(),
        offset: written.offset.get(),
        timestamp: written.timestamp.get(),
    };
    Ok(reply::json(reply::JSON, &position))
}

/// Make up a record from the topic's schemas
#[utoipa::path(get, path = "/api/v1/topics/{topic}/example", responses(
    (status = 200, description = "A key and a value", body = RecordExample),
    (status = "default", description = "The registry cannot be read", body = ApiError),
))]
pub(super) async fn get_example_record(
    Extension(session): Extension<Session>,
    State(browser): State<Arc<Browser>>,
    Path(topic): Path<String>,
) -> Result<Response, ApiError> {
    let key = browser.example(&session, &topic, RecordPart::Key).await?;
    let value = browser.example(&session, &topic, RecordPart::Value).await?;
    reply::measured_json(&session, RecordExample { key, value }).await
}

/// A key or value whose schema has been found.
struct Resolved {
    part: RecordPart,
    payload: Payload,
    schema: Option<KnownSchema>,
}

impl Browser {
    async fn part(
        &self,
        session: &Session,
        topic: &str,
        part: RecordPart,
        payload: Option<Payload>,
        headers: &[OwnedHeader],
    ) -> Result<Option<Resolved>, ApiError> {
        let Some(payload) = payload else { return Ok(None) };
        if payload.encoding != Encoding::Readable {
            return Ok(Some(Resolved { part, payload, schema: None }));
        }
        let selector = match payload.wanted_schema(part, headers) {
            Some(id) => SchemaSelector::Id(id),
            None => SchemaSelector::Version { subject: part.subject_of(topic), version: None },
        };
        let records = RecordsFor { topic, part, routes: &[Route::of_owned(headers)] };
        let schema = Some(self.registry.encoder(session, records, selector).await?.into_schema());
        Ok(Some(Resolved { part, payload, schema }))
    }

    async fn example(
        &self,
        session: &Session,
        topic: &str,
        part: RecordPart,
    ) -> Result<Option<SchemaExample>, ApiError> {
        let latest = SchemaSelector::Version { subject: part.subject_of(topic), version: None };
        let no_records = RecordsFor { topic, part, routes: &[] };
        let encoder = match self.registry.encoder(session, no_records, latest).await {
            Err(error)
                if error.error_code == SUBJECT_NOT_FOUND && !states_doubt(&error.message) =>
            {
                return Ok(None);
            }
            found => found?,
        };
        let subject = encoder.subject.clone();
        let version = encoder.version;
        let schema_id = Some(encoder.id);
        let now = session.clock().wall().get();
        let payload = off_thread(move || {
            let json = encoder.into_schema().example(now).map_err(|error| error.to_string());
            match json.and_then(|json| embed(&json).ok_or("it is nested too deeply".into())) {
                Ok(data) => Payload::new(Encoding::Readable, data),
                Err(cause) => Payload::new(Encoding::Readable, Box::default()).with_error(cause),
            }
        });
        let payload = Payload { schema_id, ..payload.await };
        Ok(Some(SchemaExample { subject, version, payload }))
    }
}

impl Resolved {
    fn encode(self, headers: &[OwnedHeader]) -> Result<Vec<u8>, ApiError> {
        let schema = self.schema.as_ref().map(|schema| schema.registered(self.part, headers));
        self.payload.to_bytes(schema).map_err(|cause| {
            ApiError::new(422, format_args!("invalid {}: {cause}", self.part.name()))
        })
    }
}

fn to_header(PayloadHeader { key, value }: PayloadHeader) -> Result<OwnedHeader, ApiError> {
    match value.map(|value| value.to_bytes(None)).transpose() {
        Ok(value) => Ok((key, value)),
        Err(cause) => Err(ApiError::new(422, format_args!("invalid header '{key}': {cause}"))),
    }
}
