//! CreatePartitions: adds partitions to existing topics. The partition count never decreases.

use highwater_metadata::replicas::ReplicaPlacer;
use highwater_metadata::{Addition, ChangeError, Image, MetadataError, ReadOnlyTopic, Topic};
use highwater_types::{BrokerId, PartitionIndex, TopicId};

use super::assignment::{self, InvalidAssignment};
use super::{BATCH_RECORDS_MAX, Mode, deduplicate};
use crate::admin::Admin;

#[derive(Clone, Debug)]
pub struct CreatePartitions {
    /// The topics, in request order.
    pub topics: Vec<NewPartitions>,
    pub mode: Mode,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPartitions {
    pub name: String,
    /// The total number of partitions afterwards.
    pub count: i32,
    /// The replicas of each new partition, in order; `None` lets the broker assign them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

#[derive(Debug)]
pub struct CreatePartitionsOutcome {
    pub name: String,
    pub result: Result<(), ChangeError<CreatePartitionsError>>,
}

/// Why no partitions were added to a topic. The messages are Kafka's.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CreatePartitionsError {
    /// INVALID_REQUEST.
    #[error("Duplicate topic name.")]
    Duplicate,
    /// UNKNOWN_TOPIC_OR_PARTITION; Kafka sends no message.
    #[error("there is no such topic")]
    UnknownTopic,
    /// INVALID_PARTITIONS.
    #[error("Topic already has {0} partition(s).")]
    SameCount(usize),
    /// INVALID_PARTITIONS.
    #[error(
        "The topic {name} currently has {present} partition(s); {count} would not be an increase."
    )]
    FewerPartitions { name: String, present: usize, count: i32 },
    /// INVALID_REPLICA_ASSIGNMENT.
    #[error(
        "Attempted to add {additional} additional partition(s), but only {assignments} assignment(s) were specified."
    )]
    AssignmentCount { additional: usize, assignments: usize },
    /// INVALID_REPLICA_ASSIGNMENT.
    #[error(transparent)]
    Assignment(#[from] InvalidAssignment),
    /// POLICY_VIOLATION: more than [`BATCH_RECORDS_MAX`] new partitions in the request.
    #[error("Excessively large number of additional partitions per request.")]
    TooManyPartitions,
    /// KAFKA_STORAGE_ERROR.
    #[error("The change was not applied: {0}")]
    Storage(String),
}

impl From<MetadataError> for CreatePartitionsError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::UnknownTopic => Self::UnknownTopic,
            MetadataError::TopicExists(_)
            | MetadataError::PartitionCountChanged(_)
            | MetadataError::Log(_)
            | MetadataError::NoProducerIds => Self::Storage(error.to_string()),
        }
    }
}

impl Admin {
    /// Adds partitions to topics. Returns one outcome per name, in order of first appearance in the
    /// request. Blocks.
    pub fn create_partitions(&self, request: CreatePartitions) -> Vec<CreatePartitionsOutcome> {
        let _changes = self.lock_changes();
        let planned = {
            let image = self.metadata.image();
            plan(&image, &mut self.replica_placer(&image), request.topics)
        };
        let mut dry_run = self.metadata.dry_run();
        let mut outcomes = Vec::with_capacity(planned.len());
        for (name, result) in planned {
            let result =
                result.map_err(ChangeError::Failed).and_then(|growth| match request.mode {
                    _ if self.metadata.image().is_read_only(&name) => {
                        Err(ChangeError::ReadOnly(ReadOnlyTopic))
                    }
                    Mode::ValidateOnly => {
                        let added = Addition::Partitions(growth.added.len());
                        dry_run.admit(added).map_err(ChangeError::OverLimit)
                    }
                    Mode::Apply => {
                        let PlannedPartitions { topic, current_count, added } = growth;
                        let result = self.metadata.add_partitions(topic, current_count, added);
                        result.map_err(|error| error.map(Into::into))
                    }
                });
            outcomes.push(CreatePartitionsOutcome { name, result });
        }
        outcomes
    }
}

#[derive(Debug)]
pub(super) struct PlannedPartitions {
    topic: TopicId,
    current_count: PartitionIndex,
    added: Vec<Vec<BrokerId>>,
}

/// Validates all topics of a request, without side effects.
pub(super) fn plan(
    image: &Image,
    placer: &mut ReplicaPlacer,
    topics: Vec<NewPartitions>,
) -> Vec<(String, Result<PlannedPartitions, CreatePartitionsError>)> {
    let (unique, duplicates) = deduplicate(topics, |topic| &topic.name);
    let valid = unique.iter().filter(|topic| !duplicates.contains(&topic.name));
    let too_many = valid.map(|topic| additional(image, topic)).sum::<usize>() > BATCH_RECORDS_MAX;
    let mut planned = Vec::with_capacity(unique.len());
    for topic in unique {
        let result = if too_many {
            Err(CreatePartitionsError::TooManyPartitions)
        } else if duplicates.contains(&topic.name) {
            Err(CreatePartitionsError::Duplicate)
        } else {
            plan_one(image, placer, &topic)
        };
        planned.push((topic.name, result));
    }
    planned
}

/// Returns the number of partitions that a topic would gain, or 0 if it does not exist.
fn additional(image: &Image, growth: &NewPartitions) -> usize {
    let Some(topic) = image.topic(&growth.name) else { return 0 };
    usize::try_from(growth.count).unwrap_or(0).saturating_sub(topic.partitions.len())
}

fn plan_one(
    image: &Image,
    placer: &mut ReplicaPlacer,
    growth: &NewPartitions,
) -> Result<PlannedPartitions, CreatePartitionsError> {
    let topic = image.topic(&growth.name).ok_or(CreatePartitionsError::UnknownTopic)?;
    let additional = checked_increase(topic, growth)?;
    let added = match &growth.assignments {
        None => {
            let factor = topic.partitions.first().map_or(1, |state| state.replicas.len());
            placer.place(&growth.name, &topic.partitions, additional, factor)
        }
        Some(assignments) => checked_assignments(placer, topic, additional, assignments)?,
    };
    let present = i32::try_from(topic.partitions.len()).expect("partitions are numbered with i32");
    let current_count = PartitionIndex::new(present);
    Ok(PlannedPartitions { topic: topic.id, current_count, added })
}

fn checked_increase(topic: &Topic, growth: &NewPartitions) -> Result<usize, CreatePartitionsError> {
    let present = topic.partitions.len();
    match usize::try_from(growth.count) {
        Ok(count) if count == present => Err(CreatePartitionsError::SameCount(present)),
        Ok(count) if count > present => Ok(count - present),
        Ok(_) | Err(_) => Err(CreatePartitionsError::FewerPartitions {
            name: growth.name.clone(),
            present,
            count: growth.count,
        }),
    }
}

fn checked_assignments(
    brokers: &ReplicaPlacer,
    topic: &Topic,
    additional: usize,
    assignments: &[Vec<BrokerId>],
) -> Result<Vec<Vec<BrokerId>>, CreatePartitionsError> {
    if assignments.len() != additional {
        let assignments = assignments.len();
        return Err(CreatePartitionsError::AssignmentCount { additional, assignments });
    }
    let replicas = topic.partitions.first().map(|partition| partition.replicas.len());
    for assignment in assignments {
        assignment::check_replicas(brokers, assignment, replicas)?;
    }
    Ok(assignments.to_vec())
}
