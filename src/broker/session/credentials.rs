//! Logging in, and the stored credentials: SCRAM users and delegation tokens.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_config::{BrokerSettings, Layers};
use highwater_env::Shutdown;
use highwater_metadata::scram::{ScramChange, ScramChangeError, StoredCredentials};
use highwater_metadata::tokens::{TokenError, TokenStore};
use highwater_metadata::{Image, MetadataStore};
use highwater_security::acl::{Operation, Resource, ResourceType};
use highwater_security::sasl::scram::password::PasswordCheck;
use highwater_security::sasl::scram::{Credentials, ScramMechanism, ScramUser};
use highwater_security::sasl::{
    Context, DelegationToken, Exchange, Mechanism, Rejection, SaslListener, Step, StoredCredential,
};
use highwater_security::{Principal, Secret};
use highwater_types::Timestamp;
use parking_lot::{Mutex, MutexGuard};

use super::{Caller, Denied, ListenerId, MetadataView, Session};

impl Session {
    pub fn sasl_listeners(&self) -> &[Arc<SaslListener>] {
        self.broker().sasl.get().map_or(&[], |listeners| listeners.all())
    }

    pub fn sasl_listener(&self) -> Option<&Arc<SaslListener>> {
        let ListenerId::Kafka(index) = self.caller().listener else { return None };
        self.broker().sasl.get()?.get(index)
    }

    /// Evaluates a token against the current credentials, which never leave the broker.
    pub fn sasl_step(&self, exchange: &mut Exchange, token: &[u8]) -> Result<Step, Rejection> {
        let broker = self.broker();
        let image = broker.metadata.image();
        // It is random and stored, and no response to an unauthenticated client has it.
        let node_secret = &broker.metadata.directory_id().to_bytes();
        let credentials = StoredCredentials { image: &image, tokens: broker.tokens.as_deref() };
        let random = &*broker.env.random;
        exchange
            .step(token, &Context { credentials, node_secret, random, now: self.clock().wall() })
    }

    /// Returns the session that replaces this one once its caller has authenticated.
    pub fn authenticated_as(&self, principal: Principal) -> Self {
        self.authenticated_with(principal, None)
    }

    /// Like [`Self::authenticated_as`], for a login that may be with a stored credential.
    pub fn authenticated_with(
        &self,
        principal: Principal,
        credential: Option<StoredCredential>,
    ) -> Self {
        let caller = Caller { principal, credential, ..self.caller().clone() };
        let session = Self::new(Arc::clone(self.broker()), caller);
        session.inner.hints.adopt(&self.inner.hints);
        session.inner.share_sessions.adopt(&self.inner.share_sessions);
        if let Some(connection) = self.connection() {
            session.join_connection(connection);
        }
        session
    }

    /// Returns a signal that is requested when `credential` is deleted. A front end must then end
    /// what the login has opened. `None` if logins outlive their credentials.
    pub fn watch_credential(&self, credential: &StoredCredential) -> Option<Shutdown> {
        let broker = self.broker();
        Some(broker.revocations.as_ref()?.watch(&broker.metadata, credential))
    }

    pub fn describe_scram_users(&self) -> Result<ScramUsers, Denied> {
        self.authorize(Operation::Describe, Resource::CLUSTER)?;
        Ok(ScramUsers(self.metadata()))
    }

    /// Returns one result for each user. Blocks until the metadata log is synced.
    pub fn alter_scram_users<'a>(
        &self,
        changes: impl Iterator<Item = ScramChange<'a>>,
    ) -> Result<BTreeMap<&'a str, Result<(), ScramChangeError>>, Denied> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        let broker = self.broker();
        let _changes = broker.admin.lock_changes();
        let image = broker.metadata.image();
        let mut described = BTreeMap::new();
        let changes = changes.inspect(|change| described.extend(describe_change(&image, change)));
        let planned = image.plan_scram_changes(changes);
        let mut records: Vec<_> = planned.values().flatten().cloned().collect();
        if broker.revocations.is_some() {
            records.extend(image.plan_token_removals(&records));
        }
        drop(image);
        let written = broker.metadata.change_scram_users(records).map_err(ScramChangeError::from);
        for (user, _) in planned.iter().filter(|(_, plan)| written.is_ok() && plan.is_ok()) {
            if let Some((action, mechanism)) = described.get(user) {
                self.audit_with(action, user, mechanism.name());
            }
        }
        let result = |plan: Result<_, _>| plan.and(written.clone());
        Ok(planned.into_iter().map(|(name, plan)| (name, result(plan))).collect())
    }

    /// Looks up the credentials of `user` for a login with the password itself, as over HTTP.
    /// `None` if the caller's listener has no SCRAM.
    pub fn password_check(&self, user: &str, password: Secret) -> Option<PasswordCheck> {
        let scram = self.sasl_listener()?.mechanisms().filter_map(|mechanism| match mechanism {
            Mechanism::Scram(mechanism) => Some(mechanism),
            _ => None,
        });
        let image = self.broker().metadata.image();
        PasswordCheck::new(&*image, &scram.collect::<Vec<_>>(), user, password)
    }
}

/// The user, and for the audit log what happens to which credential. `None` for an invalid change.
fn describe_change<'a>(
    stored: &Image,
    change: &ScramChange<'a>,
) -> Option<(&'a str, (&'static str, ScramMechanism))> {
    Some(match change {
        ScramChange::Delete { name, mechanism } => {
            let mechanism = ScramUser::validate_key(name, *mechanism).ok()?;
            (*name, ("deleted a SCRAM credential", mechanism))
        }
        ScramChange::Upsert { name, user } => {
            let mechanism = user.as_ref().ok()?.mechanism;
            let action = match stored.find(name, mechanism) {
                Some(_) => "replaced a SCRAM credential",
                None => "created a SCRAM credential",
            };
            (*name, (action, mechanism))
        }
    })
}

/// The SCRAM users at one point in time, without their keys.
#[derive(Debug)]
pub struct ScramUsers(MetadataView);

impl ScramUsers {
    /// The names in ascending order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let mut previous = None;
        let names = self.0.image.scram_records().map(|(name, _)| name);
        names.filter(move |name| previous.replace(*name) != Some(name))
    }

    /// The mechanisms of a user with their iterations; empty if the user does not exist.
    pub fn credentials(&self, name: &str) -> Vec<(ScramMechanism, i32)> {
        let image = &*self.0.image;
        let describe = |mechanism| Some((mechanism, image.find(name, mechanism)?.iterations));
        ScramMechanism::ALL.into_iter().filter_map(describe).collect()
    }
}

/// Delegation tokens.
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

/// Tells the connections of a SCRAM user or a delegation token when that is deleted. It has one
/// signal for each stored credential that has been used to log in. The size limits of the metadata
/// bound their number.
#[derive(Debug, Default)]
pub(crate) struct Revocations(Mutex<HashMap<StoredCredential, Shutdown>>);

impl Revocations {
    /// Returns `None` if logins are to outlive their credentials.
    pub(crate) fn configured(
        settings: &BrokerSettings,
        metadata: &MetadataStore,
    ) -> Option<Arc<Self>> {
        let layers = Layers::from_statics(&settings.statics);
        if !layers.flag("highwater.revoke.deleted.credentials") {
            return None;
        }
        let revocations = Arc::new(Self::default());
        let listener = Arc::clone(&revocations);
        metadata.subscribe(Box::new(move |old, new| {
            if !Arc::ptr_eq(&old.opaque, &new.opaque) {
                listener.revoke_missing(new);
            }
        }));
        Some(revocations)
    }

    /// Returns a signal that is requested once `credential` is gone, which it may be already.
    pub(crate) fn watch(
        &self,
        metadata: &MetadataStore,
        credential: &StoredCredential,
    ) -> Shutdown {
        let mut signals = self.0.lock();
        // An image is published before its listeners run, so under the lock no deletion is missed.
        if metadata.image().has_credential(credential) {
            return signals.entry(credential.clone()).or_default().clone();
        }
        let revoked = Shutdown::default();
        revoked.request();
        revoked
    }

    fn revoke_missing(&self, image: &Image) {
        let mut signals = self.0.lock();
        for (_, signal) in signals.extract_if(|credential, _| !image.has_credential(credential)) {
            signal.request();
        }
    }
}
