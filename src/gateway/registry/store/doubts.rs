//! What the state cannot vouch for, because records were lost before it has applied them. Pure.
//!
//! - A subject that names no context stands for the first subject of that name in any context. Lost
//!   records may have been all the records of that subject, so no other may be used in its place.
//! - Lost records may have deleted such a subject, or changed an alias. So an id that another
//!   context has too is in doubt if lost offsets follow the record that selects its context.
//! - Lost records may have set the compatibility level of any scope. So a level is in doubt until
//!   it is set again.
//! - A reference names a version only by its number. Lost records between those of the version and
//!   of the referrer may have deleted it permanently, and given the number to another schema.
//!
//! A write moves the record of a version, which would create or hide such a gap. So it is refused
//! for a version in doubt, and adds a [`Confirmation`] for any other. Only an import ends a doubt.
//!
//! Damage may hide records that a repair brings back. A write with the key of one would replace it,
//! so no version is added or deleted, and no config set, until then.

use std::sync::Arc;

use highwater_gateway_service::error::ApiError;

use super::model::SchemaVersion;
use super::names::{self, DEFAULT_CONTEXT};
use super::record::Record;
use super::state::State;

/// The version and the id in the confirmation of a scope's compatibility level. No version has this
/// number.
const LEVEL: i32 = 0;

/// Says that the referrers of a version mean the schema `id`. A further loss makes it void.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmation {
    pub(super) id: i32,
    /// The number of offsets that were lost when it was written.
    pub(super) lost_offsets: i64,
    /// The offset after the last of them.
    pub(super) lost_end: i64,
    /// An import vouches for the lost referrers too, and any other write only for the stored ones.
    pub(super) is_imported: bool,
}

#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "Version {version} of subject '{subject}' (id {id}) is in doubt: lost records of _schemas may \
     have replaced it; import the schema that its referrers mean, with its id and this version"
)]
pub(crate) struct VersionInDoubt {
    subject: Arc<str>,
    version: i32,
    id: i32,
}

#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "Schema {id} of subject '{subject}' is in doubt: another context has that id too, and lost \
     records of _schemas may have deleted version {version}; if the subject's data has this \
     schema, import it with its id and this version"
)]
pub(crate) struct IdInDoubt {
    subject: Arc<str>,
    version: i32,
    id: i32,
}

/// Why the record of a version must not be written again.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Immovable {
    #[error(transparent)]
    Version(#[from] VersionInDoubt),
    #[error(transparent)]
    Id(#[from] IdInDoubt),
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "No version can be added or deleted, and no config set, while _schemas is damaged, because the \
     damage may hide records; stop the broker and run `highwater repair`, or in a cluster \
     `highwater cluster repair --read-segments`"
)]
pub(crate) struct UnrepairedDamage;

impl From<UnrepairedDamage> for ApiError {
    fn from(damage: UnrepairedDamage) -> Self {
        ApiError::new(42205, damage)
    }
}

/// Confluent's code for an unknown version.
impl From<VersionInDoubt> for ApiError {
    fn from(doubt: VersionInDoubt) -> Self {
        ApiError::new(40402, doubt)
    }
}

impl State {
    /// True if records were lost before they were applied.
    pub(crate) fn has_missed_records(&self) -> bool {
        !self.missed.is_empty()
    }

    pub(crate) fn check_undamaged(&self) -> Result<(), UnrepairedDamage> {
        if self.losses.has_damage() { Err(UnrepairedDamage) } else { Ok(()) }
    }

    /// True if `subject` is an alias that lost records may have changed.
    pub(crate) fn is_alias_in_doubt(&self, subject: &str) -> bool {
        self.has_missed_records()
            && self.settings.configs.get(subject).is_some_and(|config| {
                config.alias.is_some()
                    && config.offset.is_some_and(|offset| self.missed.follows(offset))
            })
    }

    /// True unless the level that applies to `subject` was set after the last loss was noticed.
    pub(crate) fn is_level_in_doubt(&self, subject: &str) -> bool {
        if !self.has_missed_records() {
            return false;
        }
        let Some(scope) = self.settings.scope_of_level(subject) else { return true };
        self.confirmations.get(&(Arc::from(scope), LEVEL)) != Some(&self.confirmation(LEVEL))
    }

    /// The record that goes with setting the level of `scope`, if that matters.
    pub(crate) fn confirmation_of_level(&self, scope: &str) -> Option<Record> {
        (!self.losses.is_empty()).then(|| Record::ConfirmVersion {
            subject: scope.to_owned(),
            version: LEVEL,
            confirmation: Some(self.confirmation(LEVEL)),
        })
    }

    pub(crate) fn is_id_in_other_context(&self, context: &str, id: i32) -> bool {
        self.definitions_with_id(id).any(|definition| *definition.context != *context)
    }

    /// Fails if data that has the id and the subject of `own` may be of another context.
    pub(crate) fn check_own_id(&self, own: &SchemaVersion) -> Result<(), IdInDoubt> {
        if self.is_context_in_doubt(&own.subject)
            // A soft deletion has moved the record, perhaps before the other context had the id.
            && (own.is_deleted || self.missed.follows(own.offset))
            && self.is_id_in_other_context(DEFAULT_CONTEXT, own.id)
        {
            let subject = Arc::clone(&own.subject);
            return Err(IdInDoubt { subject, version: own.version, id: own.id });
        }
        Ok(())
    }

    /// True if a lost schema may have referred to another one under the number of `version`.
    pub(crate) fn needs_import(&self, version: &SchemaVersion) -> bool {
        self.has_missed_records()
            && !self.confirmation_of(version).is_some_and(|found| found.is_imported)
    }

    /// True if an import may give the number of `version` to another schema.
    pub(crate) fn is_replaceable(&self, version: &SchemaVersion) -> bool {
        self.check_version(version).is_err()
            || (self.needs_import(version) && self.referrers(version).next().is_none())
    }

    /// True if `scope` may stand for a subject in a context that the state does not know about.
    pub(crate) fn is_context_in_doubt(&self, scope: &str) -> bool {
        self.has_missed_records()
            && names::context_of(scope) == DEFAULT_CONTEXT
            && !names::is_context(scope)
    }

    /// Fails if a schema that refers to `target` may mean another one.
    pub(crate) fn check_version(&self, target: &SchemaVersion) -> Result<(), VersionInDoubt> {
        let is_separated =
            |referrer: &SchemaVersion| self.missed.lies_between(target.offset, referrer.offset);
        if self.missed.is_empty()
            || self.confirmation_of(target).is_some()
            || !self.referrers(target).any(is_separated)
        {
            return Ok(());
        }
        let subject = Arc::clone(&target.subject);
        Err(VersionInDoubt { subject, version: target.version, id: target.id })
    }

    /// Fails if `version`, or a version that it refers to, is in doubt.
    pub(crate) fn check_movable(&self, version: &SchemaVersion) -> Result<(), Immovable> {
        self.linked_targets(version).try_for_each(|target| self.check_version(target))?;
        Ok(self.check_own_id(version)?)
    }

    pub(super) fn versions_in_doubt(&self) -> impl Iterator<Item = &SchemaVersion> {
        let count = if self.missed.is_empty() { 0 } else { usize::MAX };
        let versions = self.versions_in(names::ALL_CONTEXTS).take(count);
        versions.filter(|version| self.check_version(version).is_err())
    }

    /// The record by which an import vouches for `imported`, if that matters.
    pub(crate) fn confirmation_of_import(&self, imported: &SchemaVersion) -> Option<Record> {
        let confirmation = || Confirmation { is_imported: true, ..self.confirmation(imported.id) };
        (!self.losses.is_empty()).then(|| confirmation().record(imported))
    }

    /// The records that keep the trusted versions trusted when `records` are written.
    pub(super) fn confirmations_for(&self, records: &[Record]) -> Vec<Record> {
        if self.losses.is_empty() || self.losses.has_damage() {
            return Vec::new();
        }
        let written = records.iter().filter_map(|record| match record {
            Record::Schema(version) => Some(version),
            _ => None,
        });
        written
            .flat_map(|version| self.linked_targets(version))
            .filter(|target| self.confirmation_of(target).is_none())
            .filter(|target| self.check_version(target).is_ok())
            .map(|target| self.confirmation(target.id).record(target))
            .collect()
    }

    /// The stored versions that `version` refers to, and itself if it has referrers.
    fn linked_targets<'a>(
        &'a self,
        version: &'a SchemaVersion,
    ) -> impl Iterator<Item = &'a SchemaVersion> {
        let definition = &version.definition;
        let own = self.version(&version.subject, version.version);
        let own = own.filter(|own| self.referrers(own).next().is_some());
        let targets = definition.references.iter().filter_map(|reference| {
            self.version(&definition.subject_of(reference), reference.version)
        });
        own.into_iter().chain(targets)
    }

    /// The stored confirmation of `target`, unless it is void.
    fn confirmation_of(&self, target: &SchemaVersion) -> Option<Confirmation> {
        let found = *self.confirmations.get(&(Arc::clone(&target.subject), target.version))?;
        let current =
            Confirmation { is_imported: found.is_imported, ..self.confirmation(target.id) };
        (found == current).then_some(found)
    }

    fn confirmation(&self, id: i32) -> Confirmation {
        Confirmation {
            id,
            lost_offsets: self.losses.offset_count(),
            lost_end: self.losses.end(),
            is_imported: false,
        }
    }
}

impl Confirmation {
    fn record(self, target: &SchemaVersion) -> Record {
        Record::ConfirmVersion {
            subject: target.subject.to_string(),
            version: target.version,
            confirmation: Some(self),
        }
    }
}
