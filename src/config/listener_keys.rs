//! Security settings with a listener prefix: `listener.name.LISTENER.[MECHANISM.]KEY`.

use super::setting::Setting;
use super::table;

/// Kafka's SASL mechanisms, as they are written in a prefix.
const MECHANISMS: [&str; 5] = ["gssapi", "oauthbearer", "plain", "scram-sha-256", "scram-sha-512"];

#[derive(Clone, Copy, Debug)]
pub struct ListenerKey<'a> {
    /// The listener's name, followed by a dot and the mechanism if there is one.
    pub scope: &'a str,
    pub row: &'static Setting,
}

impl<'a> ListenerKey<'a> {
    /// Returns `None` unless `key` has a prefix and ends with a broker setting.
    pub fn parse(key: &'a str) -> Option<Self> {
        let rest = key.strip_prefix("listener.name.")?;
        // A listener's name may contain dots.
        rest.match_indices('.').find_map(|(at, _)| {
            Some(Self { scope: &rest[..at], row: table::broker(&rest[at + 1..])? })
        })
    }

    /// True if the key is for the listener `name`. As in Kafka, it must be in lower case.
    pub fn is_for(&self, name: &str) -> bool {
        self.scope == name.to_lowercase()
    }

    pub(crate) fn is_for_mechanism_of(&self, name: &str) -> bool {
        self.scope.rsplit_once('.').is_some_and(|(listener, mechanism)| {
            listener == name.to_lowercase() && MECHANISMS.contains(&mechanism)
        })
    }
}

impl Setting {
    pub(crate) fn is_for_tls(&self) -> bool {
        self.name.starts_with("ssl.") || self.name == "principal.builder.class"
    }

    pub(crate) fn is_for_sasl(&self) -> bool {
        self.name.starts_with("sasl.")
            || matches!(self.name, "connections.max.reauth.ms" | "principal.builder.class")
    }

    pub fn is_per_listener(&self) -> bool {
        self.is_for_tls() || self.is_for_sasl()
    }

    /// True for the settings of key and trust stores, which can change while the broker runs.
    pub fn is_for_tls_store(&self) -> bool {
        ["ssl.keystore.", "ssl.truststore.", "ssl.key."]
            .iter()
            .any(|prefix| self.name.starts_with(prefix))
    }
}
