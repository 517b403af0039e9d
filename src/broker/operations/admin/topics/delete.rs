//! DeleteTopics: deletes topics by name or by id, in one append to the metadata log.

use std::collections::HashSet;

use highwater_config::schema_registry::TOPIC_DELETABLE;
use highwater_metadata::leaders::SCHEMAS_TOPIC;
use highwater_metadata::{ChangeError, Image, MetadataError, ReadOnlyTopic, TopicRef};
use highwater_types::{TopicId, Uuid};

use crate::admin::Admin;
use crate::admin::configs::BrokerConfigs;

/// A topic to delete, identified by either its name or its id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TopicToDelete {
    /// The name. If it is set, the id must be zero.
    pub name: Option<String>,
    /// The id. If it is not zero, the name must be `None`.
    pub id: TopicId,
}

#[derive(Debug)]
pub struct DeleteTopicOutcome {
    pub name: Option<String>,
    /// The id, or zero if unknown.
    pub id: TopicId,
    pub result: Result<(), ChangeError<DeleteTopicError>>,
}

/// Why a topic was not deleted. The messages are Kafka's, where it has the case.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DeleteTopicError {
    /// TOPIC_DELETION_DISABLED; INVALID_REQUEST before version 3.
    #[error("Topic deletion is disabled.")]
    Disabled,
    /// POLICY_VIOLATION.
    #[error(
        "Without {SCHEMAS_TOPIC}, the schema registry would issue its ids again, and records would \
         be decoded with other schemas. To delete it anyway, set {TOPIC_DELETABLE}=true."
    )]
    HasSchemaIds,
    /// INVALID_REQUEST.
    #[error("Neither topic name nor id were specified.")]
    Neither,
    /// INVALID_REQUEST.
    #[error("You may not specify both topic name and topic id.")]
    Both,
    /// INVALID_REQUEST.
    #[error("Duplicate topic name.")]
    DuplicateName,
    /// INVALID_REQUEST.
    #[error("Duplicate topic id.")]
    DuplicateId,
    /// INVALID_REQUEST: the request lists the topic once by name and once by id.
    #[error("The provided topic name maps to an ID that was already supplied.")]
    NameAndIdOfOne,
    /// UNKNOWN_TOPIC_OR_PARTITION.
    #[error("This server does not host this topic-partition.")]
    UnknownName,
    /// UNKNOWN_TOPIC_ID.
    #[error("This server does not host this topic ID.")]
    UnknownId,
    /// KAFKA_STORAGE_ERROR.
    #[error("The change was not applied: {0}")]
    Storage(String),
}

impl From<MetadataError> for DeleteTopicError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::UnknownTopic => Self::UnknownId,
            MetadataError::TopicExists(_)
            | MetadataError::PartitionCountChanged(_)
            | MetadataError::Log(_)
            | MetadataError::NoProducerIds => Self::Storage(error.to_string()),
        }
    }
}

impl Admin {
    /// Deletes topics in one append to the metadata log, and renames their directories before
    /// returning. Returns one outcome per topic, in order of first appearance in the request.
    /// Blocks.
    pub fn delete_topics(&self, topics: Vec<TopicToDelete>) -> Vec<DeleteTopicOutcome> {
        if !self.settings.delete_topic_enable {
            let disabled = topics
                .into_iter()
                .map(|topic| outcome(topic.name, topic.id, Err(DeleteTopicError::Disabled)));
            return disabled.collect();
        }
        let _changes = self.lock_changes();
        let mut planned = plan(&self.metadata.image(), topics);
        self.refuse_protected(&self.metadata.image(), &mut planned);
        let valid = Vec::from_iter(planned.iter_mut().filter(|outcome| outcome.result.is_ok()));
        if valid.is_empty() {
            return planned;
        }
        let ids = valid.iter().map(|outcome| outcome.id);
        let topics: Vec<_> =
            ids.clone().filter_map(|id| self.metadata.image().topic_by_id(id).cloned()).collect();
        let results = self.metadata.delete_topics(ids.map(TopicRef::Id).collect());
        self.background.apply_topics(&topics);
        for (outcome, result) in valid.into_iter().zip(results) {
            outcome.result = result.map(drop).map_err(|error| DeleteTopicError::from(error).into());
        }
        planned
    }

    fn refuse_protected(&self, image: &Image, planned: &mut [DeleteTopicOutcome]) {
        let keeps_schemas =
            !BrokerConfigs::at(&self.settings, image).layers().flag(TOPIC_DELETABLE);
        for outcome in planned.iter_mut().filter(|outcome| outcome.result.is_ok()) {
            if outcome.name.as_ref().is_some_and(|name| image.is_read_only(name)) {
                outcome.result = Err(ChangeError::ReadOnly(ReadOnlyTopic));
            } else if keeps_schemas && outcome.name.as_deref() == Some(SCHEMAS_TOPIC) {
                outcome.result = Err(DeleteTopicError::HasSchemaIds.into());
            }
        }
    }
}

/// Determines which topics can be deleted, without side effects (Kafka's
/// `ControllerApis.deleteTopics`).
pub(super) fn plan(image: &Image, topics: Vec<TopicToDelete>) -> Vec<DeleteTopicOutcome> {
    let duplicates = Duplicates::of(&topics, image);
    let mut seen = HashSet::new();
    let unique = topics.into_iter().filter(|topic| seen.insert(topic.clone()));
    let checked = unique.filter_map(|topic| match (&topic.name, topic.id.is_zero()) {
        (None, true) => Some(outcome(None, Uuid::ZERO, Err(DeleteTopicError::Neither))),
        (Some(_), false) => Some(outcome(topic.name, topic.id, Err(DeleteTopicError::Both))),
        (Some(name), true) => Some(duplicates.check_name(image, name)),
        (None, false) => duplicates.check_id(image, topic.id),
    });
    checked.collect()
}

fn outcome(
    name: Option<String>,
    id: TopicId,
    result: Result<(), DeleteTopicError>,
) -> DeleteTopicOutcome {
    DeleteTopicOutcome { name, id, result: result.map_err(ChangeError::Failed) }
}

/// The topics that a request lists more than once.
struct Duplicates {
    names: HashSet<String>,
    ids: HashSet<TopicId>,
    by_name_and_id: HashSet<TopicId>,
}

impl Duplicates {
    fn of(topics: &[TopicToDelete], image: &Image) -> Self {
        let by_name = topics.iter().filter(|t| t.id.is_zero()).filter_map(|t| t.name.clone());
        let by_id = topics.iter().filter(|t| t.name.is_none() && !t.id.is_zero()).map(|t| t.id);
        let (seen_names, names) = seen_and_duplicates(by_name);
        let (seen_ids, ids) = seen_and_duplicates(by_id);
        let ids_of_names = seen_names.iter().filter_map(|name| image.topic(name)).map(|t| t.id);
        let by_name_and_id = ids_of_names.filter(|id| seen_ids.contains(id)).collect();
        Self { names, ids, by_name_and_id }
    }

    fn check_name(&self, image: &Image, name: &str) -> DeleteTopicOutcome {
        let named = |id, result| outcome(Some(name.to_owned()), id, result);
        if self.names.contains(name) {
            return named(Uuid::ZERO, Err(DeleteTopicError::DuplicateName));
        }
        match image.topic(name) {
            None => named(Uuid::ZERO, Err(DeleteTopicError::UnknownName)),
            Some(topic) if self.by_name_and_id.contains(&topic.id) => {
                named(topic.id, Err(DeleteTopicError::NameAndIdOfOne))
            }
            Some(topic) => named(topic.id, Ok(())),
        }
    }

    /// Returns `None` for an id whose topic gets its result under its name.
    fn check_id(&self, image: &Image, id: TopicId) -> Option<DeleteTopicOutcome> {
        if self.ids.contains(&id) {
            return Some(outcome(None, id, Err(DeleteTopicError::DuplicateId)));
        }
        if self.by_name_and_id.contains(&id) {
            return None;
        }
        Some(match image.topic_by_id(id) {
            None => outcome(None, id, Err(DeleteTopicError::UnknownId)),
            Some(topic) => outcome(Some(topic.name.to_string()), id, Ok(())),
        })
    }
}

fn seen_and_duplicates<T: Clone + Eq + std::hash::Hash>(
    all: impl Iterator<Item = T>,
) -> (HashSet<T>, HashSet<T>) {
    let mut seen = HashSet::new();
    let mut duplicates = HashSet::new();
    for one in all {
        if !seen.insert(one.clone()) {
            duplicates.insert(one);
        }
    }
    (seen, duplicates)
}
