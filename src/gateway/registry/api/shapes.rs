//! The bodies and parameters that several routes have.

use std::sync::Arc;

use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_schema::{Format, SCHEMA_BYTES_MAX, Schema};
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::{quoted, reply};
use highwater_log::Guid;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use super::{Access, ContextPath};
use crate::candidate::Submission;
use crate::errors;
use crate::queries::{Deleted, Prefix};
use crate::register::{Wanted, WantedVersion};
use crate::store::contract::{Contract, Metadata, RuleSet};
use crate::store::likeness::Spelling;
use crate::store::model::{Definition, SchemaReference, SchemaVersion};
use crate::store::{Registry, names};

pub(super) const V1: &str = "application/vnd.schemaregistry.v1+json";

/// The approximate size of an item of a response, without its texts.
pub(super) const ITEM_BYTES: usize = 192;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaRequest {
    /// For Protobuf, the text or a base64 `FileDescriptorProto`.
    #[schema(required, nullable = false, example = "\"string\"")]
    schema: Option<String>,
    /// `AVRO` by default.
    #[schema(pattern = "^(AVRO|JSON|PROTOBUF)$")]
    schema_type: Option<String>,
    references: Option<Vec<SchemaReference>>,
    /// Only in the mode `IMPORT`.
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    id: Option<i32>,
    /// With `id`: the schema keeps this GUID if it follows from the request as it is written.
    guid: Option<String>,
    /// Outside of the mode `IMPORT`, it must be the next version, or -1 for the latest. It is then
    /// stored as the property `confluent:version`.
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    version: Option<i32>,
    /// By default that of the latest version.
    metadata: Option<Metadata>,
    /// By default that of the latest version.
    rule_set: Option<RuleSet>,
    #[schema(ignore)]
    schema_tags_to_add: Option<Value>,
    #[schema(ignore)]
    schema_tags_to_remove: Option<Value>,
    #[schema(ignore)]
    propagate_schema_tags: Option<Value>,
}

/// A schema. By id it lacks `id`, by GUID also `subject` and `version`, and after a registration
/// `subject`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct RegisteredSchema {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<i32>,
    guid: String,
    schema_type: &'static str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    references: Vec<SchemaReference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Metadata>)]
    metadata: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<RuleSet>)]
    rule_set: Option<Box<RawValue>>,
    schema: String,
    /// When the version was last written, in milliseconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<i64>,
    deleted: bool,
    /// With `aliases`: the subjects that stand for this one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub(super) aliases: Vec<String>,
    /// With `fetchMaxId`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_id: Option<i32>,
}

/// A boolean parameter. Clients spell it in any case, and Python's with a capital.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Flag(bool);

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct DeletedQuery {
    /// Include what is soft-deleted.
    #[param(value_type = Option<bool>)]
    deleted: Option<Flag>,
    /// Only what is soft-deleted.
    #[param(value_type = Option<bool>)]
    deleted_only: Option<Flag>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct UnusableQuery {
    /// Also return a version that is stored in an unsupported form, with only `subject`,
    /// `version`, `id` and `deleted`.
    #[param(value_type = Option<bool>)]
    unusable: Option<Flag>,
}

impl UnusableQuery {
    pub(super) fn is_wanted(&self) -> bool {
        is_set(self.unusable)
    }
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct PageQuery {
    /// The number of items to skip.
    offset: Option<u32>,
    /// The most items to return; all unless it is positive.
    limit: Option<i32>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct PrefixQuery {
    /// Only the subjects that start with this. `:*:` stands for every context, and is the default.
    subject_prefix: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct FormatQuery {
    /// `serialized` returns a Protobuf schema as a base64 `FileDescriptorProto`, and `resolved` an
    /// Avro schema with its references inlined.
    format: Option<String>,
    /// `qualified` adds the context to the subjects of references.
    reference_format: Option<String>,
    #[param(ignore)]
    find_tags: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct NormalizeQuery {
    /// Ignore differences of order and qualification, and store the normalized text.
    #[param(value_type = Option<bool>)]
    normalize: Option<Flag>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct DefaultQuery {
    /// Return the inherited setting if the subject has none.
    #[param(value_type = Option<bool>)]
    default_to_global: Option<Flag>,
}

impl DefaultQuery {
    pub(super) fn falls_back(&self, scope: &str) -> bool {
        is_set(self.default_to_global) || crate::changes::has_defaults(scope)
    }
}

impl SchemaRequest {
    pub(super) fn split(self, query: &NormalizeQuery) -> Result<(Submission, Wanted), ApiError> {
        let tags =
            [&self.schema_tags_to_add, &self.schema_tags_to_remove, &self.propagate_schema_tags];
        if tags.into_iter().flatten().any(has_effect) {
            return Err(errors::unsupported("tags"));
        }
        let name = self.schema_type.as_deref().unwrap_or("AVRO");
        let unknown = || errors::invalid_schema(format_args!("the type {name:?} is unknown"));
        let submission = Submission {
            format: Format::from_name(name).ok_or_else(unknown)?,
            text: self.schema.unwrap_or_default(),
            references: self.references.unwrap_or_default(),
            contract: Contract { metadata: self.metadata, rule_set: self.rule_set },
            spelling: if is_set(query.normalize) {
                Spelling::Normalized
            } else {
                Spelling::Canonical
            },
        };
        let version = match self.version {
            Some(version @ 1..) => WantedVersion::Number(version),
            Some(-1) => WantedVersion::Latest,
            _ => WantedVersion::Any,
        };
        let id = self.id.filter(|id| *id >= 0);
        let guid = id.and(self.guid.as_deref()).and_then(Guid::parse);
        Ok((submission, Wanted { id, guid, version, has_distinct_id: false }))
    }
}

/// What [`UnusableQuery`] asks for.
pub(super) fn without_text(found: &SchemaVersion) -> serde_json::Value {
    let SchemaVersion { subject, version, id, is_deleted, .. } = found;
    serde_json::json!({ "subject": **subject, "version": version, "id": id, "deleted": is_deleted })
}

impl RegisteredSchema {
    pub(super) fn of(found: &SchemaVersion, text: &str) -> Self {
        let definition = &found.definition;
        Self {
            subject: Some(found.subject.to_string()),
            version: Some(found.version),
            id: Some(found.id),
            guid: definition.guid.to_string(),
            schema_type: definition.format.name(),
            references: definition.references.clone(),
            metadata: definition.contract.metadata.clone(),
            rule_set: definition.contract.rule_set.clone(),
            schema: text.to_owned(),
            ts: found.written_at.map(|time| time.get()),
            deleted: found.is_deleted,
            aliases: Vec::new(),
            max_id: None,
        }
    }

    /// Adds `own_context` to the references if the request has named another context, in which a
    /// client would resolve them.
    pub(super) fn qualify_references(&mut self, own_context: &str, named_context: &str) {
        if own_context == named_context {
            return;
        }
        for reference in &mut self.references {
            reference.subject = names::qualify_explicitly(own_context, &reference.subject);
        }
    }
}

impl<'de> Deserialize<'de> for Flag {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match String::deserialize(deserializer)?.to_ascii_lowercase().as_str() {
            "true" => Ok(Self(true)),
            "false" | "" => Ok(Self(false)),
            _ => Err(D::Error::custom("expected true or false")),
        }
    }
}

impl DeletedQuery {
    pub(super) fn filter(&self) -> Deleted {
        match (is_set(self.deleted_only), is_set(self.deleted)) {
            (true, _) => Deleted::Only,
            (false, true) => Deleted::Included,
            (false, false) => Deleted::Hidden,
        }
    }
}

impl PageQuery {
    pub(super) fn of<T>(&self, items: impl Iterator<Item = T>) -> Vec<T> {
        let limit =
            self.limit.and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit > 0);
        items.skip(self.offset.unwrap_or(0) as usize).take(limit.unwrap_or(usize::MAX)).collect()
    }
}

impl PrefixQuery {
    pub(super) fn prefix(&self, path: &ContextPath) -> Result<Prefix, ApiError> {
        let context = path.context()?;
        let given = self.subject_prefix.as_deref().filter(|prefix| !prefix.is_empty());
        let Some(given) = given else { return Ok(Prefix { context, name: String::new() }) };
        if let Some(name) = given.strip_prefix(":*:") {
            return Ok(Prefix { context: None, name: name.to_owned() });
        }
        let prefix = names::qualify(&context.unwrap_or_default(), given);
        let (context, name) = names::split(&prefix);
        Ok(Prefix { context: Some(context.to_owned()), name: name.to_owned() })
    }
}

impl FormatQuery {
    /// Responds with `found`, in the requested format and as changed by `adjust`.
    pub(super) async fn reply(
        &self,
        access: &Access,
        found: SchemaVersion,
        adjust: Box<dyn FnOnce(&mut RegisteredSchema) + Send>,
    ) -> Result<Response, ApiError> {
        if self.find_tags.as_ref().is_some_and(|tags| !tags.is_empty()) {
            return Err(errors::unsupported("tags"));
        }
        let reference_format = self.reference_format.as_deref().unwrap_or_default();
        let is_qualified = reference_format.eq_ignore_ascii_case("qualified");
        let definition = Arc::clone(&found.definition);
        let build = move |text: &str| {
            let mut schema = RegisteredSchema::of(&found, text);
            if is_qualified {
                for reference in &mut schema.references {
                    reference.subject = found.definition.subject_of(reference);
                }
            }
            adjust(&mut schema);
            serde_json::to_vec(&schema).map_err(|error| ApiError::new(500, error))
        };
        self.reply_from_text(access, &definition, build).await
    }

    /// The text is the whole body, whether or not it is JSON.
    pub(super) async fn reply_with_text(
        &self,
        access: &Access,
        definition: &Arc<Definition>,
    ) -> Result<Response, ApiError> {
        self.reply_from_text(access, definition, |text| Ok(text.into())).await
    }

    /// The text is read only once the response has its memory.
    async fn reply_from_text(
        &self,
        access: &Access,
        definition: &Arc<Definition>,
        build: impl FnOnce(&str) -> Result<Vec<u8>, ApiError> + Send + 'static,
    ) -> Result<Response, ApiError> {
        let memory = reply::memory_for(&access.session, definition.content_bytes()).await?;
        let text = self.text(&access.registry, definition).await?;
        let bytes = definition.content_bytes().max(text.len());
        // A converted text can be much larger than the stored one.
        let memory = match memory {
            None => reply::memory_for(&access.session, bytes).await?,
            taken => taken,
        };
        let body = compute(bytes, move || build(&text)).await?;
        Ok(Response::new(match memory {
            Some(memory) => reply::charged(body, memory).into(),
            None => body.into(),
        }))
    }

    /// Returns the text of `definition` in the requested format.
    async fn text(
        &self,
        registry: &Arc<Registry>,
        definition: &Arc<Definition>,
    ) -> Result<Arc<str>, ApiError> {
        // A format that is meant for another type of schema has no effect, as in Confluent's.
        let convert: fn(&Schema) -> Option<String> =
            match (self.format.as_deref().unwrap_or_default(), definition.format) {
                ("serialized", Format::Protobuf) => Schema::serialized,
                ("resolved", Format::Avro) if !definition.references.is_empty() => {
                    |schema| schema.inlined().map(str::to_owned)
                }
                ("ignore_extensions", Format::Protobuf) => {
                    return Err(errors::unsupported("format=ignore_extensions"));
                }
                _ => return Ok(registry.text(definition).await?),
            };
        let definition = Arc::clone(definition);
        let work = move |registry: &Registry| {
            let parsed = registry.parse(&definition)?;
            convert(&parsed)
                .map(Arc::from)
                .ok_or_else(|| errors::too_large("resolved schema", SCHEMA_BYTES_MAX))
        };
        registry.work(work).await
    }
}

pub(super) fn is_set(flag: Option<Flag>) -> bool {
    flag.unwrap_or_default().0
}

/// Some clients send the fields that they do not use, with empty values.
pub(super) fn has_effect(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => fields.values().any(has_effect),
        Value::Bool(true) | Value::Number(_) => true,
    }
}

/// Parses the name of an enum's variant, in any case.
pub(super) fn parse_name<T: DeserializeOwned>(name: &str) -> Option<T> {
    serde_json::from_value(name.to_ascii_uppercase().into()).ok()
}

pub(super) async fn reply_with_numbers(
    session: &Session,
    numbers: Vec<i32>,
) -> Result<Response, ApiError> {
    const NUMBER_BYTES: usize = 11;
    reply::large_json(session, V1, numbers.len() * NUMBER_BYTES, move || numbers).await
}

pub(super) async fn reply_with_names(
    session: &Session,
    names: Vec<Arc<str>>,
) -> Result<Response, ApiError> {
    let bytes = names.iter().map(|name| ITEM_BYTES + name.len()).sum();
    let build = move || names.iter().map(|name| name.to_string()).collect::<Vec<_>>();
    reply::large_json(session, V1, bytes, build).await
}
