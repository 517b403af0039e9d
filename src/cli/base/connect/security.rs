//! The TLS and SASL flags of the client commands. Each overrides client properties.

use clap::Args;
use highwater_config::SecurityProtocol;
use highwater_security::{ClientProperties, InvalidSetting, Lookup};

use super::HEADING;

const MECHANISM: &str = "sasl.mechanism";

/// The properties of a key store, which `--tls-cert` replaces as a whole.
const KEY_STORE: [&str; 5] = [
    "ssl.keystore.location",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.certificate.location",
    "ssl.key.location",
];

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(super) struct SecurityFlags {
    /// Connect with TLS, trusting the system's certificate authorities; the other --tls options
    /// imply it
    #[arg(long, help_heading = HEADING)]
    tls: bool,
    /// Trust only these certificates (PEM, PKCS#12 or JKS)
    #[arg(long, value_name = "FILE", value_parser = not_empty, help_heading = HEADING)]
    tls_ca: Option<String>,
    /// The client certificate with its key (PEM, PKCS#12 or JKS)
    #[arg(long, value_name = "FILE", value_parser = not_empty, help_heading = HEADING)]
    tls_cert: Option<String>,
    /// The PEM key of --tls-cert, if it is in a separate file
    #[arg(long, value_name = "FILE", value_parser = not_empty, requires = "tls_cert", help_heading = HEADING)]
    tls_key: Option<String>,
    /// Log in as this user, with the password in --sasl-password-file or HIGHWATER_SASL_PASSWORD
    #[arg(long, value_name = "NAME", value_parser = not_empty, help_heading = HEADING)]
    sasl_user: Option<String>,
    /// A file or pipe with the password
    #[arg(long, value_name = "FILE", value_parser = not_empty, help_heading = HEADING)]
    sasl_password_file: Option<String>,
    /// SCRAM-SHA-512 (the default), SCRAM-SHA-256, PLAIN or OAUTHBEARER
    #[arg(long, value_name = "NAME", value_parser = not_empty, help_heading = HEADING)]
    sasl_mechanism: Option<String>,
    /// Log in with the OAUTHBEARER token in this file, which is read again at each login
    #[arg(long, value_name = "FILE", value_parser = not_empty, conflicts_with = "sasl_user", help_heading = HEADING)]
    sasl_token_file: Option<String>,
    /// The user and password are the id and HMAC of a delegation token
    #[arg(long, help_heading = HEADING)]
    sasl_delegation_token: bool,
}

impl SecurityFlags {
    /// Flags can add TLS and SASL to the protocol of `properties`, but never remove them.
    pub(super) fn apply(&self, properties: &mut ClientProperties) -> Result<(), InvalidSetting> {
        let configured = properties.protocol()?;
        let uses_tls = self.apply_tls(properties) || configured.uses_tls();
        let uses_sasl = self.apply_sasl(properties) || configured.uses_sasl();
        if uses_sasl && properties.text(MECHANISM).is_none() {
            properties.set(MECHANISM, "SCRAM-SHA-512", MECHANISM);
        }
        let protocol = SecurityProtocol::with(uses_tls, uses_sasl);
        properties.set("security.protocol", protocol.to_string(), "security.protocol");
        Ok(())
    }

    /// Returns whether any flag asks for TLS.
    fn apply_tls(&self, properties: &mut ClientProperties) -> bool {
        if let Some(path) = &self.tls_ca {
            properties.remove(&["ssl.truststore.certificates"]);
            properties.set("ssl.truststore.location", path, "--tls-ca");
        }
        if let Some(path) = &self.tls_cert {
            properties.remove(&KEY_STORE);
            match &self.tls_key {
                None => properties.set("ssl.keystore.location", path, "--tls-cert"),
                Some(key) => {
                    properties.set("ssl.certificate.location", path, "--tls-cert");
                    properties.set("ssl.key.location", key, "--tls-key");
                }
            }
        }
        self.tls || self.tls_ca.is_some() || self.tls_cert.is_some()
    }

    /// Returns whether any flag asks for SASL.
    fn apply_sasl(&self, properties: &mut ClientProperties) -> bool {
        const PASSWORD_FILE: &str = "highwater.sasl.password.file";
        if self.sasl_user.is_some() {
            // They belong to the user of the file.
            properties.remove(&["sasl.password", PASSWORD_FILE]);
        }
        let token_url = self.sasl_token_file.as_ref().map(|path| format!("file:{path}"));
        let flags = [
            ("sasl.username", self.sasl_user.clone(), "--sasl-user"),
            (PASSWORD_FILE, self.sasl_password_file.clone(), "--sasl-password-file"),
            (MECHANISM, token_url.as_ref().map(|_| "OAUTHBEARER".into()), "--sasl-token-file"),
            ("sasl.oauthbearer.token.endpoint.url", token_url, "--sasl-token-file"),
            (MECHANISM, self.sasl_mechanism.clone(), "--sasl-mechanism"),
            (
                "highwater.sasl.tokenauth",
                self.sasl_delegation_token.then(|| "true".into()),
                "--sasl-delegation-token",
            ),
        ];
        let mut is_asked = false;
        for (name, value, label) in flags {
            if let Some(value) = value {
                properties.set(name, value, label);
                is_asked = true;
            }
        }
        is_asked
    }
}

/// An empty value is usually an unset shell variable, and must not select a default.
fn not_empty(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("it is empty") } else { Ok(text.to_owned()) }
}
