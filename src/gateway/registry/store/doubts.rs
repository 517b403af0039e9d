//! What the state cannot vouch for, because records were lost before it has applied them. Pure.
//!
//! - A subject that names no context stands for the first subject of that name in any context. Lost
//!   records may have been all the records of that subject, so no other may be used in its place.
//! - A reference names a version only by its number. Lost records between those of the version and
//!   of the referrer may have deleted it permanently, and given the number to another schema.
//!
//! A write moves the record of a version, which would create or hide such a gap. So it is refused
//! for a version in doubt, and adds a [`Confirmation`] for any other. Only an import ends a doubt.

use std::sync::Arc;

use highwater_gateway_service::error::ApiError;

use super::model::SchemaVersion;
use super::names::{self, DEFAULT_CONTEXT};
use super::record::Record;
use super::state::State;

/// Says that the referrers of a version mean the schema `id`. A further loss makes it void.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Confirmation {
    pub(super) id: i32,
    /// The number of offsets that were lost when it was written.
    pub(super) lost_offsets: i64,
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

/// Confluent's code for an unknown version.
impl From<VersionInDoubt> for ApiError {
    fn from(doubt: VersionInDoubt) -> Self {
        ApiError::new(40402, doubt)
    }
}

impl State {
    /// True if `scope` may stand for a subject in a context that the state does not know about.
    pub(crate) fn is_context_in_doubt(&self, scope: &str) -> bool {
        !self.missed.is_empty()
            && names::context_of(scope) == DEFAULT_CONTEXT
            && !names::is_context(scope)
    }

    /// Fails if a schema that refers to `target` may mean another one.
    pub(crate) fn check_version(&self, target: &SchemaVersion) -> Result<(), VersionInDoubt> {
        let is_separated =
            |referrer: &SchemaVersion| self.missed.lies_between(target.offset, referrer.offset);
        if self.missed.is_empty()
            || self.is_confirmed(target, self.missed.offset_count())
            || !self.referrers(target).any(is_separated)
        {
            return Ok(());
        }
        let subject = Arc::clone(&target.subject);
        Err(VersionInDoubt { subject, version: target.version, id: target.id })
    }

    /// Fails if `version`, or a version that it refers to, is in doubt.
    pub(crate) fn check_movable(&self, version: &SchemaVersion) -> Result<(), VersionInDoubt> {
        self.linked_targets(version).try_for_each(|target| self.check_version(target))
    }

    pub(super) fn versions_in_doubt(&self) -> impl Iterator<Item = &SchemaVersion> {
        let count = if self.missed.is_empty() { 0 } else { usize::MAX };
        let versions = self.versions_in(names::ALL_CONTEXTS).take(count);
        versions.filter(|version| self.check_version(version).is_err())
    }

    /// The record by which an import vouches for `imported`, if that matters.
    pub(crate) fn confirmation_of_import(&self, imported: &SchemaVersion) -> Option<Record> {
        let matters = !self.losses.is_empty() && self.referrers(imported).next().is_some();
        matters.then(|| self.confirmation(imported))
    }

    /// The records that keep the trusted versions trusted when `records` are written.
    pub(super) fn confirmations_for(&self, records: &[Record]) -> Vec<Record> {
        if self.losses.is_empty() {
            return Vec::new();
        }
        let lost_offsets = self.losses.offset_count();
        let written = records.iter().filter_map(|record| match record {
            Record::Schema(version) => Some(version),
            _ => None,
        });
        written
            .flat_map(|version| self.linked_targets(version))
            .filter(|target| !self.is_confirmed(target, lost_offsets))
            .filter(|target| self.check_version(target).is_ok())
            .map(|target| self.confirmation(target))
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

    fn is_confirmed(&self, target: &SchemaVersion, lost_offsets: i64) -> bool {
        let found = self.confirmations.get(&(Arc::clone(&target.subject), target.version));
        found.is_some_and(|found| found.id == target.id && found.lost_offsets >= lost_offsets)
    }

    fn confirmation(&self, target: &SchemaVersion) -> Record {
        let confirmation = Confirmation { id: target.id, lost_offsets: self.losses.offset_count() };
        Record::ConfirmVersion {
            subject: target.subject.to_string(),
            version: target.version,
            confirmation: Some(confirmation),
        }
    }
}
