//! What is done with a schema that a caller sends: finding it in a subject, checking its
//! compatibility, and registering it.

use std::sync::Arc;

use highwater_broker::session::Session;
use highwater_gateway_schema::{Format, REFERENCES_MAX, SCHEMA_BYTES_MAX, Schema};
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;

use super::queries::{Deleted, View, subject_name};
use super::store::model::{CompatibilityLevel, Definition, Mode, SchemaReference};
use super::store::model::{SchemaVersion, Spelling};
use super::store::record::Record;
use super::store::state::State;
use super::store::{ParsedSchema, Registry};
use super::{errors, rights};

/// The most of an earlier schema that a message quotes, as in Confluent's registry.
const QUOTED_BYTES_MAX: usize = 10 * 1024;

/// A schema as a caller has sent it.
#[derive(Debug)]
pub(super) struct Submission {
    pub(super) format: Format,
    pub(super) text: String,
    pub(super) references: Vec<SchemaReference>,
    /// The subject's config can also ask for normalization.
    pub(super) spelling: Spelling,
}

/// The id and the version that a registration asks for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Wanted {
    pub(super) id: Option<i32>,
    pub(super) version: Option<i32>,
}

/// A submission for a subject, whose references the caller may read. It is not parsed yet.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    subject: String,
    definition: Arc<Definition>,
    spelling: Spelling,
}

impl Registry {
    pub(super) async fn candidate(
        self: &Arc<Self>,
        session: &Session,
        subject: String,
        submission: Submission,
    ) -> Result<Candidate, ApiError> {
        let Submission { format, text, mut references, mut spelling } = submission;
        if text.len() > SCHEMA_BYTES_MAX {
            return Err(errors::too_large(SCHEMA_BYTES_MAX));
        }
        self.catch_up().await?;
        {
            let state = self.state();
            resolve(View { state: &state, session }, &mut references)?;
            if state.effective_config(&subject).normalize == Some(true) {
                spelling = Spelling::Normalized;
            }
        }
        let bytes =
            text.len() + references.iter().map(|reference| reference.name.len()).sum::<usize>();
        let definition = compute(bytes, move || Definition::new(format, &text, references)).await;
        Ok(Candidate { subject, definition: Arc::new(definition), spelling })
    }

    /// Finds the version that has this schema. The caller has checked the right to read.
    pub(super) async fn look_up(
        self: &Arc<Self>,
        candidate: &Candidate,
        deleted: Deleted,
    ) -> Result<Option<SchemaVersion>, ApiError> {
        // A text that is stored as it was sent needs no parsing.
        if candidate.spelling == Spelling::Canonical
            && let Some(found) =
                find_exact(&self.state(), &candidate.subject, &candidate.definition)
            && !found.is_deleted
        {
            return Ok(Some(found));
        }
        let candidate = candidate.clone();
        self.work(move |this| {
            let found = this.find(&candidate, &this.prepare(&candidate)?.0);
            Ok(found.filter(|version| deleted.admits(version)))
        })
        .await
    }

    /// Returns why the schema cannot follow `earlier`, which is in ascending order.
    pub(super) async fn check_compatibility(
        self: &Arc<Self>,
        candidate: Candidate,
        earlier: Vec<SchemaVersion>,
    ) -> Result<Vec<String>, ApiError> {
        self.work(move |this| {
            let level = this.state().effective_config(&candidate.subject).level;
            let (_, parsed) = this.prepare(&candidate)?;
            parsed.check_new().map_err(errors::invalid_schema)?;
            this.violations(&parsed, &earlier, level.unwrap_or_default())
        })
        .await
    }

    /// Returns the subject's version with this schema, which is added unless it exists. Only adding
    /// it needs more than the right to read.
    pub(super) async fn register(
        self: &Arc<Self>,
        session: &Session,
        candidate: Candidate,
        wanted: Wanted,
    ) -> Result<SchemaVersion, ApiError> {
        if rights::may_read(session, &candidate.subject)
            && let Some(found) = self.look_up(&candidate, Deleted::Hidden).await?
            && wanted.is_met_by(&found)
        {
            return Ok(found);
        }
        rights::authorize_registration(session, &candidate.subject)?;
        if wanted.id.is_some() {
            rights::authorize_import(session)?;
        }
        if !self.sessions.is_controller() {
            let Definition { format, text, .. } = &*candidate.definition;
            self.register_at_controller(session, &candidate.subject, *format, text).await?;
            // The controller may have created the topic for it.
            if let Some(confirmed) = session.confirm_leadership() {
                confirmed.await.map_err(|deposed| ApiError::new(503, deposed))?;
            }
            self.catch_up().await?;
            let found = self.look_up(&candidate, Deleted::Hidden).await?;
            return found.ok_or_else(|| ApiError::new(503, "the schema was deleted; try again"));
        }
        let new =
            self.write(session, move |this| this.plan_registration(&candidate, wanted)).await?;
        let stored = self.state().definition(new.id).map(|definition| definition.digest);
        if stored.is_some_and(|digest| digest != new.definition.digest) {
            let cause =
                format_args!("another writer of _schemas took the id {}; try again", new.id);
            return Err(ApiError::new(503, cause));
        }
        Ok(new)
    }

    /// Returns the definition to store, and the parsed schema.
    fn prepare(&self, candidate: &Candidate) -> Result<(Definition, Arc<ParsedSchema>), ApiError> {
        if candidate.definition.text.trim().is_empty() {
            return Err(errors::invalid_schema("it is empty"));
        }
        let parsed = self
            .parse_sent(Some(&candidate.subject), &candidate.definition)
            .map_err(errors::invalid_schema)?;
        Ok((candidate.definition.respelled(&parsed, candidate.spelling), parsed))
    }

    /// Prefers a live version. One that another registry has stored may be spelled differently.
    fn find(&self, candidate: &Candidate, prepared: &Definition) -> Option<SchemaVersion> {
        let Candidate { subject, definition, spelling } = candidate;
        let exact = find_exact(&self.state(), subject, prepared);
        if exact.as_ref().is_some_and(|version| !version.is_deleted) {
            return exact;
        }
        let versions: Vec<_> = self.state().versions(subject).cloned().collect();
        let same = versions
            .into_iter()
            .filter(|version| self.is_found_by(&version.definition, definition, *spelling));
        same.max_by_key(|version| !version.is_deleted)
    }

    fn plan_registration(
        &self,
        candidate: &Candidate,
        wanted: Wanted,
    ) -> Result<(Vec<Record>, SchemaVersion), ApiError> {
        let subject = candidate.subject.as_str();
        let (prepared, parsed) = self.prepare(candidate)?;
        let found = self.find(candidate, &prepared);
        if let Some(found) =
            found.as_ref().filter(|found| !found.is_deleted && wanted.is_met_by(found))
        {
            return Ok((Vec::new(), found.clone()));
        }
        check_admission(&self.state(), subject, &prepared, wanted)?;
        self.check_cost_of_new(&candidate.definition).map_err(errors::invalid_schema)?;
        self.check_capacity(prepared.content_bytes())?;
        let id = match wanted.id {
            Some(id) => self.check_imported_id(id, &prepared, candidate.spelling)?,
            None => {
                parsed.check_new().map_err(errors::invalid_schema)?;
                self.require_compatibility(subject, &parsed)?;
                let is_same = |deleted: &SchemaVersion| {
                    self.are_same(&deleted.definition, &candidate.definition, candidate.spelling)
                };
                found
                    .filter(is_same)
                    .map_or_else(|| assign_id(&self.state(), &prepared), |found| Ok(found.id))?
            }
        };
        let state = self.state();
        let version = assign_version(&state, subject, wanted)?;
        let definition = state.definition(id).cloned().unwrap_or_else(|| Arc::new(prepared));
        let new =
            SchemaVersion { subject: subject.into(), version, id, definition, is_deleted: false };
        // As in Confluent's registry, the new version replaces soft-deleted ones with its id.
        let replaced = state.versions(subject).filter(|old| {
            let is_earlier_copy = old.is_deleted && old.id == id && old.version < version;
            is_earlier_copy && state.referrers(old).next().is_none()
        });
        let removal = |old: &SchemaVersion| Record::RemoveSchema {
            subject: subject.into(),
            version: old.version,
        };
        let mut records = vec![Record::Schema(new.clone())];
        records.extend(replaced.map(removal));
        Ok((records, new))
    }

    fn check_imported_id(
        &self,
        id: i32,
        new: &Definition,
        spelling: Spelling,
    ) -> Result<i32, ApiError> {
        let old = self.state().definition(id).cloned();
        let is_free = match old {
            Some(old) => self.are_same(&old, new, spelling),
            None => self.state().reservation(id).is_none_or(|digest| digest == new.digest),
        };
        let refusal = || format!("Overwrite new schema with id {id} is not permitted.");
        if is_free { Ok(id) } else { Err(errors::not_permitted(refusal())) }
    }

    fn require_compatibility(&self, subject: &str, new: &Schema) -> Result<(), ApiError> {
        let level = self.state().effective_config(subject).level.unwrap_or_default();
        let earlier: Vec<_> = self.state().live_versions(subject).cloned().collect();
        match self.violations(new, &earlier, level)?.as_slice() {
            [] => Ok(()),
            messages => Err(errors::incompatible(subject, messages)),
        }
    }

    /// Returns Confluent's messages about the latest version that `new` is incompatible with.
    fn violations(
        &self,
        new: &Schema,
        earlier: &[SchemaVersion],
        level: CompatibilityLevel,
    ) -> Result<Vec<String>, ApiError> {
        for SchemaVersion { version, definition, .. } in earlier.iter().rev().take(level.depth()) {
            let old = self.parse(definition).map_err(|cause| {
                errors::invalid_schema(format_args!(
                    "cannot compare with version {version}: {cause}"
                ))
            })?;
            let forward = level.is_forward().then(|| old.incompatibilities(new));
            let backward = level.is_backward().then(|| new.incompatibilities(&old));
            let found = forward.into_iter().chain(backward).flatten();
            let mut messages: Vec<_> = found.map(|violation| violation.to_string()).collect();
            if !messages.is_empty() {
                messages.dedup();
                messages.extend([
                    format!("{{oldSchemaVersion: {version}}}"),
                    quote(&definition.text),
                    format!("{{validateFields: 'false', compatibility: '{}'}}", level.name()),
                ]);
                return Ok(messages);
            }
        }
        Ok(Vec::new())
    }
}

impl Wanted {
    /// Without an id, the version only says what a new one must be.
    fn is_met_by(self, found: &SchemaVersion) -> bool {
        self.id.is_none_or(|id| {
            id == found.id && self.version.is_none_or(|version| version == found.version)
        })
    }
}

/// Replaces the version -1 with the latest. A soft-deleted target is accepted here, so that a
/// soft-deleted schema can be looked up.
fn resolve(view: View<'_>, references: &mut [SchemaReference]) -> Result<(), ApiError> {
    if references.len() > REFERENCES_MAX {
        let cause = format_args!("it has more than {REFERENCES_MAX} references");
        return Err(errors::invalid_schema(cause));
    }
    for reference in references {
        reference.subject = subject_name(&reference.subject)?;
        let version = Some(reference.version).filter(|version| *version != -1);
        let target = view.version(&reference.subject, version, Deleted::Included);
        reference.version = target.map_err(|_| missing(reference))?.version;
    }
    Ok(())
}

fn missing(SchemaReference { subject, version, .. }: &SchemaReference) -> ApiError {
    let what = "No schema reference found for subject";
    errors::invalid_schema(format_args!("{what} \"{subject}\" and version {version}"))
}

fn find_exact(state: &State, subject: &str, definition: &Definition) -> Option<SchemaVersion> {
    let versions =
        state.ids_of(definition.digest).filter_map(|id| state.version_with_id(subject, id));
    versions.max_by_key(|version| (!version.is_deleted, version.version)).cloned()
}

/// Checks everything about a new version that needs no parsing.
fn check_admission(
    state: &State,
    subject: &str,
    new: &Definition,
    wanted: Wanted,
) -> Result<(), ApiError> {
    let not_in = |mode| errors::not_permitted(format!("Subject {subject} is not in {mode} mode"));
    match (state.effective_mode(subject), wanted.id) {
        (Mode::ReadOnly | Mode::ReadOnlyOverride, _) => return Err(errors::read_only(subject)),
        (Mode::ReadWrite, Some(_)) => return Err(not_in("import")),
        (Mode::Import, None) => return Err(not_in("read-write")),
        (Mode::Import, Some(_)) => return Ok(()),
        (Mode::ReadWrite, None) => {}
    }
    let is_gone = |reference: &&SchemaReference| {
        state.version(&reference.subject, reference.version).is_none_or(|target| target.is_deleted)
    };
    if let Some(reference) = new.references.iter().find(is_gone) {
        return Err(missing(reference));
    }
    // Confluent's registry would apply these to the new version, which may be what encrypts it.
    if let Some(name) = state.effective_config(subject).unsupported.keys().next() {
        let feature = format!("{name}, which the config of {subject} has; delete that config");
        return Err(errors::unsupported(&feature));
    }
    match state.live_versions(subject).next_back() {
        Some(latest) if !latest.definition.contract.is_empty() => Err(errors::unsupported(
            "metadata and rule sets, which a new version would inherit from the latest",
        )),
        _ => Ok(()),
    }
}

/// A schema has the same id in every subject.
fn assign_id(state: &State, definition: &Definition) -> Result<i32, ApiError> {
    let id = state.ids_of(definition.digest).next().or(state.max_id().checked_add(1));
    id.ok_or_else(|| errors::not_permitted("The highest possible schema id has been used"))
}

fn assign_version(state: &State, subject: &str, wanted: Wanted) -> Result<i32, ApiError> {
    let last = state.versions(subject).next_back().map_or(0, |last| last.version);
    match (wanted.id, wanted.version) {
        (Some(id), Some(version)) => match state.version(subject, version) {
            Some(old) if old.id != id => Err(errors::not_permitted(format_args!(
                "Version {version} of subject {subject} has another schema id"
            ))),
            _ => Ok(version),
        },
        (None, Some(version)) if version - 1 != last => {
            Err(errors::invalid_schema("Version is not one more than previous version"))
        }
        _ => last.checked_add(1).ok_or_else(|| {
            errors::not_permitted(format_args!(
                "Subject {subject} has the highest possible version"
            ))
        }),
    }
}

fn quote(text: &str) -> String {
    match text.floor_char_boundary(QUOTED_BYTES_MAX) {
        end if end == text.len() => format!("{{oldSchema: '{text}'}}"),
        end => format!("{{oldSchema: <truncated> '{}...'}}", &text[..end]),
    }
}
