//! PKCS#12 (RFC 7292) with password privacy and password integrity.

use ring::hmac;
use rustls::pki_types::CertificateDer;

use super::encryption::{self, Derivation, Purpose};
use super::{Contents, KeyEncoding, KeyEntry, StoreError};
use crate::Secret;
use crate::der::{self, Malformed, Reader};
use crate::x509::Certificate;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const SHROUDED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// Java's mark on the entries that it trusts.
const TRUSTED_KEY_USAGE: &str = "2.16.840.1.113894.746875.1.1";

/// The maximum length of a key's certificate chain, which also ends a cycle of issuers.
const CHAIN_LEN_MAX: usize = 10;

/// The keys and certificates of a store, before they are matched.
#[derive(Default)]
struct Bags {
    keys: Vec<(KeyEncoding, Secret, Attributes)>,
    certificates: Vec<(CertificateDer<'static>, Attributes)>,
}

#[derive(Default)]
struct Attributes {
    /// Equal for a key and its certificate.
    local_key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

/// Parses a store. As in Java, its MAC is checked only if there is a password.
pub(super) fn parse(bytes: &[u8], password: Option<&Secret>) -> Result<Contents, StoreError> {
    let mut store = Reader(bytes).sequence()?;
    if store.u32() != Ok(3) {
        return Err(StoreError::UnknownFormat);
    }
    let (_, mut content) = store.identified()?;
    let safe = content.nested(der::explicit(0))?.read(der::OCTET_STRING)?;
    if let Some((mac, password)) = store.optional(der::SEQUENCE)?.zip(password) {
        verify_mac(Reader(mac), safe, password)?;
    }
    let mut parts = Reader(safe).sequence()?;
    let mut bags = Bags::default();
    while !parts.is_empty() {
        let (content_type, mut part) = parts.identified()?;
        let mut content = part.nested(der::explicit(0))?;
        match content_type.as_str() {
            DATA => bags.read(content.read(der::OCTET_STRING)?)?,
            ENCRYPTED_DATA => bags.read(decrypt(content.sequence()?, password)?.expose())?,
            _ => return Err(StoreError::Algorithm(content_type)),
        }
    }
    Ok(bags.into_contents())
}

fn verify_mac(mut mac: Reader<'_>, safe: &[u8], password: &Secret) -> Result<(), StoreError> {
    let mut digest_info = mac.sequence()?;
    let (digest, _) = digest_info.identified()?;
    let algorithm = match digest.as_str() {
        "1.3.14.3.2.26" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        "2.16.840.1.101.3.4.2.1" => hmac::HMAC_SHA256,
        "2.16.840.1.101.3.4.2.2" => hmac::HMAC_SHA384,
        "2.16.840.1.101.3.4.2.3" => hmac::HMAC_SHA512,
        _ => return Err(StoreError::Algorithm(digest)),
    };
    let digest = algorithm.digest_algorithm();
    let key =
        Derivation::read(&mut mac)?.pkcs12(digest, password, Purpose::Mac, digest.output_len());
    let expected = digest_info.read(der::OCTET_STRING)?;
    hmac::verify(&hmac::Key::new(algorithm, key.expose()), safe, expected)
        .map_err(|_| StoreError::StorePassword)
}

/// Decrypts the fields of an `EncryptedData`.
fn decrypt(mut fields: Reader<'_>, password: Option<&Secret>) -> Result<Secret, StoreError> {
    const ENCRYPTED_CONTENT: u8 = 0x80;
    let _version = fields.u32()?;
    let (_, mut content) = fields.identified()?;
    let algorithm = content.identified()?;
    let encrypted = content.read(ENCRYPTED_CONTENT)?;
    let decrypted =
        encryption::decrypt(algorithm, encrypted, password.unwrap_or(&Secret::default()));
    decrypted?.ok_or(StoreError::StorePassword)
}

impl Bags {
    /// Reads a `SafeContents`. Bags of other types, such as secret keys, are skipped.
    fn read(&mut self, encoded: &[u8]) -> Result<(), Malformed> {
        let mut bags = Reader(encoded).sequence()?;
        while !bags.is_empty() {
            let (bag_type, mut bag) = bags.identified()?;
            let value = bag.read(der::explicit(0))?;
            let attributes = Attributes::read(Reader(bag.optional(der::SET)?.unwrap_or_default()))?;
            let encoding = match bag_type.as_str() {
                KEY_BAG => KeyEncoding::Pkcs8,
                SHROUDED_KEY_BAG => KeyEncoding::EncryptedPkcs8,
                CERTIFICATE_BAG => {
                    let (_, mut value) = Reader(value).identified()?;
                    let encoded = value.nested(der::explicit(0))?.read(der::OCTET_STRING)?;
                    self.certificates.push((encoded.to_vec().into(), attributes));
                    continue;
                }
                _ => continue,
            };
            self.keys.push((encoding, value.to_vec().into(), attributes));
        }
        Ok(())
    }

    /// Java trusts only the certificates that it has marked. OpenSSL marks none, so those that are
    /// not part of a key's chain are trusted too.
    fn into_contents(mut self) -> Contents {
        let entry = |(encoding, key, attributes): (_, _, Attributes)| KeyEntry {
            encoding,
            key,
            chain: chain(&self.certificates, &attributes),
        };
        let keys: Vec<KeyEntry> = self.keys.into_iter().map(entry).collect();
        self.certificates.retain(|(certificate, attributes)| {
            attributes.is_trusted || !keys.iter().any(|entry| entry.chain.contains(certificate))
        });
        let certificates = self.certificates.into_iter().map(|(certificate, _)| certificate);
        Contents { keys, certificates: certificates.collect() }
    }
}

/// Returns the certificate of the key with the attributes `of_key`, followed by its issuers.
fn chain(
    all: &[(CertificateDer<'static>, Attributes)],
    of_key: &Attributes,
) -> Vec<CertificateDer<'static>> {
    let own = all.iter().find(|(_, attributes)| attributes.local_key_id == of_key.local_key_id);
    let own = own.or(all.first()).map(|(certificate, _)| certificate);
    let chain = std::iter::successors(own, |last| {
        let last = Certificate::parse(last).ok().filter(|last| last.issuer != last.subject)?;
        let mut candidates = all.iter().map(|(certificate, _)| certificate);
        candidates.find(|candidate| {
            Certificate::parse(candidate).is_ok_and(|parsed| parsed.subject == last.issuer)
        })
    });
    chain.take(CHAIN_LEN_MAX).cloned().collect()
}

impl Attributes {
    fn read(mut set: Reader<'_>) -> Result<Self, Malformed> {
        let mut attributes = Self::default();
        while !set.is_empty() {
            let (id, mut values) = set.identified()?;
            match id.as_str() {
                LOCAL_KEY_ID => attributes.local_key_id = Some(values.read(der::SET)?.to_vec()),
                TRUSTED_KEY_USAGE => attributes.is_trusted = true,
                _ => {}
            }
        }
        Ok(attributes)
    }
}
