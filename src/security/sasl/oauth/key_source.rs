//! The current keys of an issuer, their refresh, and the signatures that they verify.
//!
//! Logins only read the last good set. One task replaces it: at an interval, and sooner after a
//! token with an unknown key id. Strangers can send those, so there is a pause between fetches.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_config::read_text_file;
use highwater_env::{self as env, Backoff, Clock};
use highwater_observe::{info, warn};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;
use tokio::sync::Notify;

use super::jwt::Reason;
use crate::http_client::Endpoint;

const KEY_SET_BYTES_MAX: usize = 1 << 20;
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct KeySource {
    location: Location,
    schedule: Schedule,
    /// Empty until the first fetch has succeeded.
    keys: ArcSwap<KeySet>,
    unknown_key: Notify,
}

#[derive(Debug)]
pub(super) enum Location {
    File(PathBuf),
    Http(Endpoint),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    pub(super) interval: Duration,
    /// The delay after a failure, which doubles up to `backoff_max`.
    pub(super) backoff: Duration,
    /// Also the pause after a fetch for an unknown key.
    pub(super) backoff_max: Duration,
}

impl KeySource {
    /// A file is read at once, and must be valid. Blocks.
    pub(super) fn new(location: Location, schedule: Schedule) -> Result<Self, String> {
        let keys = match &location {
            Location::File(path) => read_file(path)?,
            Location::Http(_) => KeySet::default(),
        };
        Ok(Self {
            location,
            schedule,
            keys: ArcSwap::from_pointee(keys),
            unknown_key: Notify::new(),
        })
    }

    pub(super) fn verify(
        &self,
        id: Option<&str>,
        algorithm: &str,
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), Reason> {
        self.keys.load().verify(id, algorithm, signed, signature).map_err(|error| match error {
            Unverified::Signature => "its signature is invalid",
            Unverified::UnknownKey => {
                self.unknown_key.notify_one();
                "its key is not in the JWKS"
            }
        })
    }

    /// Replaces the keys. A failure leaves the previous ones in use.
    pub async fn refresh(&self, clock: &dyn Clock) -> Result<(), String> {
        let keys = match &self.location {
            Location::File(path) => {
                let path = path.clone();
                env::spawn_blocking(move || read_file(&path))
                    .await
                    .map_err(|error| error.to_string())?
            }
            Location::Http(endpoint) => {
                let fetched = clock.timeout(FETCH_TIMEOUT, endpoint.get(KEY_SET_BYTES_MAX)).await;
                let body = fetched.unwrap_or_else(|_| Err("timed out".into()));
                let keys = body.and_then(|body| Ok(KeySet::parse(&body)?));
                keys.map_err(|error| format!("{endpoint}: {error}"))
            }
        };
        self.keys.store(Arc::new(keys?));
        Ok(())
    }

    /// Refreshes the keys until it is dropped. `last` is the result of the first refresh.
    pub async fn keep_fresh(&self, clock: &dyn Clock, mut last: Result<(), String>) {
        let Schedule { interval, backoff, backoff_max } = self.schedule;
        // Set while refreshes fail.
        let mut retries: Option<Backoff> = None;
        let mut pause = Duration::ZERO;
        loop {
            match (&last, retries) {
                (Err(error), None) => {
                    warn!(%error, "failed to load the JWKS; retrying, and accepting only the keys loaded before")
                }
                (Ok(()), Some(_)) => info!("loaded the JWKS again"),
                _ => {}
            }
            if last.is_err() {
                retries.get_or_insert(Backoff::new(backoff, backoff_max)).wait(clock).await;
            } else {
                retries = None;
                let unknown_key = async {
                    clock.sleep(pause).await;
                    self.unknown_key.notified().await;
                };
                let was_wanted = clock.timeout(interval, unknown_key).await.is_ok();
                pause = if was_wanted { backoff_max } else { Duration::ZERO };
            }
            last = self.refresh(clock).await;
        }
    }
}

fn read_file(path: &Path) -> Result<KeySet, String> {
    let text = read_text_file(path, KEY_SET_BYTES_MAX as u64).map_err(|error| error.to_string());
    let keys = text.and_then(|text| Ok(KeySet::parse(text.as_bytes())?));
    keys.map_err(|error| format!("{}: {error}", path.display()))
}

/// A token without a key id is tried with at most this many keys.
const ATTEMPTS_MAX: usize = 4;

/// A JSON Web Key Set (RFC 7517), with the algorithms of RFC 7518 and RFC 8037.
///
/// The type of a key decides which algorithms are possible, so a token cannot have a public key
/// used as the secret of an HMAC.
#[derive(Debug, Default)]
pub(super) struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// The only algorithm that the issuer uses this key with.
    algorithm: Option<String>,
    material: Material,
}

#[derive(Debug)]
enum Material {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// A key on an elliptic curve, with the name of the curve's algorithm.
    Curve(&'static str, UnparsedPublicKey<Vec<u8>>),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Unverified {
    UnknownKey,
    Signature,
}

impl KeySet {
    /// Skips the keys that are not for signatures or not supported. At least one must remain.
    pub(super) fn parse(json: &[u8]) -> Result<Self, &'static str> {
        let set: Value = serde_json::from_slice(json).map_err(|_| "it is not JSON")?;
        let keys = set["keys"].as_array().ok_or("it has no list of keys")?;
        let keys: Vec<Key> = keys.iter().filter_map(Key::parse).collect();
        if keys.is_empty() {
            return Err("it has no RSA, P-256, P-384 or Ed25519 signing key");
        }
        Ok(Self(keys))
    }

    pub(super) fn verify(
        &self,
        id: Option<&str>,
        algorithm: &str,
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), Unverified> {
        let keys = self.0.iter().filter(|key| id.is_none() || key.id.as_deref() == id);
        let mut keys = keys.take(ATTEMPTS_MAX).peekable();
        keys.peek().ok_or(Unverified::UnknownKey)?;
        keys.any(|key| key.verifies(algorithm, signed, signature))
            .then_some(())
            .ok_or(Unverified::Signature)
    }
}

impl Key {
    fn parse(key: &Value) -> Option<Self> {
        if key["use"].as_str().is_some_and(|usage| usage != "sig") {
            return None;
        }
        let bytes = |name: &str| decode_base64(key[name].as_str()?);
        // Some issuers write the sign byte of Java's `BigInteger`.
        let number = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect());
        let point = || Some([vec![4], bytes("x")?, bytes("y")?].concat());
        let curve = |name, algorithm: &'static dyn VerificationAlgorithm, public| {
            Material::Curve(name, UnparsedPublicKey::new(algorithm, public))
        };
        let material = match (key["kty"].as_str()?, key["crv"].as_str()) {
            ("RSA", _) => {
                Material::Rsa(RsaPublicKeyComponents { n: number("n")?, e: number("e")? })
            }
            ("EC", Some("P-256")) => curve("ES256", &signature::ECDSA_P256_SHA256_FIXED, point()?),
            ("EC", Some("P-384")) => curve("ES384", &signature::ECDSA_P384_SHA384_FIXED, point()?),
            ("OKP", Some("Ed25519")) => curve("EdDSA", &signature::ED25519, bytes("x")?),
            _ => return None,
        };
        let text = |name: &str| key[name].as_str().map(str::to_owned);
        Some(Self { id: text("kid"), algorithm: text("alg"), material })
    }

    fn verifies(&self, algorithm: &str, signed: &[u8], signature: &[u8]) -> bool {
        if self.algorithm.as_ref().is_some_and(|own| own != algorithm) {
            return false;
        }
        match &self.material {
            Material::Curve(own, key) => *own == algorithm && key.verify(signed, signature).is_ok(),
            Material::Rsa(key) => rsa_parameters(algorithm)
                .is_some_and(|parameters| key.verify(parameters, signed, signature).is_ok()),
        }
    }
}

fn rsa_parameters(algorithm: &str) -> Option<&'static signature::RsaParameters> {
    Some(match algorithm {
        "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

/// Padding is not allowed by the standard, but some issuers write it.
pub(super) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}
