//! Applies `controller_mutation_rate` to changes of topics (KIP-599).
//!
//! As in Kafka, only a change that would succeed is charged, so a request is first run in
//! validate-only mode. That happens only for a caller that has this quota.

use std::collections::{HashMap, HashSet};

use crate::session::{OverQuota, Session, TopicRef};
use crate::topics::{CreatePartitions, CreateTopics, Mode, TopicToDelete};

impl Session {
    /// Removes the topics that exceed the quota from `request`, and returns their names.
    pub(crate) fn throttle_creations(
        &self,
        request: &mut CreateTopics,
        over_quota: OverQuota,
    ) -> Vec<String> {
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
    pub(crate) fn throttle_growth(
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
    pub(crate) fn throttle_deletions(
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
    pub(crate) fn charge_auto_creations(&self, names: &[&str]) {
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
