//! `consume --decode`: replaces keys and values in Confluent's wire format with JSON.

use std::collections::{HashMap, HashSet};

use clap::{Args, ValueEnum};
use highwater_gateway_schema::{Format, REFERENCES_MAX, Reference, Schema};
use highwater_records::schema_id::{Framed, RecordPart, SchemaId};
use serde_json::Value;

use super::client::{RegistryArguments, RegistryClient, escape};
use super::subjects::type_of;
use crate::CommandError;
use crate::connect::Connection;
use crate::output::progress::note;
use crate::output::table::printable;
use crate::record::Record;

/// The cache is emptied when it has this many ids.
const CACHED_MAX: usize = 1024;
const NOTES_MAX: usize = 10;

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct DecodeArguments {
    /// Print keys and values that have a schema id as JSON, using the schema registry;
    /// --decode=value leaves the keys alone
    #[arg(
        long,
        value_name = "FIELD,...",
        value_enum,
        value_delimiter = ',',
        num_args = 0..=1,
        require_equals = true,
        default_missing_values = ["key", "value"]
    )]
    decode: Vec<Field>,
    #[command(flatten)]
    registry: RegistryArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Field {
    Key,
    Value,
}

/// Data that cannot be decoded is left as it is, with a note. A registry that cannot be reached is
/// an error.
pub(crate) struct RecordDecoder {
    client: RegistryClient,
    fields: Vec<Field>,
    /// A schema, or why it cannot be used. The subject selects the context of the id.
    schemas: HashMap<(String, SchemaId), Result<Schema, String>>,
    notes: usize,
}

impl DecodeArguments {
    pub(crate) fn decoder(
        &self,
        connection: &Connection,
    ) -> Result<Option<RecordDecoder>, CommandError> {
        if self.decode.is_empty() {
            let unused = |_| Err(CommandError::Usage("--registry needs --decode".to_owned()));
            return self.registry.registry.as_ref().map_or(Ok(None), unused);
        }
        Ok(Some(RecordDecoder {
            client: self.registry.client(connection)?,
            fields: self.decode.clone(),
            schemas: HashMap::new(),
            notes: 0,
        }))
    }
}

impl RecordDecoder {
    pub(crate) async fn decode(
        &mut self,
        topic: &str,
        record: &Record,
    ) -> Result<Record, CommandError> {
        let mut decoded = record.clone();
        let fields = [
            (Field::Key, RecordPart::Key, &mut decoded.key),
            (Field::Value, RecordPart::Value, &mut decoded.value),
        ];
        for (field, part, bytes) in fields {
            let headers = record.headers.iter().map(|(name, value)| (name, value.as_deref()));
            let wanted = bytes.as_deref().filter(|_| self.fields.contains(&field));
            let Some(framed) = wanted.and_then(|bytes| part.unframe(headers, bytes)) else {
                continue;
            };
            match self.schema(part.subject_of(topic), framed.id).await? {
                Err(_) if framed.may_be_accidental() => {}
                schema => match schema
                    .as_ref()
                    .map_err(String::clone)
                    .and_then(|schema| to_json(schema, framed))
                {
                    Ok(json) => *bytes = Some(json.into_bytes()),
                    Err(cause) => self.note_failure(part, record, &cause),
                },
            }
        }
        Ok(decoded)
    }

    fn note_failure(&mut self, part: RecordPart, record: &Record, cause: &str) {
        if self.notes < NOTES_MAX {
            self.notes += 1;
            let end = if self.notes == NOTES_MAX { "; omitting further notes" } else { "" };
            let cause = printable(cause);
            note(&format!(
                "cannot decode the {} at offset {}: {cause}{end}",
                part.name(),
                record.offset
            ));
        }
    }

    async fn schema(
        &mut self,
        subject: String,
        id: SchemaId,
    ) -> Result<&Result<Schema, String>, CommandError> {
        let key = (subject, id);
        if !self.schemas.contains_key(&key) {
            let schema = self.load(&key.0, id).await?;
            if self.schemas.len() == CACHED_MAX {
                self.schemas.clear();
            }
            self.schemas.insert(key.clone(), schema);
        }
        Ok(&self.schemas[&key])
    }

    /// Fetches the references depth first, so that dependencies come before their users.
    async fn load(
        &self,
        subject: &str,
        id: SchemaId,
    ) -> Result<Result<Schema, String>, CommandError> {
        let mut references = Vec::new();
        let mut seen = HashSet::new();
        let root = match self.fetch_root(subject, id).await? {
            Ok(root) => root,
            Err(cause) => return Ok(Err(cause)),
        };
        let mut path = vec![(String::new(), root)];
        loop {
            let (name, schema) = path.pop().expect("the root ends the loop");
            let name_of =
                |reference: &Value| reference["name"].as_str().unwrap_or_default().to_owned();
            let mut direct = schema["references"].as_array().into_iter().flatten();
            let next = direct
                .find(|reference| seen.len() <= REFERENCES_MAX && seen.insert(name_of(reference)));
            let text = schema["schema"].as_str().unwrap_or_default();
            let Some(next) = next else {
                if path.is_empty() {
                    return Ok(parse(type_of(&schema), text, &references));
                }
                references.push(Reference { name, text: text.into() });
                continue;
            };
            let subject = escape(&subject_in_context_of(&schema, next));
            let next_name = name_of(next);
            let version = next["version"].as_i64().unwrap_or(-1);
            match self
                .fetch(&format!("/subjects/{subject}/versions/{version}?deleted=true"))
                .await?
            {
                Ok(found) => path.extend([(name, schema), (next_name, found)]),
                Err(cause) => return Ok(Err(cause)),
            }
        }
    }

    /// The response names a subject, whose context is that of its references.
    async fn fetch_root(
        &self,
        subject: &str,
        id: SchemaId,
    ) -> Result<Result<Value, String>, CommandError> {
        let (number, scope) = match id {
            SchemaId::Number(number) => (i64::from(number), subject.to_owned()),
            SchemaId::Guid(guid) => {
                let ids =
                    self.fetch(&format!("/schemas/guids/{guid}/ids")).await?.unwrap_or_default();
                match ids[0]["id"].as_i64().zip(ids[0]["context"].as_str()) {
                    Some((number, context)) => (number, format!(":{context}:")),
                    None => return Ok(Err(format!("Schema {guid} not found"))),
                }
            }
        };
        self.fetch(&format!("/schemas/ids/{number}?subject={}", escape(&scope))).await
    }

    /// The inner error is for a schema that the registry does not have.
    async fn fetch(&self, path: &str) -> Result<Result<Value, String>, CommandError> {
        match self.client.try_call("GET", path, None).await? {
            Ok(schema) => Ok(Ok(schema)),
            Err(refusal) if (40401..=40403).contains(&refusal.code) => Ok(Err(refusal.message)),
            Err(refusal) => Err(refusal.into()),
        }
    }
}

fn subject_in_context_of(schema: &Value, reference: &Value) -> String {
    let subject = reference["subject"].as_str().unwrap_or_default();
    let parent = schema["subject"].as_str().and_then(|parent| parent.strip_prefix(":."));
    match parent.and_then(|rest| rest.split_once(':')) {
        Some((context, _)) if !subject.starts_with(":.") => format!(":.{context}:{subject}"),
        _ => subject.to_owned(),
    }
}

fn to_json(schema: &Schema, framed: Framed<'_>) -> Result<String, String> {
    let payload = match schema.format() {
        Format::Protobuf => framed.protobuf_payload(),
        Format::Avro | Format::Json => framed.payload().into(),
    };
    schema.decode(&payload).map_err(|error| error.to_string())
}

fn parse(schema_type: &str, text: &str, references: &[Reference]) -> Result<Schema, String> {
    let format = Format::from_name(schema_type);
    let format = format.ok_or_else(|| format!("the schema type {schema_type} is unknown"))?;
    Schema::parse(format, text, references).map_err(|error| error.to_string())
}
