//! Converts between JSON and keys or values in Confluent's wire format, for the other APIs.

use std::sync::Arc;

use highwater_broker::session::Session;
use highwater_gateway_schema::payload::{Registered, Rendered};
use highwater_gateway_schema::{Format, InvalidRecord, Style};
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_log::{Framed, Guid, OwnedHeader, RecordPart, Route, SchemaId};

use super::candidate::Submission;
use super::errors;
use super::queries::{Deleted, View, subject_name};
use super::register::Wanted;
use super::resolve::IdLookup;
use super::rights::may_read;
use super::store::contract::StoredContract;
use super::store::model::{Definition, SchemaVersion};
use super::store::names::{self, DEFAULT_CONTEXT};
use super::store::{ParseError, ParsedSchema, Registry, TextError};

/// The check of one route may visit every context. It takes about as long as parsing this much.
const ROUTE_COST_BYTES: usize = 4096;

/// How a producer names its schema.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SchemaSelector {
    /// Any id, in the context in which a consumer finds it.
    Id(SchemaId),
    /// An id that must be a version of the subject.
    IdIn { subject: String, id: i32 },
    /// Without a version, the latest.
    Version { subject: String, version: Option<i32> },
    /// It is registered unless the subject has it.
    Text { subject: String, format: Format, text: String },
}

/// The keys or values that a producer encodes. Their readers must be able to find the schema.
#[derive(Clone, Copy, Debug)]
pub struct RecordsFor<'a> {
    pub topic: &'a str,
    pub part: RecordPart,
    /// Those of the records, without duplicates. The first selects the context of
    /// [`SchemaSelector::Id`].
    pub routes: &'a [Route],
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
        records: RecordsFor<'_>,
        selector: SchemaSelector,
    ) -> Result<Encoder, ApiError> {
        let SchemaVersion { subject, version, id, definition, .. } =
            self.select(session, records, selector).await?;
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
    pub async fn record_name(
        self: &Arc<Self>,
        format: Format,
        text: String,
    ) -> Result<Option<String>, ApiError> {
        let parse = move |this: &Self| {
            let contract = StoredContract::default();
            let definition = Definition::new(DEFAULT_CONTEXT, format, &text, Vec::new(), contract);
            this.parse_sent(None, &definition)
        };
        let schema = self.work(parse).await.map_err(|error| ApiError::new(42201, error))?;
        Ok(schema.record_name())
    }

    async fn select(
        self: &Arc<Self>,
        session: &Session,
        records: RecordsFor<'_>,
        selector: SchemaSelector,
    ) -> Result<SchemaVersion, ApiError> {
        let RecordsFor { topic, part, routes } = records;
        let read_as = part.subject_of(topic);
        let is_of_topic = |subject: &str| {
            names::split(subject).1 == read_as || names::is_of_record_in(topic, subject)
        };
        let (name, found) = match selector {
            SchemaSelector::Id(id) => {
                let origin = routes.first().and_then(|route| route.origin.as_deref());
                let lookup = IdLookup { id, scope: &read_as, origin };
                let found = self.query(session, |view| view.by_id(lookup).cloned()).await?;
                if matches!(id, SchemaId::Guid(_)) {
                    return Ok(found);
                }
                (read_as.clone(), found)
            }
            SchemaSelector::IdIn { subject, id } => {
                let name = subject_name(&subject)?;
                let found = self.query(session, |view| id_in(view, &name, id)).await?;
                (name, found)
            }
            SchemaSelector::Version { subject, version } => {
                let name = subject_name(&subject)?;
                let version = version.filter(|version| *version != -1);
                let find = |view: View<'_>| {
                    let subject = view.follow_alias(name.clone());
                    view.version_in_namesakes(&subject, version, Deleted::Hidden).cloned()
                };
                let found = self.query(session, find).await?;
                (name, found)
            }
            SchemaSelector::Text { subject, format, text } => {
                let name = subject_name(&subject)?;
                let mut subject = self.subject(session, &name).await?;
                if is_of_topic(&name) {
                    subject = self.query(session, |view| Ok(in_its_context(view, subject))).await?;
                }
                (name, self.register_text(session, subject, format, text).await?)
            }
        };
        // Any other subject in a named context is for consumers that use that context's URL.
        if is_of_topic(&name) || names::context_of(&name) == DEFAULT_CONTEXT {
            self.check_readers(session, records, &found).await?;
        }
        Ok(found)
    }

    async fn check_readers(
        self: &Arc<Self>,
        session: &Session,
        RecordsFor { topic, part, routes }: RecordsFor<'_>,
        version: &SchemaVersion,
    ) -> Result<(), ApiError> {
        let this = Arc::clone(self);
        let session = session.clone();
        let subject = part.subject_of(topic);
        let version = version.clone();
        let check = move |route| {
            let view = View { state: &this.state(), session: &session };
            view.check_readers(&subject, &route, &version)
        };
        let routes = routes.to_vec();
        compute(routes.len() * ROUTE_COST_BYTES, move || routes.into_iter().try_for_each(check))
            .await
    }

    pub(super) async fn register_text(
        self: &Arc<Self>,
        session: &Session,
        subject: String,
        format: Format,
        text: String,
    ) -> Result<SchemaVersion, ApiError> {
        let candidate = self.candidate(session, subject, Submission::of_text(format, text)).await?;
        self.register(session, candidate, Wanted { has_distinct_id: true, ..Wanted::default() })
            .await
    }
}

fn id_in(view: View<'_>, name: &str, id: i32) -> Result<SchemaVersion, ApiError> {
    view.check_losses(SchemaId::Number(id), name)?;
    let subject = view.follow_alias(name.to_owned());
    let found = view.state.version_in_namesakes(&subject, SchemaId::Number(id));
    match found.filter(|found| may_read(view.session, &subject) && view.may_read(found)) {
        Some(found) => Ok(found.clone()),
        None => {
            view.version_in_namesakes(&subject, None, Deleted::Included)?;
            Err(errors::id_not_found(id))
        }
    }
}

/// A new subject of a topic would hide the ids of its namesake in another context.
fn in_its_context(view: View<'_>, subject: String) -> String {
    let latest = |deleted| view.version_in_namesakes(&subject, None, deleted).ok();
    let existing = latest(Deleted::Hidden).or_else(|| latest(Deleted::Included));
    existing.map_or(subject, |latest| latest.subject.to_string())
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
            let message = format!("the data does not match schema {}: {cause}", self.id);
            ApiError::new(42203, message)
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
        style: Style,
    ) -> Result<(Rendered, KnownSchema), DecodeError> {
        let SchemaVersion { id: schema_id, definition, subject, .. } =
            self.find(framed, &part.subject_of(topic)).inspect_err(|_| {
                self.registry.request_catch_up();
            })?;
        let invalid = |cause: String| DecodeError::Invalid { schema_id, cause };
        if part == RecordPart::Key {
            framed.check_key(topic, &subject).map_err(invalid)?;
        }
        let schema = self.registry.parse(&definition).map_err(|error| match error {
            ParseError::Text(TextError::Unusable(_)) => invalid(error.to_string()),
            ParseError::Text(_) | ParseError::InDoubt(_) => {
                DecodeError::Unavailable { schema_id, cause: error.to_string() }
            }
            ParseError::MissingReference(_) if self.registry.state().has_missed_records() => {
                let cause = format!("{error}; records of _schemas are lost, so import it");
                DecodeError::Unavailable { schema_id, cause }
            }
            other => invalid(other.to_string()),
        })?;
        let rendered = self.registry.decode(|bytes_max| schema.render(framed, style, bytes_max));
        let mut rendered = rendered.map_err(|error| invalid(error.to_string()))?;
        rendered.schema_id = Some(schema_id);
        let context = Some(&*definition.context).filter(|context| *context != DEFAULT_CONTEXT);
        rendered.schema_context = context.map(|context| names::context_name(context).to_owned());
        Ok((rendered, KnownSchema { id: schema_id, guid: definition.guid, schema }))
    }

    fn find(&self, framed: Framed<'_>, subject: &str) -> Result<SchemaVersion, DecodeError> {
        let Framed { id, origin, .. } = framed;
        let view = View { state: &self.registry.state(), session: &self.session };
        let found = view.find_id(IdLookup { id, scope: subject, origin }).map_err(|doubt| {
            let cause = doubt.message;
            match view.state.versions_anywhere(id).find(|other| view.may_read(other)) {
                Some(candidate) => DecodeError::Unavailable { schema_id: candidate.id, cause },
                None => DecodeError::MaybeLost(cause),
            }
        })?;
        found.cloned().ok_or_else(|| match view.state.has_missed_records() {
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
