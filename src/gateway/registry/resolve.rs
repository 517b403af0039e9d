//! Finds the schema that an id stands for. A numeric id does not say its context, so the subject
//! that the reader asks with selects one. Encoders check their ids by the same rule.

use highwater_gateway_service::error::ApiError;
use highwater_log::SchemaId;

use super::errors;
use super::queries::View;
use super::store::model::SchemaVersion;
use super::store::names::{self, DEFAULT_CONTEXT};

impl<'a> View<'a> {
    /// Returns the scope for [`Self::by_id`]: `name`, or if its topic lacks the id, the same subject
    /// of `origin`, the topic for which the record was serialized. Follows an alias. Fails if lost
    /// records may have given `id` to that subject in another context.
    pub(super) fn scope_of_id(
        self,
        id: SchemaId,
        name: &str,
        origin: Option<&str>,
    ) -> Result<String, ApiError> {
        let scope = self.follow_alias(name.to_owned());
        if let Some(origin) = origin
            && let Some((_, part)) = names::topic_and_part(name)
            && self.in_own_subjects(id, &scope).is_none()
        {
            return self.scope_of_id(id, &format!("{origin}-{part}"), None);
        }
        let SchemaId::Number(number) = id else { return Ok(scope) };
        if scope != name
            && self.state.is_alias_in_doubt(name)
            && self.state.is_id_in_other_context(names::context_of(&scope), number)
        {
            return Err(errors::alias_in_doubt(number, name));
        }
        if self.state.is_context_in_doubt(&scope) {
            let unknown = || errors::id_in_doubt(number, &scope);
            let own = self.state.version_with_id(&scope, number).ok_or_else(unknown)?;
            self.state.check_own_id(own).map_err(|doubt| match self.may_read(own) {
                true => ApiError::new(40403, doubt),
                false => unknown(),
            })?;
        }
        Ok(scope)
    }

    /// Returns a version with this id. Rights never change the context, and neither do lost
    /// records, if `scope` is from [`Self::scope_of_id`].
    pub(super) fn by_id(self, id: SchemaId, scope: &str) -> Result<&'a SchemaVersion, ApiError> {
        let found = match self.resolve(id, scope) {
            Some(version) if self.may_read(version) => Some(version),
            Some(version) => self.versions_with_id(&version.definition.context, version.id).next(),
            None if matches!(id, SchemaId::Number(_)) => None,
            None => self.state.versions_anywhere(id).find(|version| self.may_read(version)),
        };
        found.ok_or_else(|| errors::id_not_found(id))
    }

    /// Fails if those who read with `subject` would take the id of `version` for another schema.
    pub(super) fn check_readers(
        self,
        subject: &str,
        version: &SchemaVersion,
    ) -> Result<(), ApiError> {
        let scope = self.follow_alias(subject.to_owned());
        match self.resolve(SchemaId::Number(version.id), &scope) {
            Some(read) if read.definition.digest != version.definition.digest => {
                Err(errors::id_hidden(version.id, &version.subject, subject))
            }
            _ => Ok(()),
        }
    }

    /// Ignores rights. If no subject for `scope` has a numeric id, it is one of the context that
    /// `scope` is, or of the default one.
    fn resolve(self, id: SchemaId, scope: &str) -> Option<&'a SchemaVersion> {
        let found = self.in_own_subjects(id, scope);
        let SchemaId::Number(number) = id else { return found };
        found.or_else(|| self.in_schedule_target(id, scope)).or_else(|| {
            let context = names::context_of(scope);
            let mut versions = self.state.versions_with_id(context, number);
            versions.next().filter(|_| context == DEFAULT_CONTEXT || context == scope)
        })
    }

    /// Searches the namesakes of `subject`, and if that is a topic's, the subjects `TOPIC-RECORD`.
    fn in_own_subjects(self, id: SchemaId, subject: &str) -> Option<&'a SchemaVersion> {
        self.state.version_in_namesakes(subject, id).or_else(|| {
            let SchemaId::Number(number) = id else { return None };
            self.state.version_in_record_subjects(self.topic_to_search(subject)?.0, number)
        })
    }

    /// If `subject` is that of a schedule topic, searches that of its default target.
    fn in_schedule_target(self, id: SchemaId, subject: &str) -> Option<&'a SchemaVersion> {
        let (topic, part) = self.topic_to_search(subject)?;
        let subject = format!("{}-{part}", self.session.schedule_target(topic)?);
        let subject = self.state.settings.target_of(&subject).unwrap_or(subject);
        self.state.version_in_namesakes(&subject, id)
    }

    /// With one context, the other subjects of a topic cannot change the answer.
    fn topic_to_search(self, subject: &str) -> Option<(&str, &str)> {
        names::topic_and_part(subject).filter(|_| self.state.context_count() > 1)
    }
}
