//! The delegation tokens of an image, and the rules for changing them (Kafka's
//! `DelegationTokenControlManager`).
//!
//! Every change goes through [`TokenStore`] and holds its lock until the metadata log is synced,
//! except the removal of a deleted user's tokens. Logins and listings read the image and take no
//! lock.

use std::collections::HashMap;
use std::mem;
use std::sync::Arc;

use highwater_config::{BrokerSettings, Layers};
use highwater_env::Env;
use highwater_observe::{info, warn};
use highwater_security::Principal;
use highwater_security::sasl::{DelegationToken, HmacDigest, TokenKey};
use highwater_types::Timestamp;
use parking_lot::{Mutex, MutexGuard};

use super::change::MetadataError;
use super::image::Image;
use super::records::{MetadataRecord, OpaqueChange, OpaqueKey, tokens, tokens_supported};
use super::store::MetadataStore;

/// The limit on the record of a new token, which consists mostly of principals.
const RECORD_BYTES_MAX: usize = 2048;

/// There may be one token per this many bytes of the memory budget. Tokens of the maximum size then
/// take about a sixth of the budget, and typical ones a fortieth.
const BUDGET_BYTES_PER_TOKEN: usize = 16 * 1024;

/// Creating a token needs no right, so one requester gets only this fraction of the limit.
const REQUESTER_SHARES: usize = 4;

#[derive(Debug)]
pub enum TokenError {
    /// The caller is anonymous, or has itself logged in with a token.
    NotAllowed,
    /// There is no secret key.
    Disabled,
    /// The caller may not create tokens for the owner.
    Denied,
    /// The owner or a renewer is not a `User`.
    PrincipalType,
    NotFound,
    /// The caller is neither the owner nor a renewer.
    OwnerMismatch,
    Expired,
    MetadataVersion,
    TooLarge,
    TooMany,
    /// The metadata store has logged the cause.
    Storage,
}

impl From<MetadataError> for TokenError {
    fn from(_: MetadataError) -> Self {
        Self::Storage
    }
}

/// Creates, renews and removes tokens. Exists only if there is a secret key.
#[derive(Debug)]
pub struct TokenStore {
    pub key: TokenKey,
    pub check_interval_ms: i64,
    lifetime_ms_max: i64,
    period_ms_max: i64,
    tokens_max: usize,
    env: Env,
    metadata: Arc<MetadataStore>,
    /// Taken before `index`.
    changes: Mutex<()>,
    index: Mutex<Index>,
    /// Other brokers change the tokens too.
    is_in_cluster: bool,
}

/// Follows the tokens of the latest image.
#[derive(Debug, Default)]
struct Index {
    ids: HashMap<HmacDigest, String>,
    counts: HashMap<Principal, usize>,
    /// A rejection at the limit was logged, and no token has been removed since.
    is_limit_logged: bool,
}

impl Image {
    /// The encoded record of every token, sorted by id.
    pub fn token_records(&self) -> impl Iterator<Item = &[u8]> {
        let from_first = self.opaque.range(OpaqueKey::Token(String::new())..);
        from_first.map_while(|(key, value)| matches!(key, OpaqueKey::Token(_)).then_some(&**value))
    }

    /// Every token, sorted by id, including those that have expired but are not removed yet.
    pub fn tokens(&self) -> impl Iterator<Item = DelegationToken> {
        self.token_records().filter_map(|value| tokens::decode(value).ok())
    }

    pub(crate) fn token(&self, id: &str) -> Option<DelegationToken> {
        tokens::decode(self.opaque.get(&OpaqueKey::Token(id.to_owned()))?).ok()
    }
}

impl TokenStore {
    /// Returns `None` if tokens are disabled.
    pub fn configured(
        env: &Env,
        settings: &BrokerSettings,
        metadata: &Arc<MetadataStore>,
    ) -> Option<Arc<Self>> {
        let layers = Layers::from_statics(&settings.statics);
        let secret = layers.text("delegation.token.secret.key")?;
        let key = TokenKey::new(&secret.into());
        let mut index = Index::default();
        index.rebuild(&key, &metadata.image());
        Some(Arc::new(Self {
            key,
            check_interval_ms: layers.number("delegation.token.expiry.check.interval.ms"),
            lifetime_ms_max: layers.number("delegation.token.max.lifetime.ms"),
            period_ms_max: layers.number("delegation.token.expiry.time.ms"),
            tokens_max: settings.memory_bytes / BUDGET_BYTES_PER_TOKEN,
            env: env.clone(),
            metadata: Arc::clone(metadata),
            changes: Mutex::new(()),
            index: Mutex::new(index),
            is_in_cluster: settings.etcd().is_some(),
        }))
    }

    /// A `lifetime_ms` that is not positive selects the maximum. Blocks.
    pub fn create(
        &self,
        owner: Principal,
        requester: Principal,
        renewers: impl Iterator<Item = Principal>,
        lifetime_ms: i64,
    ) -> Result<DelegationToken, TokenError> {
        let now = self.env.clock.wall();
        let end = now.get().saturating_add(requested(lifetime_ms, self.lifetime_ms_max));
        let mut token = DelegationToken {
            id: self.env.random.uuid().to_string(),
            owner,
            requester,
            // This many renewers already exceed the size limit.
            renewers: renewers.take(RECORD_BYTES_MAX).collect(),
            issued_at: now,
            lifetime_ends_at: Timestamp::new(end),
            expires_at: now,
        };
        token.expire_after(now, self.period_ms_max);
        if !token.parties().all(Principal::is_user) {
            return Err(TokenError::PrincipalType);
        }
        if !tokens_supported(self.metadata.image().metadata_version()) {
            return Err(TokenError::MetadataVersion);
        }
        let record = tokens::upsert(&token);
        if record.value.len() > RECORD_BYTES_MAX {
            return Err(TokenError::TooLarge);
        }
        let (_changes, mut index) = self.lock();
        index.admit(&token.requester, self.tokens_max)?;
        self.write([record])?;
        index.add(&self.key, &token);
        Ok(token)
    }

    /// A `period_ms` that is not positive selects the maximum. Blocks.
    pub fn renew(
        &self,
        caller: &Principal,
        hmac: &[u8],
        period_ms: i64,
    ) -> Result<DelegationToken, TokenError> {
        let (_changes, index) = self.lock();
        let mut token = self.find(&index, hmac)?;
        let now = self.env.clock.wall();
        token.time_left(now).ok_or(TokenError::Expired)?;
        if !token.is_renewable_by(caller) {
            return Err(TokenError::OwnerMismatch);
        }
        token.expire_after(now, requested(period_ms, self.period_ms_max));
        self.write([tokens::upsert(&token)])?;
        Ok(token)
    }

    /// A negative `period_ms` removes the token. As in Kafka, only the token's lifetime limits any
    /// other. `caller` is `None` if its right has been established otherwise. Blocks.
    pub fn expire(
        &self,
        caller: Option<&Principal>,
        hmac: &[u8],
        period_ms: i64,
    ) -> Result<DelegationToken, TokenError> {
        let (_changes, mut index) = self.lock();
        let mut token = self.find(&index, hmac)?;
        let now = self.env.clock.wall();
        if caller.is_some_and(|caller| !token.is_renewable_by(caller)) {
            return Err(TokenError::OwnerMismatch);
        }
        if period_ms < 0 {
            self.write([tokens::remove(&token.id)])?;
            index.remove(&self.key, &token);
            return Ok(DelegationToken { expires_at: now, ..token });
        }
        token.time_left(now).ok_or(TokenError::Expired)?;
        token.expire_after(now, period_ms);
        self.write([tokens::upsert(&token)])?;
        Ok(token)
    }

    /// Removes the tokens that have expired. Blocks.
    pub fn remove_expired(&self) {
        let find_expired = || {
            let image = self.metadata.image();
            let now = self.env.clock.expiry_time();
            image.tokens().filter(|token| token.time_left(now).is_none()).collect::<Vec<_>>()
        };
        if find_expired().is_empty() {
            return;
        }
        let (_changes, mut index) = self.lock();
        let expired = find_expired();
        if expired.is_empty() {
            return;
        }
        match self.write(expired.iter().map(|token| tokens::remove(&token.id))) {
            Ok(()) => {
                expired.iter().for_each(|token| index.remove(&self.key, token));
                info!(tokens = expired.len(), "removed expired delegation tokens");
            }
            Err(error) => {
                warn!(%error, "failed to remove expired delegation tokens; retrying at the next check");
            }
        }
    }

    /// Keeps the tokens from changing, and returns the index of the current ones. Blocks.
    fn lock(&self) -> (impl Sized, MutexGuard<'_, Index>) {
        let changes = self.metadata.lock_changes(&self.changes);
        let mut index = self.index.lock();
        let image = self.metadata.image();
        if self.is_in_cluster || index.ids.len() != image.token_records().count() {
            index.rebuild(&self.key, &image);
        }
        (changes, index)
    }

    fn find(&self, index: &Index, hmac: &[u8]) -> Result<DelegationToken, TokenError> {
        let id = index.ids.get(&HmacDigest::of(hmac));
        id.and_then(|id| self.metadata.image().token(id)).ok_or(TokenError::NotFound)
    }

    fn write(&self, records: impl IntoIterator<Item = OpaqueChange>) -> Result<(), MetadataError> {
        self.metadata.append(records.into_iter().map(MetadataRecord::Opaque).collect())
    }
}

impl Index {
    fn rebuild(&mut self, key: &TokenKey, image: &Image) {
        self.ids.clear();
        self.counts.clear();
        image.tokens().for_each(|token| self.add(key, &token));
    }

    fn admit(&mut self, requester: &Principal, tokens_max: usize) -> Result<(), TokenError> {
        let per_requester_max = tokens_max / REQUESTER_SHARES;
        let own = self.counts.get(requester).copied().unwrap_or(0);
        if self.ids.len() < tokens_max && own < per_requester_max {
            return Ok(());
        }
        if !mem::replace(&mut self.is_limit_logged, true) {
            warn!(
                requester = ?requester.to_string(),
                "rejecting a delegation token: the limit is {tokens_max} tokens, and \
                 {per_requester_max} per requester; expire some, or raise highwater.memory.bytes"
            );
        }
        Err(TokenError::TooMany)
    }

    fn add(&mut self, key: &TokenKey, token: &DelegationToken) {
        self.ids.insert(HmacDigest::of(key.hmac(&token.id).expose()), token.id.clone());
        *self.counts.entry(token.requester.clone()).or_default() += 1;
    }

    fn remove(&mut self, key: &TokenKey, token: &DelegationToken) {
        self.ids.remove(&HmacDigest::of(key.hmac(&token.id).expose()));
        if let Some(count @ 2..) = self.counts.get_mut(&token.requester) {
            *count -= 1;
        } else {
            self.counts.remove(&token.requester);
        }
        self.is_limit_logged = false;
    }
}

fn requested(period_ms: i64, limit_ms: i64) -> i64 {
    if period_ms > 0 { period_ms.min(limit_ms) } else { limit_ms }
}
