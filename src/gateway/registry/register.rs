//! Adds a schema to a subject, unless the subject has it.

use std::sync::Arc;

use highwater_broker::session::{RegistrySettings, Session};
use highwater_gateway_service::error::ApiError;
use highwater_log::Guid;
use highwater_observe::warn;
use highwater_types::Offset;

use super::candidate::{Candidate, Purpose, missing, to_stored};
use super::compatibility::Successor;
use super::queries::check_new_name;
use super::store::contract::Contract;
use super::store::model::{Definition, SchemaReference, SchemaVersion};
use super::store::names::DEFAULT_CONTEXT;
use super::store::record::Record;
use super::store::settings::Mode;
use super::store::state::State;
use super::store::{ParsedSchema, Registry, TextError};
use super::{errors, rights};

/// A look-up by an unqualified subject visits every context.
const CONTEXTS_MAX: usize = 1_000;

/// The id and the version that a registration asks for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Wanted {
    pub(super) id: Option<i32>,
    /// That which an imported schema has had. Records may name it.
    pub(super) guid: Option<Guid>,
    pub(super) version: WantedVersion,
    /// A new version must have an id that no other context has, so that it hides none of theirs.
    pub(super) has_distinct_id: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum WantedVersion {
    #[default]
    Any,
    /// A schema that only an earlier version has is added again.
    Latest,
    Number(i32),
}

impl Registry {
    /// Returns the subject's version with this schema, which is added unless it exists. Only adding
    /// it needs more than the right to read.
    pub(super) async fn register(
        self: &Arc<Self>,
        session: &Session,
        mut candidate: Candidate,
        wanted: Wanted,
    ) -> Result<SchemaVersion, ApiError> {
        check_new_name(&candidate.subject)?;
        candidate.preferred_version = wanted.version.number(&self.state(), &candidate.subject);
        if rights::may_read(session, &candidate.subject)
            && let Some(found) = self.look_up(&candidate, Purpose::Registration).await?
            && wanted.is_met_by(&self.state(), &found)
            && !self.may_repair(session, &found).await
        {
            return Ok(found);
        }
        rights::authorize_registration(session, &candidate.subject)?;
        if self.state().versions(&candidate.subject).next().is_none() {
            rights::authorize_new_subject(session, &candidate.subject)?;
            // No serializer would find it. An import must copy whatever the source has.
            if wanted.id.is_none() && candidate.subject.trim() != candidate.subject {
                let cause = "it starts or ends with white space";
                return Err(errors::invalid_subject(&candidate.subject, cause));
            }
        }
        if wanted.id.is_some() {
            rights::authorize_import(session)?;
        }
        if !self.sessions.is_controller() {
            return self.register_elsewhere(session, &candidate).await;
        }
        let previous = candidate.preferred_version.and_then(|version| {
            self.state().version(&candidate.subject, version).map(|old| (version, old.id))
        });
        let new = self.write_registration(session, candidate, wanted).await?;
        if let Some((version, id)) = previous.filter(|old| old.0 == new.version && old.1 != new.id)
        {
            warn!(
                subject = &*new.subject,
                version,
                id,
                "an import has replaced a version; data with its id cannot be read until that is imported as another version"
            );
        }
        let state = self.state();
        let stored = state.ids(&new.definition.context).definition(new.id);
        if stored.is_some_and(|stored| stored.digest != new.definition.digest) {
            let cause =
                format_args!("another writer of _schemas took the id {}; try again", new.id);
            return Err(ApiError::new(503, cause));
        }
        let stored = state.version(&new.subject, new.version).filter(|stored| stored.id == new.id);
        Ok(stored.cloned().unwrap_or(new))
    }

    /// A caller who may only read gets the id of a lost schema without a repair.
    async fn may_repair(&self, session: &Session, found: &SchemaVersion) -> bool {
        if !self.is_record_lost(found)
            && !matches!(self.text(&found.definition).await, Err(TextError::Lost(_)))
        {
            return false;
        }
        rights::may_register(session, &found.subject)
    }

    /// A repair is a write of its own, because the registration may need the text that it restores.
    async fn write_registration(
        self: &Arc<Self>,
        session: &Session,
        candidate: Candidate,
        wanted: Wanted,
    ) -> Result<SchemaVersion, ApiError> {
        let first = candidate.clone();
        let repair_or_register = move |this: &Self| {
            let parsed = this.parse_candidate(&first)?;
            let repairs = this.plan_repair(&first.subject, &first.definition, &parsed)?;
            if !repairs.is_empty() {
                return Ok((repairs, None));
            }
            let (records, new) = this.plan_registration(first, &parsed, wanted)?;
            Ok((records, Some(new)))
        };
        if let Some(new) = self.write(session, repair_or_register).await? {
            return Ok(new);
        }
        let register = move |this: &Self| {
            let parsed = this.parse_candidate(&candidate)?;
            this.plan_registration(candidate, &parsed, wanted)
        };
        self.write(session, register).await
    }

    async fn register_elsewhere(
        self: &Arc<Self>,
        session: &Session,
        candidate: &Candidate,
    ) -> Result<SchemaVersion, ApiError> {
        let Candidate { subject, definition, .. } = candidate;
        self.register_at_controller(session, subject, definition.format, definition.held_text())
            .await?;
        // The controller may have created the topic for it.
        if let Some(confirmed) = session.confirm_leadership() {
            confirmed.await.map_err(|deposed| ApiError::new(503, deposed))?;
        }
        self.catch_up().await?;
        let found = self.look_up(candidate, Purpose::Registration).await?;
        let live = found.filter(|found| !found.is_deleted);
        live.ok_or_else(|| ApiError::new(503, "the schema was deleted; try again"))
    }

    fn plan_registration(
        &self,
        mut candidate: Candidate,
        parsed: &ParsedSchema,
        wanted: Wanted,
    ) -> Result<(Vec<Record>, SchemaVersion), ApiError> {
        // Another registration may have come first.
        candidate.preferred_version = wanted.version.number(&self.state(), &candidate.subject);
        let candidate = &candidate;
        let subject = candidate.subject.as_str();
        let found = self.find(candidate, parsed, Purpose::Registration)?;
        if let Some(found) = found.as_ref().filter(|found| wanted.is_met_by(&self.state(), found)) {
            return Ok((Vec::new(), found.clone()));
        }
        check_admission(&self.state(), candidate, wanted)?;
        self.state().check_undamaged()?;
        let version = assign_version(&self.state(), subject, wanted)?;
        let contract = new_contract(&self.state(), candidate, wanted, version)?;
        let mut new =
            candidate.definition.respelled(parsed, candidate.spelling, to_stored(&contract)?);
        // Another registry may print the text differently, and keep empty parts of the contract.
        if let Some(guid) = wanted.guid.filter(|guid| *guid != new.guid)
            && guid == candidate.definition.guid_with(&candidate.contract)
        {
            new.guid = guid;
            new.has_stored_guid = true;
        }
        self.check_cost_of_new(&candidate.definition)?;
        self.check_capacity(new.resident_bytes())?;
        let settings = self.settings();
        let id = match wanted.id {
            Some(id) => self.check_imported_id(id, &new, candidate)?,
            None => {
                check_guid(&self.state(), &new, &contract)?;
                self.require_compatibility(subject, parsed, &contract)?;
                // The text of a soft-deleted version may be that of another printer.
                let sent = &candidate.definition;
                match found.filter(|old| has_contract(&old.definition, &contract)) {
                    Some(old) if self.are_same(&old.definition, sent, candidate.spelling)? => {
                        old.id
                    }
                    _ => assign_id(&self.state(), &new, wanted, settings)?,
                }
            }
        };
        let state = self.state();
        let definition =
            state.ids(&new.context).definition(id).cloned().unwrap_or_else(|| Arc::new(new));
        let new = SchemaVersion {
            subject: subject.into(),
            version,
            id,
            definition,
            written_at: None,
            offset: Offset::NONE,
            is_deleted: false,
        };
        let mut records = match wanted.id {
            Some(_) => records_before_import(&state, &new, wanted.version),
            None => Vec::from_iter(state.skip_before(&new.definition.context, id, settings)),
        };
        records.extend(records_of(&state, &new));
        Ok((records, new))
    }

    fn check_imported_id(
        &self,
        id: i32,
        new: &Definition,
        candidate: &Candidate,
    ) -> Result<i32, ApiError> {
        let old = self.state().ids(&new.context).definition(id).cloned();
        let is_free = match old {
            Some(old) => {
                self.are_same(&old, new, candidate.spelling)?
                    && (new.contract.is_empty() || has_contract(&old, &candidate.contract))
            }
            None => {
                let reserved = self.state().ids(&new.context).reservation(id);
                reserved.is_none_or(|digest| digest == new.digest)
            }
        };
        let refusal = || format!("Overwrite new schema with id {id} is not permitted.");
        if is_free { Ok(id) } else { Err(errors::not_permitted(refusal())) }
    }

    fn require_compatibility(
        &self,
        subject: &str,
        schema: &ParsedSchema,
        contract: &Contract,
    ) -> Result<(), ApiError> {
        let config = &self.state().settings.effective_config(subject);
        let earlier: Vec<_> = self.state().live_versions(subject).cloned().collect();
        let messages =
            self.violations(&Successor { subject, schema, contract, config }, &earlier)?;
        if messages.is_empty() { Ok(()) } else { Err(errors::incompatible(subject, &messages)) }
    }
}

impl WantedVersion {
    fn number(self, state: &State, subject: &str) -> Option<i32> {
        match self {
            Self::Any => None,
            Self::Latest => state.live_versions(subject).next_back().map(|latest| latest.version),
            Self::Number(version) => Some(version),
        }
    }
}

impl Wanted {
    /// Without an id, only a request for the next version adds a schema again.
    fn is_met_by(self, state: &State, found: &SchemaVersion) -> bool {
        let last = state.last_version_number(&found.subject);
        let is_version_met = match (self.id, self.version) {
            (_, WantedVersion::Any) | (Some(_), WantedVersion::Latest) => true,
            (Some(_), WantedVersion::Number(version)) => version == found.version,
            (None, WantedVersion::Latest) => {
                self.version.number(state, &found.subject) == Some(found.version)
            }
            (None, WantedVersion::Number(version)) => last != Some(version - 1),
        };
        // After a loss, an import that names a version has to confirm it.
        let names_version = matches!(self.version, WantedVersion::Number(_));
        let is_id_met = |id| id == found.id && !(names_version && state.needs_import(found));
        !found.is_deleted && is_version_met && self.id.is_none_or(is_id_met)
    }
}

/// Checks everything about a new version that needs no parsing.
fn check_admission(state: &State, candidate: &Candidate, wanted: Wanted) -> Result<(), ApiError> {
    let Candidate { subject, definition, .. } = candidate;
    let context = &*definition.context;
    if context != DEFAULT_CONTEXT
        && state.ids(context).max_id() == 0
        && state.context_count() > CONTEXTS_MAX
    {
        return Err(errors::not_permitted(format_args!(
            "The registry has {CONTEXTS_MAX} contexts, which is the limit"
        )));
    }
    let not_in = |mode| errors::not_permitted(format!("Subject {subject} is not in {mode} mode"));
    match (state.settings.effective_mode(subject), wanted.id) {
        (Mode::ReadOnly | Mode::ReadOnlyOverride, _) => return Err(errors::read_only(subject)),
        (Mode::ReadWrite, Some(_)) => return Err(not_in("import")),
        (Mode::Import, None) => return Err(not_in("read-write")),
        (Mode::Import, Some(_)) => return check_imported_targets(state, definition),
        (Mode::ReadWrite, None) => {}
    }
    let is_gone = |reference: &&SchemaReference| {
        let target = state.version(&definition.subject_of(reference), reference.version);
        target.is_none_or(|target| target.is_deleted)
    };
    if let Some(reference) = definition.references.iter().find(is_gone) {
        return Err(missing(reference));
    }
    let config = state.settings.effective_config(subject);
    if let Some(name) = config.unknown_setting() {
        let feature = format!("{name}, which the config of {subject} has; delete that config");
        return Err(errors::unsupported(&feature));
    }
    if let Some(rules) = &candidate.contract.rule_set
        && config.validate_rules != Some(false)
    {
        rules.validate().map_err(errors::invalid_rule_set)?;
    }
    Ok(())
}

/// An imported schema may be a lost one, and the numbers of its references may have been given to
/// other schemas, before or after the loss.
fn check_imported_targets(state: &State, definition: &Definition) -> Result<(), ApiError> {
    let mut targets = definition.references.iter().filter_map(|reference| {
        state.version(&definition.subject_of(reference), reference.version)
    });
    match targets.find(|target| state.needs_import(target)) {
        Some(target) => Err(errors::target_not_imported(&target.subject, target.version)),
        None => Ok(()),
    }
}

/// An import is stored as it was sent.
fn new_contract(
    state: &State,
    candidate: &Candidate,
    wanted: Wanted,
    version: i32,
) -> Result<Contract, ApiError> {
    if wanted.id.is_some() {
        return Ok(Contract::clone(&candidate.contract));
    }
    let mut contract = candidate.merged_contract(state)?;
    if wanted.version != WantedVersion::Any || contract.names_version() {
        contract.set_version(version);
    }
    Ok(contract)
}

/// A GUID is a hash without separators, so another subject's schema could be given the same one,
/// and be returned for it.
fn check_guid(state: &State, new: &Definition, contract: &Contract) -> Result<(), ApiError> {
    let differs = |old: &Definition| {
        let has_same_parts = || {
            old.has_text(new.held_text())
                && old.references == new.references
                && has_contract(old, contract)
        };
        old.digest != new.digest && !old.has_stored_guid && !has_same_parts()
    };
    if state.definitions_with_guid(new.guid).any(differs) {
        let cause = format_args!("another schema has its GUID, {}; change its metadata", new.guid);
        return Err(errors::invalid_schema(cause));
    }
    Ok(())
}

fn has_contract(definition: &Definition, contract: &Contract) -> bool {
    definition.contract.parse().is_ok_and(|own| own.is_same_as(contract))
}

/// A schema has the same id in every subject of a context, unless that one is not distinct.
fn assign_id(
    state: &State,
    definition: &Definition,
    wanted: Wanted,
    settings: RegistrySettings,
) -> Result<i32, ApiError> {
    let context = &*definition.context;
    let is_distinct = wanted.has_distinct_id || settings.has_distinct_ids;
    let unused = state.next_id(context, settings).into_iter().flat_map(|next| next..=i32::MAX);
    let mut ids = state.ids(context).of(definition).chain(unused);
    let id = ids.find(|id| !(is_distinct && state.is_id_in_other_context(context, *id)));
    id.ok_or_else(|| errors::not_permitted("The highest possible schema id has been used"))
}

/// An import confirms the version that it names. The id of one that it replaces stays reserved.
fn records_before_import(state: &State, new: &SchemaVersion, wanted: WantedVersion) -> Vec<Record> {
    let replaced = state.version(&new.subject, new.version).filter(|old| old.id != new.id);
    let reservation = replaced.map(SchemaVersion::reservation);
    let names_version = matches!(wanted, WantedVersion::Number(_));
    let confirmation = if names_version { state.confirmation_of_import(new) } else { None };
    reservation.into_iter().chain(confirmation).collect()
}

fn assign_version(state: &State, subject: &str, wanted: Wanted) -> Result<i32, ApiError> {
    let last = state.last_version_number(subject).unwrap_or(0);
    match (wanted.id, wanted.version) {
        (Some(id), WantedVersion::Number(version)) => match state.version(subject, version) {
            Some(old) if old.id != id && !state.is_replaceable(old) => Err(errors::not_permitted(
                format_args!("Version {version} of subject {subject} has another schema id"),
            )),
            _ => Ok(version),
        },
        (None, WantedVersion::Number(version)) if version - 1 != last => {
            Err(errors::invalid_schema("Version is not one more than previous version"))
        }
        _ => last.checked_add(1).ok_or_else(|| {
            errors::not_permitted(format_args!(
                "Subject {subject} has the highest possible version"
            ))
        }),
    }
}

/// As in Confluent's registry, the new version replaces soft-deleted ones with its id.
fn records_of(state: &State, new: &SchemaVersion) -> Vec<Record> {
    let context = &*new.definition.context;
    let is_new_context = context != DEFAULT_CONTEXT && !state.ids(context).is_recorded;
    let listing =
        is_new_context.then(|| Record::Context { context: context.to_owned(), exists: true });
    let replaced = state.versions(&new.subject).filter(|old| {
        let is_earlier_copy = old.is_deleted && old.id == new.id && old.version < new.version;
        is_earlier_copy && state.referrers(old).next().is_none()
    });
    let removals = replaced.map(SchemaVersion::tombstone);
    listing.into_iter().chain([Record::Schema(new.clone())]).chain(removals).collect()
}
