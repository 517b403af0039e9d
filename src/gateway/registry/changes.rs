//! Deletes versions, subjects and contexts, and changes configs and modes. Each function plans the
//! records for one request from the state, and returns them with the response. Pure.

use std::collections::BTreeSet;

use highwater_gateway_service::error::ApiError;

use super::errors;
use super::store::model::SchemaVersion;
use super::store::names::{self, ALL_CONTEXTS, DEFAULT_CONTEXT};
use super::store::record::Record;
use super::store::settings::{Config, Mode};
use super::store::state::State;

type Plan<T> = Result<(Vec<Record>, T), ApiError>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deletion {
    /// The id still resolves.
    Soft,
    /// Only after a soft deletion.
    Permanent,
}

/// What the change to [`Mode::Import`] does if there are schemas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Existing {
    /// It fails for live ones, and removes soft-deleted ones.
    Refuse,
    Keep,
}

/// Whether the request for a new config says what its alias is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Alias {
    Named,
    Kept,
}

const UNUSABLE: &str = "this version is stored in a form that is not supported; delete the subject";

pub(super) fn delete_version(state: &State, old: &SchemaVersion, deletion: Deletion) -> Plan<i32> {
    let SchemaVersion { subject, version, .. } = old;
    if deletion == Deletion::Soft && old.is_deleted {
        return Err(errors::soft_deleted(subject, Some(*version)));
    }
    check_writable(state, subject)?;
    state.check_undamaged()?;
    check_unreferenced(state, &[old], deletion)?;
    // A soft deletion writes the record again, which needs its text and would hide a doubt.
    let doubt = match old.definition.is_unusable {
        true => Some(UNUSABLE.to_owned()),
        false => state.check_movable(old).err().map(|doubt| doubt.to_string()),
    };
    if deletion == Deletion::Permanent && !old.is_deleted && doubt.is_none() {
        return Err(errors::not_soft_deleted(subject, Some(*version)));
    }
    if deletion == Deletion::Soft {
        if let Some(doubt) = doubt {
            let remedy = "or delete this version with permanent=true if no record has its id";
            return Err(errors::not_permitted(format_args!("{doubt}, {remedy}")));
        }
        let deleted = SchemaVersion { is_deleted: true, ..old.clone() };
        return Ok((vec![Record::Schema(deleted)], *version));
    }
    let mut records = removals(state, &[old]);
    if state.versions(subject).nth(1).is_none() {
        records.extend(forget_settings(state, subject));
    }
    Ok((records, *version))
}

pub(super) fn delete_subject(state: &State, subject: &str, deletion: Deletion) -> Plan<Vec<i32>> {
    let last = state.versions(subject).next_back();
    let last = last.ok_or_else(|| errors::subject_not_found(subject))?.version;
    let is_live = state.live_versions(subject).next().is_some();
    if deletion == Deletion::Soft && !is_live {
        return Err(errors::soft_deleted(subject, None));
    }
    check_writable(state, subject)?;
    state.check_undamaged()?;
    let is_affected =
        |version: &&SchemaVersion| deletion == Deletion::Permanent || !version.is_deleted;
    let versions: Vec<_> = state.versions(subject).filter(is_affected).collect();
    check_unreferenced(state, &versions, deletion)?;
    let marker = |version| Record::DeleteSubject { subject: subject.to_owned(), version };
    let records = match deletion {
        // The marker replaces an earlier one, so it also covers the versions that that one deleted.
        Deletion::Soft => vec![marker(Some(last))],
        Deletion::Permanent if is_live => return Err(errors::not_soft_deleted(subject, None)),
        Deletion::Permanent => {
            [removals(state, &versions), vec![marker(None)], forget_settings(state, subject)]
                .concat()
        }
    };
    Ok((records, versions.iter().map(|version| version.version).collect()))
}

/// Its ids stay reserved.
pub(super) fn delete_context(state: &State, context: String) -> Plan<()> {
    if state.subjects_in(&context).next().is_some() {
        return Err(errors::context_not_empty(names::context_name(&context)));
    }
    check_writable(state, &context)?;
    let record =
        state.ids(&context).is_recorded.then_some(Record::Context { context, exists: false });
    Ok((record.into_iter().collect(), ()))
}

/// Stores a config that is made from the existing one.
pub(super) fn set_config(state: &State, subject: String, config: Config, alias: Alias) -> Plan<()> {
    state.check_undamaged()?;
    // A record that repeats the alias would hide the doubt.
    if alias == Alias::Kept && state.is_alias_in_doubt(&subject) {
        return Err(errors::alias_not_repeated(&subject));
    }
    check_writable(state, &subject)?;
    Ok((vec![Record::Config { subject, config: Some(config) }], ()))
}

/// Returns the config that was in effect.
pub(super) fn delete_config(state: &State, subject: String) -> Plan<Config> {
    let exists = state.settings.configs.contains_key(&subject);
    if !exists && !has_defaults(&subject) {
        return Err(errors::subject_not_found(&subject));
    }
    check_writable(state, &subject)?;
    let old = state.settings.effective_config(&subject);
    Ok((exists.then_some(Record::Config { subject, config: None }).into_iter().collect(), old))
}

/// Like [`delete_config`], but keeps the settings besides the compatibility level.
pub(super) fn delete_level(state: &State, subject: String) -> Plan<Config> {
    let rest =
        state.settings.configs.get(&subject).map(|old| Config { level: None, ..old.clone() });
    let Some(rest) = rest.filter(|rest| !rest.is_empty()) else {
        return delete_config(state, subject);
    };
    let old = state.settings.effective_config(&subject);
    set_config(state, subject, rest, Alias::Kept).map(|(records, ())| (records, old))
}

pub(super) fn set_mode(state: &State, subject: String, mode: Mode, existing: Existing) -> Plan<()> {
    let mut records = Vec::new();
    let begins_import =
        mode == Mode::Import && state.settings.effective_mode(&subject) != Mode::Import;
    if begins_import && existing == Existing::Refuse {
        let versions: Vec<_> = state.versions_in(&subject).collect();
        if versions.iter().any(|version| !version.is_deleted) {
            return Err(errors::not_permitted("Cannot import since found existing subjects"));
        }
        check_unreferenced(state, &versions, Deletion::Permanent)?;
        records = removals(state, &versions);
        if !records.is_empty() {
            state.check_undamaged()?;
        }
    }
    records.push(Record::Mode { subject, mode: Some(mode) });
    Ok((records, ()))
}

/// Also deletes the modes of the scopes `within`. Returns the mode that was set.
pub(super) fn delete_mode(state: &State, subject: String, within: Vec<String>) -> Plan<Mode> {
    let old = state.settings.modes.get(&subject).copied();
    if old.is_none() && within.is_empty() && !has_defaults(&subject) {
        return Err(errors::subject_not_found(&subject));
    }
    let scopes = within.into_iter().chain(old.map(|_| subject));
    let records = scopes.map(|subject| Record::Mode { subject, mode: None });
    Ok((records.collect(), old.unwrap_or_default()))
}

/// True if the scope has settings without any record.
pub(super) fn has_defaults(scope: &str) -> bool {
    scope == DEFAULT_CONTEXT || scope == ALL_CONTEXTS
}

fn check_writable(state: &State, subject: &str) -> Result<(), ApiError> {
    match state.settings.effective_mode(subject) {
        Mode::ReadOnly | Mode::ReadOnlyOverride => Err(errors::read_only(subject)),
        Mode::ReadWrite | Mode::Import => Ok(()),
    }
}

/// Checks that nothing outside of `versions` refers to them. Unlike in Confluent's registry, a
/// soft-deleted schema prevents the removal of what it refers to: its id still resolves, and would
/// change its meaning if the version were assigned again.
fn check_unreferenced(
    state: &State,
    versions: &[&SchemaVersion],
    deletion: Deletion,
) -> Result<(), ApiError> {
    let mut deleted = BTreeSet::new();
    deleted.extend(versions.iter().map(|version| (&version.subject, version.version)));
    let remains = |version: &SchemaVersion| {
        !deleted.contains(&(&version.subject, version.version))
            && (deletion == Deletion::Permanent || !version.is_deleted)
    };
    let is_referenced = |target: &&&SchemaVersion| state.referrers(target).any(remains);
    let remedy = match deletion {
        Deletion::Soft => "Delete the schemas that refer to it first.",
        Deletion::Permanent => "Permanently delete the schemas that refer to it first.",
    };
    match versions.iter().find(is_referenced) {
        Some(target) => Err(errors::referenced(&target.subject, target.version, remedy)),
        None => Ok(()),
    }
}

/// The reservations come first, so that a crash in between cannot free an id. Later versions go
/// before the earlier ones, which they may refer to.
fn removals(state: &State, versions: &[&SchemaVersion]) -> Vec<Record> {
    let unreserved = versions.iter().filter(|version| {
        state.ids(&version.definition.context).reservation(version.id)
            != Some(version.definition.digest)
    });
    let reservations = unreserved.map(|version| version.reservation());
    let tombstones = versions.iter().rev().map(|version| version.tombstone());
    reservations.chain(tombstones).collect()
}

/// A subject loses its settings when its last version is deleted permanently.
fn forget_settings(state: &State, subject: &str) -> Vec<Record> {
    let mut records = Vec::new();
    if state.settings.modes.contains_key(subject) {
        records.push(Record::Mode { subject: subject.into(), mode: None });
    }
    if state.settings.configs.contains_key(subject) {
        records.push(Record::Config { subject: subject.into(), config: None });
    }
    records
}
