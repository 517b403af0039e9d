//! CreateTopics: validates each topic, then creates all valid ones in one append to the metadata
//! log.

use std::sync::{Arc, Once};

use highwater_broker_partitions::internal_topics::{CLUSTER_METADATA, is_internal};
use highwater_config::mirror::reject_state_change;
use highwater_config::{
    BrokerSettings, InvalidOverride, Overrides, ineffective_overrides, reject_delivery_change,
    table, validate_tiering_change, validate_topic_overrides,
};
use highwater_metadata::replicas::ReplicaPlacer;
use highwater_metadata::{Addition, ChangeError, CollisionIndex, Image, MetadataError, NewTopic};
use highwater_observe::warn;
use highwater_types::{BrokerId, InvalidTopicName, TopicId, TopicName};

use super::assignment::{self, Assignment, InvalidAssignment};
use super::{BATCH_RECORDS_MAX, Mode, deduplicate, letter_case};
use crate::admin::Admin;
use crate::admin::configs::BrokerConfigs;

#[derive(Clone, Debug)]
pub struct CreateTopics {
    /// The topics, in request order.
    pub topics: Vec<TopicSpec>,
    pub mode: Mode,
}

/// One topic as the client describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicSpec {
    /// The name, not yet validated.
    pub name: String,
    /// The number of partitions, or -1 for the broker's default.
    pub partitions: i32,
    /// The number of replicas, or -1 for the broker's default.
    pub replication_factor: i16,
    /// A manual replica assignment. If it is not empty, both numbers must be -1.
    pub assignments: Vec<Assignment>,
    /// The config overrides. The last value of a key wins.
    pub configs: Vec<(String, Option<String>)>,
}

impl TopicSpec {
    pub fn with_defaults(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            assignments: Vec::new(),
            configs: Vec::new(),
        }
    }
}

/// A topic that was created, or would have been in validate-only mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The topic id; random in validate-only mode.
    pub id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The config overrides. All other configs come from the broker.
    pub overrides: Overrides,
}

#[derive(Debug)]
pub struct CreateTopicOutcome {
    pub name: String,
    pub result: Result<CreatedTopic, ChangeError<CreateTopicError>>,
}

/// Why a topic was not created. The messages are Kafka's.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CreateTopicError {
    /// INVALID_REQUEST: the request lists the topic twice.
    #[error("Duplicate topic name.")]
    Duplicate,
    /// INVALID_REQUEST: the name is that of the metadata log.
    #[error("Creation of internal topic {CLUSTER_METADATA} is prohibited.")]
    Prohibited,
    /// INVALID_TOPIC_EXCEPTION.
    #[error("Topic name is invalid: {0}")]
    InvalidName(#[from] InvalidTopicName),
    /// INVALID_TOPIC_EXCEPTION: the two topics would have the same metric names or directories.
    #[error("Topic '{name}' collides with existing topic: {existing}{}", letter_case::explanation(.name, .existing))]
    Collides { name: TopicName, existing: TopicName },
    /// TOPIC_ALREADY_EXISTS.
    #[error("Topic '{0}' already exists.")]
    Exists(String),
    /// INVALID_CONFIG.
    #[error("Null value not supported for topic configs: {0}")]
    NullConfig(String),
    /// INVALID_CONFIG.
    #[error(transparent)]
    Config(#[from] InvalidOverride),
    /// INVALID_PARTITIONS.
    #[error("Number of partitions was set to an invalid non-positive value.")]
    Partitions,
    /// INVALID_REPLICATION_FACTOR.
    #[error("Replication factor must be larger than 0, or -1 to use the default value.")]
    ReplicationFactor,
    /// INVALID_REPLICATION_FACTOR.
    #[error("{}", too_few_brokers(*.0, 1))]
    TooFewBrokers(i16),
    /// INVALID_REQUEST.
    #[error("A manual partition assignment was specified, but numPartitions was not set to -1.")]
    AssignmentAndPartitions,
    /// INVALID_REQUEST.
    #[error(
        "A manual partition assignment was specified, but replication factor was not set to -1."
    )]
    AssignmentAndReplicationFactor,
    /// INVALID_REPLICA_ASSIGNMENT.
    #[error(transparent)]
    Assignment(#[from] InvalidAssignment),
    /// POLICY_VIOLATION: more than [`BATCH_RECORDS_MAX`] partitions in the request.
    #[error("Excessively large number of partitions per request.")]
    TooManyPartitions,
    /// POLICY_VIOLATION: more than [`BATCH_RECORDS_MAX`] records in the request.
    #[error("Unable to perform excessively large batch operation.")]
    TooManyRecords,
    /// KAFKA_STORAGE_ERROR.
    #[error("The change was not applied: {0}")]
    Storage(String),
}

impl CreateTopicError {
    /// The message for a cluster with this many registered brokers. `Display` assumes one.
    pub fn message(&self, brokers: usize) -> String {
        match self {
            Self::TooFewBrokers(factor) => too_few_brokers(*factor, brokers),
            other => other.to_string(),
        }
    }
}

fn too_few_brokers(factor: i16, brokers: usize) -> String {
    format!(
        "Unable to replicate the partition {factor} time(s): The target replication factor of \
         {factor} cannot be reached because only {brokers} broker(s) are registered or some \
         brokers have all their log directories cordoned. To cap the factor at the number of \
         brokers, set {}=true.",
        table::REPLICATION_FACTOR_CAP
    )
}

impl From<MetadataError> for CreateTopicError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::TopicExists(name) => Self::Exists(name.to_string()),
            MetadataError::UnknownTopic
            | MetadataError::PartitionCountChanged(_)
            | MetadataError::Log(_)
            | MetadataError::NoProducerIds => Self::Storage(error.to_string()),
        }
    }
}

impl Admin {
    /// Creates topics in one append to the metadata log. Returns one outcome per name, in order of
    /// first appearance in the request. Blocks.
    pub fn create_topics(&self, request: CreateTopics) -> Vec<CreateTopicOutcome> {
        let _changes = self.lock_changes();
        let planned = self.plan_topics(&self.metadata.image(), request.topics);
        match request.mode {
            Mode::Apply => self.create_planned(planned),
            Mode::ValidateOnly => self.simulate_creation(planned),
        }
    }

    pub(super) fn plan_topics(&self, image: &Image, specs: Vec<TopicSpec>) -> Vec<TopicPlan> {
        let rules = CreationRules::of(&self.settings, image, self.metadata.collisions());
        plan(&rules, &mut self.replica_placer(image), specs)
    }

    pub(super) fn create_planned(&self, planned: Vec<TopicPlan>) -> Vec<CreateTopicOutcome> {
        let new = new_topics(&planned);
        let ids = if new.is_empty() { Vec::new() } else { self.metadata.add_topics(new) };
        let mut ids = ids.into_iter();
        outcomes(planned, |topic| {
            let id = ids.next().expect("the store returns one result per topic");
            let id = id.map_err(|error| error.map(CreateTopicError::from))?;
            for warning in ineffective_overrides(&self.settings, &topic.configs, table::topic) {
                warn!(topic = %topic.name, "topic config {warning}");
            }
            Ok(id)
        })
    }

    fn simulate_creation(&self, planned: Vec<TopicPlan>) -> Vec<CreateTopicOutcome> {
        let admitted = self.metadata.dry_run().admit(Addition::Topics(&new_topics(&planned)));
        outcomes(planned, |_| {
            admitted.map(|()| self.env.random.uuid()).map_err(ChangeError::OverLimit)
        })
    }
}

fn new_topics(planned: &[TopicPlan]) -> Vec<NewTopic> {
    planned.iter().flat_map(|plan| &plan.result).map(PlannedTopic::to_new_topic).collect()
}

/// Calls `assign_id` for each valid topic, in order.
fn outcomes(
    planned: Vec<TopicPlan>,
    mut assign_id: impl FnMut(&PlannedTopic) -> Result<TopicId, ChangeError<CreateTopicError>>,
) -> Vec<CreateTopicOutcome> {
    let outcomes = planned.into_iter().map(|TopicPlan { name, result }| {
        let result = result.map_err(ChangeError::from).and_then(|topic| {
            Ok(CreatedTopic {
                id: assign_id(&topic)?,
                partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
                replication_factor: topic.replication_factor,
                overrides: topic.configs,
            })
        });
        CreateTopicOutcome { name, result }
    });
    outcomes.collect()
}

#[derive(Debug)]
pub(super) struct CreationRules<'a> {
    partitions: i32,
    replication_factor: i16,
    caps_factor: bool,
    image: &'a Image,
    collisions: &'a CollisionIndex,
    configs: BrokerConfigs,
}

impl<'a> CreationRules<'a> {
    pub(super) fn of(
        settings: &Arc<BrokerSettings>,
        image: &'a Image,
        collisions: &'a CollisionIndex,
    ) -> Self {
        Self {
            partitions: settings.num_partitions,
            replication_factor: settings.default_replication_factor,
            caps_factor: settings.caps_replication_factor(),
            image,
            collisions,
            configs: BrokerConfigs::at(settings, image),
        }
    }
}

#[derive(Debug)]
pub(super) struct TopicPlan {
    pub(super) name: String,
    pub(super) result: Result<PlannedTopic, CreateTopicError>,
}

/// A topic that passed every check.
#[derive(Debug)]
pub(super) struct PlannedTopic {
    name: TopicName,
    partitions: Vec<Vec<BrokerId>>,
    replication_factor: i16,
    configs: Overrides,
}

impl PlannedTopic {
    pub(super) fn to_new_topic(&self) -> NewTopic {
        NewTopic {
            name: self.name.clone(),
            partitions: self.partitions.clone(),
            configs: self.configs.clone().into_iter().collect(),
        }
    }

    /// Returns the number of records that it needs in the metadata log.
    fn record_count(&self) -> usize {
        1 + self.partitions.len() + self.configs.len()
    }
}

/// Validates all topics of a request, without side effects.
pub(super) fn plan(
    rules: &CreationRules<'_>,
    placer: &mut ReplicaPlacer,
    specs: Vec<TopicSpec>,
) -> Vec<TopicPlan> {
    let (unique, duplicates) = deduplicate(specs, |spec| &spec.name);
    let counted = unique
        .iter()
        .filter(|spec| !duplicates.contains(&spec.name) && spec.name != CLUSTER_METADATA);
    let requested: usize = counted.map(|spec| requested_partitions(rules, spec)).sum();
    let mut planned = Vec::with_capacity(unique.len());
    for spec in unique {
        let result = if requested > BATCH_RECORDS_MAX {
            Err(CreateTopicError::TooManyPartitions)
        } else if duplicates.contains(&spec.name) {
            Err(CreateTopicError::Duplicate)
        } else if spec.name == CLUSTER_METADATA {
            Err(CreateTopicError::Prohibited)
        } else {
            plan_one(rules, placer, &spec)
        };
        planned.push(TopicPlan { name: spec.name, result });
    }
    if rules.collisions.ignores_case() {
        letter_case::reject_collisions(rules.image, &mut planned);
    }
    let valid = planned.iter().flat_map(|plan| &plan.result);
    if valid.map(PlannedTopic::record_count).sum::<usize>() > BATCH_RECORDS_MAX {
        for plan in planned.iter_mut().filter(|plan| plan.result.is_ok()) {
            plan.result = Err(CreateTopicError::TooManyRecords);
        }
    }
    planned
}

fn requested_partitions(rules: &CreationRules<'_>, spec: &TopicSpec) -> usize {
    if !spec.assignments.is_empty() {
        return spec.assignments.len();
    }
    let count = if spec.partitions == -1 { rules.partitions } else { spec.partitions };
    usize::try_from(count).unwrap_or(0)
}

fn plan_one(
    rules: &CreationRules<'_>,
    placer: &mut ReplicaPlacer,
    spec: &TopicSpec,
) -> Result<PlannedTopic, CreateTopicError> {
    let name = TopicName::new(&spec.name)?;
    if let Some(existing) = rules.collisions.find(&name) {
        return Err(CreateTopicError::Collides { name, existing });
    }
    if rules.image.topic(name.as_str()).is_some() {
        return Err(CreateTopicError::Exists(spec.name.clone()));
    }
    let configs = overrides(&spec.configs)?;
    validate_topic_overrides(rules.configs.layers(), &configs)?;
    if is_internal(name.as_str()) {
        reject_delivery_change(&Overrides::new(), &configs).map_err(InvalidOverride::from)?;
    }
    reject_state_change(&Overrides::new(), &configs).map_err(InvalidOverride::from)?;
    validate_tiering_change(&Overrides::new(), &configs, is_internal(name.as_str()))
        .map_err(InvalidOverride::from)?;
    let (partitions, replication_factor) = assign_replicas(rules, placer, spec)?;
    Ok(PlannedTopic { name, partitions, replication_factor, configs })
}

fn overrides(configs: &[(String, Option<String>)]) -> Result<Overrides, CreateTopicError> {
    let nulls: Vec<&str> =
        configs.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.as_str()).collect();
    if !nulls.is_empty() {
        return Err(CreateTopicError::NullConfig(nulls.join(",")));
    }
    let given = configs.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
    Ok(given.collect())
}

/// Returns the replicas of each partition, and the replication factor.
fn assign_replicas(
    rules: &CreationRules<'_>,
    placer: &mut ReplicaPlacer,
    spec: &TopicSpec,
) -> Result<(Vec<Vec<BrokerId>>, i16), CreateTopicError> {
    if !spec.assignments.is_empty() {
        return assign_replicas_manually(placer, spec);
    }
    if spec.replication_factor < -1 || spec.replication_factor == 0 {
        return Err(CreateTopicError::ReplicationFactor);
    }
    if spec.partitions < -1 || spec.partitions == 0 {
        return Err(CreateTopicError::Partitions);
    }
    let partitions = if spec.partitions == -1 { rules.partitions } else { spec.partitions };
    let replicas = if spec.replication_factor == -1 {
        rules.replication_factor
    } else {
        spec.replication_factor
    };
    let replicas = if rules.caps_factor { cap_factor(replicas, placer) } else { replicas };
    let factor = match usize::try_from(replicas) {
        Ok(factor) if (1..=placer.broker_count()).contains(&factor) => factor,
        _ => return Err(CreateTopicError::TooFewBrokers(replicas)),
    };
    let count = usize::try_from(partitions).map_err(|_| CreateTopicError::Partitions)?;
    Ok((placer.place(&spec.name, &[], count, factor), replicas))
}

fn cap_factor(requested: i16, placer: &ReplicaPlacer) -> i16 {
    static LOGGED: Once = Once::new();
    let brokers = i16::try_from(placer.broker_count()).unwrap_or(i16::MAX);
    if requested > brokers {
        LOGGED.call_once(|| {
            warn!(requested, brokers, "capping replication factors and min.insync.replicas at the number of brokers, as highwater.replication.factor.cap says");
        });
    }
    requested.min(brokers)
}

fn assign_replicas_manually(
    placer: &mut ReplicaPlacer,
    spec: &TopicSpec,
) -> Result<(Vec<Vec<BrokerId>>, i16), CreateTopicError> {
    if spec.replication_factor != -1 {
        return Err(CreateTopicError::AssignmentAndReplicationFactor);
    }
    if spec.partitions != -1 {
        return Err(CreateTopicError::AssignmentAndPartitions);
    }
    let placed = assignment::by_index(placer, &spec.assignments)?;
    placed.iter().for_each(|replicas| placer.count(replicas));
    let replicas = placed.first().map_or(1, Vec::len);
    Ok((placed, i16::try_from(replicas).unwrap_or(i16::MAX)))
}
