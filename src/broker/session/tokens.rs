//! Creating, renewing, expiring and describing delegation tokens.

use std::sync::Arc;

use highwater_metadata::tokens::{TokenError, TokenStore};
use highwater_security::acl::{Operation, Resource, ResourceType};
use highwater_security::sasl::{DelegationToken, StoredCredential};
use highwater_security::{Principal, Secret};
use highwater_types::Timestamp;
use parking_lot::MutexGuard;

use super::Session;

impl Session {
    /// Returns the new token and its HMAC. Blocks until the metadata log is synced.
    pub fn create_token(
        &self,
        owner: &Principal,
        renewers: impl Iterator<Item = Principal>,
        lifetime_ms: i64,
    ) -> Result<(DelegationToken, Secret), TokenError> {
        let store = self.token_store()?;
        let requester = &self.caller().principal;
        if owner != requester {
            let authorized = self.authorize(Operation::CreateTokens, user(&owner.to_string()));
            authorized.map_err(|_| TokenError::Denied)?;
        }
        let _users = self.lock_users()?;
        let token = store.create(owner.clone(), requester.clone(), renewers, lifetime_ms)?;
        self.audit_token("created a delegation token", &token);
        let hmac = store.key.hmac(&token.id);
        Ok((token, hmac))
    }

    /// Returns the new expiry time. Blocks until the metadata log is synced.
    pub fn renew_token(&self, hmac: &[u8], period_ms: i64) -> Result<Timestamp, TokenError> {
        let _users = self.lock_users()?;
        let token = self.token_store()?.renew(&self.caller().principal, hmac, period_ms)?;
        self.audit_token("renewed a delegation token", &token);
        Ok(token.expires_at)
    }

    /// Returns the new expiry time. Blocks until the metadata log is synced.
    pub fn expire_token(&self, hmac: &[u8], period_ms: i64) -> Result<Timestamp, TokenError> {
        // Unlike in Kafka, a super user may remove any token. Its owner may no longer exist.
        let is_super_user = self.subject().is_some_and(|subject| subject.identity.is_super_user);
        let caller = (period_ms >= 0 || !is_super_user).then(|| &self.caller().principal);
        let _users = self.lock_users()?;
        let token = self.token_store()?.expire(caller, hmac, period_ms)?;
        self.audit_token("expired a delegation token", &token);
        Ok(token.expires_at)
    }

    /// The number of all tokens and the size of their records, for reserving memory.
    pub fn token_sizes(&self) -> Result<(usize, usize), TokenError> {
        self.token_store()?;
        let image = self.broker().metadata.image();
        let sizes = image.token_records().map(<[u8]>::len);
        Ok(sizes.fold((0, 0), |(count, bytes), len| (count + 1, bytes + len)))
    }

    /// The tokens that the caller may see and `is_wanted` selects, with their HMACs, sorted by id.
    pub fn describe_tokens(
        &self,
        is_wanted: impl Fn(&DelegationToken) -> bool,
    ) -> Result<Vec<(DelegationToken, Secret)>, TokenError> {
        let store = self.token_store()?;
        let image = self.broker().metadata.image();
        let visible = image.tokens().filter(|token| is_wanted(token) && self.may_see(token));
        let with_hmacs = visible.map(|token| {
            let hmac = store.key.hmac(&token.id);
            (token, hmac)
        });
        Ok(with_hmacs.collect())
    }

    fn may_see(&self, token: &DelegationToken) -> bool {
        let by_id = Resource { resource_type: ResourceType::DelegationToken, name: &token.id };
        token.parties().any(|party| *party == self.caller().principal)
            || self.allows(Operation::Describe, by_id)
            || self.allows(Operation::DescribeTokens, user(&token.owner.to_string()))
    }

    /// A token must not beget others, or its lifetime would not be a limit.
    fn token_store(&self) -> Result<&Arc<TokenStore>, TokenError> {
        let caller = self.caller();
        let uses_token = matches!(caller.credential, Some(StoredCredential::Token(_)));
        if caller.principal == Principal::ANONYMOUS || uses_token {
            return Err(TokenError::NotAllowed);
        }
        self.broker().tokens.as_ref().ok_or(TokenError::Disabled)
    }

    /// Keeps users from being deleted meanwhile, so that no token is written after the removal of
    /// its owner's tokens. Fails if the caller has been deleted since its request began.
    fn lock_users(&self) -> Result<MutexGuard<'_, ()>, TokenError> {
        let users = self.broker().admin.changes.lock();
        let credential = self.caller().credential.as_ref();
        match credential.and_then(|credential| self.watch_credential(credential)) {
            Some(revoked) if revoked.is_requested() => Err(TokenError::NotAllowed),
            Some(_) | None => Ok(users),
        }
    }

    fn audit_token(&self, action: &'static str, token: &DelegationToken) {
        let DelegationToken { id, owner, expires_at, .. } = token;
        self.audit_with(action, id, format_args!("owner {owner}, expires at {}", expires_at.get()));
    }
}

/// `principal` includes its type, as in `User:alice`.
fn user(principal: &str) -> Resource<'_> {
    Resource { resource_type: ResourceType::User, name: principal }
}
