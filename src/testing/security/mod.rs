//! TLS and SASL for a throwaway broker: its settings, and the files that they and its clients need.
//!
//! The files are in a temporary directory of their own, and only the owner can read them.

mod certificates;
mod client_settings;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use highwater_app::BrokerError;
use highwater_config::{BrokerSettings, Listener, SecurityProtocol};
use highwater_env::{Disk, FileSystem, OpenMode, SystemRandom, create_private};
use highwater_security::Secret;
use highwater_security::sasl::scram::{ScramMechanism, write_user};
use tempfile::TempDir;

use self::certificates::Certificates;
pub use self::client_settings::ClientSettings;

const AUTHORITY_FILE: &str = "ca.pem";
const BROKER_FILE: &str = "broker.pem";
const CLIENT_FILE: &str = "client.pem";
const JAAS_FILE: &str = "jaas.conf";
const PROPERTIES_FILE: &str = "client.properties";

/// PLAIN is first, so that clients get it: librdkafka has SCRAM only if it was built with OpenSSL.
const MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";

/// What a builder has been asked for.
#[derive(Clone, Debug, Default)]
pub(super) struct Security {
    pub(super) tls: bool,
    /// Names and passwords.
    pub(super) users: Vec<(String, Secret)>,
}

/// The generated files, which are removed when this is dropped.
#[derive(Debug)]
pub(super) struct SecurityFiles(TempDir);

impl Security {
    pub(super) fn protocol(&self) -> SecurityProtocol {
        SecurityProtocol::with(self.tls, !self.users.is_empty())
    }

    /// Returns the defaults of the broker, for files in `directory`.
    pub(super) fn defaults(
        &self,
        directory: &Path,
    ) -> Result<Vec<(&'static str, String)>, BrokerError> {
        let path = |name: &str| directory.join(name).display().to_string();
        let mut defaults = vec![("listeners", format!("{}://127.0.0.1:0", self.protocol()))];
        if self.tls {
            defaults.push(("ssl.keystore.location", path(BROKER_FILE)));
            defaults.push(("ssl.truststore.location", path(AUTHORITY_FILE)));
        }
        if !self.users.is_empty() {
            defaults.push(("sasl.enabled.mechanisms", MECHANISMS.to_owned()));
            defaults.push(("highwater.jaas.file", path(JAAS_FILE)));
            defaults.push(("highwater.scram.initial.users", self.scram_users()?));
        }
        Ok(defaults)
    }

    /// Fails if no listener uses what was asked for, so that no test passes without it.
    pub(super) fn check(&self, settings: &BrokerSettings) -> Result<(), BrokerError> {
        let protocols =
            || settings.listeners.iter().map(|listener| settings.security_protocol(listener));
        if (!self.tls || protocols().any(SecurityProtocol::uses_tls))
            && (self.users.is_empty() || protocols().any(SecurityProtocol::uses_sasl))
        {
            return Ok(());
        }
        Err(BrokerError::setting("listeners", format!("no listener uses {}", self.protocol())))
    }

    /// Writes the users as `highwater.scram.initial.users`.
    fn scram_users(&self) -> Result<String, BrokerError> {
        let mut text = String::new();
        let mut names = BTreeSet::new();
        for (name, password) in &self.users {
            let is_special = |c: char| c.is_control() || ",;\"".contains(c);
            if name.is_empty() || name.contains(is_special) || !names.insert(name) {
                let reason = "names must be distinct and not empty, without , ; or \"";
                return Err(BrokerError::setting("user", reason.to_owned()));
            }
            if password.expose().is_empty() {
                return Err(BrokerError::setting("user", "the password is empty".to_owned()));
            }
            text += &write_user(name, password, &ScramMechanism::ALL, &SystemRandom);
        }
        Ok(text)
    }

    fn jaas(&self) -> String {
        let option = |(name, password): &(String, Secret)| {
            let password = String::from_utf8_lossy(password.expose());
            format!(" {}={}", jaas_quoted(&format!("user_{name}")), jaas_quoted(&password))
        };
        let users: String = self.users.iter().map(option).collect();
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
        format!("KafkaServer {{ {module} required{users}; }};\n")
    }
}

impl SecurityFiles {
    pub(super) fn new() -> Result<Self, BrokerError> {
        let directory = TempDir::with_prefix("highwater-security-");
        directory.map(Self).map_err(BrokerError::system("create a temporary directory"))
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(super) fn client_properties(&self) -> PathBuf {
        self.path().join(PROPERTIES_FILE)
    }

    /// Writes what the broker reads at startup.
    pub(super) fn write_for_broker(
        &self,
        security: &Security,
        listeners: &[Listener],
    ) -> Result<(), BrokerError> {
        if security.tls {
            let advertised = listeners.iter().map(|listener| listener.advertised_host.as_str());
            let hosts: BTreeSet<&str> =
                advertised.chain(["localhost", "127.0.0.1", "::1"]).collect();
            let generated = Certificates::generate(hosts.into_iter().map(Into::into).collect());
            let generated = generated.map_err(|error| io::Error::other(error.to_string()));
            let generated = generated.map_err(BrokerError::system("generate certificates"))?;
            self.write(AUTHORITY_FILE, &generated.authority)?;
            self.write(BROKER_FILE, &generated.broker)?;
            self.write(CLIENT_FILE, &generated.client)?;
        }
        if !security.users.is_empty() {
            self.write(JAAS_FILE, &security.jaas())?;
        }
        Ok(())
    }

    /// Completes the settings of a client, and writes them as a `--command-config` file.
    pub(super) fn write_for_client(
        &self,
        security: &Security,
        settings: &BrokerSettings,
        client: &mut ClientSettings,
    ) -> Result<(), BrokerError> {
        client.secure(security, settings, self.path());
        self.write(PROPERTIES_FILE, &client.to_properties())
    }

    fn write(&self, name: &str, text: &str) -> Result<(), BrokerError> {
        let path = self.path().join(name);
        let file =
            create_private(&path).and_then(|()| Disk.open(&path, OpenMode::CreateOrTruncate));
        file.and_then(|file| file.write_all_at(text.as_bytes(), 0))
            .map_err(BrokerError::system("write the TLS and SASL files"))
    }
}

fn jaas_quoted(text: &str) -> String {
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{}\"", escaped.replace('\n', "\\n").replace('\r', "\\r"))
}
