//! The SCRAM users of an image, and the rules for changing them (Kafka's `ScramControlManager`).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use highwater_security::sasl::scram::{
    Credentials, InvalidCredential, ScramCredential, ScramMechanism, ScramUser,
};
use highwater_security::sasl::{DelegationToken, StoredCredential};
use highwater_security::{Principal, Secret};

use super::change::{ChangeError, SizeLimitExceeded};
use super::image::Image;
use super::records::{MetadataRecord, OpaqueKey, scram, scram_supported, tokens};
use super::tokens::TokenStore;

/// One entry of a request, before validation.
pub enum ScramChange<'a> {
    Delete { name: &'a str, mechanism: i8 },
    Upsert { name: &'a str, user: Result<ScramUser, InvalidCredential> },
}

/// Why a user was not changed. The messages are Kafka's.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ScramChangeError {
    #[error(transparent)]
    Invalid(#[from] InvalidCredential),
    #[error("A user credential cannot be altered twice in the same request")]
    Duplicate,
    #[error("Attempt to delete a user credential that does not exist")]
    NotFound,
    #[error("The current metadata.version does not support SCRAM")]
    MetadataVersion,
    #[error(transparent)]
    OverLimit(SizeLimitExceeded),
    #[error(transparent)]
    Storage(Arc<ChangeError>),
}

impl From<ChangeError> for ScramChangeError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::OverLimit(limit) => Self::OverLimit(limit),
            other => Self::Storage(Arc::new(other)),
        }
    }
}

impl Credentials for &Image {
    fn find(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        scram::decode(self.opaque.get(&OpaqueKey::Scram(user.to_owned(), mechanism as i8))?).ok()
    }
}

/// Everything with which a SCRAM client can log in.
pub struct StoredCredentials<'a> {
    pub image: &'a Image,
    /// `None` if delegation tokens are disabled.
    pub tokens: Option<&'a TokenStore>,
}

impl Credentials for StoredCredentials<'_> {
    fn find(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        self.image.find(user, mechanism)
    }

    fn find_token(&self, id: &str) -> Option<(DelegationToken, Secret)> {
        Some((self.image.token(id)?, self.tokens?.key.password(id)))
    }
}

impl Image {
    /// The user name and the encoded record of every credential, sorted by name.
    pub fn scram_records(&self) -> impl Iterator<Item = (&str, &[u8])> {
        let from_first = self.opaque.range(OpaqueKey::Scram(String::new(), i8::MIN)..);
        from_first.map_while(|(key, value)| match key {
            OpaqueKey::Scram(name, _) => Some((name.as_str(), &**value)),
            _ => None,
        })
    }

    /// A user exists for as long as it has a password for any mechanism.
    pub fn has_credential(&self, credential: &StoredCredential) -> bool {
        match credential {
            StoredCredential::User(name) => self.mechanism_count(name) > 0,
            StoredCredential::Token(id) => self.opaque.contains_key(&OpaqueKey::Token(id.clone())),
        }
    }

    /// The records that remove the tokens of the users whom `records` delete. They include those
    /// that a user has requested for another owner, because it has received their secrets.
    pub fn plan_token_removals(&self, records: &[MetadataRecord]) -> Vec<MetadataRecord> {
        let mut deleted = HashSet::new();
        let mut removals = BTreeMap::<&str, usize>::new();
        for record in records {
            if let MetadataRecord::Opaque(change) = record
                && let Some(OpaqueKey::Scram(name, _)) = &change.key
                && change.removes
            {
                let removed = removals.entry(name.as_str()).or_default();
                *removed += 1;
                if *removed == self.mechanism_count(name) {
                    deleted.insert(Principal::user(name.clone()));
                }
            }
        }
        if deleted.is_empty() {
            return Vec::new();
        }
        self.tokens()
            .filter(|token| deleted.contains(&token.owner) || deleted.contains(&token.requester))
            .map(|token| MetadataRecord::Opaque(tokens::remove(&token.id)))
            .collect()
    }

    fn mechanism_count(&self, name: &str) -> usize {
        let first = OpaqueKey::Scram(name.to_owned(), i8::MIN);
        self.opaque.range(first..=OpaqueKey::Scram(name.to_owned(), i8::MAX)).count()
    }

    /// Returns the record for each user. A user may be changed only once, even for two mechanisms.
    pub fn plan_scram_changes<'a>(
        &self,
        changes: impl Iterator<Item = ScramChange<'a>>,
    ) -> BTreeMap<&'a str, Result<MetadataRecord, ScramChangeError>> {
        let mut planned = BTreeMap::new();
        for change in changes {
            let (ScramChange::Delete { name, .. } | ScramChange::Upsert { name, .. }) = change;
            match planned.entry(name) {
                Entry::Vacant(entry) => _ = entry.insert(self.plan_scram_change(change)),
                Entry::Occupied(mut entry) if entry.get().is_ok() => {
                    *entry.get_mut() = Err(ScramChangeError::Duplicate);
                }
                Entry::Occupied(_) => {}
            }
        }
        planned
    }

    fn plan_scram_change(
        &self,
        change: ScramChange<'_>,
    ) -> Result<MetadataRecord, ScramChangeError> {
        if !scram_supported(self.metadata_version()) {
            return Err(ScramChangeError::MetadataVersion);
        }
        match change {
            ScramChange::Upsert { user, .. } => Ok(scram::upsert(&user?)),
            ScramChange::Delete { name, mechanism } => {
                let mechanism = ScramUser::validate_key(name, mechanism)?;
                // Kafka's controller fails on replaying the removal of what it does not have.
                self.find(name, mechanism).ok_or(ScramChangeError::NotFound)?;
                Ok(scram::remove(name, mechanism))
            }
        }
    }
}
