//! The ways in which Bitnami's image creates SASL users.

use std::path::Path;

use highwater_cli_base::{CommandError, usage};
use highwater_config::{BrokerSettings, Layers, Listener};
use highwater_env::{FileSystem, Random};
use highwater_security::sasl::has_server_section;
use highwater_security::sasl::scram::{ScramMechanism, write_user};

use super::links::find_for_bitnami;
use super::paths::bitnami_dirs;
use super::start::warn;
use super::variables::Variables;

/// The variables with the names of clients, each with the one that has their passwords.
const CLIENT_VARIABLES: [(&str, &str); 3] = [
    ("KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"),
    ("KAFKA_CLIENT_USER", "KAFKA_CLIENT_PASSWORD"),
    ("KAFKA_BROKER_USER", "KAFKA_BROKER_PASSWORD"),
];

/// The user of a password without a name. Unlike in Bitnami's image, there is no default password.
const DEFAULT_NAME: &str = "user";

pub(super) struct BitnamiUsers {
    clients: Vec<User>,
    /// No broker needs it, but scripts use it as the administrator.
    inter_broker: Option<User>,
    /// There are users in Bitnami's JAAS file or in a JAAS variable with its prefix.
    has_jaas: bool,
}

struct User {
    name: String,
    password: String,
}

impl BitnamiUsers {
    pub(super) fn take_from(
        files: &dyn FileSystem,
        root: &Path,
        variables: &mut Variables,
    ) -> Result<Self, CommandError> {
        let has_jaas_file = find_jaas_file(files, root, variables);
        Ok(Self {
            clients: take_clients(variables)?,
            inter_broker: take_inter_broker(variables),
            has_jaas: has_jaas_file || variables.iter().any(|(name, _)| is_jaas_variable(name)),
        })
    }

    /// Returns the variables that create the users on the SASL listeners of `settings`. A JAAS file
    /// with a section for the listener has its own users for PLAIN.
    pub(super) fn defaults(
        &self,
        settings: &BrokerSettings,
        random: &dyn Random,
    ) -> Vec<(String, String)> {
        let layers = Layers::from_statics(&settings.statics);
        let uses_sasl = |listener: &&Listener| settings.security_protocol(listener).uses_sasl();
        let listeners = Vec::from_iter(settings.listeners.iter().filter(uses_sasl));
        let has_users = !self.clients.is_empty() || self.inter_broker.is_some() || self.has_jaas;
        if !has_users || listeners.is_empty() {
            return Vec::new();
        }
        let mut defaults = Variables::new(Vec::new());
        defaults.set_default("SASL_ENABLED_MECHANISMS", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".into());
        defaults.set_default("HIGHWATER_SCRAM_USERS", self.scram_users(layers, random));
        let jaas_file = layers.text("highwater.jaas.file");
        let is_in_file = |listener: &Listener| {
            jaas_file.iter().any(|path| has_server_section(Path::new(path), &listener.name))
        };
        for listener in listeners.into_iter().filter(|listener| !is_in_file(listener)) {
            let users = self.users(is_inter_broker(layers, listener));
            if !users.is_empty() {
                let name = listener.name.replace('_', "__");
                let setting = format!("LISTENER_NAME_{name}_PLAIN_SASL_JAAS_CONFIG");
                defaults.set_default(&setting, plain_module(&users));
            }
        }
        defaults.into_settings()
    }

    /// SCRAM credentials are valid on every listener, so the inter-broker user gets them only if
    /// brokers would log in with SCRAM.
    fn scram_users(&self, layers: Layers<'_>, random: &dyn Random) -> String {
        let mechanism = layers.text("sasl.mechanism.inter.broker.protocol").unwrap_or_default();
        let write = |User { name, password }: &User| {
            write_user(name, &password.clone().into(), &ScramMechanism::ALL, random)
        };
        self.users(mechanism.starts_with("SCRAM")).into_iter().map(write).collect()
    }

    fn users(&self, with_inter_broker: bool) -> Vec<&User> {
        let mut users = Vec::from_iter(&self.clients);
        if with_inter_broker {
            users.extend(&self.inter_broker);
        }
        users
    }
}

fn is_jaas_variable(name: &str) -> bool {
    name.starts_with("KAFKA_CFG_") && name.ends_with("_JAAS_CONFIG")
}

fn take_clients(variables: &mut Variables) -> Result<Vec<User>, CommandError> {
    let mut users: Vec<User> = Vec::new();
    for (of_names, of_passwords) in CLIENT_VARIABLES {
        let passwords = split(variables.take(of_passwords));
        let default = (!passwords.is_empty()).then(|| DEFAULT_NAME.to_owned());
        let names = split(variables.take(of_names).or(default));
        if names.len() != passwords.len() {
            return Err(usage(format!(
                "{of_names} has {} entries and {of_passwords} has {}; give each user a password",
                names.len(),
                passwords.len()
            )));
        }
        for (name, password) in names.into_iter().zip(passwords) {
            if users.iter().any(|user| user.name == name && user.password != password) {
                warn(&format!("{of_names}: {name:?} is listed again, and gets its last password"));
            }
            users.retain(|user| user.name != name);
            users.push(User { name, password });
        }
    }
    Ok(users)
}

fn take_inter_broker(variables: &mut Variables) -> Option<User> {
    let name = variables.take("KAFKA_INTER_BROKER_USER");
    let password = variables.take("KAFKA_INTER_BROKER_PASSWORD");
    if name.is_some() && password.is_none() {
        warn("KAFKA_INTER_BROKER_USER is not created without KAFKA_INTER_BROKER_PASSWORD");
    }
    // A block scalar of YAML ends with a line break.
    let line = |text: &str| text.trim_end_matches('\n').to_owned();
    Some(User { name: line(name.as_deref().unwrap_or(DEFAULT_NAME)), password: line(&password?) })
}

/// Bitnami's lists have commas, semicolons or white space.
fn split(list: Option<String>) -> Vec<String> {
    let entries = list.iter().flat_map(|list| list.split([',', ';', ' ', '\t', '\n']));
    entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect()
}

fn is_inter_broker(layers: Layers<'_>, listener: &Listener) -> bool {
    let is_named = |name: &str| name.eq_ignore_ascii_case(&listener.name);
    match layers.text("inter.broker.listener.name") {
        Some(name) => is_named(&name),
        None => {
            is_named("INTERNAL")
                || layers.text("security.inter.broker.protocol").is_some_and(|name| is_named(&name))
        }
    }
}

/// Of two users with one name, the last applies.
fn plain_module(users: &[&User]) -> String {
    let option = |user: &&User| {
        format!(" {}={}", quoted(&format!("user_{}", user.name)), quoted(&user.password))
    };
    let options: String = users.iter().map(option).collect();
    format!("org.apache.kafka.common.security.plain.PlainLoginModule required{options};")
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Makes `kafka_jaas.conf` the default JAAS file, unless a JVM option names another. Returns
/// whether it exists.
fn find_jaas_file(files: &dyn FileSystem, root: &Path, variables: &mut Variables) -> bool {
    let found = find_for_bitnami(files, &bitnami_dirs(root, variables), "kafka_jaas.conf");
    let is_named =
        variables.iter().any(|(_, text)| text.contains("-Djava.security.auth.login.config="));
    if let Some(path) = found.as_ref()
        && !is_named
    {
        variables.set_default("HIGHWATER_JAAS_FILE", path.display().to_string());
    }
    found.is_some()
}
