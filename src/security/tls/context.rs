//! The immutable TLS configuration with which a listener accepts connections. A reload replaces it,
//! and with it the resumable sessions.

use std::sync::Arc;
use std::time::Duration;

use highwater_env::Clock;
use highwater_types::Timestamp;
use rustls::client::ResolvesClientCert;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::time_provider::TimeProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, SignatureScheme, SupportedCipherSuite, SupportedProtocolVersion};

use super::client_auth::{ClientAuth, ClientVerifier};
use super::principal_mapping::PrincipalMapping;
use super::trust::Trust;
use crate::stores::{Source, StoreSources};
use crate::x509::Certificate;
use crate::{InvalidSetting, Lookup, Principal};

pub(super) const CLIENT_AUTH: &str = "ssl.client.auth";
pub(super) const MAPPING_RULES: &str = "ssl.principal.mapping.rules";

pub(super) const ENGINE_FACTORY: &str =
    "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory";

#[derive(Debug)]
pub struct ServerContext {
    pub config: Arc<ServerConfig>,
    /// When the first certificate of the key store's chains expires.
    pub key_store_expiry: Option<Timestamp>,
    /// The same for the trust store, if clients are authenticated.
    pub trust_store_expiry: Option<Timestamp>,
    pub(super) warnings: Vec<String>,
    pub(super) sources: StoreSources,
    identities: Arc<Identities>,
    mapping: PrincipalMapping,
}

#[derive(Debug, thiserror::Error)]
#[error("no rule of {MAPPING_RULES} matches the client certificate {0}; add a rule or DEFAULT")]
pub struct UnmappedCertificate(String);

impl ServerContext {
    /// Parses the stores and validates the settings. Blocks.
    pub(super) fn new(
        settings: &impl Lookup,
        sources: StoreSources,
        clock: &Arc<dyn Clock>,
    ) -> Result<Self, InvalidSetting> {
        settings.require_default_principal_builder()?;
        settings.require_class("ssl.engine.factory.class", &[ENGINE_FACTORY])?;
        let rules = settings.text(MAPPING_RULES).unwrap_or_default();
        let mapping = PrincipalMapping::parse(&rules);
        let mapping = mapping.map_err(|error| settings.invalid(MAPPING_RULES, error))?;
        let identities = Arc::new(Identities(key_store(settings, &sources)?.identities()?));
        let client_auth = client_auth(settings, &sources)?;
        let Protocols { provider, versions, warnings } = Protocols::select(settings)?;
        let algorithms = provider.signature_verification_algorithms;
        let time = Arc::new(WallTime(Arc::clone(clock)));
        let builder = ServerConfig::builder_with_details(Arc::new(provider), time)
            .with_protocol_versions(&versions)
            .map_err(|error| settings.invalid("ssl.cipher.suites", error))?;
        let trusted = client_auth.iter().flat_map(|(trust, _)| &trust.certificates);
        let trust_store_expiry = first_expiry(trusted);
        let has_client_auth = client_auth.is_some();
        let builder = match client_auth {
            None => builder.with_no_client_auth(),
            Some((trust, mode)) => builder
                .with_client_cert_verifier(Arc::new(ClientVerifier::new(trust, mode, algorithms))),
        };
        let mut config = builder.with_cert_resolver(Arc::<Identities>::clone(&identities));
        config.ignore_client_order = true;
        if has_client_auth {
            // A resumed session is not verified again, so it could outlive the certificate.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(Self {
            config: Arc::new(config),
            key_store_expiry: first_expiry(identities.0.iter().flat_map(|identity| &identity.cert)),
            trust_store_expiry,
            warnings,
            sources,
            identities,
            mapping,
        })
    }

    /// Returns the principal of a client that completed the handshake with this certificate chain.
    pub fn principal(
        &self,
        chain: Option<&[CertificateDer<'_>]>,
    ) -> Result<Principal, UnmappedCertificate> {
        let Some([leaf, ..]) = chain else { return Ok(Principal::ANONYMOUS) };
        let subject =
            Certificate::parse(leaf).map_err(|_| UnmappedCertificate("?".into()))?.subject;
        let name = subject.to_rfc2253().ok().and_then(|name| self.mapping.apply(&name));
        name.map(Principal::user).ok_or_else(|| UnmappedCertificate(subject.for_log()))
    }

    /// Returns the listener's own certificates, without their issuers.
    pub(super) fn leaves(&self) -> impl Iterator<Item = Certificate<'_>> {
        self.identities
            .0
            .iter()
            .filter_map(|identity| Certificate::parse(identity.cert.first()?).ok())
    }

    /// Checks that the certificates may replace those of `current`: they must be valid now, and
    /// keep the subject and the alternative names (Kafka's `SslFactory.CertificateEntries`).
    pub(super) fn check_replaces(
        &self,
        current: &Self,
        settings: &impl Lookup,
        now: Timestamp,
    ) -> Result<(), InvalidSetting> {
        let store = key_store(settings, &self.sources)?;
        let allows = |name| settings.text(name).is_some_and(|value| value == "true");
        for new in self.leaves().filter(|new| current.leaves().all(|old| old.signed != new.signed))
        {
            if let Some(problem) = new.validity_problem(now) {
                return Err(store.invalid(format!("the new certificate {problem}")));
            }
        }
        for old in current.leaves() {
            let subject = old.subject.for_log();
            let is_kept =
                self.leaves().any(|new| new.subject.to_rfc2253() == old.subject.to_rfc2253());
            if !is_kept && !allows("ssl.allow.dn.changes") {
                return Err(store.invalid(format!(
                    "the subject is no longer {subject}; restart, or set ssl.allow.dn.changes"
                )));
            }
            let kept: Vec<_> =
                self.leaves().flat_map(|new| new.alternative_names().unwrap_or_default()).collect();
            if !old.alternative_names().unwrap_or_default().iter().all(|name| kept.contains(name))
                && !allows("ssl.allow.san.changes")
            {
                return Err(store.invalid(format!(
                    "alternative names of {subject} are missing; restart, or set ssl.allow.san.changes"
                )));
            }
        }
        Ok(())
    }
}

fn key_store<'a>(
    settings: &impl Lookup,
    sources: &'a StoreSources,
) -> Result<&'a Source, InvalidSetting> {
    let reason = "a TLS listener needs this setting, or ssl.keystore.key and its certificate chain";
    sources.keys.as_ref().ok_or_else(|| settings.invalid("ssl.keystore.location", reason))
}

fn client_auth(
    settings: &impl Lookup,
    sources: &StoreSources,
) -> Result<Option<(Trust, ClientAuth)>, InvalidSetting> {
    let trust = sources.trust.as_ref().map(Trust::load).transpose()?;
    let mode = match settings.text(CLIENT_AUTH).as_deref() {
        None | Some("none") => return Ok(None),
        Some("requested") => ClientAuth::Requested,
        Some(_) => ClientAuth::Required,
    };
    // Kafka falls back to the public authorities, whose every customer could then connect.
    let reason = "it needs ssl.truststore.location or ssl.truststore.certificates";
    Ok(Some((trust.ok_or_else(|| settings.invalid(CLIENT_AUTH, reason))?, mode)))
}

fn first_expiry<'a>(all: impl Iterator<Item = &'a CertificateDer<'static>>) -> Option<Timestamp> {
    all.filter_map(|der| Certificate::parse(der).ok())
        .map(|certificate| certificate.not_after)
        .min()
}

/// The keys of a key store. The peer gets the first whose signatures it can verify.
#[derive(Debug)]
pub(super) struct Identities(pub(super) Vec<Arc<CertifiedKey>>);

impl Identities {
    fn usable(&self, schemes: &[SignatureScheme]) -> Option<&Arc<CertifiedKey>> {
        self.0.iter().find(|identity| identity.key.choose_scheme(schemes).is_some())
    }
}

impl ResolvesServerCert for Identities {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.usable(hello.signature_schemes()).or(self.0.first()).cloned()
    }
}

impl ResolvesClientCert for Identities {
    fn resolve(&self, _: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.usable(schemes).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

#[derive(Debug)]
struct WallTime(Arc<dyn Clock>);

impl TimeProvider for WallTime {
    fn current_time(&self) -> Option<UnixTime> {
        let millis = u64::try_from(self.0.wall().get()).ok()?;
        Some(UnixTime::since_unix_epoch(Duration::from_millis(millis)))
    }
}

const PROTOCOLS: &str = "ssl.enabled.protocols";
const CIPHER_SUITES: &str = "ssl.cipher.suites";

/// The protocol versions and cipher suites that are both configured and supported.
pub(super) struct Protocols {
    pub(super) provider: CryptoProvider,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    /// Describes the configured entries that are not supported.
    pub(super) warnings: Vec<String>,
}

impl Protocols {
    pub(super) fn select(settings: &impl Lookup) -> Result<Self, InvalidSetting> {
        let mut warnings = Vec::new();
        let versions = [("TLSv1.3".to_owned(), &TLS13), ("TLSv1.2".to_owned(), &TLS12)];
        let mut versions = select(settings, PROTOCOLS, &versions, &mut warnings)?;
        let suites: Vec<_> =
            ring::DEFAULT_CIPHER_SUITES.iter().map(|suite| (iana_name(*suite), *suite)).collect();
        let cipher_suites = select(settings, CIPHER_SUITES, &suites, &mut warnings)?;
        // A client must not be offered a version for which no suite is left.
        versions.retain(|version| cipher_suites.iter().any(|suite| suite.version() == *version));
        if versions.is_empty() {
            let reason = format!("no suite is for a version in {}", settings.key(PROTOCOLS));
            return Err(settings.invalid(CIPHER_SUITES, reason));
        }
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange; see docs/security/tls.md"
        )]
        let provider = CryptoProvider { cipher_suites, ..ring::default_provider() };
        Ok(Self { provider, versions, warnings })
    }
}

/// Returns the supported entries of the list setting `name` in their order, or all if it is empty.
fn select<T: Copy>(
    settings: &impl Lookup,
    name: &str,
    supported: &[(String, T)],
    warnings: &mut Vec<String>,
) -> Result<Vec<T>, InvalidSetting> {
    let configured = settings.list(name);
    if configured.is_empty() {
        return Ok(supported.iter().map(|(_, item)| *item).collect());
    }
    let mut selected = Vec::new();
    let mut dropped = Vec::new();
    for entry in &configured {
        match supported.iter().find(|(known, _)| known == entry) {
            Some((_, item)) => selected.push(*item),
            None => dropped.push(entry.escape_debug().to_string()),
        }
    }
    if selected.is_empty() {
        let names: Vec<&str> = supported.iter().map(|(name, _)| name.as_str()).collect();
        let reason = format!("no entry is supported; use any of {}", names.join(", "));
        return Err(settings.invalid(name, reason));
    }
    if !dropped.is_empty() {
        let key = settings.key(name);
        let dropped = dropped.join(", ");
        warnings.push(format!("{key}: ignoring what is not supported: {dropped}"));
    }
    Ok(selected)
}

fn iana_name(suite: SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use highwater_env::Env;

    use super::*;
    use crate::test_fixtures::{certificate, path};

    #[test]
    fn the_principal_is_the_mapped_subject_or_anonymous() {
        let settings = HashMap::from([
            ("ssl.keystore.location", path("openssl-plain.p12")),
            (MAPPING_RULES, "RULE:^CN=(.*?),OU=Services$/$1/U".to_owned()),
        ]);
        let sources = StoreSources::read(&settings).unwrap();
        let context = ServerContext::new(&settings, sources, &Env::system().clock).unwrap();
        let of = |file| {
            context.principal(Some(&[certificate(file)])).map(|principal| principal.to_string())
        };
        assert_eq!(of("client-v1.pem").unwrap(), "User:LEGACY");
        assert!(of("broker.pem").unwrap_err().to_string().contains("'CN=broker'"));
        assert_eq!(context.principal(None).unwrap().to_string(), "User:ANONYMOUS");
    }
}
