//! Converts between JSON and keys or values in Confluent's wire format, for the other APIs.

use std::sync::Arc;

use highwater_broker::session::Session;
use highwater_gateway_schema::payload::{Registered, Rendered};
use highwater_gateway_schema::{Format, InvalidRecord, Notation};
use highwater_gateway_service::error::ApiError;
use highwater_log::{Framed, Guid, OwnedHeader, RecordPart, SchemaId};

use super::candidate::Submission;
use super::errors;
use super::queries::{Deleted, View, subject_name};
use super::register::Wanted;
use super::rights::may_read;
use super::store::contract::StoredContract;
use super::store::model::{Definition, SchemaVersion};
use super::store::names::{self, DEFAULT_CONTEXT};
use super::store::{ParseError, ParsedSchema, Registry};

/// How a producer names its schema.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SchemaSelector {
    /// Any id. The subject selects its context, as it does for a consumer.
    Id { subject: String, id: SchemaId },
    /// An id that must be a version of the subject.
    IdIn { subject: String, id: i32 },
    /// Without a version, the latest.
    Version { subject: String, version: Option<i32> },
    /// It is registered unless the subject has it.
    Text { subject: String, format: Format, text: String },
}

/// Encodes with one registered schema.
#[derive(Clone, Debug)]
pub struct Encoder {
    pub id: i32,
    pub format: Format,
    /// For [`SchemaSelector::Id`], it may be any subject with that id that the caller may read.
    pub subject: String,
    pub version: i32,
    guid: Guid,
    schema: Arc<ParsedSchema>,
}

/// Decodes with the schemas that one caller may read, including those that are registered later.
#[derive(Clone, Debug)]
pub struct Decoder {
    registry: Arc<Registry>,
    session: Session,
}

/// A parsed schema with its id.
#[derive(Debug)]
pub struct KnownSchema {
    id: i32,
    guid: Guid,
    schema: Arc<ParsedSchema>,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum DecodeError {
    /// Or the caller may not read it.
    #[error("schema {0} is not registered")]
    UnknownSchema(SchemaId),
    /// The id is unknown, but lost records may have had it. It has the cause and the remedy.
    #[error("{0}")]
    MaybeLost(String),
    #[error("cannot decode the data with schema {schema_id}: {cause}")]
    Invalid { schema_id: i32, cause: String },
    /// Its text cannot be read or is in doubt, so nothing is known about the data.
    #[error("cannot load schema {schema_id}: {cause}")]
    Unavailable { schema_id: i32, cause: String },
}

impl Registry {
    /// Fails with the error codes of the registry's API.
    pub async fn encoder(
        self: &Arc<Self>,
        session: &Session,
        selector: SchemaSelector,
    ) -> Result<Encoder, ApiError> {
        let SchemaVersion { subject, version, id, definition, .. } =
            self.select(session, selector).await?;
        let Definition { format, guid, .. } = *definition;
        let schema = self.work(move |this| this.parse(&definition)).await;
        Ok(Encoder { id, format, subject: subject.to_string(), version, guid, schema: schema? })
    }

    /// Waits until the registry is loaded.
    pub async fn decoder(self: &Arc<Self>, session: &Session) -> Result<Decoder, ApiError> {
        self.catch_up().await?;
        Ok(Decoder { registry: Arc::clone(self), session: session.clone() })
    }

    /// The record name of a schema that need not be registered.
    #[doc(hidden)]
    pub async fn record_name(
        self: &Arc<Self>,
        format: Format,
        text: String,
    ) -> Result<Option<String>, ApiError> {
        let parse = move |this: &Self| {
            let definition = Definition::new(
                DEFAULT_CONTEXT,
                format,
                &text,
                Vec::new(),
                StoredContract::default(),
            );
            this.parse_sent(None, &definition)
        };
        let schema = self.work(parse).await.map_err(|error| ApiError::new(42201, error))?;
        Ok(schema.record_name())
    }

    async fn select(
        self: &Arc<Self>,
        session: &Session,
        selector: SchemaSelector,
    ) -> Result<SchemaVersion, ApiError> {
        match selector {
            SchemaSelector::Id { subject, id } => {
                let find =
                    |view: View<'_>| view.by_id(id, &view.scope_of_id(id, &subject)?).cloned();
                self.query(session, find).await
            }
            SchemaSelector::IdIn { subject, id } => {
                let name = subject_name(&subject)?;
                let find = |view: View<'_>| {
                    let subject = view.scope_of_id(SchemaId::Number(id), &name)?;
                    let found = view.state.version_in_namesakes(&subject, SchemaId::Number(id));
                    if let Some(found) =
                        found.filter(|found| may_read(session, &subject) && view.may_read(found))
                    {
                        return check_readers(view, &name, found);
                    }
                    view.version_in_namesakes(&subject, None, Deleted::Included)?;
                    Err(errors::id_not_found(id))
                };
                self.query(session, find).await
            }
            SchemaSelector::Version { subject, version } => {
                let subject = self.subject(session, &subject).await?;
                let version = version.filter(|version| *version != -1);
                let find = |view: View<'_>| {
                    let found = view.version_in_namesakes(&subject, version, Deleted::Hidden)?;
                    check_readers(view, &subject, found)
                };
                self.query(session, find).await
            }
            SchemaSelector::Text { subject, format, text } => {
                let subject = self.subject(session, &subject).await?;
                let existing =
                    self.query(session, |view| Ok(in_its_context(view, &subject))).await?;
                let found = self.register_text(session, existing, format, text).await?;
                self.query(session, |view| check_readers(view, &subject, &found)).await
            }
        }
    }

    pub(super) async fn register_text(
        self: &Arc<Self>,
        session: &Session,
        subject: String,
        format: Format,
        text: String,
    ) -> Result<SchemaVersion, ApiError> {
        let candidate = self.candidate(session, subject, Submission::of_text(format, text)).await?;
        self.register(session, candidate, Wanted::default()).await
    }
}

/// Consumers find the subjects of a topic without a context. The name of a record has no hyphen.
fn name_for_readers(subject: &str) -> Option<&str> {
    let (_, name) = names::split(subject);
    name.contains('-').then_some(name)
}

/// A new subject of a topic would hide the ids of its namesake in another context.
fn in_its_context(view: View<'_>, subject: &str) -> String {
    let latest = |deleted| view.version_in_namesakes(subject, None, deleted).ok();
    let existing = name_for_readers(subject)
        .and_then(|_| latest(Deleted::Hidden).or_else(|| latest(Deleted::Included)));
    existing.map_or(subject, |latest| &latest.subject).to_owned()
}

/// Returns `version`, unless consumers of `subject` would take its id for another schema.
fn check_readers(
    view: View<'_>,
    subject: &str,
    version: &SchemaVersion,
) -> Result<SchemaVersion, ApiError> {
    let id = SchemaId::Number(version.id);
    match name_for_readers(subject).and_then(|name| view.state.version_in_namesakes(name, id)) {
        Some(read) if read.definition.digest != version.definition.digest => {
            Err(errors::id_hidden(version.id, &version.subject, &read.subject))
        }
        _ => Ok(version.clone()),
    }
}

impl Encoder {
    pub fn into_schema(self) -> KnownSchema {
        KnownSchema { id: self.id, guid: self.guid, schema: self.schema }
    }

    /// The name by which the record name strategies choose a subject.
    pub fn record_name(&self) -> Option<String> {
        self.schema.record_name()
    }

    /// Protobuf's first message is used. The time is proportional to the size of `json`.
    pub fn encode(&self, json: &str) -> Result<Vec<u8>, ApiError> {
        let payload = self.schema.encode(json, None).map_err(|cause| {
            ApiError::new(
                42203,
                format_args!("the data does not match schema {}: {cause}", self.id),
            )
        })?;
        Ok(SchemaId::Number(self.id).frame(&payload))
    }
}

impl Decoder {
    /// Decodes a key or value of `topic`, whose subject selects the context of the id. It may have
    /// to parse the schema, so it must not run on an async thread.
    pub fn decode(
        &self,
        topic: &str,
        part: RecordPart,
        framed: Framed<'_>,
        notation: Notation,
    ) -> Result<(Rendered, KnownSchema), DecodeError> {
        let subject = self.subject_for(topic, framed.origin, part, framed.id);
        let SchemaVersion { id: schema_id, definition, .. } =
            self.find(framed.id, &subject).inspect_err(|_| {
                self.registry.request_catch_up();
            })?;
        let invalid = |cause: String| DecodeError::Invalid { schema_id, cause };
        let schema = self.registry.parse(&definition).map_err(|error| match error {
            ParseError::Text(_) | ParseError::InDoubt(_) => {
                DecodeError::Unavailable { schema_id, cause: error.to_string() }
            }
            ParseError::MissingReference(_) if self.registry.state().has_missed_records() => {
                let cause = format!("{error}; records of _schemas are lost, so import it");
                DecodeError::Unavailable { schema_id, cause }
            }
            other => invalid(other.to_string()),
        })?;
        let rendered = self.registry.decode(|bytes_max| schema.render(framed, notation, bytes_max));
        let mut rendered = rendered.map_err(|error| invalid(error.to_string()))?;
        rendered.schema_id = Some(schema_id);
        Ok((rendered, KnownSchema { id: schema_id, guid: definition.guid, schema }))
    }

    /// The subject that selects the context of `id`: that of `topic` if it has the id, or else
    /// that of the topic for which the record was serialized.
    pub fn subject_for(
        &self,
        topic: &str,
        origin: Option<&str>,
        part: RecordPart,
        id: SchemaId,
    ) -> String {
        let own = part.subject_of(topic);
        let lacks_id = |_: &&str| {
            let state = self.registry.state();
            let target = state.settings.target_of(&own);
            state.version_in_namesakes(target.as_ref().unwrap_or(&own), id).is_none()
                && !matches!(id, SchemaId::Number(id) if state.version_in_record_subjects(topic, id).is_some())
        };
        origin.filter(lacks_id).map_or_else(|| own.clone(), |origin| part.subject_of(origin))
    }

    fn find(&self, id: SchemaId, subject: &str) -> Result<SchemaVersion, DecodeError> {
        let view = View { state: &self.registry.state(), session: &self.session };
        let scope =
            view.scope_of_id(id, subject).map_err(|ApiError { message: cause, .. }| match view
                .state
                .versions_anywhere(id)
                .find(|other| view.may_read(other))
            {
                Some(candidate) => DecodeError::Unavailable { schema_id: candidate.id, cause },
                None => DecodeError::MaybeLost(cause),
            })?;
        view.by_id(id, &scope).cloned().map_err(|_| match view.state.has_missed_records() {
            true => DecodeError::MaybeLost(format!(
                "schema {id} is not registered, and records of _schemas are lost; import it"
            )),
            false => DecodeError::UnknownSchema(id),
        })
    }
}

impl KnownSchema {
    pub fn registered<'a>(
        &'a self,
        part: RecordPart,
        headers: &'a [OwnedHeader],
    ) -> Registered<'a> {
        Registered { id: self.id, guid: Some(self.guid), schema: &self.schema, part, headers }
    }

    pub fn example(&self, now_ms: i64) -> Result<String, InvalidRecord> {
        self.schema.example(now_ms)
    }
}
