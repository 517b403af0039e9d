//! Settings as DescribeConfigs shows them: value in force, where it comes from, what else there would be (Kafka's
//! `ConfigHelper`).

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::layers::{Layers, Overrides, Source};
use super::load::shown;
use super::setting::{Kind, Scope, Setting, Status, Update};
use super::table;
use super::value::Value;

/// One setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConfig {
    /// Its key.
    pub name: Cow<'static, str>,
    /// The value in force; `None` for null and for secrets.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: Source,
    /// Only a restart changes it.
    pub read_only: bool,
    /// The value is a secret and not shown.
    pub sensitive: bool,
    /// Every value there is, the one in force first; the default only if there is one.
    pub synonyms: Vec<Synonym>,
    /// Its type; `None` for a key that nobody knows.
    pub kind: Option<Kind>,
    /// One or two sentences, for a key of the table.
    pub doc: Option<&'static str>,
}

/// A value that a setting has or would have without the ones before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The key it is set under.
    pub name: Cow<'static, str>,
    /// The value; `None` for secrets.
    pub value: Option<String>,
    /// Where it comes from.
    pub source: Source,
}

/// All settings of a topic with these overrides.
pub fn describe_topic(layers: Layers<'_>, overrides: &Overrides) -> Vec<DescribedConfig> {
    // Kafka shows its internal test setting only where it is set.
    let listed =
        |row: &&Setting| row.name != "internal.segment.bytes" || overrides.contains_key(row.name);
    table::TOPIC.iter().filter(listed).map(|row| topic_setting(layers, overrides, row)).collect()
}

fn topic_setting(
    layers: Layers<'_>,
    overrides: &Overrides,
    row: &'static Setting,
) -> DescribedConfig {
    let overridden = overrides.get(row.name).and_then(|text| row.parse(text).ok());
    let set_here = overridden.as_ref().map(|value| synonym(row, value, Source::Topic));
    let of_broker =
        row.synonyms().first().map(|name| broker_synonyms(layers, name)).unwrap_or_default();
    let synonyms = set_here.into_iter().chain(of_broker).collect();
    described(row, overridden.or_else(|| layers.topic_fallback(row)), synonyms)
}

/// All settings of a group with these overrides.
pub fn describe_group(layers: Layers<'_>, overrides: &Overrides) -> Vec<DescribedConfig> {
    let listed = |row: &&Setting| {
        !table::is_internal_group_setting(row.name) || overrides.contains_key(row.name)
    };
    table::GROUP.iter().filter(listed).map(|row| group_setting(layers, overrides, row)).collect()
}

fn group_setting(
    layers: Layers<'_>,
    overrides: &Overrides,
    row: &'static Setting,
) -> DescribedConfig {
    let overridden = overrides.get(row.name).and_then(|text| row.parse(text).ok());
    let set_here = overridden.as_ref().map(|value| synonym(row, value, Source::Group));
    let behind = match row.synonyms().first() {
        Some(name) => broker_synonyms(layers, name),
        None => {
            let default = row.default_value();
            default.iter().map(|value| synonym(row, value, Source::Default)).collect()
        }
    };
    let synonyms = set_here.into_iter().chain(behind).collect();
    described(row, overridden.or_else(|| layers.topic_fallback(row)), synonyms)
}

/// All settings of the broker.
pub fn describe_broker(layers: Layers<'_>) -> Vec<DescribedConfig> {
    let listed = |row: &&Setting| {
        !table::AUTHORIZER_SETTINGS.contains(&row.name) || layers.all(row).len() > 1
    };
    table::broker_settings()
        .filter(listed)
        .map(|row| described(row, layers.value(row), broker_synonyms(layers, row.name)))
        .chain(beyond_the_table(layers, layers.broker.keys().chain(layers.cluster.keys())))
        .collect()
}

/// What is set for all brokers.
pub fn describe_cluster_default(layers: Layers<'_>) -> Vec<DescribedConfig> {
    let set = table::broker_settings().filter(|row| layers.cluster.contains_key(row.name));
    set.filter_map(|row| {
        let value = row.parse(layers.cluster.get(row.name)?).ok()?;
        let synonyms = vec![synonym(row, &value, Source::DynamicDefault)];
        Some(described(row, Some(value), synonyms))
    })
    .chain(beyond_the_table(Layers { broker: &Overrides::new(), ..layers }, layers.cluster.keys()))
    .collect()
}

/// Those of `keys` that are set for one listener, or for a plug-in. A value of unknown type may be a secret, and is not shown.
fn beyond_the_table<'k>(
    layers: Layers<'_>,
    keys: impl Iterator<Item = &'k String>,
) -> Vec<DescribedConfig> {
    let keys: BTreeSet<_> = keys.filter(|key| table::broker(key).is_none()).collect();
    let describe = |key: &String| {
        let of_listener = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
        let row = of_listener.and_then(|(_, name)| table::broker(name));
        let sensitive = row.is_none_or(Setting::is_sensitive);
        let places =
            [(layers.broker, Source::DynamicBroker), (layers.cluster, Source::DynamicDefault)];
        let set = places.into_iter().filter_map(|(overrides, source)| {
            let value = Some(overrides.get(key)?).filter(|_| !sensitive).cloned();
            Some(Synonym { name: key.clone().into(), value, source })
        });
        let behind = row.into_iter().flat_map(|row| broker_synonyms(layers, row.name));
        let synonyms: Vec<_> = set.chain(behind).collect();
        let Synonym { name, value, source } = synonyms.first()?.clone();
        let kind = row.map(|row| row.kind);
        Some(DescribedConfig {
            name,
            value,
            source,
            read_only: true,
            sensitive,
            synonyms,
            kind,
            doc: None,
        })
    };
    keys.into_iter().filter_map(describe).collect()
}

fn described(
    row: &'static Setting,
    value: Option<Value>,
    synonyms: Vec<Synonym>,
) -> DescribedConfig {
    DescribedConfig {
        name: row.name.into(),
        value: value.and_then(|value| shown(row, &value)),
        source: synonyms.first().map_or(Source::Default, |first| first.source),
        read_only: row.is_read_only(),
        sensitive: row.is_sensitive(),
        synonyms,
        kind: Some(row.kind),
        doc: Some(row.doc),
    }
}

/// Broker settings of several names that mean the same, the strongest first (`DynamicBrokerConfig.brokerConfigSynonyms`).
const FAMILIES: &[&[&str]] = &[
    &["log.roll.ms", "log.roll.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
    &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
];

/// Every value that a broker setting has under any of its names, by source and then by name. What stands before the first
/// value under `name` itself is left out, so that a setting which is null everywhere shows nothing, even where a weaker name has
/// a value (`ConfigHelper.configSynonyms`).
fn broker_synonyms(layers: Layers<'_>, name: &str) -> Vec<Synonym> {
    let alone = [name];
    // The scheduler interval is only a fallback: what is set for it is not set for the other.
    let family = match name {
        "log.flush.interval.ms" => {
            &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"][..]
        }
        _ => FAMILIES.iter().copied().find(|family| family.contains(&name)).unwrap_or(&alone),
    };
    let settings = family.iter().filter_map(|name| table::broker(name));
    let of_setting = |row: &'static Setting| {
        layers.all(row).into_iter().map(move |(value, source)| synonym(row, &value, source))
    };
    let mut all: Vec<Synonym> = settings.flat_map(of_setting).collect();
    all.sort_by_key(|synonym| synonym.source.wire_code());
    all.into_iter().skip_while(|synonym| synonym.name != name).collect()
}

fn synonym(row: &'static Setting, value: &Value, source: Source) -> Synonym {
    Synonym { name: row.name.into(), value: shown(row, value), source }
}

/// What a setting does here, for people.
pub fn status_text(row: &Setting) -> &'static str {
    match row.status {
        Status::Acts if row.is_own() => "acts",
        Status::Acts if row.scope == Scope::Broker(Update::PerBroker) => {
            "acts at start; unlike in Kafka, a change while the broker runs is refused"
        }
        Status::Acts => "acts as in Kafka",
        Status::Later => "known; what it controls is not built yet",
        Status::NotHere => "accepted; what it controls does not exist in Highwater",
    }
}
