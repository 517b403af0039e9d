//! Describes settings for DescribeConfigs: effective value, source and synonyms (Kafka's
//! `ConfigHelper`).

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::effective::delivery::{DELIVERY_PREFIX, Delivery};
use super::effective::schema_registry::SCHEMA_VALIDATION_PREFIX;
use super::layers::{Layers, Overrides, Source};
use super::listener_keys::ListenerKey;
use super::load::shown;
use super::setting::value::Value;
use super::setting::{Kind, Scope, Setting, Status, Update};
use super::table;
use crate::setting::trim_value;

/// One entry of a DescribeConfigs response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConfig {
    pub name: Cow<'static, str>,
    /// The effective value; `None` if it is null or sensitive.
    pub value: Option<String>,
    pub source: Source,
    /// Changing it requires a restart.
    pub read_only: bool,
    /// The value is a secret and is withheld.
    pub sensitive: bool,
    /// All values in order of precedence, including the default if there is one.
    pub synonyms: Vec<Synonym>,
    /// The type; `None` for an unknown key.
    pub kind: Option<Kind>,
    /// The description; `None` for a key that is not in the table.
    pub doc: Option<&'static str>,
}

/// The value of a setting in one layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The key it is set under.
    pub name: Cow<'static, str>,
    /// The value; `None` for secrets.
    pub value: Option<String>,
    pub source: Source,
}

pub fn describe_topic(layers: Layers<'_>, overrides: &Overrides) -> Vec<DescribedConfig> {
    let listed = |row: &&Setting| !is_optional(row.name) || overrides.contains_key(row.name);
    let implies_append_time = Delivery::of(overrides) != Delivery::Immediate;
    let describe = |row: &'static Setting| {
        let mut config = topic_setting(layers, overrides, row);
        config.read_only |= row.name.starts_with(crate::mirror::STATE_PREFIX);
        if implies_append_time && row.name == "message.timestamp.type" {
            config.value = Some("LogAppendTime".to_owned());
        }
        config
    };
    table::TOPIC.iter().filter(listed).map(describe).collect()
}

/// Kafka shows its internal test setting only where it is set. So are the settings of delivery,
/// dead letters, mirroring and schema validation.
fn is_optional(name: &str) -> bool {
    name == "internal.segment.bytes"
        || name == crate::share::DEAD_LETTER_SOURCES
        || name.starts_with(DELIVERY_PREFIX)
        || name.starts_with(crate::mirror::STATE_PREFIX)
        || name.starts_with(SCHEMA_VALIDATION_PREFIX)
}

fn topic_setting(
    layers: Layers<'_>,
    overrides: &Overrides,
    row: &'static Setting,
) -> DescribedConfig {
    let overridden = row.value_in(overrides);
    let set_here = overridden.as_ref().map(|value| synonym(row, value, Source::Topic));
    let of_broker =
        row.synonyms().first().map(|name| broker_synonyms(layers, name)).unwrap_or_default();
    let synonyms = set_here.into_iter().chain(of_broker).collect();
    described(row, overridden.or_else(|| layers.topic_fallback(row)), synonyms)
}

pub fn describe_group(layers: Layers<'_>, overrides: &Overrides) -> Vec<DescribedConfig> {
    let listed = |row: &&Setting| {
        let is_hidden = table::is_internal_group_setting(row.name) || row.is_highwater_specific();
        !is_hidden || overrides.contains_key(row.name)
    };
    table::GROUP.iter().filter(listed).map(|row| group_setting(layers, overrides, row)).collect()
}

fn group_setting(
    layers: Layers<'_>,
    overrides: &Overrides,
    row: &'static Setting,
) -> DescribedConfig {
    let overridden = row.value_in(overrides);
    let set_here = overridden.as_ref().map(|value| synonym(row, value, Source::Group));
    let fallbacks = match row.synonyms().first() {
        Some(name) => broker_synonyms(layers, name),
        None => {
            let default = layers.default_value(row);
            default.iter().map(|value| group_default(row, value)).collect()
        }
    };
    let synonyms = set_here.into_iter().chain(fallbacks).collect();
    described(row, overridden.or_else(|| layers.topic_fallback(row)), synonyms)
}

/// The default of an internal setting is that of Kafka's internal broker setting, under its name.
fn group_default(row: &'static Setting, value: &Value) -> Synonym {
    let mut default = synonym(row, value, Source::Default);
    if table::is_internal_group_setting(row.name) {
        default.name = format!("group.{}", row.name).into();
    }
    default
}

/// Describes all settings of a client metrics subscription. [`Source`] has no variant for one, so
/// a value that is set has the source `DynamicDefault`.
pub fn describe_client_metrics(overrides: &Overrides) -> Vec<DescribedConfig> {
    let describe = |row: &'static Setting| {
        let overridden = row.value_in(overrides);
        let set_here = overridden.iter().map(|value| synonym(row, value, Source::DynamicDefault));
        let synonyms = set_here.collect();
        described(row, overridden.or_else(|| row.default_value()), synonyms)
    };
    table::CLIENT_METRICS.iter().map(describe).collect()
}

pub fn describe_broker(layers: Layers<'_>) -> Vec<DescribedConfig> {
    let listed = |row: &&Setting| {
        let is_hidden =
            table::AUTHORIZER_SETTINGS.contains(&row.name) || row.name == table::UNSTABLE_VERSIONS;
        !is_hidden || layers.all(row).len() > 1
    };
    let dynamic = layers.broker.keys().chain(layers.cluster.keys()).map(String::as_str);
    let keys = dynamic.chain(layers.statics.iter().map(|(key, _)| key));
    table::broker_settings()
        .filter(listed)
        .map(|row| described(row, layers.value(row), broker_synonyms(layers, row.name)))
        .chain(describe_unlisted(layers, keys))
        .collect()
}

/// Describes the cluster-wide dynamic defaults.
pub fn describe_cluster_default(layers: Layers<'_>) -> Vec<DescribedConfig> {
    table::broker_settings()
        .filter_map(|row| {
            let value = row.value_in(layers.cluster)?;
            let set = broker_synonym(layers, row, &value, Source::DynamicDefault);
            Some(DescribedConfig { value: set.value.clone(), ..described(row, None, vec![set]) })
        })
        .chain(describe_unlisted(
            Layers { broker: &Overrides::new(), ..layers },
            layers.cluster.keys().map(String::as_str),
        ))
        .collect()
}

/// Describes the per-listener and plug-in settings among `keys`. A value of unknown type may be a
/// secret and is withheld.
fn describe_unlisted<'k>(
    layers: Layers<'_>,
    keys: impl Iterator<Item = &'k str>,
) -> Vec<DescribedConfig> {
    let keys: BTreeSet<_> = keys.filter(|key| table::broker(key).is_none()).collect();
    let describe = |key: &str| {
        let row = ListenerKey::parse(key).map(|key| key.row);
        let sensitive = row.is_none_or(Setting::is_sensitive);
        let dynamic_layers =
            [(layers.broker, Source::DynamicBroker), (layers.cluster, Source::DynamicDefault)];
        let set = dynamic_layers.into_iter().filter_map(|(overrides, source)| {
            let value = overrides.get(key)?;
            let value = (!sensitive).then(|| value.clone());
            Some(Synonym { name: key.to_owned().into(), value, source })
        });
        let given = layers.statics.get(key).map(|given| Synonym {
            name: key.to_owned().into(),
            value: row.and_then(|row| shown(row, &given.value)),
            source: Source::StaticBroker,
        });
        let fallbacks = row.into_iter().flat_map(|row| broker_synonyms(layers, row.name));
        let synonyms: Vec<_> = set.chain(given).chain(fallbacks).collect();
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

/// Groups of synonymous broker settings, highest precedence first
/// (`DynamicBrokerConfig.brokerConfigSynonyms`).
const SYNONYM_GROUPS: &[&[&str]] = &[
    &["log.roll.ms", "log.roll.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
    &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
];

/// Returns the values of a broker setting under all its synonyms, ordered by source and then by
/// name.
///
/// Entries before the first value of `name` itself are dropped, so a setting that is null in every
/// layer shows nothing even if a lower-precedence synonym has a value
/// (`ConfigHelper.configSynonyms`).
fn broker_synonyms(layers: Layers<'_>, name: &str) -> Vec<Synonym> {
    let only_name = [name];
    // The scheduler interval is only a fallback, so this synonym applies in one direction.
    let family = match name {
        "log.flush.interval.ms" => {
            &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"][..]
        }
        _ => SYNONYM_GROUPS
            .iter()
            .copied()
            .find(|family| family.contains(&name))
            .unwrap_or(&only_name),
    };
    let settings = family.iter().filter_map(|name| table::broker(name));
    let of_setting = |row: &'static Setting| {
        layers
            .all(row)
            .into_iter()
            .map(move |(value, source)| broker_synonym(layers, row, &value, source))
    };
    let mut all: Vec<Synonym> = settings.flat_map(of_setting).collect();
    all.sort_by_key(|synonym| synonym.source.wire_code());
    all.into_iter().skip_while(|synonym| synonym.name != name).collect()
}

/// Like Kafka, this keeps the spaces around a dynamic value.
fn broker_synonym(
    layers: Layers<'_>,
    row: &'static Setting,
    value: &Value,
    source: Source,
) -> Synonym {
    let parsed = synonym(row, value, source);
    let written = match source {
        Source::DynamicBroker => layers.broker.get(row.name),
        Source::DynamicDefault => layers.cluster.get(row.name),
        _ => None,
    };
    let written = written.filter(|text| Some(trim_value(text)) == parsed.value.as_deref());
    Synonym { value: written.cloned().or(parsed.value), ..parsed }
}

fn synonym(row: &'static Setting, value: &Value, source: Source) -> Synonym {
    Synonym { name: row.name.into(), value: shown(row, value), source }
}

pub fn status_text(row: &Setting) -> &'static str {
    match row.status {
        Status::Acts if row.is_highwater_specific() => "supported",
        Status::Acts if row.is_for_tls_store() => {
            "supported, as in Kafka; it can be updated dynamically with a listener prefix"
        }
        Status::Acts if row.scope == Scope::Broker(Update::PerBroker) => {
            "supported; unlike in Kafka, it cannot be updated dynamically"
        }
        Status::Acts => "supported, as in Kafka",
        Status::Later => "not yet supported; the value is validated but has no effect",
        Status::NotHere => "ignored; it does not apply to Highwater",
    }
}
