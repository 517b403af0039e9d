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

use std::collections::BTreeSet;
use std::fmt;
use std::iter::once;
use std::ops::Range;
use std::sync::Arc;

use highwater_gateway_service::error::ApiError;
use highwater_types::Offset;

use super::model::SchemaVersion;
use super::names::{self, DEFAULT_CONTEXT};
use super::record::Record;
use super::state::State;

/// The version and the id in the confirmation of a scope's compatibility level. No version has this
/// number.
const LEVEL: i32 = 0;

/// Further ranges are merged with a neighbour, which overestimates the loss.
const RANGES_MAX: usize = 1_000;

/// The most ids that are skipped for one range. A repair can cover far more offsets than a registry
/// can have ids, and would use them all up.
const IDS_PER_RANGE_MAX: i64 = 10_000_000;

/// The most ranges that a message names.
const NAMED_RANGES_MAX: usize = 5;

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

/// The offsets of `_schemas` whose records are lost, and the ids that they may have had.
///
/// A record raises the highest id of its context by at most one, unless it is an import. So an id
/// is unused if it exceeds the highest known one by more than the number of lost offsets, and also
/// exceeds the number of offsets up to the last lost one: another registry leaves no trace of the
/// ids that it has deleted. That follows from the log alone, which makes it the same after a
/// restart and on every broker.
#[derive(Debug, Default)]
pub(super) struct Losses {
    log_start_offset: i64,
    /// In ascending order.
    ranges: Vec<Range<i64>>,
    /// The end of the last range that is damage, which a repair may turn back into records.
    damaged_end: i64,
}

impl Losses {
    pub(super) fn note_log_start(&mut self, offset: i64) {
        self.log_start_offset = self.log_start_offset.max(offset);
    }

    pub(super) fn add_damage(&mut self, offsets: Range<Offset>) {
        self.damaged_end = self.damaged_end.max(offsets.end.get());
        self.add(offsets);
    }

    pub(super) fn has_damage(&self) -> bool {
        self.damaged_end > self.log_start_offset
    }

    pub(super) fn add(&mut self, offsets: Range<Offset>) {
        let new = offsets.start.get()..offsets.end.get();
        let first = self.ranges.partition_point(|range| range.end < new.start);
        let mut replaced = first..self.ranges.partition_point(|range| range.start <= new.end);
        if replaced.is_empty() && self.ranges.len() >= RANGES_MAX {
            replaced = first.saturating_sub(1)..first.max(1);
        }
        let merged = self
            .ranges
            .drain(replaced.clone())
            .fold(new, |merged, old| merged.start.min(old.start)..merged.end.max(old.end));
        self.ranges.insert(replaced.start, merged);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges_from(0).next().is_none()
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        self.ranges_from(0).any(|range| range.contains(&offset.get()))
    }

    /// The offsets may be in either order.
    fn lies_between(&self, one: Offset, other: Offset) -> bool {
        let next = self.ranges_from(one.min(other).get()).next();
        next.is_some_and(|range| range.start < one.max(other).get())
    }

    fn follows(&self, offset: Offset) -> bool {
        self.end() > offset.get() + 1
    }

    /// The offset after the last lost one, or 0.
    pub(super) fn end(&self) -> i64 {
        self.ranges.last().map_or(0, |range| range.end).max(self.log_start_offset)
    }

    fn offset_count(&self) -> i64 {
        self.ranges_from(0).map(|range| range.end - range.start).sum()
    }

    /// The highest id that a context may have issued. `max_id` covers the records before the offset
    /// `covered_end`, and all readable ones. A lost record may have passed over the ids of other
    /// contexts, which `others` returns.
    pub(super) fn highest_possible_id(
        &self,
        max_id: i32,
        covered_end: i64,
        others: impl FnOnce() -> BTreeSet<i32>,
    ) -> i64 {
        let lost = self.id_count_from(covered_end);
        let others = if lost > 0 { others() } else { BTreeSet::new() };
        let passed_over = others.into_iter().filter(|id| *id > max_id);
        let after_known = passed_over
            .fold(i64::from(max_id) + lost, |last, id| last + i64::from(i64::from(id) <= last));
        let lost_end = self.ranges_from(covered_end).last().map_or(0, |range| range.end);
        let highest = after_known.max(id_count(0..lost_end));
        if self.log_start_offset <= covered_end {
            return highest;
        }
        // The start of the log may have had the only trace of an earlier skip. Each of its offsets
        // then stands for one id that was issued and one that was skipped.
        highest.max(2 * id_count(0..self.log_start_offset))
    }

    /// The most ids that the lost records from the offset `first` on have issued.
    fn id_count_from(&self, first: i64) -> i64 {
        self.ranges_from(first).map(id_count).sum()
    }

    fn ranges_from(&self, first: i64) -> impl Iterator<Item = Range<i64>> {
        let start = self.log_start_offset.max(first);
        let later = self.ranges.iter().map(move |range| range.start.max(start)..range.end);
        once(first..start).chain(later).filter(|range| !range.is_empty())
    }
}

impl fmt::Display for Losses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names = self.ranges_from(0).map(|range| match range.end - 1 {
            last if last == range.start => last.to_string(),
            last => format!("{} to {last}", range.start),
        });
        f.write_str(&Vec::from_iter(names.by_ref().take(NAMED_RANGES_MAX)).join(", "))?;
        if names.next().is_some() { f.write_str(" and more") } else { Ok(()) }
    }
}

fn id_count(offsets: Range<i64>) -> i64 {
    (offsets.end - offsets.start).min(IDS_PER_RANGE_MAX)
}
