//! Signs and verifies with an RSA key that is restricted to RSASSA-PSS (RFC 4055), such as that of
//! `keytool -keyalg RSASSA-PSS`.
//!
//! Its signatures are those of any RSA key, but TLS has other schemes for them (RFC 8446, 4.2.3).
//! rustls does not know those, and passes them on only in TLS 1.3.

use std::sync::Arc;

use ring::signature::{self, RsaParameters, UnparsedPublicKey};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{Signer, SigningKey};
use rustls::{DigitallySignedStruct, SignatureAlgorithm, SignatureScheme};

use super::StoreError;
use crate::der::{self, Malformed, Reader};

pub(super) const RSASSA_PSS: &str = "1.2.840.113549.1.1.10";

/// The signatures with one digest.
struct Scheme {
    digest: &'static str,
    /// `rsa_pss_pss_*`.
    own: SignatureScheme,
    /// `rsa_pss_rsae_*`.
    of_rsa: SignatureScheme,
    verification: &'static RsaParameters,
}

static SCHEMES: [Scheme; 3] = [
    Scheme {
        digest: "2.16.840.1.101.3.4.2.1",
        own: SignatureScheme::Unknown(0x0809),
        of_rsa: SignatureScheme::RSA_PSS_SHA256,
        verification: &signature::RSA_PSS_2048_8192_SHA256,
    },
    Scheme {
        digest: "2.16.840.1.101.3.4.2.2",
        own: SignatureScheme::Unknown(0x080a),
        of_rsa: SignatureScheme::RSA_PSS_SHA384,
        verification: &signature::RSA_PSS_2048_8192_SHA384,
    },
    Scheme {
        digest: "2.16.840.1.101.3.4.2.3",
        own: SignatureScheme::Unknown(0x080b),
        of_rsa: SignatureScheme::RSA_PSS_SHA512,
        verification: &signature::RSA_PSS_2048_8192_SHA512,
    },
];

#[derive(Debug)]
struct PssKey {
    rsa: Arc<dyn SigningKey>,
    /// The only digest that the certificate allows, if it names one.
    digest: Option<String>,
}

#[derive(Debug)]
struct PssSigner {
    rsa: Box<dyn Signer>,
    scheme: SignatureScheme,
}

/// `key` is an `RSAPrivateKey` (RFC 8017), and `public_key` that of its certificate.
pub(super) fn of(key: &[u8], public_key: &[u8]) -> Result<Arc<dyn SigningKey>, StoreError> {
    let rsa =
        any_supported_type(&PrivateKeyDer::Pkcs1(key.into())).map_err(|_| StoreError::KeyType)?;
    let own = rsa.public_key().ok_or(StoreError::KeyType)?;
    let mut own = Reader(&own).sequence()?;
    own.identified()?;
    let mut certified = Reader(public_key).sequence()?;
    let (algorithm, parameters) = certified.identified()?;
    if algorithm != RSASSA_PSS || own.element()?.encoded != certified.element()?.encoded {
        return Err(StoreError::KeyMismatch);
    }
    let digest = digest_in(parameters)?;
    if digest.as_ref().is_some_and(|digest| SCHEMES.iter().all(|scheme| scheme.digest != digest)) {
        return Err(StoreError::KeyType);
    }
    Ok(Arc::new(PssKey { rsa: Arc::clone(&rsa), digest }))
}

pub(crate) fn schemes() -> impl Iterator<Item = SignatureScheme> {
    SCHEMES.iter().map(|scheme| scheme.own)
}

/// True if `public_key` is an RSASSA-PSS key that has signed `message` in one of [`schemes`].
pub(crate) fn has_signed(
    public_key: &[u8],
    message: &[u8],
    signed: &DigitallySignedStruct,
) -> bool {
    let verify = || {
        let scheme = SCHEMES.iter().find(|scheme| scheme.own == signed.scheme)?;
        let mut fields = Reader(public_key).sequence().ok()?;
        let (algorithm, parameters) = fields.identified().ok()?;
        let is_allowed = digest_in(parameters).ok()?.is_none_or(|digest| digest == scheme.digest);
        // A bit string begins with the number of its unused bits.
        let key = fields.element().ok()?.content.strip_prefix(&[0])?;
        UnparsedPublicKey::new(scheme.verification, key)
            .verify(message, signed.signature())
            .ok()?;
        Some(algorithm == RSASSA_PSS && is_allowed)
    };
    verify() == Some(true)
}

/// Reads the optional `RSASSA-PSS-params`.
fn digest_in(mut parameters: Reader<'_>) -> Result<Option<String>, Malformed> {
    const SHA1: &str = "1.3.14.3.2.26";
    let Some(fields) = parameters.optional(der::SEQUENCE)? else { return Ok(None) };
    match Reader(fields).optional(der::explicit(0))? {
        Some(digest) => Ok(Some(Reader(digest).identified()?.0)),
        None => Ok(Some(SHA1.to_owned())),
    }
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let is_allowed =
            |scheme: &&Scheme| self.digest.as_ref().is_none_or(|digest| digest == scheme.digest);
        let scheme =
            SCHEMES.iter().filter(is_allowed).find(|scheme| offered.contains(&scheme.own))?;
        let rsa = self.rsa.choose_scheme(&[scheme.of_rsa])?;
        Some(Box::new(PssSigner { rsa, scheme: scheme.own }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        self.rsa.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
