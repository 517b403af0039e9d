//! Finds the schema that an id stands for. A numeric id does not say its context, so the subjects
//! of the record's topics select one. Rights never change that choice. Encoders check their ids by
//! the same rule.

use std::borrow::Cow;
use std::iter::{once, once_with};

use highwater_gateway_service::error::ApiError;
use highwater_log::{Route, SchemaId};

use super::errors;
use super::queries::View;
use super::store::model::{Definition, SchemaVersion};
use super::store::names::{self, DEFAULT_CONTEXT};

#[derive(Clone, Copy, Debug)]
pub(super) struct IdLookup<'a> {
    pub(super) id: SchemaId,
    /// A subject or a context.
    pub(super) scope: &'a str,
    /// The topic for which a dead letter or a scheduled record was serialized.
    pub(super) origin: Option<&'a str>,
}

impl<'a> View<'a> {
    pub(super) fn by_id(self, lookup: IdLookup<'_>) -> Result<&'a SchemaVersion, ApiError> {
        self.find_id(lookup)?.ok_or_else(|| errors::id_not_found(lookup.id))
    }

    /// Returns a version with the id that the caller may read. Fails if its context is in doubt.
    pub(super) fn find_id(
        self,
        lookup: IdLookup<'_>,
    ) -> Result<Option<&'a SchemaVersion>, ApiError> {
        let IdLookup { id, scope, .. } = lookup;
        let selected = self.in_related_subjects(lookup);
        self.check_losses(id, selected.as_ref().map_or(scope, |(subject, _)| subject))?;
        let found = match (selected, id) {
            (Some((_, version)), _) => Some(version),
            (None, SchemaId::Number(number)) => {
                self.check_association(number, scope)?;
                match self.in_context_of(number, scope) {
                    Some(found) if self.is_guess(found, scope) => {
                        return Err(errors::id_ambiguous(number, scope));
                    }
                    found => found,
                }
            }
            (None, SchemaId::Guid(_)) => {
                return Ok(self.state.versions_anywhere(id).find(|other| self.may_read(other)));
            }
        };
        Ok(found.and_then(|version| match self.may_read(version) {
            true => Some(version),
            false => self.versions_with_id(&version.definition.context, version.id).next(),
        }))
    }

    /// Fails unless those who read a record of a topic's `subject` find `version` by its id. A
    /// scheduled record is also read in its target.
    pub(super) fn check_readers(
        self,
        subject: &str,
        route: &Route,
        version: &SchemaVersion,
    ) -> Result<(), ApiError> {
        self.check_lookup(subject, route.origin.as_deref(), version)?;
        let in_target = names::topic_and_part(subject).and_then(|(topic, part)| {
            let target = self.session.schedule_target(topic, route.target.as_deref())?;
            Some(format!("{target}-{part}"))
        });
        // Confluent's deserializers send no origin.
        self.check_lookup(in_target.as_deref().unwrap_or(subject), None, version)
    }

    fn check_lookup(
        self,
        subject: &str,
        origin: Option<&str>,
        version: &SchemaVersion,
    ) -> Result<(), ApiError> {
        let lookup = IdLookup { id: SchemaId::Number(version.id), scope: subject, origin };
        let read = self.in_related_subjects(lookup).map(|(_, read)| read);
        let unrelated = self.in_context_of(version.id, subject);
        match read.or(unrelated.filter(|found| !self.is_guess(found, subject))) {
            Some(read) if means_the_same(&read.definition, &version.definition) => Ok(()),
            _ => Err(errors::id_hidden(version.id, &version.subject)),
        }
    }

    /// Fails if lost records may have given `id` to `name` in another context.
    pub(super) fn check_losses(self, id: SchemaId, name: &str) -> Result<(), ApiError> {
        let SchemaId::Number(number) = id else { return Ok(()) };
        let target = self.state.settings.target_of(name);
        let scope = target.as_deref().unwrap_or(name);
        if scope != name
            && self.state.is_alias_in_doubt(name)
            && self.state.is_id_in_other_context(names::context_of(scope), number)
        {
            return Err(errors::alias_in_doubt(number, name));
        }
        if !self.state.is_context_in_doubt(scope) {
            return Ok(());
        }
        let unknown = || errors::id_in_doubt(number, &self.follow_alias(name.to_owned()));
        let own = self.state.version_with_id(scope, number).ok_or_else(unknown)?;
        self.state.check_own_id(own).map_err(|doubt| match self.may_read(own) {
            true => ApiError::new(40403, doubt),
            false => unknown(),
        })
    }

    /// Fails if a skipped association of the topic may select another context for `id`.
    fn check_association(self, id: i32, subject: &str) -> Result<(), ApiError> {
        let is_associated = names::topic_and_part(subject)
            .is_some_and(|(topic, _)| self.state.has_association(topic));
        if is_associated && self.state.is_id_in_other_context(DEFAULT_CONTEXT, id) {
            return Err(errors::association_in_doubt(id, subject));
        }
        Ok(())
    }

    /// Searches the subjects of the record's topic, of its origin, and of the default target of a
    /// schedule topic. Also returns the name that has led to the version.
    fn in_related_subjects<'b>(
        self,
        IdLookup { id, scope, origin }: IdLookup<'b>,
    ) -> Option<(Cow<'b, str>, &'a SchemaVersion)> {
        let others = names::topic_and_part(scope).into_iter().flat_map(|(topic, part)| {
            let target = move || self.session.schedule_target(self.worth_searching(topic)?, None);
            let target = once_with(target).flatten().map(move |target| format!("{target}-{part}"));
            origin.map(|origin| format!("{origin}-{part}")).into_iter().chain(target)
        });
        let mut subjects = once(Cow::from(scope)).chain(others.map(Cow::from));
        subjects
            .find_map(|subject| self.in_subjects_for(id, &subject).map(|found| (subject, found)))
    }

    /// Searches the target of an alias, the namesakes of `subject`, and if that is a topic's, the
    /// subjects `TOPIC-RECORD`.
    fn in_subjects_for(self, id: SchemaId, subject: &str) -> Option<&'a SchemaVersion> {
        let target = self.state.settings.target_of(subject);
        let mut names = target.as_deref().into_iter().chain([subject]);
        names.find_map(|name| self.state.version_in_namesakes(name, id)).or_else(|| {
            let SchemaId::Number(number) = id else { return None };
            let (topic, _) = names::topic_and_part(subject)?;
            self.state.version_in_record_subjects(self.worth_searching(topic)?, number)
        })
    }

    /// With one context, further subjects cannot change the answer.
    fn worth_searching(self, topic: &str) -> Option<&str> {
        (self.state.context_count() > 1).then_some(topic)
    }

    /// True if nothing but the order of the contexts has selected `found` for the subject `scope`,
    /// and its id stands or stood for another schema in a named context.
    fn is_guess(self, found: &SchemaVersion, scope: &str) -> bool {
        let own = &found.definition;
        *own.context == *DEFAULT_CONTEXT
            && !names::is_context(scope)
            && (self.state.definitions_with_id(found.id).any(|other| !means_the_same(other, own))
                || self.state.reservations_of(found.id).any(|digest| digest != own.digest))
            && self.session.registry_settings().has_distinct_ids
    }

    /// For an id that no related subject has. A subject in a named context stands only for its own.
    fn in_context_of(self, id: i32, scope: &str) -> Option<&'a SchemaVersion> {
        let target = self.state.settings.target_of(scope);
        let scope = target.as_deref().unwrap_or(scope);
        let context = names::context_of(scope);
        if context != DEFAULT_CONTEXT && context != scope {
            return None;
        }
        self.state.versions_with_id(context, id).next()
    }
}

/// Equal references can stand for other schemas in another context.
fn means_the_same(one: &Definition, other: &Definition) -> bool {
    one.digest == other.digest && (one.context == other.context || one.references.is_empty())
}
