//! Key stores and trust stores, configured by Kafka's `ssl.keystore.*` and `ssl.truststore.*`.
//!
//! The format is recognized by content, since Java opens JKS and PKCS#12 files under either type.
//! Loading has two steps, so that a caller can notice changed files cheaply: [`StoreSources::read`]
//! reads the files, and its methods decrypt and parse them. Both block.

mod encryption;
mod identity;
mod jks;
mod pem;
mod pkcs12;
pub(crate) mod pss_key;
mod system;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;

use highwater_env as env;
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;

pub use self::system::{NO_SYSTEM_AUTHORITIES, system_authorities};
use super::{InvalidSetting, Lookup, Secret, der};
use crate::der::Malformed;

/// The size limit of a store. A bundle of all public authorities has about 220 KiB.
const STORE_BYTES_MAX: u64 = 4 << 20;

const KEY_STORE: &str = "ssl.keystore.location";
const INLINE_KEY: &str = "ssl.keystore.key";
const INLINE_CHAIN: &str = "ssl.keystore.certificate.chain";
const TRUST_STORE: &str = "ssl.truststore.location";
const INLINE_TRUST: &str = "ssl.truststore.certificates";

/// The unparsed stores and their passwords. Equal sources yield equal stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoreSources {
    pub(crate) keys: Option<Source>,
    pub(crate) trust: Option<Source>,
}

/// One unparsed store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    /// The key of the setting that configures the store.
    setting: String,
    /// `None` for inline PEM.
    path: Option<String>,
    bytes: Secret,
    passwords: Passwords,
}

impl StoreSources {
    pub(crate) fn read(settings: &impl Lookup) -> Result<Self, InvalidSetting> {
        for name in ["ssl.keystore.type", "ssl.truststore.type"] {
            check_type(settings, name)?;
        }
        let key = settings.secret("ssl.key.password");
        let of_keys = Passwords { store: settings.secret("ssl.keystore.password"), key };
        let of_trust = Passwords { store: settings.secret("ssl.truststore.password"), key: None };
        Ok(Self {
            keys: Source::read(settings, KEY_STORE, &[INLINE_KEY, INLINE_CHAIN], of_keys)?,
            trust: Source::read(settings, TRUST_STORE, &[INLINE_TRUST], of_trust)?,
        })
    }
}

impl Source {
    /// Reads the file named by the setting `location`, or joins the values of all `inline` ones.
    fn read(
        settings: &impl Lookup,
        location: &str,
        inline: &[&str],
        passwords: Passwords,
    ) -> Result<Option<Self>, InvalidSetting> {
        let (given, missing): (Vec<&str>, Vec<&str>) =
            inline.iter().partition(|name| settings.secret(name).is_some());
        let path = settings.text(location);
        let (name, bytes) = match (&path, &given[..], &missing[..]) {
            (None, [], _) => return Ok(None),
            (None, [given, ..], [missing, ..]) => {
                let reason = format!("{} must be set as well", settings.key(missing));
                return Err(settings.invalid(given, reason));
            }
            (None, [first, ..], []) => {
                let mut texts: Vec<_> =
                    given.iter().filter_map(|name| settings.secret(name)).collect();
                // One text with both the key and the chain may be given for both.
                texts.dedup();
                (*first, texts.iter().map(Secret::expose).collect::<Vec<_>>().concat())
            }
            (Some(_), [given, ..], _) => {
                let reason = format!("it cannot be combined with {}", settings.key(given));
                return Err(settings.invalid(location, reason));
            }
            (Some(path), [], _) => {
                let bytes = env::read_regular_file(Path::new(path), STORE_BYTES_MAX);
                let unreadable = |error| format!("cannot read {}: {error}", path.escape_debug());
                (location, bytes.map_err(|error| settings.invalid(location, unreadable(error)))?)
            }
        };
        Ok(Some(Self { setting: settings.key(name), path, bytes: bytes.into(), passwords }))
    }

    /// Parses a key store: at least one private key, each with a chain that starts with its own
    /// certificate.
    pub(crate) fn identities(&self) -> Result<Vec<Arc<CertifiedKey>>, InvalidSetting> {
        let identities = self.contents().and_then(|contents| {
            contents.keys.into_iter().map(|entry| identity::of(entry, &self.passwords)).collect()
        });
        self.require_any(identities, StoreError::NoKey)
    }

    /// Parses a trust store: at least one certificate. As in Java, a key entry counts with its own
    /// certificate.
    pub(crate) fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, InvalidSetting> {
        self.require_any(self.contents().map(Contents::into_trusted), StoreError::NoCertificate)
    }

    pub(crate) fn invalid(&self, reason: impl std::fmt::Display) -> InvalidSetting {
        let reason = match &self.path {
            Some(path) => format!("cannot use {}: {reason}", path.escape_debug()),
            None => reason.to_string(),
        };
        InvalidSetting { key: self.setting.clone(), reason }
    }

    fn require_any<T>(
        &self,
        items: Result<Vec<T>, StoreError>,
        if_empty: StoreError,
    ) -> Result<Vec<T>, InvalidSetting> {
        match items.map_err(|error| self.invalid(error))? {
            items if items.is_empty() => Err(self.invalid(if_empty)),
            items => Ok(items),
        }
    }

    fn contents(&self) -> Result<Contents, StoreError> {
        let bytes = self.bytes.expose();
        let password = self.passwords.store.as_ref();
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::parse(bytes, password),
            [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreError::Format("a JCEKS store")),
            [der::SEQUENCE, 0x80, ..] => Err(StoreError::Format("a BER-encoded PKCS#12 store")),
            [der::SEQUENCE, 0x81..=0x84, ..] => pkcs12::parse(bytes, password),
            _ => pem::parse(bytes),
        }
    }
}

/// Rejects the types that are not files, or that cannot be recognized by content.
fn check_type(settings: &impl Lookup, name: &str) -> Result<(), InvalidSetting> {
    let Some(given) = settings.text(name) else { return Ok(()) };
    if ["JKS", "PKCS12", "PEM"].iter().any(|known| known.eq_ignore_ascii_case(&given)) {
        return Ok(());
    }
    let given = given.escape_debug();
    Err(settings.invalid(name, format!("{given} is not supported; use PEM, PKCS12 or JKS")))
}

#[derive(Debug, Default)]
struct Contents {
    keys: Vec<KeyEntry>,
    /// The certificates that are trusted by themselves.
    certificates: Vec<CertificateDer<'static>>,
}

/// A private key, which is decrypted only if the store is used as a key store.
#[derive(Debug)]
struct KeyEntry {
    encoding: KeyEncoding,
    key: Secret,
    /// The key's own certificate first.
    chain: Vec<CertificateDer<'static>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyEncoding {
    Pkcs1,
    Sec1,
    Pkcs8,
    EncryptedPkcs8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Passwords {
    store: Option<Secret>,
    key: Option<Secret>,
}

impl Contents {
    fn into_trusted(mut self) -> Vec<CertificateDer<'static>> {
        let own = self.keys.into_iter().filter_map(|entry| entry.chain.into_iter().next());
        self.certificates.extend(own);
        self.certificates
    }
}

/// Why a store cannot be used. No message quotes the store, except for an algorithm's identifier.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum StoreError {
    #[error("it is not a PEM, PKCS#12 or JKS store")]
    UnknownFormat,
    #[error("it is {0}, which is not supported; convert it to PEM or PKCS#12")]
    Format(&'static str),
    #[error("it is truncated or corrupt")]
    Malformed,
    #[error("the store password is missing or wrong, or the store is corrupt")]
    StorePassword,
    #[error("the private key cannot be decrypted; ssl.key.password is missing or wrong")]
    KeyPassword,
    #[error("it is protected with the unsupported algorithm {0}; encrypt it with AES and PBKDF2")]
    Algorithm(String),
    #[error("its key derivation has {0} iterations, outside the range of 1 to {1}")]
    Iterations(u32, u32),
    #[error(
        "the private key has OpenSSL's traditional encryption; convert it with `openssl pkcs8 -topk8`"
    )]
    TraditionalEncryption,
    #[error("it contains no private key")]
    NoKey,
    #[error("it contains more than one private key")]
    SeveralKeys,
    #[error("it contains no certificate")]
    NoCertificate,
    #[error(
        "the private key is invalid or not supported; use RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519"
    )]
    KeyType,
    #[error("the private key does not belong to the first certificate of its chain")]
    KeyMismatch,
}

impl From<Malformed> for StoreError {
    fn from(Malformed: Malformed) -> Self {
        Self::Malformed
    }
}
