//! Converts between JSON and keys or values in Confluent's wire format, for the other APIs.

use std::sync::Arc;

use highwater_broker::session::Session;
use highwater_gateway_schema::{Format, frame, unframe};
use highwater_gateway_service::error::ApiError;

use super::errors;
use super::queries::{Deleted, View, new_subject_name, subject_name};
use super::register::{Submission, Wanted};
use super::store::model::{Definition, SchemaVersion, Spelling};
use super::store::{ParsedSchema, Registry};

/// How a producer names its schema.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SchemaSelector {
    Id(i32),
    /// An id that must be a version of the subject.
    IdIn {
        subject: String,
        id: i32,
    },
    /// Without a version, the latest.
    Version {
        subject: String,
        version: Option<i32>,
    },
    /// It is registered unless the subject has it.
    Text {
        subject: String,
        format: Format,
        text: String,
    },
}

/// Encodes with one registered schema.
#[derive(Clone, Debug)]
pub struct Encoder {
    pub id: i32,
    pub format: Format,
    /// For [`SchemaSelector::Id`], the first subject with that id that the caller may read.
    pub subject: String,
    pub version: i32,
    schema: Arc<ParsedSchema>,
}

/// Decodes with the schemas that one caller may read, including those that are registered later.
#[derive(Clone, Debug)]
pub struct Decoder {
    registry: Arc<Registry>,
    session: Session,
}

#[derive(Debug)]
pub struct Decoded {
    pub schema_id: i32,
    pub json: String,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum DecodeError {
    #[error("the data does not start with a schema id")]
    NotWireFormat,
    /// Or the caller may not read it.
    #[error("schema {0} is not registered")]
    UnknownSchema(i32),
    #[error("cannot decode the data with schema {schema_id}: {cause}")]
    Invalid { schema_id: i32, cause: String },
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
        let format = definition.format;
        let schema = self.work(move |this| this.parse(&definition)).await;
        Ok(Encoder {
            id,
            format,
            subject: subject.to_string(),
            version,
            schema: schema.map_err(errors::invalid_schema)?,
        })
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
        let parse =
            move |this: &Self| this.parse_sent(None, &Definition::new(format, &text, Vec::new()));
        let schema = self.work(parse).await.map_err(|error| ApiError::new(42201, error))?;
        Ok(schema.record_name())
    }

    pub(super) async fn select(
        self: &Arc<Self>,
        session: &Session,
        selector: SchemaSelector,
    ) -> Result<SchemaVersion, ApiError> {
        match selector {
            SchemaSelector::Id(id) => self.query(session, |view| view.by_id(id).cloned()).await,
            SchemaSelector::IdIn { subject, id } => {
                let subject = subject_name(&subject)?;
                let found = self.query(session, |view| {
                    let mut versions = view.versions(&subject, Deleted::Included)?;
                    versions
                        .rfind(|version| version.id == id)
                        .cloned()
                        .ok_or_else(|| errors::id_not_found(id))
                });
                found.await
            }
            SchemaSelector::Version { subject, version } => {
                let subject = subject_name(&subject)?;
                let version = version.filter(|version| *version != -1);
                self.query(session, |view| {
                    view.version(&subject, version, Deleted::Hidden).cloned()
                })
                .await
            }
            SchemaSelector::Text { subject, format, text } => {
                let submission = Submission {
                    format,
                    text,
                    references: Vec::new(),
                    spelling: Spelling::Canonical,
                };
                let candidate = self.candidate(session, new_subject_name(&subject)?, submission);
                self.register(session, candidate.await?, Wanted::default()).await
            }
        }
    }
}

impl Encoder {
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
        Ok(frame(self.id, &payload))
    }
}

impl Decoder {
    /// It may have to parse the schema, so it must not run on an async thread.
    pub fn decode(&self, bytes: &[u8]) -> Result<Decoded, DecodeError> {
        let (schema_id, payload) = unframe(bytes).ok_or(DecodeError::NotWireFormat)?;
        let definition = {
            let view = View { state: &self.registry.state(), session: &self.session };
            view.versions_with_id(schema_id).next().map(|version| Arc::clone(&version.definition))
        };
        let Some(definition) = definition else {
            self.registry.request_catch_up();
            return Err(DecodeError::UnknownSchema(schema_id));
        };
        let invalid = |cause: String| DecodeError::Invalid { schema_id, cause };
        let schema =
            self.registry.parse(&definition).map_err(|error| invalid(error.to_string()))?;
        let json =
            self.registry.decode(&schema, payload).map_err(|error| invalid(error.to_string()))?;
        Ok(Decoded { schema_id, json })
    }
}
