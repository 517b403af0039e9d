//! The TLS variables and certificate paths of Kafka's images, and the checks that keep a request
//! for security from ending in plaintext unnoticed.

use std::path::Path;

use highwater_cli_base::{CommandError, usage};
use highwater_config::{BrokerSettings, FILE_BYTES_MAX, Listener, Origin, SecurityProtocol};
use highwater_env::FileSystem;

use super::links::find_for_bitnami;
use super::paths::{SECRETS_DIR, below, bitnami_dirs};
use super::variables::Variables;

/// Bitnami's variables that have a twin with `_FILE`, which names a file with the value.
const READ_FROM_FILES: [&str; 10] = [
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CFG_SASL_ENABLED_MECHANISMS",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CLIENT_USERS",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_OPTS",
    "KAFKA_TLS_CLIENT_AUTH",
    "KAFKA_TLS_TYPE",
];

/// Parts of the names of variables that configure TLS or SASL.
const SECURITY_MARKERS: &[&str] =
    &["_SSL_", "_SASL_", "_TLS_", "_PASSWORD", "_CLIENT_USER", "_BROKER_USER"];

/// The settings with users or keys, however the container got them.
const CREDENTIAL_KEYS: [&str; 5] = [
    "highwater.jaas.file",
    "highwater.scram.initial.users",
    "highwater.scram.users",
    "ssl.keystore.key",
    "ssl.keystore.location",
];

/// The JVM property that names a JAAS file.
pub(super) const JAAS_PROPERTY: &str = "java.security.auth.login.config";

/// What the variables say about security.
#[derive(Debug)]
pub(super) struct Expectations {
    /// Bitnami's `ALLOW_PLAINTEXT_LISTENER`.
    allows_plaintext: bool,
    /// The names of the variables that configure TLS or SASL.
    variables: Vec<String>,
}

impl Expectations {
    pub(super) fn of(variables: &Variables) -> Self {
        let allowed = variables.get("ALLOW_PLAINTEXT_LISTENER").unwrap_or("yes");
        let configuring = variables.iter().filter(|(name, text)| configures_security(name, text));
        Self {
            allows_plaintext: matches!(&*allowed.to_ascii_lowercase(), "yes" | "true" | "1"),
            variables: configuring.map(|(name, _)| name.escape_debug().to_string()).collect(),
        }
    }

    /// If security is configured and no listener uses it, fails for the default listener, and
    /// returns a warning for listeners that the operator has chosen.
    pub(super) fn check(&self, settings: &BrokerSettings) -> Result<Option<String>, CommandError> {
        let is_plaintext = |listener: &Listener| is_plaintext(settings, listener);
        if !self.allows_plaintext
            && let Some(listener) = settings.listeners.iter().find(|one| is_plaintext(one))
        {
            return Err(usage(format!(
                "ALLOW_PLAINTEXT_LISTENER forbids plaintext, which the listener {} uses; set it \
                 to yes, or give that listener another security protocol",
                listener.name
            )));
        }
        let mut unused = Vec::from_iter(self.variables.iter().map(String::as_str));
        if unused.is_empty() {
            unused.extend(CREDENTIAL_KEYS.iter().filter(|key| settings.statics.get(key).is_some()));
        }
        if unused.is_empty() || !settings.listeners.iter().all(is_plaintext) {
            return Ok(None);
        }
        let problem = format!(
            "all listeners use PLAINTEXT, so clients are neither encrypted nor authenticated \
             despite {}",
            unused.join(", ")
        );
        if has_chosen_listeners(settings) {
            return Ok(Some(problem));
        }
        Err(usage(format!(
            "{problem}; set KAFKA_LISTENERS, for example to SASL_SSL://:9092, or to \
             PLAINTEXT://:9092 to allow anonymous access"
        )))
    }
}

fn has_chosen_listeners(settings: &BrokerSettings) -> bool {
    match settings.statics.get("listeners").map(|given| &given.origin) {
        None | Some(Origin::OwnStart | Origin::Preset) => false,
        Some(Origin::Variable(name)) => !name.starts_with("HIGHWATER_DEFAULT_"),
        Some(Origin::Flag | Origin::File { .. }) => true,
    }
}

pub(super) fn is_plaintext(settings: &BrokerSettings, listener: &Listener) -> bool {
    settings.security_protocol(listener) == SecurityProtocol::Plaintext
}

fn configures_security(name: &str, text: &str) -> bool {
    if !name.starts_with("KAFKA_") || name.contains("_ZOOKEEPER_") || text.is_empty() {
        return false;
    }
    let is_secure_protocol = name.ends_with("_PROTOCOL")
        && ["SSL", "SASL"].iter().any(|word| text.to_ascii_uppercase().contains(word));
    is_secure_protocol
        || text.contains(JAAS_PROPERTY)
        || SECURITY_MARKERS.iter().any(|marker| name.contains(marker))
}

/// Turns the Apache and Confluent variables that name files in [`SECRETS_DIR`] into defaults.
pub(super) fn translate_secrets(
    files: &dyn FileSystem,
    root: &Path,
    variables: &mut Variables,
) -> Result<(), CommandError> {
    let secrets = below(root, SECRETS_DIR);
    for store in ["KEYSTORE", "TRUSTSTORE"] {
        if let Some(name) = variables.take(&format!("KAFKA_SSL_{store}_FILENAME")) {
            let path = below(&secrets, &name).display().to_string();
            variables.set_default(&format!("SSL_{store}_LOCATION"), path);
        }
    }
    for subject in ["KEY", "KEYSTORE", "TRUSTSTORE"] {
        let variable = format!("KAFKA_SSL_{subject}_CREDENTIALS");
        if let Some(name) = variables.take(&variable) {
            let password = read_text(files, &below(&secrets, &name))
                .map_err(|reason| usage(format!("{variable}: {reason}")))?;
            variables.set_default(&format!("SSL_{subject}_PASSWORD"), password);
        }
    }
    Ok(())
}

/// Gives each of [`READ_FROM_FILES`] the content of its file, if one is named.
pub(super) fn read_variable_files(
    files: &dyn FileSystem,
    variables: &mut Variables,
) -> Result<(), CommandError> {
    for name in READ_FROM_FILES {
        if let Some(path) = variables.take(&format!("{name}_FILE")) {
            let text = read_text(files, Path::new(&path))
                .map_err(|reason| usage(format!("{name}_FILE: {reason}")))?;
            variables.set(name, text.trim_end_matches(['\r', '\n']).to_owned());
        }
    }
    Ok(())
}

/// Turns Bitnami's certificate files and TLS variables into defaults.
pub(super) fn translate_bitnami(
    files: &dyn FileSystem,
    root: &Path,
    variables: &mut Variables,
) -> Result<(), CommandError> {
    let directories = bitnami_dirs(root, variables);
    let find = |name: &str| find_for_bitnami(files, &directories, &format!("certs/{name}"));
    let kind = variables.take("KAFKA_TLS_TYPE").unwrap_or_else(|| "JKS".into()).to_uppercase();
    let extension = kind.to_lowercase();
    let keystore = find(&format!("kafka.keystore.{extension}"));
    // Unlike Kafka, Bitnami requires client certificates by default.
    let is_bitnami =
        keystore.is_some() || variables.iter().any(|(name, _)| name.starts_with("KAFKA_CFG_SSL_"));
    let client_auth = variables.take("KAFKA_TLS_CLIENT_AUTH");
    if let Some(client_auth) = client_auth.or(is_bitnami.then(|| "required".to_owned())) {
        variables.set_default("SSL_CLIENT_AUTH", client_auth);
    }
    translate_listener_client_auth(variables);
    let Some(keystore) = keystore else { return Ok(()) };
    let password = variables.take("KAFKA_CERTIFICATE_PASSWORD");
    let truststore = variables.take("KAFKA_TLS_TRUSTSTORE_FILE");
    let truststore = truststore
        .or_else(|| Some(find(&format!("kafka.truststore.{extension}"))?.display().to_string()));
    let mut defaults = vec![
        ("SSL_KEYSTORE_TYPE", Some(kind.clone())),
        ("SSL_TRUSTSTORE_TYPE", Some(kind.clone())),
        ("SSL_TRUSTSTORE_LOCATION", truststore),
        ("SSL_KEY_PASSWORD", password.clone()),
    ];
    if kind == "PEM" {
        let read = |path: &Path| read_text(files, path).map(Some).map_err(CommandError::Usage);
        defaults.push(("SSL_KEYSTORE_CERTIFICATE_CHAIN", read(&keystore)?));
        defaults.push(("SSL_KEYSTORE_KEY", read(&keystore.with_extension("key"))?));
    } else {
        defaults.push(("SSL_KEYSTORE_LOCATION", Some(keystore.display().to_string())));
        defaults.push(("SSL_KEYSTORE_PASSWORD", password.clone()));
        defaults.push(("SSL_TRUSTSTORE_PASSWORD", password));
    }
    for (name, text) in defaults.into_iter().filter_map(|(name, text)| Some((name, text?))) {
        variables.set_default(name, text);
    }
    Ok(())
}

/// `KAFKA_TLS_NAME_CLIENT_AUTH` applies to the listener `NAME`.
fn translate_listener_client_auth(variables: &mut Variables) {
    let listener = |(name, _): (&str, &str)| {
        Some(name.strip_prefix("KAFKA_TLS_")?.strip_suffix("_CLIENT_AUTH")?.to_owned())
    };
    for name in variables.iter().filter_map(listener).collect::<Vec<_>>() {
        if let Some(text) = variables.take(&format!("KAFKA_TLS_{name}_CLIENT_AUTH")) {
            let name = name.replace('_', "__");
            variables.set_default(&format!("LISTENER_NAME_{name}_SSL_CLIENT_AUTH"), text);
        }
    }
}

fn read_text(files: &dyn FileSystem, path: &Path) -> Result<String, String> {
    match files.read_stream(path, FILE_BYTES_MAX) {
        Ok(Some(bytes)) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Ok(None) => Err(format!("{} does not exist", path.display())),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}
