//! Creating, growing and deleting topics. Changes block until the metadata log is synced, so they
//! must run on the blocking pool.

use std::collections::{HashMap, HashSet};
use std::iter::once;

use highwater_broker_operations::admin::Mode;
use highwater_broker_schedules::pending_ids::has_pending_ids;
use highwater_metadata::ChangeError;
use highwater_security::acl::{Operation, Resource};

use crate::session::{MetadataView, OverQuota, Screened, Session, TopicRef};
use crate::topics::{
    CreatePartitions, CreatePartitionsError, CreatePartitionsOutcome, CreateTopicOutcome,
    CreateTopics, DeleteTopicError, DeleteTopicOutcome, NotCreated, TopicToDelete,
};

/// The outcomes of the topics that were processed, and those that were not.
#[derive(Debug)]
pub struct TopicChanges<Outcome, Item = String> {
    pub outcomes: Vec<Outcome>,
    /// Over the caller's mutation quota.
    pub throttled: Vec<Item>,
    pub denied: Vec<Item>,
}

#[derive(Debug)]
pub struct TopicGrowth {
    pub name: String,
    pub result: Result<(), GrowthError>,
}

/// Why no partitions were added to a topic.
#[derive(Debug, thiserror::Error)]
pub enum GrowthError {
    #[error(transparent)]
    Change(ChangeError<CreatePartitionsError>),
    /// POLICY_VIOLATION.
    #[error(
        "The schedule topic has pending records with an x-schedule-id. With more partitions, \
         clients would send their replacements and cancellations to other partitions, and the \
         records would still fire. Wait until they have fired, cancel them, or use a new topic. If \
         the schedule mode is turned off for good, unset highwater.delivery.was.schedule."
    )]
    PendingScheduleIds,
    /// KAFKA_STORAGE_ERROR.
    #[error(
        "A partition of the schedule topic cannot be searched for pending records with an \
         x-schedule-id. Try again when all of its partitions are available."
    )]
    ScheduleUnavailable,
}

impl Session {
    pub fn create_topics(
        &self,
        mut request: CreateTopics,
        over_quota: OverQuota,
    ) -> TopicChanges<CreateTopicOutcome> {
        let denied = request.topics.extract_if(.., |topic| !self.authorize_creation(&topic.name));
        let denied = denied.map(|topic| topic.name).collect();
        let throttled = self.throttle_creations(&mut request, over_quota);
        let applies = request.mode == Mode::Apply;
        let outcomes = self.broker().admin().create_topics(request);
        for created in outcomes.iter().filter(|outcome| applies && outcome.result.is_ok()) {
            self.audit("created a topic", &created.name);
        }
        TopicChanges { outcomes, throttled, denied }
    }

    pub fn create_partitions(
        &self,
        mut request: CreatePartitions,
        over_quota: OverQuota,
    ) -> TopicChanges<TopicGrowth> {
        let is_denied =
            |name: &str| self.authorize(Operation::Alter, Resource::topic(name)).is_err();
        let denied = request.topics.extract_if(.., |topic| is_denied(&topic.name));
        let denied = denied.map(|topic| topic.name).collect();
        let refused = self.refuse_moving_schedule_ids(&mut request);
        let throttled = self.throttle_growth(&mut request, over_quota);
        let applies = request.mode == Mode::Apply;
        let outcomes = self.broker().admin().create_partitions(request);
        for grown in outcomes.iter().filter(|outcome| applies && outcome.result.is_ok()) {
            let image = self.broker().metadata.image();
            let count = image.topic(&grown.name).map_or(0, |topic| topic.partitions.len());
            self.audit_with("added partitions to a topic", &grown.name, format!("{count} in all"));
        }
        let outcomes = outcomes.into_iter().map(|CreatePartitionsOutcome { name, result }| {
            TopicGrowth { name, result: result.map_err(GrowthError::Change) }
        });
        TopicChanges { outcomes: outcomes.chain(refused).collect(), throttled, denied }
    }

    /// Takes the schedule topics with pending ids out of `request`. A duplicate, or a count that is
    /// no increase, stays to get Kafka's error.
    fn refuse_moving_schedule_ids(&self, request: &mut CreatePartitions) -> Vec<TopicGrowth> {
        let image = self.broker().metadata.image();
        let mut mentions = HashMap::<String, usize>::new();
        for topic in &request.topics {
            *mentions.entry(topic.name.clone()).or_default() += 1;
        }
        let mut refused = Vec::new();
        request.topics.retain(|growth| {
            let count = usize::try_from(growth.count).unwrap_or(0);
            let Some(topic) = image.topic(&growth.name) else { return true };
            if mentions[&growth.name] != 1 || count <= topic.partitions.len() {
                return true;
            }
            let error = match has_pending_ids(&self.broker().schedules, topic) {
                Some(false) => return true,
                Some(true) => GrowthError::PendingScheduleIds,
                None => GrowthError::ScheduleUnavailable,
            };
            refused.push(TopicGrowth { name: growth.name.clone(), result: Err(error) });
            false
        });
        refused
    }

    /// A topic that is given by id gets its name in the result only if the caller may describe it.
    pub fn delete_topics(
        &self,
        mut topics: Vec<TopicToDelete>,
        over_quota: OverQuota,
    ) -> TopicChanges<DeleteTopicOutcome, TopicToDelete> {
        if self.allows(Operation::Delete, Resource::CLUSTER) {
            let throttled = self.throttle_deletions(&mut topics, over_quota);
            let outcomes = self.delete_and_audit(topics);
            return TopicChanges { outcomes, throttled, denied: Vec::new() };
        }
        let metadata = self.metadata();
        let visible_name =
            |id| Some(metadata.topic_for_describe(TopicRef::Id(id))?.name.to_string());
        let mut allowed = Vec::new();
        let mut missing = Vec::new();
        let mut denied = Vec::new();
        for TopicToDelete { name, id } in topics {
            if name.is_some() != id.is_zero() {
                // Both or neither: the broker rejects it without looking at the topic.
                allowed.push(TopicToDelete { name, id });
                continue;
            }
            let topic = name.as_deref().map_or(TopicRef::Id(id), TopicRef::Name);
            let exists = metadata.topic(topic).is_some();
            let authorize = |operation| self.authorize_topic(operation, topic).is_ok();
            if name.is_some() && !authorize(Operation::Describe)
                || exists && !authorize(Operation::Delete)
            {
                denied.push(TopicToDelete { name: name.or_else(|| visible_name(id)), id });
            } else if self.allows_topic(Operation::Delete, topic) {
                allowed.push(TopicToDelete { name, id });
            } else {
                // Not passed to the broker, because the topic could be created in the meantime.
                let result = Err(DeleteTopicError::UnknownName.into());
                missing.push(DeleteTopicOutcome { name, id, result });
            }
        }
        let mut throttled = self.throttle_deletions(&mut allowed, over_quota);
        let mut outcomes = self.delete_and_audit(allowed);
        // An entry with both a name and an id gets the caller's own name back.
        let looked_up = outcomes.iter_mut().filter(|outcome| {
            !matches!(outcome.result, Err(ChangeError::Failed(DeleteTopicError::Both)))
        });
        let names = looked_up.map(|outcome| &mut outcome.name);
        for name in names.chain(throttled.iter_mut().map(|topic| &mut topic.name)) {
            name.take_if(|name| !self.allows(Operation::Describe, Resource::topic(name)));
        }
        outcomes.append(&mut missing);
        TopicChanges { outcomes, throttled, denied }
    }

    fn delete_and_audit(&self, topics: Vec<TopicToDelete>) -> Vec<DeleteTopicOutcome> {
        let outcomes = self.broker().admin().delete_topics(topics);
        for deleted in outcomes.iter().filter(|outcome| outcome.result.is_ok()) {
            let name = deleted.name.as_deref().unwrap_or_default();
            self.audit_with("deleted a topic", name, deleted.id);
        }
        outcomes
    }

    /// Whether [`Self::auto_create_topics`] would try to create any of `names`. Does not block.
    pub fn would_auto_create<'a>(
        &self,
        metadata: &MetadataView,
        names: impl Iterator<Item = &'a str>,
    ) -> bool {
        let visible = names.filter(|name| self.allows(Operation::Describe, Resource::topic(name)));
        self.broker().admin().would_auto_create(&metadata.image, visible)
    }

    /// Creates the missing topics among `names` with the defaults, and returns the failures.
    pub fn auto_create_topics<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
    ) -> Screened<NotCreated> {
        let metadata = self.metadata();
        let missing = names.filter(|name| self.would_auto_create(&metadata, once(*name)));
        let (allowed, denied): (Vec<_>, Vec<_>) =
            missing.partition(|name| self.authorize_creation(name));
        let denied = denied.into_iter().map(str::to_owned).collect();
        let outcomes = self.broker().admin().auto_create(allowed.iter().copied());
        self.charge_auto_creations(&allowed);
        let after = self.metadata();
        for name in allowed.iter().filter(|name| after.topic(TopicRef::Name(name)).is_some()) {
            self.audit("created a topic by using it", name);
        }
        Screened { outcomes, denied }
    }

    pub(crate) fn authorize_creation(&self, topic: &str) -> bool {
        self.allows(Operation::Create, Resource::CLUSTER)
            || self.authorize(Operation::Create, Resource::topic(topic)).is_ok()
    }

    pub fn default_partition_count(&self) -> usize {
        usize::try_from(self.broker().dynamic_config.get().num_partitions).unwrap_or(0)
    }

    /// The most partitions that one page of topic descriptions may hold
    /// (`max.request.partition.size.limit`).
    pub fn partitions_per_page_max(&self) -> usize {
        self.broker().settings.max_request_partition_size_limit
    }
}

/// Applies `controller_mutation_rate` (KIP-599). As in Kafka, only a change that would succeed is
/// charged, so a request is first run in validate-only mode. That happens only for a caller that
/// has this quota.
impl Session {
    /// Removes the topics that exceed the quota from `request`, and returns their names.
    fn throttle_creations(&self, request: &mut CreateTopics, over_quota: OverQuota) -> Vec<String> {
        if !self.has_mutation_quota() {
            return Vec::new();
        }
        let dry_run = CreateTopics { mode: Mode::ValidateOnly, topics: request.topics.clone() };
        let valid = self.broker().admin().create_topics(dry_run).into_iter();
        let created = valid.filter_map(|outcome| {
            Some((outcome.name, usize::try_from(outcome.result.ok()?.partitions).ok()?))
        });
        let rejected = self.rejected(created, over_quota);
        let throttled = request.topics.extract_if(.., |topic| rejected.contains(&topic.name));
        throttled.map(|topic| topic.name).collect()
    }

    /// Like [`Self::throttle_creations`].
    fn throttle_growth(
        &self,
        request: &mut CreatePartitions,
        over_quota: OverQuota,
    ) -> Vec<String> {
        if !self.has_mutation_quota() {
            return Vec::new();
        }
        let dry_run = CreatePartitions { mode: Mode::ValidateOnly, topics: request.topics.clone() };
        let outcomes = self.broker().admin().create_partitions(dry_run);
        let valid = outcomes.iter().filter(|outcome| outcome.result.is_ok());
        let valid: HashSet<_> = valid.map(|outcome| &outcome.name).collect();
        let metadata = self.metadata();
        let grown = request.topics.iter().filter(|topic| valid.contains(&topic.name));
        let added = grown.filter_map(|topic| {
            let current = metadata.topic(TopicRef::Name(&topic.name))?.partitions.len();
            Some((topic.name.clone(), usize::try_from(topic.count).ok()?.saturating_sub(current)))
        });
        let rejected = self.rejected(added, over_quota);
        let throttled = request.topics.extract_if(.., |topic| rejected.contains(&topic.name));
        throttled.map(|topic| topic.name).collect()
    }

    /// Removes the topics that exceed the quota from `topics`, and returns them with name and id.
    fn throttle_deletions(
        &self,
        topics: &mut Vec<TopicToDelete>,
        over_quota: OverQuota,
    ) -> Vec<TopicToDelete> {
        if !self.has_mutation_quota() || !self.broker().settings.delete_topic_enable {
            return Vec::new();
        }
        let metadata = self.metadata();
        let find = |topic: &TopicToDelete| match &topic.name {
            Some(name) if topic.id.is_zero() => metadata.topic(TopicRef::Name(name)),
            Some(_) => None,
            None => metadata.topic(TopicRef::Id(topic.id)),
        };
        let mut listings = HashMap::new();
        for found in topics.iter().filter_map(find) {
            *listings.entry(found.id).or_insert(0) += 1;
        }
        let mut rejected = Vec::new();
        topics.retain(|topic| match find(topic).filter(|found| listings[&found.id] == 1) {
            Some(found) if !self.admit_mutation(found.partitions.len(), over_quota) => {
                rejected.push(TopicToDelete { name: Some(found.name.to_string()), id: found.id });
                false
            }
            _ => true,
        });
        rejected
    }

    /// Charges the topics among `names` that exist now.
    fn charge_auto_creations(&self, names: &[&str]) {
        if self.has_mutation_quota() {
            let metadata = self.metadata();
            let names = names.iter().collect::<HashSet<_>>();
            let created = names.into_iter().filter_map(|name| metadata.topic(TopicRef::Name(name)));
            let partitions = created.map(|topic| topic.partitions.len()).sum();
            self.admit_mutation(partitions, OverQuota::Throttle);
        }
    }

    fn rejected(
        &self,
        partitions_by_topic: impl Iterator<Item = (String, usize)>,
        over_quota: OverQuota,
    ) -> HashSet<String> {
        let rejected =
            partitions_by_topic.filter(|(_, count)| !self.admit_mutation(*count, over_quota));
        rejected.map(|(name, _)| name).collect()
    }
}
