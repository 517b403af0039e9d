//! Creates the topics of a mirror, with the ids that they have at the source.

use highwater_config::Overrides;
use highwater_config::mirror::MirroredTopic;
use highwater_metadata::{ChangeError, NewTopic};
use highwater_types::TopicId;

use super::create::{CreateTopicError, TopicSpec};
use crate::admin::Admin;

impl Admin {
    /// Creates read-only topics in one append to the metadata log. Their names must differ. Returns
    /// a result for each. Blocks.
    pub fn create_mirrored_topics(
        &self,
        topics: Vec<(TopicSpec, Option<TopicId>)>,
        state: &MirroredTopic,
    ) -> Vec<Result<TopicId, ChangeError<CreateTopicError>>> {
        let _changes = self.lock_changes();
        let (specs, ids): (Vec<_>, Vec<_>) = topics.into_iter().unzip();
        let planned = self.plan_topics(&self.metadata.image(), specs);
        let mut state_configs = Overrides::new();
        MirroredTopic::store(Some(state), &mut state_configs);
        let valid = planned.iter().zip(ids).filter_map(|(plan, id)| {
            let mut topic: NewTopic = plan.result.as_ref().ok()?.to_new_topic();
            topic.configs.extend(state_configs.clone());
            Some((topic, id))
        });
        let (valid, ids) = valid.unzip();
        let mut created = self.metadata.add_topics_with_ids(valid, ids).into_iter();
        let outcomes = planned.into_iter().map(|plan| {
            plan.result?;
            let created = created.next().expect("the store returns one result per topic");
            created.map_err(|error| error.map(CreateTopicError::from))
        });
        outcomes.collect()
    }
}
