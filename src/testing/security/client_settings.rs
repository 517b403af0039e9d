//! The settings with which a client reaches a throwaway broker.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::path::Path;

use highwater_config::{BrokerSettings, Layers, SecurityProtocol};
use highwater_security::{ListenerSettings, Lookup};

use super::{AUTHORITY_FILE, CLIENT_FILE, Security, jaas_quoted};

/// What a client needs to connect to the first listener of a throwaway broker as its first user, in
/// the notations of the common clients.
#[derive(Clone, Default)]
pub struct ClientSettings {
    java: BTreeMap<String, String>,
    librdkafka: BTreeMap<String, String>,
}

impl ClientSettings {
    /// Returns the settings of librdkafka and the clients that wrap it.
    pub fn librdkafka(&self) -> &BTreeMap<String, String> {
        &self.librdkafka
    }

    /// Returns the settings of Java's clients.
    pub fn java(&self) -> &BTreeMap<String, String> {
        &self.java
    }

    /// Like [`librdkafka`](Self::librdkafka), for a consumer whose classic group rebalances at
    /// once. With `group.protocol=consumer`, clients reject the heartbeat interval and need none.
    pub fn librdkafka_consumer(&self) -> BTreeMap<String, String> {
        let mut settings = for_consumer(&self.librdkafka, "fetch.wait.max.ms");
        // A heartbeat waits until another timer wakes librdkafka, by default for up to 500 ms.
        settings.insert("topic.metadata.refresh.interval.ms".to_owned(), "100".to_owned());
        // This default would follow the interval.
        settings.insert("metadata.max.age.ms".to_owned(), "900000".to_owned());
        settings
    }

    /// The same for Java's consumer.
    pub fn java_consumer(&self) -> BTreeMap<String, String> {
        for_consumer(&self.java, "fetch.max.wait.ms")
    }

    /// Returns [`java`](Self::java) as the text of a `--command-config` file.
    pub fn to_properties(&self) -> String {
        let mut text = String::new();
        for (key, value) in &self.java {
            text.extend([key, "="]);
            for unit in value.encode_utf16() {
                match u8::try_from(unit) {
                    Ok(b'\\') => text.push_str("\\\\"),
                    Ok(byte @ b' '..=b'~') => text.push(char::from(byte)),
                    _ => write!(text, "\\u{unit:04x}").expect("a string accepts any text"),
                }
            }
            text.push('\n');
        }
        text
    }

    pub(crate) fn plaintext(bootstrap_servers: &str) -> Self {
        let mut client = Self::default();
        client.set_both("bootstrap.servers", bootstrap_servers);
        client
    }

    /// Adds what the first listener requires. `directory` has the generated files.
    pub(super) fn secure(
        &mut self,
        security: &Security,
        broker: &BrokerSettings,
        directory: &Path,
    ) {
        let Some(first) = broker.listeners.first() else { return };
        let protocol = broker.security_protocol(first);
        let listener =
            ListenerSettings::new(Layers::from_statics(&broker.statics), &first.name, None);
        let path = |name: &str| directory.join(name).display().to_string();
        if protocol != SecurityProtocol::Plaintext {
            self.set_both("security.protocol", &protocol.to_string());
        }
        if security.tls && protocol.uses_tls() {
            self.set_store("truststore", &["ssl.ca.location"], &path(AUTHORITY_FILE));
            if listener.text("ssl.client.auth").is_some_and(|mode| mode != "none") {
                let names = ["ssl.certificate.location", "ssl.key.location"];
                self.set_store("keystore", &names, &path(CLIENT_FILE));
            }
        }
        let mut mechanisms = listener.list("sasl.enabled.mechanisms").into_iter();
        let mechanism = mechanisms.find(|name| name == "PLAIN" || name.starts_with("SCRAM-"));
        if let Some((mechanism, (user, password))) = mechanism.zip(security.users.first())
            && protocol.uses_sasl()
        {
            self.set_login(&mechanism, user, &String::from_utf8_lossy(password.expose()));
        }
    }

    fn set_both(&mut self, key: &str, value: &str) {
        self.java.insert(key.to_owned(), value.to_owned());
        self.librdkafka.insert(key.to_owned(), value.to_owned());
    }

    fn set_store(&mut self, java: &str, librdkafka: &[&str], path: &str) {
        self.java.insert(format!("ssl.{java}.type"), "PEM".to_owned());
        self.java.insert(format!("ssl.{java}.location"), path.to_owned());
        self.librdkafka.extend(librdkafka.iter().map(|key| ((*key).to_owned(), path.to_owned())));
    }

    fn set_login(&mut self, mechanism: &str, user: &str, password: &str) {
        self.set_both("sasl.mechanism", mechanism);
        self.librdkafka.insert("sasl.username".to_owned(), user.to_owned());
        self.librdkafka.insert("sasl.password".to_owned(), password.to_owned());
        let module =
            if mechanism == "PLAIN" { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
        let entry = format!(
            "org.apache.kafka.common.security.{module} required username={} password={};",
            jaas_quoted(user),
            jaas_quoted(password)
        );
        self.java.insert("sasl.jaas.config".to_owned(), entry);
    }
}

/// A consumer fetches from a new partition only once its pending fetch has returned.
fn for_consumer(client: &BTreeMap<String, String>, fetch_wait: &str) -> BTreeMap<String, String> {
    let mut settings = client.clone();
    settings.insert("heartbeat.interval.ms".to_owned(), "100".to_owned());
    settings.insert(fetch_wait.to_owned(), "20".to_owned());
    settings
}

/// Omits the values, one of which may be a password.
impl fmt::Debug for ClientSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientSettings").field("keys", &self.java.keys()).finish_non_exhaustive()
    }
}
