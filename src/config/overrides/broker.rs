//! Validates dynamic broker configs (Kafka's `DynamicBrokerConfig.validate`).

use crate::effective::connection_limits;
use crate::effective::group_bounds::check_group_bounds;
use crate::effective::tiering::validate_tiered;
use crate::effective::topic::TopicSettings;
use crate::findings::Conflict;
use crate::layers::{Layers, Overrides, StaticValues};
use crate::listener_keys::ListenerKey;
use crate::setting::trim_value;
use crate::setting::value::{InvalidValue, Value};
use crate::setting::{Scope, Update};
use crate::table;

const CLEANER_THREADS: &str = "log.cleaner.threads";
/// The limits that a listener can also have, and that cannot be changed to 0.
const LISTENER_LIMITS: [&str; 2] = ["max.connections", "max.connection.creation.rate"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerScope {
    One,
    All,
}

/// Invalid dynamic broker configs, reported as INVALID_REQUEST with Kafka's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBrokerOverride {
    #[error("Cannot update these configs dynamically: [{0}]")]
    ReadOnly(String),
    #[error(
        "Cannot update these configs at default cluster level, broker id must be specified: [{0}]"
    )]
    OneBrokerOnly(String),
    #[error(transparent)]
    Value(#[from] InvalidValue),
    /// These settings are dynamic in Kafka but require a restart in Highwater.
    #[error(
        "These configs cannot be updated dynamically; set them in the static configuration and restart: [{0}]"
    )]
    NeedsRestart(String),
    /// The value has the right type but is otherwise invalid.
    #[error("Invalid value for configuration {key}: {reason}")]
    Unusable { key: &'static str, reason: String },
    /// The value is valid at startup but not as a change from the effective value.
    #[error(
        "Invalid value org.apache.kafka.common.config.ConfigException: {0} for configuration Invalid dynamic configuration"
    )]
    Change(String),
    #[error("log.retention.ms must be unlimited (-1) or, greater than or equal to 1")]
    Retention,
}

/// Validates the complete set of per-broker or cluster-wide overrides after a change. As in Kafka,
/// unknown keys are accepted, because they may belong to a plug-in.
pub fn validate_broker_overrides(
    statics: &StaticValues,
    scope: BrokerScope,
    overrides: &Overrides,
) -> Result<(), InvalidBrokerOverride> {
    let read_only = names(overrides, |update| update == Update::ReadOnly);
    if !read_only.is_empty() {
        return Err(InvalidBrokerOverride::ReadOnly(read_only));
    }
    // The authorizer's settings cannot change for one broker either, as `reject_restart_only` says.
    let mut of_broker = overrides.clone();
    of_broker.retain(|key, _| !table::AUTHORIZER_SETTINGS.contains(&key.as_str()));
    let one_only = names(&of_broker, |update| update == Update::PerBroker);
    if scope == BrokerScope::All && !one_only.is_empty() {
        return Err(InvalidBrokerOverride::OneBrokerOnly(one_only));
    }
    for (name, text) in overrides {
        table::broker(name).map(|setting| setting.parse(text)).transpose()?;
    }
    let none = Overrides::new();
    let layers = Layers { broker: overrides, cluster: &none, statics };
    connection_limits::parse_strict(layers)
        .map_err(|Conflict { key, reason }| InvalidBrokerOverride::Unusable { key, reason })?;
    if TopicSettings::resolve(layers, &none).retention_ms == 0 {
        return Err(InvalidBrokerOverride::Retention);
    }
    Ok(())
}

/// Validates settings that may only change in steps or never to certain values (Kafka's
/// `BrokerReconfigurable.validateReconfiguration`). `current` holds the effective values.
pub fn validate_changes(
    current: Layers<'_>,
    before: &Overrides,
    after: &Overrides,
) -> Result<(), InvalidBrokerOverride> {
    let changed = |key: &str| {
        let value = after.get(key).filter(|value| before.get(key) != Some(value))?;
        trim_value(value).parse::<i64>().ok()
    };
    if let Some(threads) = changed(CLEANER_THREADS) {
        check_cleaner_threads(current.number(CLEANER_THREADS), threads)?;
    }
    for (key, value) in after.iter().filter(|(key, value)| before.get(*key) != Some(value)) {
        let name = ListenerKey::parse(key).map_or(key.as_str(), |key| key.row.name);
        if LISTENER_LIMITS.contains(&name)
            && !trim_value(value).parse::<i32>().is_ok_and(|value| value > 0)
        {
            return Err(InvalidBrokerOverride::Change(format!("Invalid {name} {value}")));
        }
    }
    Ok(())
}

/// Validates the effective settings after the overrides of `scope` are replaced. A conflict that
/// `current` already has does not prevent other changes.
pub fn validate_effective_settings(
    current: Layers<'_>,
    scope: BrokerScope,
    overrides: &Overrides,
) -> Result<(), InvalidBrokerOverride> {
    let changed = match scope {
        BrokerScope::One => Layers { broker: overrides, ..current },
        BrokerScope::All => Layers { cluster: overrides, ..current },
    };
    let known = conflicts(current);
    let new = conflicts(changed).into_iter().find(|conflict| !known.contains(conflict));
    new.map_or(Ok(()), |conflict| Err(InvalidBrokerOverride::Change(conflict)))
}

/// The rules of Kafka's `KafkaConfig` and `DynamicLogConfig` that dynamic settings can break.
fn conflicts(layers: Layers<'_>) -> Vec<String> {
    let is_below = |name, min| {
        let value = table::broker(name).and_then(|setting| layers.value(setting));
        matches!(value, Some(Value::Number(number)) if number < min)
    };
    let threads = layers.number(CLEANER_THREADS).max(1);
    let rules = [
        (is_below("log.roll.ms", 1), "log.roll.ms must be greater than or equal to 1"),
        (
            is_below("log.roll.jitter.ms", 0),
            "log.roll.jitter.ms must be greater than or equal to 0",
        ),
        (
            layers.number("log.cleaner.dedupe.buffer.size") / threads <= 1 << 20,
            "log.cleaner.dedupe.buffer.size must be more than 1 MiB per cleaner thread",
        ),
        (
            is_below("max.connections.per.ip", 1) && layers.text(connection_limits::KEY).is_none(),
            "max.connections.per.ip can be zero only if max.connections.per.ip.overrides is set",
        ),
    ];
    let broken = rules.into_iter().filter(|(is_broken, _)| *is_broken);
    let groups = check_group_bounds(layers).err().map(|conflict| conflict.reason);
    let tiering = validate_tiered(layers, &Overrides::new()).err();
    let tiering = tiering.map(|error| format!("The defaults of tiered topics conflict: {error}"));
    broken.map(|(_, rule)| rule.to_owned()).chain(groups).chain(tiering).collect()
}

/// Kafka's `LogCleaner.validateReconfiguration`.
fn check_cleaner_threads(current: i64, threads: i64) -> Result<(), InvalidBrokerOverride> {
    let reason = if threads < 1 {
        "Log cleaner threads should be at least 1".to_owned()
    } else if threads < current / 2 {
        format!(
            "Log cleaner threads cannot be reduced to less than half the current value {current}"
        )
    } else if threads > current.max(1).saturating_mul(2) {
        format!(
            "Log cleaner threads cannot be increased to more than double the current value {current}"
        )
    } else {
        return Ok(());
    };
    Err(InvalidBrokerOverride::Change(reason))
}

/// Rejects changes to listener settings (addresses, protocols, certificates, mechanisms), which
/// would have no effect even after a restart. Values that Apache Kafka left in the metadata are
/// kept.
pub fn reject_restart_only(
    before: &Overrides,
    after: &Overrides,
) -> Result<(), InvalidBrokerOverride> {
    let mut set = after.clone();
    set.retain(|key, value| before.get(key) != Some(value) && !is_for_own_login(key));
    let names = names(&set, |update| update == Update::PerBroker);
    if names.is_empty() { Ok(()) } else { Err(InvalidBrokerOverride::NeedsRestart(names)) }
}

/// True for the settings with which a Kafka broker renews its own login. They change nothing that a
/// client could rely on, so they are stored with a warning like other ignored settings.
fn is_for_own_login(key: &str) -> bool {
    ["sasl.kerberos.min.time.", "sasl.kerberos.ticket.renew.", "sasl.login.refresh."]
        .iter()
        .any(|prefix| key.starts_with(prefix))
}

/// Lists the overridden keys whose update mode matches `kind`, in Kafka's format.
fn names(overrides: &Overrides, kind: impl Fn(Update) -> bool) -> String {
    let of_kind = |name: &&String| match table::broker(name).map(|setting| setting.scope) {
        Some(Scope::Broker(update)) => kind(update),
        Some(Scope::Topic { .. } | Scope::Group { .. }) | None => false,
    };
    overrides.keys().filter(of_kind).map(String::as_str).collect::<Vec<_>>().join(", ")
}

/// Rejects the changes to security settings that cannot take effect: only TLS stores can change,
/// and only for one listener of one broker.
pub fn validate_tls_changes(
    scope: BrokerScope,
    before: &Overrides,
    after: &Overrides,
) -> Result<(), InvalidBrokerOverride> {
    for (key, _) in after.iter().filter(|(key, value)| before.get(*key) != Some(value)) {
        if let Some(row) = table::broker(key).filter(|row| row.is_for_tls_store()) {
            let reason = format!(
                "it can be updated dynamically only per listener, as listener.name.NAME.{key}"
            );
            return Err(InvalidBrokerOverride::Unusable { key: row.name, reason });
        }
        match ListenerKey::parse(key).filter(|key| key.row.is_per_listener()) {
            Some(_) if scope == BrokerScope::All => {
                return Err(InvalidBrokerOverride::OneBrokerOnly(key.clone()));
            }
            Some(ListenerKey { row, .. }) if !row.is_for_tls_store() => {
                return Err(InvalidBrokerOverride::NeedsRestart(key.clone()));
            }
            Some(_) | None => {}
        }
    }
    Ok(())
}
