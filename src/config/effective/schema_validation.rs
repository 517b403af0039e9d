//! Which records of a topic need a registered schema id: the `highwater.schema.validation.*` topic
//! configs.

use super::gateway::LISTEN;
use crate::layers::{Layers, Overrides};
use crate::setting::trim_value;
use crate::setting::value::InvalidValue;

/// The prefix of both configs. They have no broker defaults.
pub(crate) const SCHEMA_VALIDATION_PREFIX: &str = "highwater.schema.validation.";
const KEY: &str = "highwater.schema.validation.key";
const VALUE: &str = "highwater.schema.validation.value";

/// What a topic requires of the keys and values that are not null.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaValidation {
    pub key: Option<SchemaRequirement>,
    pub value: Option<SchemaRequirement>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaRequirement {
    /// The id of any registered schema.
    Id,
    /// The id of a version of the subject `TOPIC-key` or `TOPIC-value`.
    Subject,
}

impl SchemaValidation {
    /// Resolves a topic's overrides; `None` if they require nothing.
    pub fn of(overrides: &Overrides) -> Option<Self> {
        let key = requirement(overrides, KEY);
        let value = requirement(overrides, VALUE);
        key.or(value).map(|_| Self { key, value })
    }
}

/// Rejects validation on a broker that has no schema registry.
pub(crate) fn require_registry(
    layers: Layers<'_>,
    overrides: &Overrides,
) -> Result<(), InvalidValue> {
    match [KEY, VALUE].into_iter().find(|name| requirement(overrides, name).is_some()) {
        Some(name) if layers.text(LISTEN).is_none() => {
            let reason = format!("The schema registry is disabled, because {LISTEN} is not set");
            Err(InvalidValue::new(name, &overrides[name], reason))
        }
        _ => Ok(()),
    }
}

fn requirement(overrides: &Overrides, name: &str) -> Option<SchemaRequirement> {
    match trim_value(overrides.get(name)?) {
        "id" => Some(SchemaRequirement::Id),
        "subject" => Some(SchemaRequirement::Subject),
        _ => None,
    }
}
