//! The settings of schedule topics, and the progress of their schedulers.

use super::{MetadataView, Session, TopicRef};
use crate::broker::Lookup;
use crate::broker::registry::Readable;
use crate::config::{Delivery, ScheduleSettings};
use crate::metadata::{ConfigResource, Topic};
use crate::security::acl::{Operation, Resource};
use crate::types::{Offset, PartitionIndex};

/// What the scheduler of a partition has pending. It may not have read the latest records yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingSchedules {
    /// No record below this offset is pending or can become so.
    pub(crate) first_offset: Offset,
    pub(crate) count: usize,
}

impl Session {
    /// The settings of `topic`, which the caller has found in `metadata`, if it is a schedule
    /// topic. Its target is left out unless the caller may describe its configs.
    pub(crate) fn schedule_settings(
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

    /// Returns `None` if the caller may not describe the topic, or the scheduler is not ready.
    pub(crate) fn pending_schedules(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<PendingSchedules> {
        if !self.allows(Operation::Describe, Resource::topic(topic)) {
            return None;
        }
        let progress = match self.find(TopicRef::Name(topic), partition) {
            Lookup::Open(log) => log.schedule_progress()?,
            Lookup::Closed(closed) => match closed.readable() {
                Readable::Open(log) => log.schedule_progress()?,
                Readable::NoLog(_) => {
                    let first_offset = Offset::ZERO;
                    return Some(PendingSchedules { first_offset, count: 0 });
                }
                Readable::OnDisk | Readable::Removed => return None,
            },
            Lookup::Unknown => return None,
        };
        Some(PendingSchedules { first_offset: progress.first_needed, count: progress.pending })
    }
}
