//! Delegation tokens (KIP-48, KIP-373): short-lived SCRAM credentials that stand in for their
//! owner.
//!
//! A token's secret is the HMAC of its id under the broker's key. It is never stored.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_types::Timestamp;
use ring::{digest, hmac};

use crate::{Principal, Secret};

/// Everything about a token that is stored (Kafka's `TokenInformation`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationToken {
    pub id: String,
    /// The principal of the connections that log in with the token.
    pub owner: Principal,
    pub requester: Principal,
    pub renewers: Vec<Principal>,
    pub issued_at: Timestamp,
    /// No renewal extends the token beyond this time.
    pub lifetime_ends_at: Timestamp,
    pub expires_at: Timestamp,
}

impl DelegationToken {
    /// Returns `None` if the token has expired.
    pub fn time_left(&self, now: Timestamp) -> Option<Duration> {
        let left_ms = self.expires_at.min(self.lifetime_ends_at).get().saturating_sub(now.get());
        (left_ms > 0).then(|| Duration::from_millis(left_ms.unsigned_abs()))
    }

    /// Sets the expiry time to `period_ms` from now, or to the end of the lifetime.
    pub fn expire_after(&mut self, now: Timestamp, period_ms: i64) {
        let wanted = Timestamp::new(now.get().saturating_add(period_ms));
        self.expires_at = wanted.min(self.lifetime_ends_at);
    }

    /// As in Kafka, the requester cannot renew or expire a token unless it is also a renewer.
    pub fn is_renewable_by(&self, principal: &Principal) -> bool {
        self.owner == *principal || self.renewers.contains(principal)
    }

    pub fn parties(&self) -> impl Iterator<Item = &Principal> {
        [&self.owner, &self.requester].into_iter().chain(&self.renewers)
    }
}

/// `delegation.token.secret.key`. Its `Debug` output names only the algorithm.
#[derive(Debug)]
pub struct TokenKey(hmac::Key);

impl TokenKey {
    pub fn new(secret: &Secret) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA512, secret.expose()))
    }

    pub fn hmac(&self, token_id: &str) -> Secret {
        hmac::sign(&self.0, token_id.as_bytes()).as_ref().to_vec().into()
    }

    /// The SCRAM password of a token.
    pub fn password(&self, token_id: &str) -> Secret {
        STANDARD.encode(self.hmac(token_id).expose()).into()
    }
}

/// The digest of an HMAC, as the key of a map. The time of a look-up may depend on the digest,
/// which reveals nothing about the HMAC (CVE-2021-38153).
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct HmacDigest([u8; digest::SHA256_OUTPUT_LEN]);

impl HmacDigest {
    pub fn of(hmac: &[u8]) -> Self {
        let digest = digest::digest(&digest::SHA256, hmac);
        Self(digest.as_ref().try_into().expect("the length is that of the algorithm"))
    }
}
