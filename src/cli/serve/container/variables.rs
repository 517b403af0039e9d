//! The environment variables of Kafka's images that are not plain settings.

use std::collections::BTreeMap;

use highwater_cli_base::{CommandError, usage};
use highwater_config::{Sources, parse_properties, setting_of_variable, unescape_value};

/// The environment of the container. As in Kafka's images, an empty variable counts as unset.
#[derive(Debug)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn new(variables: Vec<(String, String)>) -> Self {
        Self(variables.into_iter().collect())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|text| !text.is_empty())
    }

    /// Removes a variable, so that it is not reported as an unknown setting.
    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).filter(|text| !text.is_empty())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, text)| (name.as_str(), text.as_str()))
    }

    pub(super) fn set(&mut self, name: &str, text: String) {
        self.0.insert(name.to_owned(), text);
    }

    /// Sets a default, which a file or another variable overrides. `setting` is written as in a
    /// variable's name.
    pub(super) fn set_default(&mut self, setting: &str, text: String) {
        self.set(&format!("HIGHWATER_DEFAULT_{setting}"), text);
    }

    /// Kafka's images write their variables into a properties file, so its escapes apply.
    pub(super) fn resolve_escapes(&mut self) -> Result<(), CommandError> {
        let is_setting =
            |name: &str| name.starts_with("KAFKA_") && setting_of_variable(name).is_some();
        for (name, text) in self.0.iter_mut().filter(|(name, _)| is_setting(name)) {
            *text = unescape_value(text).ok_or_else(|| {
                usage(format!(
                    "{}: malformed \\uXXXX escape; a backslash in a value is written \\\\",
                    name.escape_debug()
                ))
            })?;
        }
        Ok(())
    }

    /// Returns the variables from which the settings are loaded.
    pub(super) fn into_settings(mut self) -> Vec<(String, String)> {
        for name in ["KAFKA_LISTENERS", "KAFKA_ADVERTISED_LISTENERS", "KAFKA_LOG_DIRS"] {
            if self.get(name).is_none() {
                self.take(name);
            }
        }
        self.0.into_iter().collect()
    }

    /// Before Kafka 3.0, a host name and ports could stand in for the listener settings. They
    /// describe one plaintext listener, unless `advertised.listeners` is set here or in `others`.
    pub(super) fn translate_advertised_host(&mut self, others: &Sources) {
        let get =
            |name| self.get(&format!("KAFKA_CFG_{name}")).or(self.get(&format!("KAFKA_{name}")));
        let is_plain = |list: &str| list.starts_with("PLAINTEXT://") && !list.contains(',');
        let is_advertised = get("ADVERTISED_LISTENERS").is_some() || advertises(others);
        let has_listeners = match get("LISTENERS") {
            None => false,
            Some(list) if is_plain(list) && !is_advertised => true,
            Some(_) => return,
        };
        let mut take = |name: &str| {
            let plain = self.take(&format!("KAFKA_{name}"));
            self.take(&format!("KAFKA_CFG_{name}")).or(plain)
        };
        let Some(host) = take("ADVERTISED_HOST_NAME") else { return };
        // Kubernetes sets KAFKA_PORT to a URL if there is a service named kafka.
        let port = take("PORT").filter(|port| port.parse::<u16>().is_ok());
        let port = port.unwrap_or_else(|| "9092".to_owned());
        let advertised_port = take("ADVERTISED_PORT").unwrap_or_else(|| port.clone());
        let advertised = format!("PLAINTEXT://{host}:{advertised_port}");
        if has_listeners {
            self.set("KAFKA_ADVERTISED_LISTENERS", advertised);
        } else {
            self.set_default("LISTENERS", format!("PLAINTEXT://:{port}"));
            self.set_default("ADVERTISED_LISTENERS", advertised);
        }
    }
}

/// Whether the file or a flag sets `advertised.listeners`.
fn advertises(sources: &Sources) -> bool {
    let in_file = sources.file.iter().flat_map(|file| parse_properties(&file.bytes)).flatten();
    let in_flags = sources.flags.iter().map(|(key, _)| key.clone());
    in_file.map(|entry| entry.key).chain(in_flags).any(|key| key == "advertised.listeners")
}
