//! Client authentication by certificate (`ssl.client.auth`).

use std::mem::{Discriminant, discriminant};
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, OtherError, SignatureScheme,
};
use webpki::{Error, KeyUsage};

use super::trust::{Presented, Trust, readable, timestamp};
use crate::x509::Certificate;

/// The authorities are not listed in the handshake if their names exceed this size. Java rejects a
/// handshake message above 32 KiB.
const AUTHORITY_NAMES_BYTES_MAX: usize = 16 * 1024;

/// Why a client's certificate was rejected, and the remedy. The client receives the alert
/// `certificate_unknown`.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the client certificate {subject} {cause}")]
pub struct RejectedCertificate {
    pub kind: Discriminant<Error>,
    subject: String,
    cause: String,
}

/// Whether a client may connect without a certificate. An invalid one is always rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientAuth {
    Requested,
    Required,
}

#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: Trust,
    mode: ClientAuth,
    /// A client chooses among its certificates by these names.
    authorities: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientVerifier {
    pub(super) fn new(
        trust: Trust,
        mode: ClientAuth,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Self {
        let subjects = trust.anchors.iter().map(|anchor| anchor.subject.as_ref());
        let fits = subjects.clone().map(<[u8]>::len).sum::<usize>() <= AUTHORITY_NAMES_BYTES_MAX;
        let authorities =
            if fits { subjects.map(DistinguishedName::in_sequence).collect() } else { Vec::new() };
        Self { trust, mode, authorities, algorithms }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.mode == ClientAuth::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.authorities
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let presented = Presented { leaf, intermediates, usage: KeyUsage::client_auth(), now };
        let parsed = Certificate::parse(leaf).map_err(|_| CertificateError::BadEncoding)?;
        let reject = |error: &Error, cause| RejectedCertificate {
            kind: discriminant(error),
            subject: parsed.subject.for_log(),
            cause,
        };
        let rejected = match self.trust.verify(&presented, self.algorithms.all) {
            Err(error) => reject(&error, cause(&error, &parsed, now)),
            // `webpki` ignores the key usage. Java checks it, unless it trusts the certificate.
            Ok(()) if parsed.may_sign() != Ok(true) && !self.trust.contains(leaf) => reject(
                &Error::ExtensionValueInvalid,
                "is not for signatures; issue it with the key usage digitalSignature".into(),
            ),
            Ok(()) => return Ok(ClientCertVerified::assertion()),
        };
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
        verify_tls13_signature(message, &readable(certificate), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Returns the cause and the remedy as the rest of a sentence about the certificate.
fn cause(error: &Error, leaf: &Certificate<'_>, now: UnixTime) -> String {
    if let Some(problem) = leaf.validity_problem(timestamp(now)) {
        return format!("{problem}; renew it or correct the clock");
    }
    match error {
        Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => format!(
            "is not trusted; add its issuer {} to the trust store (ssl.truststore.location), or \
             have the client send its intermediate certificates",
            leaf.issuer.for_log()
        ),
        Error::CertExpired { .. } | Error::CertNotValidYet { .. } => {
            "has an intermediate certificate that is expired or not valid yet; renew that".into()
        }
        Error::RequiredEkuNotFoundContext(_) => {
            "is not for client authentication; issue it with the extended key usage clientAuth"
                .into()
        }
        Error::CaUsedAsEndEntity => {
            "is a CA certificate; add it to the trust store, or issue one with CA:FALSE".into()
        }
        Error::UnsupportedSignatureAlgorithmContext(_)
        | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            "has an unsupported signature, such as SHA-1 or P-521; issue it with SHA-256, from a \
             CA with an RSA, P-256 or P-384 key"
                .into()
        }
        other => format!("is invalid: {other}"),
    }
}

#[cfg(test)]
mod tests;
