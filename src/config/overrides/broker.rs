//! Validates dynamic broker configs (Kafka's `DynamicBrokerConfig.validate`).

use crate::effective::connection_limits;
use crate::effective::topic::TopicSettings;
use crate::findings::Conflict;
use crate::layers::{Layers, Overrides, StaticValues};
use crate::listener_keys::ListenerKey;
use crate::setting::trim_value;
use crate::setting::value::InvalidValue;
use crate::setting::{Scope, Update};
use crate::table;

const CLEANER_THREADS: &str = "log.cleaner.threads";
const CONNECTION_CREATION_RATE: &str = "max.connection.creation.rate";

/// Which brokers an override is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerScope {
    /// One broker.
    One,
    /// All brokers.
    All,
}

/// Invalid dynamic broker configs, reported as INVALID_REQUEST with Kafka's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBrokerOverride {
    /// Changing these settings requires a restart.
    #[error("Cannot update these configs dynamically: [{0}]")]
    ReadOnly(String),
    /// These settings cannot have a cluster-wide default.
    #[error(
        "Cannot update these configs at default cluster level, broker id must be specified: [{0}]"
    )]
    OneBrokerOnly(String),
    /// The value is invalid.
    #[error(transparent)]
    Value(#[from] InvalidValue),
    /// These settings are dynamic in Kafka but require a restart in Highwater.
    #[error(
        "These configs cannot be updated dynamically; set them in the static configuration and restart: [{0}]"
    )]
    NeedsRestart(String),
    /// The value has the right type but is otherwise invalid.
    #[error("Invalid value for configuration {key}: {reason}")]
    Unusable {
        /// The setting's key.
        key: &'static str,
        /// Why the value is invalid.
        reason: String,
    },
    /// The value is valid at startup but not as a change from the effective value.
    #[error(
        "Invalid value org.apache.kafka.common.config.ConfigException: {0} for configuration Invalid dynamic configuration"
    )]
    Change(String),
    /// `log.retention.ms` is zero.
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
    let one_only = names(overrides, |update| update == Update::PerBroker);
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
    let is_rate = |key: &&String| key.ends_with(CONNECTION_CREATION_RATE);
    for key in after.keys().filter(is_rate).filter(|key| before.get(*key) != after.get(*key)) {
        let rate = &after[key];
        if !trim_value(rate).parse::<i32>().is_ok_and(|rate| rate > 0) {
            let reason = format!("Invalid {CONNECTION_CREATION_RATE} {rate}");
            return Err(InvalidBrokerOverride::Change(reason));
        }
    }
    Ok(())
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
