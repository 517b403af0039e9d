//! The client properties that describe TLS and SASL.
//!
//! The names are the Java client's. librdkafka's names for the same things are accepted too.

use std::collections::BTreeMap;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_config::{FILE_BYTES_MAX, SecurityProtocol, decode_text, jaas_file_of};
use highwater_env as env;
use rustls_native_certs::load_certs_from_paths;

use super::{InvalidSetting, Lookup, Secret};

const PROTOCOL: &str = "security.protocol";
const TRUST_STORE: &str = "ssl.truststore.location";

/// The properties that are read, apart from [`SYNONYMS`] and [`PEM_FILES`].
const NAMES: &[&str] = &[
    PROTOCOL,
    "highwater.sasl.password.file",
    "highwater.sasl.tokenauth",
    "sasl.client.callback.handler.class",
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "sasl.mechanism",
    "sasl.oauthbearer.token.endpoint.url",
    "sasl.password",
    "sasl.username",
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.engine.factory.class",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// librdkafka's name and Java's.
const SYNONYMS: [(&str, &str); 5] = [
    ("sasl.mechanisms", "sasl.mechanism"),
    ("ssl.ca.location", TRUST_STORE),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.pem", "ssl.keystore.key"),
];

/// librdkafka's name for a file, and Java's for its content.
const PEM_FILES: [(&str, &str); 2] = [
    ("ssl.certificate.location", "ssl.keystore.certificate.chain"),
    ("ssl.key.location", "ssl.keystore.key"),
];

/// The security properties of a client, and the environment variables that supplement them.
#[derive(Debug)]
pub struct ClientProperties {
    entries: BTreeMap<&'static str, Entry>,
    variables: BTreeMap<String, Secret>,
    jaas_file: Option<String>,
}

#[derive(Debug)]
struct Entry {
    value: Secret,
    /// The property or flag that the user wrote.
    label: &'static str,
}

impl ClientProperties {
    /// Moves the security properties out of `all`.
    pub fn take(all: &mut BTreeMap<String, String>, variables: &[(String, String)]) -> Self {
        let own = NAMES.iter().copied().chain(PEM_FILES.map(|(name, _)| name));
        let labelled = SYNONYMS.into_iter().chain(own.map(|name| (name, name)));
        let entries = labelled.filter_map(|(label, name)| {
            Some((name, Entry { value: all.remove(label)?.trim().to_owned().into(), label }))
        });
        let set = variables.iter().filter(|(_, value)| !value.is_empty());
        Self {
            entries: entries.collect(),
            variables: set.map(|(name, value)| (name.clone(), value.clone().into())).collect(),
            jaas_file: jaas_file_of(variables),
        }
    }

    /// Sets the property `name`. Messages call it `label`.
    pub fn set(&mut self, name: &'static str, value: impl Into<String>, label: &'static str) {
        self.entries.insert(name, Entry { value: Secret::from(value.into()), label });
    }

    pub fn remove(&mut self, names: &[&str]) {
        self.entries.retain(|name, _| !names.contains(name));
    }

    pub fn protocol(&self) -> Result<SecurityProtocol, InvalidSetting> {
        use SecurityProtocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};
        let Some(text) = self.text(PROTOCOL) else { return Ok(Plaintext) };
        let mut all = [Plaintext, Ssl, SaslPlaintext, SaslSsl].into_iter();
        all.find(|protocol| protocol.to_string().eq_ignore_ascii_case(&text)).ok_or_else(|| {
            self.invalid(PROTOCOL, "expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
        })
    }

    /// The TLS and SASL properties that `security.protocol` leaves without effect.
    pub fn ineffective(&self) -> impl Iterator<Item = String> {
        let protocol = self.protocol().unwrap_or(SecurityProtocol::SaslSsl);
        let acts = move |name: &str| match name {
            PROTOCOL => true,
            _ if name.starts_with("ssl.") => protocol.uses_tls(),
            _ => protocol.uses_sasl(),
        };
        self.entries
            .iter()
            .filter(move |(name, _)| !acts(name))
            .map(|(_, entry)| entry.label.to_owned())
    }

    /// True if `name` is set, even to an empty value.
    pub(super) fn has(&self, name: &str) -> bool {
        self.entries.contains_key(name)
    }

    pub(super) fn variable(&self, name: &str) -> Option<Secret> {
        self.variables.get(name).cloned()
    }

    pub(super) fn jaas_file(&self) -> Option<&str> {
        self.jaas_file.as_deref()
    }

    pub(super) fn read_pem_files(&mut self) -> Result<(), InvalidSetting> {
        for (location, inline) in PEM_FILES {
            let Some(path) = self.text(location) else { continue };
            let value = read_secret(Path::new(&path)).map_err(|why| self.invalid(location, why))?;
            let label = self.entries[location].label;
            self.entries.insert(inline, Entry { value, label });
        }
        self.read_trust_directory()
    }

    /// As in librdkafka, the authorities may be the PEM files in a directory.
    fn read_trust_directory(&mut self) -> Result<(), InvalidSetting> {
        let Some(path) = self.text(TRUST_STORE).filter(|path| Path::new(path).is_dir()) else {
            return Ok(());
        };
        let mut pem = String::new();
        for certificate in load_certs_from_paths(None, Some(Path::new(&path))).certs {
            let body = STANDARD.encode(certificate);
            pem.extend(["-----BEGIN CERTIFICATE-----\n", &body, "\n-----END CERTIFICATE-----\n"]);
        }
        if pem.is_empty() {
            let reason = format!("the directory {} has no PEM certificates", path.escape_debug());
            return Err(self.invalid(TRUST_STORE, reason));
        }
        let label = self.entries[TRUST_STORE].label;
        self.remove(&[TRUST_STORE]);
        self.set("ssl.truststore.certificates", pem, label);
        Ok(())
    }
}

impl Lookup for ClientProperties {
    fn text(&self, name: &str) -> Option<String> {
        Some(String::from_utf8_lossy(self.secret(name)?.expose()).into_owned())
    }

    fn secret(&self, name: &str) -> Option<Secret> {
        Some(self.entries.get(name)?.value.clone()).filter(|value| !value.expose().is_empty())
    }

    fn key(&self, name: &str) -> String {
        self.entries.get(name).map_or(name, |entry| entry.label).to_owned()
    }
}

/// Reads a password, token or key from a file or a pipe, without its final line breaks. Blocks.
pub fn read_secret(path: &Path) -> Result<Secret, String> {
    let bytes = env::read_to_end(path, FILE_BYTES_MAX);
    let content = Secret::from(bytes.map_err(|e| format!("cannot read {}: {e}", path.display()))?);
    let text = decode_text(content.expose());
    let text = Secret::from(text.map_err(|e| format!("cannot read {}: {e}", path.display()))?);
    let all = text.expose();
    match all.iter().rposition(|byte| *byte != b'\n') {
        None => Err(format!("{} is empty", path.display())),
        Some(last) => Ok(all[..=last].to_vec().into()),
    }
}
