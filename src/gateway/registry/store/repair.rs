//! Writes the records of a lost schema again, from the text of a registration. The state still has
//! its id, its versions and the digest of its text, so nothing changes its meaning.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_gateway_schema::Schema;

use super::likeness::Spelling;
use super::model::{Definition, SchemaVersion, Text};
use super::record::Record;
use super::{Registry, TextError};

impl Registry {
    /// True if the version would be gone after a restart, although its text may still be cached.
    pub(crate) fn is_record_lost(&self, version: &SchemaVersion) -> bool {
        self.state().losses.contains(version.offset)
    }

    /// Returns the records of the lost versions whose text `sent` has, in `subject` or under the id
    /// that it would get. Blocks.
    pub(crate) fn plan_repair(
        &self,
        subject: &str,
        sent: &Definition,
        parsed: &Schema,
    ) -> Result<Vec<Record>, TextError> {
        let texts = [&**sent.held_text(), parsed.canonical(), parsed.normalized()];
        let mut records = Vec::new();
        for (id, stored) in self.possible_matches(subject, sent, parsed) {
            let is_own = |text: &&str| text.len() == stored.text_bytes() && stored.has_text(text);
            let Some(text) = texts.into_iter().find(is_own) else { continue };
            let is_text_lost = match self.blocking_text(&stored) {
                Ok(_) | Err(TextError::Deleted | TextError::Unusable(_)) => false,
                Err(TextError::Lost(_)) => true,
                Err(error @ TextError::Read(_)) => return Err(error),
            };
            let definition = Arc::new(stored.with(Text::Held(text.into())));
            let state = self.state();
            let versions = state.versions_with_id(&stored.context, id);
            let lost = versions
                .filter(|version| is_text_lost || state.losses.contains(version.offset))
                .filter(|version| state.check_movable(version).is_ok());
            records.extend(lost.map(|version| {
                Record::Schema(SchemaVersion {
                    definition: Arc::clone(&definition),
                    ..version.clone()
                })
            }));
        }
        Ok(records)
    }

    /// By id. A version of the subject may have a contract that it inherited and `sent` lacks.
    fn possible_matches(
        &self,
        subject: &str,
        sent: &Definition,
        parsed: &Schema,
    ) -> BTreeMap<i32, Arc<Definition>> {
        let respelled = [Spelling::Canonical, Spelling::Normalized]
            .map(|spelling| sent.respelled(parsed, spelling, sent.contract.clone()));
        let state = self.state();
        let ids = state.ids(&sent.context);
        let same = respelled.iter().chain([sent]).flat_map(|definition| ids.of(definition));
        let candidates = state.versions(subject).map(|version| version.id).chain(same);
        candidates.filter_map(|id| Some((id, Arc::clone(ids.definition(id)?)))).collect()
    }
}
