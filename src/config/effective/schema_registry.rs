//! The settings of the schema registry.

use std::ops::Range;

use highwater_env::Random;

use crate::layers::Layers;

/// The setting by which a restore or a failover makes the registry skip ids.
pub const ID_GAP: &str = "highwater.schema.id.gap";
/// The setting that allows the deletion of `_schemas`.
pub const TOPIC_DELETABLE: &str = "highwater.schema.topic.deletable";

/// The least is far more than a registry has schemas, and the ids last for some 200 gaps.
const ID_GAPS: Range<u64> = 1_000_000..17_000_000;

/// How the registry issues ids and compares schemas.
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
    /// Reads the effective values.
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
