//! The TLS configuration of a client. It verifies servers as Java's client does: version 1 and
//! directly trusted certificates are accepted, and the common name stands in for missing DNS names.

use std::sync::Arc;

use highwater_config::{EtcdSettings, SslMode};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    AlertDescription as Alert, CertificateError, ClientConfig, DigitallySignedStruct, OtherError,
    SignatureScheme,
};
use webpki::{EndEntityCert, Error, KeyUsage};

use super::context::{ENGINE_FACTORY, Identities, Protocols};
use super::trust::{Presented, Trust, readable, timestamp};
use crate::client_properties::ClientProperties;
use crate::settings::NoSettings;
use crate::stores::{Source, StoreSources, pss_key, system_authorities};
use crate::x509::Certificate;
use crate::{InvalidSetting, Lookup};

const IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";

/// The tag of a DNS name among the subject alternative names.
const DNS_NAME: u8 = 0x82;

#[derive(Clone, Debug)]
pub struct ClientTls {
    pub config: Arc<ClientConfig>,
}

/// How messages name the server, and the settings that make it trusted.
#[derive(Clone, Copy, Debug)]
struct Peer {
    name: &'static str,
    trust_settings: &'static str,
}

const BROKER: Peer = Peer { name: "broker", trust_settings: "--tls-ca or ssl.truststore.location" };
const HTTP_SERVER: Peer =
    Peer { name: "server", trust_settings: "SSL_CERT_FILE or the client's trust store" };
const STORE: Peer =
    Peer { name: "store", trust_settings: "SSL_CERT_FILE, or AWS_CA_BUNDLE for S3" };
const POSTGRES: Peer = Peer { name: "server", trust_settings: "highwater.wal.store.ca.file" };
const ETCD: Peer = Peer { name: "server", trust_settings: ETCD_CA_FILE };
const ETCD_CA_FILE: &str = "highwater.etcd.ca.file";

/// The files of the connections to etcd, under the names of Kafka's settings.
struct EtcdFiles<'a>(&'a EtcdSettings);

impl Lookup for EtcdFiles<'_> {
    fn text(&self, name: &str) -> Option<String> {
        let path = match name {
            "ssl.truststore.location" => &self.0.ca_file,
            "ssl.keystore.location" => &self.0.certificate_file,
            _ => &None,
        };
        path.as_ref().map(|path| path.display().to_string())
    }

    fn key(&self, name: &str) -> String {
        let is_trust = name.starts_with("ssl.truststore.");
        if is_trust { ETCD_CA_FILE } else { "highwater.etcd.certificate.file" }.to_owned()
    }
}

/// Why the server's certificate was rejected, and the remedy.
#[derive(Debug, thiserror::Error)]
#[error("the {peer}'s certificate {subject} {cause}")]
struct RejectedServer {
    peer: &'static str,
    subject: String,
    cause: String,
}

#[derive(Debug)]
struct ServerVerifier {
    peer: Peer,
    trust: Trust,
    verifies_host_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientTls {
    /// Reads the stores. Blocks.
    pub(crate) fn load(settings: &ClientProperties) -> Result<Self, InvalidSetting> {
        settings.require_class("ssl.engine.factory.class", &[ENGINE_FACTORY])?;
        let verifies_host_name = verifies_host_name(settings)?;
        let StoreSources { keys, trust } = StoreSources::read(settings)?;
        // Without authorities, every broker is reported as not trusted.
        let trust = load_trust(trust.as_ref())?.unwrap_or_default();
        Self::for_peer(settings, BROKER, keys.as_ref(), trust, verifies_host_name)
    }

    /// For HTTPS, with the `ssl.*` options in `settings`. Returns `None` if neither they nor the
    /// system have CA certificates. Blocks.
    pub fn for_http(settings: &impl Lookup) -> Result<Option<Self>, InvalidSetting> {
        let StoreSources { keys, trust } = StoreSources::read(settings)?;
        let Some(trust) = load_trust(trust.as_ref())? else { return Ok(None) };
        Self::for_peer(settings, HTTP_SERVER, keys.as_ref(), trust, true).map(Some)
    }

    /// Reads the files that `settings` name. Blocks.
    pub fn for_etcd(settings: &EtcdSettings) -> Result<Self, InvalidSetting> {
        let files = EtcdFiles(settings);
        let StoreSources { keys, trust } = StoreSources::read(&files)?;
        let trust = load_trust(trust.as_ref())?.unwrap_or_default();
        Self::for_peer(&files, ETCD, keys.as_ref(), trust, true)
    }

    pub fn for_store(authorities: Vec<CertificateDer<'static>>) -> Self {
        Self::for_peer(&NoSettings, STORE, None, Trust::of(authorities), true)
            .expect("the default settings are valid")
    }

    pub fn for_postgres(authorities: Vec<CertificateDer<'static>>, mode: SslMode) -> Self {
        let verifies_host_name = mode != SslMode::VerifyCa;
        Self::for_peer(&NoSettings, POSTGRES, None, Trust::of(authorities), verifies_host_name)
            .expect("the default settings are valid")
    }

    fn for_peer(
        settings: &impl Lookup,
        peer: Peer,
        keys: Option<&Source>,
        trust: Trust,
        verifies_host_name: bool,
    ) -> Result<Self, InvalidSetting> {
        let identities = keys.map(Source::identities).transpose()?.unwrap_or_default();
        let Protocols { provider, versions, .. } = Protocols::select(settings)?;
        let verifier = ServerVerifier {
            trust,
            peer,
            verifies_host_name,
            algorithms: provider.signature_verification_algorithms,
        };
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&versions)
            .map_err(|error| settings.invalid("ssl.cipher.suites", error))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(Arc::new(Identities(identities)));
        Ok(Self { config: Arc::new(config) })
    }

    /// Describes the last cause of a failed request, with advice if that is a rejected certificate.
    pub fn root_cause(error: &(dyn std::error::Error + 'static)) -> Option<String> {
        let last = std::iter::successors(error.source(), |cause| cause.source()).last();
        Self::rejection_in(error).or_else(|| last.map(ToString::to_string))
    }

    /// If `error` or one of its causes is the rejection of the server's certificate, returns why,
    /// and what to change.
    pub(crate) fn rejection_in(error: &(dyn std::error::Error + 'static)) -> Option<String> {
        // The `source` of an I/O error skips the error that it wraps.
        let mut causes = std::iter::successors(Some(error), |cause| {
            match cause.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref) {
                Some(wrapped) => Some(wrapped),
                None => cause.source(),
            }
        });
        causes.find_map(|cause| match cause.downcast_ref()? {
            rustls::Error::InvalidCertificate(CertificateError::Other(why)) => {
                Some(why.to_string())
            }
            _ => None,
        })
    }

    /// Describes why a handshake failed, and what to change.
    pub fn explain(error: &rustls::Error) -> String {
        use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage, PeerIncompatible};
        match error {
            InvalidCertificate(CertificateError::Other(cause)) => cause.to_string(),
            AlertReceived(Alert::CertificateRequired) => "the broker requires a client \
                certificate; give one with --tls-cert or ssl.keystore.location"
                .to_owned(),
            AlertReceived(
                alert @ (Alert::BadCertificate
                | Alert::CertificateExpired
                | Alert::CertificateUnknown
                | Alert::UnknownCA
                | Alert::UnsupportedCertificate),
            ) => format!(
                "the broker did not accept the client certificate ({alert:?}); give a valid one \
                 from an issuer that it trusts with --tls-cert or ssl.keystore.location"
            ),
            AlertReceived(Alert::HandshakeFailure | Alert::ProtocolVersion)
            | PeerIncompatible(_) => format!(
                "the TLS handshake failed ({error}); check ssl.enabled.protocols and \
                 ssl.cipher.suites, and whether the broker requires a client certificate"
            ),
            InvalidMessage(_) => "the response is not TLS; check the port".to_owned(),
            _ => format!("the TLS handshake failed: {error}"),
        }
    }
}

/// Java turns the check off with an empty value, and librdkafka with `none`.
fn verifies_host_name(settings: &ClientProperties) -> Result<bool, InvalidSetting> {
    match settings.text(IDENTIFICATION).map(|text| text.to_ascii_lowercase()).as_deref() {
        None => Ok(!settings.has(IDENTIFICATION)),
        Some("https") => Ok(true),
        Some("none") => Ok(false),
        Some(_) => Err(settings.invalid(IDENTIFICATION, "expected https, none or an empty value")),
    }
}

/// Falls back to the system's authorities; `None` if it has none.
fn load_trust(store: Option<&Source>) -> Result<Option<Trust>, InvalidSetting> {
    match store {
        Some(store) => Trust::load(store).map(Some),
        None => {
            Ok(Some(Trust::of(system_authorities())).filter(|trust| !trust.certificates.is_empty()))
        }
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = Certificate::parse(leaf).map_err(|_| CertificateError::BadEncoding)?;
        let presented = Presented { leaf, intermediates, usage: KeyUsage::server_auth(), now };
        let cause = match self.trust.verify(&presented, self.algorithms.all) {
            Err(error) => distrust(&error, &parsed, now, self.peer),
            Ok(()) if !self.verifies_host_name || names_host(leaf, &parsed, host) => {
                return Ok(ServerCertVerified::assertion());
            }
            Ok(()) => format!(
                "is not for the host {}; connect by one of its alternative names, or issue a \
                 certificate with this one",
                host.to_str()
            ),
        };
        let rejected =
            RejectedServer { peer: self.peer.name, subject: parsed.subject.for_log(), cause };
        Err(CertificateError::Other(OtherError(Arc::new(rejected))).into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, &readable(certificate), signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if pss_key::schemes().any(|scheme| scheme == signature.scheme) {
            let parsed =
                Certificate::parse(certificate).map_err(|_| CertificateError::BadEncoding)?;
            return match pss_key::has_signed(parsed.public_key, message, signature) {
                true => Ok(HandshakeSignatureValid::assertion()),
                false => Err(CertificateError::BadSignature.into()),
            };
        }
        verify_tls13_signature(message, &readable(certificate), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes().into_iter().chain(pss_key::schemes()).collect()
    }
}

/// The rules of RFC 2818, section 3.1, as in Java's `HostnameChecker`.
fn names_host(leaf: &CertificateDer<'_>, parsed: &Certificate<'_>, host: &ServerName<'_>) -> bool {
    let leaf = readable(leaf);
    if EndEntityCert::try_from(&*leaf)
        .is_ok_and(|certificate| certificate.verify_is_valid_for_subject_name(host).is_ok())
    {
        return true;
    }
    let (ServerName::DnsName(host), Ok(names)) = (host, parsed.alternative_names()) else {
        return false;
    };
    let host = host.as_ref();
    let has_dns_name = names.iter().any(|name| name.starts_with(&[DNS_NAME]));
    let matches = |name: String| match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, parent))) => domain.eq_ignore_ascii_case(parent),
        _ => name.eq_ignore_ascii_case(host),
    };
    !has_dns_name && parsed.subject.common_name().is_some_and(matches)
}

/// Returns the cause and the remedy as the rest of a sentence about the certificate.
fn distrust(error: &Error, leaf: &Certificate<'_>, now: UnixTime, peer: Peer) -> String {
    if let Some(problem) = leaf.validity_problem(timestamp(now)) {
        return format!("{problem}; renew it or correct the clock");
    }
    match error {
        Error::UnknownIssuer | Error::InvalidSignatureForPublicKey | Error::CaUsedAsEndEntity => {
            format!(
                "is not trusted; give the certificate of its issuer {} with {}",
                leaf.issuer.for_log(),
                peer.trust_settings
            )
        }
        Error::RequiredEkuNotFoundContext(_) => {
            "is not for a server; issue it with the extended key usage serverAuth".into()
        }
        other => format!("is invalid: {other}"),
    }
}
