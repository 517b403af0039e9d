//! The environment variables of Kafka's images that are not plain settings.

use std::collections::BTreeMap;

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

    /// Sets a default, which a file or another variable overrides. `setting` is written as in a
    /// variable's name.
    pub(super) fn set_default(&mut self, setting: &str, text: String) {
        self.0.insert(format!("HIGHWATER_DEFAULT_{setting}"), text);
    }

    /// Returns the variables from which the settings are loaded.
    pub(super) fn into_settings(mut self) -> Vec<(String, String)> {
        self.translate_advertised_host();
        for name in ["KAFKA_LISTENERS", "KAFKA_ADVERTISED_LISTENERS", "KAFKA_LOG_DIRS"] {
            if self.get(name).is_none() {
                self.take(name);
            }
        }
        for (_, jaas) in self.0.iter_mut().filter(|(name, _)| name.ends_with("_SASL_JAAS_CONFIG")) {
            *jaas = without_continuations(jaas);
        }
        self.0.into_iter().collect()
    }

    /// Before Kafka 3.0, a host name and ports could stand in for the listener settings. They
    /// replace the image's defaults here.
    fn translate_advertised_host(&mut self) {
        if self.get("KAFKA_LISTENERS").or(self.get("KAFKA_CFG_LISTENERS")).is_some() {
            return;
        }
        let mut take = |name: &str| {
            let plain = self.take(&format!("KAFKA_{name}"));
            self.take(&format!("KAFKA_CFG_{name}")).or(plain)
        };
        let Some(host) = take("ADVERTISED_HOST_NAME") else { return };
        // Kubernetes sets KAFKA_PORT to a URL if there is a service named kafka.
        let port = take("PORT").filter(|port| port.parse::<u16>().is_ok());
        let port = port.unwrap_or_else(|| "9092".to_owned());
        let advertised_port = take("ADVERTISED_PORT").unwrap_or_else(|| port.clone());
        self.set_default("LISTENERS", format!("PLAINTEXT://:{port}"));
        self.set_default("ADVERTISED_LISTENERS", format!("PLAINTEXT://{host}:{advertised_port}"));
    }
}

/// The images write their variables into a properties file, whose parser drops the backslashes
/// that continue a JAAS value in YAML. Those in quotes are left to the JAAS parser.
fn without_continuations(jaas: &str) -> String {
    let mut text = String::with_capacity(jaas.len());
    let mut quote = None;
    let mut characters = jaas.chars();
    while let Some(character) = characters.next() {
        match (character, quote) {
            ('\\', None) => continue,
            ('\\', Some(_)) => {
                text.push(character);
                text.extend(characters.next());
                continue;
            }
            ('"' | '\'', None) => quote = Some(character),
            _ if quote == Some(character) => quote = None,
            _ => {}
        }
        text.push(character);
    }
    text
}
