//! Turns a store's key entry into a signing key with its certificate chain.

use std::sync::Arc;

use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::CertifiedKey;

use super::encryption;
use super::pss_key::{self, RSASSA_PSS};
use super::{KeyEncoding, KeyEntry, Passwords, StoreError};
use crate::Secret;
use crate::der::{self, Malformed, Reader};
use crate::x509::Certificate;

const EC_PUBLIC_KEY: &str = "1.2.840.10045.2.1";
const P256: &str = "1.2.840.10045.3.1.7";
const P384: &str = "1.3.132.0.34";

/// Decrypts the key and checks that it belongs to the first certificate. rustls' own check would
/// reject a version 1 certificate.
pub(super) fn of(entry: KeyEntry, passwords: &Passwords) -> Result<Arc<CertifiedKey>, StoreError> {
    let KeyEntry { encoding, key, chain } = entry;
    let parsed = chain
        .iter()
        .map(|certificate| Certificate::parse(certificate))
        .collect::<Result<Vec<_>, _>>()?;
    let public_key = parsed.first().ok_or(StoreError::NoCertificate)?.public_key;
    let key = match encoding {
        KeyEncoding::EncryptedPkcs8 => decrypt(&key, passwords)?,
        KeyEncoding::Pkcs1 | KeyEncoding::Sec1 | KeyEncoding::Pkcs8 => key,
    };
    if let Some(rsa_key) = unwrap_pkcs8(encoding, key.expose(), RSASSA_PSS)? {
        let signing_key = pss_key::of(rsa_key, public_key)?;
        return Ok(Arc::new(CertifiedKey::new(chain, signing_key)));
    }
    let ec_key = match encoding {
        KeyEncoding::Sec1 => Some(key.expose()),
        _ => unwrap_pkcs8(encoding, key.expose(), EC_PUBLIC_KEY)?,
    };
    let signing_key = if let Some(ec_key) = ec_key {
        let complete = with_public_point(ec_key, public_key)?;
        any_supported_type(&PrivateKeyDer::Sec1(complete.expose().into()))
            .map_err(|_| StoreError::KeyMismatch)?
    } else {
        let key = match encoding {
            KeyEncoding::Pkcs1 => PrivateKeyDer::Pkcs1(key.expose().into()),
            _ => PrivateKeyDer::Pkcs8(key.expose().into()),
        };
        any_supported_type(&key).map_err(|_| StoreError::KeyType)?
    };
    if signing_key.public_key().is_none_or(|own| own.as_ref() != public_key) {
        return Err(StoreError::KeyMismatch);
    }
    Ok(Arc::new(CertifiedKey::new(chain, signing_key)))
}

/// As in Kafka, the key password defaults to the store password.
fn decrypt(encrypted: &Secret, passwords: &Passwords) -> Result<Secret, StoreError> {
    let empty = Secret::default();
    let password = passwords.key.as_ref().or(passwords.store.as_ref()).unwrap_or(&empty);
    let mut fields = Reader(encrypted.expose()).sequence()?;
    let algorithm = fields.identified()?;
    let content = fields.read(der::OCTET_STRING)?;
    encryption::decrypt(algorithm, content, password)?.ok_or(StoreError::KeyPassword)
}

/// Returns the key inside a PKCS#8 structure, or `None` for another encoding or algorithm.
fn unwrap_pkcs8<'a>(
    encoding: KeyEncoding,
    key: &'a [u8],
    wanted: &str,
) -> Result<Option<&'a [u8]>, Malformed> {
    match encoding {
        KeyEncoding::Pkcs1 | KeyEncoding::Sec1 => Ok(None),
        KeyEncoding::Pkcs8 | KeyEncoding::EncryptedPkcs8 => {
            let mut fields = Reader(key).sequence()?;
            let _version = fields.u32()?;
            let (algorithm, _) = fields.identified()?;
            (algorithm == wanted).then(|| fields.read(der::OCTET_STRING)).transpose()
        }
    }
}

/// Encodes an `ECPrivateKey` with the point of the certificate's `public_key`. Java omits the
/// point, while `ring` requires it and checks it against the private key.
fn with_public_point(ec_key: &[u8], public_key: &[u8]) -> Result<Secret, StoreError> {
    let mut public_key = Reader(public_key).sequence()?;
    let (algorithm, mut curve) = public_key.identified()?;
    if algorithm != EC_PUBLIC_KEY {
        return Err(StoreError::KeyMismatch);
    }
    if !matches!(curve.oid().as_deref(), Ok(P256 | P384)) {
        return Err(StoreError::KeyType);
    }
    let point = der::encode(der::explicit(1), &[public_key.element()?.encoded]);
    let mut fields = Reader(ec_key).sequence()?;
    let version = fields.element()?;
    let scalar = fields.element()?;
    Ok(der::encode(der::SEQUENCE, &[version.encoded, scalar.encoded, &point]).into())
}
