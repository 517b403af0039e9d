//! Checks a schema against the earlier versions of its subject, by the subject's config.

use std::sync::Arc;

use highwater_gateway_schema::{Schema, Strictness};
use highwater_gateway_service::error::ApiError;

use super::candidate::Candidate;
use super::errors;
use super::store::contract::Contract;
use super::store::model::SchemaVersion;
use super::store::settings::{CompatibilityLevel, Config};
use super::store::{ParseError, Registry, TextError};

/// The most of an earlier schema that a message quotes, as in Confluent's registry.
const QUOTED_BYTES_MAX: usize = 10 * 1024;

const LEVEL_IN_DOUBT: &str = "{errorType:'LEVEL_IN_DOUBT', description:'Lost records of _schemas may \
    have changed the compatibility level, so the strictest one applies until you set it again'}";

/// A version that is to be added.
pub(super) struct Successor<'a> {
    pub(super) subject: &'a str,
    pub(super) schema: &'a Schema,
    pub(super) contract: &'a Contract,
    pub(super) config: &'a Config,
}

impl Registry {
    /// Returns why the schema cannot follow `earlier`, which is in ascending order.
    pub(super) async fn check_compatibility(
        self: &Arc<Self>,
        candidate: Candidate,
        earlier: Vec<SchemaVersion>,
    ) -> Result<Vec<String>, ApiError> {
        self.work(move |this| {
            let schema = &this.parse_candidate(&candidate)?;
            let config = &this.state().settings.effective_config(&candidate.subject);
            let contract = &candidate.merged_contract(&this.state())?;
            let subject = &candidate.subject;
            this.violations(&Successor { subject, schema, contract, config }, &earlier)
        })
        .await
    }

    /// Returns Confluent's messages, or fails if `new` is not valid as a new schema. Blocks.
    pub(super) fn violations(
        &self,
        new: &Successor<'_>,
        earlier: &[SchemaVersion],
    ) -> Result<Vec<String>, ApiError> {
        let config = new.config;
        if config.validate_new_schemas != Some(false) {
            new.schema.check_new().map_err(errors::invalid_schema)?;
        }
        let validates_fields = config.validate_fields == Some(true);
        let mut messages = if validates_fields {
            new.reserved_field_violations(earlier.last())
        } else {
            Vec::new()
        };
        let is_level_in_doubt = self.state().is_level_in_doubt(new.subject);
        let level = match is_level_in_doubt {
            true => CompatibilityLevel::FullTransitive,
            false => config.level.unwrap_or_default(),
        };
        let strictness =
            if self.settings().is_strict { Strictness::Strict } else { Strictness::Confluent };
        let mut pass = self.pass();
        for old in earlier.iter().rev().filter(|old| new.is_in_group_of(old)).take(level.depth()) {
            let parsed = pass.parse(&old.definition).map_err(|cause| incomparable(old, cause))?;
            let found = incompatibilities(new.schema, &parsed, level, strictness);
            if !found.is_empty() {
                messages.extend(is_level_in_doubt.then(|| LEVEL_IN_DOUBT.to_owned()));
                messages.extend(found);
                messages.push(format!("{{oldSchemaVersion: {}}}", old.version));
                messages.push(quote(&self.blocking_text(&old.definition)?));
                break;
            }
        }
        if !messages.is_empty() {
            let level = level.name();
            messages.push(format!(
                "{{validateFields: '{validates_fields}', compatibility: '{level}'}}"
            ));
        }
        Ok(messages)
    }
}

impl Successor<'_> {
    /// With `compatibilityGroup`, only versions with the same value of that property are compared.
    fn is_in_group_of(&self, old: &SchemaVersion) -> bool {
        self.config.compatibility_group.as_deref().is_none_or(|name| {
            let old = old.definition.contract.parse().unwrap_or_default();
            old.property(name) == self.contract.property(name)
        })
    }

    fn reserved_field_violations(&self, latest: Option<&SchemaVersion>) -> Vec<String> {
        let old =
            latest.and_then(|latest| latest.definition.contract.parse().ok()).unwrap_or_default();
        let reserved_before = old.reserved_fields();
        let reserved = self.contract.reserved_fields();
        let released = reserved_before.difference(&reserved).map(|name| {
            format!("The new schema has reserved field {name} removed from its metadata which is present in the old schema's metadata.")
        });
        let fields = self.schema.top_level_fields();
        let used = reserved.iter().filter(|name| fields.contains(**name));
        let used = used.map(|name| {
            format!("The new schema has field that conflicts with the reserved field {name}.")
        });
        released.chain(used).collect()
    }
}

fn incompatibilities(
    new: &Schema,
    old: &Schema,
    level: CompatibilityLevel,
    strictness: Strictness,
) -> Vec<String> {
    let forward = level.is_forward().then(|| old.incompatibilities(new, strictness));
    let backward = level.is_backward().then(|| new.incompatibilities(old, strictness));
    let found = forward.into_iter().chain(backward).flatten();
    let mut messages: Vec<_> = found.map(|violation| violation.to_string()).collect();
    messages.dedup();
    messages
}

fn incomparable(old: &SchemaVersion, cause: ParseError) -> ApiError {
    let message = format!("cannot compare with version {}: {cause}", old.version);
    match cause {
        ParseError::Text(TextError::Unusable(_)) => errors::invalid_schema(message),
        ParseError::Text(_) => ApiError::new(503, message),
        _ => errors::invalid_schema(message),
    }
}

fn quote(text: &str) -> String {
    match text.floor_char_boundary(QUOTED_BYTES_MAX) {
        end if end == text.len() => format!("{{oldSchema: '{text}'}}"),
        end => format!("{{oldSchema: <truncated> '{}...'}}", &text[..end]),
    }
}
