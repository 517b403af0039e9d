//! The ways in which Kafka's images create SASL users.

use std::path::Path;

use highwater_config::{BrokerSettings, Layers};
use highwater_env::FileSystem;

use super::paths::{BITNAMI_CONFIG_DIR, below};
use super::variables::Variables;
use crate::CommandError;

/// Bitnami's variables with the names of users, each with the one that has their passwords.
const USER_VARIABLES: [(&str, &str); 3] = [
    ("KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"),
    ("KAFKA_CLIENT_USER", "KAFKA_CLIENT_PASSWORD"),
    ("KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD"),
];
const SCRAM_MECHANISMS: [&str; 2] = ["SCRAM-SHA-256", "SCRAM-SHA-512"];

/// The users of Bitnami's variables.
pub(super) struct BitnamiUsers(Vec<User>);

struct User {
    name: String,
    password: String,
}

impl BitnamiUsers {
    /// Unlike Bitnami's image, this has no default user and no default password.
    pub(super) fn take_from(variables: &mut Variables) -> Result<Self, CommandError> {
        let mut users: Vec<User> = Vec::new();
        for (of_names, of_passwords) in USER_VARIABLES {
            let names = split(variables.take(of_names));
            let passwords = split(variables.take(of_passwords));
            if names.len() != passwords.len() {
                return Err(CommandError::Usage(format!(
                    "{of_names} has {} entries and {of_passwords} has {}; give each user a password",
                    names.len(),
                    passwords.len()
                )));
            }
            for (name, password) in names.into_iter().zip(passwords) {
                if users.iter().all(|user| user.name != name) {
                    users.push(User { name, password });
                }
            }
        }
        Ok(Self(users))
    }

    /// Returns the variables that create the users on the SASL listeners of `settings`. A JAAS file
    /// has its own users for PLAIN.
    pub(super) fn defaults(&self, settings: &BrokerSettings) -> Vec<(String, String)> {
        let uses_sasl = |listener: &_| settings.security_protocol(listener).uses_sasl();
        let mut defaults = Variables::new(Vec::new());
        if self.0.is_empty() || !settings.listeners.iter().any(uses_sasl) {
            return Vec::new();
        }
        let mechanisms = format!("PLAIN,{}", SCRAM_MECHANISMS.join(","));
        defaults.set_default("SASL_ENABLED_MECHANISMS", mechanisms);
        defaults.set_default("HIGHWATER_SCRAM_INITIAL_USERS", self.scram_users());
        if Layers::from_statics(&settings.statics).text("highwater.jaas.file").is_none() {
            for listener in settings.listeners.iter().filter(|listener| uses_sasl(listener)) {
                let name = listener.name.replace('_', "__");
                let setting = format!("LISTENER_NAME_{name}_PLAIN_SASL_JAAS_CONFIG");
                defaults.set_default(&setting, self.plain_module());
            }
        }
        defaults.into_settings()
    }

    fn scram_users(&self) -> String {
        let entries = self.0.iter().flat_map(|User { name, password }| {
            SCRAM_MECHANISMS
                .map(|kind| format!("{kind}=[name=\"{name}\",password=\"{password}\"];"))
        });
        entries.collect()
    }

    fn plain_module(&self) -> String {
        let quoted =
            |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let option = |user: &User| {
            format!(" {}={}", quoted(&format!("user_{}", user.name)), quoted(&user.password))
        };
        let options: String = self.0.iter().map(option).collect();
        format!("org.apache.kafka.common.security.plain.PlainLoginModule required{options};")
    }
}

/// Bitnami's lists have commas, semicolons or spaces.
fn split(list: Option<String>) -> Vec<String> {
    let entries = list.iter().flat_map(|list| list.split([',', ';', ' ']));
    entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect()
}

/// Makes Bitnami's `kafka_jaas.conf` the default JAAS file, unless a JVM option names another.
pub(super) fn find_jaas_file(files: &dyn FileSystem, root: &Path, variables: &mut Variables) {
    let mounted = variables.get("KAFKA_MOUNTED_CONF_DIR").unwrap_or(BITNAMI_CONFIG_DIR);
    let paths =
        [mounted, "/opt/bitnami/kafka/config"].map(|dir| below(root, dir).join("kafka_jaas.conf"));
    let found = paths.iter().find(|path| !matches!(files.stat(path), Ok(None)));
    let is_named =
        variables.iter().any(|(_, text)| text.contains("-Djava.security.auth.login.config="));
    if let Some(path) = found.filter(|_| !is_named) {
        variables.set_default("HIGHWATER_JAAS_FILE", path.display().to_string());
    }
}
