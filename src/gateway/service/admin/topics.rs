//! Listing, describing, creating, growing and deleting topics.

use highwater_broker::session::{Denied, GrowthError, MetadataView, OverQuota, Session, TopicRef};
use highwater_broker::topics::{
    CreatePartitions, CreatePartitionsError, CreateTopicError, CreateTopics, DeleteTopicError,
    Mode, NewPartitions, TopicSpec, TopicToDelete, is_internal,
};
use highwater_metadata::ChangeError::{Failed, OverLimit, ReadOnly};
use highwater_metadata::{PartitionState, Topic};
use highwater_security::acl::ResourceType;
use highwater_types::{BrokerId, PartitionIndex, TopicId};

use super::{INVALID, blocking, check_length, topic_denied};
use crate::error::ApiError;

/// The code for creating a topic that exists.
pub const ALREADY_EXISTS: u32 = 40904;

#[derive(Clone, Debug)]
pub struct TopicSummary {
    pub name: String,
    pub id: String,
    pub is_internal: bool,
    pub partitions: usize,
    pub replication_factor: usize,
}

#[derive(Clone, Debug)]
pub struct TopicDescription {
    pub name: String,
    pub id: String,
    pub is_internal: bool,
    /// Indexed by partition.
    pub partitions: Vec<PartitionDescription>,
}

#[derive(Clone, Debug)]
pub struct PartitionDescription {
    pub partition: i32,
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

/// The names of all topics, sorted.
pub async fn names(session: &Session) -> Vec<String> {
    map_sorted(session, |topic| topic.name.to_string()).await
}

/// All topics, sorted by name.
pub async fn list(session: &Session) -> Vec<TopicSummary> {
    map_sorted(session, TopicSummary::of).await
}

async fn map_sorted<T: Send + 'static>(session: &Session, map: fn(&Topic) -> T) -> Vec<T> {
    blocking(session, move |session| {
        session.metadata().sorted_topics().into_iter().map(map).collect()
    })
    .await
}

pub fn summarize(session: &Session, name: &str) -> Result<TopicSummary, ApiError> {
    find(&session.metadata(), name).map(TopicSummary::of)
}

pub fn describe(session: &Session, name: &str) -> Result<TopicDescription, ApiError> {
    let metadata = session.metadata();
    let topic = find(&metadata, name)?;
    let topology = session.topology(&metadata);
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.get()).collect();
    let partition = |(state, partition): (&PartitionState, i32)| {
        let view = topology.partition(topic, state);
        let leader = view.leader.ok().map(BrokerId::get);
        PartitionDescription {
            partition,
            leader,
            replicas: ids(&view.replicas),
            isr: ids(&view.isr),
        }
    };
    let TopicSummary { name, id, is_internal, .. } = TopicSummary::of(topic);
    let partitions = topic.partitions.iter().zip(0..).map(partition).collect();
    Ok(TopicDescription { name, id, is_internal, partitions })
}

pub fn describe_partition(
    session: &Session,
    topic: &str,
    index: i32,
) -> Result<PartitionDescription, ApiError> {
    let mut partitions = describe(session, topic)?.partitions.into_iter();
    let found = partitions.find(|described| described.partition == index);
    found.ok_or_else(|| ApiError::unknown_partition(topic, PartitionIndex::new(index)))
}

pub(super) fn find<'a>(metadata: &'a MetadataView, name: &str) -> Result<&'a Topic, ApiError> {
    metadata.topic_for_describe(TopicRef::Name(name)).ok_or_else(|| ApiError::unknown_topic(name))
}

pub async fn create(
    session: &Session,
    spec: TopicSpec,
    mode: Mode,
) -> Result<TopicSummary, ApiError> {
    let mut values = spec.configs.iter().filter_map(|(_, value)| value.as_ref());
    values.try_for_each(|value| check_length("a config value", value))?;
    let mut changes = blocking(session, move |session| {
        session.create_topics(CreateTopics { topics: vec![spec], mode }, OverQuota::Throttle)
    })
    .await;
    let outcome = changes.outcomes.pop().ok_or(Denied(ResourceType::Topic))?;
    let created = outcome.result.map_err(|error| match error {
        Failed(CreateTopicError::Exists(_)) => ApiError::new(ALREADY_EXISTS, error),
        Failed(CreateTopicError::Storage(_)) => ApiError::new(503, error),
        Failed(error) => ApiError::new(INVALID, error.message(session.broker_count())),
        OverLimit(_) | ReadOnly(_) => ApiError::new(INVALID, error),
    })?;
    Ok(TopicSummary {
        is_internal: is_internal(&outcome.name),
        name: outcome.name,
        id: created.id.to_string(),
        partitions: created.partitions.unsigned_abs() as usize,
        replication_factor: created.replication_factor.unsigned_abs().into(),
    })
}

/// Increases the number of partitions to `total`.
pub async fn add_partitions(session: &Session, name: &str, total: i32) -> Result<(), ApiError> {
    let topics = vec![NewPartitions { name: name.to_owned(), count: total, assignments: None }];
    let request = CreatePartitions { topics, mode: Mode::Apply };
    let mut changes =
        blocking(session, |session| session.create_partitions(request, OverQuota::Throttle)).await;
    let outcome = changes.outcomes.pop().ok_or_else(|| topic_denied(session, name))?;
    outcome.result.map_err(|error| match error {
        GrowthError::Change(Failed(CreatePartitionsError::UnknownTopic)) => {
            ApiError::unknown_topic(name)
        }
        GrowthError::Change(Failed(CreatePartitionsError::Storage(_)))
        | GrowthError::ScheduleUnavailable => ApiError::new(503, error),
        GrowthError::Change(Failed(_) | OverLimit(_)) => ApiError::new(INVALID, error),
        GrowthError::Change(ReadOnly(_)) => ApiError::new(403, error),
        GrowthError::PendingScheduleIds => ApiError::new(409, error),
    })
}

pub async fn delete(session: &Session, name: &str) -> Result<(), ApiError> {
    let topics = vec![TopicToDelete { name: Some(name.to_owned()), id: TopicId::ZERO }];
    let mut changes =
        blocking(session, |session| session.delete_topics(topics, OverQuota::Throttle)).await;
    let outcome = changes.outcomes.pop().ok_or_else(|| topic_denied(session, name))?;
    outcome.result.map_err(|error| match error {
        Failed(DeleteTopicError::UnknownName) => ApiError::unknown_topic(name),
        Failed(DeleteTopicError::Storage(_)) => ApiError::new(503, error),
        ReadOnly(_) => ApiError::new(403, error),
        Failed(_) | OverLimit(_) => ApiError::new(INVALID, error),
    })
}

impl TopicSummary {
    pub fn of(topic: &Topic) -> Self {
        Self {
            name: topic.name.to_string(),
            id: topic.id.to_string(),
            is_internal: is_internal(topic.name.as_str()),
            partitions: topic.partitions.len(),
            replication_factor: topic.partitions.first().map_or(0, |first| first.replicas.len()),
        }
    }
}
