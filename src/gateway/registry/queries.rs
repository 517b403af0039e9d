//! Finds subjects and versions. What a caller may not read looks as if it did not exist.

use std::sync::Arc;

use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;

use super::errors;
use super::rights::may_read;
use super::store::Registry;
use super::store::model::SchemaVersion;
use super::store::names::{self, ALL_CONTEXTS};
use super::store::state::State;

const SUBJECT_BYTES_MAX: usize = 1024;

/// The state as one caller may see it.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) state: &'a State,
    pub(super) session: &'a Session,
}

/// Whether soft-deleted versions are found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deleted {
    Hidden,
    Included,
    Only,
}

impl Deleted {
    pub(super) fn admits(self, version: &SchemaVersion) -> bool {
        match self {
            Self::Hidden => !version.is_deleted,
            Self::Included => true,
            Self::Only => version.is_deleted,
        }
    }
}

/// The subjects that a list includes.
#[derive(Clone, Debug)]
pub(super) struct Prefix {
    /// `None` stands for all contexts.
    pub(super) context: Option<String>,
    pub(super) name: String,
}

/// Normalizes the name of a subject, which must not be that of a context.
pub(super) fn subject_name(name: &str) -> Result<String, ApiError> {
    let subject = names::normalize(name);
    if names::is_context(&subject) {
        return Err(errors::invalid_subject(name, "it is empty"));
    }
    Ok(subject)
}

/// Checks a scope that is to be stored.
pub(super) fn check_new_name(scope: &str) -> Result<(), ApiError> {
    let (context, name) = names::split(scope);
    let cause = if scope.len() > SUBJECT_BYTES_MAX {
        &format!("it is longer than {SUBJECT_BYTES_MAX} bytes")
    } else if scope.contains(char::is_control) {
        "it contains a control character"
    } else if ["__GLOBAL", "__EMPTY"].contains(&name)
        || (context == ALL_CONTEXTS && !name.is_empty())
    {
        "it is reserved"
    } else {
        return Ok(());
    };
    Err(errors::invalid_subject(scope, cause))
}

impl Registry {
    /// Runs a quick query on the current state.
    pub(super) async fn query<T>(
        self: &Arc<Self>,
        session: &Session,
        query: impl FnOnce(View<'_>) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        self.catch_up().await?;
        query(View { state: &self.state(), session })
    }

    /// Returns the subject that a client means by `name`.
    pub(super) async fn subject(
        self: &Arc<Self>,
        session: &Session,
        name: &str,
    ) -> Result<String, ApiError> {
        let subject = subject_name(name)?;
        self.query(session, |view| Ok(view.follow_alias(subject))).await
    }
}

impl<'a> View<'a> {
    pub(super) fn follow_alias(self, subject: String) -> String {
        match self.state.settings.target_of(&subject) {
            Some(target) if may_read(self.session, &subject) => target,
            _ => subject,
        }
    }

    /// In ascending order. Fails if the subject has no version, or only hidden ones.
    pub(super) fn versions(
        self,
        subject: &str,
        deleted: Deleted,
    ) -> Result<impl DoubleEndedIterator<Item = &'a SchemaVersion> + use<'a>, ApiError> {
        let counts = |version: &SchemaVersion| deleted != Deleted::Hidden || !version.is_deleted;
        if !may_read(self.session, subject) || !self.state.versions(subject).rev().any(counts) {
            return Err(errors::subject_not_found(subject));
        }
        Ok(self.state.versions(subject).filter(move |version| deleted.admits(version)))
    }

    /// `None` is the latest version, which is a soft-deleted one only if there is no other.
    pub(super) fn version(
        self,
        subject: &str,
        version: Option<i32>,
        deleted: Deleted,
    ) -> Result<&'a SchemaVersion, ApiError> {
        let mut versions = self.versions(subject, deleted)?;
        let found = match version {
            Some(version) => {
                self.state.version(subject, version).filter(|version| deleted.admits(version))
            }
            None => self.state.live_versions(subject).next_back().or_else(|| versions.next_back()),
        };
        found.ok_or_else(|| errors::version_not_found(version.unwrap_or(-1)))
    }

    /// Returns `subject`, the subjects of that name in other contexts, and then those for which an
    /// alias of that name stands there. A name has the same rights in every context.
    pub(super) fn namesakes<'b>(self, subject: &'b str) -> impl Iterator<Item = &'b str>
    where
        'a: 'b,
    {
        let state: &'b State = self.state;
        let is_readable = may_read(self.session, subject);
        state.namesakes(subject).chain(state.alias_targets(subject).filter(move |_| is_readable))
    }

    /// Like [`Self::version`], but also searches the other contexts, and fails for what lost
    /// records leave in doubt.
    pub(super) fn version_in_namesakes(
        self,
        subject: &str,
        version: Option<i32>,
        deleted: Deleted,
    ) -> Result<&'a SchemaVersion, ApiError> {
        let mut others = self.namesakes(subject).skip(1);
        let found = self.version(subject, version, deleted).or_else(|error| {
            others.find_map(|other| self.version(other, version, deleted).ok()).ok_or(error)
        })?;
        self.check_context(subject, found)?;
        self.state.check_version(found)?;
        Ok(found)
    }

    /// Fails if `found` is in a namesake of `subject` that may stand in for lost records.
    pub(super) fn check_context(
        self,
        subject: &str,
        found: &SchemaVersion,
    ) -> Result<(), ApiError> {
        if *found.subject != *subject && self.state.is_context_in_doubt(subject) {
            return Err(errors::context_in_doubt(subject));
        }
        Ok(())
    }

    /// The subjects with a live version; with [`Deleted::Only`], those without.
    pub(super) fn subjects(
        self,
        prefix: &'a Prefix,
        deleted: Deleted,
    ) -> impl Iterator<Item = &'a Arc<str>> {
        let scope = prefix.context.as_deref().unwrap_or(ALL_CONTEXTS);
        let matching = self.state.subjects_in(scope);
        matching.filter(|subject| names::split(subject).1.starts_with(&prefix.name)).filter(
            move |subject| {
                let is_live = self.state.live_versions(subject).next_back().is_some();
                let is_listed =
                    deleted == Deleted::Included || is_live == (deleted == Deleted::Hidden);
                is_listed && may_read(self.session, subject)
            },
        )
    }

    /// The contexts other than the default one whose settings or subjects the caller may read.
    pub(super) fn contexts(self) -> impl Iterator<Item = &'a str> {
        self.state.named_contexts().filter(move |context| {
            may_read(self.session, context)
                || self.state.subjects_in(context).any(|subject| may_read(self.session, subject))
        })
    }

    /// The versions with this id, including soft-deleted ones.
    pub(super) fn versions_with_id(
        self,
        context: &str,
        id: i32,
    ) -> impl Iterator<Item = &'a SchemaVersion> + use<'a> {
        self.state.versions_with_id(context, id).filter(move |version| self.may_read(version))
    }

    /// The ids of the schemas that refer to `target`.
    pub(super) fn referrers(self, target: &SchemaVersion, deleted: Deleted) -> Vec<i32> {
        let referrers = self.state.referrers(target);
        let listed = referrers.filter(|version| deleted.admits(version) && self.may_read(version));
        let mut ids: Vec<_> = listed.map(|version| version.id).collect();
        ids.dedup();
        ids
    }

    pub(super) fn may_read(self, version: &SchemaVersion) -> bool {
        may_read(self.session, &version.subject)
    }
}
