//! The settings and the rights of schedule topics, and the progress of their schedulers.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_operations::data::produce::WriteRights;
use highwater_broker_partitions::registry::Lookup;
use highwater_broker_peers::router::PartitionRef;
use highwater_broker_schedules::progress::{DescribeSchedules, PendingSchedules};
use highwater_config::{DELIVERY_MODE, DELIVERY_TARGET, Delivery, ScheduleSettings};
use highwater_env::BoxFuture;
use highwater_metadata::{ConfigResource, Topic};
use highwater_security::acl::{Denial, Operation, Resource};
use highwater_types::{Offset, PartitionIndex, TopicName, Uuid};

use crate::configs::{ConfigOperation, KeyChange, ResourceChange};
use crate::session::{Denied, Inner, MetadataView, Session};

/// The longest wait for a scheduler that is behind its log.
const INDEX_TIMEOUT: Duration = Duration::from_secs(2);

impl Session {
    /// If `topic` is a schedule topic, returns the target that a record has `named`, or else the
    /// default one. That ignores the caller's rights, so it must not be shown.
    pub fn schedule_target(&self, topic: &str, named: Option<&str>) -> Option<TopicName> {
        let resource = ConfigResource::Topic(TopicName::new(topic).ok()?);
        let delivery = Delivery::of(&self.metadata().image.overrides(&resource));
        let default = &delivery.schedule()?.target;
        named.map_or_else(|| default.clone(), |named| TopicName::new(named).ok())
    }

    /// The settings of `topic`, which the caller has found in `metadata`, if it is a schedule
    /// topic. Its target is left out unless the caller may describe its configs.
    pub fn schedule_settings(
        &self,
        metadata: &MetadataView,
        topic: &Topic,
    ) -> Option<ScheduleSettings> {
        let resource = ConfigResource::Topic(topic.name.clone());
        let delivery = Delivery::of(&metadata.image.overrides(&resource));
        let mut settings = delivery.schedule()?.clone();
        if !self.allows(Operation::DescribeConfigs, Resource::topic(topic.name.as_str())) {
            settings.target = None;
        }
        Some(settings)
    }

    /// Looks up the offset of the pending record with `id` in the index. Returns `None` if the
    /// caller may not read the topic, or this broker has no index for the partition.
    pub async fn find_schedule_id(
        &self,
        topic: &str,
        partition: PartitionIndex,
        id: Vec<u8>,
    ) -> Option<Option<Offset>> {
        let Lookup::Open(partition) = self.broker().partitions.find_by_name(topic, partition)
        else {
            return None;
        };
        partition.schedule_progress()?;
        if !self.allows(Operation::Read, Resource::topic(topic)) {
            return None;
        }
        let found = partition.query_schedule_index(move |index| index.find_id(&id));
        self.clock().timeout(INDEX_TIMEOUT, found).await.ok()?.ok()?.ok()
    }

    /// Returns one result for each partition: `None` if the caller may not describe its topic, or
    /// its scheduler is not ready or cannot be reached. The future only waits for other brokers.
    pub fn pending_schedules(
        &self,
        partitions: &[(&str, PartitionIndex)],
    ) -> BoxFuture<Vec<Option<PendingSchedules>>> {
        let image = self.broker().metadata.image();
        let mut items = Vec::with_capacity(partitions.len());
        for &(name, index) in partitions {
            let is_allowed = self.allows(Operation::Describe, Resource::topic(name));
            // No topic has the zero id.
            let topic_id = match image.topic(name) {
                Some(topic) if is_allowed => topic.id,
                _ => Uuid::ZERO,
            };
            let partition = PartitionRef { topic_id, index };
            items.push((partition, partition));
        }
        let router = &self.broker().router;
        let call =
            router.call_leaders(&image, items, |partitions| DescribeSchedules { partitions });
        Box::pin(async { call.await.into_iter().map(|result| result.ok().flatten()).collect() })
    }
}

/// The rights that schedule topics need, because the broker writes to their targets on behalf of a
/// producer.
impl Session {
    /// The caller's rights, for the targets that its records name. `None` if ACLs are not enforced.
    pub(crate) fn write_rights(&self) -> Option<Arc<dyn WriteRights>> {
        let subject = self.subject().filter(|subject| !subject.identity.is_super_user);
        subject.map(|_| Arc::clone(&self.inner) as Arc<dyn WriteRights>)
    }

    /// Setting the mode or the target of an existing topic sends records that it already holds to
    /// topics for which nobody checked their producers. So it takes the right to configure the
    /// cluster.
    pub(crate) fn authorize_redirection(&self, change: &ResourceChange) -> Result<(), Denied> {
        let redirects = |name: &str| name == DELIVERY_MODE || name == DELIVERY_TARGET;
        let is_redirection = match &change.change {
            KeyChange::Replace(values) => values.iter().any(|(name, _)| redirects(name)),
            KeyChange::Incremental(operations) => operations
                .iter()
                .any(|(name, operation)| redirects(name) && *operation != ConfigOperation::Delete),
        };
        if is_redirection {
            self.authorize(Operation::AlterConfigs, Resource::CLUSTER)
        } else {
            Ok(())
        }
    }
}

impl WriteRights for Inner {
    fn may_write(&self, topic: &str) -> bool {
        let Some(subject) = &self.subject else { return true };
        let who = &subject.identity;
        let operation = Operation::Write;
        let resource = Resource::topic(topic);
        let is_allowed = subject.authorizer.allows(who, operation, resource);
        if !is_allowed {
            let denial = Denial { who, operation, resource, api: "Produce" };
            subject.authorizer.audit(denial, self.broker.env.clock.monotonic());
        }
        is_allowed
    }
}
