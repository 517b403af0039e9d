//! The changes that can grow the image, and are therefore subject to its size limits.

use highwater_env::ByteBudget;
use highwater_security::acl::Acl;
use highwater_types::{BrokerId, PartitionIndex, TopicId};

use super::{MetadataStore, fail_all};
use crate::apply::removes_credential;
use crate::change::{ChangeError, ConfigChange, MetadataError, NewTopic, SizeLimitExceeded};
use crate::log::MetadataLog;
use crate::planner::Planner;
use crate::records::MetadataRecord;
use crate::size_limit::{Addition, SizeLimit, Sizes};

/// Applies the size limits to a sequence of changes that are only validated.
#[derive(Debug)]
pub struct DryRun<'a> {
    store: &'a MetadataStore,
    /// Of the changes that have passed so far.
    growth: Sizes,
}

impl DryRun<'_> {
    /// Fails if the store would reject `addition` after the earlier ones.
    pub fn admit(&mut self, addition: Addition<'_>) -> Result<(), SizeLimitExceeded> {
        if let Some(limit) = &mut *self.store.size_limit.lock() {
            self.growth = limit.simulate(&self.store.image(), self.growth, addition)?;
        }
        Ok(())
    }
}

impl MetadataStore {
    /// From now on, charges the image to `budget`, and rejects changes that do not fit. Topics for
    /// which `is_exempt` holds can always be created.
    pub fn limit_size(&self, budget: &ByteBudget, is_exempt: fn(&str) -> bool) {
        *self.size_limit.lock() = Some(SizeLimit::new(&self.image(), budget, is_exempt));
    }

    pub fn dry_run(&self) -> DryRun<'_> {
        DryRun { store: self, growth: Sizes::default() }
    }

    /// Creates topics in one append to the metadata log; one result per topic, in order. Blocks.
    pub fn add_topics(&self, topics: Vec<NewTopic>) -> Vec<Result<TopicId, ChangeError>> {
        self.add_topics_with_ids(topics, Vec::new())
    }

    /// Like [`Self::add_topics`]. A topic gets the id at its position, if there is one.
    pub fn add_topics_with_ids(
        &self,
        topics: Vec<NewTopic>,
        ids: Vec<Option<TopicId>>,
    ) -> Vec<Result<TopicId, ChangeError>> {
        let count = topics.len();
        if let Err(limit) = self.admit(Addition::Topics(&topics)) {
            return (0..count).map(|_| Err(ChangeError::OverLimit(limit))).collect();
        }
        let plan = move |planner: &mut Planner| {
            let mut ids = ids.into_iter();
            let create = |topic| planner.create_topic(topic, ids.next().flatten());
            topics.into_iter().map(create).collect()
        };
        let results = self.change(plan).unwrap_or_else(|error| fail_all(count, &error));
        results.into_iter().map(|result| result.map_err(ChangeError::Failed)).collect()
    }

    /// Adds partitions to a topic that has `current_count` partitions. `added` holds the replicas
    /// of each new one. Blocks.
    pub fn add_partitions(
        &self,
        topic: TopicId,
        current_count: PartitionIndex,
        added: Vec<Vec<BrokerId>>,
    ) -> Result<(), ChangeError> {
        self.admit(Addition::Partitions(added.len())).map_err(ChangeError::OverLimit)?;
        let plan =
            move |planner: &mut Planner| planner.create_partitions(topic, current_count, added);
        Ok(self.change(plan).map_err(MetadataError::Log)??)
    }

    /// Changes configs in one append to the metadata log. Blocks.
    pub fn alter_configs(&self, changes: Vec<ConfigChange>) -> Result<(), ChangeError> {
        self.admit(Addition::Configs(&changes)).map_err(ChangeError::OverLimit)?;
        let plan = move |planner: &mut Planner| planner.change_configs(changes);
        Ok(self.change(plan).map_err(MetadataError::Log)??)
    }

    /// Creates ACLs that do not exist yet, as one atomic change. Blocks.
    pub fn create_acls(&self, acls: &[&Acl]) -> Result<(), ChangeError> {
        self.admit(Addition::Acls(acls)).map_err(ChangeError::OverLimit)?;
        let record = |acl: &&Acl| MetadataRecord::add_acl(self.env.random.uuid(), acl);
        Ok(self.append(acls.iter().map(record).collect())?)
    }

    /// Writes validated records of SCRAM credentials as one atomic change. Blocks.
    pub fn change_scram_users(&self, records: Vec<MetadataRecord>) -> Result<(), ChangeError> {
        self.admit(Addition::ScramUsers(&records)).map_err(ChangeError::OverLimit)?;
        let has_removal = records.iter().any(removes_credential);
        self.append(records)?;
        if has_removal {
            // Kafka may lose other credentials when it replays a removal.
            let mut writer = self.writer.lock();
            if writer.fatal_error.is_none() {
                writer.log.iter_mut().for_each(MetadataLog::require_snapshot_for_kafka);
                self.snapshot_if_due(&mut writer, &self.image());
            }
        }
        Ok(())
    }

    /// Writes validated records of client quotas as one atomic change. Blocks.
    pub fn change_quotas(&self, records: Vec<MetadataRecord>) -> Result<(), ChangeError> {
        self.admit(Addition::Quotas(&records)).map_err(ChangeError::OverLimit)?;
        Ok(self.append(records)?)
    }

    pub(super) fn admit(&self, addition: Addition<'_>) -> Result<(), SizeLimitExceeded> {
        self.size_limit.lock().as_mut().map_or(Ok(()), |limit| limit.admit(&self.image(), addition))
    }
}
