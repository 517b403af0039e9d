//! A schema that a caller has sent for a subject, and how it is found among the subject's versions.

use std::cmp::Reverse;
use std::sync::Arc;

use highwater_broker::session::Session;
use highwater_gateway_schema::{Format, REFERENCES_MAX, SCHEMA_BYTES_MAX};
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;

use super::queries::{Deleted, View, subject_name};
use super::store::contract::{Contract, StoredContract};
use super::store::likeness::{Likeness, Spelling};
use super::store::model::{Definition, SchemaReference, SchemaVersion};
use super::store::names::{self, DEFAULT_CONTEXT};
use super::store::settings::Mode;
use super::store::state::State;
use super::store::{ParsedSchema, Registry};
use super::{errors, rights};

/// A schema as a caller has sent it.
#[derive(Clone, Debug)]
pub(super) struct Submission {
    pub(super) format: Format,
    pub(super) text: String,
    pub(super) references: Vec<SchemaReference>,
    pub(super) contract: Contract,
    /// The subject's config can also ask for normalization.
    pub(super) spelling: Spelling,
}

/// A submission for a subject, whose references the caller may read. It is not parsed yet.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) subject: String,
    /// The text and the contract as they were sent.
    pub(super) definition: Arc<Definition>,
    pub(super) contract: Arc<Contract>,
    pub(super) spelling: Spelling,
    /// It is found first if several versions have the schema.
    pub(super) preferred_version: Option<i32>,
}

/// A look-up accepts more than a registration, which can add a version instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    LookUp,
    Registration,
}

impl Submission {
    pub(super) fn of_text(format: Format, text: String) -> Self {
        Self {
            format,
            text,
            references: Vec::new(),
            contract: Contract::default(),
            spelling: Spelling::Canonical,
        }
    }

    /// Removes `context` from the references, to which a response may have added it. Returns `None`
    /// if no reference names it.
    pub(super) fn with_relative_references(&self, context: &str) -> Option<Self> {
        let prefix = names::qualify_explicitly(context, "");
        let relative = |reference: &SchemaReference| {
            let subject = reference.subject.strip_prefix(&prefix).unwrap_or(&reference.subject);
            SchemaReference { subject: subject.to_owned(), ..reference.clone() }
        };
        let references = Vec::from_iter(self.references.iter().map(relative));
        (references != self.references).then(|| Self { references, ..self.clone() })
    }
}

impl Registry {
    pub(super) async fn candidate(
        self: &Arc<Self>,
        session: &Session,
        subject: String,
        mut submission: Submission,
    ) -> Result<Candidate, ApiError> {
        if submission.text.len() > SCHEMA_BYTES_MAX {
            return Err(errors::too_large("schema", SCHEMA_BYTES_MAX));
        }
        let latest = self.query(session, |view| complete(view, &subject, &mut submission)).await?;
        if let Some(latest) = latest {
            submission.text = self.text(&latest).await?.to_string();
        }
        let Submission { format, text, references, contract, spelling } = submission;
        let names = references.iter().map(|reference| reference.name.len());
        // The size of a contract is not known before it is encoded.
        let contract_bytes = if contract.is_empty() { 0 } else { SCHEMA_BYTES_MAX };
        let bytes = text.len() + names.sum::<usize>() + contract_bytes;
        let build = move || {
            let context = names::context_of(&subject);
            let definition =
                Definition::new(context, format, &text, references, to_stored(&contract)?);
            Ok(Candidate {
                subject,
                definition: Arc::new(definition),
                contract: Arc::new(contract),
                spelling,
                preferred_version: None,
            })
        };
        compute(bytes, build).await
    }

    /// As [`Self::candidate`], but with relative references if the subject has the schema only in
    /// that form.
    pub(super) async fn candidate_as_stored(
        self: &Arc<Self>,
        session: &Session,
        subject: String,
        submission: Submission,
    ) -> Result<Candidate, ApiError> {
        let relative = submission.with_relative_references(names::context_of(&subject));
        let sent = self.candidate(session, subject.clone(), submission).await?;
        let is_live = async |candidate: &Candidate| {
            let found = self.look_up(candidate, Purpose::Registration).await;
            found.map(|found| found.is_some_and(|found| !found.is_deleted))
        };
        if let Some(relative) = relative
            && rights::may_read(session, &subject)
            && !is_live(&sent).await?
        {
            let relative = self.candidate(session, subject, relative).await?;
            if is_live(&relative).await? {
                return Ok(relative);
            }
        }
        Ok(sent)
    }

    /// Finds the version that has this schema. The caller has checked the right to read.
    pub(super) async fn look_up(
        self: &Arc<Self>,
        candidate: &Candidate,
        purpose: Purpose,
    ) -> Result<Option<SchemaVersion>, ApiError> {
        // A text that is stored as it was sent needs no parsing.
        if candidate.spelling == Spelling::Canonical
            && let Some(found) = candidate.find_exact(&self.state(), &candidate.definition, purpose)
        {
            return Ok(Some(found));
        }
        let candidate = candidate.clone();
        self.work(move |this| this.find(&candidate, &*this.parse_candidate(&candidate)?, purpose))
            .await
    }

    pub(super) fn parse_candidate(
        &self,
        candidate: &Candidate,
    ) -> Result<Arc<ParsedSchema>, ApiError> {
        if candidate.definition.held_text().trim().is_empty() {
            return Err(errors::invalid_schema("it is empty"));
        }
        Ok(self.parse_sent(Some(&candidate.subject), &candidate.definition)?)
    }

    /// Prefers a live version, then the preferred one, the contract that was sent, the closest text
    /// and the latest.
    pub(super) fn find(
        &self,
        candidate: &Candidate,
        parsed: &ParsedSchema,
        purpose: Purpose,
    ) -> Result<Option<SchemaVersion>, ApiError> {
        let Candidate { subject, definition, spelling, .. } = candidate;
        let respelled = definition.respelled(parsed, *spelling, definition.contract.clone());
        if let Some(found) = candidate.find_exact(&self.state(), &respelled, purpose) {
            return Ok(Some(found));
        }
        let contracts = candidate.accepted_contracts(&self.state(), purpose)?;
        let accepts_any = purpose == Purpose::LookUp && candidate.contract.is_empty();
        let rank = |version: &SchemaVersion, likeness: Option<Likeness>| {
            let likeness = likeness
                .filter(|likeness| purpose == Purpose::LookUp || *likeness > Likeness::SameTypes)?;
            let stored = version.definition.contract.parse().ok();
            let finds = |sent: &Contract| {
                stored.as_ref().is_some_and(|stored| sent.finds(stored, version.version))
            };
            let position = contracts.iter().position(finds).or(accepts_any.then_some(usize::MAX))?;
            let is_preferred = candidate.preferred_version == Some(version.version);
            Some((!version.is_deleted, is_preferred, Reverse(position), likeness))
        };
        let versions: Vec<_> = self.state().versions(subject).cloned().collect();
        let mut ranked = Vec::new();
        for version in versions {
            let likeness = self.likeness(&version.definition, definition, *spelling)?;
            ranked.extend(rank(&version, likeness).map(|rank| (rank, version)));
        }
        Ok(ranked.into_iter().max_by_key(|(rank, _)| *rank).map(|(_, version)| version))
    }
}

impl Candidate {
    /// The contract that a new version gets: what was sent, or else that of the latest version,
    /// between the defaults and the overrides of the config.
    pub(super) fn merged_contract(&self, state: &State) -> Result<Contract, ApiError> {
        let parse = |stored: &StoredContract| {
            stored.parse().map_err(|cause| {
                errors::not_permitted(format_args!(
                    "The metadata or rules that the schema would inherit are invalid: {cause}"
                ))
            })
        };
        let config = state.settings.effective_config(&self.subject);
        let mut own = Contract::clone(&self.contract);
        if let Some(latest) = state.live_versions(&self.subject).next_back()
            && (own.metadata.is_none() || own.rule_set.is_none())
        {
            own = own.or(parse(&latest.definition.contract)?);
        }
        Ok(parse(&config.defaults())?.overlaid_with(own).overlaid_with(parse(&config.overrides())?))
    }

    /// The contracts of the versions that count as this schema, in order of preference.
    fn accepted_contracts(
        &self,
        state: &State,
        purpose: Purpose,
    ) -> Result<Vec<Contract>, ApiError> {
        let sent =
            self.accepts_sent_contract(state, purpose).then(|| Contract::clone(&self.contract));
        let merged = match self.merged_contract(state) {
            // A registration reports the error if it gets to add a version.
            Err(_) if sent.is_some() => None,
            merged if self.contract.names_version() => Some(merged?),
            merged => Some(merged?.without_version()),
        };
        Ok(sent.into_iter().chain(merged).collect())
    }

    /// A registration must not evade the rules of a config by finding an older version. An
    /// import is stored as it was sent.
    fn accepts_sent_contract(&self, state: &State, purpose: Purpose) -> bool {
        purpose == Purpose::LookUp
            || state.settings.effective_mode(&self.subject) == Mode::Import
            || !state.settings.effective_config(&self.subject).has_contracts()
    }

    /// Returns the latest live version that has exactly `definition`.
    fn find_exact(
        &self,
        state: &State,
        definition: &Definition,
        purpose: Purpose,
    ) -> Option<SchemaVersion> {
        let ids = state.ids(&definition.context).of(definition);
        let versions = ids.filter_map(|id| state.version_with_id(&self.subject, id));
        let found =
            versions.filter(|version| !version.is_deleted).max_by_key(|version| version.version)?;
        let is_preferred = self.preferred_version.is_none_or(|version| version == found.version);
        (is_preferred && self.accepts_sent_contract(state, purpose)).then(|| found.clone())
    }
}

/// Encodes a contract that a caller has sent, or one that is derived from it.
pub(super) fn to_stored(contract: &Contract) -> Result<StoredContract, ApiError> {
    let stored = contract.to_stored();
    if stored.bytes() > SCHEMA_BYTES_MAX {
        return Err(errors::too_large("metadata with the rule set", SCHEMA_BYTES_MAX));
    }
    Ok(stored)
}

pub(super) fn missing(SchemaReference { subject, version, .. }: &SchemaReference) -> ApiError {
    let what = "No schema reference found for subject";
    errors::invalid_schema(format_args!("{what} \"{subject}\" and version {version}"))
}

/// Adds what the subject implies. A contract without a schema is for the latest schema, which is
/// then returned for its text.
fn complete(
    view: View<'_>,
    subject: &str,
    submission: &mut Submission,
) -> Result<Option<Arc<Definition>>, ApiError> {
    let mut implied = None;
    if submission.text.trim().is_empty()
        && submission.contract != Contract::default()
        && let Ok(latest) = view.version(subject, None, Deleted::Hidden)
    {
        submission.format = latest.definition.format;
        submission.references = latest.definition.references.clone();
        implied = Some(Arc::clone(&latest.definition));
    }
    if view.state.settings.effective_config(subject).normalize == Some(true) {
        submission.spelling = Spelling::Normalized;
    }
    resolve(view, names::context_of(subject), &mut submission.references)?;
    Ok(implied)
}

/// Replaces the version -1 with the latest. A soft-deleted target is accepted here, so that a
/// soft-deleted schema can be looked up.
fn resolve(
    view: View<'_>,
    context: &str,
    references: &mut [SchemaReference],
) -> Result<(), ApiError> {
    if references.len() > REFERENCES_MAX {
        let cause = format_args!("it has more than {REFERENCES_MAX} references");
        return Err(errors::invalid_schema(cause));
    }
    for reference in references {
        let subject = subject_name(&names::qualify(context, &reference.subject))?;
        let version = Some(reference.version).filter(|version| *version != -1);
        let target = view.version(&subject, version, Deleted::Included);
        reference.version = target.map_err(|_| missing(reference))?.version;
        if context == DEFAULT_CONTEXT {
            reference.subject = subject;
        }
    }
    Ok(())
}
