//! What a client's properties share with the broker's configuration: config providers, and the
//! JAAS file that `KAFKA_OPTS` names.

use std::collections::BTreeMap;

use super::environment::defaults_of_variables;
use super::providers::{PROVIDERS, Providers, is_provider_key};
use super::sources::{Assignment, SetBy};
use crate::layers::Origin;

/// The names that librdkafka and Confluent's tools use, each with the name that is looked up.
const SYNONYMS: [(&str, &str); 6] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("schema.registry.basic.auth.credentials.source", "basic.auth.credentials.source"),
    ("schema.registry.basic.auth.user.info", "basic.auth.user.info"),
    ("schema.registry.bearer.auth.credentials.source", "bearer.auth.credentials.source"),
    ("schema.registry.bearer.auth.token", "bearer.auth.token"),
];

/// Gives each property that has two names its usual one. Fails if both are set and disagree.
pub fn merge_client_synonyms(properties: &mut BTreeMap<String, String>) -> Result<(), String> {
    for (synonym, name) in SYNONYMS {
        let Some(value) = properties.remove(synonym) else { continue };
        if properties.get(name).is_some_and(|other| other.trim() != value.trim()) {
            return Err(format!("{synonym} and {name} are one property, but disagree; remove one"));
        }
        properties.insert(name.to_owned(), value);
    }
    Ok(())
}

/// Replaces the `${provider:...}` placeholders in `properties`, and removes the settings of the
/// providers. As in Kafka, values are literal if there is no provider.
pub fn resolve_client_placeholders(
    properties: &mut BTreeMap<String, String>,
    variables: &[(String, String)],
) -> Result<(), String> {
    if !properties.contains_key(PROVIDERS) {
        return Ok(());
    }
    let own = properties.extract_if(.., |key, _| key == PROVIDERS || is_provider_key(key));
    let assignment = |(key, text)| Assignment {
        key,
        text,
        origin: Origin::Flag,
        set_by: SetBy::Operator,
        has_dropped_backslash: false,
    };
    let assignments: Vec<_> = own.map(assignment).collect();
    let mut providers = Providers::new(&assignments, variables);
    for (key, value) in properties {
        let resolved = providers.resolve(value).map_err(|unresolved| {
            format!("{key}: cannot resolve {}: {}", unresolved.placeholder, unresolved.reason)
        })?;
        if let Some(resolved) = resolved {
            *value = resolved;
        }
    }
    Ok(())
}

pub fn jaas_file_of(variables: &[(String, String)]) -> Option<String> {
    let mut defaults = defaults_of_variables(variables).into_iter();
    defaults.find(|default| default.key == "highwater.jaas.file").map(|default| default.text)
}
