//! A record in a request, and the encoding of its key and value, which is found by the rules of
//! kafka-rest's `SchemaManager`.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_broker::session::Session;
use highwater_gateway_registry::{Encoder, RecordsFor, Registry, SchemaSelector};
use highwater_gateway_schema::Format;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::quoted;
use highwater_gateway_service::produce::NewRecord;
use highwater_log::{RecordPart, Route, SchemaId};
use highwater_types::{PartitionIndex, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::json_text::compacted;
use crate::records::Base64;

// A misspelled `value` must not write a tombstone.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordToProduce {
    /// By default the key decides, as in the Java client.
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    pub(super) partition_id: Option<i32>,
    pub(super) headers: Option<Vec<ProduceRequestHeader>>,
    pub(super) key: Option<ProduceRequestData>,
    pub(super) value: Option<ProduceRequestData>,
    /// By default the current time.
    #[schema(format = DateTime)]
    pub(super) timestamp: Option<String>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ProduceRequestHeader {
    name: String,
    value: Option<Base64>,
}

/// A key or value. Without `type`, it is encoded with a registered schema: by default the latest of
/// the subject `TOPIC-key` or `TOPIC-value`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ProduceRequestData {
    r#type: Option<EmbeddedFormat>,
    subject: Option<String>,
    subject_name_strategy: Option<SubjectNameStrategy>,
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    schema_id: Option<i32>,
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    schema_version: Option<i32>,
    /// A schema of the given `type`, which is registered if it is new.
    schema: Option<String>,
    /// Null for no key, or for a tombstone.
    #[schema(value_type = Option<serde_json::Value>)]
    data: Option<Box<RawValue>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
#[schema(as = v3::EmbeddedFormat)]
enum EmbeddedFormat {
    Binary,
    Json,
    String,
    Avro,
    JsonSchema,
    Protobuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[expect(clippy::enum_variant_names, reason = "Confluent's names")]
enum SubjectNameStrategy {
    TopicName,
    RecordName,
    TopicRecordName,
}

/// How a key or value was encoded.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ProduceResponseData {
    r#type: EmbeddedFormat,
    /// In bytes.
    size: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<i32>,
}

#[derive(Clone)]
pub(super) enum Encoding {
    Binary,
    Json,
    String,
    Schema(Encoder),
}

/// A record whose schemas have been found.
pub(super) struct ResolvedRecord {
    pub(super) record: RecordToProduce,
    /// Of the key and of the value, if the record has them.
    pub(super) encodings: [Option<Encoding>; 2],
}

/// Of the key and of the value.
pub(super) type Descriptions = [Option<ProduceResponseData>; 2];

impl ProduceRequestHeader {
    pub(super) fn parts(&self) -> (&str, Option<&[u8]>) {
        (&self.name, self.value.as_ref().map(|value| &*value.0))
    }
}

impl RecordToProduce {
    /// The size of the text of the key and the value.
    pub(super) fn data_bytes(&self) -> usize {
        let parts = self.key.iter().chain(&self.value);
        parts.filter_map(|part| part.data.as_ref()).map(|data| data.get().len()).sum()
    }
}

impl ResolvedRecord {
    pub(super) fn encode(self) -> Result<(NewRecord, Descriptions), ApiError> {
        let RecordToProduce { partition_id, headers, key, value, timestamp } = self.record;
        let [key_encoding, value_encoding] = self.encodings;
        let (key, key_description) = encode("key", key.zip(key_encoding))?;
        let (value, value_description) = encode("value", value.zip(value_encoding))?;
        let headers = headers.into_iter().flatten();
        let headers = headers.map(|header| (header.name, header.value.map(|value| value.0)));
        let record = NewRecord {
            partition: partition_id.map(PartitionIndex::new),
            timestamp: timestamp.as_deref().map(parse_timestamp).transpose()?,
            key,
            value,
            headers: headers.collect(),
        };
        Ok((record, [key_description, value_description]))
    }
}

fn encode(
    name: &str,
    part: Option<(ProduceRequestData, Encoding)>,
) -> Result<(Option<Vec<u8>>, Option<ProduceResponseData>), ApiError> {
    let Some((part, encoding)) = part else { return Ok((None, None)) };
    let bytes = part.data.map(|data| encoding.encode(data.get())).transpose();
    let bytes =
        bytes.map_err(|cause| ApiError::new(400, format_args!("invalid {name}: {cause}")))?;
    let description = encoding.describe(bytes.as_ref().map_or(0, Vec::len));
    Ok((bytes, Some(description)))
}

impl Encoding {
    fn encode(&self, json: &str) -> Result<Vec<u8>, String> {
        match self {
            Self::Binary => serde_json::from_str(json)
                .map(|Base64(bytes)| bytes)
                .map_err(|_| "data is not a base64 string".to_owned()),
            Self::Json => compacted(json).map_err(|error| error.to_string()),
            Self::String => serde_json::from_str(json)
                .map(String::into_bytes)
                .map_err(|_| "data is not a string".to_owned()),
            Self::Schema(encoder) => encoder.encode(json).map_err(|error| error.message),
        }
    }

    fn describe(self, size: usize) -> ProduceResponseData {
        let (r#type, schema) = match self {
            Self::Binary => (EmbeddedFormat::Binary, None),
            Self::Json => (EmbeddedFormat::Json, None),
            Self::String => (EmbeddedFormat::String, None),
            Self::Schema(encoder) => match encoder.format {
                Format::Avro => (EmbeddedFormat::Avro, Some(encoder)),
                Format::Json => (EmbeddedFormat::JsonSchema, Some(encoder)),
                Format::Protobuf => (EmbeddedFormat::Protobuf, Some(encoder)),
            },
        };
        ProduceResponseData {
            r#type,
            size,
            schema_id: schema.as_ref().map(|schema| schema.id),
            schema_version: schema.as_ref().map(|schema| schema.version),
            subject: schema.map(|schema| schema.subject),
        }
    }
}

fn parse_timestamp(text: &str) -> Result<Timestamp, ApiError> {
    match text.parse().map(jiff::Timestamp::as_millisecond) {
        Ok(millis @ 0..) => Ok(Timestamp::new(millis)),
        _ => Err(ApiError::new(400, "timestamp must be in RFC 3339 format, and not before 1970")),
    }
}

/// Asks the registry once for each schema that some records have in common.
pub(super) struct Schemas<'a> {
    session: &'a Session,
    registry: &'a Arc<Registry>,
    topic: &'a str,
    found: HashMap<Wanted, Result<Encoder, ApiError>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Wanted {
    role: RecordPart,
    route: Route,
    subject: Subject,
    version: Version,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Subject {
    Named(String),
    /// This prefix, and the name of the schema's record.
    OfRecord(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Version {
    Id(i32),
    /// `None` is the latest.
    Number(Option<i32>),
    Text(Format, String),
}

impl<'a> Schemas<'a> {
    pub(super) fn new(session: &'a Session, registry: &'a Arc<Registry>, topic: &'a str) -> Self {
        Self { session, registry, topic, found: HashMap::new() }
    }

    pub(super) async fn encoding(
        &mut self,
        role: RecordPart,
        route: &Route,
        part: &mut ProduceRequestData,
    ) -> Result<Encoding, ApiError> {
        let invalid = |cause| ApiError::new(400, format_args!("invalid {}: {cause}", role.name()));
        if let Some(encoding) = without_schema(part).map_err(invalid)? {
            return Ok(encoding);
        }
        let key = Wanted {
            role,
            route: route.clone(),
            subject: self.subject(role, part).map_err(invalid)?,
            version: version(part).map_err(invalid)?,
        };
        if !self.found.contains_key(&key) {
            let found = self.look_up(key.clone()).await;
            self.found.insert(key.clone(), found);
        }
        self.found[&key].clone().map(Encoding::Schema)
    }

    fn subject(
        &self,
        role: RecordPart,
        part: &mut ProduceRequestData,
    ) -> Result<Subject, &'static str> {
        use SubjectNameStrategy::*;
        Ok(match (part.subject.take(), part.subject_name_strategy) {
            (Some(_), Some(_)) => return Err("give either subject or subject_name_strategy"),
            (Some(subject), None) => Subject::Named(subject),
            (None, None | Some(TopicName)) => Subject::Named(role.subject_of(self.topic)),
            (None, Some(RecordName)) => Subject::OfRecord(String::new()),
            (None, Some(TopicRecordName)) => Subject::OfRecord(format!("{}-", self.topic)),
        })
    }

    async fn look_up(&self, wanted: Wanted) -> Result<Encoder, ApiError> {
        let Wanted { role, route, subject, version } = wanted;
        let records = RecordsFor { topic: self.topic, part: role, routes: &[route] };
        let subject = match subject {
            Subject::Named(subject) => subject,
            Subject::OfRecord(prefix) => prefix + &self.record_name(records, &version).await?,
        };
        let selector = match version {
            Version::Id(id) => SchemaSelector::IdIn { subject, id },
            Version::Number(version) => SchemaSelector::Version { subject, version },
            Version::Text(format, text) => SchemaSelector::Text { subject, format, text },
        };
        self.registry.encoder(self.session, records, selector).await
    }

    async fn record_name(
        &self,
        records: RecordsFor<'_>,
        version: &Version,
    ) -> Result<String, ApiError> {
        let name = match version.clone() {
            Version::Id(id) => {
                let selector = SchemaSelector::Id(SchemaId::Number(id));
                self.registry.encoder(self.session, records, selector).await?.record_name()
            }
            Version::Text(format, text) => self.registry.record_name(format, text).await?,
            Version::Number(_) => {
                let message = "this subject_name_strategy needs schema or schema_id";
                return Err(ApiError::new(400, message));
            }
        };
        name.ok_or_else(|| ApiError::new(400, "the schema has no record name for the subject"))
    }
}

fn without_schema(part: &ProduceRequestData) -> Result<Option<Encoding>, &'static str> {
    let encoding = match part.r#type {
        Some(EmbeddedFormat::Binary) => Encoding::Binary,
        Some(EmbeddedFormat::Json) => Encoding::Json,
        Some(EmbeddedFormat::String) => Encoding::String,
        _ => return Ok(None),
    };
    let has_subject = part.subject.is_some() || part.subject_name_strategy.is_some();
    if has_subject || part.schema.is_some() || part.schema_id.or(part.schema_version).is_some() {
        return Err("the types BINARY, JSON and STRING have no subject or schema");
    }
    Ok(Some(encoding))
}

fn version(part: &mut ProduceRequestData) -> Result<Version, &'static str> {
    let format = part.r#type.map(|format| match format {
        EmbeddedFormat::JsonSchema => Format::Json,
        EmbeddedFormat::Protobuf => Format::Protobuf,
        _ => Format::Avro,
    });
    match (format, part.schema.take(), part.schema_id, part.schema_version) {
        (Some(format), Some(text), None, None) => Ok(Version::Text(format, text)),
        (None, None, Some(id), None) => Ok(Version::Id(id)),
        (None, None, None, version) => Ok(Version::Number(version)),
        (Some(_), None, ..) => Err("this type needs schema; omit type to use a registered schema"),
        (None, Some(_), None, None) => Err("schema needs a type"),
        _ => Err("give only one of schema, schema_id and schema_version"),
    }
}
