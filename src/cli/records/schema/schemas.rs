//! Fetches schemas with their references, and keeps them parsed.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::RangeInclusive;

use highwater_cli_base::{CommandError, failed, usage};
use highwater_gateway_registry::states_doubt;
use highwater_gateway_schema::payload::Registered;
use highwater_gateway_schema::{Format, REFERENCES_MAX, Reference, Schema};
use highwater_records::schema_id::{Guid, RecordPart, SchemaId};
use serde_json::Value;

use super::client::{RegistryClient, escape, type_of};
use crate::record::Header;

/// The cache is emptied when it has this many ids.
const CACHED_MAX: usize = 1024;

const NOT_FOUND: RangeInclusive<u64> = 40401..=40403;
const NOT_PERMITTED: u64 = 42205;

pub(super) struct Schemas {
    /// An invalid address is an error only when a schema is needed.
    client: Result<RegistryClient, CommandError>,
    /// A schema, or why it cannot be used.
    schemas: HashMap<Wanted, Result<KnownSchema, String>>,
}

/// An id, with what the registry needs to find its context.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Wanted {
    pub(super) id: SchemaId,
    pub(super) subject: String,
    /// The topic for which a dead letter or a scheduled record was serialized.
    pub(super) origin: Option<String>,
    pub(super) purpose: Purpose,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Purpose {
    Read,
    /// Our registry refuses an id that the record's consumers would take for another schema.
    Produce {
        /// Where a schedule topic delivers the record, instead of its default target.
        target: Option<String>,
    },
}

pub(super) struct KnownSchema {
    pub(super) id: i32,
    /// The one in which the registry has found the id. Older registries do not name it.
    pub(super) subject: String,
    /// Such as `.lab`; `None` for the default context.
    pub(super) context: Option<String>,
    guid: Option<Guid>,
    pub(super) schema: Schema,
}

impl KnownSchema {
    pub(super) fn registered<'a>(
        &'a self,
        part: RecordPart,
        headers: &'a [Header],
    ) -> Registered<'a> {
        Registered { id: self.id, guid: self.guid, schema: &self.schema, part, headers }
    }
}

impl Schemas {
    pub(super) fn new(client: Result<RegistryClient, CommandError>) -> Self {
        Self { client, schemas: HashMap::new() }
    }

    /// Fails if consumers would take the id for another schema, which another context has.
    pub(super) async fn latest(&self, subject: &str) -> Result<Option<SchemaId>, CommandError> {
        let path = format!("/subjects/{}/versions/latest", escape(subject));
        let latest = match self.client()?.try_call("GET", &path, None).await? {
            Err(absent) if NOT_FOUND.contains(&absent.code) && !states_doubt(&absent.message) => {
                return Ok(None);
            }
            found => found?,
        };
        let Some(id) = latest["id"].as_i64().and_then(|id| id.try_into().ok()) else {
            return Ok(None);
        };
        let wanted = Wanted {
            id: SchemaId::Number(id),
            subject: subject.to_owned(),
            origin: None,
            purpose: Purpose::Read,
        };
        if let Ok((_, read)) = self.fetch_root(&wanted).await?
            && !means_the_same(&read, &latest)
        {
            return Err(failed(format!(
                "consumers would take the id {id} of {subject} for the schema of another context; \
                 register a version whose id no other context has"
            )));
        }
        Ok(Some(wanted.id))
    }

    pub(super) async fn get(
        &mut self,
        wanted: &Wanted,
    ) -> Result<&Result<KnownSchema, String>, CommandError> {
        if !self.schemas.contains_key(wanted) {
            let schema = self.load(wanted).await?;
            if self.schemas.len() == CACHED_MAX {
                self.schemas.clear();
            }
            self.schemas.insert(wanted.clone(), schema);
        }
        Ok(&self.schemas[wanted])
    }

    /// Fetches the references depth first, so that dependencies come before their users.
    async fn load(&self, wanted: &Wanted) -> Result<Result<KnownSchema, String>, CommandError> {
        let mut references = Vec::new();
        let mut seen = HashSet::new();
        let (id, root) = match self.fetch_root(wanted).await? {
            Ok(found) => found,
            Err(cause) => return Ok(Err(cause)),
        };
        let guid = root["guid"].as_str().and_then(Guid::parse);
        let context = context_of(&root).map(String::from);
        let subject = root["subject"].as_str().unwrap_or_default().to_owned();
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
                    let parsed = parse(type_of(&schema), text, &references);
                    let known =
                        parsed.map(|schema| KnownSchema { id, subject, context, guid, schema });
                    return Ok(known);
                }
                references.push(Reference { name, text: text.into() });
                continue;
            };
            let subject = escape(&subject_in_context_of(&schema, next));
            let next_name = name_of(next);
            let version = next["version"].as_i64().unwrap_or(-1);
            let url =
                format!("/subjects/{subject}/versions/{version}?deleted=true&ignoreAlias=true");
            match self.fetch(&url).await? {
                Ok(found) => path.extend([(name, schema), (next_name, found)]),
                Err(cause) => return Ok(Err(cause)),
            }
        }
    }

    /// Returns the number too. The context of the response's subject is that of its references.
    async fn fetch_root(
        &self,
        wanted: &Wanted,
    ) -> Result<Result<(i32, Value), String>, CommandError> {
        let guid = match wanted.id {
            SchemaId::Number(number) => return self.fetch_id(number, &self.query_of(wanted)).await,
            SchemaId::Guid(guid) => guid,
        };
        let ids = self.fetch(&format!("/schemas/guids/{guid}/ids")).await?.unwrap_or_default();
        let ids = ids.as_array().into_iter().flatten().filter_map(|entry| {
            Some((i32::try_from(entry["id"].as_i64()?).ok()?, entry["context"].as_str()?))
        });
        let ids = Vec::from_iter(ids);
        let Some(&(first, context)) = ids.first() else {
            return Ok(Err(format!("Schema {guid} not found")));
        };
        // The same GUID can refer to other schemas in another context.
        if ids.len() > 1 {
            for number in BTreeSet::from_iter(ids.iter().map(|(number, _)| *number)) {
                let found = self.fetch_id(number, &self.query_of(wanted)).await?;
                if found.as_ref().is_ok_and(|(_, schema)| schema["guid"] == guid.to_string()) {
                    return Ok(found);
                }
            }
        }
        self.fetch_id(first, &format!("subject={}", escape(&format!(":{context}:")))).await
    }

    /// With the URL of a context, a subject could only keep the id from being found.
    fn query_of(&self, wanted: &Wanted) -> String {
        if self.client.as_ref().is_ok_and(|client| client.has_context) {
            return String::new();
        }
        let mut parameters = vec![format!("subject={}", escape(&wanted.subject))];
        parameters.extend(wanted.origin.iter().map(|origin| format!("origin={}", escape(origin))));
        if let (SchemaId::Number(_), Purpose::Produce { target }) = (wanted.id, &wanted.purpose) {
            parameters.push("forProduce=true".to_owned());
            parameters.extend(target.iter().map(|target| format!("target={}", escape(target))));
        }
        parameters.join("&")
    }

    async fn fetch_id(
        &self,
        id: i32,
        query: &str,
    ) -> Result<Result<(i32, Value), String>, CommandError> {
        Ok(self.fetch(&format!("/schemas/ids/{id}?{query}")).await?.map(|schema| (id, schema)))
    }

    /// The inner error is for a schema that the registry does not have, or refuses to return.
    async fn fetch(&self, path: &str) -> Result<Result<Value, String>, CommandError> {
        match self.client()?.try_call("GET", path, None).await? {
            Ok(schema) => Ok(Ok(schema)),
            Err(refusal) if NOT_FOUND.contains(&refusal.code) || refusal.code == NOT_PERMITTED => {
                Ok(Err(refusal.message))
            }
            Err(refusal) => Err(refusal.into()),
        }
    }

    fn client(&self) -> Result<&RegistryClient, CommandError> {
        self.client.as_ref().map_err(usage)
    }
}

/// Returns `None` for the default context.
fn context_of(schema: &Value) -> Option<&str> {
    let (context, _) = schema["subject"].as_str()?.strip_prefix(':')?.split_once(':')?;
    Some(context).filter(|context| context.starts_with('.') && context.len() > 1)
}

/// Equal references can stand for other schemas in another context.
fn means_the_same(one: &Value, other: &Value) -> bool {
    let has_references = one["references"].as_array().is_some_and(|all| !all.is_empty());
    one["guid"] == other["guid"] && (context_of(one) == context_of(other) || !has_references)
}

fn subject_in_context_of(schema: &Value, reference: &Value) -> String {
    let subject = reference["subject"].as_str().unwrap_or_default();
    match context_of(schema) {
        Some(context) if !subject.starts_with(":.") => format!(":{context}:{subject}"),
        _ => subject.to_owned(),
    }
}

fn parse(schema_type: &str, text: &str, references: &[Reference]) -> Result<Schema, String> {
    let format = Format::from_name(schema_type);
    let format = format.ok_or_else(|| format!("the schema type {schema_type} is unknown"))?;
    Schema::parse(format, text, references).map_err(|error| error.to_string())
}
