//! Logging in, and describing and changing SCRAM users.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_env::Shutdown;
use highwater_metadata::Image;
use highwater_metadata::scram::{ScramChange, ScramChangeError, StoredCredentials};
use highwater_security::acl::{Operation, Resource};
use highwater_security::sasl::scram::password::PasswordCheck;
use highwater_security::sasl::scram::{Credentials, ScramMechanism, ScramUser};
use highwater_security::sasl::{
    Context, Exchange, Mechanism, Rejection, SaslListener, Step, StoredCredential,
};
use highwater_security::{Principal, Secret};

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
