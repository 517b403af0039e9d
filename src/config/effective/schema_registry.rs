//! The settings of the schema registry, and which records of a topic need a registered schema id:
//! the `highwater.schema.validation.*` topic configs.

use std::ops::Range;

use highwater_env::Random;

use super::gateway::LISTEN;
use crate::layers::{Layers, Overrides};
use crate::setting::trim_value;
use crate::setting::value::InvalidValue;

/// The setting by which a restore or a failover makes the registry skip ids.
pub const ID_GAP: &str = "highwater.schema.id.gap";
/// The setting that allows the deletion of `_schemas`.
pub const TOPIC_DELETABLE: &str = "highwater.schema.topic.deletable";

/// The least is far more than a registry has schemas, and the ids last for some 200 gaps.
const ID_GAPS: Range<u64> = 1_000_000..17_000_000;

#[derive(Clone, Copy, Debug)]
pub struct RegistrySettings {
    /// No id is issued that another context has.
    pub has_distinct_ids: bool,
    /// The number of ids to skip, once for each value; 0 for none.
    pub id_gap: i32,
    /// Compatibility has the rules that Confluent's registry lacks.
    pub is_strict: bool,
}

impl RegistrySettings {
    pub fn resolve(layers: Layers<'_>) -> Self {
        Self {
            has_distinct_ids: layers.flag("highwater.schema.ids.distinct"),
            id_gap: layers.int(ID_GAP),
            is_strict: layers.flag("highwater.schema.compatibility.strict"),
        }
    }
}

/// Returns a value for [`ID_GAP`]. It is random because two restores of one archive know nothing of
/// each other, and would otherwise continue with the same ids.
pub fn new_id_gap(random: &dyn Random) -> String {
    (ID_GAPS.start + random.next_u64() % (ID_GAPS.end - ID_GAPS.start)).to_string()
}

/// The prefix of both topic configs. They have no broker defaults.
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
