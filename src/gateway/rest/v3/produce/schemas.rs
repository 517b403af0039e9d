//! Finds the encoding of a key or value, by the rules of kafka-rest's `SchemaManager`.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_broker::session::Session;
use highwater_gateway_registry::{Encoder, RecordsFor, Registry, SchemaSelector};
use highwater_gateway_schema::Format;
use highwater_gateway_service::error::ApiError;
use highwater_log::{RecordPart, Route, SchemaId};

use super::record::{EmbeddedFormat, Encoding, ProduceRequestData, SubjectNameStrategy};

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
