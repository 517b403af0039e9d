//! PEM (RFC 7468), with or without line breaks: a properties file joins continuation lines.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_config::decode_text_lossy;
use zeroize::Zeroizing;

use super::{Contents, KeyEncoding, KeyEntry, StoreError};
use crate::Secret;
use crate::der::Reader;

const BEGIN: &str = "-----BEGIN ";

/// Reads the certificates and at most one private key, whose chain they are. Other text and other
/// sections are skipped.
pub(super) fn parse(bytes: &[u8]) -> Result<Contents, StoreError> {
    let text = Zeroizing::new(decode_text_lossy(bytes));
    if !text.contains(BEGIN) {
        return Err(StoreError::UnknownFormat);
    }
    let mut certificates = Vec::new();
    let mut key = None;
    for section in text.split(BEGIN).skip(1) {
        let (label, rest) = section.split_once("-----").ok_or(StoreError::Malformed)?;
        let (body, _) = rest.split_once("-----END ").ok_or(StoreError::Malformed)?;
        let encoding = match label {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" => {
                // OpenSSL's trust settings may follow the certificate.
                certificates.push(Reader(&decode(body)?).element()?.encoded.to_vec().into());
                continue;
            }
            "RSA PRIVATE KEY" => KeyEncoding::Pkcs1,
            "EC PRIVATE KEY" => KeyEncoding::Sec1,
            "PRIVATE KEY" => KeyEncoding::Pkcs8,
            "ENCRYPTED PRIVATE KEY" => KeyEncoding::EncryptedPkcs8,
            _ if label.ends_with("PRIVATE KEY") => return Err(StoreError::KeyType),
            _ => continue,
        };
        if body.contains("Proc-Type:") {
            return Err(StoreError::TraditionalEncryption);
        }
        let found = Secret::from(decode(body)?);
        // An inline chain may have the key too.
        if key.as_ref().is_some_and(|(_, earlier)| *earlier != found) {
            return Err(StoreError::SeveralKeys);
        }
        key = Some((encoding, found));
    }
    let entry = key.map(|(encoding, key)| KeyEntry { encoding, key, chain: certificates.clone() });
    Ok(Contents { keys: entry.into_iter().collect(), certificates })
}

/// Skips header lines (`Name: value`), as Kafka does.
fn decode(body: &str) -> Result<Vec<u8>, StoreError> {
    let mut digits = Zeroizing::new(String::with_capacity(body.len()));
    digits.extend(body.lines().filter(|line| !line.contains(':')));
    digits.retain(|c| !c.is_whitespace());
    STANDARD.decode(digits.as_bytes()).map_err(|_| StoreError::Malformed)
}
