//! Looks up the security settings of one listener, as Kafka's `valuesWithPrefixOverride` does.
//!
//! The first of these keys that is set applies, with the listener and mechanism in lower case:
//!
//! 1. `listener.name.LISTENER.MECHANISM.KEY`, if a SASL mechanism is given
//! 2. `listener.name.LISTENER.KEY`
//! 3. `KEY`
//!
//! For each of them a dynamic config takes precedence over the static one.

use std::fmt::Display;

use highwater_config::{Layers, Setting, Value, table};

use super::secret::Secret;

/// A setting with which a listener or a client cannot be secured. It never contains a secret or
/// the content of a file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct InvalidSetting {
    /// The key as it was configured, with its prefix.
    pub(crate) key: String,
    pub(crate) reason: String,
}

/// A source of settings with Kafka's names: those of a listener, or a client's properties.
pub trait Lookup {
    /// Returns the effective value of the setting `name`, or `None` if it is null or empty.
    fn text(&self, name: &str) -> Option<String>;

    /// Returns the key under which `name` is configured, for messages.
    fn key(&self, name: &str) -> String {
        name.to_owned()
    }

    fn secret(&self, name: &str) -> Option<Secret> {
        self.text(name).map(Secret::from)
    }

    /// Returns an integer setting, or `None` if it is negative.
    fn unsigned(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    fn list(&self, name: &str) -> Vec<String> {
        let text = self.text(name).unwrap_or_default();
        text.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(Into::into).collect()
    }

    fn invalid(&self, name: &str, reason: impl Display) -> InvalidSetting {
        InvalidSetting { key: self.key(name), reason: reason.to_string() }
    }

    /// Rejects a Java class other than those whose behaviour is built in. It may restrict who
    /// connects or change the principals, so it cannot be ignored.
    fn require_class(&self, name: &str, built_in: &[&str]) -> Result<(), InvalidSetting> {
        let Some(class) = self.text(name).filter(|class| !built_in.contains(&class.as_str()))
        else {
            return Ok(());
        };
        let class = class.escape_debug();
        Err(self
            .invalid(name, format!("the Java class {class} cannot be loaded; remove this setting")))
    }

    fn require_default_principal_builder(&self) -> Result<(), InvalidSetting> {
        let class = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
        self.require_class("principal.builder.class", &[class])
    }
}

pub(crate) struct NoSettings;

impl Lookup for NoSettings {
    fn text(&self, _: &str) -> Option<String> {
        None
    }
}

/// The broker's settings as they apply to one listener.
#[derive(Clone)]
pub struct ListenerSettings<'a> {
    layers: Layers<'a>,
    /// The most specific one first.
    prefixes: Vec<String>,
}

impl<'a> ListenerSettings<'a> {
    pub fn new(layers: Layers<'a>, listener: &str, mechanism: Option<&str>) -> Self {
        let of_listener = format!("listener.name.{}.", listener.to_lowercase());
        let of_mechanism = mechanism.map(|name| format!("{of_listener}{}.", name.to_lowercase()));
        Self { layers, prefixes: of_mechanism.into_iter().chain([of_listener]).collect() }
    }

    /// Returns the key of `name` with the longest prefix.
    pub(crate) fn most_specific_key(&self, name: &str) -> String {
        format!("{}{name}", self.prefixes[0])
    }

    /// True if the effective value of `name` was set with the longest prefix.
    pub(crate) fn is_most_specific(&self, name: &str) -> bool {
        self.key(name) == self.most_specific_key(name)
    }

    /// Returns the first prefixed key of `row` that is set, and its value.
    fn prefixed(&self, row: &Setting) -> Option<(String, Value)> {
        if !row.is_per_listener() {
            return None;
        }
        self.prefixes.iter().find_map(|prefix| {
            let key = format!("{prefix}{}", row.name);
            let dynamic = self.layers.broker.get(&key).and_then(|text| row.parse(text).ok());
            let value = dynamic.or_else(|| Some(self.layers.statics.get(&key)?.value.clone()))?;
            Some((key, value))
        })
    }
}

impl Lookup for ListenerSettings<'_> {
    fn text(&self, name: &str) -> Option<String> {
        let row = row(name);
        let value = self.prefixed(row).map(|(_, value)| value).or_else(|| self.layers.value(row));
        let text = match value? {
            Value::Text(text) => text,
            other => other.to_string(),
        };
        Some(text).filter(|text| !text.is_empty())
    }

    fn key(&self, name: &str) -> String {
        self.prefixed(row(name)).map_or_else(|| name.to_owned(), |(key, _)| key)
    }
}

fn row(name: &str) -> &'static Setting {
    table::broker(name).expect("settings read by the broker are rows of the table")
}

#[cfg(test)]
mod tests {
    use highwater_config::{Overrides, Sources, load};

    use super::*;

    #[test]
    fn the_most_specific_key_applies_and_each_key_falls_back_by_itself() {
        let flags = [
            ("ssl.keystore.location", "/common"),
            ("ssl.truststore.location", "/trust"),
            ("listener.name.outer.ssl.keystore.location", "/outer"),
            ("listener.name.outer.ssl.key.password", "static"),
            ("listener.name.outer.connections.max.reauth.ms", "1"),
            ("listener.name.outer.scram-sha-256.connections.max.reauth.ms", "2"),
        ];
        let flags = flags.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let settings = load(Sources { flags, ..Sources::default() }).unwrap().settings;
        let dynamic: Overrides =
            [("listener.name.outer.ssl.key.password".into(), "dynamic".into())].into();
        let none = Overrides::new();
        let text = |listener, mechanism, name| {
            ListenerSettings::new(settings.layers(&dynamic, &none), listener, mechanism).text(name)
        };
        assert_eq!(text("OUTER", None, "ssl.keystore.location").unwrap(), "/outer");
        assert_eq!(text("INNER", None, "ssl.keystore.location").unwrap(), "/common");
        assert_eq!(text("OUTER", None, "ssl.truststore.location").unwrap(), "/trust");
        assert_eq!(text("OUTER", None, "ssl.key.password").unwrap(), "dynamic");
        assert_eq!(text("INNER", None, "ssl.key.password"), None);
        let reauth = |mechanism| text("OUTER", Some(mechanism), "connections.max.reauth.ms");
        assert_eq!(reauth("SCRAM-SHA-256").unwrap(), "2");
        assert_eq!(reauth("PLAIN").unwrap(), "1");
        assert!(!format!("{settings:?}").contains("\"static\""), "Debug shows a password");
    }
}
